/**
 * Tests how a manager reacts when its copy of the replicated state differs from that of another
 * manager.
 */
import { expect, test } from 'vitest'
import { silentLog } from '../lib/log.ts'
import { DigestWatch } from './digest-watch.ts'

const OWN = Uint8Array.of(1)
const OTHER = Uint8Array.of(2)
const members = [1, 2, 3].map((raftId) => ({
  raftId,
  nodeId: `n${raftId}`,
  raftAddr: '',
  addr: '',
}))
const follower = { raftId: 1, members, isRaftLeader: false, nowMs: 1_000 }
const leader = { ...follower, isRaftLeader: true }

function newWatch(): DigestWatch {
  return new DigestWatch(silentLog, (index) => (index === 7 ? OWN : undefined))
}

test('all others are asked once for each index, but only if this manager knows its own digest', () => {
  const watch = newWatch()

  const asked = watch.suspect(7, follower)

  expect(asked).toMatchObject([
    { kind: 'ask-digest', to: { raftId: 2 }, index: 7 },
    { kind: 'ask-digest', to: { raftId: 3 }, index: 7 },
  ])
  expect([watch.suspect(7, follower), watch.suspect(8, follower)]).toEqual([[], []])
})

test('a manager that is asked answers and asks all others too', () => {
  const [effect, ...asks] = newWatch().handleRequest(5, 7, follower)

  expect(effect).toEqual({ kind: 'digest-answer', id: 5, digest: OWN })
  expect(asks).toHaveLength(2)
})

test('a manager that differs from a majority ends, and a leader first has time to hand over', () => {
  const ends = [follower, leader].map((situation) => {
    const watch = newWatch()
    watch.suspect(7, situation)
    const effects = [2, 3].flatMap((raftId) => watch.answer({ raftId, index: 7 }, OTHER, situation))
    const at = [1_000, 2_999, 3_000].map((nowMs) => watch.takeExitReason(nowMs) !== undefined)
    return { effects, at }
  })

  expect(ends).toEqual([
    { effects: [], at: [true, false, false] },
    { effects: [{ kind: 'hand-over' }], at: [false, false, true] },
  ])
})

test('a manager that agrees with a majority continues, and so do all if there is no majority', () => {
  const [right, undecided] = [newWatch(), newWatch()]
  for (const watch of [right, undecided]) watch.suspect(7, follower)

  right.answer({ raftId: 2, index: 7 }, OWN, follower)
  undecided.answer({ raftId: 2, index: 7 }, OTHER, follower)
  undecided.answer({ raftId: 3, index: 7 }, undefined, follower)

  expect([right.takeExitReason(9_999), undecided.takeExitReason(9_999)]).toEqual([
    undefined,
    undefined,
  ])
})
