/** Handles the requests for a checkpoint now, and for going back to an earlier point. */
import { refusal, SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import {
  type CheckpointChange,
  emptyRewind,
  type Rewind,
  type RewindBegin,
  type RewindSource,
} from '../../proto/gen/checkpoints.ts'
import type { WriteRequest } from '../../proto/gen/control.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { getSetKey, UNDO_POINTS_MAX } from '../../rules/data/checkpoints.ts'
import { findRevisionOf } from '../model/checkpoints/origin.ts'
import { findSourcePoint, listPoints } from '../model/checkpoints/points.ts'
import { describeLostRevision, findRevisionAt } from '../model/checkpoints/revisions.ts'
import { describeRewinding, isRewinding } from '../model/checkpoints/rewinding.ts'
import { getMethod, listSet, stateOf, withState } from '../model/checkpoints/sets.ts'
import { isHeldBack } from '../model/cluster-version.ts'
import { isProduction } from '../model/production.ts'
import { listRevisions } from '../model/stacks.ts'
import { isInDoubt } from '../model/volumes/copies.ts'
import { getClusterEpoch } from '../model/volumes/mirror-link.ts'
import { UNDER_WAY } from '../model/volumes/placement.ts'
import { saveOtherChanges } from '../requests/stack-revisions.ts'
import { Draft } from '../store/draft.ts'
import type { Handle, Handled, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { abandonOperation } from '../volumes/operations.ts'
import { getVolume } from '../volumes/requests.ts'
import { storeVolume } from '../volumes/transitions.ts'
import { goesBackInPlace, planRestore } from './rewind-steps.ts'
import { rollBack } from './rewinds.ts'
import { withWish } from './rounds.ts'

const BACKUP_ID = /^[\da-f]{8,64}$/

export function handleCheckpointChange(
  view: View,
  request: CheckpointChange,
  context: HandlerContext,
  handleWrite: Handle<WriteRequest>,
): Handled {
  const { stack, volume, action } = request
  if (action === undefined || (stack === '') === (volume === ''))
    throw refusal('the request must name one stack or one volume, and what to do')
  if (action.kind === 'take') return take(view, request, context)
  return beginRewind(view, { ...action.rewind, stack, volume }, context, handleWrite)
}

function take(view: View, { stack, volume }: CheckpointChange, context: HandlerContext): Handled {
  const key = stack || getSetKey(getVolume(view, volume))
  const volumes = listSet(view, key).filter((each) => getMethod(view, each) !== 'none')
  const subject = stack ? `stack ${stack} has no volume that gets` : `volume ${volume} gets no`
  if (!volumes.some(({ name }) => (volume || name) === name))
    refuse(
      isProduction(view)
        ? `${subject} checkpoints, which need a mirror, or backups of one instant: see 'tsswarm doctor'`
        : "checkpoints need the production settings: run 'tsswarm swarm update --production'",
    )
  for (const each of volumes) refuseRewinding(each)
  // Without its error, a volume whose checkpoints have failed tries again, and takes no backup instead.
  const changes = volumes.map((each) =>
    storeVolume(view, withWish(withState(each, { error: '', lost: [] }), 'request', context)),
  )
  return { changes, reply: {} }
}

function beginRewind(
  view: View,
  request: RewindBegin & Pick<CheckpointChange, 'stack' | 'volume'>,
  context: HandlerContext,
  handleWrite: Handle<WriteRequest>,
): Handled {
  const { stack, sources } = request
  const { now, random, identity, author = '' } = context
  if (sources.length === 0 || new Set(sources.map(({ volume }) => volume)).size < sources.length)
    throw refusal('the request must name one point for each volume')
  const draft = new Draft(view)
  const revision = stack === '' ? 0 : getRevision(draft, request, context)
  const tried = context.isOfRewind
    ? stateOf(getVolume(view, sources[0]?.volume ?? '')).trial
    : undefined
  // The nodes check the checkpoints first. The loop then repeats this request (`trials.ts`).
  const isTrial =
    tried === undefined &&
    sources.some(({ checkpointId }) => checkpointId !== '') &&
    !isHeldBack(view, 'rewind-trials')
  const begun = {
    id: tried?.id ?? newId(random),
    stack,
    revision,
    identity,
    author,
    clusterEpoch: getClusterEpoch(view),
  }
  const rewind: Rewind = { ...emptyRewind, ...begun, startedMs: now, phaseMs: now }
  for (const each of stack ? listSet(view, stack) : []) refuseRewinding(each, tried)
  const moment = { ...context, view: draft.view }
  const rolledBack = rollBack(moment, rewind, handleWrite)
  if (typeof rolledBack === 'string') refuse(rolledBack)
  const volumes = sources.map((source) => {
    const stored = getVolume(view, source.volume)
    if (stack ? getSetKey(stored) !== stack : stored.name !== request.volume)
      throw refusal(`volume ${stored.name} does not belong to ${stack || request.volume}`)
    refuseRewinding(stored, tried)
    refuseLossOfUndo(view, stored, source)
    const volume = stored.operation?.kind === 'backup' ? abandonOperation(moment, stored) : stored
    const isInPlace = goesBackInPlace(view, volume, source)
    const obstacle =
      findHindrance(volume, source) ?? (isInPlace || planRestore(view, volume, { source }))
    if (typeof obstacle === 'string') refuse(`volume ${volume.name} cannot go back: ${obstacle}`)
    const own = { ...rewind, source, isInPlace }
    return isTrial
      ? withState(stored, { trial: own })
      : withState(volume, { rewind: own, trial: undefined })
  })
  const changes = [...draft.changes, ...volumes.map((volume) => storeVolume(view, volume))]
  return { changes, reply: { id: rewind.id } }
}

/** The first undo point of a search has the newest data, so it must not give way. */
function refuseLossOfUndo(view: View, volume: SwarmVolume, source: RewindSource): void {
  const undos = listPoints(view, volume).filter(({ cause }) => cause === 'rewind')
  const isUndo = undos.some(
    ({ id, backupId }) =>
      id === source.checkpointId || (backupId !== '' && backupId === source.backupId),
  )
  if (undos.length >= (isUndo ? 2 : 1) * UNDO_POINTS_MAX)
    refuse(
      `volume ${volume.name} has gone back ${undos.length} times in two days, and keeps no more points to undo that: look at earlier data with 'tsswarm stack deploy --data-from', or wait`,
    )
}

function getRevision(
  draft: Draft,
  {
    stack,
    sources,
    revision,
    asOfWallMs,
    expectedRevision,
  }: RewindBegin & { readonly stack: string },
  context: HandlerContext,
): number {
  const present = listRevisions(draft.view, stack)[0]?.revision ?? 0
  if ((expectedRevision ?? present) !== present)
    throw new SwarmError(
      'aborted',
      `stack ${stack} has revision ${present}, not ${expectedRevision}: somebody else has deployed it in the meantime`,
    )
  const view = saveOtherChanges(draft, stack, context)
  const [newest] = sources
    .flatMap((source) => findSourcePoint(getVolume(view, source.volume), source) ?? [])
    .sort((a, b) => b.takenMs - a.takenMs)
  const own = newest?.origin
    ? findRevisionOf(view, stack, newest.origin)
    : findRevisionAt(view, stack, asOfWallMs)
  return (revision || own) ?? refuse(describeLostRevision(stack))
}

function findHindrance(volume: SwarmVolume, source: RewindSource): string | undefined {
  const { name, operation, nodeId } = volume
  if (source.checkpointId === '' && !BACKUP_ID.test(source.backupId)) return 'no point is named'
  if (operation !== undefined)
    return `it is ${UNDER_WAY[operation.kind]}: wait, or run 'tsswarm volume cancel ${name}'`
  if (isInDoubt(volume)) return `its newest copy is not known: see 'tsswarm volume status ${name}'`
  return nodeId === '' ? 'it has no home' : undefined
}

function refuseRewinding(volume: SwarmVolume, tried?: Rewind): void {
  const { trial } = stateOf(volume)
  if (isRewinding(volume) || (trial !== undefined && trial.id !== tried?.id))
    refuse(`${describeRewinding(volume)}: wait, or run 'tsswarm volume cancel ${volume.name}'`)
}

function refuse(reason: string): never {
  throw refusal(reason, 'failed-precondition')
}
