/**
 * LogPublisher reads the logs of this node's tasks and sends them to the manager that requested
 * them. Each request (a subscription) gets its own stream. Lines are sorted by time. With `follow`,
 * they are sent as they appear.
 *
 * A slow manager slows down the reading of log files, but never blocks a container. If a task's log
 * cannot be read, the error is sent after that task's lines.
 */
import type { KeptLogs } from '../../engine/logs/kept/kept-logs.ts'
import type { LogPiece } from '../../engine/logs/log-file.ts'
import type { LogOptions } from '../../engine/logs/log-files.ts'
import type { Runtime } from '../../engine/runtime/runtime.ts'
import { SwarmError } from '../../lib/errors.ts'
import { raceTimeout } from '../../lib/io/timeout.ts'
import type { Log } from '../../lib/log.ts'
import { KEPT_LOGS } from '../../manager/dispatcher/logs.ts'
import type { KeptSelector, LogSubscription } from '../../proto/gen/dispatcher.ts'
import { type KeptOrigin, type LogMessage, logsService } from '../../proto/gen/logs.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { type Channel, newClient } from '../../proto/grpc.ts'
import { listKeptSources } from './kept-sources.ts'
import { mergeByTime, type Timed } from './log-merge.ts'
import { SharedChannels } from './shared-channels.ts'

const PIECES_MAX = 512
const BYTES_MAX = 64 * 1024
/** How long log output may be buffered before it is sent as a batch. */
const FLUSH_MS = 50

export type LogPublisherOptions = {
  readonly nodeId: string
  readonly runtime: Pick<Runtime, 'logs'>
  /** Undefined if the node has no state directory, as in benchmarks. */
  readonly keptLogs: KeptLogs | undefined
  readonly listTasks: () => readonly Task[]
  readonly log: Log
  readonly dial: (addr: string) => Channel
}

type Send = (message: LogMessage) => Promise<void>

/**
 * One item of the log stream to the manager: a chunk of a task's output, or the marker for the end
 * of its log.
 */
type Part =
  | {
      readonly kind: 'piece'
      readonly taskId: string
      readonly piece: LogPiece
      readonly origin?: KeptOrigin
    }
  | { readonly kind: 'end'; readonly taskId: string; readonly error: string }

/**
 * The timestamp of the marker that follows a task's last log line. With zero, the marker never
 * waits for other tasks' lines when logs are merged.
 */
const NO_TIME: Timed = { timestampMs: 0, timestampNs: 0 }

export class LogPublisher {
  #options: LogPublisherOptions
  readonly #channels: SharedChannels<Channel>
  /** The active log streams, keyed by the id of the manager's request. */
  #running = new Map<string, Set<AbortController>>()

  constructor(options: LogPublisherOptions) {
    this.#options = options
    this.#channels = new SharedChannels(options.dial)
  }

  /**
   * Sends the requested logs in the background until everything is sent or the request is
   * cancelled. A manager may split a request into several messages with the same id, each listing
   * different tasks.
   */
  subscribe(subscription: LogSubscription): void {
    const abort = new AbortController()
    const parts = this.#running.get(subscription.id) ?? new Set()
    this.#running.set(subscription.id, parts.add(abort))
    this.#channels
      .use(subscription.addr, (channel) => this.#publish(channel, subscription, abort))
      .catch((error: unknown) => {
        const fields = { subscription: subscription.id, error: String(error) }
        this.#options.log.debug(fields, 'could not publish logs')
      })
      .finally(() => {
        parts.delete(abort)
        if (parts.size === 0) this.#running.delete(subscription.id)
      })
  }

  cancel(id: string): void {
    for (const abort of this.#running.get(id) ?? []) abort.abort()
  }

  close(): void {
    for (const id of [...this.#running.keys()]) this.cancel(id)
  }

  async #publish(
    channel: Channel,
    subscription: LogSubscription,
    abort: AbortController,
  ): Promise<void> {
    const stream = newClient(channel, logsService).publish()
    stream.signal.addEventListener('abort', () => abort.abort(), { once: true })
    abort.signal.addEventListener('abort', () => stream.cancel(), { once: true })
    try {
      const send: Send = (message) => stream.send(message)
      const { id, taskIds, startedTaskIds, kept } = subscription
      const start = { subscriptionId: id, nodeId: this.#options.nodeId, canSearch: true }
      await send({ body: { kind: 'start', start } })
      const { follow, stdout, stderr, tail, sinceMs, untilMs, grep } = subscription
      const options = { follow, stdout, stderr, tail, sinceMs, untilMs, grep, signal: abort.signal }
      const logs = taskIds.map((taskId) =>
        this.#read(taskId, { ...options, isStarted: startedTaskIds.includes(taskId) }),
      )
      if (kept !== undefined) logs.push(this.#readKept(kept, options))
      const sequences = follow ? logs : [mergeByTime(logs, timeOf)]
      await Promise.all(sequences.map((parts) => publishParts(parts, send)))
      stream.end()
      // Keep the gRPC stream open until the manager confirms that it has received all log lines.
      for await (const _ of stream) break
    } finally {
      // The connection may stay open, so a stream that failed must be ended here.
      abort.abort()
    }
  }

  /**
   * Yields a task's output, followed by an end marker. The marker carries the error if the log
   * could not be read.
   */
  async *#read(taskId: string, options: LogOptions): AsyncGenerator<Part, void> {
    let error = ''
    try {
      for await (const piece of this.#open(taskId, options)) yield { kind: 'piece', taskId, piece }
    } catch (cause) {
      error = describe(cause)
    }
    if (!options.signal.aborted) yield { kind: 'end', taskId, error }
  }

  /** Yields the output of the selected removed tasks, followed by one end marker for all. */
  async *#readKept(selector: KeptSelector, options: LogOptions): AsyncGenerator<Part, void> {
    const { nodeId, keptLogs, listTasks } = this.#options
    const read = (taskId: string, given: LogOptions) => this.#open(taskId, given)
    let error = ''
    try {
      const node = keptLogs && { nodeId, keptLogs, listTasks, read }
      const sources = (node ? await listKeptSources(node, selector, options) : []).map(
        ({ owner: { taskId, serviceId, serviceName, place, beganMs }, tail }) => ({
          beganMs,
          async *[Symbol.asyncIterator](): AsyncGenerator<Part, void> {
            const origin = { serviceId, serviceName, place }
            try {
              if (options.signal.aborted) return
              for await (const piece of read(taskId, { ...options, tail }))
                yield { kind: 'piece', taskId, piece, origin }
            } catch (cause) {
              // One damaged log must not hide the others.
              error = describe(cause)
            }
          },
        }),
      )
      yield* mergeByTime(sources, timeOf)
    } catch (cause) {
      error = describe(cause)
    }
    if (!options.signal.aborted) yield { kind: 'end', taskId: KEPT_LOGS, error }
  }

  /** A task can be removed between a manager's request and the read. */
  #open(taskId: string, options: LogOptions): AsyncIterable<LogPiece> {
    const { runtime, keptLogs } = this.#options
    return keptLogs?.has(taskId) ? keptLogs.read(taskId, options) : runtime.logs(taskId, options)
  }
}

function describe(cause: unknown): string {
  return cause instanceof SwarmError ? cause.message : 'the log could not be read'
}

async function publishParts(parts: AsyncIterable<Part>, send: Send): Promise<void> {
  for await (const batch of inBatches(parts)) {
    const [first] = batch
    if (first === undefined) continue
    const { taskId } = first
    const origin = first.kind === 'piece' ? first.origin : undefined
    const lines = batch.flatMap((part) => (part.kind === 'piece' ? [part.piece] : []))
    if (lines.length > 0) await send({ body: { kind: 'lines', lines: { taskId, lines, origin } } })
    const end = batch.at(-1)
    if (end?.kind === 'end')
      await send({ body: { kind: 'end', end: { taskId, error: end.error } } })
  }
}

/**
 * Batches consecutive output of one task into one message. Output is buffered for at most
 * `FLUSH_MS`. An end-of-log marker always ends its batch.
 */
async function* inBatches(parts: AsyncIterable<Part>): AsyncGenerator<readonly Part[]> {
  const iterator = parts[Symbol.asyncIterator]()
  let batch: Part[] = []
  let bytes = 0
  let next = iterator.next()
  try {
    for (;;) {
      const result = batch.length === 0 ? await next : await raceTimeout(next, FLUSH_MS)
      const part = result?.done === true ? undefined : result?.value
      const isFull = batch.length >= PIECES_MAX || bytes >= BYTES_MAX
      if (batch.length > 0 && (isFull || part?.taskId !== batch[0]?.taskId)) {
        yield batch
        batch = []
        bytes = 0
      }
      if (result?.done === true) return
      if (part === undefined) continue
      batch.push(part)
      bytes += part.kind === 'piece' ? part.piece.text.length : 0
      next = iterator.next()
    }
  } finally {
    // Stops reading the logs, which closes the log files.
    await iterator.return?.()
  }
}

function timeOf(part: Part): Timed {
  return part.kind === 'piece' ? part.piece : NO_TIME
}
