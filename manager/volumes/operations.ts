/**
 * Carries out moves, promotions, restores, imports, adoptions and backups. All go through the same phases:
 *
 *     preparing ──▶ stopping ──▶ finishing ──▶ one log entry names the new home and epoch
 *         └────────────┴─────────────┴───────▶ any failure: the volume stays as it was
 *
 * The jobs only make a new copy beside the current one, so an operation can end at any moment.
 * Volumes that share a task have the same operation id, and go through the phases together.
 * Each kind has its jobs, its success and its failure in a file in `kinds`.
 */

import { DAY_MS, MINUTE_MS } from '../../lib/clock.ts'
import { newId } from '../../lib/id.ts'
import type { Service, Task } from '../../proto/gen/objects.ts'
import {
  emptyVolumeOperation,
  emptyVolumeOutcome,
  type OperationKind,
  type SwarmVolume,
  type VolumeJobKind,
  type VolumeOperation,
  type VolumeOutcome,
} from '../../proto/gen/volumes.ts'
import { compareTaskState, isWanted } from '../../proto/task-state.ts'
import { type CodedError, hasReason, newError } from '../../rules/reasons/codes.ts'
import { wantsMirror, wantsSnapshots } from '../../rules/volume-settings.ts'
import { awaitsPairing } from '../model/backups/pairing.ts'
import { isBetweenJobs } from '../model/backups/sets.ts'
import { describeDifference, hasDifference } from '../model/damage/difference.ts'
import { getStopGraceMs } from '../model/disconnect.ts'
import { isRunningOnce } from '../model/history/one-time.ts'
import { isHolding } from '../model/reservations.ts'
import { getState, isDead, isJobTask } from '../model/task.ts'
import { isInDoubt } from '../model/volumes/copies.ts'
import { withNextHome } from '../model/volumes/home-change.ts'
import {
  isNodeUp,
  isShuttingDown,
  listVolumeTasks,
  mustLeaveVolume,
  nameOfNodeId,
} from '../model/volumes/homes.ts'
import {
  findLinkFailure,
  hasCompleteMirror,
  switchesSides,
  withoutLink,
  withSwappedLink,
} from '../model/volumes/mirror-link.ts'
import { countDisruptionsLeft, isServing } from '../orchestrator/disruption.ts'
import { isDrainOver } from '../orchestrator/draining-tasks.ts'
import { getFencedUntilMs } from '../orchestrator/lost-tasks.ts'
import type { Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { withCheckAfter, withOthersAfter, withSeriesAfter } from './backup-results.ts'
import { ADOPT } from './kinds/adopt.ts'
import { BACKUP } from './kinds/backup.ts'
import { IMPORT } from './kinds/import.ts'
import type { Kind, Member } from './kinds/kind.ts'
import { awaitsMirror, MOVE } from './kinds/move.ts'
import { PROMOTE } from './kinds/promote.ts'
import { RESTORE } from './kinds/restore.ts'
import { listHolders } from './replaced-copies.ts'
import type { Moment, Step, StepResult } from './step.ts'

/** The error of an operation that a user has ended. */
export const CANCELLED: CodedError = newError('it was cancelled', ['cancelled'])
const ABANDONED = newError('it gave way to another operation')
const OUTCOMES_MAX = 8
const OUTCOME_KEPT_MS = 7 * DAY_MS
/** An operation fails if a task on a node that is up outlasts its grace period by this much. */
export const STOP_LATE_MS = MINUTE_MS
const KINDS: Readonly<Record<OperationKind, Kind>> = {
  move: MOVE,
  promote: PROMOTE,
  restore: RESTORE,
  import: IMPORT,
  adopt: ADOPT,
  backup: BACKUP,
}

type Plan = Pick<VolumeOperation, 'kind' | 'cause' | 'nodeId'> & Partial<VolumeOperation>

/** Returns the volumes with one new operation. */
export function beginOperation(
  { view, now, wallMs, random }: Moment,
  volumes: readonly SwarmVolume[],
  planFor: (volume: SwarmVolume) => Plan,
): readonly Member[] {
  const id = newId(random)
  return volumes.map((volume) => {
    const plan = planFor(volume)
    const { makes } = KINDS[plan.kind]
    const replaced = makes === 'other-data' && !plan.usesMirror ? listHolders(view, volume) : []
    const spareEpochs = replaced
      .filter(({ nodeId }) => plan.kind !== 'promote' || nodeId !== plan.nodeId)
      .map((_standby, at) => volume.lastEpoch + 1 + at)
    const epoch = makes === 'no-copy' ? 0 : volume.lastEpoch + spareEpochs.length + 1
    const times = { startedWallMs: wallMs, startedMs: now, phaseMs: now }
    const begun = { id, epoch, spareEpochs, stopsTasks: true, ...times }
    return {
      ...volume,
      lastEpoch: Math.max(epoch, volume.lastEpoch),
      operation: {
        ...emptyVolumeOperation,
        ...begun,
        wantsSnapshots: wantsSnapshots(volume.settings),
        wantsBlockFile: wantsMirror(volume.settings),
        ...plan,
      },
    }
  })
}

/** Returns the job that the operation's phase consists of, if it has one. */
export function findOperationJob(operation: VolumeOperation): VolumeJobKind | undefined {
  return operation.phase === 'stopping' ? undefined : KINDS[operation.kind].findJob(operation)
}

/** Returns whether a change to any task can let the operation go on. */
export function waitsForTasks({ operation }: SwarmVolume): boolean {
  if (operation?.stopsTasks !== true) return false
  return operation.isStepDone || findOperationJob(operation) === undefined
}

export function withOutcome(volume: SwarmVolume, outcome: VolumeOutcome): SwarmVolume {
  const all = [...volume.outcomes, outcome]
  // Hourly backups would push a move or a failover out within hours.
  const routine = all.filter(({ kind, cause }) => kind === 'backup' && cause === 'schedule')
  const isRecent = outcome.endedMs < (all[0]?.endedMs ?? 0) + OUTCOME_KEPT_MS
  const spare = all.length > OUTCOMES_MAX && isRecent && routine.length > 1 ? routine[0] : undefined
  return { ...volume, outcomes: all.filter((each) => each !== spare).slice(-OUTCOMES_MAX) }
}

export const advanceOperation: Step = (round, { operation }) => {
  if (operation === undefined) return {}
  const members = [...round.view.volumes.by('operation', operation.id)].filter(isMember)
  // The backup is made again after the shutdown, so it does not count as failed.
  if (operation.kind === 'backup' && isShuttingDown(round.view, operation.nodeId))
    return { volumes: members.map((member) => abandonOperation(round, member)) }
  const error = members.map((member) => findError(round.view, member)).find(Boolean)
  if (error !== undefined) {
    const cause = members.find((each) => each.operation.error === error)?.operation
    const failed = members.map((each) => fail(round, each, cause ?? newError(error)))
    return {
      volumes: hasReason(cause, 'cancelled') ? failed : withCheckAfter(round, operation, failed),
    }
  }
  if (operation.phase === 'stopping') return awaitStop(round, members)
  const isDone = ({ operation }: Member): boolean =>
    operation.isStepDone || findOperationJob(operation) === undefined
  if (!members.every(isDone) || isBetweenJobs(operation)) return {}
  if (members.some((member) => awaitsPairing(round.view, member))) return {}
  if (operation.phase === 'finishing' || !operation.stopsTasks)
    return {
      volumes: withOthersAfter(
        round,
        operation,
        members.map((member) => commit(round, member)),
      ),
    }
  if (members.some(awaitsRewind)) return {}
  if (members.some(awaitsCatchUp))
    return { hindrance: 'its mirror must catch up first', nextMs: round.now + MINUTE_MS }
  const hindrance = members.map((member) => findReasonToWait(round, member)).find(Boolean)
  if (hindrance === undefined)
    return { volumes: members.map((member) => withPhase(member, 'stopping', round.now)) }
  const readyMs = Math.max(...members.map((member) => member.operation.phaseMs))
  const endMs = readyMs + Math.min(...members.map((member) => getPatienceMs(round.view, member)))
  if (round.now < endMs) return { hindrance, nextMs: Math.min(endMs, round.now + MINUTE_MS) }
  const late = newError(`it could not stop the tasks in time, because ${hindrance}`)
  return { volumes: members.map((member) => fail(round, member, late)) }
}

function awaitsCatchUp(member: Member): boolean {
  const { kind, usesMirror } = member.operation
  return KINDS[kind].makes !== 'other-data' && usesMirror && !hasCompleteMirror(member)
}

/**
 * Returns how long an operation may wait until it can stop the tasks. Meanwhile, the volume is not
 * backed up, does not grow, and gets no new second copy. The pause before a retry makes room for that.
 */
function getPatienceMs(view: View, member: Member): number {
  const { operation, settings, standbys, hasSnapshots, hasBlockFile } = member
  const lacksCopy = wantsMirror(settings)
    ? hasBlockFile && !hasCompleteMirror(member)
    : hasSnapshots &&
      standbys.filter(({ nodeId }) => isNodeUp(view, nodeId)).length < (settings?.standbys ?? 0)
  if (lacksCopy) return MINUTE_MS
  return operation.kind === 'move' && operation.cause !== 'request' ? 10 * MINUTE_MS : Infinity
}

/** Ends an automatic operation in favour of another one. A backup does not count as failed. */
export function abandonOperation(moment: Moment, volume: SwarmVolume): SwarmVolume {
  if (!isMember(volume)) return volume
  if (volume.operation.kind !== 'backup') return fail(moment, volume, ABANDONED)
  const ended = end(moment, volume, ABANDONED)
  // The schedule repeats its own backup, but a user must learn what became of a request.
  const { stoppedMs, cause } = volume.operation
  return stoppedMs > 0 || cause === 'request' ? ended : { ...ended, outcomes: volume.outcomes }
}

/** A restore that is part of a rewind replaces no data until all volumes of the rewind are ready. */
function awaitsRewind({ operation, checkpoints }: Member): boolean {
  const { operationId, phase } = checkpoints?.rewind ?? {}
  return operationId === operation.id && phase !== 'writing'
}

function isMember(volume: SwarmVolume): volume is Member {
  return volume.operation !== undefined
}

function findError(view: View, member: Member): string | undefined {
  const { nodeId, operation } = member
  const { kind, cause, error } = operation
  if (error !== '') return error
  if (kind === 'move' && hasDifference(member)) return describeDifference(view, member)
  if (
    operation.usesMirror &&
    !hasCompleteMirror(member, operation.nodeId) &&
    !(awaitsMirror(operation) && switchesSides(member, operation.nodeId))
  )
    return `the mirror on ${nameOfNodeId(view, operation.nodeId)} is not complete: ${findLinkFailure(member)?.error ?? 'its link has ended'}`
  if (cause === 'lost-home' && isNodeUp(view, nodeId) && !operation.usesMirror)
    return `${nameOfNodeId(view, nodeId)} has come back with newer data`
  if ((cause === 'lost-home' || kind === 'move') && isInDoubt(member))
    return 'a node has come back with newer data'
  if (isShuttingDown(view, operation.nodeId))
    return `${nameOfNodeId(view, operation.nodeId)} is shutting down`
  const needed = kind === 'move' ? [nodeId, operation.nodeId] : [operation.nodeId]
  const missing = needed.find((id) => !isNodeUp(view, id))
  if (missing !== undefined) return `${nameOfNodeId(view, missing)} is not available any more`
  // Only the task's node has its files, which can leave a drained node once they are a volume.
  if (operation.files?.taskId) return undefined
  const availability = view.nodes.get(operation.nodeId)?.spec?.availability
  if (operation.nodeId === nodeId || availability === 'active' || cause === 'newer-copy')
    return undefined
  return `${nameOfNodeId(view, operation.nodeId)} has got the availability ${availability}`
}

/** A planned operation stops no job halfway, and keeps to the disruption budgets. */
function findReasonToWait(round: Round, member: Member): string | undefined {
  const { view, now } = round
  if (KINDS[member.operation.kind].makes === 'other-data') return undefined
  // The shutdown stops the tasks anyway.
  if (isShuttingDown(view, member.nodeId)) return undefined
  for (const task of listVolumeTasks(view, member)) {
    const service = view.services.get(task.serviceId)
    if (service === undefined || isDrainOver(view, task, now)) continue
    const name = service.spec?.annotations?.name
    if (isJobTask(task) && task.desiredState === 'running' && isHolding(task))
      return `the job ${name} must end first`
    if (isRunningOnce(view, task, now)) return `the one-time service ${name} must end first`
    if (
      isServing(view, task) &&
      countDisruptionsLeft(round, service) <= countLeaving(view, service)
    )
      return `the disruption budget of ${name} allows no stop now`
  }
  return undefined
}

/** Counts the tasks that other operations are about to stop. */
function countLeaving(view: View, { id, spec }: Service): number {
  if (spec?.disruptionBudget === undefined) return 0
  return [...view.tasks.by('service', id)].filter(
    (task) =>
      task.desiredState === 'running' && isServing(view, task) && mustLeaveVolume(view, task),
  ).length
}

function awaitStop(round: Round, members: readonly Member[]): StepResult {
  const { view, now } = round
  const tasks = members.flatMap((member) => listVolumeTasks(view, member))
  const waits = tasks.map((task) => ({ task, quietMs: findQuietMs(view, task) }))
  const quietMs = Math.max(0, ...waits.map((wait) => wait.quietMs ?? 0))
  const running = waits.filter((wait) => wait.quietMs === undefined).map(({ task }) => task)
  const [first] = running
  if (first === undefined)
    return quietMs > now
      ? { nextMs: quietMs }
      : { volumes: members.map((member) => withPhase(member, 'finishing', now)) }
  const graceMs = Math.max(...running.map(({ spec }) => getStopGraceMs(spec)))
  const lateMs = (members[0]?.operation.phaseMs ?? 0) + graceMs + STOP_LATE_MS
  if (now < lateMs) return { nextMs: lateMs }
  const error = `task ${first.id} on ${nameOfNodeId(view, first.nodeId)} did not stop`
  return { volumes: members.map((member) => fail(round, member, newError(error))) }
}

/**
 * Returns the time from which the task no longer writes, or undefined if that is not known. A task
 * without a fence on a lost node counts as ended. Only a user can ask to go on beside such a task.
 */
export function findQuietMs(view: View, task: Task): number | undefined {
  if (compareTaskState(getState(task), 'assigned') < 0) return 0
  if (isDead(task)) return getFencedUntilMs(view, task)
  const isLost = (view.nodes.get(task.nodeId)?.status?.state ?? 'down') === 'down'
  return isLost && !isWanted(task.desiredState) ? getFencedUntilMs(view, task) : undefined
}

function withPhase(member: Member, phase: VolumeOperation['phase'], now: number): SwarmVolume {
  const stoppedMs = member.operation.stoppedMs || now
  const operation = { ...member.operation, phase, phaseMs: now, stoppedMs, isStepDone: false }
  return { ...member, operation }
}

function commit(round: Round, member: Member): SwarmVolume {
  const { operation } = member
  const { makes, succeed } = KINDS[operation.kind]
  const ended = end(round, member, newError(''))
  if (makes === 'no-copy') return succeed(round, ended, operation)
  return withSeriesAfter(round, member, changeHome(round, withoutLink(ended, round), operation))
}

/** A switch of sides ends in the same way for a move and for a promotion. */
function changeHome(round: Round, volume: SwarmVolume, operation: VolumeOperation): SwarmVolume {
  const { nodeId, epoch, kind, claim, usesMirror } = operation
  if (usesMirror) {
    const form = { hasSnapshots: false, hasBlockFile: true, baseSnapshot: '' }
    const { standbys } = volume
    const isDisplaced = ['lost-home', 'drain', 'shutdown'].includes(operation.cause)
    const next = withNextHome(
      volume,
      { ...form, nodeId, epoch, claim, standbys, usesMirror, isDisplaced, former: 'moved' },
      round,
    )
    return operation.nextLinkId
      ? withSwappedLink(round, next, volume.epoch, operation.nextLinkId)
      : next
  }
  // The new data has none of the blocks that were in doubt.
  const difference = kind === 'promote' ? volume.difference : undefined
  return KINDS[kind].succeed(round, { ...volume, difference }, operation)
}

function fail(moment: Moment, member: Member, cause: CodedError): SwarmVolume {
  const { operation } = member
  return KINDS[operation.kind].fail(moment, end(moment, member, cause), operation, cause.error)
}

function end(round: Moment, member: Member, { error, reason }: CodedError): SwarmVolume {
  const { now, wallMs } = round
  const { id, kind, cause, nodeId, startedWallMs, stoppedMs, bytes, ageMs } = member.operation
  const jobs = member.jobs.filter(({ isOfOperation }) => !isOfOperation)
  return withOutcome(
    { ...member, operation: undefined, jobs },
    {
      ...emptyVolumeOutcome,
      id,
      kind,
      cause,
      fromNodeId: member.nodeId,
      toNodeId: nodeId,
      error,
      reason,
      startedWallMs,
      endedWallMs: wallMs,
      endedMs: now,
      stoppedForMs: stoppedMs === 0 ? 0 : now - stoppedMs,
      facts: member.operation.facts,
      usesMirror: member.operation.usesMirror,
      bytes,
      ageMs,
      ...KINDS[kind].describe?.(round, member, error),
    },
  )
}
