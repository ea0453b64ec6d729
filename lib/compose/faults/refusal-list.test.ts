/** Tests that several refusals become one error of a limited size. */
import { expect, test } from 'vitest'
import { refusal, SwarmError } from '../../errors.ts'
import { mapOrRefuse, runOrRefuse } from './refusal-list.ts'

function half(number: number): number {
  if (number % 2 === 1) throw refusal(`${number} is odd`)
  return number / 2
}

test('work without a refusal returns its results', () => {
  expect(mapOrRefuse([2, 4], half)).toEqual([1, 2])
})

test('nested checks give one line for each refusal, and none twice', () => {
  const check = (): unknown =>
    runOrRefuse(
      () => mapOrRefuse([1, 2, 3], half),
      () => mapOrRefuse([3, 5], half),
    )
  expect(check).toThrow(/^1 is odd\n3 is odd\n5 is odd$/)
})

test('the checks stop when the list is full', () => {
  const seen: number[] = []
  const odd = Array.from({ length: 1000 }, (_, at) => 2 * at + 1)
  const check = (): unknown => mapOrRefuse(odd, (number) => seen.push(number) + half(number))
  expect(check).toThrow(/\n99 is odd\nonly the first 50 errors are listed$/)
  expect(seen).toHaveLength(51)
})

test.each([
  new TypeError('a bug'),
  new SwarmError('invalid-argument', 'too large', { facts: { isFatal: true } }),
])('%s is thrown alone', (error) => {
  const fail = (): never => {
    throw error
  }
  expect(() => runOrRefuse(() => half(1), fail)).toThrow(new RegExp(`^${error.message}$`))
})
