/**
 * Decides how long the agent stays in each phase of its host's shutdown. `agent.ts` carries the
 * phases out, and `node/host-shutdown.ts` then stops the containers that are left.
 *
 * 1. `handing-over`: all tasks go on, while the managers move the node's volumes away.
 * 2. `fencing`: the fenced tasks end. The managers learn of it, and need not wait for a fence.
 * 3. `closing`: the node says goodbye, so the managers replace its other tasks.
 * 4. `draining`: these tasks serve until the other nodes' load balancers have dropped them.
 */
import { HOUR_MS, SECOND_MS } from '../lib/clock.ts'
import type { Task } from '../proto/gen/objects.ts'
import type { VolumeOrders } from '../proto/gen/volumes.ts'
import { getGraceMs } from './fence-times.ts'

/** The limit for all phases together. `node/host-shutdown.ts` makes systemd wait that long. */
export const SHUTDOWN_MAX_MS: number = 24 * HOUR_MS
/** The limit for stopping a set of containers. It cuts longer grace periods short. */
export const STOP_MAX_MS: number = 570 * SECOND_MS
/** Extra time on top of the grace period, because the kernel may take a while to kill processes. */
const KILL_MARGIN_MS = 10 * SECOND_MS
/** How long the managers may be silent. This outlasts an election. */
const SILENCE_MS = 15 * SECOND_MS
/** A node without volumes loses nothing if it goes unheard. */
const IDLE_SILENCE_MS = 3 * SECOND_MS
const DRAIN_MS = 3 * SECOND_MS
/** The tasks of the moved volumes are down, so they start before those that still serve here. */
const HEAD_START_MS = 2 * SECOND_MS

export type HostPhase = 'handing-over' | 'fencing' | 'closing' | 'draining' | 'over'

export type HostFacts = {
  readonly nowMs: number
  /** The volume orders. Undefined before the first ones. */
  readonly orders: VolumeOrders | undefined
  readonly contactAgeMs: number
  readonly heartbeatPeriodMs: number
  /** The fenced tasks that have not ended. */
  readonly fenced: readonly Task[]
  /** Whether the managers have stored all statuses. */
  readonly isReported: boolean
  readonly isClosed: boolean
  readonly running: readonly Task[]
}

/** Returns the time limit for stopping these tasks in parallel. */
export function getStopMs(tasks: readonly Task[]): number {
  return Math.min(STOP_MAX_MS, Math.max(0, ...tasks.map(getGraceMs)) + KILL_MARGIN_MS)
}

export class HostShutdown {
  #phase: HostPhase = 'handing-over'
  #sinceMs: number
  #stopMs = 0
  #hasHandedOver = false

  constructor(nowMs: number) {
    this.#sinceMs = nowMs
  }

  /** Enters the next phase and returns it, if the present one is over. */
  advance(facts: HostFacts): HostPhase | undefined {
    this.#hasHandedOver ||= facts.orders?.isHandingOver === true
    const next = this.#findNext(facts, facts.nowMs - this.#sinceMs)
    if (next === undefined) return undefined
    this.#phase = next
    this.#sinceMs = facts.nowMs
    this.#stopMs = getStopMs(facts.fenced)
    return next
  }

  #findNext(facts: HostFacts, spentMs: number): HostPhase | undefined {
    const isHeard = facts.contactAgeMs < Math.max(SILENCE_MS, 3 * facts.heartbeatPeriodMs)
    switch (this.#phase) {
      case 'handing-over':
        return spentMs >= getHandOverMs(facts, isHeard) ? 'fencing' : undefined
      case 'fencing': {
        if (this.#hasHandedOver && isHeard && spentMs < HEAD_START_MS) return undefined
        const isDone = facts.fenced.length === 0 && (facts.isReported || !isHeard)
        return isDone || spentMs >= this.#stopMs ? 'closing' : undefined
      }
      case 'closing':
        return facts.isClosed ? 'draining' : undefined
      case 'draining': {
        const isServing = isHeard && facts.running.some(({ networks }) => networks.length > 0)
        return isServing && spentMs < DRAIN_MS ? undefined : 'over'
      }
      case 'over':
        return undefined
      default:
        return this.#phase satisfies never
    }
  }
}

/** A handover gets all the time that the two rounds of stops after it do not need. */
function getHandOverMs({ orders, running }: HostFacts, isHeard: boolean): number {
  if (orders?.mayShutDown) return 0
  if (orders?.isHandingOver && isHeard) return SHUTDOWN_MAX_MS - 2 * getStopMs(running)
  return orders?.homes.length === 0 ? IDLE_SILENCE_MS : SILENCE_MS
}
