/**
 * Returns volumes to an earlier point, and with them the services of their stack:
 *
 *     stopping ──▶ saving ──▶ checking ──▶ writing
 *
 * Until `writing` begins, a failure changes nothing. That phase begins in the write that rolls the
 * services back. From then on each volume tries until it succeeds, on whichever node is its home.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Rewind, RewindPhase } from '../../proto/gen/checkpoints.ts'
import { emptyCaller, emptyStackRollback, type WriteRequest } from '../../proto/gen/control.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { isWanted } from '../../proto/task-state.ts'
import { findPointById, findSourcePoint, hasPoint } from '../model/checkpoints/points.ts'
import { hasVoidRewind } from '../model/checkpoints/rewinding.ts'
import { findObstacle, getMethod, stateOf, withState } from '../model/checkpoints/sets.ts'
import { getStopGraceMs } from '../model/disconnect.ts'
import { listStackServices } from '../model/stacks.ts'
import { isJobTask } from '../model/task.ts'
import { withSeriesInPlace } from '../model/volumes/backup-series.ts'
import { withOutdatedBackups, withOwedBackup } from '../model/volumes/backups.ts'
import { listVolumeTasks, nameOfNodeId } from '../model/volumes/homes.ts'
import { endTasks } from '../orchestrator/slots.ts'
import { type Change, mergeChanges } from '../store/change.ts'
import type { Handle } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { CANCELLED, findQuietMs, STOP_LATE_MS } from '../volumes/operations.ts'
import type { Moment } from '../volumes/step.ts'
import { followRestore, isSteady, listSides, withRewind } from './rewind-steps.ts'
import { withoutRewindWish, withWish } from './rounds.ts'

export type Advanced = { readonly volumes: Volumes; readonly changes?: readonly Change[] }
type Volumes = readonly SwarmVolume[]

/** A rewind that has changed nothing gives up if a node keeps it waiting for this long. */
const PATIENCE_MS = 2 * MINUTE_MS
/** The tasks have started again after this time. */
const RESUME_MS = 10 * SECOND_MS
const OUTCOMES_MAX = 5

/** `members` are the volumes of one rewind. */
export function advanceRewind(
  moment: Moment,
  members: Volumes,
  handleWrite: Handle<WriteRequest>,
): Advanced {
  const rewinds = members.flatMap((volume) => stateOf(volume).rewind ?? [])
  const rewind = rewinds.find(({ phase }) => phase === 'writing') ?? rewinds[0]
  if (rewind === undefined) return { volumes: members }
  const failed = members.find((volume) => stateOf(volume).rewind?.error)
  const end = (error: string): Advanced => ({
    volumes: members.map((volume) => withEnd(moment, volume, error)),
  })
  if (failed !== undefined) return end(`volume ${failed.name}: ${stateOf(failed).rewind?.error}`)
  if (members.some((volume) => hasVoidRewind(moment.view, volume)))
    return end('the managers have lost their latest state')
  const lost = rewind.phase === 'writing' ? undefined : members.find(hasLostSource)
  if (lost !== undefined) return end(`volume ${lost.name}: its checkpoint is gone`)
  switch (rewind.phase) {
    case 'stopping': {
      const next = awaitStop(moment, members, rewind)
      return typeof next === 'string' ? end(next) : { volumes: next }
    }
    case 'saving':
      return { volumes: awaitSave(moment, members) }
    case 'checking': {
      if (members.some(hasMoved)) return { volumes: withPhase(moment, members, 'stopping') }
      const volumes = members.map((volume) => check(moment, volume))
      if (!volumes.every((volume) => isChecked(moment.view, volume))) return { volumes }
      const changes = rollBack(moment, rewind, handleWrite)
      if (typeof changes === 'string') return end(changes)
      return { volumes: withPhase(moment, volumes, 'writing'), changes }
    }
    case 'writing': {
      // The first log entry of this phase may have had room for only some of the volumes.
      const volumes = members.map((each) => write(moment, withRewind(each, { phase: 'writing' })))
      return members.every(isWritten) ? end('') : { volumes }
    }
    default:
      return rewind.phase satisfies never
  }
}

/**
 * Returns the changes that give the stack's services their earlier revision, or why they cannot have
 * it. The tasks that wait with the present specs end, so that none of them starts on the earlier data.
 */
export function rollBack(
  moment: Moment,
  { stack, revision, identity, author }: Rewind,
  handleWrite: Handle<WriteRequest>,
): readonly Change[] | string {
  if (stack === '') return []
  const { view, now, wallMs, random } = moment
  const stackRollback = { ...emptyStackRollback, name: stack, revision }
  const request = onBehalfOf(identity, { kind: 'stackRollback', stackRollback })
  const context = { now, wallMs, random, caller: emptyCaller, managers: [], isOfRewind: true }
  try {
    const told = { ...context, author: author || undefined, reason: 'its data went back' }
    const changes = mergeChanges(handleWrite(view, request, told).changes)
    const changed = new Set(
      changes.flatMap((each) =>
        each.table === 'services' && each.kind === 'update' ? each.object.id : [],
      ),
    )
    const outdated = listStackTasks(view, stack).filter(
      (task) => changed.has(task.serviceId) && isWanted(task.desiredState),
    )
    return [
      ...endTasks(outdated.filter(isJobTask), 'shutdown', now),
      ...endTasks(
        outdated.filter((task) => !isJobTask(task)),
        'remove',
        now,
      ),
      ...changes.filter(({ table }) => table !== 'tasks'),
    ]
  } catch (error) {
    if (error instanceof SwarmError) return error.message
    throw error
  }
}

/** Returns a request with the rights of the user who has asked for the rewind. */
export function onBehalfOf(identity: Rewind['identity'], body: WriteRequest['body']): WriteRequest {
  const plain: WriteRequest = { caller: emptyCaller, body }
  return identity
    ? { ...plain, body: { kind: 'restricted', restricted: { identity, request: plain } } }
    : plain
}

function listStackTasks(view: View, stack: string): readonly Task[] {
  return listStackServices(view, stack)
    .flatMap(({ id }) => [...view.tasks.by('service', id)])
    .filter(({ slot }) => slot !== 0)
}

function withPhase({ now }: Moment, members: Volumes, phase: RewindPhase): Volumes {
  return members.map((volume) => withRewind(volume, { phase, phaseMs: now }))
}

function awaitStop(moment: Moment, members: Volumes, rewind: Rewind): Volumes | string {
  const { view, now } = moment
  // A task that is only prepared, and has none of these volumes, may stay.
  const tasks = [
    ...members.flatMap((volume) => listVolumeTasks(view, volume)),
    ...(rewind.stack ? listStackTasks(view, rewind.stack) : []).filter(
      ({ desiredState }) => desiredState !== 'ready',
    ),
  ]
  const running = tasks.filter((task) => (findQuietMs(view, task) ?? Infinity) > now)
  const graceMs = Math.max(0, ...running.map(({ spec }) => getStopGraceMs(spec)))
  const [first] = running
  if (first !== undefined)
    return now < rewind.phaseMs + graceMs + STOP_LATE_MS + PATIENCE_MS
      ? members
      : `task ${first.id} on ${nameOfNodeId(view, first.nodeId)} did not stop`
  const unready = members.find((each) => stateOf(each).rewind?.isInPlace && !isSteady(view, each))
  if (unready !== undefined)
    return now < rewind.phaseMs + PATIENCE_MS
      ? members
      : `volume ${unready.name}: ${findObstacle(view, unready) ?? 'it was busy'}`
  return withPhase(moment, members, 'saving').map((volume) => {
    const noted = withRewind(volume, { epoch: volume.epoch, undoId: '', verifiedNodeIds: [] })
    const isSaved = getMethod(view, volume) !== 'none' && !stateOf(volume).rewind?.operationId
    return isSaved ? withWish(noted, 'rewind', moment) : noted
  })
}

/** A restore keeps the present copy aside, so only a volume that changes in place needs the checkpoint. */
function awaitSave(moment: Moment, members: Volumes): Volumes {
  const { view } = moment
  // Any other wish waits for the end of the rewind.
  if (members.map(stateOf).some(({ wish, round }) => wish?.cause === 'rewind' || round))
    return members
  const saved = members.map((volume) => {
    const { points, rewind } = stateOf(volume)
    const own = points.findLast(
      ({ cause, takenMs }) => cause === 'rewind' && takenMs >= (rewind?.phaseMs ?? 0),
    )
    return withRewind(volume, { undoId: own?.id ?? '' })
  })
  const unsaved = saved.filter((volume) => {
    const { isInPlace, undoId = '' } = stateOf(volume).rewind ?? {}
    return isInPlace && !hasPoint(volume, undoId, volume.nodeId)
  })
  if (unsaved.length === 0) return withPhase(moment, saved, 'checking')
  if (unsaved.every((volume) => hasMoved(volume) || !isSteady(view, volume)))
    return withPhase(moment, saved, 'stopping')
  return saved.map((volume) =>
    unsaved.includes(volume)
      ? withRewind(volume, {
          error: `its present data got no checkpoint: ${stateOf(volume).error}`,
        })
      : volume,
  )
}

function hasLostSource(volume: SwarmVolume): boolean {
  const { isInPlace, source } = stateOf(volume).rewind ?? {}
  return isInPlace === true && !findPointById(volume, source?.checkpointId ?? '')?.nodeIds.length
}

/** After a failover, the new home may lack the checkpoint of the present data. */
function hasMoved(volume: SwarmVolume): boolean {
  const { isInPlace, epoch } = stateOf(volume).rewind ?? {}
  return isInPlace === true && epoch !== volume.epoch
}

function check(moment: Moment, volume: SwarmVolume): SwarmVolume {
  const { view, now } = moment
  const { rewind, jobs, failures } = stateOf(volume)
  if (!rewind?.isInPlace) return followRestore(moment, volume)
  const isWorking = jobs.some(({ step }) => step !== 'tidy')
  if (isChecked(view, volume) || isWorking || now < rewind.phaseMs + PATIENCE_MS) return volume
  const error = findObstacle(view, volume) ?? failures[0]?.error ?? 'its checkpoint is gone'
  return withRewind(volume, { error })
}

function isChecked(view: View, volume: SwarmVolume): boolean {
  const { operation } = volume
  const { isInPlace, verifiedNodeIds = [], operationId, error } = stateOf(volume).rewind ?? {}
  if (error) return false
  if (!isInPlace)
    return operation?.id === operationId && operation?.isStepDone === true && !operation.error
  return isSteady(view, volume) && listSides(volume).every((id) => verifiedNodeIds.includes(id))
}

function write(moment: Moment, volume: SwarmVolume): SwarmVolume {
  const { rewind, jobs } = stateOf(volume)
  if (!rewind?.isInPlace) return followRestore(moment, volume)
  const { checkpointId = '' } = rewind.source ?? {}
  const isIdle = jobs.every(({ step }) => step === 'tidy')
  const isLacking = isIdle && !hasPoint(volume, checkpointId, volume.nodeId)
  const obstacle =
    findObstacle(moment.view, volume) ?? (isLacking ? 'its home lacks the checkpoint' : undefined)
  return obstacle && !isWritten(volume) ? withRewind(volume, { obstacle }) : volume
}

/** A failover may have gone to a mirror that had fallen behind, so each new copy is written again. */
function isWritten(volume: SwarmVolume): boolean {
  const { writtenEpoch = 0, isInPlace } = stateOf(volume).rewind ?? {}
  return isInPlace ? writtenEpoch === volume.epoch : writtenEpoch > 0
}

export function withOutcome(
  { now, wallMs }: Moment,
  volume: SwarmVolume,
  rewind: Rewind,
  error: string,
): SwarmVolume {
  const { id, undoId, author, stack, source, phase } = rewind
  const hasBegun = phase === 'writing'
  const epoch = rewind.isInPlace ? 0 : rewind.epoch
  const targetWallMs = source?.wallMs ?? 0
  const outcome = {
    id,
    error,
    hasBegun,
    endedMs: now,
    endedWallMs: wallMs,
    targetMs: (source && findSourcePoint(volume, source)?.takenMs) ?? 0,
    targetWallMs,
    undoId,
    author,
    stack,
    epoch,
  }
  return withState(volume, {
    outcomes: [...stateOf(volume).outcomes, outcome].slice(-OUTCOMES_MAX),
  })
}

function withEnd(moment: Moment, volume: SwarmVolume, error: string): SwarmVolume {
  const { now, wallMs } = moment
  const { rewind } = stateOf(volume)
  if (rewind === undefined) return volume
  const wish = withoutRewindWish(stateOf(volume).wish)
  const { phase, operationId } = rewind
  const hasBegun = phase === 'writing'
  const { operation, usage } = volume
  // A checkpoint that has waited for the rewind holds the rewound data, so it gets the present time.
  const renewed = hasBegun && { asOfWallMs: wallMs }
  const ended = withState(
    {
      ...withOutcome(moment, volume, rewind, error),
      operation: operation?.id === operationId ? { ...operation, ...CANCELLED } : operation,
      usage: usage && { ...usage, nextMs: 0 },
    },
    {
      rewind: undefined,
      wish: wish && { ...wish, ...renewed },
    },
  )
  if (!hasBegun) return ended
  // Until the next checkpoint and the next backup, the newest ones have the data that was given up.
  const due = withState(ended, { nextMs: now + RESUME_MS })
  if (!rewind.isInPlace) return due
  return withOwedBackup(withSeriesInPlace(withOutdatedBackups(due)), wallMs)
}
