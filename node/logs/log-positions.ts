/**
 * LogPositions tracks which log lines of each task a client has received. If an agent's stream
 * breaks, the log is requested again from the timestamp of the last received line. Lines up to and
 * including that timestamp are dropped as duplicates. No unseen line is lost, because lines that
 * share a timestamp come from one write and arrive together.
 */
import { NEWLINE } from '../../lib/lines.ts'
import type { LogLine } from '../../proto/gen/logs.ts'
import type { Timed } from './log-merge.ts'

type Position = Partial<Record<LogLine['stream'], Timed>>

export class LogPositions {
  readonly #tasks = new Map<string, Position>()
  /**
   * For each task id, the timestamps of the last lines that the client received before a log stream
   * broke. When the log is requested again, lines up to these timestamps are dropped as duplicates.
   */
  readonly #known = new Map<string, Position>()

  note(taskId: string, { stream, timestampMs, timestampNs }: LogLine): void {
    const position = this.#tasks.getOrInsert(taskId, {})
    position[stream] = { timestampMs, timestampNs }
  }

  /**
   * Whether the client had already received this line before the node's log stream was interrupted.
   */
  isDuplicate(taskId: string, line: LogLine): boolean {
    const last = this.#known.get(taskId)?.[line.stream]
    if (last === undefined || line.timestampMs > last.timestampMs) return false
    if (line.timestampMs < last.timestampMs || line.timestampNs < last.timestampNs) return true
    // A log line with the same timestamp as the client's last line is a duplicate only if it is
    // complete. The agent holds back unfinished lines, so the client might not have received those.
    const isWhole = line.text.length === 0 || line.text.at(-1) === NEWLINE
    return line.timestampNs === last.timestampNs && isWhole
  }

  /**
   * Returns the wall-clock time, in milliseconds, from which to request a task's log again after a
   * broken stream. Undefined if no line was received.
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
