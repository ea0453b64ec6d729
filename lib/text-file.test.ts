/**
 * Tests decoding text files in the encodings that editors produce, and the errors for files that
 * cannot be decoded.
 */
import { expect, test } from 'vitest'
import { savedForms } from '../test/saved-texts.ts'
import { parseJsonText } from './json/json-text.ts'
import { decodeCharacters, decodePem, decodeText } from './text-file.ts'

const encode = (text: string): Uint8Array => new TextEncoder().encode(text)

test.each(savedForms('a=ü\nb=2\n'))('decodeText() reads %s', (_name, bytes) => {
  expect(decodeText(bytes, 'x')).toBe('a=ü\nb=2\n')
  expect(decodePem(bytes)).toBe('a=ü\nb=2\n')
})

test('decodeCharacters() keeps line ends, and decodePem() accepts comments in old encodings', () => {
  expect(decodeCharacters(encode('a\r\nb\r'), 'x')).toBe('a\r\nb\r')
  expect(decodePem(Uint8Array.of(35, 0xfc, 13, 10, 65))).toBe('#\uFFFD\nA')
})

test('decodeText() reports the line of invalid UTF-8 or a NUL', () => {
  expect(() => decodeText(Uint8Array.of(97, 10, 98, 0xfc, 10), 'app.env')).toThrow(
    'app.env: invalid UTF-8 in line 2: save the file as UTF-8',
  )
  expect(() => decodeText(encode('a\r\nb\0'), 'app.env')).toThrow('NUL character in line 2')
})

test.each([
  ['{\n  "a": 1,\n}', 'line 3, column 1: a comma before } is not allowed'],
  ['{\n  // why\n  "a": 1 }', 'line 2, column 3: JSON has no comments'],
  ['{ "a": 1 "b": 2 }', 'line 1, column 10: a comma is missing before "b"'],
  ["{ 'a': 1 }", 'line 1, column 3: JSON strings must use double quotes'],
  ['{ "a" 1 }', 'line 1, column 7: a colon is missing before 1'],
  ['[1, 2', 'line 1, column 6: it ends before the closing ]'],
  ['', 'line 1, column 1: there is no value'],
  ['[1] x', 'line 1, column 5: unexpected "x"'],
])('parseJsonText() says where %j is wrong, and why', (text, reason) => {
  expect(() => parseJsonText(text, 'a.json')).toThrow(`a.json is not valid JSON: ${reason}`)
})
