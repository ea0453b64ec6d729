/**
 * LogPositions records for each task which log lines a client has already received. If the stream
 * from an agent breaks, the task's log is requested again from the timestamp of the last line, and
 * duplicates are dropped. This relies on lines with the same timestamp arriving together, as they
 * come from a single write of the container.
 */
import { NEWLINE } from '../../lib/lines.ts'
import type { LogLine } from '../../proto/gen/logs.ts'
import type { Timed } from './log-merge.ts'

type Position = Partial<Record<LogLine['stream'], Timed>>

export class LogPositions {
  readonly #tasks = new Map<string, Position>()
  /**
   * Tasks whose logs are requested again after a broken stream, each with the time of the last line
   * that the reader has received.
   */
  readonly #known = new Map<string, Position>()

  /** Records that a task's log line has been sent to the client. */
  note(taskId: string, { stream, timestampMs, timestampNs }: LogLine): void {
    const position = this.#tasks.get(taskId) ?? {}
    position[stream] = { timestampMs, timestampNs }
    this.#tasks.set(taskId, position)
  }

  /**
   * Whether the reader had already received this line when the log stream from the node was
   * interrupted.
   */
  isKnown(taskId: string, line: LogLine): boolean {
    const last = this.#known.get(taskId)?.[line.stream]
    if (last === undefined || line.timestampMs > last.timestampMs) return false
    if (line.timestampMs < last.timestampMs || line.timestampNs < last.timestampNs) return true
    // An unterminated last line arrives later than the other lines with the same timestamp. So it
    // may be new to the client, even if the client has already seen that timestamp.
    const isWhole = line.text.length === 0 || line.text.at(-1) === NEWLINE
    return line.timestampNs === last.timestampNs && isWhole
  }

  /**
   * Returns the wall-clock time in milliseconds from which the task's log must be requested again.
   * Returns undefined if the reader has received no line of the task.
   */
  resume(taskId: string): number | undefined {
    const position = this.#tasks.get(taskId)
    if (position === undefined) return undefined
    this.#known.set(taskId, { ...position })
    return Math.min(...Object.values(position).map(({ timestampMs }) => timestampMs))
  }

  /** Forgets the task, because its log is complete. */
  forget(taskId: string): void {
    this.#tasks.delete(taskId)
    this.#known.delete(taskId)
  }
}
