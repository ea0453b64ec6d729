/**
 * Decides when an autoscaled service grows and shrinks (docs/autoscaling.md). It grows as soon as
 * `demand.ts` finds a higher need. It shrinks to the highest need of the last minutes, and only if
 * this leader has had all figures for all of that time. `requests.ts` stores the verdicts.
 *
 * Nothing here is replicated, so a new leader begins without a past, and waits before it shrinks.
 * All times are in milliseconds on this manager's monotonic clock.
 */
import { formatMilliseconds } from '../../lib/amount.ts'
import { SECOND_MS } from '../../lib/clock.ts'
import {
  type AutoscaleSettings,
  emptyScaleTrouble,
  type ScaleTrouble,
  type ScaleVerdict,
} from '../../proto/gen/autoscaling.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { countHeldTasks } from '../model/autoscaling/status.ts'
import { getState } from '../model/task.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { assessDemand, type Demand, type RunningTask } from './demand.ts'
import { Figures } from './figures.ts'

export const TICK_MS: number = 2 * SECOND_MS
/** After a longer time between two ticks, this manager may have missed a peak. */
const GAP_MS = 10 * SECOND_MS
/** Trouble is stored once it has lasted this long, and so is its end. */
const TROUBLE_MS = 30 * SECOND_MS
/** Missing figures end sooner, so that they are not reported after the node's own problem has ended. */
const RETURN_MS = 10 * SECOND_MS

type Trouble = ScaleTrouble | undefined
type Peak = Pick<Demand, 'need' | 'reason'> & { readonly atMs: number }

export class Autoscaler {
  readonly figures: Figures = new Figures()
  #watches = new Map<string, Watch>()
  #tickedMs = -Infinity

  /**
   * Returns the verdicts that the store lacks. Call it at least every `TICK_MS`. A verdict that is
   * lost, or comes too early, is returned again.
   */
  tick(view: View, isLeading: boolean, nowMs: number): readonly ScaleVerdict[] {
    const known = nowMs - this.#tickedMs > GAP_MS ? undefined : this.#watches
    this.#watches = new Map()
    this.#tickedMs = nowMs
    this.figures.prune(view)
    return (isLeading ? [...view.services.by('autoscaled', 'autoscaled')] : []).flatMap(
      (service) => {
        const watch = known?.get(service.id) ?? new Watch(this.figures, nowMs)
        this.#watches.set(service.id, watch)
        return isolate('services', service.id, () => watch.judge(view, service, nowMs)) ?? []
      },
    )
  }
}

/** Tracks the load and the running tasks of one autoscaled service, in the leader's memory. */
class Watch {
  readonly #figures: Figures
  #specVersion = 0
  #running: ReadonlyMap<string, RunningTask> = new Map()
  /** Since when the need has been known without a break. */
  #knownMs: number
  /** The needs that no later one has reached. The first is therefore the oldest and the highest. */
  #peaks: readonly Peak[] = []
  /** The last demand that left out no starting task. */
  #whole: Demand | undefined
  #trouble: { readonly key: string; readonly sinceMs: number }

  constructor(figures: Figures, nowMs: number) {
    this.#figures = figures
    this.#knownMs = nowMs
    this.#trouble = { key: '', sinceMs: nowMs }
  }

  judge(view: View, service: Service, nowMs: number): ScaleVerdict | undefined {
    const { id, specVersion, autoscaling } = service
    if (autoscaling?.settings === undefined) return undefined
    const { settings, replicas, trouble: stored } = autoscaling
    const running = this.#listRunning(view, id, nowMs)
    const figures = this.#figures
    const demand = assessDemand({
      view,
      figures,
      nowMs,
      serviceId: id,
      settings,
      replicas,
      running,
    })
    // Without a task, no request is answered and no CPU is used, however high the load is.
    const isKnown = demand.missing === '' && running.length > 0
    const held = countHeldTasks(view, service)
    if (!isKnown || held >= replicas || specVersion !== this.#specVersion) this.#knownMs = nowMs
    if (specVersion !== this.#specVersion) this.#whole = undefined
    if (!demand.isWarming) this.#whole = demand
    this.#specVersion = specVersion
    const peak = this.#notePeak(toPeak(demand, nowMs), settings)
    const trouble = this.#settle(stored, findTrouble(demand, replicas, settings), nowMs)
    const verdict = { id, specVersion, from: replicas, to: replicas, reason: '', trouble }
    const goal = chooseGoal(demand, this.#whole)
    const grown = Math.min(goal.need, settings.max)
    if (grown > replicas) return { ...verdict, to: grown, reason: goal.reason }
    const shrunk = Math.max(peak.need, settings.min, held)
    if (shrunk < replicas && nowMs - this.#knownMs >= settings.shrinkAfterMs) {
      const time = formatMilliseconds(settings.shrinkAfterMs)
      return { ...verdict, to: shrunk, reason: `${peak.reason}, the most in the last ${time}` }
    }
    return trouble === stored ? undefined : verdict
  }

  /** The view's time stands still between two log entries, so a task may be older than it seems. */
  #listRunning(view: View, serviceId: string, nowMs: number): readonly RunningTask[] {
    const running = [...view.tasks.by('service', serviceId)]
      .filter((task) => task.desiredState === 'running' && getState(task) === 'running')
      .map((task) => {
        const ageMs = Math.max(0, view.timeMs - task.runningClusterMs)
        return { task, sinceMs: this.#running.get(task.id)?.sinceMs ?? nowMs - ageMs }
      })
    this.#running = new Map(running.map((each) => [each.task.id, each]))
    return running
  }

  /** Returns the highest need within the delay for shrinking. */
  #notePeak(latest: Peak, { shrinkAfterMs }: AutoscaleSettings): Peak {
    const isKept = ({ need, atMs }: Peak): boolean =>
      need > latest.need && latest.atMs - atMs <= shrinkAfterMs
    this.#peaks = [...this.#peaks.filter(isKept), latest]
    return this.#peaks[0] ?? latest
  }

  /** Returns the trouble to store, which is `stored` until what is `seen` has lasted. */
  #settle(stored: Trouble, seen: Trouble, nowMs: number): Trouble {
    const key = keyOf(seen)
    if (key !== this.#trouble.key) this.#trouble = { key, sinceMs: nowMs }
    const delayMs = stored?.kind === 'figures' && seen === undefined ? RETURN_MS : TROUBLE_MS
    return key !== keyOf(stored) && nowMs - this.#trouble.sinceMs >= delayMs ? seen : stored
  }
}

/**
 * New tasks take load from the others before their own figures count. Growth therefore goes on
 * toward the need that was measured before they started, as far as the others are still that busy.
 */
function chooseGoal(demand: Demand, whole: Demand | undefined): Demand {
  const need = Math.min(whole?.need ?? 0, demand.ceiling)
  return whole !== undefined && need > demand.need ? { ...whole, need } : demand
}

/** For shrinking, a task that has just started counts as being as busy as the others. */
function toPeak({ need, ceiling, reason }: Demand, atMs: number): Peak {
  const more = ceiling > need ? `, or ${ceiling} with the tasks that were starting` : ''
  return { need: ceiling, reason: `${reason}${more}`, atMs }
}

function findTrouble(
  { need, reason, missing }: Demand,
  replicas: number,
  { max }: AutoscaleSettings,
): Trouble {
  if (replicas === max && need > max) return { ...emptyScaleTrouble, kind: 'maximum', reason }
  return missing === '' ? undefined : { ...emptyScaleTrouble, kind: 'figures', reason: missing }
}

/** The load at the maximum changes all the time, which must not cause a write each time. */
function keyOf(trouble: Trouble): string {
  return trouble?.kind === 'maximum' ? trouble.kind : (trouble?.reason ?? '')
}
