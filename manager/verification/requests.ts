/**
 * Opens the verification of a deployment in the same write that deploys it, and stores what the
 * leader finds out about its routes (`route-watch.ts`). `verifier.ts` ends it.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { DEFAULT_MONITOR_MS } from '../../lib/docker/defaults.ts'
import { isEqual } from '../../lib/equal.ts'
import { refusal } from '../../lib/errors.ts'
import type { StackDeploy } from '../../proto/gen/control.ts'
import type { Service, Stack } from '../../proto/gen/objects.ts'
import {
  emptyVerification,
  type RouteTroubles,
  type Verification,
} from '../../proto/gen/verification.ts'
import { getRouteKey } from '../../rules/routes/route.ts'
import { SAFE_DEPLOYMENTS_SINCE, supportsVersion } from '../model/cluster-version.ts'
import { judgeService } from '../model/history/result.ts'
import { FRESH_MS } from '../model/history/verification.ts'
import { isJob } from '../model/mode.ts'
import { hasSafeguards } from '../model/production.ts'
import { listRoutes } from '../model/routes/routes.ts'
import { listRevisions, listStackServices } from '../model/stacks.ts'
import { replacesTasks } from '../model/start-order.ts'
import type { Change } from '../store/change.ts'
import { Draft } from '../store/draft.ts'
import type { Handle, Handled, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'

const WATCH_MS = 30 * SECOND_MS
/** The routers need this long to show errors. */
const ROUTE_WATCH_MIN_MS = 10 * SECOND_MS
/** The errors of a deployment may go on for this long after its rollback. */
const AFTERMATH_MS = 2 * MINUTE_MS
const NEW_ROUTES_MAX = 100

type Deployed = {
  readonly before: View
  readonly after: View
  readonly request: StackDeploy
  /** The stack's newest revision before the deployment, and the one with its previous state. */
  readonly last: Stack | undefined
  readonly formerRevision: number
}

export function withVerification(
  before: View,
  request: StackDeploy,
  context: HandlerContext,
  handled: Handled,
): Handled {
  if (!supportsVersion(before, SAFE_DEPLOYMENTS_SINCE)) return handled
  const draft = new Draft(before)
  draft.apply(handled.changes)
  const after = draft.view
  const revisions = listRevisions(after, request.name)
  const [current] = revisions
  if (current === undefined) return handled
  const [last] = listRevisions(before, request.name)
  const formerRevision = handled.reply.formerRevision ?? 0
  const verification = open({ before, after, request, last, formerRevision }, current, context)
  let { changes } = handled
  for (const each of revisions) {
    const stored = each.verification
    if (each === current && verification) changes = put(changes, { ...each, verification })
    else if (stored?.rollbackRevision && !stored.isDismissed)
      changes = put(changes, { ...each, verification: { ...stored, isDismissed: true } })
  }
  return { ...handled, changes }
}

/** The revision is never stored without its verification, even if a write takes several entries. */
function put(changes: readonly Change[], object: Stack): readonly Change[] {
  const at = changes.findLastIndex(
    (each) => each.table === 'stacks' && each.kind !== 'remove' && each.object.id === object.id,
  )
  const kind = changes[at]?.kind === 'create' ? 'create' : 'update'
  const change = { kind, table: 'stacks', object } as const
  return at < 0 ? [...changes, change] : changes.with(at, change)
}

/** Returns undefined if there is nothing to verify, or the command's own wait is enough. */
function open(
  deployed: Deployed,
  current: Stack,
  { now, wallMs }: HandlerContext,
): Verification | undefined {
  const { before, after, request, last } = deployed
  const [were, services] = [before, after].map((view) => listStackServices(view, request.name))
  if (were === undefined || services === undefined) return undefined
  const routes = listKeys(after, services)
  const isGuarded = hasSafeguards(before)
  if (!isGuarded && routes.length === 0) return undefined
  // A deployment that follows an unproven one answers for both, and goes back behind both.
  const prior = last?.verification
  const isUnproven =
    prior?.state === 'open' || (prior?.state === 'failed' && now < prior.endedClusterMs + FRESH_MS)
  const inherited = isUnproven ? prior : undefined
  const own = services.filter((each) => isChanged(deployed, each))
  const isPruned = were.some(({ id }) => after.services.get(id) === undefined)
  const isRepeated = own.length === 0 && !isPruned
  if (isRepeated && (!inherited || (current.id === last?.id && prior?.state === 'open')))
    return undefined
  const changed = services.filter(
    (each) => own.includes(each) || inherited?.specVersions.has(each.id),
  )
  const formerRevision = inherited?.formerRevision ?? deployed.formerRevision
  const known = new Set(listKeys(before, were))
  const isNew = (key: string): boolean => !known.has(key) || !!inherited?.newRoutes.includes(key)
  const undone = listRevisions(before, request.name)[1]?.verification
  const isAftermath =
    !prior && undone?.state === 'failed' && now < undone.endedClusterMs + AFTERMATH_MS
  const usualMs = isGuarded || formerRevision > 0 ? WATCH_MS : 0
  return {
    ...emptyVerification,
    startedClusterMs: now,
    blamedFromWallMs: (inherited ?? (isAftermath ? undone : undefined))?.blamedFromWallMs ?? wallMs,
    specVersions: new Map(changed.map(({ id, specVersion }) => [id, specVersion])),
    watchMs: getWatchMs(changed, usualMs, routes.length > 0),
    formerRevision,
    obstacle: findObstacle(
      deployed,
      changed,
      formerRevision === current.revision ? 0 : formerRevision,
    ),
    failedBeforeIds:
      inherited?.failedBeforeIds ??
      were
        .filter((each) => changed.some(({ id }) => id === each.id))
        .filter((each) => judgeService({ view: before, now }, each) === 'failed')
        .map(({ id }) => id),
    newRoutes: routes.filter(isNew).slice(0, NEW_ROUTES_MAX),
    pages: inherited?.pages ?? [],
    isCommit: request.commitRunId !== '',
  }
}

function isChanged({ before, after }: Deployed, service: Service): boolean {
  const old = before.services.get(service.id)
  return (
    old === undefined ||
    replacesTasks(old, service) ||
    !isEqual(listRoutes(before, old.spec), listRoutes(after, service.spec))
  )
}

/** A service's own `monitor` replaces the usual time. Jobs alone need no watch. */
function getWatchMs(changed: readonly Service[], usualMs: number, hasRoutes: boolean): number {
  const timesMs = changed
    .filter((each) => !isJob(each))
    .map(({ spec }) => spec?.update?.monitorMs || DEFAULT_MONITOR_MS)
    .map((ms) => (ms === DEFAULT_MONITOR_MS ? usualMs : ms))
  if (!hasRoutes) return Math.max(0, ...timesMs)
  return Math.max(ROUTE_WATCH_MIN_MS, ...(timesMs.length === 0 ? [usualMs] : timesMs))
}

function findObstacle(
  { before, request }: Deployed,
  changed: readonly Service[],
  target: number,
): string {
  if (target === 0) return 'the stack has no earlier revision to go back to'
  if (!hasSafeguards(before)) return 'the swarm has no production settings of this version'
  const isStated = changed.some(({ spec }) =>
    request.keepsFailed.includes(spec?.annotations?.name ?? ''),
  )
  const isForAll =
    request.services.length > 0 && request.keepsFailed.length >= request.services.length
  return isStated || isForAll ? '--no-rollback or a failure_action asks to keep it' : ''
}

function listKeys(view: View, services: readonly Service[]): readonly string[] {
  return services.flatMap(({ spec }) => listRoutes(view, spec).map(getRouteKey))
}

/** A route that was in trouble already keeps its time. */
export const handleRouteTroubles: Handle<RouteTroubles> = (view, request, { now }) => {
  const stack = view.stacks.get(request.revisionId)
  const stored = stack?.verification
  if (stack === undefined || stored?.state !== 'open')
    throw refusal('the verification of the deployment has ended', 'aborted')
  const troubles = request.troubles.map((trouble) => {
    const known = stored.troubles.find(({ route }) => route === trouble.route)
    return { ...trouble, sinceClusterMs: known?.sinceClusterMs ?? now }
  })
  const object = { ...stack, verification: { ...stored, troubles, pages: request.pages } }
  return { changes: [{ kind: 'update', table: 'stacks', object }], reply: {} }
}
