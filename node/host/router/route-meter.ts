/**
 * Reads HAProxy's counters every 2 s while a manager follows them. All managers share the readings.
 * `engine/router/stat-reader.ts` chooses the counters, and `usage.ts` turns them into requests.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { PlannedRoute, RoutePlan } from '../../../engine/router/route-plan.ts'
import { StatReader } from '../../../engine/router/stat-reader.ts'
import { type Counters, compareCounters, mergeCounts } from '../../../engine/router/usage.ts'
import { CoalescedRuns } from '../../../lib/io/coalesced-runs.ts'
import type { Log } from '../../../lib/log.ts'
import type { RouteCount, RouteUsage } from '../../../proto/gen/routes.ts'
import type { MasterSocket } from './master-socket.ts'

const REPORT_MS = 2_000

type Master = Pick<MasterSocket, 'findProcesses' | 'tell'>

/** The counts that this router has not yet reported to a manager. */
type Follower = { counts: readonly RouteCount[] }

type Worker = { readonly reader: StatReader; readonly counters: Counters }

export class RouteMeter {
  readonly #master: Master
  readonly #log: Log
  readonly #reportMs: number
  readonly #followers = new Set<Follower>()
  readonly #readings = new CoalescedRuns(() => this.#read())
  #plans: readonly RoutePlan[] = []
  #routes: ReadonlyMap<string, PlannedRoute> = new Map()
  /** The last counters of each worker. Undefined before the first reading for a follower. */
  #last: ReadonlyMap<number, Worker> | undefined
  /** Whether the last reading has failed. A report would then look like a time without requests. */
  #isBlind = false
  #round: Promise<void> | undefined

  constructor(master: Master, log: Log, reportMs: number = REPORT_MS) {
    this.#master = master
    this.#log = log
    this.#reportMs = reportMs
  }

  setRoutes(...plans: readonly RoutePlan[]): void {
    if (plans.every((plan, at) => plan === this.#plans[at])) return
    this.#plans = plans
    this.#routes = new Map(plans.flatMap(({ routes }) => routes).map((each) => [each.name, each]))
  }

  /** Yields what the router has counted since the last report, until the signal aborts. */
  async *follow(signal: AbortSignal): AsyncGenerator<RouteUsage> {
    const follower: Follower = { counts: [] }
    if (this.#followers.size === 0) this.#last = undefined
    this.#followers.add(follower)
    try {
      await this.read()
      follower.counts = []
      for (let sinceMs = performance.now(); !signal.aborted;) {
        await this.#nextRound()
        if (this.#isBlind) continue
        const usage = { periodMs: Math.round(performance.now() - sinceMs), counts: follower.counts }
        sinceMs += usage.periodMs
        follower.counts = []
        yield usage
      }
    } finally {
      this.#followers.delete(follower)
    }
  }

  /** Reads the counters now, if a manager follows them. */
  async read(): Promise<void> {
    if (this.#followers.size === 0) return
    await this.#readings.request().catch((error: unknown) => {
      this.#isBlind = true
      this.#log.warn({ error }, 'could not read the counters of HAProxy')
    })
  }

  #nextRound(): Promise<void> {
    this.#round ??= delay(this.#reportMs, undefined, { ref: false }).then(async () => {
      await this.read()
      this.#round = undefined
    })
    return this.#round
  }

  async #read(): Promise<void> {
    const processes = await this.#master.findProcesses()
    if (processes?.current === undefined) {
      this.#last ??= new Map()
      this.#isBlind = false
      return
    }
    const known = this.#last
    const workers = new Map<number, Worker>()
    const counts: RouteCount[] = []
    for (const pid of [processes.current, ...processes.old]) {
      const { reader, counters: before } = known?.get(pid) ?? newWorker()
      const counters = await this.#readWorker(pid, reader)
      if (pid === processes.current) this.#isBlind = counters === undefined
      const compared = compareCounters(before, counters ?? new Map(), this.#routes)
      workers.set(pid, { reader, counters: compared.next })
      if (known !== undefined) counts.push(...compared.counts)
    }
    // Without any counters of the first reading, a later one would report all earlier requests.
    if (known !== undefined || !this.#isBlind) this.#last = workers
    for (const follower of this.#followers)
      follower.counts = mergeCounts([...follower.counts, ...counts])
  }

  /** It never throws, because the readers of the other workers have moved on already. */
  async #readWorker(pid: number, reader: StatReader): Promise<Counters | undefined> {
    const reading = reader.read()
    try {
      for (let step = reading.next(); ;) {
        if (step.done) return step.value
        const [answer = ''] = await this.#master.tell(pid, [step.value])
        step = reading.next(answer)
      }
    } catch (error) {
      this.#log.warn({ error }, 'could not read the counters of HAProxy')
      return undefined
    }
  }
}

function newWorker(): Worker {
  return { reader: new StatReader(), counters: new Map() }
}
