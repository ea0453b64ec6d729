/**
 * Tests the batching of messages from the main thread to the consensus thread. Messages must not be
 * lost or reordered.
 */
import { expect, test } from 'vitest'
import { AppliedNotifier } from './applied-notifier.ts'
import type { ConsensusInput } from './consensus-interface.ts'

const applied = (index: number): ConsensusInput => ({ kind: 'applied', index })
const read = (id: number): ConsensusInput => ({ kind: 'read-index', id })

test('messages about applied entries wait for up to 40 ms, and only the newest is sent', () => {
  const notifier = new AppliedNotifier()
  notifier.add(read(1))
  expect(notifier.take(100)).toEqual([read(1)])

  notifier.add(applied(7))
  expect(notifier.take(110)).toEqual([])
  notifier.add(applied(9))

  expect(notifier.take(139.9)).toEqual([])
  expect(notifier.take(140)).toEqual([applied(9)])
  expect(notifier.take(200)).toEqual([])
})

test('a waiting message is sent before the next other message', () => {
  const notifier = new AppliedNotifier()
  notifier.add(read(1))
  notifier.add(applied(7))
  notifier.add(read(2))

  expect(notifier.take(0)).toEqual([applied(7), read(1), read(2)])
})

test('after a quiet period a message is sent immediately, and flush() sends the rest', () => {
  const notifier = new AppliedNotifier()
  notifier.add(applied(7))
  expect(notifier.take(0)).toEqual([applied(7)])

  notifier.add(applied(8))

  expect(notifier.take(10)).toEqual([])
  expect(notifier.flush(10)).toEqual([applied(8)])
  expect(notifier.flush(10)).toEqual([])
})
