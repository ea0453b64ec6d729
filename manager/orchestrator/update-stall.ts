/**
 * Decides when an update has stalled. The disruption budget and `maxFailureRatio` limit how many
 * slots can be without a running task. At that limit, the update cannot stop more tasks and waits
 * for those slots to recover. If they do not recover in time, the update fails and names a task
 * that did not start.
 *
 * The update also times out if an old task does not stop and holds resources that the new task
 * needs. All times are computed from the store, so a new leader gets the same result.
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
 * The timeout for a blocked update, in milliseconds. It limits the wait for other tasks to run
 * again, and the wait for the service's dependencies to be met. The value matches the default
 * progress deadline of a Kubernetes deployment.
 */
export const STALL_MS: number = 10 * MINUTE_MS

/**
 * The first agent version that rejects a task whose preparation keeps failing. Older agents retry
 * forever.
 */
const RETRY_LIMIT_SINCE = 3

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
 * Returns the deadline of a blocked update, and the reason to report if the deadline passes. An
 * update is blocked if outdated tasks remain, but it is not allowed to stop any of them. Returns
 * undefined if a replacement is in progress or no task is waiting to be replaced.
 *
 * The timeout is `PLACE_WAIT_MS` if the update is waiting only for unschedulable tasks, and
 * `STALL_MS` otherwise.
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
  // Give up early only if all the blocking tasks are unschedulable. If even one is schedulable, it
  // might still start and unblock the update.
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
      reason: `task ${task.id} does not stop on node ${task.nodeId}, and its successor needs its room`,
    }))
    .sort((left, right) => left.atMs - right.atMs)
  return first
}

/**
 * Returns the deadline, in cluster time, for a task whose preparation keeps failing on an old
 * agent. Old agents retry forever, so a rolling update needs its own deadline for giving up.
 * Returns undefined for any other task.
 */
export function findRetryEndMs(view: View, task: Task): number | undefined {
  if (getState(task) !== 'preparing' || task.status?.error === '') return undefined
  const version = view.nodes.get(task.nodeId)?.description?.version ?? 0
  return version < RETRY_LIMIT_SINCE ? task.createdClusterMs + STALL_MS : undefined
}

/**
 * Returns the cluster time of the most recent progress in the slot: the slot was created, a task
 * started, or a running task stopped. Tasks that never ran are ignored, because a failing slot may
 * keep creating such tasks forever.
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
