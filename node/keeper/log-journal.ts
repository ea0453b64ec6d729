/**
 * A journal that protects container output between its pipe and its log file. Reading a pipe
 * consumes the bytes, so they are at once written to this journal, a file in memory. If the keeper
 * is killed, the next keeper replays them to their recorded position in the log file. Each read is
 * saved before the next one, so the journal holds only one block. A crash in the microseconds
 * between the read and the journal write still loses output, because Node.js cannot peek into a
 * pipe (`docs/keeper.md`). The layout of the block:
 *
 *   number f64 · timestamp f64 · offset f64 · file u32 · size u32 · stream u8 · length of id u8 · id
 *   … data, from byte 128 · number f64 (little endian)
 *
 * `number` is a sequence number. If its two copies differ, the block is incomplete.
 */
import { closeSync, constants, existsSync, openSync, readFileSync, writeSync } from 'node:fs'
import {
  frameLogPiece,
  LOG_HEAD_BYTES,
  LOG_TAIL_BYTES,
  type LogPiece,
} from '../../agent/runtime/log-file.ts'

/**
 * The size of the header of a journal block. The end of the header is left free, so that `record`
 * can put the header of a log file record directly in front of the data.
 */
const HEAD_BYTES = 128
const ID_OFFSET = 34
const NUMBER_BYTES = 8

export type LogStream = 'stdout' | 'stderr'

export type LogPlace = {
  /** The task's id: at most 64 ASCII characters. */
  readonly taskId: string
  readonly stream: LogStream
  /** The number of the log file in which the data belongs, and the position in that file. */
  readonly fileIndex: number
  readonly offset: number
  /**
   * The wall-clock time at which the data was read from the container's pipe, in milliseconds with
   * a fraction.
   */
  readonly timestampMs: number
}

const NANOSECONDS_PER_MS = 1_000_000

export type JournaledPiece = { readonly place: LogPlace; readonly data: Buffer }

export class LogJournal {
  /** The buffer into which the data of a pipe must be read. */
  readonly buffer: Buffer
  readonly #file: number
  readonly #whole: Buffer
  readonly #view: DataView
  #number: number

  /**
   * Opens the journal. The first `put` overwrites the previous keeper's entry, so call
   * `readJournal` first.
   */
  constructor(path: string, options: { readonly bufferBytes: number; readonly wallMs: number }) {
    // The journal is opened without truncation, so that its old entry survives another crash before
    // the first `put`.
    this.#file = openSync(path, constants.O_RDWR | constants.O_CREAT, 0o600)
    this.#number = options.wallMs
    this.#whole = Buffer.allocUnsafeSlow(HEAD_BYTES + options.bufferBytes + NUMBER_BYTES)
    this.#view = new DataView(this.#whole.buffer)
    this.buffer = this.#whole.subarray(HEAD_BYTES, HEAD_BYTES + options.bufferBytes)
  }

  /**
   * Records the position in the log file for a container's next output. Call it before reading the
   * container's pipe. Call `put` immediately after the read, because a crash between the two loses
   * the output.
   */
  begin(place: LogPlace): void {
    this.#number += 1
    this.#view.setFloat64(0, this.#number, true)
    this.#view.setFloat64(8, place.timestampMs, true)
    this.#view.setFloat64(16, place.offset, true)
    this.#view.setUint32(24, place.fileIndex, true)
    this.#view.setUint8(32, place.stream === 'stdout' ? 0 : 1)
    this.#view.setUint8(33, this.#whole.write(place.taskId, ID_OFFSET, 'latin1'))
  }

  /**
   * Writes the first `sizeBytes` of the buffer to the journal. From then on, this data survives a
   * crash of the keeper.
   */
  put(sizeBytes: number): void {
    const end = HEAD_BYTES + sizeBytes
    this.#view.setUint32(28, sizeBytes, true)
    // A journal block has its sequence number both before and after the data. If the two differ,
    // the write was torn.
    this.#view.setFloat64(end, this.#number, true)
    writeSync(this.#file, this.#whole, 0, end + NUMBER_BYTES, 0)
  }

  /**
   * Returns the buffered container output as a log file record. The record shares memory with the
   * buffer, so it is valid only until the next `begin`.
   */
  record(place: LogPlace, sizeBytes: number): Uint8Array {
    frameLogPiece(this.#view, HEAD_BYTES, sizeBytes, stampOf(place))
    return this.#whole.subarray(
      HEAD_BYTES - LOG_HEAD_BYTES,
      HEAD_BYTES + sizeBytes + LOG_TAIL_BYTES,
    )
  }

  close(): void {
    closeSync(this.#file)
  }
}

/**
 * Returns the stream and the timestamp of a piece of output as log files store them. The timestamp
 * is split into whole milliseconds and remaining nanoseconds.
 */
export function stampOf({ stream, timestampMs }: LogPlace): Omit<LogPiece, 'text'> {
  const wholeMs = Math.floor(timestampMs)
  const timestampNs = Math.floor((timestampMs - wholeMs) * NANOSECONDS_PER_MS)
  return { stream, timestampMs: wholeMs, timestampNs }
}

/**
 * Returns the data that the previous keeper stored last. Returns undefined if the journal contains
 * no complete block.
 */
export function readJournal(path: string): JournaledPiece | undefined {
  if (!existsSync(path)) return undefined
  const bytes = readFileSync(path)
  if (bytes.length < HEAD_BYTES + NUMBER_BYTES) return undefined
  const end = HEAD_BYTES + bytes.readUInt32LE(28)
  if (bytes.length < end + NUMBER_BYTES || bytes.readDoubleLE(end) !== bytes.readDoubleLE(0)) {
    return undefined
  }
  const place: LogPlace = {
    taskId: bytes.toString('latin1', ID_OFFSET, ID_OFFSET + bytes.readUInt8(33)),
    stream: bytes.readUInt8(32) === 0 ? 'stdout' : 'stderr',
    fileIndex: bytes.readUInt32LE(24),
    offset: bytes.readDoubleLE(16),
    timestampMs: bytes.readDoubleLE(8),
  }
  return { place, data: bytes.subarray(HEAD_BYTES, end) }
}
