/**
 * Tests the checker that decides whether a manager was right to mark a node as down. The cluster is
 * healthy, and the tests decide which heartbeats arrive.
 */
import { expect, test } from 'vitest'
import { calmCluster, leaderOf, until } from '../calm.ts'
import type { SimNode } from '../sim-node.ts'
import { World } from '../world.ts'
import { HearingChecker } from './hearing.ts'

function calmWorld(): World {
  const world = new World(1)
  world.network.rates = { ...world.network.rates, loss: 0, duplication: 0, spike: 0 }
  world.init('m1')
  world.run(3_000)
  world.join('w1', 'worker')
  world.run(30_000)
  return world
}

test('marking a node as down despite its heartbeats is a violation', () => {
  const world = calmWorld()
  const leader = world.findLeader()
  if (leader === undefined) throw new Error('no leader')
  expect(world.violations).toEqual([])

  world.checkers.turnedDown('w1', leader)

  expect(world.violations.join()).toContain('L6: node w1 was marked as down despite')
})

test('processes that send only one heartbeat do not keep their node up', () => {
  // Simulates an agent that keeps crashing and restarting, as it does on a full disk. Each new
  // process sends only one heartbeat.
  const world = calmWorld()
  const leader = leaderOf(world)
  const { nowMs } = world.schedule
  world.nodes.get('w1')?.crash('all')
  world.run(nowMs + 1_000)
  const beat = (instance: string): void =>
    world.checkers.heartbeat({ id: 'w1', instance } as SimNode, leader)
  for (const instance of ['a', 'b', 'c']) {
    beat(instance)
    world.run(world.schedule.nowMs + 1_500)
  }
  world.run(nowMs + 9_500)

  world.checkers.turnedDown('w1', leader)
  const ofThree = [...world.violations]
  for (const instance of ['a', 'b', 'c']) beat(instance)
  world.checkers.turnedDown('w1', leader)

  expect(ofThree).toEqual([])
  expect(world.violations.join()).toContain('L6: node w1 was marked as down despite')
})

test('simultaneous heartbeats of a node and its clone count once', () => {
  // The checker tolerates two lost heartbeat messages. Here, two hosts with the same node identity
  // send heartbeats simultaneously. One message could carry both heartbeats, so they must count as
  // one.
  const world = calmWorld()
  const leader = leaderOf(world)
  const { nowMs } = world.schedule
  world.nodes.get('w1')?.crash('all')
  world.run(nowMs + 4_000)
  const beat = (instance: string): void =>
    world.checkers.heartbeat({ id: 'w1', instance } as SimNode, leader)
  for (let time = 0; time < 2; time++) {
    for (const instance of ['own', 'clone']) beat(instance)
    world.run(world.schedule.nowMs + 2_000)
  }
  world.run(nowMs + 11_000)

  world.checkers.turnedDown('w1', leader)

  expect(world.violations).toEqual([])
})

test('marking a silent node as down is correct', () => {
  const world = calmWorld()

  world.nodes.get('w1')?.crash('all')
  world.run(world.schedule.nowMs + 20_000)

  expect(world.checkers.reference.view().nodes.get('w1')?.status?.state).toBe('down')
  expect(world.violations).toEqual([])
})

test('heartbeats of a clone count only after it has replaced the original', () => {
  const world = calmCluster(1)
  const stored = () => world.checkers.reference.view().nodes.get('w1')?.status
  const node = world.nodes.get('w1')
  if (node === undefined) throw new Error('no node')
  const clone = world.addClone(node)
  clone.boot()
  until(world, () => stored()?.message.startsWith('cloned identity') === true)

  node.crash('all')
  until(world, () => {
    // The clone (a second host with the same identity) might take a while to reach the leader. Skip
    // that wait, and tell the checker directly that the leader got the clone's heartbeat.
    world.checkers.heartbeat(clone, leaderOf(world))
    return stored()?.state === 'down'
  })
  until(world, () => stored()?.state === 'ready')
  world.run(world.schedule.nowMs + 20_000)
  const whileRefused = world.violations.join()
  world.checkers.turnedDown('w1', leaderOf(world))

  expect(whileRefused).toBe('')
  expect(world.violations.join()).toContain('L6: node w1 was marked as down despite')
})

/**
 * Returns a test cluster and a `judge` function, which plays a scenario to a new `HearingChecker`:
 * a follower receives four heartbeats from a worker, and the leader then marks the worker as down.
 * `judge` returns the violation, if any. It calls its argument before each heartbeat.
 */
function newJudge(): {
  readonly world: World
  readonly leader: SimNode
  readonly manager: SimNode
  readonly judge: (before?: () => void) => string | undefined
} {
  const world = calmCluster(1)
  const leader = leaderOf(world)
  const manager = [...world.nodes.values()].find(({ id }) => id !== leader.id && id !== 'w1')
  if (manager === undefined) throw new Error('no other manager')
  const judge = (before?: () => void): string | undefined => {
    const checker = new HearingChecker(world)
    checker.elected(leader)
    for (let count = 0; count < 4; count++) {
      before?.()
      checker.heartbeat({ nodeId: 'w1', instance: 'w1-1' }, manager)
      world.run(world.schedule.nowMs + 2_000)
    }
    return checker.turnedDown('w1', leader)
  }
  return { world, leader, manager, judge }
}

test('heartbeats that wait in a clogged link do not count', () => {
  const { world, leader, manager, judge } = newJudge()

  const whileOpen = judge()
  world.network.clog(manager.id, leader.id)
  const whileClogged = judge()

  expect(whileOpen).toContain('L6: node w1 was marked as down despite')
  expect(whileClogged).toBeUndefined()
})

test('heartbeats at a manager that does not know the leader do not count', () => {
  const { leader, manager, judge } = newJudge()
  const know = (raftIds: readonly number[]): void => {
    const { term, members } = manager.manager?.status() ?? { term: 0, members: [] }
    const known = members.filter(({ raftId }) => raftIds.includes(raftId))
    manager.manager?.step({ kind: 'event', event: { kind: 'members', term, members: known } })
  }

  const whileKnown = judge(() => know([leader.raftId]))
  const whileUnknown = judge(() => know([manager.raftId]))

  expect(whileKnown).toContain('L6: node w1 was marked as down despite')
  expect(whileUnknown).toBeUndefined()
})
