/**
 * Tests that name patterns match the same names as Go's path.Match. One of the patterns would cause
 * catastrophic backtracking in a naive matcher.
 */
import { expect, test } from 'vitest'
import { matchesPattern } from './name-pattern.ts'

test.each([
  ['nginx', 'nginx', true],
  ['nginx', 'nginx2', false],
  ['*', 'nginx', true],
  ['*', 'a/nginx', false],
  ['a/*', 'a/nginx', true],
  ['n*x', 'nginx', true],
  ['n*x*', 'nx', true],
  ['ngin?', 'nginx', true],
  ['a?b', 'a/b', false],
  ['app:[0-9]', 'app:7', true],
  ['app:[^0-9]', 'app:7', false],
  ['app:[0-9]', 'app:x', false],
  ['a\\*', 'a*', true],
  ['a\\*', 'ab', false],
  ['', '', true],
])('%s and %s: %s', (pattern, name, expected) => {
  expect(matchesPattern(pattern, name)).toBe(expected)
})

test.each(['[', '[]', 'a\\', '[a'])('%s is no pattern', (pattern) => {
  expect(() => matchesPattern(pattern, 'a')).toThrow('syntax error in pattern')
})

test('many stars do not slow the match down', () => {
  expect(matchesPattern('*a'.repeat(400), `${'a'.repeat(250)}b`)).toBe(false)
})
