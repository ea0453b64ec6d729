/**
 * Tests the simulation of a human cluster operator. The operator must never delete a Raft log that
 * the quorum needs. It must also join new hosts only through a manager that is ready to accept
 * them.
 */
import { expect, test } from 'vitest'
import { calmCluster, leaderOf, until } from './calm.ts'
import { bringIn, isServing, isWhole, setRole } from './operator.ts'
import type { World } from './world.ts'

function followerIdOf(world: World): string {
  const follower = world.listManagers().find((node) => node !== leaderOf(world))
  if (follower === undefined) throw new Error('no follower')
  return follower.id
}

function membersOf(world: World) {
  return leaderOf(world).manager?.status().members ?? []
}

test('the operator removes no log while a member does not vote yet', () => {
  const world = calmCluster(1)
  until(world, () => isWhole(world))
  const isJoinerUp = (): boolean => {
    const joiner = world.nodes.get('w1')
    return joiner !== undefined && isServing(joiner, world.wallMs())
  }
  // The node stays a learner, because the leader receives no acknowledgement from it.
  world.drops = ({ from }) => from === world.nodes.get('w1')?.raftId && isJoinerUp()
  setRole(world, 'w1', { role: 'manager' })

  until(world, isJoinerUp)

  expect(membersOf(world).some((member) => !member.isVoter)).toBe(true)
  expect(isWhole(world)).toBe(false)
})

test('the operator removes no log while a voter is being removed', () => {
  const world = calmCluster(1)
  const id = followerIdOf(world)
  setRole(world, id, { role: 'worker' })

  until(world, () => world.checkers.reference.view().nodes.get(id)?.spec?.role === 'worker')

  expect(membersOf(world).some((member) => member.nodeId === id)).toBe(true)
  expect(isWhole(world)).toBe(false)
})

test('a missing voter does not block its own repair', () => {
  const world = calmCluster(1)
  const missed = world.nodes.get(followerIdOf(world))
  missed?.crash('none')
  world.run(world.schedule.nowMs + 2_000)

  expect(isWhole(world)).toBe(false)
  expect(isWhole(world, missed)).toBe(true)
})

test.each([1, 2, 3])(
  'a host that joins after healing asks no manager that stays cut off (seed %i)',
  (seed) => {
    const world = calmCluster(seed)
    const cutOffId = followerIdOf(world)
    const rest = [...world.nodes.keys()].filter((id) => id !== cutOffId)
    for (const id of rest) {
      world.network.cut(cutOffId, id)
      world.network.cut(id, cutOffId)
    }
    world.core = new Set(rest)

    const joiners = [1, 2, 3, 4, 5].map(() => bringIn(world, 'worker'))
    world.run(world.schedule.nowMs + 5_000)

    const { nodes } = world.checkers.reference.view()
    const states = joiners.map((joiner) => nodes.get(joiner?.id ?? '')?.status?.state)
    expect(states).toEqual(joiners.map(() => 'ready'))
  },
)
