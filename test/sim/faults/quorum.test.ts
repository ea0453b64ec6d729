/**
 * Tests how the simulated operator brings back the old managers after `--force-new-cluster`
 * (docs/disasters.md). Two old managers could form a quorum of the old Raft group. So the second
 * one must not start until the first has learned that its group was replaced.
 */
import { expect, test } from 'vitest'
import { calmCluster, leaderOf, until } from '../calm.ts'
import { forceNewCluster } from '../force.ts'
import { setRole } from '../operator.ts'
import type { SimNode } from '../sim-node.ts'
import type { World } from '../world.ts'
import { bringBack } from './quorum.ts'

/** Makes a cluster lose quorum permanently and lets one manager continue alone. */
function newDisaster(seed: number): {
  readonly world: World
  readonly survivor: SimNode
  readonly gone: readonly SimNode[]
} {
  const world = calmCluster(seed)
  const survivor = world.listManagers().find((node) => node !== leaderOf(world))
  if (survivor === undefined) throw new Error('no follower')
  const gone = world.listManagers().filter((node) => node !== survivor)
  for (const node of gone) {
    world.lost.add(node.id)
    node.crash('all')
  }
  forceNewCluster(world, survivor)
  until(world, () => world.findLeader() === survivor)
  return { world, survivor, gone }
}

test.each([1, 2, 3])(
  'the next old manager waits for one that failed to start and may return (seed %i)',
  (seed) => {
    const { world, gone } = newDisaster(seed)
    const [first, second] = gone

    first?.disk.fill()
    bringBack(world, gone)
    until(world, () => !world.lost.has(first?.id ?? ''))
    world.run(world.schedule.nowMs + 60_000)
    const isWaiting = world.lost.has(second?.id ?? '')
    first?.disk.heal()
    if (first?.isUp === false) world.restart(first)
    until(world, () => !world.lost.has(second?.id ?? ''))

    expect(isWaiting).toBe(true)
    expect(first?.shutOutBy === 2 || first?.epoch === 2 || first?.raftId === 0).toBe(true)
    expect(world.violations).toEqual([])
  },
)

test.each([1, 2, 3])(
  'an old manager whose peers are all gone rejoins as a new node (seed %i)',
  (seed) => {
    const { world, survivor, gone } = newDisaster(seed)
    const areManagers = (...ids: readonly string[]): boolean =>
      ids.every((id) => world.nodes.get(id)?.manager !== undefined)

    for (const id of ['m4', 'm5']) world.join(id, 'manager')
    until(world, () => areManagers('m4', 'm5'))
    setRole(world, survivor.id, { role: 'worker' })
    until(world, () => survivor.raftId === 0)
    bringBack(world, gone)
    until(world, () => gone.every(({ id }) => world.retired.has(id)), 120_000)
    until(world, () => areManagers('m6', 'm7'))

    expect(world.lost.size).toBe(0)
    expect(world.violations).toEqual([])
  },
)
