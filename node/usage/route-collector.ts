/**
 * Runs on a manager and collects the routers' counts of requests, while the swarm has routes. Each
 * router sends a report every 2 s, and `api/route-usage.ts` stores them. `canary-judge.ts`
 * gets them too, and this file writes its verdicts.
 */
import { RouteUsageBook } from '../../api/route-usage.ts'
import { CanaryJudge } from '../../manager/model/routes/canary-judge.ts'
import { listCheckedCounts } from '../../manager/model/routes/route-counts.ts'
import { getRoutingSpec, isRouter, listRoutedServices } from '../../manager/model/routes/routes.ts'
import type { Runner } from '../../manager/store/runner.ts'
import type { View } from '../../manager/store/view.ts'
import type { CanaryVerdict } from '../../proto/gen/control.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { runJob } from '../jobs/run-job.ts'
import { type CollectorOptions, NodeFollowers } from './node-followers.ts'

const PRUNE_MS = 10_000
const JUDGE_MS = 1_000

export type RouteCollectorOptions = CollectorOptions & {
  readonly runner: Runner
  readonly isLeading: () => boolean
  readonly write: (verdict: CanaryVerdict) => Promise<unknown>
}

export class RouteCollector {
  readonly book: RouteUsageBook = new RouteUsageBook()
  readonly #options: RouteCollectorOptions
  readonly #followers: NodeFollowers
  readonly #judge = new CanaryJudge()
  #judgedMs = -Infinity
  #prunedMs = -Infinity

  constructor(options: RouteCollectorOptions) {
    this.#options = options
    this.#followers = new NodeFollowers(options, {
      name: 'route usage',
      request: { kind: 'followRouteUsage', followRouteUsage: {} },
      silenceMs: 15_000,
      // A canary is judged by these reports, so a router must not be missed for long.
      retry: { baseMs: 1_000, maxMs: 10_000 },
      listNodes: listRouters,
      take: (nodeId, body, nowMs) => {
        if (body.kind !== 'routeUsage') return false
        const counts = listCheckedCounts(options.view(), body.routeUsage)
        this.book.add(counts, nowMs)
        this.#judge.add(counts)
        options.figures.addRequests(nodeId, { counts, periodMs: body.routeUsage.periodMs }, nowMs)
        return true
      },
    })
  }

  round({ monotonicMs }: { readonly monotonicMs: number }): void {
    this.#followers.round(monotonicMs)
    if (monotonicMs - this.#judgedMs >= JUDGE_MS) this.#judgeCanaries(monotonicMs)
    if (monotonicMs - this.#prunedMs < PRUNE_MS) return
    this.#prunedMs = monotonicMs
    this.book.prune(this.#options.view())
  }

  close(): void {
    this.#followers.close()
  }

  #judgeCanaries(nowMs: number): void {
    const { runner, view, isLeading, write, log } = this.#options
    this.#judgedMs = nowMs
    runJob(runner, 'verdicts on canaries', {
      tick: () => this.#judge.judge(view(), nowMs).filter(() => isLeading()),
      // A verdict that is lost comes again in the next round.
      perform: (verdict) =>
        write(verdict).catch((error: unknown) =>
          log.debug({ service: verdict.id, error: String(error) }, 'could not judge a canary'),
        ),
    })
  }
}

function listRouters(view: View): readonly Node[] {
  const [routed] = listRoutedServices(view)
  const spec = getRoutingSpec(view)
  return routed === undefined ? [] : [...view.nodes.list()].filter((node) => isRouter(spec, node))
}
