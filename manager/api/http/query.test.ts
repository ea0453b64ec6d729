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
