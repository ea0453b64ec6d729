/**
 * Notifier is the state machine that sends a manager's notifications (docs/notifications.md).
 * `reporter.ts` queues messages and `courier.ts` delivers them, both on the leader. `quorum.ts` works
 * without one. Each of them has at most one effect under way, which its key names.
 */
import { newId } from '../../lib/id.ts'
import { LivedTime } from '../../lib/lived-time.ts'
import type { Random } from '../../lib/random.ts'
import type {
  DeliveryResult,
  QuorumLoss,
  QuorumStatus,
  ReportUpdate,
} from '../../proto/gen/notify.ts'
import type { Member } from '../../proto/gen/types.ts'
import type { ListedProblem } from '../problems/problem.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { Courier, type Errand } from './courier.ts'
import { type QuorumFacts, QuorumWatch } from './quorum.ts'
import { Reporter } from './reporter.ts'

const REPORTS = 'reports'
const QUORUM = 'quorum'

/** The caller passes the end of a write to `written`, and that of a delivery to `sent`. */
export type NotifierEffect = Errand & { readonly key: string }

export type NotifierInput = {
  readonly view: View
  readonly isLeading: boolean
  readonly hasLeader: boolean
  readonly members: readonly Member[]
  readonly problems: readonly ListedProblem[]
  /** Whether this manager has run for long enough to know all problems. */
  readonly isComplete: boolean
  readonly monotonicMs: number
  readonly wallMs: number
}

export class Notifier {
  readonly #random: Random
  readonly #quorum: QuorumWatch
  readonly #couriers = new Map<string, Courier>()
  /** The effects under way, each with the function that takes the result of a delivery. */
  readonly #pending = new Map<string, ((result: DeliveryResult) => void) | undefined>()
  #reporter: Reporter | undefined
  #lived: LivedTime | undefined
  /** The cluster time of the last entry, and when it was seen. An idle swarm writes no entries. */
  #clock = { timeMs: 0, seenMs: 0 }

  /** `saved` is the value that `loss` had before a restart. */
  constructor(raftId: number, random: Random, saved?: QuorumLoss) {
    this.#random = random
    this.#quorum = new QuorumWatch(raftId, random, saved)
  }

  /** The loss of the quorum that was reported and has not ended. The caller saves each change. */
  get loss(): QuorumLoss | undefined {
    return this.#quorum.loss
  }

  tick(input: NotifierInput): readonly NotifierEffect[] {
    const { view, isLeading, monotonicMs } = input
    // A new leader's cluster time goes on from the last entry.
    if (view.timeMs !== this.#clock.timeMs || (isLeading && this.#reporter === undefined))
      this.#clock = { timeMs: view.timeMs, seenMs: monotonicMs }
    const now = view.timeMs + Math.floor(monotonicMs - this.#clock.seenMs)
    this.#reporter = isLeading ? (this.#reporter ?? new Reporter()) : undefined
    this.#lived ??= new LivedTime(monotonicMs)
    const facts = { ...input, monotonicMs: this.#lived.at(monotonicMs) }
    this.#quorum.tick(facts)
    for (const id of this.#couriers.keys())
      if (!view.destinations.get(id)) this.#couriers.delete(id)
    return [...this.#watchQuorum(facts), ...this.#report(facts, now), ...this.#deliver(input, now)]
  }

  /** Takes another manager's answer to a probe. */
  heard(view: View, raftId: number, status: QuorumStatus): void {
    this.#quorum.heard(view, raftId, status)
  }

  /** A write that has failed is repeated if it is still needed. */
  written(key: string, isStored: boolean): void {
    this.#pending.delete(key)
    if (key === REPORTS && isStored) this.#reporter?.stored()
  }

  sent(key: string, result: DeliveryResult): void {
    this.#pending.get(key)?.(result)
    this.#pending.delete(key)
  }

  *#watchQuorum(facts: QuorumFacts): Iterable<NotifierEffect> {
    for (const destination of facts.view.destinations.list()) {
      const { id, spec } = destination
      const key = `${QUORUM} ${id}`
      const notice = this.#pending.has(key) ? undefined : this.#quorum.findAlarm(facts, destination)
      if (notice === undefined || spec === undefined) continue
      this.#pending.set(key, (result) => this.#quorum.sent(id, notice, result))
      yield { kind: 'send', key, spec, notice }
    }
    const end = this.#pending.has(QUORUM) ? undefined : this.#quorum.findEnd(facts)
    if (end !== undefined) yield this.#store(QUORUM, [end])
  }

  *#report(input: NotifierInput, now: number): Iterable<NotifierEffect> {
    if (this.#reporter === undefined || this.#pending.has(REPORTS)) return
    const { view, problems, isComplete, monotonicMs } = input
    const sight = this.#quorum.isRecovering
      ? { view, now, problems: [], isComplete: false }
      : { view, now, problems, isComplete }
    const updates = this.#reporter.tick(sight, monotonicMs)
    if (updates.length > 0) yield this.#store(REPORTS, updates)
  }

  *#deliver(input: NotifierInput, now: number): Iterable<NotifierEffect> {
    const { view, isLeading, monotonicMs } = input
    for (const destination of view.destinations.list()) {
      const key = destination.id
      if (this.#pending.has(key)) continue
      const courier = this.#couriers.getOrInsertComputed(
        key,
        () => new Courier(newId(this.#random)),
      )
      const errand = isolate('destinations', key, () =>
        courier.tick(destination, isLeading, { now, monotonicMs }),
      )
      if (errand === undefined) continue
      this.#pending.set(key, (result) => courier.sent(result))
      yield { ...errand, key }
    }
  }

  #store(key: string, updates: readonly ReportUpdate[]): NotifierEffect {
    this.#pending.set(key, undefined)
    return { kind: 'write', key, change: { body: { kind: 'report', report: { updates } } } }
  }
}
