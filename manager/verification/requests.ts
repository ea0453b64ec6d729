/**
 * Opens the verification of a change in the same write that makes it, and stores what the leader
 * finds out about its routes (`route-watch.ts`). `verifier.ts` ends it. The deployment or rollback of
 * a stack gets one for all its services. Each other service that a request changes gets its own.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import { DEFAULT_MONITOR_MS } from '../../lib/docker/defaults.ts'
import { isEqual } from '../../lib/equal.ts'
import { refusal } from '../../lib/errors.ts'
import type { StackDeploy, WriteRequest } from '../../proto/gen/control.ts'
import type { Service, Stack } from '../../proto/gen/objects.ts'
import {
  emptyVerification,
  type RouteTroubles,
  type Verification,
} from '../../proto/gen/verification.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { getRouteKey } from '../../rules/routes/route.ts'
import { isRefused } from '../model/checkpoints/refusal.ts'
import { isFollowedUpdate } from '../model/following/tag-failures.ts'
import { findTagSettings } from '../model/following/tag-settings.ts'
import { rerunsInRollback } from '../model/history/one-time.ts'
import { FRESH_MS, getChangedMs, judgeService, type Moment } from '../model/history/result.ts'
import {
  findLastVerification,
  isStack,
  listServices,
  type Subject,
} from '../model/history/verification.ts'
import { isJob, isScheduled } from '../model/mode.ts'
import { listRoutes } from '../model/routes/routes.ts'
import { findStackName, listRevisions, listStackServices } from '../model/stacks.ts'
import { replacesTasks } from '../model/start-order.ts'
import { findCurrentStatus, isRollback, keepsFailure } from '../model/update-status.ts'
import { listUserServices } from '../model/volumes/homes.ts'
import type { Change } from '../store/change.ts'
import { Draft } from '../store/draft.ts'
import type { Handle, Handled, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'

const WATCH_MS = 30 * SECOND_MS
/** The routers need this long to show errors. */
const ROUTE_WATCH_MIN_MS = 10 * SECOND_MS
const NEW_ROUTES_MAX = 100

/** The state before a write and after it. */
type Write = Pick<HandlerContext, 'now' | 'wallMs'> & {
  readonly before: View
  readonly after: View
}

/** Returns the changes of a request, with the verifications that they open. */
export function withVerifications(
  before: View,
  { body: outer }: WriteRequest,
  { changes, reply }: Handled,
  { now, wallMs, isOfRewind }: HandlerContext,
): readonly Change[] {
  const body = outer?.kind === 'restricted' ? outer.restricted.request?.body : outer
  const request = body?.kind === 'stackDeploy' ? body.stackDeploy : undefined
  const name = body?.kind === 'stackRollback' ? body.stackRollback.name : request?.name
  const changed = changes.flatMap((each) =>
    each.table === 'services' && each.kind !== 'remove' && isNewVersion(before, each.object)
      ? each.object.id
      : [],
  )
  const restored = changes.flatMap((each) =>
    each.table === 'volumes' && each.kind !== 'remove' && beginsRestore(before, each.object)
      ? each.object
      : [],
  )
  if (name === undefined && changed.length + restored.length === 0) return changes
  const draft = new Draft(before)
  draft.apply(changes)
  const write = { before, after: draft.view, now, wallMs }
  const [current, ...older] = listRevisions(draft.view, name ?? '')
  const ofStack = current && openForStack(write, current, request, reply.formerRevision ?? 0)
  const covered = new Set(current ? listServices(draft.view, current).map(({ id }) => id) : [])
  const services = changed.flatMap((id) =>
    covered.has(id) ? [] : (draft.view.services.get(id) ?? []),
  )
  const dismissed = (request || isOfRewind ? older : []).flatMap(({ verification, ...stack }) =>
    verification?.rollbackRevision && !verification.isDismissed
      ? { ...stack, verification: { ...verification, isDismissed: true } }
      : [],
  )
  const subjects: readonly Subject[] = [
    ...(current && ofStack ? [{ ...current, verification: ofStack }] : []),
    ...dismissed,
    ...services.flatMap((each) => openForService(write, each) ?? []),
    ...listUserServices(draft.view, restored).map((each) => openForRestore(write, each)),
  ]
  return subjects.reduce(put, changes)
}

function isNewVersion(before: View, { id, specVersion }: Service): boolean {
  return before.services.get(id)?.specVersion !== specVersion
}

function beginsRestore(before: View, volume: SwarmVolume): boolean {
  return isBeingRestored(volume) && !isBeingRestored(before.volumes.get(volume.id))
}

export function isBeingRestored(volume: SwarmVolume | undefined): boolean {
  const { kind, cause } = volume?.operation ?? {}
  const isAdopted = kind === 'adopt' && cause === 'request'
  return kind === 'restore' || isAdopted || volume?.checkpoints?.rewind !== undefined
}

/** An object is never stored without its verification, even if a write takes several entries. */
function put(changes: readonly Change[], subject: Subject): readonly Change[] {
  const at = changes.findLastIndex(
    (each) => each.kind !== 'remove' && each.object.id === subject.id,
  )
  const change = toChange(subject, changes[at]?.kind === 'create' ? 'create' : 'update')
  return at < 0 ? [...changes, change] : changes.with(at, change)
}

export function toChange(subject: Subject, kind: 'create' | 'update' = 'update'): Change {
  return isStack(subject)
    ? { kind, table: 'stacks', object: subject }
    : { kind, table: 'services', object: subject }
}

/** `request` is undefined for a rollback. Returns undefined if there is nothing new to verify. */
function openForStack(
  write: Write,
  current: Stack,
  request: StackDeploy | undefined,
  ownFormer: number,
): Verification | undefined {
  const { before, after, now } = write
  const [last] = listRevisions(before, current.name)
  const prior = last?.verification
  const unproven = request && findUnproven(write, prior)
  const isRetry = listStackServices(before, current.name).some((each) => isRefused(before, each))
  if (current.id === last?.id && !isRetry && (!unproven || prior?.state === 'open'))
    return undefined
  const [were, services] = [before, after].map((view) => listStackServices(view, current.name))
  const changed = (services ?? []).filter(
    (each) =>
      isChanged(write, each) || isScaled(write, each) || unproven?.specVersions.has(each.id),
  )
  const isWatched =
    unproven !== undefined ||
    changed.some((each) => isChanged(write, each)) ||
    (were ?? []).some(({ id }) => after.services.get(id) === undefined)
  const opened = open(write, {
    were: were ?? [],
    services: services ?? [],
    changed,
    isWatched,
    prior,
    unproven,
  })
  if (request === undefined) return asRollback(opened, prior)
  const { isAtomic, timeoutMs, keepsFailed } = request
  const formerRevision =
    unproven && (unproven.formerRevision > 0 || !isAtomic) ? unproven.formerRevision : ownFormer
  const isKept =
    changed.some(({ spec }) => keepsFailed.includes(spec?.annotations?.name ?? '')) ||
    (request.services.length > 0 && keepsFailed.length >= request.services.length)
  const isFirst = formerRevision === 0 || formerRevision === current.revision
  return {
    ...opened,
    formerRevision,
    isAtomic,
    deadlineClusterMs: isAtomic && timeoutMs > 0 ? now + timeoutMs : 0,
    obstacle: isFirst
      ? 'the stack has no earlier revision to go back to'
      : isKept
        ? '--no-rollback or a failure_action asks to keep it'
        : '',
  }
}

/** Returns the service with a new verification, or undefined if its open one covers the change. */
export function openForService(write: Write, service: Service): Service | undefined {
  const old = write.before.services.get(service.id)
  const prior = service.verification
  const isBack = isRollback(findCurrentStatus(service))
  const isNew = isChanged(write, service)
  if (!isNew && !isBack && prior?.state === 'open') return undefined
  const last = old && findLastVerification(write.before, old)
  const isCurrent = getChangedMs(old ?? service) <= (last?.startedClusterMs ?? 0)
  const unproven = isNew && !isBack && isCurrent ? findUnproven(write, last) : undefined
  const services = listServices(write.after, service)
  const were = services.flatMap(({ id }) => write.before.services.get(id) ?? [])
  // A new service replaces nothing that worked, so only routes are a reason to watch it.
  const replacesWorking = old !== undefined && (isNew || (isBack && prior?.state === 'failed'))
  const hasRoutes = old === undefined && listRoutes(write.after, service.spec).length > 0
  const isWatched = !isScheduled(service) && (replacesWorking || hasRoutes)
  const opened = open(write, { were, services, changed: [service], isWatched, prior, unproven })
  if (isBack) return withOwn(write, service, asRollback(opened, prior))
  const behind = last === prior ? unproven?.formerRevision : findBehind(write, service, unproven)
  const isRerun = rerunsInRollback(write.after, service, service.previousSpec)
  const formerRevision = isRerun ? 0 : behind || service.previousSpecVersion
  const obstacle = findObstacle(service, { isFirst: old === undefined, isNew, isRerun })
  return withOwn(write, service, { ...opened, formerRevision, obstacle })
}

/** Returns the service's revision from before a deployment of its stack that may still be rolled back. */
function findBehind(
  { before }: Write,
  service: Service,
  ofStack: Verification | undefined,
): number | undefined {
  const former = listRevisions(before, findStackName(service) ?? '').find(
    ({ revision }) => ofStack?.obstacle === '' && revision === ofStack.formerRevision,
  )
  const name = service.spec?.annotations?.name
  return former?.specVersions[former.services.findIndex((each) => each.annotations?.name === name)]
}

function findObstacle(
  service: Service,
  { isFirst, isNew, isRerun }: Readonly<Record<'isFirst' | 'isNew' | 'isRerun', boolean>>,
): string {
  if (isFirst) return 'the service has no earlier revision to go back to'
  if (isJob(service)) return 'a rollback would run the job again'
  if (isRerun) return 'a rollback would run it again'
  if (!isNew) return 'the change has replaced no task'
  if (keepsFailure(service.spec)) return 'its failure_action asks to keep it'
  const isAsked = service.spec?.update?.failureAction === 'rollback'
  const isKept = isFollowedUpdate(service) && findTagSettings(service.spec)?.rollsBack === false
  return isKept && !isAsked ? 'the following of its tag asks to keep it' : ''
}

function openForRestore(write: Write, service: Service): Service {
  const services = listServices(write.after, service)
  const opened = open(write, { were: services, services, changed: [service], isWatched: true })
  const obstacle = 'a restore is not rolled back'
  return withOwn(write, service, { ...opened, change: 'restore', awaitsData: true, obstacle })
}

/** Gives the service a new verification. The previous one goes into its history. */
function withOwn({ now, wallMs }: Write, service: Service, verification: Verification): Service {
  const { id, verification: prior } = service
  const ended = prior?.state === 'open' ? end({ now, wallMs }, prior, 'replaced') : prior
  const history = service.history.map((entry) =>
    entry.number === prior?.specVersions.get(id) ? { ...entry, verification: ended } : entry,
  )
  return { ...service, history, verification }
}

/** Returns the verification with its result, and without what only the watch has needed. */
export function end(
  { now, wallMs }: Pick<Write, 'now' | 'wallMs'>,
  verification: Verification,
  state: Verification['state'],
): Verification {
  const times = { endedClusterMs: now, endedWallMs: wallMs }
  return { ...verification, ...times, state, troubles: [], pages: [], isCommit: false }
}

/** A deployment that follows an unproven one answers for both, and goes back behind both. */
function findUnproven({ now }: Write, prior: Verification | undefined): Verification | undefined {
  const isFresh = prior?.state === 'failed' && now < prior.endedClusterMs + FRESH_MS
  return prior?.change === 'deployment' && prior.watchMs > 0 && (prior.state === 'open' || isFresh)
    ? prior
    : undefined
}

type Opening = {
  /** The services of the stack before the write and after it, and those to judge. */
  readonly were: readonly Service[]
  readonly services: readonly Service[]
  readonly changed: readonly Service[]
  /** False if it is enough that the tasks start, as after a scaling. */
  readonly isWatched: boolean
  readonly prior?: Verification | undefined
  readonly unproven?: Verification | undefined
}

function open(write: Write, opening: Opening): Verification {
  const { before, after, now, wallMs } = write
  const { were, services, changed, prior, unproven } = opening
  const routes = listKeys(after, services)
  const known = new Set(listKeys(before, were))
  const isNew = (key: string): boolean => !known.has(key) || !!unproven?.newRoutes.includes(key)
  // The errors of a deployment may go on for a moment after its rollback.
  const aftermath = prior?.change === 'rollback' && prior.state === 'open' ? prior : undefined
  const at: Moment = { view: before, now }
  return {
    ...emptyVerification,
    startedClusterMs: now,
    blamedFromWallMs: (unproven ?? aftermath)?.blamedFromWallMs ?? wallMs,
    specVersions: new Map(changed.map(({ id, specVersion }) => [id, specVersion])),
    watchMs: opening.isWatched ? getWatchMs(changed, routes.length > 0) : 0,
    failedBeforeIds:
      unproven?.failedBeforeIds ??
      were
        .filter((each) => changed.some(({ id }) => id === each.id))
        .filter((each) => judgeService(at, each) === 'failed')
        .map(({ id }) => id),
    newRoutes: routes.filter(isNew).slice(0, NEW_ROUTES_MAX),
    pages: unproven?.pages ?? [],
  }
}

/** `undone` is the verification of the change before the rollback. */
function asRollback(opened: Verification, undone: Verification | undefined): Verification {
  const isUnproven = undone?.state === 'open' || undone?.state === 'failed'
  const { blamedFromWallMs } = isUnproven ? undone : opened
  const obstacle = 'a rollback is not rolled back'
  return { ...opened, change: 'rollback', obstacle, blamedFromWallMs }
}

function isChanged({ before, after }: Write, service: Service): boolean {
  const old = before.services.get(service.id)
  return (
    old === undefined ||
    isRefused(before, old) ||
    replacesTasks(old, service) ||
    !isEqual(listRoutes(before, old.spec), listRoutes(after, service.spec))
  )
}

function isScaled({ before }: Write, service: Service): boolean {
  return (
    !isJob(service) && !isEqual(before.services.get(service.id)?.spec?.mode, service.spec?.mode)
  )
}

/** A service's own `monitor` replaces the usual time. Jobs alone need no watch. */
function getWatchMs(changed: readonly Service[], hasRoutes: boolean): number {
  const timesMs = changed
    .filter((each) => !isJob(each))
    .map(({ spec }) => spec?.update?.monitorMs || DEFAULT_MONITOR_MS)
    .map((ms) => (ms === DEFAULT_MONITOR_MS ? WATCH_MS : ms))
  if (!hasRoutes) return Math.max(0, ...timesMs)
  return Math.max(ROUTE_WATCH_MIN_MS, ...(timesMs.length === 0 ? [WATCH_MS] : timesMs))
}

function listKeys(view: View, services: readonly Service[]): readonly string[] {
  return services.flatMap(({ spec }) => listRoutes(view, spec).map(getRouteKey))
}

/** A route that was in trouble already keeps its time. */
export const handleRouteTroubles: Handle<RouteTroubles> = (view, request, { now }) => {
  const subject = view.stacks.get(request.subjectId) ?? view.services.get(request.subjectId)
  const stored = subject?.verification
  if (subject === undefined || stored?.state !== 'open')
    throw refusal('the verification of the deployment has ended', 'aborted')
  const troubles = request.troubles.map((trouble) => {
    const known = stored.troubles.find(({ route }) => route === trouble.route)
    return { ...trouble, sinceClusterMs: known?.sinceClusterMs ?? now }
  })
  const verification = { ...stored, troubles, pages: request.pages }
  return { changes: [toChange({ ...subject, verification })], reply: {} }
}
