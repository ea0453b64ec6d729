/**
 * Tests that user-supplied regular expressions match as they do in Go and always finish quickly,
 * and that invalid ones are refused with a reason.
 */
import { expect, test } from 'vitest'
import { readCpuMs } from '../test/cpu-time.ts'
import { compileLinear } from './linear-regexp.ts'

test('matches anywhere in the text, and ignores case with (?i)', () => {
  expect(compileLinear('^(com|org)\\.').test('com.example')).toBe(true)
  expect(compileLinear('^com').test('COM.example')).toBe(false)
  expect(compileLinear('(?i)^Com\\D').test('COM.example')).toBe(true)
})

test('an expression that backtracks for hours elsewhere ends at once', () => {
  const beginMs = readCpuMs()

  expect(compileLinear('^(a+)+$').test(`${'a'.repeat(5_000)}b`)).toBe(false)
  expect(readCpuMs() - beginMs).toBeLessThan(5_000)
})

test.each(['(', '(?=a)', '(a)\\1'])('%s is refused', (text) => {
  expect(() => compileLinear(text)).toThrow(`"${text}" is not a valid regular expression`)
})
