/**
 * Runs on a manager and collects the resource usage of all nodes. It keeps one stream open to each
 * ready node, which sends a report every 10 s (`usage-meter.ts`). The reports bypass the leader and
 * the Raft log. `api/usage-history.ts` stores them.
 */

import type { ContainerStream } from '../../api/backend.ts'
import { REPORT_LIFE_MS, UsageHistory } from '../../api/usage-history.ts'
import { backoffMs } from '../../lib/backoff.ts'
import type { Log } from '../../lib/log.ts'
import type { Random } from '../../lib/random.ts'
import type { View } from '../../manager/store/view.ts'
import type { Node } from '../../proto/gen/objects.ts'

/**
 * The maximum number of nodes that a manager collects resource usage from. Each node costs one
 * connection.
 */
export const FOLLOWED_NODES_MAX = 1_000
/**
 * Limits how many streams the collector opens at once, because each needs a TLS handshake. Streams
 * that are already open do not count.
 */
export const OPENING_MAX = 8
/**
 * The lowest cluster version (feature level) that a node must support to report its resource usage.
 */
const USAGE_VERSION = 3
const CHECK_MS = 1_000
const SAMPLE_MS = 5_000
const RETRY = { baseMs: 4_000, maxMs: 120_000 }

export type UsageCollectorOptions = {
  readonly view: () => View
  readonly open: (nodeId: string) => Promise<ContainerStream>
  readonly random: Random
  readonly log: Log
}

type Follower = {
  state: 'waiting' | 'opening' | 'open'
  stream: ContainerStream | undefined
  /**
   * While `state` is `waiting`, this is the time of the next connection attempt. While it is
   * `open`, this is the deadline for the node's next usage report.
   */
  dueMs: number
  failures: number
}

export class UsageCollector {
  readonly history: UsageHistory = new UsageHistory()
  readonly #options: UsageCollectorOptions
  readonly #followers = new Map<string, Follower>()
  #nowMs = 0
  #checkedMs = -Infinity
  #sampledMs = -Infinity

  constructor(options: UsageCollectorOptions) {
    this.#options = options
  }

  round({ monotonicMs }: { readonly monotonicMs: number }): void {
    this.#nowMs = monotonicMs
    if (monotonicMs - this.#checkedMs < CHECK_MS) return
    this.#checkedMs = monotonicMs
    const view = this.#options.view()
    this.#chooseNodes(view)
    this.#openDueStreams()
    if (monotonicMs - this.#sampledMs < SAMPLE_MS) return
    this.#sampledMs = monotonicMs
    this.history.sample(view, monotonicMs)
  }

  close(): void {
    for (const { stream } of this.#followers.values()) stream?.close()
    this.#followers.clear()
  }

  #chooseNodes(view: View): void {
    for (const [id, { state, stream, dueMs }] of this.#followers) {
      const isSilent = state === 'open' && dueMs < this.#nowMs
      if (!isSilent && canReport(view.nodes.get(id))) continue
      stream?.close()
      this.#followers.delete(id)
    }
    for (const node of view.nodes.list()) {
      if (this.#followers.size >= FOLLOWED_NODES_MAX) break
      if (canReport(node) && !this.#followers.has(node.id))
        this.#followers.set(node.id, { state: 'waiting', stream: undefined, dueMs: 0, failures: 0 })
    }
  }

  #openDueStreams(): void {
    const all = [...this.#followers]
    const opening = all.filter(([, { state }]) => state === 'opening').length
    const due = all.filter(([, { state, dueMs }]) => state === 'waiting' && dueMs <= this.#nowMs)
    // Start with the connection attempts that are most overdue, so that repeated attempts to reach
    // unresponsive nodes cannot starve the other nodes.
    due.sort(([, left], [, right]) => left.dueMs - right.dueMs)
    for (const [id, follower] of due.slice(0, Math.max(0, OPENING_MAX - opening)))
      void this.#follow(id, follower)
  }

  async #follow(nodeId: string, follower: Follower): Promise<void> {
    const { open, random, log } = this.#options
    const isWanted = (): boolean => this.#followers.get(nodeId) === follower
    follower.state = 'opening'
    try {
      const stream = await open(nodeId)
      follower.stream = stream
      follower.state = 'open'
      follower.dueMs = this.#nowMs + REPORT_LIFE_MS
      if (!isWanted()) return
      await stream.send({ body: { kind: 'followNodeUsage', followNodeUsage: {} } })
      for await (const { body } of stream) {
        if (body?.kind !== 'nodeUsage' || !isWanted()) break
        this.history.report(nodeId, body.nodeUsage, this.#nowMs)
        follower.dueMs = this.#nowMs + REPORT_LIFE_MS
        follower.failures = 0
      }
    } catch (error) {
      log.debug(
        { node: nodeId, error: String(error) },
        'could not get the resource usage of a node',
      )
    } finally {
      follower.stream?.close()
      follower.stream = undefined
      follower.state = 'waiting'
      follower.failures += 1
      follower.dueMs = this.#nowMs + backoffMs(follower.failures, random, RETRY)
    }
  }
}

function canReport(node: Node | undefined): boolean {
  return node?.status?.state === 'ready' && (node.description?.version ?? 0) >= USAGE_VERSION
}
