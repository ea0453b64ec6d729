/** Tests variable expansion in Dockerfile arguments. */
import { expect, test } from 'vitest'
import { expandText, expandWord, expandWords, newExpansion } from './words.ts'

const VALUES = new Map([
  ['A', 'a'],
  ['EMPTY', ''],
  ['TWO', 'x y'],
])
const expansion = newExpansion((name) => VALUES.get(name), '\\')

test.each([
  ['$A-$B.', 'a-.'],
  [`\${A}b`, 'ab'],
  ['"$A" \'$A\' \\$A', 'a $A $A'],
  ['"\\"\\$ \\x"', '"$ \\x'],
  [`\${B:-$A"c d"}`, 'ac d'],
  [`\${EMPTY:-x}\${EMPTY-y}\${A:+z}\${B+w}`, 'xz'],
  ['a$', 'a$'],
  ['C:\\\\x', 'C:\\x'],
])('%s becomes %s', (text, expected) => {
  expect(expandWord(text, expansion)).toBe(expected)
})

test('a variable’s value is split into words unless it is quoted', () => {
  expect(expandWords('a  $TWO "$TWO" ""', expansion)).toEqual(['a', 'x', 'y', 'x y', ''])
})

test.each([
  [`\${B:?is missing}`, 'B: is missing'],
  ["'a", 'single-quote'],
  ['"a', 'double-quote'],
  [`\${A`, 'bad substitution'],
])('%s is refused', (text, reason) => {
  expect(() => expandWord(text, expansion)).toThrow(reason)
})

test('a backslash in a here-document protects the next character', () => {
  expect(expandText('"$A" \\$A \\\\ ', expansion)).toBe('"a" $A \\ ')
})
