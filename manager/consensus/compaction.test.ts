/**
 * Tests when the consensus thread requests a snapshot of the cluster's state from the main thread.
 */
import { expect, test } from 'vitest'
import type { Entry } from '../raft/message.ts'
import { Compaction } from './compaction.ts'

const INTERVAL = { entries: 100, bytes: 1_000, keepEntries: 30 }

function entryOf(sizeBytes: number): Entry {
  const data = new Uint8Array(sizeBytes)
  return { index: 1, term: 1, type: 'normal', data, confChange: undefined }
}

test('a snapshot is requested once after the configured number of entries', () => {
  const compaction = new Compaction(INTERVAL, 50)

  expect([149, 150, 151].map((index) => compaction.tryRequest(index))).toEqual([false, true, false])
})

test('a snapshot is requested after the configured number of bytes, but only if an entry was applied', () => {
  const compaction = new Compaction(INTERVAL, 50)
  compaction.noteAppended([entryOf(600), entryOf(400)])

  expect([compaction.tryRequest(50), compaction.tryRequest(51)]).toEqual([false, true])
})

test('each snapshot restarts the count, also one of the leader', () => {
  const compaction = new Compaction(INTERVAL, 50)
  compaction.noteAppended([entryOf(1_000)])

  compaction.tryRequest(60)
  compaction.answered()
  compaction.saved(60)

  expect([
    compaction.tryRequest(61),
    compaction.tryRequest(159),
    compaction.tryRequest(160),
  ]).toEqual([...[false, false, true]])
})

test('a snapshot is requested again if the answer was not used', () => {
  const compaction = new Compaction(INTERVAL, 50)
  compaction.tryRequest(150)

  compaction.answered()

  expect(compaction.tryRequest(151)).toBe(true)
})

test('a new member makes a snapshot due regardless of the interval', () => {
  const compaction = new Compaction({ ...INTERVAL, entries: 0 }, 50)

  compaction.need(60)

  expect([compaction.tryRequest(59), compaction.tryRequest(60)]).toEqual([false, true])
})

test('truncation leaves entries for slow followers', () => {
  const compaction = new Compaction(INTERVAL, 50)

  expect([compaction.cutIndex(100), compaction.cutIndex(10)]).toEqual([70, 0])
})
