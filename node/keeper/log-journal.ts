/**
 * A journal that keeps container output from being lost if the keeper is killed. Reading a pipe
 * consumes the bytes, so each read is first saved to this journal, an in-memory file. After a
 * crash, the next keeper copies the saved bytes to their recorded position in the log file. Output
 * is still lost if the crash comes in the microseconds between the read and the journal write.
 * Avoiding that would require peeking into the pipe, which Node.js cannot do
 * (`docs/contributing/keeper.md`). Each read reaches the log file before the next begins, so the
 * journal holds only one block:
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
} from '../../engine/logs/log-file.ts'
import { MILLISECOND_NS } from '../../lib/clock.ts'

/**
 * The offset of the container output in the journal's buffer. `record()` writes a log record's
 * header directly before that offset, so the output does not have to be copied.
 */
const HEAD_BYTES = 128
const ID_OFFSET = 34
const NUMBER_BYTES = 8

export type LogStream = 'stdout' | 'stderr'

export type LogDestination = {
  /** The task's id: at most 64 ASCII characters. */
  readonly taskId: string
  readonly stream: LogStream
  /** The data's destination: a log file number and an offset in that file. */
  readonly fileIndex: number
  readonly offset: number
  /** When the data was read from the container's pipe, in fractional wall-clock milliseconds. */
  readonly timestampMs: number
}

export type JournaledPiece = { readonly place: LogDestination; readonly data: Buffer }

export class LogJournal {
  /** The buffer into which the caller must read a container's output. */
  readonly buffer: Buffer
  readonly #file: number
  readonly #whole: Buffer
  readonly #view: DataView
  #number: number

  /**
   * Opens the journal file, which holds only the latest chunk of container output. The first `put`
   * overwrites the chunk that was saved before a restart, so call `readJournal` first.
   */
  constructor(path: string, options: { readonly bufferBytes: number; readonly wallMs: number }) {
    // Do not truncate the journal file. It might hold container output from before a crash. That
    // output must also survive a second crash during recovery.
    this.#file = openSync(path, constants.O_RDWR | constants.O_CREAT, 0o600)
    this.#number = options.wallMs
    this.#whole = Buffer.allocUnsafeSlow(HEAD_BYTES + options.bufferBytes + NUMBER_BYTES)
    this.#view = new DataView(this.#whole.buffer)
    this.buffer = this.#whole.subarray(HEAD_BYTES, HEAD_BYTES + options.bufferBytes)
  }

  /**
   * Records the log file position of the next container output, for crash recovery. The caller must
   * then read the output and save it with `put` immediately. Only saved output can be recovered.
   */
  begin(place: LogDestination): void {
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
   * buffer, so it is valid only until `begin()` is called for the next chunk of output.
   */
  record(place: LogDestination, sizeBytes: number): Uint8Array {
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
 * Returns the `stream` and timestamp fields of a log record. The timestamp is split into whole
 * milliseconds and the remaining nanoseconds.
 */
export function stampOf({ stream, timestampMs }: LogDestination): Omit<LogPiece, 'text'> {
  const wholeMs = Math.floor(timestampMs)
  const timestampNs = Math.floor((timestampMs - wholeMs) * MILLISECOND_NS)
  return { stream, timestampMs: wholeMs, timestampNs }
}

/**
 * Reads the journal at `path`, which holds the last chunk of container output for crash recovery.
 * Returns undefined if the file is missing or the chunk is incomplete.
 */
export function readJournal(path: string): JournaledPiece | undefined {
  if (!existsSync(path)) return undefined
  const bytes = readFileSync(path)
  if (bytes.length < HEAD_BYTES + NUMBER_BYTES) return undefined
  const end = HEAD_BYTES + bytes.readUInt32LE(28)
  if (bytes.length < end + NUMBER_BYTES || bytes.readDoubleLE(end) !== bytes.readDoubleLE(0)) {
    return undefined
  }
  const place: LogDestination = {
    taskId: bytes.toString('latin1', ID_OFFSET, ID_OFFSET + bytes.readUInt8(33)),
    stream: bytes.readUInt8(32) === 0 ? 'stdout' : 'stderr',
    fileIndex: bytes.readUInt32LE(24),
    offset: bytes.readDoubleLE(16),
    timestampMs: bytes.readDoubleLE(8),
  }
  return { place, data: bytes.subarray(HEAD_BYTES, end) }
}
