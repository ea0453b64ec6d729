/**
 * Tests splitting text into lines, including an unterminated last line and lines that are too long.
 */
import { expect, test } from 'vitest'
import { LINE_BYTES_MAX, splitLines } from './lines.ts'

test.each([
  ['', []],
  ['\n', ['']],
  ['a\n\nb', ['a', '', 'b…']],
  ['a\r\n', ['a\r']],
])('splitLines(%j)', (text, lines) => {
  expect(shown(text)).toEqual(lines)
})

test('splitLines() splits only lines that are longer than 16 KiB', () => {
  const longest = 'x'.repeat(LINE_BYTES_MAX)

  expect(shown(`${longest}\n${longest}yz\n`)).toEqual([longest, `${longest}…`, 'yz'])
})

function shown(text: string): readonly string[] {
  return splitLines(Buffer.from(text)).map(
    ({ data, partial }) => Buffer.from(data).toString() + (partial ? '…' : ''),
  )
}
