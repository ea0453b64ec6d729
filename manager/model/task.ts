/**
 * Functions that create tasks and change their states (see docs/task-model.md). Each task has a
 * desired state and an observed state. The managers set the desired state, and the agent usually
 * reports the observed state. Both states can only advance. The task records the time of each state
 * change, which is the starting point for delays and timeouts.
 *
 * The orchestrators, the scheduler and the request handlers decide which state a task gets and
 * when.
 */

import { assert } from '../../lib/assert.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { newId } from '../../lib/id.ts'
import type { Random } from '../../lib/random.ts'
import type { TaskStatus } from '../../proto/gen/objects.ts'
import {
  emptyMeta,
  emptyTask,
  emptyTaskStatus,
  type Service,
  type Task,
} from '../../proto/gen/objects.ts'
import type { GenericResource, TaskState } from '../../proto/gen/types.ts'
import { compareTaskState, isTerminal, isWanted } from '../../proto/task-state.ts'
import { type CodedError, hasReason } from '../../rules/reasons/codes.ts'
import type { View } from '../store/view.ts'
import { isScoped } from './access/access.ts'
import { isHeldBack } from './cluster-version.ts'
import { isScheduled } from './mode.ts'
import { keepsVolumes } from './mounts/kept-volumes.ts'
import { getLastingHostname } from './mounts/lasting-hostname.ts'
import { findStackName } from './stacks.ts'

/**
 * Two timestamps for a task change, in milliseconds. `now` is the cluster time, which the leader
 * writes into the Raft log. All delays and deadlines use it. `wallMs` is only displayed to users.
 */
export type Stamp = { readonly now: number; readonly wallMs: number }

export type TaskOrigin = {
  /** The slot number, starting at 1. Always 0 in a global service. */
  readonly slot: number
  /**
   * The task's node, for a global service. Empty for a replicated service, because the scheduler
   * picks the node later.
   */
  readonly nodeId: string
  /**
   * The desired state of the new task. A task with the desired state `ready` is prepared, but it
   * does not start until its slot is free.
   */
  readonly desired: 'ready' | 'running'
  /** The newest task that already exists in the slot, if there is one. */
  readonly after?: Task | undefined
  readonly replaces?: Task
  /** The earliest time the task may start, as cluster time in milliseconds. */
  readonly startAfterMs?: number
  /** The number of consecutive restarts in this slot, including the one that creates this task. */
  readonly restartsInRow?: number
  readonly madeByUpdate?: boolean
}

/**
 * Creates a task in the `new` state with the service's current spec. Tasks in one slot always get
 * distinct creation times, so that they can be ordered.
 */
export function newTask(
  service: Service,
  origin: TaskOrigin,
  stamp: Stamp & {
    readonly random: Random
    readonly view: Pick<View, 'clusters' | 'tokens' | 'stackSettings'>
  },
): Task {
  assert((origin.slot === 0) === (origin.nodeId !== ''), 'a task has a slot or a node', {
    service: service.id,
    slot: origin.slot,
  })
  const before = origin.after?.createdClusterMs ?? -1
  const [cluster] = stamp.view.clusters.list()
  const [settings] = stamp.view.stackSettings.by('stack', findStackName(service) ?? '')
  const hasShares = !isHeldBack(stamp.view, 'task-shares')
  return {
    ...emptyTask,
    meta: emptyMeta,
    id: newTaskId(service.id, stamp.random),
    serviceId: service.id,
    slot: origin.slot,
    nodeId: origin.nodeId,
    spec: service.spec?.task,
    specVersion: service.specVersion,
    desiredState: origin.desired,
    status: { ...emptyTaskStatus, state: 'new', timestampMs: stamp.wallMs, message: 'created' },
    serviceAnnotations: service.spec?.annotations,
    endpoint: service.spec?.endpoint,
    startAfterMs: origin.startAfterMs ?? 0,
    createdClusterMs: Math.max(stamp.now, before + 1),
    desiredClusterMs: stamp.now,
    replaces: origin.replaces?.id ?? '',
    restartsInRow: origin.restartsInRow ?? 0,
    madeByUpdate: origin.madeByUpdate ?? false,
    canary: origin.replaces?.canary ?? false,
    scheduled: isScheduled(service),
    keepsVolumes: keepsVolumes(service.spec) && !isHeldBack(stamp.view, 'kept-mounts'),
    share: hasShares ? getShare(stamp.view, service) : '',
    isOfPreview: hasShares && settings?.preview !== undefined,
    hostname: isHeldBack(stamp.view, 'lasting-hostnames')
      ? ''
      : getLastingHostname(service, origin.slot, origin.after ?? origin.replaces),
    healthGraceMs: getHealthGraceMs(service),
    triesPorts: service.isFromCompose,
    jobIteration: origin.replaces?.scheduled
      ? origin.replaces.jobIteration
      : (service.jobStatus?.iteration ?? 0),
    logDriver: service.spec?.task?.logDriver === undefined ? cluster?.spec?.logDriver : undefined,
  }
}

/** Docker Compose never stops an unhealthy container, so its files seldom allow for a long migration. */
function getHealthGraceMs({ isFromCompose, spec }: Service): number {
  return isFromCompose && !spec?.task?.container?.healthcheck?.startPeriodMs ? 5 * MINUTE_MS : 0
}

/** Returns the token with a scope that has chosen what the service runs. Its removal lifts no limit. */
function getShare(view: Pick<View, 'tokens'>, { history }: Service): string {
  const author = history[0]?.authors?.ofWorkload.find(({ tokenId }) => {
    const token = view.tokens.get(tokenId)
    return token === undefined ? tokenId !== '' : isScoped(token)
  })
  return author?.name ?? ''
}

/**
 * Returns a new task id that starts with the last characters of the service id. This keeps a
 * service's tasks close together in the store, which speeds up bulk changes (see
 * docs/contributing/store.md).
 */
export function newTaskId(serviceId: string, random: Random): string {
  const shared = serviceId.slice(-SHARED_LENGTH)
  return shared + newId(random).slice(shared.length)
}

/**
 * The number of characters that `newTaskId` copies from the service id. Clients display only the
 * first 12 characters of an id, which leaves 7 to tell a service's tasks apart.
 */
const SHARED_LENGTH = 5

/** Returns whether the task belongs to an earlier run of its job. */
export function isOfOldIteration(task: Task, service: Service): boolean {
  return task.jobIteration !== (service.jobStatus?.iteration ?? 0)
}

/** Returns whether the task belongs to a job. Such a task is not restarted after it completes. */
export function isJobTask(task: Task): boolean {
  return task.jobIteration > 0
}

/**
 * Returns the task with a new desired state. Desired states only advance, so the new state must not
 * precede the current one. `desiredClusterMs` records when the task was first told to stop. Marking
 * the task for removal later does not change that time.
 */
export function withDesired(task: Task, desired: TaskState, now: number): Task {
  assert(compareTaskState(desired, task.desiredState) >= 0, 'a desired state never goes down', {
    task: task.id,
    from: task.desiredState,
    to: desired,
  })
  if (desired === task.desiredState) return task
  const wasTold = !isWanted(task.desiredState)
  return {
    ...task,
    desiredState: desired,
    desiredClusterMs: wasTold ? task.desiredClusterMs : now,
  }
}

/**
 * Returns whether this observed state can replace the current one. Observed states never go
 * backward.
 */
export function canAdvance(task: Task, state: TaskState): boolean {
  return compareTaskState(state, getState(task)) >= 0
}

/**
 * Returns a copy of the task that has the given status. The new state must not be earlier than the
 * current one. `now` is the cluster time, which the leader stores in the log entries.
 */
export function withStatus(task: Task, status: TaskStatus, now: number): Task {
  assert(canAdvance(task, status.state), 'an observed state never goes down', {
    task: task.id,
    from: getState(task),
    to: status.state,
  })
  const isFirst = (reached: boolean, stamped: number) => reached && stamped === 0
  return {
    ...task,
    status,
    runningClusterMs: isFirst(status.state === 'running', task.runningClusterMs)
      ? now
      : task.runningClusterMs,
    endedClusterMs: isFirst(isTerminal(status.state), task.endedClusterMs)
      ? now
      : task.endedClusterMs,
  }
}

/**
 * Returns a copy of the task with its observed state set to `state`. Managers use this function to
 * change the state without a report from the agent. The container and port details are preserved.
 */
export function withManagerState(
  task: Task,
  state: TaskState,
  said: Stamp & Partial<CodedError> & { readonly message: string },
): Task {
  const status = {
    ...(task.status ?? emptyTaskStatus),
    state,
    timestampMs: said.wallMs,
    message: said.message,
    error: said.error ?? '',
    reason: said.reason,
  }
  return withStatus(task, status, said.now)
}

export type NodeAssignment = {
  readonly nodeId: string
  readonly generic: readonly GenericResource[]
}

/** Assigns a pending task to a node, and returns the result as a copy. */
export function withAssignment(
  task: Task,
  assignment: NodeAssignment,
  said: Stamp & { readonly message: string },
): Task {
  assert(canAdvance(task, 'assigned'), 'only a task that waits is placed', { task: task.id })
  const status = task.status ?? emptyTaskStatus
  return {
    ...task,
    nodeId: assignment.nodeId,
    assignedGeneric: assignment.generic,
    status: {
      ...status,
      state: 'assigned',
      timestampMs: said.wallMs,
      message: said.message,
      error: '',
      reason: undefined,
    },
  }
}

export function getState(task: Task): TaskState {
  return task.status?.state ?? 'new'
}

/**
 * Returns whether the task failed because of the daemon, the host or the container runtime, rather
 * than because of its own program.
 */
export function isInfraFailure(task: Task): boolean {
  return getState(task) === 'failed' && task.status?.unseen === true
}

/**
 * Returns whether the task's failure is blamed on the daemon, the host or the container runtime.
 * Such a failure does not count against an update, and the task is replaced immediately.
 *
 * Returns false for the second such failure in a row, because the task itself might be crashing the
 * daemon. `before` lists the earlier tasks of the same replica.
 */
export function isExcusedFailure(task: Task, before: readonly Task[]): boolean {
  if (!isInfraFailure(task)) return false
  const replaced = before.find(({ id }) => id === task.replaces)
  return replaced?.specVersion !== task.specVersion || replaced.status?.unseen !== true
}

/**
 * Returns whether the task was rejected by the managers' constraint enforcer. Agents can reject
 * tasks too, so the reason is checked as well as the state.
 */
export function wasEnforced(task: Task): boolean {
  return getState(task) === 'rejected' && hasReason(task.status, 'enforced')
}

/**
 * Returns whether the task will never run again: it has ended, or it was told to stop before it was
 * assigned to a node.
 */
export function isDead(task: Task): boolean {
  const state = getState(task)
  return (
    isTerminal(state) || (!isWanted(task.desiredState) && compareTaskState(state, 'assigned') < 0)
  )
}

/** Compares two tasks in one slot by age, for sorting oldest first. */
export function compareAge(left: Task, right: Task): number {
  return left.createdClusterMs - right.createdClusterMs || (left.id < right.id ? -1 : 1)
}
