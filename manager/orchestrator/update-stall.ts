/**
 * Decides when a stalled update times out and fails. An update stalls in two cases:
 * - Too many replicas have no running task, so the update must not stop another one.
 *   `maxUnavailable` and `maxFailureRatio` set this limit. The failure message names a task that
 *   did not start.
 * - An old task does not stop, and holds resources that the new task needs.
 *
 * All times are computed from the store, so a new leader gets the same result.
 */
import { MINUTE_MS } from '../../lib/clock.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { isWanted } from '../../proto/task-state.ts'
import { isHolding } from '../model/reservations.ts'
import { getState } from '../model/task.ts'
import type { Round } from '../store/round.ts'
import { waitsForRoom } from './overlap.ts'
import type { SlotWork } from './slot-work.ts'
import { getStopWaitMs, isUnplaced, PLACE_WAIT_MS } from './slots.ts'
import type { Update } from './update-failures.ts'

/**
 * How long an update waits for unavailable replicas to recover, or for the service's dependencies
 * to be met, in milliseconds. The value matches the default progress deadline of a Kubernetes
 * deployment.
 */
export const STALL_MS: number = 10 * MINUTE_MS

export type Stall = {
  /**
   * The deadline for the stalled update to make progress, in cluster time. After it, the update
   * fails.
   */
  readonly atMs: number
  /**
   * A message that names the task that is holding up the update, and says why that task is not
   * running.
   */
  readonly reason: string
}

/**
 * An update is blocked if too many replicas are down for it to stop another outdated task. Returns
 * the deadline for those replicas to recover, and the reason to report if they do not. Returns
 * undefined if a replacement is in progress or no task is waiting to be replaced.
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
  // Give up early only if all the tasks that block the update are unschedulable. A task that has a
  // node might still start.
  const isHopeless = unplaced !== undefined && waited.every(isUnplaced)
  return {
    atMs: sinceMs + (isHopeless ? PLACE_WAIT_MS : STALL_MS),
    reason: describe(unplaced ?? waited[0]),
  }
}

/**
 * Checks if the update is waiting for an old task to stop and release a host port or resources that
 * the new task needs. If so, returns the deadline for that wait and the reason to report when the
 * deadline passes. Otherwise returns undefined.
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
      reason: `task ${task.id} does not stop on node ${task.nodeId}, and its replacement needs its resources`,
    }))
    .sort((left, right) => left.atMs - right.atMs)
  return first
}

/**
 * Returns the time of the slot's most recent progress. Progress means the slot's creation, or the
 * start or end of a task. Tasks that never ran are ignored, because a failing slot can keep
 * creating such tasks forever.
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
