/**
 * LogReader combines the log lines from several agents for one client. Without `follow`, it waits
 * for the streams of all agents and sorts the lines by time. With `follow`, it passes the lines on
 * as they arrive. The queues are bounded, and an agent waits while its queue is full.
 */
import type { LogEvent } from '../../api/backend.ts'
import { mergeByTime, type Timed } from './log-merge.ts'
import { LogPositions } from './log-positions.ts'

/**
 * The high-water mark of a log queue, in bytes. When the queue reaches this size, the sending agent
 * must wait.
 */
const WAITING_BYTES: number = 128 * 1024
/** The estimated memory overhead per log line, in bytes. */
const LINE_BYTES = 100

type LineEvent = Extract<LogEvent, { kind: 'line' }>

export class LogReader {
  /**
   * The queue that all agents share for their log lines in `follow` mode. In other modes, each
   * agent has its own queue.
   */
  readonly #common: Queue | undefined
  /** The queue of log lines from each agent, keyed by request id. */
  readonly #queues = new Map<string, Queue>()
  readonly positions: LogPositions = new LogPositions()
  #warning = ''

  constructor(follow: boolean) {
    this.#common = follow ? new Queue() : undefined
  }

  /**
   * Creates the queue for the log lines that one agent sends. `ask` is the id of the manager's
   * request for those lines.
   */
  open(ask: string): void {
    this.#queues.set(ask, this.#common ?? new Queue())
  }

  /**
   * Queues a log line that an agent has sent. Resolves when the queue has room for another line.
   */
  async push(ask: string, event: LineEvent): Promise<void> {
    await this.#queues.get(ask)?.push(event)
  }

  /** Tells a client that follows about missing lines at once. */
  warn(message: string): void {
    void this.#common?.push({ kind: 'gap', message })
  }

  close(ask: string): void {
    if (this.#common === undefined) this.#queues.get(ask)?.end()
    else this.#queues.delete(ask)
  }

  /**
   * Stops accepting log lines from all agents. The text in `warning` is sent to the client as the
   * last event.
   */
  end(warning: string): void {
    this.#warning = warning
    this.#common?.end()
    for (const queue of this.#queues.values()) queue.end()
  }

  /**
   * Releases all `push` calls that are waiting for the client to read more log lines. Must be
   * called when the client disconnects.
   */
  cancel(): void {
    this.#common?.cancel()
    for (const queue of this.#queues.values()) queue.cancel()
  }

  /** Yields the log lines. Call `open` for every expected stream before calling this method. */
  async *events(signal: AbortSignal): AsyncGenerator<LogEvent> {
    const onAbort = (): void => this.cancel()
    signal.addEventListener('abort', onAbort)
    try {
      if (signal.aborted) return
      yield* this.#common ?? mergeByTime([...this.#queues.values()], timeOf)
      if (this.#warning !== '' && !signal.aborted) yield { kind: 'gap', message: this.#warning }
    } finally {
      signal.removeEventListener('abort', onAbort)
    }
  }
}

class Queue implements AsyncIterable<LogEvent> {
  #waiting: LogEvent[] = []
  #bytes = 0
  #isEnded = false
  #isCancelled = false
  #wakeReader: () => void = () => undefined
  #wakeWriters: (() => void)[] = []

  async push(event: LogEvent): Promise<void> {
    if (this.#isCancelled) return
    this.#waiting.push(event)
    this.#bytes += LINE_BYTES + (event.kind === 'line' ? event.line.text.length : 0)
    this.#wakeReader()
    if (this.#bytes >= WAITING_BYTES)
      await new Promise<void>((resolve) => this.#wakeWriters.push(resolve))
  }

  end(): void {
    this.#isEnded = true
    this.#wakeReader()
  }

  cancel(): void {
    this.#isCancelled = true
    this.#take()
    this.end()
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<LogEvent, void> {
    for (;;) {
      yield* this.#take()
      if (this.#waiting.length > 0) continue
      if (this.#isEnded) return
      await new Promise<void>((resolve) => {
        this.#wakeReader = resolve
      })
    }
  }

  #take(): readonly LogEvent[] {
    const taken = this.#waiting
    this.#waiting = []
    this.#bytes = 0
    const writers = this.#wakeWriters
    this.#wakeWriters = []
    for (const wake of writers) wake()
    return taken
  }
}

function timeOf(event: LogEvent): Timed {
  return event.kind === 'line' ? event.line : { timestampMs: 0, timestampNs: 0 }
}
