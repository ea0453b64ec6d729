/**
 * Tests reading a container's log files: all lines, the last ones, time ranges, rotation, growing
 * files, and files that are removed before they were read.
 */
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { afterAll, expect, test } from 'vitest'
import { encodeLogPiece, logFileName } from './log-file.ts'
import type { LogOptions } from './log-files.ts'
import { followPieces, readLogs } from './logs.ts'

const root = mkdtempSync(join(tmpdir(), 'tsswarm-logs-'))
afterAll(() => rmSync(root, { recursive: true }))
let folders = 0

/** Creates a folder with log files. The keys of `files` are the file numbers. */
function newFolder(files: Readonly<Record<number, readonly Piece[]>> = {}): string {
  const folder = join(root, String(folders++))
  mkdirSync(folder)
  for (const [index, pieces] of Object.entries(files)) write(folder, Number(index), ...pieces)
  return folder
}

/** A log record's time and text. A leading `!` in the text marks the record as stderr. */
type Piece = readonly [number, string]

function write(folder: string, index: number, ...pieces: readonly Piece[]): void {
  appendFileSync(join(folder, logFileName(index)), Buffer.concat(pieces.map(encode)))
}

function encode([timestampMs, text]: Piece): Uint8Array {
  const stream = text.startsWith('!') ? 'stderr' : 'stdout'
  return encodeLogPiece({ stream, timestampMs, timestampNs: 0, text: Buffer.from(text) })
}

async function read(folder: string, options: Partial<LogOptions> = {}): Promise<string> {
  let text = ''
  const source = { folder, isOver: async () => true }
  for await (const piece of readLogs(source, { ...everything, ...options }))
    text += Buffer.from(piece.text).toString()
  return text
}

const everything: LogOptions = {
  follow: false,
  stdout: true,
  stderr: true,
  tail: -1,
  sinceMs: 0,
  untilMs: 0,
  signal: new AbortController().signal,
}

test('a compressed file is read to its end', async () => {
  const folder = newFolder({ 2: [[2, 'b\n']] })
  writeFileSync(join(folder, `${logFileName(1)}.gz`), gzipSync(encode([1, 'a\n'])))

  expect(await read(folder)).toBe('a\nb\n')
  expect(await read(folder, { tail: 2 })).toBe('a\nb\n')
})

test.each<[Partial<LogOptions>, string]>([
  [{}, 'a\nb\n!x\ncd\ne\nf'],
  [{ stderr: false }, 'a\nb\ncd\ne\nf'],
  [{ stdout: false }, '!x\n'],
  // The last line of this log has no newline. Such a line does not count towards `tail`, but is
  // always returned.
  [{ tail: 0 }, 'f'],
  [{ tail: 1 }, 'e\nf'],
  [{ tail: 2 }, 'cd\ne\nf'],
  [{ tail: 4 }, 'b\n!x\ncd\ne\nf'],
  [{ tail: 99 }, 'a\nb\n!x\ncd\ne\nf'],
  [{ tail: 3, stderr: false }, 'b\ncd\ne\nf'],
  [{ tail: 1, stdout: false }, '!x\n'],
  [{ sinceMs: 3 }, '!x\ncd\ne\nf'],
  [{ sinceMs: 5 }, 'd\ne\nf'],
  [{ sinceMs: 3, tail: 99 }, '!x\ncd\ne\nf'],
  [{ sinceMs: 9 }, ''],
  [{ untilMs: 3 }, 'a\nb\n!x\n'],
  [{ untilMs: 3, tail: 1 }, '!x\n'],
  [{ untilMs: 3, tail: 2 }, 'b\n!x\n'],
  [{ untilMs: 4, sinceMs: 3 }, '!x\nc'],
])('readLogs with %j', async (options, expected) => {
  const folder = newFolder({
    1: [
      [1, 'a\nb\n'],
      [3, '!x\n'],
    ],
    2: [],
    3: [
      [4, 'c'],
      [5, 'd\ne\nf'],
    ],
  })

  expect(await read(folder, options)).toBe(expected)
})

test('readLogs ignores an incomplete last record', async () => {
  const folder = newFolder({ 1: [[1, 'a\n']] })

  appendFileSync(join(folder, logFileName(1)), encode([2, 'torn\n']).subarray(0, 23))

  expect(await read(folder)).toBe('a\n')
  expect(await read(folder, { tail: 1 })).toBe('a\n')
})

test('readLogs returns nothing without a folder', async () => {
  expect(await read(join(root, 'none'))).toBe('')
})

test('readLogs reads large files from both ends', async () => {
  const lines = Array.from({ length: 100 }, (_, at) => `${at}`.padEnd(10_000, 'x').concat('\n'))
  const pieces = lines.map((line, at): Piece => [at, line])
  const folder = newFolder({ 1: pieces.slice(0, 50), 2: pieces.slice(50) })

  expect(await read(folder)).toBe(lines.join(''))
  expect(await read(folder, { tail: 77 })).toBe(lines.slice(23).join(''))
})

test('readLogs ends although a busy container continues to write', async () => {
  const folder = newFolder({ 1: [[1, 'a\n']] })

  write(folder, 1, [Date.now() + 60_000, 'written while it was read\n'])

  expect(await read(folder)).toBe('a\n')
})

class Follower {
  isOver = false
  readonly #pieces: ReturnType<typeof readLogs>

  constructor(folder: string, options: Partial<LogOptions> = {}) {
    const source = { folder, isOver: async () => this.isOver }
    this.#pieces = readLogs(source, { ...everything, follow: true, ...options })
  }

  async next(): Promise<string> {
    const result = await this.#pieces.next()
    return result.done === true ? 'end' : Buffer.from(result.value.text).toString()
  }
}

test('readLogs follows rotations until the container has ended', async () => {
  const folder = newFolder()
  const follower = new Follower(folder)
  const first = follower.next()

  write(folder, 1, [1, 'one\n'])
  expect(await first).toBe('one\n')
  const second = follower.next()
  write(folder, 1, [2, 'begun '], [3, 'and ended\n'])
  expect(await second).toBe('begun and ended\n')
  const third = follower.next()
  write(folder, 2, [4, 'three\n'])
  expect(await third).toBe('three\n')
  write(folder, 2, [5, 'last'])
  follower.isOver = true

  expect([await follower.next(), await follower.next()]).toEqual(['last', 'end'])
})

test('a slow reader reads its current file completely, and gets a note on removed ones', async () => {
  const folder = newFolder({ 1: [[1_000, 'one\n']] })
  const follower = new Follower(folder, { stderr: false })
  await follower.next()

  write(folder, 1, [2_000, 'two\nhalf a li'])
  write(folder, 3, [9_000, 'nine\n'])
  rmSync(join(folder, logFileName(1)))

  expect([await follower.next(), await follower.next()]).toEqual(['two\n', 'half a li\n'])
  expect(await follower.next()).toMatch(
    /^tsswarm: lines written from 1970-01-01T00:00:02.000Z until 1970-01-01T00:00:09.000Z are missing/,
  )
  expect(await follower.next()).toBe('nine\n')
  follower.isOver = true
  expect(await follower.next()).toBe('end')
})

test('readLogs ends when it is aborted', async () => {
  const listening = new AbortController()
  const follower = new Follower(newFolder({ 1: [[1, 'a\n']] }), { signal: listening.signal })
  await follower.next()
  const next = follower.next()

  listening.abort()

  expect(await next).toBe('end')
})

test.each([
  [false, '/ # ls\n/ # '],
  [true, 'before\n/ # ls\n/ # '],
])(
  'an attached client sees a prompt without a newline (from the start: %s)',
  async (isFromStart, text) => {
    const folder = newFolder({ 1: [[1, 'before\n/ # ']] })
    const stop = new AbortController()
    const wanted = { hasInput: false, hasStdout: true, hasStderr: false, isFromStart }
    let seen = ''

    for await (const piece of followPieces(
      { folder, isOver: async () => false },
      { ...wanted, signal: stop.signal },
    )) {
      if (!seen.includes('ls')) write(folder, 1, [2, 'ls\n'], [3, '!unwanted'], [4, '/ # '])
      seen += Buffer.from(piece.text).toString()
      if (seen.endsWith('ls\n/ # ')) stop.abort()
      else if (seen.length > 100) throw new Error(`too much: ${seen}`)
    }

    expect(seen).toBe(text)
  },
)

test('readLogs reports files that were removed before they were read', async () => {
  const folder = newFolder({ 1: [[1, 'a\n']], 2: [[2, 'b\n']], 3: [[3, 'c\n']] })
  const pieces = readLogs({ folder, isOver: async () => true }, everything)
  await pieces.next()
  rmSync(folder, { recursive: true })

  await expect(pieces.next()).rejects.toThrow('removed before its log was read to the end')
  expect(await read(folder)).toBe('')
  await expect(read(folder, { isStarted: true })).rejects.toThrow('removed before')
})

test('readLogs reads the newest file to its end after it was removed', async () => {
  const lines = Array.from({ length: 100 }, (_, at) => `${at}`.padEnd(10_000, 'x').concat('\n'))
  const folder = newFolder({ 1: lines.map((line, at): Piece => [at, line]) })
  const pieces = readLogs({ folder, isOver: async () => true }, everything)
  await pieces.next()
  rmSync(folder, { recursive: true })

  let count = 1
  for await (const _ of pieces) count += 1

  expect(count).toBe(100)
})
