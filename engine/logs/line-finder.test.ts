/** Tests the search in a task's log files, mostly against a simple model. */
import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import * as fc from 'fast-check'
import { afterAll, expect, test } from 'vitest'
import { encodeLogPiece, LOG_PIECE_BYTES, logFileName } from './log-file.ts'
import type { LogOptions } from './log-files.ts'
import { readLogs } from './logs.ts'

const root = mkdtempSync(join(tmpdir(), 'tsswarm-search-'))
afterAll(() => rmSync(root, { recursive: true }))
const newFolder = (): string => mkdtempSync(join(root, 'log-'))

const RED = '\x1b[31m'
const ALL = { follow: false, stdout: true, stderr: true, tail: -1, sinceMs: 0, untilMs: 0 }

function write(
  folder: string,
  index: number,
  text: string,
  timestampMs = 1,
  isError = false,
): void {
  const stream = isError ? 'stderr' : 'stdout'
  const bytes = Buffer.from(text)
  for (let at = 0; at < bytes.length; at += LOG_PIECE_BYTES) {
    const part = bytes.subarray(at, at + LOG_PIECE_BYTES)
    const record = encodeLogPiece({ stream, timestampMs, timestampNs: 0, text: part })
    appendFileSync(join(folder, logFileName(index)), record)
  }
}

async function search(
  folder: string,
  grep: string,
  given: Partial<LogOptions> = {},
): Promise<string> {
  const options = { ...ALL, signal: new AbortController().signal, grep, ...given }
  let found = ''
  for await (const { text } of readLogs({ folder, isOver: async () => true }, options))
    found += Buffer.from(text).toString()
  return found
}

test('finds what a model finds, wherever records and files divide the lines', async () => {
  const unit = fc.constantFrom('a', 'b', 'é', '\n', RED, '\x1b[', '31m')
  const text = fc.string({ unit, minLength: 1, maxLength: 8 })
  const record = fc.record({
    text,
    isError: fc.boolean(),
    isLater: fc.boolean(),
    isInNextFile: fc.boolean(),
  })
  const wanted = fc.record({
    grep: fc.constantFrom('a', 'ab', 'bé', 'aba', '31'),
    stderr: fc.boolean(),
    tail: fc.integer({ min: -1, max: 4 }),
  })
  await fc.assert(
    fc.property(fc.array(record, { maxLength: 12 }), wanted, async (records, options) => {
      const folder = newFolder()
      const begun = new Map([
        [false, ''],
        [true, ''],
      ])
      const lines: string[] = []
      let [index, timestampMs] = [1, 1]
      const ends = [false, true].map((isError) => ({
        text: '\n',
        isError,
        isLater: true,
        isInNextFile: false,
      }))
      for (const { text, isError, isLater, isInNextFile } of [...records, ...ends]) {
        timestampMs += Number(isLater)
        write(folder, index, text, timestampMs, isError)
        // A search for the last lines looks only one file back for the start of a line.
        if (isInNextFile && (options.tail < 0 || index === 1)) index += 1
        const whole = `${begun.get(isError)}${text}`.split('\n')
        begun.set(isError, whole.pop() ?? '')
        if (options.stderr || !isError)
          lines.push(...whole.filter((line) => line.replaceAll(RED, '').includes(options.grep)))
      }
      const last = options.tail < 0 ? lines : lines.slice(Math.max(0, lines.length - options.tail))

      expect(await search(folder, options.grep, options)).toBe(
        last.map((line) => `${line}\n`).join(''),
      )
    }),
    { numRuns: 150 },
  )
})

test('finds a text across the split at 16 KiB, and at the end of a log without a newline', async () => {
  const folder = newFolder()
  const long = `${'x'.repeat(16_381)}needle${'y'.repeat(20_000)}\n`
  write(folder, 1, long.slice(0, 16_384))
  write(folder, 1, `${long.slice(16_384)}other\nlast needle`)

  expect(await search(folder, 'needle')).toBe(`${long}last needle\n`)
})

test.each([0, 3, 6])(
  'returns only a part of an endless line, with the text %i bytes before a cut',
  async (before) => {
    const folder = newFolder()
    write(folder, 1, `${'x'.repeat(4 * LOG_PIECE_BYTES - before)}needle${'y'.repeat(3_000_000)}`)

    const found = await search(folder, 'needle')

    expect(found.split('needle')).toHaveLength(2)
    expect(found.length).toBeLessThan(3 * LOG_PIECE_BYTES)
  },
)

test('finds the text that a terminal shows, and returns it with its colours', async () => {
  const folder = newFolder()
  const lines = [`${RED}ERROR\x1b[0m payment failed\n`, '\x1b[1;38:5:9m\x1b[KERROR\x1b[m pay\n']
  write(folder, 1, `${lines.join('')}${RED}ERROR\x1b[0m other\n`)

  expect(await search(folder, 'ERROR pay')).toBe(lines.join(''))
  expect(await search(folder, '[0m')).toBe('')
  expect(await search(folder, '\x1b[0m pay')).toBe(lines[0])
})

test.each([3, 5, 8, 10])(
  'finds a coloured text that begins %i bytes before the cut of an endless line',
  async (before) => {
    const folder = newFolder()
    write(folder, 1, `${'x'.repeat(2 * LOG_PIECE_BYTES - before)}nee${RED}dle${'y'.repeat(99)}`)

    expect((await search(folder, 'needle')).replaceAll(RED, '').split('needle')).toHaveLength(2)
  },
)

test('does not take the bytes between two records for output', async () => {
  const folder = newFolder()
  write(folder, 1, `${'x'.repeat(64)}\n`)

  // The record's length is 65, which is the code of A.
  expect(await search(folder, 'A')).toBe('')
})

test('finds every line of a file of several chunks, also if it is compressed', async () => {
  const folder = newFolder()
  const text = Array.from({ length: 200_000 }, (_, at) => `request ${at}\n`).join('')
  write(folder, 1, text)
  write(folder, 2, 'request last\n')
  expect((await search(folder, 'request')) === `${text}request last\n`).toBe(true)

  const path = join(folder, logFileName(1))
  writeFileSync(`${path}.gz`, gzipSync(readFileSync(path), { level: 1 }))
  rmSync(path)

  expect(await search(folder, 'request 199999')).toBe('request 199999\n')
})

test('obeys since and until, also with tail', async () => {
  const folder = newFolder()
  for (const ms of [10, 20, 30, 40]) write(folder, 1, `hit ${ms}\nmiss\n`, ms)

  expect(await search(folder, 'hit', { sinceMs: 20, untilMs: 30 })).toBe('hit 20\nhit 30\n')
  expect(await search(folder, 'hit', { untilMs: 30, tail: 1 })).toBe('hit 30\n')
  expect(await search(folder, 'hit', { sinceMs: 40, tail: 3 })).toBe('hit 40\n')
})

test('follows from the last match, and waits for the end of a line', async () => {
  const folder = newFolder()
  write(folder, 1, 'hit 1\nhit 2\nmiss\nh')
  const stop = new AbortController()
  const options = { ...ALL, follow: true, tail: 1, grep: 'hit', signal: stop.signal }
  const found: string[] = []

  for await (const { text } of readLogs({ folder, isOver: async () => false }, options)) {
    found.push(Buffer.from(text).toString())
    if (found.length === 1) write(folder, 2, 'it 3\nmiss\n', Date.now())
    else stop.abort()
  }

  expect(found).toEqual(['hit 2\n', 'hit 3\n'])
})

test('many searches at once do not disturb each other', async () => {
  const words = Array.from({ length: 20 }, (_, at) => `word ${at}.`)
  const found = await Promise.all(
    words.map((word) => {
      const folder = newFolder()
      write(folder, 1, `${word}\n`)
      return search(folder, 'word')
    }),
  )

  expect(found).toEqual(words.map((word) => `${word}\n`))
})
