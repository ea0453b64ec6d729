/**
 * The state machine of one task on this node. Its pure functions compute the next step towards the
 * desired state, and `worker.ts` carries the steps out. States and messages are SwarmKit's. A task
 * is never started twice: the state `starting` is saved to disk before the container starts. If the
 * agent has lost its saved state, it uses the managers' status. A task is stopped and fails if it
 * becomes unhealthy, or if the node has no contact with the managers for longer than its spec
 * allows.
 *
 *   accepted ─► preparing ─► ready ─► starting ─► running ─► complete
 *       │           │          │         │           └─────► failed
 *       │           └► rejected│         └► failed
 *       └───────────┴──────────┴─────────┴───────────┴─────► shutdown   (when no longer wanted)
 */

import {
  endProbe,
  findCheck,
  type HealthMonitor,
  type Now,
  newHealthMonitor,
  type ProbeResult,
  shouldReport,
  toReported,
} from '../engine/runtime/health.ts'
import type { Container, Contents, Exit, PullProgress, Started } from '../engine/runtime/runtime.ts'
import { formatMilliseconds } from '../lib/amount.ts'
import { SECOND_MS } from '../lib/clock.ts'
import type { SwarmError } from '../lib/errors.ts'
import { emptyKnownTask, type KnownTask } from '../proto/gen/agent.ts'
import {
  emptyContainerStatus,
  emptyHealth,
  emptyTask,
  emptyTaskStatus,
  type Health,
  type Task,
  type TaskStatus,
} from '../proto/gen/objects.ts'
import type { Healthcheck } from '../proto/gen/specs.ts'
import type { TaskState } from '../proto/gen/types.ts'
import type { VolumeHome } from '../proto/gen/volumes.ts'
import { compareTaskState, isTerminal, isWanted } from '../proto/task-state.ts'
import { type CodedError, keepReasons, newError, toCodedError } from '../rules/reasons/codes.ts'
import { UNHEALTHY } from '../rules/reasons/quoted-output.ts'
import { SERVES_MS } from '../rules/routes/declared-ports.ts'
import { findLender } from '../rules/stack/shared-network.ts'

export type TaskRecord = {
  /** The latest version of the task received from the managers. */
  readonly task: Task
  /** The task's status as observed by this node. */
  readonly status: TaskStatus
  /** The last known state of the task's container. */
  readonly container: 'none' | Container['state']
  /**
   * Whether the task is no longer assigned to this node. If so, its container and data must be
   * removed.
   */
  readonly isForgotten: boolean
  /**
   * The final state that the task will enter once its container stops. Undefined if the agent is
   * not stopping the container.
   */
  readonly ending: Ending | undefined
  /**
   * The call to the container runtime that is in progress, such as pulling the image. Undefined if
   * there is none.
   */
  readonly operation: RunningOperation | undefined
  /**
   * A container exit that arrived while a runtime call for the task was in progress. The agent
   * defers processing it until the call returns.
   */
  readonly exit: Exit | undefined
  /** The number of consecutive failed attempts at the task's pending operation. */
  readonly failures: number
  /**
   * The time of the first failure in the current series of failed calls to the container runtime,
   * in wall-clock milliseconds.
   */
  readonly failingSinceMs: number
  /**
   * The state of the container's health checks. Undefined if the container has no health check or
   * was not started.
   */
  readonly watch: HealthMonitor | undefined
}

type Ending = Partial<CodedError> & {
  readonly state: 'failed' | 'shutdown'
  readonly error: string
  /**
   * Whether the container exited while the agent was down, or could not start because of a
   * temporary runtime error.
   */
  readonly unseen?: boolean
  /**
   * Whether the agent is stopping the task on its own because it lost contact with the managers.
   */
  readonly isFenced?: boolean
}

type RunningOperation = {
  readonly id: number
  readonly kind: OperationKind
  readonly isCancelled: boolean
}

export type OperationKind = 'prepare' | 'start' | 'stop' | 'remove'

/**
 * One call to the container runtime. `contents` holds the task's secrets and configs, which are
 * needed only to start the container.
 */
export type Operation = {
  readonly kind: OperationKind
  readonly task: Task
  readonly contents?: Contents
  /** The volumes that must be in place before a container is prepared or started. */
  readonly homes?: readonly VolumeHome[]
  /** A starting container joins the network of this task. */
  readonly lenderId?: string
}

export type OperationResult =
  | { readonly kind: 'done' }
  | { readonly kind: 'started'; readonly started: Started }
  | { readonly kind: 'failed'; readonly error: SwarmError }

export type Step =
  | { readonly kind: 'operate'; readonly operation: OperationKind }
  | { readonly kind: 'cancel' }
  /** Store `record` as the agent's new local state for the task. */
  | { readonly kind: 'become'; readonly record: TaskRecord }
  /**
   * Give the container's program time to open its ports (`settling.ts`). Then store `record`, which
   * has the state `running`.
   */
  | { readonly kind: 'settle'; readonly record: TaskRecord }
  /** Remove the task's record, because the task is fully cleaned up on this node. */
  | { readonly kind: 'forget' }

/**
 * Returns the record of a task that was newly assigned to this node. `container` is the task's
 * container if one was found on this node.
 */
export function newRecord(
  task: Task,
  container: Container | undefined,
  wallMs: number,
): TaskRecord {
  const told = task.status ?? emptyTaskStatus
  // If the managers say that the task was started but the agent has no record of it, the agent has
  // lost its saved state. It then adopts the managers' status.
  const status = wasStarted(told.state)
    ? told
    : nextStatus(emptyTaskStatus, { state: 'accepted', wallMs })
  return adopt({ ...NEW_RECORD, task, status }, container, wallMs)
}

/**
 * Restores a task's record from the state saved before a daemon restart. `adopt` then reconciles
 * the record with the actual container.
 */
export function restore(known: KnownTask): TaskRecord {
  const { task, status, forgotten, failing: error, unseen, fenced: isFenced } = known
  return {
    ...NEW_RECORD,
    task: task ?? emptyTask,
    status: status ?? emptyTaskStatus,
    isForgotten: forgotten,
    ending: error === '' ? undefined : { state: 'failed', error, unseen, isFenced },
  }
}

/**
 * Returns the part of a task's record that is saved to disk. `restore` rebuilds the record from it
 * after a daemon restart.
 */
export function toKnown({ task, status, isForgotten: forgotten, ending }: TaskRecord): KnownTask {
  const known: KnownTask = { ...emptyKnownTask, task, status, forgotten }
  if (ending?.state !== 'failed' || isTerminal(status.state)) return known
  const { error: failing, unseen = false, isFenced: fenced = false } = ending
  return { ...known, failing, unseen, fenced }
}

/** Whether `toKnown` is certain to return equal values for both records. */
export function isSavedAlike(a: TaskRecord, b: TaskRecord): boolean {
  if (a === b) return true
  return (
    a.task === b.task &&
    a.status === b.status &&
    a.isForgotten === b.isForgotten &&
    a.ending === b.ending
  )
}

const NEW_RECORD: Omit<TaskRecord, 'task' | 'status'> = {
  container: 'none',
  isForgotten: false,
  ending: undefined,
  operation: undefined,
  exit: undefined,
  failures: 0,
  failingSinceMs: 0,
  watch: undefined,
}

/**
 * How long the agent keeps trying to prepare a task that a rolling update created, in milliseconds.
 * After that, it rejects the task, so that the update does not wait forever.
 */
const PREPARE_MAX_MS = 30 * SECOND_MS

/** Returns the task's next step, or undefined if there is nothing to do until the next event. */
export function planStep(record: TaskRecord, wallMs: number): Step | undefined {
  const { state } = record.status
  const desired = record.task.desiredState
  const isUnwanted = record.isForgotten || !isWanted(desired)
  if (record.operation !== undefined) {
    const { kind, isCancelled } = record.operation
    return isUnwanted && kind === 'prepare' && !isCancelled ? { kind: 'cancel' } : undefined
  }
  if (record.ending !== undefined) return { kind: 'operate', operation: 'stop' }
  if (isTerminal(state)) return planAfterEnd(record)
  if (isUnwanted) return planShutdown(record, wallMs)
  switch (state) {
    case 'preparing':
      return { kind: 'operate', operation: 'prepare' }
    case 'ready':
      return compareTaskState(desired, 'running') < 0
        ? undefined
        : { kind: 'become', record: transition(record, { state: 'starting', wallMs }) }
    case 'starting':
      if (record.container !== 'running') return { kind: 'operate', operation: 'start' }
      // A task with a health check counts as running only after its first successful check.
      return record.watch === undefined
        ? { kind: 'settle', record: transition(record, { state: 'running', wallMs }) }
        : undefined
    case 'running':
      return undefined
    default:
      return { kind: 'become', record: transition(record, { state: 'preparing', wallMs }) }
  }
}

/**
 * Whether the agent can ignore this task until an event affects it. That is the case if the task is
 * running, should keep running, and needs no timer. A task needs a timer if it has a health check
 * or a disconnect timeout. That timeout stops the task if the managers are unreachable for too
 * long. A task that uses the network of another one must notice its end.
 */
export function isSteady(record: TaskRecord): boolean {
  const { task, status, operation, ending, isForgotten, watch } = record
  const isBusy = operation !== undefined || ending !== undefined || watch !== undefined
  const isMeantToRun = !isForgotten && isWanted(task.desiredState) && getStopAfterMs(task) === 0
  const isBorrower = findLender(task.spec) !== undefined
  return status.state === 'running' && isMeantToRun && !isBusy && !isBorrower
}

/** Whether the task should run but its container has not been started yet. */
export function needsStart(record: TaskRecord): boolean {
  const { task, status, container, operation, isForgotten } = record
  const isBegun = container === 'running' || operation?.kind === 'start'
  const isBefore = compareTaskState(status.state, 'starting') <= 0
  return isBefore && !isBegun && !isForgotten && isWanted(task.desiredState)
}

/**
 * Whether the task's disconnect timeout has expired. The task's spec can limit how long it runs
 * while the agent has no contact with the managers.
 */
export function isCutOff({ task }: TaskRecord, contactAgeMs: number): boolean {
  const stopAfterMs = getStopAfterMs(task)
  return stopAfterMs > 0 && contactAgeMs >= stopAfterMs
}

/**
 * Returns how long the task may run without contact with the managers, in milliseconds. 0 means no
 * limit.
 */
export function getStopAfterMs(task: Task): number {
  return task.spec?.disconnect?.stopAfterMs ?? 0
}

/** Whether the task is being stopped because the agent has lost contact with the managers. */
export function isFencing({ ending }: TaskRecord): boolean {
  return ending?.isFenced === true
}

/**
 * Returns the next step in stopping a task that has run too long without manager contact (see
 * `isCutOff`). Returns undefined if there is nothing to stop, or during a runtime call for the
 * task.
 */
export function planFence(record: TaskRecord, wallMs: number): Step | undefined {
  if (record.operation !== undefined) return undefined
  if (record.ending !== undefined) return { kind: 'operate', operation: 'stop' }
  const { state } = record.status
  if (isTerminal(state))
    return record.container === 'running' ? { kind: 'operate', operation: 'stop' } : undefined
  if (!wasStarted(state)) return undefined
  if (record.isForgotten || !isWanted(record.task.desiredState)) return planShutdown(record, wallMs)
  return { kind: 'become', record: asFencing(record) }
}

/**
 * Like `planFence`, for the shutdown of the host. A task that has not started ends too, because the
 * managers would otherwise wait for its fence.
 */
export function planHostFence(record: TaskRecord, wallMs: number): Step | undefined {
  const { task, status, operation, ending, isForgotten } = record
  if (ending !== undefined || isTerminal(status.state)) return planFence(record, wallMs)
  if (operation?.kind === 'start') return undefined
  if (isForgotten || !isWanted(task.desiredState)) return planShutdown(record, wallMs)
  const end: Ending = { state: 'failed', error: 'task: its host was shut down', isFenced: true }
  if (wasStarted(status.state)) return { kind: 'become', record: { ...record, ending: end } }
  return { kind: 'become', record: transition(record, { ...end, wallMs }) }
}

function asFencing(record: TaskRecord): TaskRecord {
  const error = `task: no manager was reached for ${formatMilliseconds(getStopAfterMs(record.task))}`
  return { ...record, ending: { state: 'failed', error, isFenced: true } }
}

/**
 * Returns the next step for a task in a final state. Its container is kept until the managers
 * remove the task from this node, so that users can read its logs.
 */
function planAfterEnd(record: TaskRecord): Step | undefined {
  // The managers can move a task to a final state, such as orphaned, while its container is still
  // running. In that case, stop the container.
  if (record.container === 'running') return { kind: 'operate', operation: 'stop' }
  if (!record.isForgotten) return undefined
  return record.container === 'none' ? { kind: 'forget' } : { kind: 'operate', operation: 'remove' }
}

function planShutdown(record: TaskRecord, wallMs: number): Step {
  return wasStarted(record.status.state)
    ? { kind: 'become', record: { ...record, ending: { state: 'shutdown', error: '' } } }
    : { kind: 'become', record: transition(record, { state: 'shutdown', wallMs }) }
}

/** Records that an operation (a call to the container runtime) was started for the task. */
export function begin(record: TaskRecord, id: number, kind: OperationKind): TaskRecord {
  const operation = { id, kind, isCancelled: false }
  // Preparing a task can create its container and then fail. The agent cleans up only containers
  // that it has recorded, so record this one as `created` in advance.
  return kind === 'prepare'
    ? { ...record, operation, container: 'created' }
    : { ...record, operation }
}

/**
 * Rejects a task before its container starts, and returns the new record. Returns undefined, and
 * does not reject the task, in these cases:
 * - An operation is in progress.
 * - The container has already started.
 * - The task is no longer supposed to run.
 */
export function refuse(record: TaskRecord, error: string, wallMs: number): TaskRecord | undefined {
  const { task, status, container, operation, ending, isForgotten } = record
  // A task in the state `starting` can still be rejected if its container has been created but not
  // started.
  const isPrepared = status.state === 'starting' && container === 'created'
  const isNew = container === 'none' && !wasStarted(status.state)
  if (operation !== undefined || ending !== undefined || !(isNew || isPrepared)) return undefined
  if (isForgotten || !isWanted(task.desiredState)) return undefined
  return transition(record, { state: 'rejected', error, wallMs })
}

export function cancel(record: TaskRecord): TaskRecord {
  const { operation } = record
  return operation === undefined
    ? record
    : { ...record, operation: { ...operation, isCancelled: true } }
}

/** Records that the task is no longer assigned to this node. */
export function forget(record: TaskRecord): TaskRecord {
  return { ...record, isForgotten: true, failures: 0 }
}

/**
 * Applies a successful container runtime call (prepare, start, stop or remove) to the task's state.
 * Returns the updated state.
 */
export function succeed(
  record: TaskRecord,
  started: Started | undefined,
  wallMs: number,
): TaskRecord {
  const idle: TaskRecord = { ...record, operation: undefined, failures: 0 }
  const kind = record.operation?.kind
  switch (kind) {
    case 'prepare':
      return transition({ ...idle, container: 'created' }, { state: 'ready', wallMs })
    case 'start':
      return settleExit(afterStart(idle, started, wallMs), wallMs)
    case 'stop':
      return afterStop({ ...idle, container: 'exited' }, wallMs)
    case 'remove':
      return { ...idle, container: 'none' }
    case undefined:
      return idle
    default:
      return kind satisfies never
  }
}

/**
 * Returns the task's new record after its current operation fails. If the error is transient, the
 * operation is retried after a delay.
 */
export function fail(record: TaskRecord, error: SwarmError, wallMs: number): TaskRecord {
  const failingSinceMs = record.failures === 0 ? wallMs : record.failingSinceMs
  const failures = record.failures + 1
  const idle: TaskRecord = { ...record, operation: undefined, failures, failingSinceMs }
  const kind = record.operation?.kind
  switch (kind) {
    case 'prepare': {
      // The operation was cancelled, because the task should no longer run. This does not count as
      // a failure.
      if (idle.isForgotten || !isWanted(idle.task.desiredState)) return { ...idle, failures: 0 }
      // Stop retrying if a rolling update created this task and its preparation (image pull,
      // container creation) has been failing for too long. The update waits for the task, and would
      // otherwise be stuck forever.
      const isInVain = idle.task.madeByUpdate && wallMs - failingSinceMs >= PREPARE_MAX_MS
      if (!error.retriable || isInVain)
        return transition(idle, { state: 'rejected', ...toCodedError(error), wallMs })
      return idle.status.error === error.message
        ? idle
        : transition(idle, { state: 'preparing', ...toCodedError(error), wallMs })
    }
    case 'start':
      // The start call failed, but the container might be running. Stop it before reporting the
      // failure.
      //
      // If the error is retriable, the start failed because of the container runtime, not the task.
      // In that case, ask the managers to replace the task immediately (flag `unseen`).
      return {
        ...idle,
        failures: 0,
        container: 'running',
        ending: { state: 'failed', ...toCodedError(error), unseen: error.retriable },
      }
    case 'stop':
    case 'remove':
    case undefined:
      return idle
    default:
      return kind satisfies never
  }
}

/**
 * Updates the status message with the image pull's progress. The message changes only in steps of
 * 10%, because the managers write every report to the Raft log.
 */
export function observePull(record: TaskRecord, { bytes, totalBytes }: PullProgress): TaskRecord {
  const { operation, status } = record
  if (operation?.kind !== 'prepare' || operation.isCancelled || totalBytes === 0) return record
  const percent = Math.floor((bytes * 10) / totalBytes) * 10
  const message = `${MESSAGES.preparing}: ${percent} % of ${Math.ceil(totalBytes / 1e6)} MB pulled`
  return message === status.message ? record : { ...record, status: { ...status, message } }
}

export function observeExit(record: TaskRecord, exit: Exit, wallMs: number): TaskRecord {
  const ended: TaskRecord = { ...record, exit, container: 'exited' }
  // The container has exited. If a call to the container runtime is in progress, the task's status
  // is updated only after that call returns. The call's result can affect the task's final state.
  return record.operation === undefined ? settleExit(ended, wallMs) : ended
}

/**
 * Reconciles a task's record with the container found after an agent restart, and returns the
 * updated record. `container` is undefined if none was found.
 */
export function adopt(
  record: TaskRecord,
  container: Container | undefined,
  wallMs: number,
): TaskRecord {
  const found: TaskRecord = { ...record, container: container?.state ?? 'none' }
  if (isTerminal(record.status.state)) return found
  if (container?.state === 'running')
    return isFailing(record) ? found : failIfUnhealthy(afterStart(found, container, wallMs))
  if (container?.state === 'exited') {
    const exit = container.exit ?? lostExit(record.task.id, wallMs)
    const started = afterStart(found, container, wallMs)
    return settleExit({ ...started, container: 'exited', exit }, wallMs)
  }
  if (wasStarted(record.status.state) || isFailing(record)) return failUnseen(found, wallMs)
  if (record.status.state !== 'ready' || container !== undefined) return found
  // The prepared container no longer exists, so the task is prepared again.
  return transition(found, { state: 'preparing', wallMs })
}

/**
 * Whether to run the container's health check. Checks run only while the container is running and
 * is supposed to keep running.
 */
export function shouldProbe(record: TaskRecord): boolean {
  return (
    record.watch !== undefined &&
    record.container === 'running' &&
    record.operation === undefined &&
    record.ending === undefined &&
    !isTerminal(record.status.state) &&
    !record.isForgotten &&
    isWanted(record.task.desiredState)
  )
}

export function observeProbe(record: TaskRecord, result: ProbeResult, now: Now): TaskRecord {
  if (record.watch === undefined) return record
  const watch = endProbe(record.watch, result, now)
  const seen: TaskRecord = { ...record, watch }
  if (!shouldReport(record.watch.health, watch.health)) return seen
  const told = { ...seen, status: { ...seen.status, health: toReported(watch.health) } }
  const isUp = watch.health.state === 'healthy' && told.status.state === 'starting'
  return failIfUnhealthy(isUp ? transition(told, { state: 'running', wallMs: now.wallMs }) : told)
}

/**
 * If the container is unhealthy, sets the record's `ending` to `failed`. The agent will then stop
 * the container and report the task as failed. Otherwise returns the record unchanged.
 */
function failIfUnhealthy(record: TaskRecord): TaskRecord {
  return isUnhealthy(record) ? { ...record, ending: { state: 'failed', error: '' } } : record
}

function isUnhealthy({ status }: TaskRecord): boolean {
  return status.health?.state === 'unhealthy'
}

/**
 * Whether the task has failed, but the failure is not reported yet because its container must be
 * stopped first.
 */
function isFailing({ ending }: TaskRecord): boolean {
  return ending?.state === 'failed'
}

/** Returns the task's record, updated with a newer version of the task from the managers. */
export function reassign(record: TaskRecord, task: Task, wallMs: number): TaskRecord {
  const told = task.status ?? emptyTaskStatus
  const isTurned = record.task.desiredState !== task.desiredState
  const assigned: TaskRecord = {
    ...record,
    task,
    isForgotten: false,
    ending: canCancelShutdown(record, task) ? undefined : record.ending,
    failures: isTurned ? 0 : record.failures,
  }
  if (isTerminal(record.status.state)) return assigned
  // If the managers have already moved the task to a final state, the agent adopts that state.
  if (isTerminal(told.state)) return { ...assigned, status: told }
  // If the managers say that the task was started but the agent has no record of the start, the
  // agent's saved state is outdated.
  const isStartForgotten = wasStarted(told.state) && !wasStarted(record.status.state)
  return isStartForgotten ? failUnseen(assigned, wallMs) : assigned
}

/**
 * Whether to cancel the task's pending shutdown because the managers want the task to run again.
 * This can happen if the managers lose their latest changes, such as their decision to stop the
 * task. It is too late once the agent has begun to stop the container.
 */
function canCancelShutdown({ ending, operation, container }: TaskRecord, task: Task): boolean {
  const isUntouched = operation === undefined && container === 'running'
  return ending?.state === 'shutdown' && isUntouched && isWanted(task.desiredState)
}

/**
 * Fails a task that was started earlier but has no running container now. The agent does not
 * restart the container, because a task is never started twice.
 */
function failUnseen(record: TaskRecord, wallMs: number): TaskRecord {
  if (record.container === 'none') {
    const gone: Ending = { state: 'failed', error: 'task: its container is gone', unseen: true }
    return transition({ ...record, ending: undefined }, { ...(record.ending ?? gone), wallMs })
  }
  // The start was interrupted, so the container might still come up. Stop it before failing the
  // task.
  const error = 'task: its start was interrupted'
  return { ...record, ending: record.ending ?? { state: 'failed', error, unseen: true } }
}

/**
 * Returns true for `starting` and all later states. In these states, the task's container might
 * already have been started.
 */
export function wasStarted(state: TaskState): boolean {
  return compareTaskState(state, 'starting') >= 0
}

/**
 * Whether the task's status shows that its container has run. If so, the agent has already recorded
 * the start on disk, and will not start the container again after a crash.
 */
export function hasRun({ status }: TaskRecord): boolean {
  return status.container !== undefined || status.state === 'failed' || status.state === 'complete'
}

/**
 * Returns true if the agent must write this change of a task to disk before it acts on the change
 * or reports it.
 */
export function mustBeDurable(before: TaskRecord, after: TaskRecord): boolean {
  return (
    before.task !== after.task ||
    before.isForgotten !== after.isForgotten ||
    // Save a task's failure before stopping its container. Otherwise a restarted daemon could find
    // a stopped container with exit code 0 and conclude that the task succeeded.
    (!isFailing(before) && isFailing(after)) ||
    (before.status.state !== after.status.state &&
      (after.status.state === 'starting' || isTerminal(after.status.state)))
  )
}

function afterStart(record: TaskRecord, started: Started | undefined, wallMs: number): TaskRecord {
  const check = findCheck(record.task.spec?.container?.healthcheck, started?.imageCheck)
  const found: TaskRecord = {
    ...record,
    container: record.exit === undefined ? 'running' : 'exited',
  }
  const running =
    check === undefined ? asRunning(found, wallMs) : withHealthMonitor(found, check, wallMs)
  if (started === undefined || isTerminal(record.status.state)) return running
  const { containerId, pid, hostPorts, networks = [], exposedPorts = [] } = started
  // A container adopted after a daemon restart keeps its original start time.
  const startedMs = record.status.container?.startedMs || wallMs
  const imageVolumes = started.imageVolumes ?? []
  const container = { containerId, pid, exitCode: 0, startedMs, exposedPorts, imageVolumes }
  return { ...running, status: { ...running.status, container, hostPorts, networks } }
}

/**
 * Marks a task as `running` after its container has started. Used only for tasks without a health
 * check.
 *
 * A task that is attached to a network, or whose predecessor listened, is left in `starting`. This
 * lets its program open its ports before it gets connections (`settling.ts`).
 */
function asRunning(record: TaskRecord, wallMs: number): TaskRecord {
  const { state } = record.status
  const mustSettle =
    isOnNetworks(record) || (record.task.succession?.listeningPorts.length ?? 0) > 0
  if (state === 'running' || (state === 'starting' && mustSettle)) return record
  return transition(record, { state: 'running', wallMs })
}

function isOnNetworks({ task }: TaskRecord): boolean {
  return task.networks.length > 0
}

/**
 * Whether the task must keep running for a while before it is stopped, so that its connections can
 * drain. The managers have removed the task from load balancing. However, each node keeps sending
 * connections to the task until that node has applied the change.
 */
export function mustDrain(record: TaskRecord): boolean {
  const { container, ending, status } = record
  const isAsked = ending?.state === 'shutdown'
  return isAsked && container === 'running' && status.state === 'running' && isOnNetworks(record)
}

/**
 * Begins health checking for a task whose container has started, and returns the task's updated
 * state. The task stays `starting` until it is healthy. After a daemon restart, the task keeps its
 * earlier health check results.
 */
function withHealthMonitor(record: TaskRecord, check: Healthcheck, wallMs: number): TaskRecord {
  const { state, container, health: told = emptyHealth } = record.status
  const health: Health =
    state === 'running' && told.state === 'starting' ? { ...told, state: 'healthy' } : told
  const watched = { ...record, watch: newHealthMonitor(check, health, record.task.healthGraceMs) }
  if (state === 'running') return watched
  // The health check's start period begins at the container's start time. If that time is unknown,
  // the period begins now.
  const since = container === undefined ? wallMs : record.status.timestampMs
  return transition(watched, { state: 'starting', wallMs: since })
}

function afterStop(record: TaskRecord, wallMs: number): TaskRecord {
  const { ending, exit } = record
  const stopped: TaskRecord = { ...record, ending: undefined, exit: undefined }
  if (ending === undefined) return stopped
  const isOwnFault = ending.state === 'failed' && ending.isFenced !== true && isUnhealthy(record)
  const said = isOwnFault ? unhealthy(exit, record) : ending
  return transition(withExitCode(stopped, exit), { ...ending, ...said, wallMs })
}

/**
 * Moves the task to its final state if its container has exited. Call this only when no operation
 * is in progress.
 */
function settleExit(record: TaskRecord, wallMs: number): TaskRecord {
  const { exit } = record
  if (exit === undefined) return record
  if (exit.isFenced && record.ending === undefined) return settleExit(asFencing(record), wallMs)
  const ended: TaskRecord = { ...record, container: 'exited', ending: undefined, exit: undefined }
  const failing = record.ending?.state === 'failed' ? record.ending : undefined
  const found = failing ? { error: failing.error, reason: failing.reason } : errorOf(exit, record)
  const said = isUnhealthy(record) && !isFencing(record) ? unhealthy(exit, record) : found
  const isUnwanted = record.isForgotten || !isWanted(record.task.desiredState)
  const state = isUnwanted ? 'shutdown' : said.error === '' ? 'complete' : 'failed'
  return transition(withExitCode(ended, exit), {
    state,
    ...(isUnwanted ? newError('') : said),
    wallMs,
    // If `exit` has an error message instead of an exit code, the agent did not observe the exit.
    // This happens when the daemon, the host or the container runtime fails.
    unseen: (failing?.unseen ?? exit.error !== '') && !isUnwanted,
    isFenced: failing?.isFenced === true && !isUnwanted,
  })
}

function withExitCode(record: TaskRecord, exit: Exit | undefined): TaskRecord {
  if (exit === undefined || isTerminal(record.status.state)) return record
  const container = {
    ...(record.status.container ?? emptyContainerStatus),
    exitCode: exit.exitCode,
  }
  return { ...record, status: { ...record.status, container } }
}

/**
 * Returns why a container failed, using Docker Swarm's wording. The error is empty if it did not
 * fail.
 */
function errorOf(exit: Exit, record: TaskRecord): CodedError {
  const { exitCode, oomKilled, error } = exit
  const { task } = record
  if (error !== '') return newError(`task: ${error}`)
  // A program can succeed although the kernel killed one of its child processes.
  if (oomKilled && exitCode !== 0) {
    const limitBytes = task.spec?.resources?.limits?.memoryBytes ?? 0
    const limit = limitBytes > 0 ? `, limit ${formatMebibytes(limitBytes)}` : ''
    return newError(`task: non-zero exit (${exitCode}): OOM killed${limit}`, [
      'non-zero-exit',
      'out-of-memory',
    ])
  }
  if (exitCode !== 0) return newError(`task: non-zero exit (${exitCode})`, ['non-zero-exit'])
  return newError(isLostServer(exit, record) ? 'task: the server has ended with code 0' : '')
}

function isLostServer({ atMs }: Exit, { task, status }: TaskRecord): boolean {
  const { condition, restartsServers } = task.spec?.restart ?? {}
  const hasServed =
    status.state === 'running' &&
    Boolean(status.activity?.listeningPorts.length) &&
    atMs - status.timestampMs >= SERVES_MS
  return condition === 'on-failure' && restartsServers === true && hasServed
}

function formatMebibytes(bytes: number): string {
  return `${Number((bytes / 1_048_576).toFixed(1))} MiB`
}

/**
 * Returns Docker Swarm's error message for an unhealthy container, with the output of the last
 * check. The agent stopped the container, so even exit code 0 counts as a failure.
 */
function unhealthy(exit: Exit | undefined, record: TaskRecord): CodedError {
  const lastCheck = (record.watch?.health ?? record.status.health)?.results.at(-1)
  const output = (lastCheck?.output ?? '').replace(/\s+/g, ' ').trim()
  const shown = output.length > CHECK_LENGTH_MAX ? `…${output.slice(-CHECK_LENGTH_MAX)}` : output
  const cause = `dockerexec: ${UNHEALTHY}${shown === '' ? '' : `: ${shown}`}`
  const ended = exit === undefined ? newError('') : errorOf(exit, record)
  const codes = keepReasons(ended, ['non-zero-exit', 'out-of-memory'])
  return newError(ended.error === '' ? cause : `${ended.error}: ${cause}`, [...codes, 'unhealthy'])
}

/**
 * The maximum length of a health check's output in an error message, in characters. The end of the
 * output is kept, because it is the most useful part.
 */
const CHECK_LENGTH_MAX = 200

function lostExit(taskId: string, atMs: number): Exit {
  return { taskId, exitCode: 0, oomKilled: false, error: 'its exit code is unknown', atMs }
}

/**
 * Docker Swarm's status message for each task state. A task keeps its previous message in states
 * that are not listed here.
 */
const MESSAGES: Readonly<Partial<Record<TaskState, string>>> = {
  accepted: 'accepted',
  preparing: 'preparing',
  ready: 'prepared',
  starting: 'starting',
  running: 'started',
  complete: 'finished',
  shutdown: 'shutdown',
}

type Transition = Partial<CodedError> & {
  readonly state: TaskState
  readonly unseen?: boolean
  readonly isFenced?: boolean
  readonly wallMs: number
}

function transition(record: TaskRecord, to: Transition): TaskRecord {
  if (isTerminal(record.status.state)) return record
  return { ...record, status: nextStatus(record.status, to) }
}

function nextStatus(
  status: TaskStatus,
  { state, error, reason, unseen, isFenced, wallMs }: Transition,
): TaskStatus {
  return {
    ...status,
    state,
    timestampMs: wallMs,
    message: MESSAGES[state] ?? status.message,
    error: error ?? '',
    reason,
    unseen: unseen ?? false,
    fenced: isFenced ?? false,
  }
}
