/**
 * Tests that PacedQueue starts writes in the right order and limits how many are in flight at once.
 */
import { expect, test } from 'vitest'
import { PacedQueue } from './paced-queue.ts'

const keys = ['a', 'b', 'c'].map((name) => ({ name }))
const [a, b, c] = keys as [object, object, object]

function newQueue(inFlightMax: number): PacedQueue<object> {
  const queue = new PacedQueue<object>(inFlightMax)
  for (const key of keys) queue.add(key)
  return queue
}

test('take() returns the keys in order, up to the limit', () => {
  const queue = newQueue(2)

  expect([queue.take(0), queue.take(0), queue.take(0)]).toEqual([a, b, undefined])
  queue.done(a)
  expect([queue.take(0), queue.take(0)]).toEqual([c, undefined])
  expect(queue.waiting).toBe(0)
})

test('a key that is added twice gets one turn, and another one if it was in flight', () => {
  const queue = newQueue(3)
  queue.add(a)

  const first = [queue.take(0), queue.take(0), queue.take(0), queue.take(0)]
  queue.add(a)
  const whileInFlight = queue.take(0)
  queue.done(a)

  expect(first).toEqual([a, b, c, undefined])
  expect(whileInFlight).toBeUndefined()
  expect(queue.take(0)).toBe(a)
})

test('remove() cancels the next turn, even of a key in flight', () => {
  const queue = newQueue(1)
  queue.take(0)
  queue.add(a)

  queue.remove(a)
  queue.remove(b)
  queue.done(a)

  expect(queue.take(0)).toBe(c)
})

test('pauseUntil() pauses the queue until the given time', () => {
  const queue = newQueue(1)

  queue.pauseUntil(100)

  expect(queue.take(99)).toBeUndefined()
  expect(queue.take(100)).toBe(a)
})
