/** Tests the class that records the last durable log index in each term. */
import { expect, test } from 'vitest'
import type { Persist } from '../../../manager/consensus/consensus-interface.ts'
import { LogEnds } from './log-ends.ts'

type Write = Pick<Persist, 'hardState' | 'entries' | 'snapshot'>

function write(term: number, first: number, last = first): Write {
  const indexes = Array.from({ length: last - first + 1 }, (_, at) => first + at)
  return {
    hardState: { term, vote: 1, commit: 0 },
    entries: indexes.map((index) => ({
      index,
      term,
      type: 'normal' as const,
      data: new Uint8Array(),
      confChange: undefined,
    })),
    snapshot: undefined,
  }
}

test('entries that one sync wrote and replaced may be acknowledged in their term', () => {
  const ends = new LogEnds(41, 1_459)

  ends.persisted(write(41, 1_460, 1_463))
  ends.persisted(write(42, 1_460))

  expect(ends.reached(41, 1_463)).toBe(true)
  expect(ends.reached(42, 1_460)).toBe(true)
})

test('reached() is false for an index that was never on disk in its term', () => {
  const ends = new LogEnds(41, 1_459)

  ends.persisted(write(41, 1_460))
  ends.persisted(write(42, 1_460))

  expect(ends.reached(41, 1_461)).toBe(false)
  expect(ends.reached(42, 1_461)).toBe(false)
  expect(ends.reached(43, 1_460)).toBe(false)
})

test('reached() is false for an old tail that the term’s leader replaced', () => {
  const ends = new LogEnds(40, 100)

  ends.persisted({ ...write(41, 96), entries: [] })
  ends.persisted(write(41, 96))

  expect(ends.reached(41, 96)).toBe(true)
  expect(ends.reached(41, 98)).toBe(false)
})
