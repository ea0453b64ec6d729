/**
 * A member can lose acknowledged log entries, for example if restored from a backup. It must stop
 * if a heartbeat's commit index is past the end of its log. This file tests that rule.
 */
import { expect, test } from 'vitest'
import { emptyMessage, type Message } from '../raft/message.ts'
import { refuseRestoredCopy } from './restored-copy.ts'

const OWN = { term: 3, lastIndex: 10 }
const heartbeat = (change: Partial<Message> = {}): Message => ({
  ...emptyMessage,
  type: 'heartbeat',
  from: 1,
  to: 2,
  term: 3,
  commit: 11,
  ...change,
})

test.each([
  ['of this term', heartbeat()],
  ['of a later term', heartbeat({ term: 4 })],
])('a heartbeat %s whose commit index is beyond the log is refused', (_, message) => {
  expect(() => refuseRestoredCopy(message, OWN)).toThrow(
    /acknowledged entry 11.*ends at entry 10.*--rebuild/,
  )
})

test.each([
  ['a heartbeat that names what is there', heartbeat({ commit: 10 })],
  ['a heartbeat of an earlier term, which Raft ignores', heartbeat({ term: 2 })],
  ['an append, which brings what it names', heartbeat({ type: 'append' })],
])('%s is accepted', (_, message) => {
  expect(() => refuseRestoredCopy(message, OWN)).not.toThrow()
})
