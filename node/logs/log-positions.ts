/**
 * LogPositions tracks which log lines of each task a client has received. If an agent's stream
 * breaks, the log is requested again from the timestamp of the last received line. Lines up to and
 * including that timestamp are then dropped as duplicates. This is safe because lines with the same
 * timestamp come from a single write by the container, so they arrive together.
 */
import { NEWLINE } from '../../lib/lines.ts'
import type { LogLine } from '../../proto/gen/logs.ts'
import type { Timed } from './log-merge.ts'

type Position = Partial<Record<LogLine['stream'], Timed>>

export class LogPositions {
  readonly #tasks = new Map<string, Position>()
  /**
   * The timestamps of the last lines that the client had received when a log stream broke, by task
   * id. The logs are requested again, so these timestamps identify duplicate lines.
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
    // A line with the same timestamp as the last received line is normally a duplicate. The
    // exception is a line without a trailing newline. The agent sends such a line later than the
    // others, so the client might not have it yet.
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
