/**
 * Reads a task's rotated log files (`log-file.ts`) as one sequence of records. Reading starts at
 * the last N lines or at a given time, and follows the log across rotations. The reader keeps the
 * current file open, so it can finish that file even if a rotation deletes it. If a later file is
 * deleted before the reader gets to it, the reader reports a gap. Only one chunk of one file is in
 * memory at a time.
 */
import { randomUUID } from 'node:crypto'
import { type FileHandle, open, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { createGunzip } from 'node:zlib'
import { SwarmError } from '../../lib/errors.ts'
import { noteStreamed } from '../../lib/io/buffer-garbage.ts'
import { NEWLINE } from '../../lib/lines.ts'
import { ignoreMissing } from '../../lib/system-error.ts'
import {
  COMPRESSED_SUFFIX,
  type LogPiece,
  logFileName,
  parseLogFileNames,
  readLogPiece,
  readLogPieceBefore,
} from './log-file.ts'

/** The read size for log files, in bytes. It fits several maximum-size records. */
const READ_BYTES: number = 256 * 1024

export type LogStart = {
  readonly index: number
  readonly offset: number
  /**
   * The number of bytes to skip in the log record at `offset`. A record can hold several lines, and
   * the first requested line can be in the middle of the record.
   */
  readonly skipBytes: number
}

export type ReadPieces = {
  readonly pieces: readonly LogPiece[]
  /**
   * Whether output is missing before these records, because its log files were removed before they
   * were read.
   */
  readonly isAfterGap: boolean
}

/** The output in some records, and the length of these records in the file. */
export type PiecesAt = { readonly pieces: readonly LogPiece[]; readonly length: number }

export interface PieceReader {
  /** Returns no pieces only if no complete record starts at `offset`. */
  read(file: FileHandle, offset: number): Promise<PiecesAt>
}

const ALL_PIECES: PieceReader = {
  read: async (file, offset) => {
    const read = parsePieces(await readAt(file, offset, READ_BYTES))
    noteStreamed(read.length)
    return read
  },
}

export class LogFiles {
  readonly #folder: string
  readonly #reader: PieceReader
  #file: FileHandle | undefined
  #index = 0
  #offset = 0
  #skipBytes = 0
  /** The highest log file sequence number that this reader has seen. */
  #newest = 0

  constructor(folder: string, reader: PieceReader = ALL_PIECES) {
    this.#folder = folder
    this.#reader = reader
  }

  get isOpen(): boolean {
    return this.#file !== undefined
  }

  /** The position of the next record: the number of its log file, and the offset in that file. */
  get position(): Omit<LogStart, 'skipBytes'> {
    return { index: this.#index, offset: this.#offset }
  }

  /**
   * Opens the log file and starts reading at `start`. Returns false if there is no log file yet.
   */
  async begin(start: LogStart | undefined): Promise<boolean> {
    if (start === undefined || !(await this.#open(start.index))) return false
    this.#offset = start.offset
    this.#skipBytes = start.skipBytes
    return true
  }

  /** Returns the next records. Returns undefined if there are no new ones yet. */
  async read(): Promise<ReadPieces | undefined> {
    let isAfterGap = false
    while (this.#file !== undefined) {
      const indexes = await listIndexes(this.#folder)
      this.#newest = indexes.at(-1) ?? this.#newest
      const pieces = await this.#readPieces(this.#file)
      if (pieces.length > 0) return { pieces, isAfterGap }
      const following = indexes.find((index) => index > this.#index)
      if (following === undefined) {
        if (indexes.length === 0 && this.#newest > this.#index) throw newRemovedError()
        return undefined
      }
      // Read the current log file once more before moving to the next one, because records may have
      // been appended just before the rotation.
      const last = await this.#readPieces(this.#file)
      if (last.length > 0) return { pieces: last, isAfterGap }
      if (following > this.#index + 1) isAfterGap = true
      await this.#open(following)
    }
    return undefined
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#file?.close()
    this.#file = undefined
  }

  async #readPieces(file: FileHandle): Promise<readonly LogPiece[]> {
    const { pieces, length } = await this.#reader.read(file, this.#offset)
    this.#offset += length
    const [first, ...others] = pieces
    if (first === undefined || this.#skipBytes === 0) return pieces
    const text = first.text.subarray(this.#skipBytes)
    this.#skipBytes = 0
    return text.length === 0 && others.length > 0 ? others : [{ ...first, text }, ...others]
  }

  /**
   * Opens the log file with this number. If it no longer exists, returns false and keeps the
   * current file open.
   */
  async #open(index: number): Promise<boolean> {
    const file = await openFile(this.#folder, index)
    if (file === undefined) return false
    await this.#file?.close()
    this.#file = file
    this.#index = index
    this.#offset = 0
    return true
  }
}

/**
 * Returns the error to throw when a container and its logs are removed before the reader has
 * finished.
 */
export function newRemovedError(): SwarmError {
  return new SwarmError('not-found', 'a container was removed before its log was read to the end')
}

/**
 * Returns the position in the log files at which the requested output starts. Returns undefined if
 * there is no log file yet.
 */
export async function findStart(
  folder: string,
  { tail, sinceMs, ...options }: LogOptions,
): Promise<LogStart | undefined> {
  const indexes = await listIndexes(folder)
  const [first] = indexes
  if (first === undefined) return undefined
  let missing = tail
  for (const index of indexes.toReversed()) {
    const file = await openFile(folder, index)
    if (file === undefined) continue
    await using opened = file
    if (tail >= 0) {
      const found = await findLines(opened, missing, { tail, sinceMs, ...options })
      if (found.start !== undefined) return { index, ...found.start }
      missing = found.missing
    } else if (sinceMs > 0) {
      // The log files are checked from newest to oldest. If this file begins before the requested
      // time, no older file is needed.
      const head = readLogPiece(await readAt(opened, 0, READ_BYTES), 0)
      // A line that a search must find can begin in the file before.
      if (head !== undefined && head.piece.timestampMs < sinceMs)
        return { index: options.grep ? Math.max(first, index - 1) : index, offset: 0, skipBytes: 0 }
    }
  }
  return { index: first, offset: 0, skipBytes: 0 }
}

export function isWanted(
  { stream, timestampMs }: LogPiece,
  { stdout, stderr, sinceMs, untilMs }: LogOptions,
): boolean {
  if (timestampMs < sinceMs || (untilMs > 0 && timestampMs > untilMs)) return false
  return stream === 'stdout' ? stdout : stderr
}

type FoundLines = {
  readonly start: Omit<LogStart, 'index'> | undefined
  /**
   * The number of requested lines that were not in this log file and must come from older files.
   * Meaningful only if the file had too few lines, in which case the `start` field is undefined.
   */
  readonly missing: number
}

/** Finds the offset where the file's last `wanted` lines begin, scanning backwards from the end. */
async function findLines(
  file: FileHandle,
  wanted: number,
  options: LogOptions,
): Promise<FoundLines> {
  let missing = wanted
  for (let end = await findEnd(file); end > 0;) {
    const begin = Math.max(0, end - READ_BYTES)
    const bytes = await readAt(file, begin, end - begin)
    let at = bytes.length
    for (let read = readLogPieceBefore(bytes, at); read; read = readLogPieceBefore(bytes, at)) {
      const { piece, start } = read
      if (piece.timestampMs < options.sinceMs)
        return { start: { offset: begin + at, skipBytes: 0 }, missing }
      if (isWanted(piece, options)) {
        const lines = countLines(piece.text)
        if (lines > missing) {
          const skipBytes = skipLines(piece.text, lines - missing)
          return { start: { offset: begin + start, skipBytes }, missing }
        }
        missing -= lines
      }
      at = start
    }
    // The log file is damaged here. Earlier records cannot be located by reading backwards, so the
    // requested tail of the log starts at this position.
    if (at === bytes.length) return { start: { offset: end, skipBytes: 0 }, missing }
    end = begin + at
  }
  return { start: undefined, missing }
}

/**
 * Returns the offset after the last complete record. The final record may be incomplete if the
 * keeper, the process that writes the logs, is in the middle of a write or was killed.
 */
async function findEnd(file: FileHandle): Promise<number> {
  const { size } = await file.stat()
  const begin = Math.max(0, size - READ_BYTES)
  const bytes = await readAt(file, begin, size - begin)
  if (readLogPieceBefore(bytes, bytes.length) !== undefined) return begin + bytes.length
  for (let offset = 0; ;) {
    const { length } = parsePieces(await readAt(file, offset, READ_BYTES))
    if (length === 0) return offset
    offset += length
  }
}

function parsePieces(bytes: Uint8Array): PiecesAt {
  const pieces: LogPiece[] = []
  let length = 0
  for (let read = readLogPiece(bytes, 0); read !== undefined; read = readLogPiece(bytes, length)) {
    pieces.push(read.piece)
    length = read.end
  }
  return { pieces, length }
}

export function countLines(text: Uint8Array): number {
  let lines = 0
  for (let at = text.indexOf(NEWLINE); at >= 0; at = text.indexOf(NEWLINE, at + 1)) lines += 1
  return lines
}

/** Returns the number of bytes in the first `lines` lines of the text. */
export function skipLines(text: Uint8Array, lines: number): number {
  let at = 0
  for (let skipped = 0; skipped < lines; skipped++) at = text.indexOf(NEWLINE, at) + 1
  return at
}

async function listIndexes(folder: string): Promise<readonly number[]> {
  return parseLogFileNames(await readdir(folder).catch(() => []))
}

/** Opens a log file. Returns undefined if log rotation has already deleted it. */
async function openFile(folder: string, index: number): Promise<FileHandle | undefined> {
  const path = join(folder, logFileName(index))
  return (
    (await open(path, 'r').catch(ignoreMissing)) ??
    (await openCompressed(folder, path).catch(ignoreMissing))
  )
}

/** Decompresses a log file to a temporary file, which is deleted on close. */
async function openCompressed(folder: string, path: string): Promise<FileHandle> {
  await using compressed = await open(`${path}${COMPRESSED_SUFFIX}`, 'r')
  const temporary = join(folder, `reading-${randomUUID()}`)
  const file = await open(temporary, 'wx+', 0o600)
  try {
    await rm(temporary, { force: true })
    // A write stream would hold on to the file, so that closing it would never finish.
    await pipeline(
      compressed.createReadStream(),
      createGunzip({ chunkSize: READ_BYTES }),
      (chunks) => writeFile(file, chunks),
    )
    return file
  } catch (error) {
    await file.close()
    throw error
  }
}

async function readAt(file: FileHandle, offset: number, length: number): Promise<Uint8Array> {
  const { size } = await file.stat()
  const bytes = new Uint8Array(Math.max(0, Math.min(length, size - offset)))
  if (bytes.length === 0) return bytes
  const { bytesRead } = await file.read(bytes, 0, bytes.length, offset)
  return bytes.subarray(0, bytesRead)
}

export type LogOptions = {
  readonly follow: boolean
  readonly stdout: boolean
  readonly stderr: boolean
  /** The number of lines to return, counted from the end of the log. -1 returns all lines. */
  readonly tail: number
  /**
   * Only lines written at or after this wall-clock time (in milliseconds) are returned. 0 means no
   * limit.
   */
  readonly sinceMs: number
  /**
   * Only lines written up to this wall-clock time (in ms) are returned. 0 means no limit. With
   * `follow`, later lines are skipped, but the stream stays open.
   */
  readonly untilMs: number
  /**
   * True if the container was ever started. A started container should have log files, so missing
   * files are reported as an error instead of as an empty log.
   */
  readonly isStarted?: boolean
  /** If not empty, only the lines that contain this text are returned, and count for `tail`. */
  readonly grep?: string
  readonly signal: AbortSignal
}
