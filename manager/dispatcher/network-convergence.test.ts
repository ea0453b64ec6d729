/**
 * Tests how a manager tracks the network changes that the nodes have applied. A task that is being
 * shut down must keep running until all nodes have stopped sending it new connections.
 */
import { expect, test } from 'vitest'
import { NetworkConvergence } from './network-convergence.ts'
import type { Session } from './session.ts'

/** The sessions are empty objects, because NetworkConvergence only uses them as keys. */
function newSessions(): readonly [Session, Session] {
  return [{ nodeId: 'n1' } as Session, { nodeId: 'n2' } as Session]
}

test('the common progress of all nodes ends before the first change that one of them lacks', () => {
  const [one, other] = newSessions()
  const convergence = new NetworkConvergence()
  const found = [convergence.findSettled(10)]

  convergence.noteChange(one, 11)
  convergence.noteChange(one, 14)
  convergence.noteChange(other, 14)
  found.push(convergence.findSettled(15))
  convergence.noteApplied(one, 11)
  found.push(convergence.findSettled(15))
  convergence.noteApplied(other, 14)
  convergence.noteApplied(one, 12)
  found.push(convergence.findSettled(15))
  convergence.noteApplied(one, 14)
  found.push(convergence.findSettled(15))

  expect(found).toEqual([10, 10, 11, 12, 15])
})

test('a node whose session has ended is ignored', () => {
  const [one] = newSessions()
  const convergence = new NetworkConvergence()
  convergence.noteChange(one, 11)
  convergence.wait(one, 11)

  convergence.forget(one)

  expect(convergence.findSettled(12)).toBe(12)
})

test('a waiting session is returned once, when all nodes have reached its index', () => {
  const [one, other] = newSessions()
  const convergence = new NetworkConvergence()
  convergence.wait(one, 11)
  convergence.wait(other, 13)

  const told = [10, 12, 12, 13].map((index) => convergence.takeSettled(index))

  expect(told).toEqual([[], [one], [], [other]])
})

test('progress is reported to the leader, and again if the leader did not receive it', () => {
  const [one] = newSessions()
  const convergence = new NetworkConvergence()
  convergence.reported(11)
  const news = [convergence.isUrgent(12)]

  convergence.changed(12)
  convergence.noteChange(one, 12)
  news.push(convergence.isUrgent(12))
  convergence.noteApplied(one, 12)
  news.push(convergence.isUrgent(12))
  convergence.reported(12)
  news.push(convergence.isUrgent(13))
  convergence.reported(0)
  news.push(convergence.isUrgent(13))

  expect(news).toEqual([false, false, true, false, true])
})
