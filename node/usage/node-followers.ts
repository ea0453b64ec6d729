/**
 * Keeps one stream open from this manager to each of some ready nodes, which send reports on it.
 * The reports bypass the leader and the Raft log. `usage-collector.ts` and `route-collector.ts` say
 * which nodes report, and what.
 */

import type { ContainerStream } from '../../api/backend.ts'
import { backoffMs } from '../../lib/backoff.ts'
import type { Log } from '../../lib/log.ts'
import type { Random } from '../../lib/random.ts'
import type { Figures } from '../../manager/autoscaling/figures.ts'
import type { View } from '../../manager/store/view.ts'
import type { FromContainer, ToContainer } from '../../proto/gen/container-streams.ts'
import type { Node } from '../../proto/gen/objects.ts'

/** The maximum number of nodes that are followed for one subject. Each costs one connection. */
export const FOLLOWED_NODES_MAX = 1_000
/**
 * Limits how many streams are opened at once, because each needs a TLS handshake. Streams that are
 * already open do not count.
 */
export const OPENING_MAX = 8
/** A stream that has opened makes room for the next one, but only this many times between two checks. */
export const OPENED_PER_CHECK_MAX = 64
const CHECK_MS = 1_000

export type CollectorOptions = {
  readonly view: () => View
  readonly open: (nodeId: string) => Promise<ContainerStream>
  /** Gets each report too, for autoscaling. */
  readonly figures: Figures
  readonly random: Random
  readonly log: Log
}

export type Subject = {
  /** The log uses this name for the reports. */
  readonly name: string
  readonly request: ToContainer['body']
  /** A stream without a report for this long is replaced. */
  readonly silenceMs: number
  readonly retry: { readonly baseMs: number; readonly maxMs: number }
  readonly listNodes: (view: View) => readonly Node[]
  /** Takes a node's message. Returns false if it is not a report. */
  readonly take: (
    nodeId: string,
    body: NonNullable<FromContainer['body']>,
    nowMs: number,
  ) => boolean
}

type Follower = {
  state: 'waiting' | 'opening' | 'open'
  stream: ContainerStream | undefined
  /**
   * While `state` is `waiting`, this is the time of the next connection attempt. While it is
   * `open`, this is the deadline for the node's next report.
   */
  dueMs: number
  failures: number
}

export class NodeFollowers {
  readonly #options: CollectorOptions
  readonly #subject: Subject
  readonly #followers = new Map<string, Follower>()
  #nowMs = 0
  #checkedMs = -Infinity
  /** How many more streams may be opened before the next check. */
  #allowance = 0

  constructor(options: CollectorOptions, subject: Subject) {
    this.#options = options
    this.#subject = subject
  }

  round(monotonicMs: number): void {
    this.#nowMs = monotonicMs
    if (monotonicMs - this.#checkedMs < CHECK_MS) return
    this.#checkedMs = monotonicMs
    this.#allowance = OPENED_PER_CHECK_MAX
    this.#chooseNodes(this.#options.view())
    this.#openDueStreams()
  }

  /** Returns the nodes that should report, whether they do or not. */
  listIds(): readonly string[] {
    return [...this.#followers.keys()]
  }

  close(): void {
    for (const { stream } of this.#followers.values()) stream?.close()
    this.#followers.clear()
  }

  #chooseNodes(view: View): void {
    const ready = this.#subject.listNodes(view).filter(({ status }) => status?.state === 'ready')
    const ids = new Set(ready.map(({ id }) => id))
    for (const [id, { state, stream, dueMs }] of this.#followers) {
      const isSilent = state === 'open' && dueMs < this.#nowMs
      if (!isSilent && ids.has(id)) continue
      stream?.close()
      this.#followers.delete(id)
    }
    for (const id of ids) {
      if (this.#followers.size >= FOLLOWED_NODES_MAX) break
      if (!this.#followers.has(id))
        this.#followers.set(id, { state: 'waiting', stream: undefined, dueMs: 0, failures: 0 })
    }
  }

  #openDueStreams(): void {
    const all = [...this.#followers]
    const opening = all.filter(([, { state }]) => state === 'opening').length
    const due = all.filter(([, { state, dueMs }]) => state === 'waiting' && dueMs <= this.#nowMs)
    // Start with the connection attempts that are most overdue, so that repeated attempts to reach
    // unresponsive nodes cannot starve the other nodes.
    due.sort(([, left], [, right]) => left.dueMs - right.dueMs)
    const next = due.slice(0, Math.max(0, Math.min(OPENING_MAX - opening, this.#allowance)))
    this.#allowance -= next.length
    for (const [id, follower] of next) void this.#follow(id, follower)
  }

  async #follow(nodeId: string, follower: Follower): Promise<void> {
    const { open, random, log } = this.#options
    const { name, request, silenceMs, retry, take } = this.#subject
    const isWanted = (): boolean => this.#followers.get(nodeId) === follower
    follower.state = 'opening'
    try {
      const stream = await open(nodeId)
      follower.stream = stream
      follower.state = 'open'
      follower.dueMs = this.#nowMs + silenceMs
      if (this.#allowance > 0) this.#openDueStreams()
      if (!isWanted()) return
      await stream.send({ body: request })
      for await (const { body } of stream) {
        if (body === undefined || !isWanted() || !take(nodeId, body, this.#nowMs)) break
        follower.dueMs = this.#nowMs + silenceMs
        follower.failures = 0
      }
    } catch (error) {
      log.debug({ node: nodeId, error: String(error) }, `could not get the ${name} of a node`)
    } finally {
      follower.stream?.close()
      follower.stream = undefined
      follower.state = 'waiting'
      follower.failures += 1
      follower.dueMs = this.#nowMs + backoffMs(follower.failures, random, retry)
    }
  }
}
