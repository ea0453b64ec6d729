/**
 * Runs on a manager and collects the routers' counts of requests, while the swarm has routes. Each
 * router sends a report every 2 s, and `api/route-usage.ts` stores them. `canary-judge.ts`,
 * `failure-judge.ts` and `route-watch.ts` get them too, and this file writes their verdicts.
 */
import { RouteUsageBook } from '../../api/route-usage.ts'
import { CanaryJudge } from '../../manager/model/routes/canary-judge.ts'
import { listCheckedCounts } from '../../manager/model/routes/route-counts.ts'
import { listRoutedServices, listRouters } from '../../manager/model/routes/routes.ts'
import type { ListTime } from '../../manager/problems/problem-list.ts'
import type { Listing } from '../../manager/problems/routing/failure-causes.ts'
import { FailureJudge } from '../../manager/problems/routing/failure-judge.ts'
import type { Runner } from '../../manager/store/runner.ts'
import type { View } from '../../manager/store/view.ts'
import { RouteWatch } from '../../manager/verification/route-watch.ts'
import {
  type CanaryVerdict,
  emptyRouteVerdict,
  type RouteVerdict,
} from '../../proto/gen/control.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { runJob } from '../jobs/run-job.ts'
import { type CollectorOptions, NodeFollowers } from './node-followers.ts'
import { RouteProber } from './route-prober.ts'

const PRUNE_MS = 10_000
const JUDGE_MS = 1_000

export type RouteCollectorOptions = CollectorOptions & {
  readonly runner: Runner
  readonly isLeading: () => boolean
  readonly write: (verdict: CanaryVerdict) => Promise<unknown>
  readonly problems: Listing
  readonly writeFailure: (verdict: RouteVerdict) => Promise<unknown>
}

export class RouteCollector {
  readonly book: RouteUsageBook = new RouteUsageBook()
  readonly #options: RouteCollectorOptions
  readonly #followers: NodeFollowers
  readonly #judge = new CanaryJudge()
  readonly #failures = new FailureJudge()
  readonly #watch = new RouteWatch()
  readonly #prober: RouteProber
  #time: ListTime = { monotonicMs: 0, wallMs: 0 }
  #judgedMs = -Infinity
  #prunedMs = -Infinity

  constructor(options: RouteCollectorOptions) {
    this.#options = options
    this.#prober = new RouteProber(options)
    this.#followers = new NodeFollowers(options, {
      name: 'route usage',
      request: { kind: 'followRouteUsage', followRouteUsage: {} },
      silenceMs: 15_000,
      // A canary is judged by these reports, so a router must not be missed for long.
      retry: { baseMs: 1_000, maxMs: 10_000 },
      listNodes: listActiveRouters,
      take: (nodeId, body, nowMs) => {
        if (body.kind !== 'routeUsage') return false
        const counts = listCheckedCounts(options.view(), body.routeUsage)
        this.book.add(counts, nowMs)
        this.#judge.add(counts)
        this.#failures.add(counts)
        this.#watch.add(counts, this.#time)
        options.figures.addRequests(nodeId, { counts, periodMs: body.routeUsage.periodMs }, nowMs)
        return true
      },
    })
  }

  round(time: ListTime): void {
    const { monotonicMs } = time
    this.#time = time
    this.#followers.round(monotonicMs)
    if (monotonicMs - this.#judgedMs >= JUDGE_MS) {
      this.#judgedMs = monotonicMs
      this.#judgeCanaries(monotonicMs)
      this.#judgeRoutes(time)
      this.#judgeDeployments(time)
      this.#probe(monotonicMs)
    }
    if (monotonicMs - this.#prunedMs < PRUNE_MS) return
    this.#prunedMs = monotonicMs
    this.book.prune(this.#options.view())
  }

  close(): void {
    this.#followers.close()
  }

  #judgeRoutes(time: ListTime): void {
    const { runner, view, isLeading, problems, writeFailure, log } = this.#options
    runJob(runner, 'verdicts on routes', {
      tick: () => this.#failures.judge(view(), problems, time).filter(() => isLeading()),
      // A verdict that is lost comes again.
      perform: (verdict) =>
        writeFailure(verdict).catch((error: unknown) =>
          log.debug({ service: verdict.id, error: String(error) }, 'could not judge a route'),
        ),
    })
  }

  #judgeDeployments(time: ListTime): void {
    const { runner, view, isLeading, writeFailure, log } = this.#options
    runJob(runner, 'routes of deployments', {
      tick: () => this.#watch.judge(view(), isLeading(), time),
      // A finding that is lost comes again.
      perform: (deployment) =>
        writeFailure({ ...emptyRouteVerdict, deployment }).catch((error: unknown) =>
          log.debug({ error: String(error) }, 'could not judge the routes of a deployment'),
        ),
    })
  }

  #probe(nowMs: number): void {
    const { runner, view, isLeading } = this.#options
    runJob(runner, 'probes of routes', {
      tick: () => {
        const nodeId = isLeading() ? this.#prober.findRouter(listActiveRouters(view())) : undefined
        const sent = nodeId === undefined ? [] : this.#watch.planProbes(view(), nowMs)
        return nodeId === undefined || sent.length === 0 ? [] : [{ nodeId, sent }]
      },
      perform: async ({ nodeId, sent }) => {
        const results = await this.#prober.probe(nodeId, sent)
        this.#failures.addProbes(this.#watch.probed(view(), { sent, results }, this.#time))
      },
    })
  }

  #judgeCanaries(nowMs: number): void {
    const { runner, view, isLeading, write, log } = this.#options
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

function listActiveRouters(view: View): readonly Node[] {
  const [routed] = listRoutedServices(view)
  return routed === undefined ? [] : listRouters(view)
}
