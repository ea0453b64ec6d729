/**
 * Tests task output collection with real pipes and log files: complete and partial lines, file
 * rotation, and keeper restarts.
 */
import {
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { LOG_PIECE_BYTES, type LogPiece } from '../../engine/logs/log-file.ts'
import { silentLog } from '../../lib/log.ts'
import { LOG_LIMITS } from '../../rules/log-driver.ts'
import { readLogPieces, textOf } from '../../test/log-pieces.ts'
import { CommandRunner } from './command-runner.ts'
import { LogCollector } from './log-collector.ts'
import { LogJournal } from './log-journal.ts'

let folder = ''
const collectors: LogCollector[] = []

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'keeper-'))
})

afterEach(() => {
  for (const collector of collectors.splice(0)) collector.end()
  rmSync(folder, { recursive: true })
})

function newCollector(commands = new CommandRunner()): LogCollector {
  const collector = new LogCollector({
    commands,
    logDirectory: join(folder, 'logs'),
    pipeDirectory: join(folder, 'pipes'),
    journalPath: join(folder, 'journal'),
    now: () => 1_000.25,
    log: silentLog,
  })
  collectors.push(collector)
  return collector
}

const readPieces = (taskId: string): readonly LogPiece[] =>
  readLogPieces(join(folder, 'logs', taskId))

const logged = (taskId: string): string => textOf(readPieces(taskId))

/**
 * Opens the pipe for reading and writing, as containerd's shim does. Returns functions to write to
 * the pipe and to close it.
 */
function writer(path: string): { write(text: string): void; close(): void } {
  const file = openSync(path, 'r+')
  return { write: (text) => void writeSync(file, text), close: () => closeSync(file) }
}

test('output of both streams is logged with timestamps, in the order it was read', async () => {
  const collector = newCollector()
  const { stdout, stderr } = await collector.open('t1', LOG_LIMITS)

  const [out, err] = [writer(stdout), writer(stderr)]
  out.write('one\ntwo\nthr')
  await vi.waitFor(() => expect(readPieces('t1')).toHaveLength(1))
  err.write('bad\n')
  await vi.waitFor(() => expect(readPieces('t1')).toHaveLength(2))
  out.write('ee\n')
  await vi.waitFor(() => expect(readPieces('t1')).toHaveLength(3))

  const pieces = readPieces('t1')
  expect(pieces.map((piece) => textOf([piece]))).toEqual(['one\ntwo\nthr', 'bad\n', 'ee\n'])
  expect(pieces.map((piece) => piece.stream)).toEqual(['stdout', 'stderr', 'stdout'])
  expect(pieces[0]).toMatchObject({ timestampMs: 1_000, timestampNs: 250_000 })
})

test('tasks that start together share one mkfifo, and a failure affects only its task', async () => {
  const commands = new CommandRunner()
  const collector = newCollector(commands)
  const run = vi.spyOn(commands, 'run')
  mkdirSync(join(folder, 'pipes', 'broken'))
  symlinkSync(join(folder, 'nowhere'), join(folder, 'pipes', 'broken', 'stdout'))

  const opened = await Promise.allSettled(
    ['t1', 'broken', 't2', 't2'].map((taskId) => collector.open(taskId, LOG_LIMITS)),
  )

  expect(opened.map(({ status }) => status === 'fulfilled')).toEqual([true, false, true, true])
  expect(run).toHaveBeenCalledTimes(1)
  const out = writer(join(folder, 'pipes', 't2', 'stdout'))
  out.write('hello\n')
  out.close()
  await vi.waitFor(() => expect(logged('t2')).toBe('hello\n'))
})

test('heavy output is read completely, a full pipe at a time', async () => {
  const collector = newCollector()
  const { stdout } = await collector.open('t1', LOG_LIMITS)
  const out = writer(stdout)

  const line = 'x'.repeat(LOG_PIECE_BYTES - 1)
  for (let count = 1; count <= 20; count++) {
    out.write(`${line}\n`)
    await vi.waitFor(() => expect(logged('t1')).toHaveLength(count * LOG_PIECE_BYTES), {
      interval: 1,
    })
  }

  expect(logged('t1')).toBe(`${line}\n`.repeat(20))
})

test('close() flushes the pipes to the log and removes them', async () => {
  const collector = newCollector()
  const { stdout } = await collector.open('t1', LOG_LIMITS)
  const out = writer(stdout)
  out.write('last words\n')

  collector.close('t1')
  collector.close('t1')

  expect(logged('t1')).toBe('last words\n')
  expect(existsSync(stdout)).toBe(false)
})

test('a new collector resumes where the previous one stopped', async () => {
  const first = newCollector()
  const { stdout } = await first.open('t1', LOG_LIMITS)
  const out = writer(stdout)
  out.write('before\n')
  await vi.waitFor(() => expect(readPieces('t1')).toHaveLength(1))

  first.end()
  out.write('between\n')
  newCollector()
  await vi.waitFor(() => expect(readPieces('t1')).toHaveLength(2))

  expect(logged('t1')).toBe('before\nbetween\n')
})

test.each([
  ['before it wrote the piece', (size: number) => size],
  ['in the middle of writing it', (size: number) => size + 30],
  ['after it wrote it', (size: number) => size + 10_000],
])('a piece is logged exactly once if the collector is killed %s', async (_name, cut) => {
  const first = newCollector()
  const { stdout } = await first.open('t1', LOG_LIMITS)
  const out = writer(stdout)
  out.write('one\n')
  await vi.waitFor(() => expect(readPieces('t1')).toHaveLength(1))
  const file = join(folder, 'logs', 't1', '00000001.log')
  const size = readFileSync(file).length
  out.write('two\nthree\nfo')
  await vi.waitFor(() => expect(readPieces('t1')).toHaveLength(2))
  first.end()
  truncateSync(file, Math.min(cut(size), readFileSync(file).length))

  newCollector()

  expect(logged('t1')).toBe('one\ntwo\nthree\nfo')
})

test('a partially written journal is ignored', () => {
  const place = { taskId: 't1', stream: 'stdout', fileIndex: 1, offset: 0, timestampMs: 1 } as const
  mkdirSync(join(folder, 'logs', 't1'), { recursive: true })
  closeSync(openSync(join(folder, 'logs', 't1', '00000001.log'), 'w'))
  const journal = new LogJournal(join(folder, 'journal'), { bufferBytes: 64, wallMs: 5 })
  journal.begin(place)
  journal.put(journal.buffer.write('whole\n'))
  journal.close()
  truncateSync(join(folder, 'journal'), readFileSync(join(folder, 'journal')).length - 3)

  newCollector()

  expect(readPieces('t1')).toEqual([])
})

test('log size limits still apply after a collector restart, and do not block the writer', async () => {
  const limits = { fileBytes: 3 * LOG_PIECE_BYTES, fileCount: 2 }
  const first = newCollector()
  const { stdout } = await first.open('t1', limits)
  first.end()
  const second = newCollector()
  await second.open('t1', LOG_LIMITS)
  const directory = join(folder, 'logs', 't1')
  const out = writer(stdout)

  for (let count = 1; count <= 9; count++) {
    out.write(`${String(count).padEnd(LOG_PIECE_BYTES - 1)}\n`)
    await vi.waitFor(() => expect(logged('t1')).toContain(`${count} `), { interval: 1 })
  }

  const names = readdirSync(directory).sort()
  expect(names).toHaveLength(limits.fileCount)
  for (const name of names)
    expect(readFileSync(join(directory, name)).length).toBeLessThanOrEqual(limits.fileBytes)
  expect(logged('t1').replaceAll(/ +/g, '')).toMatch(/^(?:7\n)?8\n9\n$/)
})

test('a task whose limits file is truncated gets the default limits', async () => {
  const first = newCollector()
  const { stdout } = await first.open('t1', { fileBytes: 2 * LOG_PIECE_BYTES, fileCount: 2 })
  first.end()
  truncateSync(join(folder, 'pipes', 't1', 'limits'), 5)
  newCollector()
  const out = writer(stdout)

  for (let count = 1; count <= 4; count++) {
    out.write('x'.repeat(LOG_PIECE_BYTES))
    await vi.waitFor(() => expect(logged('t1')).toHaveLength(count * LOG_PIECE_BYTES))
  }

  expect(readdirSync(join(folder, 'logs', 't1'))).toEqual(['00000001.log'])
})

test('a log that cannot be opened stops neither the next keeper nor its task', async () => {
  const first = newCollector()
  const [lost, kept] = [await first.open('t1', LOG_LIMITS), await first.open('t2', LOG_LIMITS)]
  const writers = [lost, kept].map(({ stdout }) => writer(stdout))
  first.end()
  rmSync(join(folder, 'logs', 't1'), { recursive: true })
  writeFileSync(join(folder, 'logs', 't1'), 'no folder')

  newCollector()
  const piece = 'x'.repeat(LOG_PIECE_BYTES)
  for (let count = 1; count <= 3; count++) {
    for (const { write } of writers) write(piece)
    await vi.waitFor(() => expect(logged('t2')).toHaveLength(count * LOG_PIECE_BYTES))
  }

  // Remove the regular file that is in the way of the task's log folder. The collector must then
  // recreate the folder and resume logging.
  rmSync(join(folder, 'logs', 't1'))
  writers[0]?.write('back')
  await vi.waitFor(() => expect(logged('t1')).toContain('back'))
  for (const { close } of writers) close()
})
