/**
 * Decides when an update has stalled. The disruption budget and the failure ratio can forbid an
 * update to stop further tasks, because other slots have no running task. If these slots do not
 * recover, the update would wait forever. It therefore fails after some time, and names the task
 * for which it has waited. The same happens if an old task does not stop, and its successor needs
 * its room. All times are computed from the store, so a new leader gets the same result.
 */
import { MINUTE_MS } from '../../lib/clock.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { isWanted } from '../../proto/task-state.ts'
import { isHolding } from '../model/reservations.ts'
import { getState } from '../model/task.ts'
import type { Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { waitsForRoom } from './overlap.ts'
import { getStopWaitMs, isUnplaced, PLACE_WAIT_MS } from './slots.ts'
import type { Update } from './update-failures.ts'
import type { SlotWork } from './update-slot.ts'

/**
 * How long an update waits for other slots or other services, in milliseconds. The progress
 * deadline of a Kubernetes deployment has the same default.
 */
export const STALL_MS: number = 10 * MINUTE_MS

/** Agents reject a task whose preparation keeps failing only from this version on. */
const RETRY_LIMIT_SINCE = 3

export type Stall = {
  /** The cluster time at which the update fails, unless something changes until then. */
  readonly atMs: number
  /** Says which task is not running, and why. */
  readonly reason: string
}

/**
 * Returns when and why an update fails that may not stop any further task. Returns undefined if the
 * update is still replacing a slot, or has no task to stop. If a slot finds no node, the update
 * waits for `PLACE_WAIT_MS`. In all other cases, it waits for `STALL_MS`.
 */
export function findStall(round: Round, { status, works }: Update): Stall | undefined {
  const isBusy = works.some(
    ({ kind, busyUntilMs }) => kind !== 'prepared' && busyUntilMs > round.now,
  )
  const isBlocked = works.some(({ kind }) => kind === 'due' || kind === 'prepared')
  if (isBusy || !isBlocked) return undefined
  const waited = works
    .filter(({ isServing }) => !isServing)
    .flatMap(({ slot }) => slot.tasks.at(-1) ?? [])
  const unplaced = waited.find(isUnplaced)
  const sinceMs = works.reduce(
    (lastMs, work) => Math.max(lastMs, getChangedMs(round, work)),
    status.startedClusterMs,
  )
  // While other slots are still recovering, the update may be able to continue without the slot
  // that finds no node.
  const isHopeless = unplaced !== undefined && waited.every(isUnplaced)
  return {
    atMs: sinceMs + (isHopeless ? PLACE_WAIT_MS : STALL_MS),
    reason: describe(unplaced ?? waited[0]),
  }
}

/**
 * Returns when and why an update fails if an old task does not stop. Only an old task whose
 * successor needs its host port or resources counts, because other successors start without
 * waiting for it. Returns undefined if there is no such task.
 */
export function findStuckStop({ view }: Round, { status, works }: Update): Stall | undefined {
  const isStopping = (task: Task): boolean =>
    !isWanted(task.desiredState) &&
    isHolding(task) &&
    view.nodes.get(task.nodeId)?.status?.state === 'ready'
  const [first] = works
    .filter(({ keep }) => keep !== undefined && (waitsForRoom(view, keep) || isUnplaced(keep)))
    .flatMap(({ slot }) => slot.tasks.filter(isStopping))
    .map((task) => ({
      atMs:
        Math.max(task.desiredClusterMs + getStopWaitMs(task), status.startedClusterMs) + STALL_MS,
      reason: `task ${task.id} does not stop on node ${task.nodeId}, and its successor needs its room`,
    }))
    .sort((left, right) => left.atMs - right.atMs)
  return first
}

/**
 * An older agent repeats a failed preparation forever. If this happens to the task, returns the
 * cluster time at which the update gives it up. Otherwise returns undefined.
 */
export function findRetryEndMs(view: View, task: Task): number | undefined {
  if (getState(task) !== 'preparing' || task.status?.error === '') return undefined
  const version = view.nodes.get(task.nodeId)?.description?.version ?? 0
  return version < RETRY_LIMIT_SINCE ? task.createdClusterMs + STALL_MS : undefined
}

/**
 * Returns the last cluster time at which the slot was created, or got or lost a running task.
 * Replacements that never ran do not count, because a slot may create such tasks forever.
 */
function getChangedMs({ view }: Round, { slot }: SlotWork): number {
  const times = slot.tasks
    .filter(({ runningClusterMs }) => runningClusterMs > 0)
    .flatMap(({ nodeId, runningClusterMs, endedClusterMs }) => {
      const node = endedClusterMs === 0 ? view.nodes.get(nodeId) : undefined
      const downMs = node?.status?.state === 'down' ? node.stateSinceMs : 0
      return [runningClusterMs, endedClusterMs, downMs]
    })
  const first = slot.tasks.find(({ replaces }) => replaces === '')
  return Math.max(first?.createdClusterMs ?? 0, ...times)
}

function describe(task: Task | undefined): string {
  if (task === undefined) return 'too many slots have no running task'
  return `task ${task.id} is not running: ${task.status?.error || `it is ${getState(task)}`}`
}
