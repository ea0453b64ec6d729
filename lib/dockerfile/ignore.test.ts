/** Tests `.dockerignore` matching with real-world patterns. */
import { expect, test } from 'vitest'
import { parseIgnoreRules } from './ignore.ts'

const FILES = ['a', 'a.md', 'README.md', 'src/a.md', 'src/b.ts', 'src/sub/c.log', 'tmp/x/y']

test.each<[string, readonly string[]]>([
  ['', []],
  ['*.md', ['a.md', 'README.md']],
  ['**/*.md', ['a.md', 'README.md', 'src/a.md']],
  ['# *.md\n*.md\n!README.md', ['a.md']],
  ['!README.md\n*.md', ['a.md', 'README.md']],
  ['src', ['src/a.md', 'src/b.ts', 'src/sub/c.log']],
  ['/src/\r\n!src/sub', ['src/a.md', 'src/b.ts']],
  ['*\n!src/b.ts', FILES.filter((file) => file !== 'src/b.ts')],
  ['*/x', ['tmp/x/y']],
  ['**', FILES],
  ['src/**/c.log', ['src/sub/c.log']],
  ['src/?.ts\n[t]mp', ['src/b.ts', 'tmp/x/y']],
  ['**.md', ['a.md', 'README.md', 'src/a.md']],
  ['src/**.md\n**.l?g', []],
  ['src/**c.log', ['src/sub/c.log']],
  ['src/**', ['src/a.md', 'src/b.ts', 'src/sub/c.log']],
  ['./a', ['a']],
  ['../a\n../../src', []],
  ['/../a\u00A0', ['a']],
])('%j', (text, excluded) => {
  expect(FILES.filter(parseIgnoreRules(text).excludes)).toEqual(excluded)
})

test('an excluded folder is only searched if a file in it may be included', () => {
  const rules = parseIgnoreRules('*\n!src/sub/c.log')

  expect(['src', 'src/sub', 'tmp'].map(rules.mayInclude)).toEqual([true, true, false])
  expect(parseIgnoreRules('node_modules').mayInclude('node_modules')).toBe(false)
})

test('an invalid pattern is refused', () => {
  expect(() => parseIgnoreRules('a\n[z-a]')).toThrow('line 2: syntax error in the pattern "[z-a]"')
})

test('a pattern with many stars does not block the thread', () => {
  const { excludes } = parseIgnoreRules(`**/${'*a'.repeat(20)}b`)

  expect(['a'.repeat(200), `x\n/${'a'.repeat(20)}b`].map(excludes)).toEqual([false, true])
})

test('a no-break space in a pattern also matches a space', () => {
  expect(['a b', 'a\u00A0b', 'ab'].map(parseIgnoreRules('a\u00A0b').excludes)).toEqual([
    true,
    true,
    false,
  ])
})
