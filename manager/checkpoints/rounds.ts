/**
 * Makes the checkpoints of one set of volumes (docs/contributing/checkpoints.md):
 *
 *     prepare ──▶ hold ──▶ save ──▶ fetch
 *
 * The volumes go through the first two steps together, so at some instant all of their writes are
 * held. A volume that fails leaves the round, and the others go on. `failures.ts` says what follows
 * for it, and `jobs.ts` gives out the jobs.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import {
  type Checkpoint,
  type CheckpointCause,
  type CheckpointResult,
  type CheckpointRound,
  type CheckpointStep,
  type CheckpointWish,
  emptyCheckpoint,
  emptyCheckpointRound,
  emptyCheckpointWish,
} from '../../proto/gen/checkpoints.ts'
import type { SwarmVolume, VolumeOutcome } from '../../proto/gen/volumes.ts'
import { isWanted } from '../../proto/task-state.ts'
import { CHECKPOINT_EVERY_MS, getSetKey, newCheckpointId } from '../../rules/data/checkpoints.ts'
import { getOrigin, withLateStart } from '../model/checkpoints/origin.ts'
import { hasPoint } from '../model/checkpoints/points.ts'
import { isGoingBack, isRewinding } from '../model/checkpoints/rewinding.ts'
import {
  type CheckpointMethod,
  findObstacle,
  getMethod,
  keepsCheckpoints,
  stateOf,
  stopsForPoints,
  wantsCheckpoints,
  withState,
} from '../model/checkpoints/sets.ts'
import { getState } from '../model/task.ts'
import { isHomeLost, isNodeLost, isNodeUp, listVolumeTasks } from '../model/volumes/homes.ts'
import { hasCompleteMirror } from '../model/volumes/mirror-link.ts'
import { slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { joinStandIns } from '../volumes/backups/stand-ins.ts'
import { abandonOperation, beginOperation } from '../volumes/operations.ts'
import { planBackup } from '../volumes/schedule.ts'
import type { Moment } from '../volumes/step.ts'
import { isAtStake, precedesTasks, withoutPoint } from './failures.ts'

type Volumes = readonly SwarmVolume[]

/** A new volume gets its first checkpoint after this time, when its first task has filled it. */
const FIRST_MS = 60 * SECOND_MS
/** A wish waits this long for a volume that is busy, or whose mirror is about to take over. */
const BUSY_MS = 10 * SECOND_MS
/** A step fails after this time. The others take as long as their data needs. */
const LIMITS_MS: Partial<Record<CheckpointStep, number>> = {
  prepare: 30 * SECOND_MS,
  hold: 10 * SECOND_MS,
}
/** Once the instant is fixed, tasks wait only this long for the mirror, and for a point that is not required. */
const SAVE_MS = 15 * SECOND_MS
/** Tasks wait this long for a backup to take its snapshot. */
const SNAPSHOT_MS = 60 * SECOND_MS
/** A backup that stops tasks first tests its repository, which a prune can lock for minutes. */
const PROBE_MS = 180 * SECOND_MS
/** A volume sends one backup at a time. A wish waits this long for one that is reading files. */
const SEND_MS = 10 * MINUTE_MS
/** After a backup that stops tasks, new tasks wait this long for the stopped ones to run again. */
const RESUME_MS = 60 * SECOND_MS
/** A point gets the strongest cause of those who wait for it. */
const CAUSES: readonly CheckpointCause[] = ['request', 'job', 'rollback', 'deployment', 'rewind']

/** Asks for a checkpoint. One will do for all that is asked before its tasks may start. */
export function withWish(
  volume: SwarmVolume,
  cause: CheckpointCause,
  { now, wallMs }: Pick<Moment, 'now' | 'wallMs'>,
  {
    pointId = '',
    isRequired = false,
  }: Partial<Pick<CheckpointWish, 'pointId' | 'isRequired'>> = {},
): SwarmVolume {
  const { wish, round } = stateOf(volume)
  // Tasks for which a loss was accepted may have stopped waiting before the point is saved.
  const isUnsaved = round?.point?.id === pointId && round.step !== 'fetch'
  if (pointId !== '' && hasBegun(volume, pointId))
    return round && (round.isAwaited || isUnsaved) && isRequired
      ? withState(volume, { round: { ...round, isAwaited: true, isRequired } })
      : volume
  const asked = { cause, pointId, isRequired, sinceMs: now, asOfWallMs: wallMs }
  return withState(volume, { wish: joinWishes(wish, { ...emptyCheckpointWish, ...asked }) })
}

function joinWishes(wish: CheckpointWish | undefined, asked: CheckpointWish): CheckpointWish {
  if (wish === undefined) return asked
  const { cause, pointId } = asked
  const joined = { ...wish, isRequired: asked.isRequired || wish.isRequired }
  if (wish.cause === 'rewind')
    return cause === 'rewind' ? joined : { ...joined, other: joinWishes(wish.other, asked) }
  // A rewind in place needs a checkpoint, so no backup may stand in.
  if (cause === 'rewind') return { ...joined, cause, pointId, failure: '', other: wish }
  return CAUSES.indexOf(cause) >= CAUSES.indexOf(wish.cause)
    ? { ...joined, cause, pointId }
    : joined
}

/** Returns what is left of the wish when a rewind ends. Others may have counted on the rewind's point. */
export function withoutRewindWish(wish: CheckpointWish | undefined): CheckpointWish | undefined {
  return wish?.cause === 'rewind'
    ? wish.other && { ...wish.other, isRequired: wish.isRequired }
    : wish
}

/** Lets the tasks that wait now start even if the volume gets no point. */
export function withWaiver(volume: SwarmVolume): SwarmVolume {
  const { wish, round } = stateOf(volume)
  return withState(volume, {
    wish: wish && { ...wish, isRequired: false },
    round: round && { ...round, isRequired: false },
  })
}

/** Returns the id of the point for which the tasks of a deployment still wait. */
export function findAwaitedId(volume: SwarmVolume): string | undefined {
  const { wish, round } = stateOf(volume)
  if (round?.isAwaited && round.point?.cause === 'deployment') return round.point.id
  return (wish?.cause === 'deployment' && wish.pointId) || undefined
}

function hasBegun(volume: SwarmVolume, id: string): boolean {
  const { points, round } = stateOf(volume)
  return (
    round?.point?.id === id || points.some((point) => point.id === id && point.cause !== 'period')
  )
}

export function advanceRounds(moment: Moment, volumes: Volumes): Volumes {
  const checked = volumes.map((volume) => endIfOver(moment, noteOtherSet(volume)))
  const lagging = new Set(
    checked
      .flatMap((volume) => stateOf(volume).round ?? [])
      .filter(({ step, isStepDone }) => !isStepDone && LIMITS_MS[step] !== undefined)
      .map(({ point }) => point?.id),
  )
  const advanced = checked.map((volume) => {
    const { round } = stateOf(volume)
    if (!round?.isStepDone || lagging.has(round.point?.id) || !round.point) return volume
    if (round.step === 'hold') return withStep(volume, round, 'save', moment.now)
    const point = withInstant(moment, round, round.point)
    return withStep(volume, { ...round, point }, 'hold', moment.now)
  })
  const isWished = advanced.some((volume) => stateOf(volume).wish !== undefined)
  return isWished
    ? joinStandIns(moment, beginForWish(moment, renewSpentId(moment, advanced)))
    : beginIfDue(moment, advanced)
}

/** No task waits for a regular checkpoint, so other code may have started since its round began. */
function withInstant(
  { view, wallMs }: Moment,
  { isAwaited, setKey }: CheckpointRound,
  point: Checkpoint,
): Checkpoint {
  if (isAwaited)
    return { ...point, wallMs, origin: point.origin && withLateStart(view, point.origin) }
  const origin = getOrigin(view, setKey, point.origin?.volumeIds ?? [])
  return { ...point, wallMs, asOfWallMs: wallMs, origin }
}

/** Takes in the result of the home's job for the round's step. */
export function withRoundResult(
  moment: Moment,
  volume: SwarmVolume,
  { error, isApart }: CheckpointResult,
): SwarmVolume {
  const { now } = moment
  const { round, points } = stateOf(volume)
  if (round?.point === undefined) return volume
  if (error !== '') return fail(moment, volume, error)
  if (round.step !== 'save') return withState(volume, { round: { ...round, isStepDone: true } })
  const point = {
    ...round.point,
    isApart: isApart || round.point.isApart,
    nodeIds: [volume.nodeId],
  }
  const saved = withState(volume, { points: [...points, point], failures: [], error: '' })
  return withStep(saved, round, 'fetch', round.point.cause === 'rewind' ? now : round.stepMs)
}

function withStep(
  volume: SwarmVolume,
  round: CheckpointRound,
  step: CheckpointStep,
  stepMs: number,
): SwarmVolume {
  return withState(volume, { round: { ...round, step, stepMs, isStepDone: false } })
}

function end(volume: SwarmVolume, error: string = stateOf(volume).error): SwarmVolume {
  return withState(release(volume), { round: undefined, error })
}

/** Ends a round without its point. With `triesAgain`, the next way is another checkpoint. */
function fail(moment: Moment, volume: SwarmVolume, error: string, triesAgain = false): SwarmVolume {
  const { round, wish } = stateOf(volume)
  const spent = round?.step === 'save' && { spentId: round.point?.id ?? '' }
  const ended = withState(volume, { round: undefined, error, ...spent })
  if (!round?.isAwaited || round.point === undefined) return ended
  const { isRequired, failure, step, point } = round
  const { cause, asOfWallMs: wallMs, id: pointId } = point
  if (step === 'backup' || !precedesTasks(cause) || wish?.cause === 'rewind')
    return withoutPoint(moment, ended, { cause, isRequired, failure }, error)
  const again = withWish(ended, cause, { now: moment.now, wallMs }, { pointId, isRequired })
  const next = stateOf(again).wish
  return triesAgain ? again : withState(again, { wish: next && { ...next, failure: error } })
}

/** Lets the tasks that wait for the round start. */
function release(volume: SwarmVolume): SwarmVolume {
  const { round } = stateOf(volume)
  if (!round?.isAwaited) return volume
  const coveredMs = round.point?.takenMs ?? 0
  return withState(volume, { coveredMs, round: { ...round, isAwaited: false } })
}

/** The other volumes of the round no longer wait for one that has left their set. */
function noteOtherSet(volume: SwarmVolume): SwarmVolume {
  const { round } = stateOf(volume)
  if (round?.point === undefined || round.setKey === getSetKey(volume)) return volume
  return withState(volume, { round: { ...round, point: { ...round.point, isApart: true } } })
}

function endIfOver(moment: Moment, volume: SwarmVolume): SwarmVolume {
  const { view, now } = moment
  const { round, wish } = stateOf(volume)
  if (round?.point === undefined) return volume
  const { step, stepMs, point } = round
  if (step === 'backup') return followBackup(moment, volume, round, point)
  // A rewind needs its checkpoint whole, however long that takes.
  const isLate = !isForRewind(volume, point) && now >= stepMs + SAVE_MS
  if (step === 'fetch')
    return !round.isAwaited || isLate || !awaitsMirror(view, volume, point) ? end(volume) : volume
  const obstacle = volume.epoch === round.epoch ? findObstacle(view, volume) : 'it has moved'
  if (obstacle !== undefined || !wantsCheckpoints(view, volume))
    return fail(moment, volume, obstacle ?? stateOf(volume).error, true)
  if (!round.isStepDone && now >= stepMs + (LIMITS_MS[step] ?? Infinity))
    return fail(moment, volume, 'its home was too slow')
  // A regular checkpoint from after a deployment's request would be taken for that of the new code.
  const isInWay = step !== 'save' || now >= (wish?.sinceMs ?? 0) + BUSY_MS / 2
  if (wish !== undefined && point.cause === 'period' && isInWay) return end(volume)
  return step === 'save' && isLate && !round.isRequired ? release(volume) : volume
}

function isForRewind(volume: SwarmVolume, { cause }: Checkpoint): boolean {
  return cause === 'rewind' && isRewinding(volume)
}

function awaitsMirror(view: View, volume: SwarmVolume, { id }: Checkpoint): boolean {
  const mirrorId = volume.mirror?.link?.isComplete ? volume.mirror.nodeId : ''
  return (
    isNodeUp(view, mirrorId) &&
    isNodeUp(view, volume.nodeId) &&
    keepsCheckpoints(view, mirrorId) &&
    hasPoint(volume, id, volume.nodeId) &&
    !hasPoint(volume, id, mirrorId) &&
    !stateOf(volume).failures.some(({ nodeId }) => nodeId === mirrorId)
  )
}

/** Tasks wait at least for a backup's snapshot, because a later one would have their writes. */
function followBackup(
  moment: Moment,
  volume: SwarmVolume,
  round: CheckpointRound,
  point: Checkpoint,
): SwarmVolume {
  const { now } = moment
  const { operation, jobs, hindrance } = volume
  if (operation?.id === round.operationId) {
    if (!round.isAwaited || isForRewind(volume, point)) return volume
    if (operation.stopsTasks) {
      // A migration would fail while its database is stopped, so it waits for the whole backup.
      const limitMs = hindrance === '' ? PROBE_MS : SNAPSHOT_MS
      return operation.phase !== 'preparing' || now < round.stepMs + limitMs
        ? volume
        : fail(moment, abandonOperation(moment, volume), hindrance || 'its backup was too slow')
    }
    const isTaken = jobs.some(
      ({ kind, report }) => kind === 'backup' && (report?.hasInstant || report?.bytes),
    )
    if (isTaken && !round.isRequired) return release(volume)
    const isSent = jobs.some(({ kind, report }) => kind === 'backup' && report?.bytes)
    const limitMs = round.isRequired ? PROBE_MS : SNAPSHOT_MS
    return isSent || now < round.stepMs + (isTaken ? SEND_MS : limitMs)
      ? volume
      : fail(moment, volume, hindrance || 'its backup was too slow')
  }
  const outcome = volume.outcomes.find(({ id }) => id === round.operationId)
  if (outcome && !isRewinding(volume) && isResuming(moment, volume, outcome)) return volume
  if (!outcome?.snapshot || outcome.error)
    return fail(moment, volume, outcome?.error || 'it was busy')
  // The checkpoint that was given up may have been saved after all, and its nodes must delete it later.
  const { nodeIds = [] } = stateOf(volume).points.find(({ id }) => id === point.id) ?? {}
  const others = stateOf(volume).points.filter(({ id }) => id !== point.id)
  const points = [
    ...others,
    { ...point, nodeIds, backupId: outcome.snapshot, isApart: !outcome.facts?.stack?.pointId },
  ]
  return end(withState(volume, { points }), volume.hasBlockFile ? undefined : '')
}

/** Returns whether a task that the backup has stopped is still on its way back. */
function isResuming({ view, now }: Moment, volume: SwarmVolume, outcome: VolumeOutcome): boolean {
  if (outcome.stoppedForMs === 0 || now >= outcome.endedMs + RESUME_MS) return false
  const stoppedMs = outcome.endedMs - outcome.stoppedForMs
  const slots = Map.groupBy(listVolumeTasks(view, volume), slotKey)
  return [...slots.values()].some(
    (tasks) =>
      tasks.some((task) => task.runningClusterMs > 0 && task.endedClusterMs >= stoppedMs) &&
      tasks.some(({ desiredState }) => isWanted(desiredState)) &&
      !tasks.some((task) => getState(task) === 'running'),
  )
}

/**
 * One id must not name two checkpoints of a volume. So if a home may have saved the first try, the
 * whole set tries again under a new id. All of its new tasks are still waiting.
 */
function renewSpentId({ view, now, wallMs, random }: Moment, volumes: Volumes): Volumes {
  const [spent] = volumes.flatMap((volume) => {
    const { wish, spentId } = stateOf(volume)
    const isSpent = spentId !== '' && wish?.pointId === spentId
    return isSpent && getWay(view, volume) === 'checkpoint' ? wish : []
  })
  if (spent === undefined) return volumes
  const pointId = newCheckpointId(wallMs, random)
  return volumes.map((stored) => {
    const { wish, round, deployedPointId } = stateOf(stored)
    const volume =
      deployedPointId === spent.pointId ? withState(stored, { deployedPointId: pointId }) : stored
    if (wish?.pointId !== spent.pointId && !hasBegun(volume, spent.pointId)) return volume
    const isRequired = round?.isAwaited === true && round.isRequired
    return withWish(volume, spent.cause, { now, wallMs: spent.asOfWallMs }, { pointId, isRequired })
  })
}

function beginForWish(moment: Moment, volumes: Volumes): Volumes {
  const { view, now } = moment
  const findDelay = (volume: SwarmVolume): string | undefined => {
    const { operation } = volume
    const { round, wish } = stateOf(volume)
    if (isSending(view, volume)) return 'an earlier backup was still being sent'
    const isBusy =
      round !== undefined ||
      (isRewinding(volume) && wish?.cause !== 'rewind') ||
      (getWay(view, volume) === 'backup' &&
        (operation?.cause === 'request' ||
          (wish?.isRequired && operation && operation.kind !== 'backup')))
    return findObstacle(view, volume) ?? (isBusy ? 'it was busy' : undefined)
  }
  const isForSave = (volume: SwarmVolume): boolean => stateOf(volume).wish?.cause === 'rewind'
  // The other wishes wait for the end of a rewind, so its own must not wait for them.
  const isLater = (volume: SwarmVolume): boolean =>
    isRewinding(volume) && !isForSave(volume) && volumes.some(isForSave)
  const wished = volumes.filter((volume) => stateOf(volume).wish !== undefined && !isLater(volume))
  const mayWait = (volume: SwarmVolume): boolean =>
    now < (stateOf(volume).wish?.sinceMs ?? 0) + getPatienceMs(view, volume) &&
    (!isHomeLost(view, volume) ||
      (hasCompleteMirror(volume) && !isNodeLost(view, volume.mirror?.nodeId ?? '')))
  if (wished.some((volume) => findDelay(volume) !== undefined && mayWait(volume))) return volumes
  const takers = wished.filter((each) => !findDelay(each) && getWay(view, each) === 'checkpoint')
  const commonId = newCheckpointId(moment.wallMs, moment.random)
  return volumes.map((stored) => {
    const { wish } = stateOf(stored)
    if (wish === undefined || isLater(stored)) return stored
    const volume = withState(stored, { wish: undefined })
    const id = wish.pointId || commonId
    const earlier = volumes.filter((each) => each !== stored && hasBegun(each, id))
    const members = [...earlier, ...wished.filter((each) => getMethod(view, each) !== 'none')]
    const { cause, asOfWallMs } = wish
    const isApart = earlier.length > 0 || isInOtherSet(view, stored, id)
    const point = { ...newPoint(moment, id, volume, members), cause, asOfWallMs, isApart }
    if (takers.includes(stored))
      return begin(moment, volume, point, takers.length === 1, wish.isRequired)
    const delay = findDelay(stored)
    if (getMethod(view, volume) === 'none') return withState(volume, { error: '', coveredMs: now })
    const begun = delay ?? backUp(moment, volume, point, wish)
    return typeof begun === 'string' ? withoutPoint(moment, volume, wish, begun) : begun
  })
}

/** Returns whether a volume with this point has gone to another set since the wish was made. */
function isInOtherSet(view: View, volume: SwarmVolume, id: string): boolean {
  return [...view.volumes.list()].some(
    (each) =>
      (stateOf(each).wish?.pointId === id || hasBegun(each, id)) &&
      getSetKey(each) !== getSetKey(volume),
  )
}

function getWay(view: View, volume: SwarmVolume): CheckpointMethod {
  const method = getMethod(view, volume)
  return method === 'checkpoint' && stateOf(volume).wish?.failure ? 'backup' : method
}

/** Returns whether a backup is in the way that must not give way: a user or a point needs it. */
function isSending(view: View, volume: SwarmVolume): boolean {
  const { operation } = volume
  return (
    stateOf(volume).round?.step === 'backup' ||
    (getWay(view, volume) === 'backup' &&
      operation?.kind === 'backup' &&
      operation.cause === 'request')
  )
}

function getPatienceMs(view: View, volume: SwarmVolume): number {
  const { wish } = stateOf(volume)
  if (wish?.isRequired && wish.cause !== 'rewind' && isAtStake(volume) && !isSending(view, volume))
    return volume.operation !== undefined || isRewinding(volume) ? SEND_MS : PROBE_MS
  // The tasks of a rewind have stopped already.
  if (!isSending(view, volume) || isRewinding(volume)) return BUSY_MS
  const isStuck = volume.jobs.some(({ isOfOperation, report }) => isOfOperation && !report?.bytes)
  return isStuck ? PROBE_MS : SEND_MS
}

function beginIfDue(moment: Moment, volumes: Volumes): Volumes {
  const { view, now } = moment
  const used = volumes.filter((each) => each.users.length > 0 && wantsCheckpoints(view, each))
  const known = used.flatMap((volume) => stateOf(volume).nextMs || [])
  const dueMs = known.length === 0 ? now + FIRST_MS : Math.min(...known)
  const isDue = now >= dueMs && !volumes.some(isGoingBack)
  const takers = used.filter((each) => isDue && !stateOf(each).round && !findObstacle(view, each))
  const [first] = takers
  const point =
    first && newPoint(moment, newCheckpointId(moment.wallMs, moment.random), first, takers)
  const nextMs = isDue ? now + CHECKPOINT_EVERY_MS : dueMs
  return volumes.map((volume) => {
    if (point && takers.includes(volume)) return begin(moment, volume, point, takers.length === 1)
    const ownMs = used.includes(volume) ? nextMs : 0
    return stateOf(volume).nextMs === ownMs ? volume : withState(volume, { nextMs: ownMs })
  })
}

function newPoint(
  { view, now, wallMs }: Moment,
  id: string,
  volume: SwarmVolume,
  members: Volumes,
): Checkpoint {
  const origin = getOrigin(
    view,
    getSetKey(volume),
    members.map((each) => each.id),
  )
  return { ...emptyCheckpoint, id, wallMs, asOfWallMs: wallMs, takenMs: now, origin }
}

function begin(
  { now }: Moment,
  volume: SwarmVolume,
  point: Checkpoint,
  isAlone: boolean,
  isRequired = false,
): SwarmVolume {
  const { epoch } = volume
  const isAwaited = point.cause !== 'period'
  const begun = { point, stepMs: now, epoch, isAlone, isAwaited, setKey: getSetKey(volume) }
  const round = { ...emptyCheckpointRound, ...begun, isRequired }
  return withState(volume, { round, nextMs: now + CHECKPOINT_EVERY_MS })
}

/** A scheduled backup that is under way gives way, because its snapshot is older. */
function backUp(
  moment: Moment,
  stored: SwarmVolume,
  point: Checkpoint,
  wish: CheckpointWish,
): SwarmVolume | string {
  const { view, now } = moment
  const own = stored.settings?.backup
  if (own === undefined) return 'it has no repository for backups'
  // Files that were read while they changed cannot go back in place, whatever a command has dumped.
  const stop = stopsForPoints(view, stored)
  const backup = { ...own, stop, command: stop ? [] : own.command }
  // An operation cannot take the place of another one in the same change.
  if (stored.operation?.kind === 'backup')
    return withState(abandonOperation(moment, stored), {
      wish: { ...wish, sinceMs: now, pointId: point.id },
    })
  const plan = planBackup(view, withState(stored, { rewind: undefined }), backup)
  if (typeof plan === 'string') return plan
  const [volume = stored] = beginOperation(moment, [stored], () => ({ ...plan, cause: 'schedule' }))
  const round: CheckpointRound = {
    ...emptyCheckpointRound,
    point: { ...point, isApart: true },
    step: 'backup',
    stepMs: now,
    isAwaited: true,
    isRequired: wish.isRequired,
    failure: wish.failure,
    operationId: volume.operation?.id ?? '',
  }
  return withState(volume, { round })
}
