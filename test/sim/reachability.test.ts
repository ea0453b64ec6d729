/**
 * Tests managers whose control port is unreachable while their Raft port stays open. The tests
 * check which manager becomes the leader and what state each node ends up in.
 */
import { expect, test } from 'vitest'
import { calmCluster, leaderOf, until } from './calm.ts'
import type { World } from './world.ts'

function statesOf(world: World): readonly (string | undefined)[] {
  return [...world.checkers.reference.view().nodes.list()].map(({ status }) => status?.state)
}

test.for([1, 2, 3])(
  'a leader whose control port is closed hands over, and no node is marked as down (seed %s)',
  (seed) => {
    const world = calmCluster(seed)
    const closed = leaderOf(world)
    closed.isControlClosed = true

    const tookMs = until(
      world,
      () => world.findLeader() !== undefined && leaderOf(world) !== closed,
    )
    for (let second = 0; second < 60; second++) {
      world.run(world.schedule.nowMs + 1_000)
      expect(statesOf(world)).not.toContain('down')
      expect(leaderOf(world)).not.toBe(closed)
    }

    expect(tookMs).toBeLessThan(8_000)
    expect(world.violations).toEqual([])
  },
)

test('a manager whose control port is closed is not elected when the leader dies', () => {
  const world = calmCluster(4)
  const [closed, other] = world.listManagers().filter((node) => node !== leaderOf(world))
  if (closed === undefined) throw new Error('no follower')
  closed.isControlClosed = true
  world.run(world.schedule.nowMs + 10_000)

  leaderOf(world).crash('all')
  until(world, () => world.findLeader() !== undefined)
  const next = leaderOf(world)
  world.run(world.schedule.nowMs + 30_000)

  expect(next).toBe(other)
  expect(leaderOf(world)).toBe(other)
})

test('if no manager can call another one, the leader stays and marks no node as down', () => {
  const world = calmCluster(5)
  for (const node of world.listManagers()) node.isControlClosed = true

  world.run(world.schedule.nowMs + 60_000)

  expect(statesOf(world)).not.toContain('down')
  expect(world.findLeader()).toBeDefined()
})
