/**
 * Defines the format of container logs. Each task has a folder of numbered, append-only files that
 * consist of records. The keeper, a helper process, writes them, and `logs.ts` reads
 * them.
 *
 *   record = length u32 · flags u8 · milliseconds f64 · nanoseconds u32 · data · length u32
 *
 * All numbers are little endian. The length of the data is stored at both ends, so that a file can
 * be read backwards to find its last lines. A record holds a chunk of output as it was read from
 * the pipe, and readers split it into lines.
 */
import { assert } from '../../lib/assert.ts'

/** The maximum size of a log record's data in bytes, which equals the capacity of a pipe. */
export const LOG_PIECE_BYTES: number = 64 * 1024
/** The file name suffix of compressed log files. A log file is compressed when it is full. */
export const COMPRESSED_SUFFIX = '.gz'
/** The size of a log record's header in bytes. `LOG_TAIL_BYTES` is the size of its trailer. */
export const LOG_HEAD_BYTES = 17
export const LOG_TAIL_BYTES = 4

const STDERR_FLAG = 1
/**
 * This flag marks a record that holds a chunk of output. Every record has it, because released
 * versions add a newline to a record without it.
 */
const PIECE_FLAG = 4

export type LogPiece = {
  readonly stream: 'stdout' | 'stderr'
  /**
   * The wall-clock time at which the output was read, in ms. `timestampNs` is the sub-millisecond
   * part, in ns.
   */
  readonly timestampMs: number
  readonly timestampNs: number
  /**
   * A chunk of the container's output, including any newline characters. The chunk can begin and
   * end in the middle of a line.
   */
  readonly text: Uint8Array
}

/** A parsed log record, and the offset of the next record. */
export type ReadPiece = { readonly piece: LogPiece; readonly end: number }

/**
 * Returns the name of the log file with this number, such as `00000001.log`. A task's files are
 * numbered from 1.
 */
export function logFileName(index: number): string {
  return `${String(index).padStart(8, '0')}.log`
}

/**
 * Parses the sequence number from the name of a plain or compressed log file. Returns undefined for
 * other names.
 */
export function parseLogFileName(name: string): number | undefined {
  const match = /^(\d{8,15})\.log(?:\.gz)?$/.exec(name)
  return match === null ? undefined : Number(match[1])
}

/** Returns the indexes of the log files among these names, oldest first and each once. */
export function parseLogFileNames(names: readonly string[]): readonly number[] {
  const indexes = names.map(parseLogFileName).filter((index) => index !== undefined)
  // While a log file is being compressed, it exists both in plain and in compressed form.
  return [...new Set(indexes)].sort((a, b) => a - b)
}

export function encodeLogPiece(piece: LogPiece): Uint8Array {
  const { length } = piece.text
  const bytes = new Uint8Array(LOG_HEAD_BYTES + length + LOG_TAIL_BYTES)
  bytes.set(piece.text, LOG_HEAD_BYTES)
  frameLogPiece(new DataView(bytes.buffer), LOG_HEAD_BYTES, length, piece)
  return bytes
}

/**
 * Builds a record in place around log data that is already in the buffer at `offset`. It writes the
 * header directly before the data and the trailer directly after it, so the data is not copied.
 */
export function frameLogPiece(
  target: DataView,
  offset: number,
  length: number,
  { stream, timestampMs, timestampNs }: Omit<LogPiece, 'text'>,
): void {
  assert(length <= LOG_PIECE_BYTES, 'a log record holds at most 64 KiB', { length })
  const start = offset - LOG_HEAD_BYTES
  target.setUint32(start, length, true)
  target.setUint8(start + 4, stream === 'stderr' ? PIECE_FLAG | STDERR_FLAG : PIECE_FLAG)
  target.setFloat64(start + 5, timestampMs, true)
  target.setUint32(start + 13, timestampNs, true)
  target.setUint32(offset + length, length, true)
}

/**
 * Returns the record that starts at `offset`, or undefined if it is incomplete. The record's text
 * is a view into `bytes`, not a copy.
 */
export function readLogPiece(bytes: Uint8Array, offset: number): ReadPiece | undefined {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const end = findRecordEnd(view, offset)
  if (end === undefined) return undefined
  const { stream, timestampMs, timestampNs } = readStampAt(view, offset)
  const text = bytes.subarray(offset + LOG_HEAD_BYTES, end - LOG_TAIL_BYTES)
  return { piece: { stream, timestampMs, timestampNs, text }, end }
}

/** Returns the stream and the time of the record that starts at `offset`. */
export function readStampAt(view: DataView, offset: number): Omit<LogPiece, 'text'> {
  return {
    stream: isStderrAt(view, offset) ? 'stderr' : 'stdout',
    timestampMs: view.getFloat64(offset + 5, true),
    timestampNs: view.getUint32(offset + 13, true),
  }
}

export function isStderrAt(view: DataView, offset: number): boolean {
  return (view.getUint8(offset + 4) & STDERR_FLAG) !== 0
}

/**
 * Reads the log record that ends at offset `end` in the buffer `bytes`. Returns the record and its
 * start offset. Returns undefined if the buffer does not contain a complete record that ends at
 * this offset.
 */
export function readLogPieceBefore(
  bytes: Uint8Array,
  end: number,
): { readonly piece: LogPiece; readonly start: number } | undefined {
  if (end < LOG_HEAD_BYTES + LOG_TAIL_BYTES) return undefined
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const length = view.getUint32(end - LOG_TAIL_BYTES, true)
  const start = end - LOG_TAIL_BYTES - length - LOG_HEAD_BYTES
  if (start < 0) return undefined
  const read = readLogPiece(bytes, start)
  return read?.end === end ? { piece: read.piece, start } : undefined
}

/**
 * Returns the end offset of the record that starts at `offset`. Returns undefined if the record is
 * incomplete or corrupt (its two length fields differ).
 */
export function findRecordEnd(view: DataView, offset: number): number | undefined {
  if (offset + LOG_HEAD_BYTES + LOG_TAIL_BYTES > view.byteLength) return undefined
  const length = view.getUint32(offset, true)
  const end = offset + LOG_HEAD_BYTES + length + LOG_TAIL_BYTES
  if (length > LOG_PIECE_BYTES || end > view.byteLength) return undefined
  return view.getUint32(end - LOG_TAIL_BYTES, true) === length ? end : undefined
}
