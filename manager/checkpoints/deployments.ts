/**
 * Lets the new tasks of any write wait until the data that they can change has a checkpoint. The
 * write itself stores the wish, and `rounds.ts` fulfils it. A write that repeats a refused one tries again.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import type { Checkpoint, CheckpointCause, PointOrigin } from '../../proto/gen/checkpoints.ts'
import type { WriteRequest } from '../../proto/gen/control.ts'
import type { Service, Task } from '../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { getSetKey, newCheckpointId } from '../../rules/data/checkpoints.ts'
import { getFormerOrigin, getOrigin, hasRun } from '../model/checkpoints/origin.ts'
import { isRefused } from '../model/checkpoints/refusal.ts'
import {
  getMethod,
  isAwaited,
  listReachable,
  listSet,
  stateOf,
  withState,
} from '../model/checkpoints/sets.ts'
import { MANAGERS } from '../model/history/service-history.ts'
import { isJob, isScheduled } from '../model/mode.ts'
import { newDirtyTest } from '../model/outdated-task.ts'
import { findStackName, listRevisions, listStackServices } from '../model/stacks.ts'
import { awaitsCheckpoint, replacesTasks, withCheckpointWait } from '../model/start-order.ts'
import { isDead } from '../model/task.ts'
import { listChanged } from '../requests/dependencies.ts'
import { saveOtherChanges } from '../requests/stack-revisions.ts'
import { type Change, changedId } from '../store/change.ts'
import { Draft } from '../store/draft.ts'
import type { HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { findAwaitedId, withWaiver, withWish } from './rounds.ts'

type Occasion = {
  readonly cause: CheckpointCause
  readonly isNew: boolean
  /** Whether the tasks start even without a point. */
  readonly isRepair: boolean
  /** Whether tasks are waiting for a point already, so that this one will do. */
  readonly joinsWait: boolean
}

/** Docker's client deploys a stack service by service. Such updates count as one deployment. */
const SERIES_MS = 10 * SECOND_MS

/** Returns the changes of a write, with the waits and the wishes that they need. */
export function withCheckpoints(
  view: View,
  request: WriteRequest,
  changes: readonly Change[],
  context: HandlerContext,
): readonly Change[] {
  const body =
    request.body?.kind === 'restricted' ? request.body.restricted.request?.body : request.body
  if (body?.kind === 'stackRemove') refuseRewinding(view, body.stackRemove.name)
  if (view.volumes.size === 0 || context.isOfRewind) return changes
  if (body?.kind === 'serviceRun')
    return [...waiveForRun(view, body.serviceRun.id, context), ...changes]
  const named = listNamed(view, body)
  const repeated = named.filter(
    (each) => awaitsCheckpoint(each) && !changes.some((change) => changedId(change) === each.id),
  )
  if (repeated.length === 0 && !changes.some(({ table }) => table === 'services')) return changes
  const changed = [...new Map(listChanged(changes).map((each) => [each.id, each])).values()]
  // A write that only notes something about a waiting service does not repeat its change.
  const renewed = [...changed, ...repeated]
    .filter((each) => !isOnlyNoted(view, each) || named.some(({ id }) => id === each.id))
    .filter((each) => startsNewTasks(view, each, context))
  for (const stack of new Set(renewed.map(findStackName))) refuseRewinding(view, stack)
  const draft = new Draft(view)
  draft.apply(changes)
  const cause = getCause(body)
  const reached = new Map(
    renewed.flatMap((each) => listReachable(draft.view, each)).map((each) => [each.id, each]),
  )
  const volumes = [...reached.values()].filter(
    (each) =>
      each.nodeId && (each.production || each.checkpoints || getMethod(view, each) !== 'none'),
  )
  const isOfSeries = (volume: SwarmVolume): boolean =>
    body?.kind !== 'stackDeploy' && isDeploying(volume, context.now)
  const isNew = cause === 'deployment' && !volumes.every(isOfSeries)
  const isRepair = isBackToGood(view, body, context) && !startsUntried(view, draft.view, body)
  const occasion = { cause, isNew, isRepair, joinsWait: isAnyWaiting(view, renewed) }
  const wished = [...Map.groupBy(volumes, getSetKey)]
    .flatMap(([key, set]) =>
      withWishes(view, getFormerOrigin(view, draft.view, key), set, occasion, context),
    )
    .map((object): Change => ({ kind: 'update', table: 'volumes', object }))
  draft.apply(wished)
  const waits = changed
    .filter((each) => renewed.includes(each) || awaitsCheckpoint(view.services.get(each.id)))
    .filter((each) => !awaitsCheckpoint(each) && listReachable(draft.view, each).some(isAwaited))
  const held = new Map(waits.map((each) => [each.id, withCheckpointWait(view, each)]))
  const stacks = changes.some(({ table }) => table === 'stacks')
    ? []
    : [
        ...(isNew ? renewed.map(findStackName) : []),
        ...listUnsaved(view, draft.view, changes, context.now),
      ]
  return [
    ...[...new Set(stacks)].flatMap((stack) =>
      stack && body?.kind !== 'stackDeploy' ? saveRevision(view, stack, context) : [],
    ),
    // The wishes come first, because a large write takes several log entries.
    ...wished,
    ...changes.map((change) =>
      change.table === 'services' && change.kind !== 'remove' && changed.includes(change.object)
        ? { ...change, object: held.get(change.object.id) ?? change.object }
        : change,
    ),
  ]
}

function withWishes(
  view: View,
  formerOrigin: PointOrigin,
  volumes: readonly SwarmVolume[],
  { cause, isNew, isRepair, joinsWait }: Occasion,
  context: HandlerContext,
): readonly SwarmVolume[] {
  const { now, wallMs, random } = context
  const takers = volumes.filter((volume) => getMethod(view, volume) !== 'none')
  const needsId = cause === 'deployment' && takers.length > 0
  const awaitedId = joinsWait ? takers.map(findAwaitedId).find(Boolean) : undefined
  const id = needsId ? (awaitedId ?? newCheckpointId(wallMs, random)) : ''
  const deployed = isNew && { deployedMs: now, deployedWallMs: wallMs, deployedPointId: id }
  return volumes.map((volume) => {
    const noted = withState(volume, { formerOrigin, refusal: '', ...deployed })
    if (!takers.includes(volume)) return noted
    const wished = withWish(noted, cause, context, { pointId: id, isRequired: true })
    return isRepair || context.acceptedLosses?.includes(volume.name) ? withWaiver(wished) : wished
  })
}

/** Returns whether one of these services, or of their stacks, was waiting for a point before the write. */
function isAnyWaiting(view: View, services: readonly Service[]): boolean {
  const stacks = new Set(services.flatMap((each) => findStackName(each) ?? []))
  return (
    services.some(({ id }) => awaitsCheckpoint(view.services.get(id))) ||
    [...stacks].some((stack) => listStackServices(view, stack).some(awaitsCheckpoint))
  )
}

/** Nobody could accept a loss for the managers' own rollback, and its target has run on this data. */
function isBackToGood(view: View, body: WriteRequest['body'], { author }: HandlerContext): boolean {
  if (body?.kind !== 'stackRollback' || author !== MANAGERS) return false
  const { name, revision } = body.stackRollback
  const target = listRevisions(view, name).find((each) => each.revision === revision)
  return target?.verification?.state !== 'failed'
}

/** A revision can have specs that were replaced while they still waited for their own point. */
function startsUntried(before: View, after: View, body: WriteRequest['body']): boolean {
  const stack = body?.kind === 'stackRollback' ? body.stackRollback.name : ''
  return listStackServices(after, stack).some(
    (each) => awaitsCheckpoint(before.services.get(each.id)) && !hasRun(before, each),
  )
}

/** Returns the services that a request is about, whether it changes them or not. */
function listNamed(view: View, body: WriteRequest['body']): readonly Service[] {
  if (body?.kind === 'stackDeploy') return listStackServices(view, body.stackDeploy.name)
  return body?.kind === 'serviceUpdate'
    ? [view.services.get(body.serviceUpdate.id) ?? []].flat()
    : []
}

/** The loop would make the wish of a run, but it does not know what the user has accepted. */
function waiveForRun(view: View, id: string, context: HandlerContext): readonly Change[] {
  const service = view.services.get(id)
  const { acceptedLosses = [] } = context
  const volumes = service && acceptedLosses.length > 0 ? listReachable(view, service) : []
  return volumes
    .filter((volume) => getMethod(view, volume) !== 'none')
    .map((volume) => {
      const isRequired = !acceptedLosses.includes(volume.name)
      const object = withWish(volume, 'job', context, { isRequired })
      return { kind: 'update', table: 'volumes', object }
    })
}

function isDeploying(volume: SwarmVolume, now: number): boolean {
  const { deployedMs } = stateOf(volume)
  return deployedMs > 0 && now - deployedMs < SERIES_MS
}

/** Returns the stacks that leave specs which a point needs, and which no revision has. */
function listUnsaved(
  before: View,
  after: View,
  changes: readonly Change[],
  now: number,
): readonly string[] {
  const stacks = changes.flatMap((change) => {
    const service = change.table === 'services' && before.services.get(changedId(change))
    return (service && findStackName(service)) || []
  })
  return [...new Set(stacks)].filter((stack) => {
    const volumes = listSet(before, stack)
    if (volumes.length === 0 || volumes.some((each) => isDeploying(each, now))) return false
    const { changesSum, revision } = getOrigin(before, stack, [])
    const isNeeded = ({ origin }: Checkpoint): boolean =>
      origin?.changesSum === changesSum && origin.revision === revision
    const next = getOrigin(after, stack, [])
    return (
      changesSum !== 0 &&
      next.stack === stack &&
      next.changesSum !== changesSum &&
      volumes.some((each) => stateOf(each).points.some(isNeeded))
    )
  })
}

function startsNewTasks(
  view: View,
  service: Service,
  { acceptedLosses = [] }: HandlerContext,
): boolean {
  const before = view.services.get(service.id)
  if (isScheduled(service)) return false
  if (before === undefined) return true
  // A user who accepts the loss need not wait for the end of a point that is still being tried.
  const isRepeated = acceptedLosses.length > 0 ? awaitsCheckpoint(before) : isRefused(view, before)
  return (
    (isRepeated || replacesTasks(before, service)) &&
    (isJob(service) || !runsAlready(view, service))
  )
}

function isOnlyNoted(view: View, service: Service): boolean {
  const before = view.services.get(service.id)
  return awaitsCheckpoint(service) && before !== undefined && !replacesTasks(before, service)
}

/** A rollback needs no new task if the update has not got as far as replacing one. */
function runsAlready(view: View, service: Service): boolean {
  const wanted = [...view.tasks.by('service', service.id)].filter((task) => !isDead(task))
  const slotOf = ({ slot, nodeId }: Task) => slot || nodeId
  const isDirty = newDirtyTest(service, (id) => view.nodes.get(id))
  const served = new Set(
    wanted.filter((task) => task.desiredState === 'running' && !isDirty(task)).map(slotOf),
  )
  return served.size > 0 && wanted.every((task) => served.has(slotOf(task)))
}

function refuseRewinding(view: View, stack: string | undefined): void {
  const volume = (stack === undefined ? [] : listSet(view, stack)).find((each) => {
    const { rewind, trial } = stateOf(each)
    return (rewind ?? trial)?.stack === stack
  })
  if (volume !== undefined)
    throw refusal(
      `stack ${stack} is going back to an earlier point: wait until 'tsswarm stack timeline ${stack}' shows the result, or end it with 'tsswarm volume cancel ${volume.name}'`,
      'failed-precondition',
    )
}

function getCause(body: WriteRequest['body']): CheckpointCause {
  const isRollback =
    body?.kind === 'stackRollback' ||
    (body?.kind === 'serviceUpdate' && body.serviceUpdate.rollback)
  return isRollback ? 'rollback' : 'deployment'
}

/** Stores the code that belongs to the checkpoint, if earlier updates have left no revision. */
function saveRevision(view: View, stack: string, context: HandlerContext): readonly Change[] {
  const draft = new Draft(view)
  try {
    saveOtherChanges(draft, stack, context)
    return draft.changes
  } catch (error) {
    // A stack that is too large for a revision can still be updated.
    if (error instanceof SwarmError) return []
    throw error
  }
}
