/**
 * Converts build events to BuildKit's progress format, for buildx to display. Each Dockerfile
 * instruction becomes one step (a vertex) with its own output and downloads.
 */
import { hash } from 'node:crypto'
import {
  emptyStatusResponse,
  emptyVertex,
  type StatusResponse,
  type Vertex,
  type VertexStatus,
} from '../../../proto/gen/buildkit/control.ts'
import type { Timestamp } from '../../../proto/gen/google/protobuf/timestamp.ts'
import type { ServerStream } from '../../../proto/rpc.ts'
import type { PullEvent } from '../../runtime/node-image.ts'
import type { BuildEvent } from '../local-builds.ts'

const TRANSFER = 'transferring context:'
const TRANSFER_REPORT_MS = 100

export class Progress {
  readonly #buildId: string
  readonly #stream: ServerStream<StatusResponse>
  #step: Vertex | undefined
  #count = 0
  /** The latest progress of each transfer within the current build step, by name. */
  readonly #parts = new Map<string, VertexStatus>()
  #transferredBytes = 0
  #transferShownMs = 0

  constructor(buildId: string, stream: ServerStream<StatusResponse>) {
    this.#buildId = buildId
    this.#stream = stream
  }

  async report(event: BuildEvent): Promise<void> {
    switch (event.kind) {
      case 'step':
        return this.begin(`[${event.number}/${event.count}] ${event.source}`)
      case 'cached':
        this.#step &&= { ...this.#step, cached: true }
        return
      case 'output': {
        const log = { vertex: this.#digest, timestamp: now(), stream: event.isError ? 2 : 1 }
        return this.#send({ logs: [{ ...log, msg: Buffer.from(event.text) }] })
      }
      case 'warning':
        return this.warn(event.text)
      case 'pull':
        return this.#showPull(event.event)
      // Ignore the events about intermediate containers and images, which buildx does not show.
      case 'text':
      case 'image':
        return
      default:
        return event satisfies never
    }
  }

  async begin(name: string): Promise<void> {
    await this.end()
    this.#count += 1
    const digest = `sha256:${hash('sha256', `${this.#buildId} ${this.#count}`)}`
    this.#step = { ...emptyVertex, digest, name, started: now() }
    await this.#send({ vertexes: [this.#step] })
  }

  /** Ends the current step. If `error` is not empty, the step has failed. */
  async end(error = ''): Promise<void> {
    if (this.#step === undefined) return
    if (this.#transferredBytes > 0) this.#update(TRANSFER, this.#transferredBytes)
    const completed = now()
    const statuses = [...this.#parts.values()]
      .filter((part) => part.completed === undefined)
      .map((part) => ({ ...part, timestamp: completed, completed }))
    const vertexes = [{ ...this.#step, completed, error }]
    this.#step = undefined
    this.#parts.clear()
    this.#transferredBytes = 0
    await this.#send({ vertexes, statuses })
  }

  /** Adds a line to the output of the current build step. */
  note(text: string): Promise<void> {
    return this.#send({ statuses: [this.#update(text, 0, { isDone: true })] })
  }

  warn(text: string): Promise<void> {
    return this.#send({ warnings: [{ vertex: this.#digest, level: 1, short: Buffer.from(text) }] })
  }

  countTransfer(bytes: number): void {
    this.#transferredBytes += bytes
    if (Date.now() - this.#transferShownMs < TRANSFER_REPORT_MS) return
    this.#transferShownMs = Date.now()
    const statuses = [this.#update(TRANSFER, this.#transferredBytes)]
    this.#stream.trySend({ ...emptyStatusResponse, statuses })
  }

  get #digest(): string {
    return this.#step?.digest ?? ''
  }

  async #showPull(event: PullEvent): Promise<void> {
    if (event.kind !== 'layers') return
    const statuses = event.layers
      .filter(({ digest }) => this.#parts.get(digest)?.completed === undefined)
      .map(({ digest, bytes, totalBytes: total, isUnpacked: isDone }) =>
        this.#update(digest, bytes, { total, isDone }),
      )
    await this.#send({ statuses })
  }

  #update(id: string, current: number, { total = 0, isDone = false } = {}): VertexStatus {
    const timestamp = now()
    const started = this.#parts.get(id)?.started ?? timestamp
    const completed = isDone ? timestamp : undefined
    const part = { id, vertex: this.#digest, current, total, timestamp, started, completed }
    this.#parts.set(id, part)
    return part
  }

  #send(status: Partial<StatusResponse>): Promise<void> {
    return this.#stream.send({ ...emptyStatusResponse, ...status })
  }
}

export function toTimestamp(ms: number): Timestamp {
  return { seconds: Math.floor(ms / 1_000), nanos: Math.floor(ms % 1_000) * 1e6 }
}

function now(): Timestamp {
  return toTimestamp(Date.now())
}
