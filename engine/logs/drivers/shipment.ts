/**
 * Shipment sends one container's log to its log server, reading the lines from the container's log
 * files. While the server is down, the lines wait in those files and the container keeps writing.
 * Only the lines being sent are held in memory. If the outage lasts so long that old log files are
 * removed, their lines are lost and counted as dropped.
 */
import { existsSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { NEWLINE, splitLines } from '../../../lib/lines.ts'
import type { LogLimits } from '../../../rules/log-driver.ts'
import type { LogTarget } from '../../../rules/log-target.ts'
import { LineJoiner } from '../line-joiner.ts'
import { type LogPiece, logFileName, parseLogFileName } from '../log-file.ts'
import { findStart, LogFiles, type ReadPieces } from '../log-files.ts'
import type { LogSender } from './log-sender.ts'
import type { LineFormat, ShippedLine } from './shipped-line.ts'
import { readShipped, ShippedFile, type ShippedState } from './shipped-state.ts'

const POLL_MS = 200
const BATCH_BYTES: number = 128 * 1024
const RETRY_FACTOR = 1.5
const RETRY_MS_MAX = 10_000
/**
 * How long the node keeps trying to send a container's last lines after its log files are removed,
 * in milliseconds. After that, the lines are dropped.
 */
const REMOVAL_GRACE_MS = 10_000
/**
 * The minimum interval between two reports of dropped log lines to the main thread, in
 * milliseconds.
 */
const REPORT_MS = 2_000
/**
 * The name of the marker file that appears in a container's log folder when the container has
 * ended.
 */
export const ENDED_FILE = 'ended'

export type ShipmentReport = {
  /** Why the log server is unreachable, or an empty string if it is accepting lines. */
  readonly error: string
  readonly dropped: number
}

export type ShipmentOptions = {
  readonly folder: string
  readonly limits: LogLimits
  readonly target: Pick<LogTarget, 'retryMs' | 'retriesMax' | 'linesMax' | 'waitingBytesMax'>
  readonly format: LineFormat
  readonly sender: LogSender
  readonly report: (news: ShipmentReport) => void
  readonly signal: AbortSignal
}

export class Shipment {
  readonly #options: ShipmentOptions
  readonly #files: LogFiles
  readonly #file: ShippedFile
  readonly #waitingBytesMax: number
  readonly #parts = new Map<LogPiece['stream'], { readonly id: string; readonly ordinal: number }>()
  #joiner = new LineJoiner()
  #state: ShippedState
  /**
   * The number of lines to skip at startup, because the previous daemon already sent or dropped
   * them.
   */
  #skipLines: number
  /** The number of bytes that were read from the log files, but not sent or dropped yet. */
  #unsentBytes = 0
  #error = ''
  #failures = 0
  #retryAtMs = 0
  #reportedMs = 0
  #reportedDropped: number
  #removedAtMs: number | undefined

  constructor(options: ShipmentOptions) {
    const { folder, limits, target } = options
    this.#options = options
    this.#files = new LogFiles(folder)
    this.#state = readShipped(folder)
    this.#skipLines = this.#state.lines
    this.#reportedDropped = this.#state.dropped
    this.#file = new ShippedFile(folder)
    const heldBytes = limits.fileBytes * Math.max(1, limits.fileCount - 1)
    this.#waitingBytesMax = Math.min(heldBytes, target.waitingBytesMax ?? heldBytes)
  }

  /**
   * Sends the log. Returns once the container has exited and its last line has been sent or
   * dropped, or when the signal is aborted.
   */
  async run(): Promise<void> {
    const { signal, sender } = this.#options
    try {
      while (!signal.aborted) {
        // First check for the container's exit, then read its log. The opposite order could miss
        // the last lines.
        const isLast = this.#isOver()
        const read = await this.#read()
        if (read !== undefined) await this.#ship(read)
        else if (sender.hasLost && !this.#mustDrop()) await this.#deliver([])
        else if (isLast) {
          for (const piece of this.#joiner.end()) await this.#shipPiece(piece)
          if (!signal.aborted) this.#save({ isDone: true })
          return
        } else {
          this.#report(false)
          await this.#pause(POLL_MS)
        }
      }
    } finally {
      this.#report(true)
      sender.close()
      this.#file.close()
      await this.#files[Symbol.asyncDispose]()
    }
  }

  #isOver(): boolean {
    const { folder } = this.#options
    if (existsSync(join(folder, ENDED_FILE))) return true
    if (existsSync(folder)) return false
    this.#removedAtMs ??= performance.now()
    return true
  }

  async #read(): Promise<ReadPieces | undefined> {
    if (!this.#files.isOpen && !(await this.#open())) return undefined
    if (!this.#hasNewOutput()) return undefined
    const { index } = this.#files.position
    const read = await this.#files.read()
    if (read?.isAfterGap) this.#noteGap(this.#files.position.index - index - 1, read)
    return read
  }

  async #open(): Promise<boolean> {
    const { index, offset } = this.#state
    if (index > 0 && (await this.#files.begin({ index, offset, skipBytes: 0 }))) return true
    const everything = { follow: true, tail: -1, sinceMs: 0, untilMs: 0 }
    const { folder, signal } = this.#options
    const start = await findStart(folder, { ...everything, stdout: true, stderr: true, signal })
    if (!(await this.#files.begin(start))) return false
    // The log file that was being sent has been removed, so reading restarts at the oldest
    // remaining file. Nothing from that file has been sent yet, so do not skip any lines.
    this.#skipLines = 0
    const first = this.#files.position.index
    this.#save({ index: first, offset: 0, lines: 0 })
    if (index > 0 && first > index) {
      const read = await this.#files.read()
      if (read !== undefined) {
        this.#noteGap(first - index, read)
        await this.#ship(read)
      }
    }
    return true
  }

  /**
   * Whether the log files might contain new output. The check is kept to one or two system calls,
   * because it usually finds nothing.
   */
  #hasNewOutput(): boolean {
    const { index, offset } = this.#files.position
    const path = join(this.#options.folder, logFileName(index))
    const size = statSync(path, { throwIfNoEntry: false })?.size
    if (size === undefined || size > offset) return true
    return existsSync(join(this.#options.folder, logFileName(index + 1)))
  }

  /**
   * Estimates the number of lines in log files that were removed before they were read, and counts
   * those lines as dropped. The estimate uses the average line length of the output that follows
   * the gap.
   */
  #noteGap(files: number, { pieces }: ReadPieces): void {
    let [bytes, lines] = [0, 0]
    for (const { text } of pieces) {
      bytes += text.length
      for (const byte of text) if (byte === NEWLINE) lines += 1
    }
    const lineBytes = bytes / Math.max(1, lines)
    const lost = Math.ceil((files * this.#options.limits.fileBytes) / Math.max(1, lineBytes))
    this.#joiner = new LineJoiner()
    this.#save({ dropped: this.#state.dropped + lost })
  }

  async #ship({ pieces }: ReadPieces): Promise<void> {
    this.#unsentBytes = pieces.reduce((sum, { text }) => sum + text.length, 0)
    for (const piece of pieces) {
      const whole = this.#joiner.add(piece)
      if (whole !== undefined) await this.#shipPiece(whole)
      if (this.#options.signal.aborted) return
      this.#unsentBytes -= piece.text.length
    }
    if (this.#joiner.isEmpty) this.#save({ ...this.#files.position, lines: this.#skipLines })
  }

  async #shipPiece(piece: LogPiece): Promise<void> {
    let batch: ShippedLine[] = []
    let bytes = 0
    for (const line of this.#toLines(piece)) {
      if (this.#skipLines > 0) {
        this.#skipLines -= 1
        continue
      }
      batch.push(line)
      bytes += line.data.length
      if (batch.length < this.#options.target.linesMax && bytes < BATCH_BYTES) continue
      await this.#deliver(batch)
      batch = []
      bytes = 0
    }
    if (batch.length > 0) await this.#deliver(batch)
  }

  *#toLines({ stream, text, timestampMs, timestampNs }: LogPiece): Generator<ShippedLine> {
    for (const { data, partial } of splitLines(text)) {
      const begun = this.#parts.get(stream)
      if (!partial && begun === undefined) {
        yield { data, stream, timestampMs, timestampNs }
        continue
      }
      const id = begun?.id ?? `${Math.floor(timestampMs)}${timestampNs}${stream}`
      const ordinal = (begun?.ordinal ?? 0) + 1
      if (partial) this.#parts.set(stream, { id, ordinal })
      else this.#parts.delete(stream)
      yield { data, stream, timestampMs, timestampNs, part: { id, ordinal, isLast: !partial } }
    }
  }

  /**
   * Sends these lines to the log server, retrying on failure. Returns once they are sent or
   * dropped, or when the signal is aborted.
   */
  async #deliver(lines: readonly ShippedLine[]): Promise<void> {
    const { format, sender, signal, target } = this.#options
    const formatted = lines.map(format)
    const packets = formatted.flatMap((each) => each.packets)
    const acks = formatted.map(({ ack }) => ack).filter((ack) => ack !== '')
    for (let attempt = 0; ; attempt++) {
      if (!(await this.#untilRetry())) break
      try {
        if (packets.length > 0 || sender.hasLost) await sender.send({ packets, acks })
        this.#noteSuccess()
        this.#save({ lines: this.#state.lines + lines.length })
        return
      } catch (error) {
        this.#noteFailure(error)
        if (attempt >= (target.retriesMax ?? Number.POSITIVE_INFINITY)) break
      }
    }
    if (signal.aborted) return
    const { lines: done, dropped } = this.#state
    this.#save({ lines: done + lines.length, dropped: dropped + lines.length })
    this.#report(false)
  }

  /**
   * Waits before the next attempt to send log lines. Returns false if the lines must be dropped
   * instead (see `#mustDrop`), or if shipping is aborted.
   */
  async #untilRetry(): Promise<boolean> {
    for (;;) {
      if (this.#options.signal.aborted || this.#mustDrop()) return false
      const leftMs = this.#retryAtMs - performance.now()
      if (this.#error === '' || leftMs <= 0) return true
      await this.#pause(Math.min(leftMs, POLL_MS))
    }
  }

  /**
   * Whether to stop retrying and drop the current log lines. This happens in two cases:
   * - The backlog of unsent bytes is too large.
   * - The container's log files were removed more than `REMOVAL_GRACE_MS` ago, and sending still fails.
   */
  #mustDrop(): boolean {
    const { folder } = this.#options
    if (!existsSync(folder)) {
      this.#removedAtMs ??= performance.now()
      return this.#error !== '' && performance.now() - this.#removedAtMs > REMOVAL_GRACE_MS
    }
    const { index: reading, offset } = this.#files.position
    let waitingBytes = this.#unsentBytes - offset
    for (const name of readdirSync(folder)) {
      const index = parseLogFileName(name)
      if (index === undefined || index < reading) continue
      waitingBytes += statSync(join(folder, name), { throwIfNoEntry: false })?.size ?? 0
    }
    return waitingBytes > this.#waitingBytesMax
  }

  #noteFailure(error: unknown): void {
    const { retryMs } = this.#options.target
    const isNew = this.#error === ''
    this.#error = describe(error)
    this.#retryAtMs =
      performance.now() + Math.min(retryMs * RETRY_FACTOR ** this.#failures, RETRY_MS_MAX)
    this.#failures += 1
    this.#report(isNew)
  }

  #noteSuccess(): void {
    if (this.#error === '') return
    this.#error = ''
    this.#failures = 0
    this.#report(true)
  }

  #report(isUrgent: boolean): void {
    const { dropped } = this.#state
    const nowMs = performance.now()
    const isDue = dropped > this.#reportedDropped && nowMs - this.#reportedMs > REPORT_MS
    if (!isUrgent && !isDue) return
    this.#reportedMs = nowMs
    this.#reportedDropped = dropped
    this.#options.report({ error: this.#error, dropped })
  }

  #save(change: Partial<ShippedState>): void {
    this.#state = { ...this.#state, ...change }
    this.#file.write(this.#state)
  }

  async #pause(ms: number): Promise<void> {
    await delay(ms, undefined, { signal: this.#options.signal }).catch(() => undefined)
  }
}

/**
 * Returns the message of an error. If a host has several addresses and all of them fail, Node.js
 * throws an AggregateError with no message. In that case, returns the messages of the inner errors.
 */
function describe(error: unknown): string {
  if (error instanceof AggregateError) return error.errors.map(describe).join(', ')
  return error instanceof Error ? error.message || error.name : String(error)
}
