/**
 * Tests the batching of reads into ReadIndex requests. An answer confirms only the reads that were
 * waiting when its request was sent. An answer to a superseded request is ignored.
 */
import { expect, test } from 'vitest'
import { ReadRounds } from './read-rounds.ts'

test('a round answers all reads that waited when it began, but no later ones', () => {
  const rounds = new ReadRounds(1, 7)
  rounds.add(1, 0)
  rounds.add(2, 0)
  const context = rounds.begin(0) ?? new Uint8Array(0)
  rounds.add(3, 0)

  const answered = rounds.take(context)
  const next = rounds.begin(0) ?? new Uint8Array(0)

  expect(answered).toEqual([1, 2])
  expect(rounds.take(next)).toEqual([3])
  expect(rounds.begin(0)).toBeUndefined()
})

test('a round is requested once while it is in progress', () => {
  const rounds = new ReadRounds(1, 7)
  rounds.add(1, 0)
  rounds.begin(0)
  rounds.add(2, 0)

  expect(rounds.begin(0)).toBeUndefined()
})

test('an answer to a repeated round is ignored if it belongs to the old request', () => {
  const rounds = new ReadRounds(1, 7)
  rounds.add(1, 0)
  const old = rounds.begin(0) ?? new Uint8Array(0)
  const late = rounds.isOverdue(4)
  const again = rounds.restart(4) ?? new Uint8Array(0)

  expect([late, rounds.isOverdue(5)]).toEqual([true, false])
  expect(rounds.take(old)).toBeUndefined()
  expect(rounds.take(again)).toEqual([1])
})

test('rounds of different members or different processes have different contexts', () => {
  const contexts = [new ReadRounds(1, 7), new ReadRounds(1, 8), new ReadRounds(2, 7)].map(
    (rounds) => {
      rounds.add(1, 0)
      return rounds.begin(0)?.join(' ')
    },
  )

  expect(new Set(contexts).size).toBe(3)
})

test('a read is refused after 5 s, and its round still answers the others', () => {
  const rounds = new ReadRounds(1, 7)
  rounds.add(1, 0)
  rounds.add(2, 50)

  const expired = [rounds.takeExpired(99), rounds.takeExpired(100), rounds.takeExpired(101)]
  const context = rounds.restart(101) ?? new Uint8Array(0)

  expect(expired).toEqual([[], [1], []])
  expect(rounds.take(context)).toEqual([2])
})
