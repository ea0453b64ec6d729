/**
 * The update reconciler replaces outdated tasks, in at most `parallelism` slots (replicas) at a
 * time. A slot counts against this limit until its new task has started and `delay` has passed. The
 * progress is kept in the store, so a new leader can resume.
 *
 * This file only creates the new tasks. `restart.ts` starts them and replaces failed ones.
 * `update-failures.ts` decides whether there are too many failures. An update can be blocked by
 * unavailable replicas (`update-stall.ts`) or by other services (`update-dependencies.ts`).
 *
 * A rollback is an update to the previous spec, using that spec's rollback config. A failed
 * rollback is not rolled back again. A paused update changes no tasks, and neither does one
 * whose canary runs (`canary.ts`).
 */

import { isEqual } from '../../lib/equal.ts'
import {
  emptyUpdateStatus,
  type Node,
  type Service,
  type Task,
  type UpdateStatus,
} from '../../proto/gen/objects.ts'
import type { UpdateConfig } from '../../proto/gen/specs.ts'
import {
  type CodedMessage,
  hasReason,
  keepReasons,
  newMessage,
  type ReasonCode,
} from '../../rules/reasons/codes.ts'
import { undoUpdate } from '../model/history/undo.ts'
import { isJob } from '../model/mode.ts'
import { isTaskDirty, newDirtyTest } from '../model/outdated-task.ts'
import { describeCanary, findCanaryEnd } from '../model/routes/canary.ts'
import { isHeldBack, isWaiting } from '../model/start-order.ts'
import { getState } from '../model/task.ts'
import {
  findCurrentStatus,
  getUpdateConfig,
  isPaused,
  isRollback,
  isUnderWay,
} from '../model/update-status.ts'
import type { Change } from '../store/change.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { isolate } from '../store/runner.ts'
import { countDisruptionsLeft } from './disruption.ts'
import { mayStart } from './global.ts'
import { Handovers, needsHandover } from './handover.ts'
import { type KeyOutcome, NOTHING, newReconciler, serviceOfKey } from './reconciler.ts'
import type { SlotWork } from './slot-work.ts'
import { endTasks, isFilled, listSlots } from './slots.ts'
import { listAffected } from './start-order.ts'
import { earlier } from './timers.ts'
import { assessCaution } from './update-caution.ts'
import { chooseSlots, getSettledMs, listUnused } from './update-choice.ts'
import { assessWait, isWaitOver } from './update-dependencies.ts'
import {
  assessFailureBudget,
  countFailures,
  type EarlyEnd,
  findRepeatedFailure,
  getMonitorMs,
  type Update,
} from './update-failures.ts'
import { assessSlot, replaceInSlot } from './update-slot.ts'
import { findStall, findStuckStop } from './update-stall.ts'

/**
 * The in-memory state of the update reconciler. It is not replicated, so a new leader rebuilds it
 * in its first run.
 */
type Memory = {
  /** The ids of the services whose updates are waiting for other services. */
  readonly waiting: Set<string>
  readonly handovers: Handovers
}

export function newUpdateReconciler(): Reconcile {
  const memory: Memory = { waiting: new Set(), handovers: new Handovers() }
  return newReconciler({
    listTouched: (round) => {
      if (round.changed.all) memory.waiting.clear()
      memory.handovers.begin()
      return [...listTouched(round), ...listAffected(round, memory.waiting)]
    },
    reconcileKey: (round, serviceId) => reconcileKey(round, serviceId, memory),
    subjectOf: serviceOfKey,
    keysPerRound: 10,
  })
}

/**
 * Returns the ids of the services whose updates may need attention. A service is included in any of
 * these cases:
 * - The service has changed.
 * - The service is being updated, and one of its tasks has changed.
 * - One of its outdated tasks has changed.
 * - A replacement that an update has left waiting has changed, for example because it has found room.
 *
 * A change to a task's node counts as a change to the task.
 */
function listTouched({ view, changed }: Round): Iterable<string> {
  if (changed.all) return [...view.services.list()].map((service) => service.id)
  const ids = new Set(changed.ids.services)
  const touch = (task: Task | undefined): void => {
    const service = task && !ids.has(task.serviceId) && view.services.get(task.serviceId)
    if (!service) return
    const node = view.nodes.get(task.nodeId)
    const isDirty = (): boolean => isTaskDirty(task, service, node)
    const isLeft = task.madeByUpdate && task.desiredState === 'ready'
    if (isUnderWay(service.updateStatus) || isLeft || isolate('services', service.id, isDirty))
      ids.add(service.id)
  }
  for (const id of changed.ids.tasks) touch(view.tasks.get(id))
  for (const id of changed.ids.nodes) for (const task of view.tasks.by('node', id)) touch(task)
  return ids
}

function reconcileKey(round: Round, serviceId: string, { waiting, handovers }: Memory): KeyOutcome {
  waiting.delete(serviceId)
  const service = round.view.services.get(serviceId)
  // Jobs are not updated slot by slot. A changed job is rerun from scratch.
  if (service === undefined || isJob(service)) return NOTHING
  if (isWaitOver(service)) return { changes: [updateService(service, undefined)] }
  const status = findCurrentStatus(service)
  if (isPaused(status)) return NOTHING
  // A completed rollback is never resumed. If tasks become outdated afterward, a new update begins.
  const isGoing = status !== undefined && isUnderWay(status)
  const running = isGoing ? status : beginStatus(round, service)
  const config = getUpdateConfig(round.view, { ...service, updateStatus: running })
  const update = { service, status: running, config, works: assessSlots(round, service, config) }
  if (isWaiting(service)) {
    waiting.add(serviceId)
    return reconcileWaiting(round, update)
  }
  if (service.canary !== undefined)
    return {
      changes: statusChanges(service, {
        ...running,
        ...newMessage(describeCanary(service.canary)),
      }),
    }
  const stuck = isGoing ? findStuckStop(round, update) : undefined
  if (stuck !== undefined && stuck.atMs <= round.now)
    return abortUpdate(round, update, { status: running, cause: `because ${stuck.reason}` })
  const look = update.works.every(isUpToDate)
    ? reconcileUpToDate(round, update, isGoing)
    : reconcileOutdated(round, update, handovers)
  return { ...look, nextMs: earlier(look.nextMs, stuck?.atMs) }
}

/**
 * Handles a service with no tasks left to replace. If an update is in progress (`isGoing`), checks
 * whether it is complete. Also stops any surplus tasks.
 */
function reconcileUpToDate(round: Round, update: Update, isGoing: boolean): KeyOutcome {
  const look = isGoing ? reconcileCompletion(round, update) : forgetStale(update.service)
  return { ...look, changes: [...look.changes, ...endSurplus(update, round.now)] }
}

/**
 * Handles an update while the service's dependencies are unmet. Running tasks are left alone.
 * Outdated tasks that are waiting for the dependencies are swapped for new tasks, which wait too.
 */
function reconcileWaiting(round: Round, update: Update): KeyOutcome {
  const { service, status, works } = update
  const idle = works.filter(
    ({ kind, old, isOldUp }) =>
      service.canary === undefined &&
      kind === 'due' &&
      !isOldUp &&
      old.length > 0 &&
      old.every((task) => isHeldBack(service, task)),
  )
  const changes = idle.flatMap((work) => replaceInSlot(work, { round, service }))
  // The timeout for unmet dependencies applies only to updates. A service that has never started
  // waits for its dependencies without a time limit.
  if (changes.length > 0 || service.startedSpecVersion === 0) return { changes }
  // A rollback waits only for a checkpoint. The end of a noted wait would make it an ordinary update.
  if (isRollback(status)) return NOTHING
  const wait = assessWait(round, service, status)
  if (wait.kind === 'failed')
    return abortUpdate(round, update, { status, cause: wait.cause, codes: ['awaits-dependencies'] })
  const nextMs = wait.kind === 'waiting' ? wait.untilMs : undefined
  return { changes: statusChanges(service, wait.status), nextMs }
}

/**
 * Returns whether the update is done with this slot, because the task is up to date or cannot be
 * replaced.
 */
function isUpToDate({ kind, old }: SlotWork): boolean {
  return kind === 'left' || (kind === 'current' && old.length === 0)
}

function endSurplus({ works }: Update, now: number): readonly Change[] {
  return endTasks(
    works.flatMap(({ surplus }) => surplus),
    'shutdown',
    now,
  )
}

/**
 * Removes an update status that is left over from an earlier spec of the service. Called when no
 * task is outdated.
 */
function forgetStale(service: Service): KeyOutcome {
  if (service.updateStatus === undefined || findCurrentStatus(service)) return NOTHING
  return { changes: [updateService(service, undefined)] }
}

function beginStatus(round: Round, service: Service): UpdateStatus {
  const ended = findCurrentStatus(service)
  const followsRollback = isRollback(ended) || ended?.followsRollback === true
  return {
    ...emptyUpdateStatus,
    followsRollback,
    state: 'updating',
    startedMs: round.wallMs,
    startedClusterMs: round.now,
    targetSpecVersion: service.specVersion,
    ...newMessage('update in progress', ['plain']),
  }
}

/**
 * Determines each slot's state in the update. A global service is not updated on nodes that accept
 * no new tasks, such as paused nodes, so those slots count as up to date.
 */
function assessSlots(round: Round, service: Service, config: UpdateConfig): readonly SlotWork[] {
  const findNode = (id: string): Node | undefined => round.view.nodes.get(id)
  const context = { round, service, config, isDirty: newDirtyTest(service, findNode) }
  return listSlots(round.view, service)
    .filter((slot) => isFilled(slot.tasks, round.now))
    .map((slot) => {
      const work = assessSlot(slot, context)
      const mayBegin = slot.number > 0 || mayStart(service, findNode(slot.nodeId))
      return work.kind !== 'due' || mayBegin ? work : { ...work, kind: 'current', old: [] }
    })
}

/**
 * Replaces as many outdated tasks as these limits allow:
 * - the update's parallelism
 * - the service's limit on unavailable replicas
 * - `maxFailureRatio`, which limits the share of unavailable replicas once a task has failed
 * - the protection of the last good tasks after a failed update
 */
function reconcileOutdated(round: Round, update: Update, handovers: Handovers): KeyOutcome {
  const { service, config, works } = update
  const { status, end } = countFailures({ ...update.status, convergedClusterMs: 0 }, update)
  if (end !== undefined) return abortForTask(round, update, end)
  const budget = countDisruptionsLeft(round, service)
  const room = assessFailureBudget(round.now, { ...update, status })
  if (room.culprit !== undefined)
    return abortForTask(round, update, { status, taskId: room.culprit.id })
  const caution = assessCaution(round.now, { ...update, status })
  if (caution.culprit !== undefined) {
    const taskId = caution.culprit.id
    return abortForTask(round, update, { status: { ...status, failedTaskIds: [taskId] }, taskId })
  }
  const open = works.filter((work) => !caution.spared.has(work))
  const chosen = chooseSlots(open, { config, now: round.now, budget, room })
  const isStuck = chosen.length === 0 && budget <= 0 && config.failureAction !== 'continue'
  const culprit = isStuck ? findRepeatedFailure(works, service) : undefined
  if (culprit !== undefined) return abortForTask(round, update, { status, taskId: culprit.id })
  const isLimited = chosen.length === 0 && Math.min(budget, room.left) <= 0
  const stall = isLimited ? findStall(round, update) : undefined
  if (stall !== undefined && stall.atMs <= round.now) {
    const limit = budget <= 0 ? 'the disruption budget' : 'its failure ratio'
    return abortUpdate(round, update, { status, cause: `due to ${limit}: ${stall.reason}` })
  }
  const steps = chosen.map((work) =>
    needsHandover(work) ? handovers.handOver(round, work) : replaceInSlot(work, { round, service }),
  )
  const isBlocked = ({ isServing, mayOverlap }: SlotWork): boolean =>
    budget <= 0 && isServing && !mayOverlap
  const unused = works
    .filter((work) => !chosen.includes(work))
    .flatMap((work) => listUnused(work, { isBlocked: isBlocked(work), now: round.now }))
  return {
    changes: [
      ...statusChanges(service, { ...status, ...describeProgress(status, works) }),
      ...endSurplus(update, round.now),
      ...endTasks(unused, 'shutdown', round.now),
      ...steps.flatMap((changes) => changes ?? []),
    ],
    nextMs: steps.includes(undefined)
      ? round.now
      : getNextMs(works, round.now, [room.nextMs, stall?.atMs, caution.untilMs].reduce(earlier)),
  }
}

/**
 * Returns the cluster time at which the update must be checked again even if nothing changes.
 * Returns undefined if no such check is needed. A check is due when:
 * - a delay ends
 * - a timeout expires
 * - an old task may have to stop to free resources for its successor
 */
function getNextMs(
  works: readonly SlotWork[],
  now: number,
  limitMs: number | undefined,
): number | undefined {
  const isCrowded = works.some(({ isMakingRoom }) => isMakingRoom)
  return [...works.map(({ busyUntilMs }) => busyUntilMs), isCrowded ? getSettledMs(works) : 0]
    .filter((atMs) => atMs > now && Number.isFinite(atMs))
    .reduce<number | undefined>(earlier, limitMs)
}

/**
 * Returns the update's status message. If an old task must stop first to free resources for its
 * replacement, the result says so.
 */
function describeProgress(status: UpdateStatus, works: readonly SlotWork[]): CodedMessage {
  const isNew = works.some(({ isMakingRoom }) => isMakingRoom) && !hasReason(status, 'stops-first')
  return isNew
    ? extend(status, `${status.message}${STOP_FIRST_SUFFIX}`, [
        ...keepReasons(status, ['rolled-back', 'canary-promoted']),
        'stops-first',
      ])
    : status
}

/** Returns a message that contains the present one, and so keeps the failure of a canary. */
function extend(status: UpdateStatus, message: string, added: readonly ReasonCode[]): CodedMessage {
  const end = findCanaryEnd(status)
  const codes = [...keepReasons(status, ['canary-failed-requests', 'canary-failed-task']), ...added]
  return newMessage(message, codes, end?.result === 'promoted' ? '' : end?.cause)
}

const STOP_FIRST_SUFFIX =
  ': no node has room for both an old task and the next one, so the old one ends first'

/**
 * Completes the update once all tasks are replaced and the update's `monitor` period has passed.
 * During that period, new tasks are still watched for failures.
 */
function reconcileCompletion(round: Round, update: Update): KeyOutcome {
  const { service, config, works } = update
  const { status, end } = countFailures(update.status, update)
  if (end !== undefined) return abortForTask(round, update, end)
  if (works.some((work) => work.busyUntilMs === Infinity))
    return { changes: statusChanges(service, { ...status, convergedClusterMs: 0 }) }
  const convergedClusterMs = status.convergedClusterMs || round.now
  const doneMs = convergedClusterMs + getMonitorMs(config)
  if (round.now < doneMs)
    return {
      changes: statusChanges(service, { ...status, convergedClusterMs }),
      nextMs: doneMs,
    }
  const completed: UpdateStatus = {
    ...status,
    convergedClusterMs,
    state: isRollback(status) ? 'rollback-completed' : 'completed',
    ...describeCompletion(round, update),
    completedMs: round.wallMs,
  }
  return { changes: statusChanges(service, completed) }
}

/**
 * Returns the message of a completed update. An automatic rollback keeps its reason, because it
 * can complete within seconds. A requested rollback, or one after a task ran and ended, gets the
 * same message as in Docker Swarm.
 */
function describeCompletion({ view }: Round, { service, status, works }: Update): CodedMessage {
  const what = isRollback(status) ? 'rollback completed' : 'update completed'
  const rest = describeUnreplaced(works)
  const hasEnded = (task: Task): boolean => ['failed', 'complete'].includes(getState(task))
  const namesEndedTask = (): boolean =>
    [...view.tasks.by('service', service.id)].some(
      (task) => hasEnded(task) && status.message.includes(task.id),
    )
  return isRollback(status) && hasReason(status, 'rolled-back') && !namesEndedTask()
    ? extend(status, `${what}: ${status.message}${rest}`, [])
    : newMessage(`${what}${rest}`, rest === '' ? ['plain'] : [])
}

/**
 * Returns a suffix for the update's status message. It says how many old tasks could not be
 * replaced, and gives the reason for the last of them. Returns an empty string if all were
 * replaced.
 */
function describeUnreplaced(works: readonly SlotWork[]): string {
  const left = works.filter(({ kind }) => kind === 'left')
  const last = left.at(-1)
  if (last === undefined) return ''
  const reason = last.keep?.status?.error || last.made.at(-1)?.status?.error || 'the new one failed'
  const tasks = left.length === 1 ? '1 old task keeps' : `${left.length} old tasks keep`
  return `, but ${tasks} running: ${reason}`
}

function abortForTask(round: Round, update: Update, { status, taskId }: EarlyEnd): KeyOutcome {
  const cause = `due to failure or early termination of task ${taskId}${findReason(round, taskId)}`
  return abortUpdate(round, update, { status, cause })
}

type Abortion = {
  readonly status: UpdateStatus
  readonly cause: string
  /** The reason codes that the status gets if the update is paused. */
  readonly codes?: readonly ReasonCode[]
}

/**
 * Aborts a failed update. The service is rolled back if its spec asks for that and the previous
 * spec is still usable. Otherwise the update is paused, and `manager/verification` decides.
 */
function abortUpdate(
  round: Round,
  { service, works }: Update,
  { status, cause, codes }: Abortion,
): KeyOutcome {
  const pause = (state: 'paused' | 'rollback-paused', message: string): KeyOutcome => {
    const unused = works.flatMap((work) => listUnused(work, { isBlocked: true, now: round.now }))
    return {
      changes: [
        ...statusChanges(service, { ...status, state, ...newMessage(message, codes) }),
        ...endTasks(unused, 'shutdown', round.now),
      ],
    }
  }
  if (isRollback(status)) return pause('rollback-paused', `rollback paused ${cause}`)
  if (service.spec?.update?.failureAction !== 'rollback')
    return pause('paused', `update paused ${cause}`)
  if (status.followsRollback)
    return pause('paused', `update paused ${cause}: the service was already rolled back`)
  const object = undoUpdate(round, service, cause)
  if (typeof object === 'string') return pause('paused', `update paused ${cause}: ${object}`)
  return { changes: [{ kind: 'update', table: 'services', object }] }
}

function findReason({ view }: Round, taskId: string): string {
  const error = view.tasks.get(taskId)?.status?.error ?? ''
  return error === '' ? '' : `: ${error}`
}

function statusChanges(service: Service, status: UpdateStatus): readonly Change[] {
  return isEqual(service.updateStatus, status) ? [] : [updateService(service, status)]
}

function updateService(service: Service, updateStatus: UpdateStatus | undefined): Change {
  return { kind: 'update', table: 'services', object: { ...service, updateStatus } }
}
