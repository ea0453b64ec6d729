/** Tests how stored values are hidden in texts. */
import { expect, test } from 'vitest'
import { newWordFinder } from '../../lib/text/word-finder.ts'
import { readCpuMs } from '../../test/cpu-time.ts'
import { newValueHider } from './stored-env.ts'

test.each([
  ['no value', [], 'a text', 'a text'],
  ['a short value', ['true'], 'is true', 'is true'],
  ['a repeated value', ['hunter2'], 'a hunter2hunter2 b hunter2', 'a …… b …'],
  ['a value inside another', ['hunter2', 'my-hunter2-x'], 'my-hunter2-x my-hunter2-', '… my-…-'],
  ['values that overlap', ['abcdefgh', 'ghijkl'], '<abcdefghijkl>', '<…>'],
  ['an escaped value', ['a{{bcd'], 'a{{"{{"}}bcd!', '…!'],
])('the hider handles %s', (_, values, text, shown) => {
  expect(newValueHider(values)(text)).toBe(shown)
})

test('the finder covers the same characters as a plain search', () => {
  const wordOf = (number: number): string => number.toString(2).slice(1)
  for (let seed = 0; seed < 3_000; seed++) {
    const words = [13, 61, 127, 251].map((prime) => wordOf(4 + ((seed * 7) % prime)))
    const text = wordOf(2 ** 30 + ((seed * 2_654_435_761) % 2 ** 30))
    const expected = [...text]
    for (const word of words)
      for (let at = 0; at < text.length; at++)
        if (text.startsWith(word, at)) expected.fill('-', at, at + word.length)
    const found = [...text]
    for (const { start, end } of newWordFinder(words)(text)) found.fill('-', start, end)

    expect(found.join('')).toBe(expected.join(''))
  }
})

test('the largest stored values are hidden quickly in texts that almost match them', () => {
  const values = Array.from({ length: 5_000 }, (_, at) => `${'{'.repeat(at % 240)}-${at}-value`)
  const texts = [...Array.from({ length: 100_000 }, () => '{'), '{'.repeat(400_000)]
  const startMs = readCpuMs()

  const shown = texts.map(newValueHider(values))

  expect(readCpuMs() - startMs).toBeLessThan(8_000)
  expect(shown.join('')).toBe(texts.join(''))
})
