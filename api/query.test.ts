/** Tests name filters, whose values are regular expressions from clients. */
import { expect, test } from 'vitest'
import { passesPattern } from './query.ts'

const matches = (pattern: string, name: string): boolean =>
  passesPattern(new Map([['name', [pattern]]]), 'name', name)

test.each([
  ['^web', 'web.1', true],
  ['^(db|web)\\.\\d+$', 'web.1', true],
  ['^[0-9a-f]{64}$', 'a'.repeat(64), true],
  ['^(shop_)?(db|web)(-\\d+)*$', 'web-1-2', true],
  ['^db', 'web', false],
  ['(web', 'web', false],
])('the filter %s for the name %s returns %s', (pattern, name, isMatch) => {
  expect(matches(pattern, name)).toBe(isMatch)
})

test.each([`${'(.|.)'.repeat(45)}!`, '^(a+)+!'])('%s does not block the thread', (pattern) => {
  expect(matches(pattern, 'a'.repeat(60))).toBe(false)
})

test.each(['(a|b)'.repeat(100), '^(a+)+(?=!)'])('%s is refused as too complex', (pattern) => {
  expect(() => matches(pattern, 'a')).toThrow('too complex')
})

function countMatches(patterns: readonly string[], names: readonly string[]): number {
  const filters = new Map([['name', patterns]])
  return names.filter((name) => passesPattern(filters, 'name', name)).length
}

const NAMES = Array.from({ length: 20_000 }, (_, at) => `shop_web.${at}.${'a'.repeat(25)}`)
const alternatives = (count: number): string => Array(count).fill('..').join('|')

test.each([
  ['alternatives after repetitions', [`.+.*.*(${alternatives(100)})[^\\w.]`]],
  ['a short pattern that is slow for each name', [`${'.?'.repeat(120)}!`]],
  ['many patterns', Array.from({ length: 1_000 }, (_, at) => `a.*a.*!${at}`)],
  ['many words', Array.from({ length: 2_000 }, (_, at) => `x${at}`)],
])('the work of one request is limited: %s', (_name, patterns) => {
  expect(() => countMatches(patterns, NAMES)).toThrow('too complex')
})

test.each(['web', '.*web.*', '^shop_.*a$', '^/?shop_(db|web)\\.\\d+\\.', '(?i)WEB'])(
  'the filter %s works for 20,000 names',
  (pattern) => {
    expect(countMatches([pattern], NAMES)).toBe(NAMES.length)
  },
)

test('the length of a pattern is limited', () => {
  expect(matches(`^(${alternatives(1_000)})$`, 'db')).toBe(true)
  expect(() => matches(alternatives(2_000), 'db')).toThrow('at most 4096 characters')
})
