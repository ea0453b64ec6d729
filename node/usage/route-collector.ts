/**
 * Runs on a manager and collects the routers' counts of requests, while the swarm has routes. Each
 * router sends a report every 2 s, and `api/route-usage.ts` stores them.
 */

import { RouteUsageBook } from '../../api/route-usage.ts'
import { listCheckedCounts } from '../../manager/model/routes/route-counts.ts'
import { getRoutingSpec, isRouter, listRoutedServices } from '../../manager/model/routes/routes.ts'
import type { View } from '../../manager/store/view.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { type CollectorOptions, NodeFollowers } from './node-followers.ts'

const PRUNE_MS = 10_000

export class RouteCollector {
  readonly book: RouteUsageBook = new RouteUsageBook()
  readonly #options: CollectorOptions
  readonly #followers: NodeFollowers
  #prunedMs = -Infinity

  constructor(options: CollectorOptions) {
    this.#options = options
    this.#followers = new NodeFollowers(options, {
      name: 'route usage',
      request: { kind: 'followRouteUsage', followRouteUsage: {} },
      silenceMs: 15_000,
      // A canary is judged by these reports, so a router must not be missed for long.
      retry: { baseMs: 1_000, maxMs: 10_000 },
      listNodes: listRouters,
      take: (_, body, nowMs) => {
        if (body.kind !== 'routeUsage') return false
        const counts = listCheckedCounts(options.view(), body.routeUsage)
        this.book.add(counts, nowMs)
        return true
      },
    })
  }

  round({ monotonicMs }: { readonly monotonicMs: number }): void {
    this.#followers.round(monotonicMs)
    if (monotonicMs - this.#prunedMs < PRUNE_MS) return
    this.#prunedMs = monotonicMs
    this.book.prune(this.#options.view())
  }

  close(): void {
    this.#followers.close()
  }
}

function listRouters(view: View): readonly Node[] {
  const [routed] = listRoutedServices(view)
  const spec = getRoutingSpec(view)
  return routed === undefined ? [] : [...view.nodes.list()].filter((node) => isRouter(spec, node))
}
