/**
 * LogPositions tracks which of each task's log lines a client has received. If the stream from an
 * agent breaks, the log is requested again from the last line's timestamp, and duplicates are
 * dropped. This relies on lines with the same timestamp arriving together, which holds because they
 * come from a single write by the container.
 */
import { NEWLINE } from '../../lib/lines.ts'
import type { LogLine } from '../../proto/gen/logs.ts'
import type { Timed } from './log-merge.ts'

type Position = Partial<Record<LogLine['stream'], Timed>>

export class LogPositions {
  readonly #tasks = new Map<string, Position>()
  /**
   * Tasks whose logs are being re-requested after a broken stream, each with the timestamp of the
   * last line that the client received.
   */
  readonly #known = new Map<string, Position>()

  /** Records that a task's log line has been sent to the client. */
  note(taskId: string, { stream, timestampMs, timestampNs }: LogLine): void {
    const position = this.#tasks.get(taskId) ?? {}
    position[stream] = { timestampMs, timestampNs }
    this.#tasks.set(taskId, position)
  }

  /**
   * Whether the client had already received this line before the node's log stream was interrupted.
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
   * Returns where to resume the task's log, as a wall-clock time in milliseconds. Returns undefined
   * if the client has not received any of its lines.
   */
  resume(taskId: string): number | undefined {
    const position = this.#tasks.get(taskId)
    if (position === undefined) return undefined
    this.#known.set(taskId, { ...position })
    return Math.min(...Object.values(position).map(({ timestampMs }) => timestampMs))
  }

  /** Forgets a task whose log is complete. */
  forget(taskId: string): void {
    this.#tasks.delete(taskId)
    this.#known.delete(taskId)
  }
}
