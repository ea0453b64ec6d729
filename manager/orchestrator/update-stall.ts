/**
 * Decides when an update has stalled. If some slots have no running task, the disruption budget and
 * the failure ratio can keep an update from stopping more tasks. Rather than wait forever for those
 * slots to recover, the update times out and names the task it was waiting for. The update also
 * times out if an old task does not stop and holds resources that the new task needs. All times are
 * computed from the store, so a new leader gets the same result.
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
 * How long a blocked update waits for slots to recover or for the service's dependencies, in
 * milliseconds. This matches the default progress deadline of a Kubernetes deployment.
 */
export const STALL_MS: number = 10 * MINUTE_MS

/**
 * The first agent version that rejects a task whose preparation keeps failing. Older agents retry
 * forever.
 */
const RETRY_LIMIT_SINCE = 3

export type Stall = {
  /** The cluster time when the stalled update fails unless it makes progress. */
  readonly atMs: number
  /**
   * A message that names the task that is holding up the update, and says why that task is not
   * running.
   */
  readonly reason: string
}

/**
 * Returns when and why a blocked update will fail if it stays blocked. An update is blocked when it
 * has more tasks to replace but cannot stop any of them. Returns undefined if the update is still
 * replacing a task or has none left to stop.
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
  // Use the short timeout only if all the tasks that hold up the update are unschedulable. A
  // schedulable task might still start and unblock the update.
  const isHopeless = unplaced !== undefined && waited.every(isUnplaced)
  return {
    atMs: sinceMs + (isHopeless ? PLACE_WAIT_MS : STALL_MS),
    reason: describe(unplaced ?? waited[0]),
  }
}

/**
 * Returns when and why the update will fail if an old task never stops. An update waits for an old
 * task to stop if that task holds a host port or resources that the new task needs. Returns
 * undefined if the update is not waiting for such a task.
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
 * Older versions of the agent retry forever if they fail to prepare a task. If this task is stuck
 * in such retries, returns the cluster time when the update gives up on it. Otherwise returns
 * undefined.
 */
export function findRetryEndMs(view: View, task: Task): number | undefined {
  if (getState(task) !== 'preparing' || task.status?.error === '') return undefined
  const version = view.nodes.get(task.nodeId)?.description?.version ?? 0
  return version < RETRY_LIMIT_SINCE ? task.createdClusterMs + STALL_MS : undefined
}

/**
 * Returns the cluster time of the slot's last real change: its creation, or a task in it starting
 * or ceasing to run. Tasks that never ran are ignored, because a failing slot may keep creating
 * such tasks forever.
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
