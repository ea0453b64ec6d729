/**
 * Runs on a manager and collects the resource usage of all nodes. Each ready node sends a report
 * every 10 s (`usage-meter.ts`), and `api/usage-history.ts` stores them.
 */

import type { RouteFigures } from '../../api/route-usage.ts'
import { REPORT_LIFE_MS, UsageHistory } from '../../api/usage-history.ts'
import { SAMPLE_MS } from '../../api/usage-series.ts'
import type { HostHealth } from '../../proto/gen/container-streams.ts'
import type { RoundTime } from '../io/main-loop.ts'
import { type CollectorOptions, NodeFollowers } from './node-followers.ts'

/** A node's object shows an outage only while the node is down. */
const MARK_MS = 1_000

export type UsageCollectorOptions = CollectorOptions & {
  readonly listRoutes: (nowMs: number) => readonly RouteFigures[]
}

export class UsageCollector {
  readonly history: UsageHistory = new UsageHistory()
  readonly #options: UsageCollectorOptions
  readonly #followers: NodeFollowers
  #sampledMs = -Infinity
  #marked = { atMs: -Infinity, index: -1 }

  /** The reports about a node's health come on the same stream, and go to `onHealth`. */
  constructor(
    options: UsageCollectorOptions,
    onHealth: (nodeId: string, health: HostHealth) => void,
  ) {
    this.#options = options
    this.#followers = new NodeFollowers(options, {
      name: 'resource usage',
      request: {
        kind: 'followNodeUsage',
        followNodeUsage: { wantsHealth: true },
      },
      silenceMs: REPORT_LIFE_MS,
      retry: { baseMs: 4_000, maxMs: 120_000 },
      listNodes: (view) => [...view.nodes.list()].filter((node) => node.description !== undefined),
      take: (nodeId, body, nowMs) => {
        if (body.kind === 'hostHealth') onHealth(nodeId, body.hostHealth)
        if (body.kind !== 'nodeUsage') return body.kind === 'hostHealth'
        this.history.report(nodeId, body.nodeUsage, nowMs)
        options.figures.addUsage(nodeId, body.nodeUsage.tasks, nowMs)
        return true
      },
    })
  }

  round({ monotonicMs, wallMs }: Omit<RoundTime, 'isOver'>): void {
    this.#followers.round(monotonicMs)
    const view = this.#options.view()
    if (monotonicMs - this.#marked.atMs >= MARK_MS && view.index !== this.#marked.index) {
      this.#marked = { atMs: monotonicMs, index: view.index }
      this.history.mark(view, wallMs)
    }
    if (monotonicMs - this.#sampledMs < SAMPLE_MS) return
    this.#sampledMs = monotonicMs
    const followedIds = this.#followers.listIds()
    const routes = this.#options.listRoutes(monotonicMs)
    this.history.sample(view, { monotonicMs, wallMs, followedIds, routes })
  }

  close(): void {
    this.#followers.close()
  }
}
