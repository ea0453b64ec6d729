/** Tests that a heartbeat goes out while the swarm can store a write, and only then. */
import { beforeEach, expect, test } from 'vitest'
import { HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { toRestoredDestination } from '../../../manager/model/notify/destinations.ts'
import { newFacts } from '../../../manager/problems/facts.ts'
import { findNotificationProblems } from '../../../manager/problems/notifications.ts'
import { problemOf } from './client.ts'
import { NotifyWorld } from './world.ts'

let world: NotifyWorld

beforeEach(() => {
  world = new NotifyWorld().add('all', { type: 'heartbeat' })
})

function countBeats(ms: number): number {
  const before = world.arrivals.length
  world.run(ms)
  return world.arrivals.length - before
}

test('it comes every 30 s, also across changes of the leader, and carries no message', () => {
  world.problems = [problemOf('h3 is down')]
  for (let round = 0; round < 12; round++) {
    world.run(47_000)
    const { leader } = world
    world.turn(leader, 'down')
    world.run(3_000)
    world.turn(leader, 'up')
  }
  const gaps = world.arrivals.slice(1).map(({ atMs }, at) => atMs - (world.arrivals[at]?.atMs ?? 0))
  expect(gaps.length).toBeGreaterThan(10)
  expect(gaps.filter((ms) => ms < 30_000 || ms >= MINUTE_MS)).toEqual([])
  expect(new Set(world.arrivals.map(({ key }) => key))).toEqual(new Set(['heartbeat']))
})

test('it stops without a quorum, and returns with it', () => {
  world.run(5_000)
  for (const raftId of [2, 3]) world.turn(world.manager(raftId), 'down')
  expect(countBeats(5 * MINUTE_MS)).toBe(0)
  world.turn(world.manager(2), 'up')
  expect(countBeats(MINUTE_MS)).toBeGreaterThan(0)
})

test('a restored swarm sends none until it is resumed', () => {
  world.run(5_000)
  world.swarm.write([toRestoredDestination(world.destination())])
  expect(countBeats(5 * MINUTE_MS)).toBe(0)
  const body = { kind: 'resumeId', resumeId: world.destination().id } as const
  world.write({ kind: 'notifyChange', notifyChange: { body } })
  expect(countBeats(5_000)).toBe(1)
})

test('one that fails is a problem, and keeps its pace', () => {
  const find = () => findNotificationProblems(newFacts(world.swarm.view, 0))
  world.answer = { error: '404 Not Found' }
  world.run(HOUR_MS / 4)
  expect(find()).toMatchObject([{ title: 'the heartbeat does not reach all', severity: 'problem' }])
  expect(world.attemptsMs.length).toBeLessThanOrEqual(31)
  world.answer = {}
  expect([countBeats(32_000), find()]).toEqual([1, []])
})
