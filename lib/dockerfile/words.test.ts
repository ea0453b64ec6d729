/** Tests variable expansion in Dockerfile arguments. */
import { expect, test } from 'vitest'
import { expandText, expandWord, expandWords, newExpansion } from './words.ts'

const VALUES = new Map([
  ['A', 'a'],
  ['EMPTY', ''],
  ['TWO', 'x y'],
  ['V', 'v1.2.3'],
  ['P', 'a/b*/c'],
  ['größe', '🐳x'],
  ['LONG', 'a'.repeat(100_000)],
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
  [`\${V#v} \${V#*.} \${V##*.} \${V#x} \${V#}`, '1.2.3 2.3 3 v1.2.3 v1.2.3'],
  [`\${V%.*} \${V%%.*} \${V%.?} \${V%*}\${V%%*}\${B%x}`, 'v1.2 v1 v1.2 v1.2.3'],
  [`\${V/./-} \${V//./} \${V/1*./$A} \${V//*/x} \${V/[1]/x}`, 'v1-2.3 v123 va3 x v1.2.3'],
  [`\${P//\\//-} \${P%\\**} \${P#$A/} \${P#"a"}`, 'a-b*-c a/b b*/c /b*/c'],
  [`$größe \${größe#?} $12a`, '🐳x x a'],
  ['C:\\\\x', 'C:\\x'],
])('%s becomes %s', (text, expected) => {
  expect(expandWord(text, expansion)).toBe(expected)
})

test('a variable’s value is split into words unless it is quoted', () => {
  expect(expandWords('a  $TWO "$TWO" ""', expansion)).toEqual(['a', 'x', 'y', 'x y', ''])
})

test.each([
  [`\${B:?is missing}`, 'B: is missing'],
  [`\${EMPTY:?}`, 'EMPTY: is not allowed to be empty'],
  [`\${V:1:2}`, 'unsupported modifier'],
  [`\${V/a}`, 'matching /'],
  [`\${V#\\v}`, 'invalid escape'],
  [`\${LONG//a*b/}`, 'expand to more than'],
  [`\${LONG//a/$LONG}`, 'expand to more than'],
  ["'a", 'single-quote'],
  ['"a', 'double-quote'],
  [`\${A`, 'bad substitution'],
])('%s is refused', (text, reason) => {
  expect(() => expandWord(text, newExpansion(expansion.find, '\\'))).toThrow(reason)
})

test('a backslash in a here-document protects the next character', () => {
  expect(expandText('"$A" \\$A \\\\ ', expansion)).toBe('"a" $A \\ ')
})
