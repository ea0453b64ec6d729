/**
 * Authorises writes by callers with limited rights (docs/access.md). The leader evaluates the
 * request as usual, and then checks each resulting change. As a result, the same rules cover every
 * way of changing an object, including rollbacks, stack deployments and new secret versions.
 */

import { Refusals, runOrRefuse } from '../../lib/compose/faults/refusal-list.ts'
import { parseReference } from '../../lib/docker/image-reference.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { isEqual } from '../../lib/equal.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { RestrictedWrite, WriteRequest } from '../../proto/gen/control.ts'
import type { LoginChange } from '../../proto/gen/logins.ts'
import type { Cluster, Service, Stack } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { nameOfSpec } from '../../proto/object-name.ts'
import { isServerDriver } from '../../rules/log-driver.ts'
import {
  type ApiCaller,
  checkAdmin,
  checkMay,
  formatScope,
  getCaller,
  isInScope,
  isScoped,
  newDenial,
  type Permission,
} from '../model/access/access.ts'
import { checkBuildLabels } from '../model/access/build-labels.ts'
import {
  checkGrants,
  hasGrant,
  listNeededGrants,
  listNetworkGrants,
} from '../model/access/grants.ts'
import { checkHostWork } from '../model/access/host-work.ts'
import { findSquatter, listOwners } from '../model/access/ownership.ts'
import { checkOnlyPreviews } from '../model/access/previews-only.ts'
import { checkQuota } from '../model/access/quota.ts'
import { checkShares } from '../model/access/shares.ts'
import { includesStack } from '../model/access/stack-patterns.ts'
import { checkBackupSecret } from '../model/backup-schedule.ts'
import { checkBranchScope } from '../model/following/branches.ts'
import { findBuilderMark } from '../model/images/builders.ts'
import { checkLoginChange } from '../model/logins/rights.ts'
import { listReferences, listVersions, REFERENCE_TABLES } from '../model/references.ts'
import { listReachedGrants } from '../model/stack-settings/copy-marks.ts'
import { toPreviewRequest } from '../model/stack-settings/preview-isolation.ts'
import { readSettings } from '../model/stack-settings/settings.ts'
import { listStackServices } from '../model/stacks.ts'
import { findFallback, isSameWorkload } from '../model/workload.ts'
import { type Change, changedId } from '../store/change.ts'
import { viewAfter } from '../store/draft.ts'
import type { Handle, Handled, HandlerContext } from '../store/handler.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { checkMentions, checkName, type ScopedKind, type Write } from './claimed-names.ts'
import { listChanged } from './dependencies.ts'
import { RefusedDeployment } from './faults/refused-deployment.ts'
import { withoutHiddenNames } from './hidden-services.ts'
import { listCopies } from './registry-auth.ts'
import {
  checkCheckpointRequest,
  checkDeclared,
  checkVolumeRequest,
  getVolumePermission,
  withScopeLabels,
} from './restricted-volumes.ts'
import { type Annotated, isStackInScope, labelsOf, scopeView } from './scoped-view.ts'
import {
  checkMayExpire,
  checkRememberedRoutes,
  checkSettingsRequest,
} from './stack-settings/restricted.ts'

type Body = Write['body']
type CheckedWrite = Write & { readonly refusedIds?: ReadonlySet<string> | undefined }

/** The permission required for each kind of request. Unlisted requests are admin-only. */
const PERMISSIONS: Readonly<Partial<Record<Body['kind'], Permission>>> = {
  serviceCreate: 'service:create',
  serviceUpdate: 'service:update',
  servicePause: 'service:update',
  serviceRun: 'service:update',
  servicePromote: 'service:update',
  serviceFollow: 'service:update',
  serviceRemove: 'service:delete',
  registryAuthRenew: 'service:update',
  loginChange: 'stack:update',
  secretCreate: 'secret:create',
  secretUpdate: 'secret:update',
  secretRemove: 'secret:delete',
  configCreate: 'config:create',
  configUpdate: 'config:update',
  configRemove: 'config:delete',
  networkCreate: 'network:create',
  networkRemove: 'network:delete',
  networkRotateKeys: 'cluster:update',
  stackDeploy: 'stack:update',
  stackRollback: 'stack:update',
  stackRemove: 'stack:delete',
  stackSettingsChange: 'stack:update',
  branchChange: 'stack:update',
  nodeUpdate: 'node:update',
  nodeRemove: 'node:delete',
  clusterUpdate: 'cluster:update',
}

/**
 * Handles a write from a caller with limited rights. `handle` computes the write's changes without
 * storing them. The write is refused if the caller lacks a permission that those changes require.
 */
export function handleRestricted(
  view: View,
  { identity, request }: RestrictedWrite,
  outer: HandlerContext,
  handle: Handle<WriteRequest>,
): Handled {
  if (identity === undefined || request?.body === undefined)
    throw new SwarmError('invalid-argument', 'the request has no identity or no body')
  const context = { ...outer, identity }
  // The leader validates the caller's token again, because the manager that received the request
  // may not know yet that the token was removed.
  const caller = getCaller(view, identity, context.wallMs)
  if (caller.isAdmin) return handle(view, request, context)
  checkRequest(view, caller, request.body)
  checkNamed(view, caller, request.body)
  // New credentials replace only those that the caller can see.
  const seen = request.body.kind === 'registryAuthRenew' ? scopeView(view, caller) : view
  const refusals = new Refusals()
  const { body } = request
  const { changes, reply, refusedIds } = handleOrRefuse(caller, refusals, () =>
    handle(seen, request, context),
  )
  const handled = { changes: changes.map((change) => withScopeLabels(caller, change)), reply }
  const write = { caller, before: view, after: viewAfter(view, handled.changes), body, refusedIds }
  const check = (work: () => void): void =>
    body.kind === 'stackDeploy' ? refusals.attempt(work) : work()
  // A revision is outside of the scope if one of its services is, and that is listed already.
  for (const change of handled.changes)
    if (change.table !== 'stacks' || refusals.isEmpty) check(() => checkChange(write, change))
  // This check names services, so they must have passed the check of their scope.
  if (refusals.isEmpty) check(() => checkCredentials(write, handled.changes))
  const changesAny = (...tables: readonly Change['table'][]): boolean =>
    handled.changes.some(({ table }) => tables.includes(table))
  if (changesAny('services', 'stackSettings'))
    check(() => checkOnlyPreviews(caller, view, write.after))
  if (changesAny('services', 'nodes')) check(() => checkQuota(caller, view, write.after))
  check(() => checkShares(write, handled.changes))
  check(() => checkHostWork(write, handled.changes))
  if (hasOwnSpecs(body)) check(() => checkBuildLabels(caller, view, listChanged(handled.changes)))
  refusals.throwAny()
  // A deployment also lists the services of others that restart because they depend on it.
  const objectChanges = (handled.reply.objectChanges ?? []).filter(({ kind, id }) => {
    const service = kind === 'service' ? write.after.services.get(id) : undefined
    return service === undefined || isInScope(caller, labelsOf(service.spec))
  })
  return { ...handled, reply: { ...handled.reply, objectChanges } }
}

/** A rollback only brings back specs that were checked when they were stored. */
function hasOwnSpecs(body: Body): boolean {
  if (body.kind === 'serviceUpdate') return !body.serviceUpdate.rollback
  return body.kind === 'serviceCreate' || body.kind === 'stackDeploy'
}

/** A refused deployment adds to `refusals`, and the rights for its other parts are still checked. */
function handleOrRefuse(
  caller: ApiCaller,
  refusals: Refusals,
  handle: () => Handled,
): Handled & Pick<CheckedWrite, 'refusedIds'> {
  try {
    return handle()
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    const shown = withoutHiddenNames(caller, error)
    if (!(error instanceof RefusedDeployment)) throw shown
    refusals.add(shown)
    return { changes: error.changes, reply: {}, refusedIds: error.refusedIds }
  }
}

/**
 * Checks a deployment for a caller who has not sent it, but has supplied some of its input. Only
 * the objects that an input can shape count, and no quota does.
 */
export function checkInfluence(write: Write, changes: readonly Change[]): void {
  for (const change of changes)
    if (['services', 'secrets', 'configs', 'networks'].includes(change.table))
      checkChange(write, change)
  checkCredentials(write, changes)
}

function checkRequest(view: View, caller: ApiCaller, body: Body): void {
  const isVolume = body.kind === 'volumeChange'
  if (body.kind === 'checkpointChange') {
    checkCheckpointRequest(view, caller, body.checkpointChange)
    if (body.checkpointChange.stack !== '') checkStack(view, caller, body.checkpointChange.stack)
    return
  }
  const permission = isVolume ? getVolumePermission(body.volumeChange) : PERMISSIONS[body.kind]
  if (permission === undefined) checkAdmin(caller, 'send this request')
  else checkMay(caller, permission)
  if (isVolume) checkVolumeRequest(view, caller, body.volumeChange)
  if (body.kind === 'loginChange') checkLoginRequest(view, caller, body.loginChange)
  if (body.kind === 'branchChange') checkBranchScope(caller, body.branchChange.stack)
  if (body.kind === 'stackSettingsChange')
    checkSettingsRequest(view, caller, body.stackSettingsChange)
  if (body.kind === 'stackDeploy' && body.stackDeploy.expiresMs > 0)
    checkMayExpire(caller, body.stackDeploy.name)
  const asked = body.kind === 'stackDeploy' ? body.stackDeploy.data?.source : undefined
  if (asked) checkGrants(caller, [`data-from=${asked}`], `copy the data of stack ${asked}`)
  const stack = findStack(body)
  if (stack !== undefined) checkStack(view, caller, stack)
}

/** This runs before the handler, whose answer would show whether another stack has a login. */
function checkLoginRequest(view: View, caller: ApiCaller, { body }: LoginChange): void {
  if (body?.kind === 'put') checkLoginChange(caller, body.put.spec)
  else if (body?.kind === 'remove') checkLoginChange(caller, body.remove)
  else checkAdmin(caller, 'renew a login')
  const stack = body?.kind === 'put' && isScoped(caller) ? body.put.spec?.stack : undefined
  const squatter = stack === undefined ? undefined : findSquatter(view, stack)
  if (squatter !== undefined)
    throw newDenial(
      caller,
      `may not store a login for stack ${stack}, because the token that created service ${nameOfSpec(squatter.spec)} could use it: remove that service, or let an administrator log in`,
    )
}

function findStack(body: Body): string | undefined {
  if (body.kind === 'stackDeploy') return body.stackDeploy.name
  if (body.kind === 'stackRollback') return body.stackRollback.name
  if (body.kind === 'stackSettingsChange') return body.stackSettingsChange.stack
  return body.kind === 'stackRemove' ? body.stackRemove.name : undefined
}

/**
 * Throws if the caller may not change this stack. If the caller's access is limited by labels,
 * every service in the stack must have those labels.
 */
function checkStack(view: View, caller: ApiCaller, name: string): void {
  if (!isScoped(caller) || includesStack(caller.stacks, name)) return
  const isOwn = ({ spec }: Service): boolean => isInScope(caller, labelsOf(spec))
  const services = listStackServices(view, name)
  if (caller.labels.size === 0 || !services.every(isOwn))
    throw newDenial(caller, `may not change stack ${name}`)
  // Whoever creates the first service of a stack can use its logins.
  if (services.length === 0 && [...view.logins.list()].some(({ spec }) => spec?.stack === name))
    throw newDenial(caller, `may not create stack ${name}, which has a login to a registry`)
  if (services.length === 0 && readSettings(view, name).id !== '')
    throw newDenial(caller, `may not create stack ${name}, which has routes or variables`)
  if (services.length === 0 && listOwners(view).some(({ stacks }) => includesStack(stacks, name)))
    throw newDenial(caller, `may not create stack ${name}, which another token names`)
}

function checkChange(write: CheckedWrite, change: Change): void {
  const { caller, before, after } = write
  const id = changedId(change)
  switch (change.table) {
    case 'services':
      checkService(write, before.services.get(id), after.services.get(id))
      return
    case 'secrets':
    case 'configs': {
      const kind = change.table === 'secrets' ? 'secret' : 'config'
      const is = after[change.table].get(id)?.spec
      // The store holds each version of a secret or config as a separate object. Even so, creating
      // a new version requires the permission to update the previous version.
      const was = before[change.table].get(id) ?? listVersions(before, kind, nameOfSpec(is)).at(-1)
      checkObject(write, kind, was?.spec, is)
      if (kind === 'secret') checkBackupSecret(before, caller, 'change', nameOfSpec(was?.spec))
      return
    }
    case 'networks': {
      const [was, is] = [before.networks.get(id)?.spec, after.networks.get(id)?.spec]
      checkObject(write, 'network', was, is)
      if (was === undefined)
        checkGrants(caller, listNetworkGrants(is), `create network ${nameOfSpec(is)}`)
      return
    }
    case 'stacks':
      for (const stack of [before.stacks.get(id), after.stacks.get(id)])
        checkRevision(caller, stack)
      return
    case 'branches':
      // Only requests that name the stack change its branch, and `checkRequest` has checked those.
      return
    case 'stackSettings':
      checkRememberedRoutes(write, id)
      return
    case 'nodes': {
      const [was, is] = [before.nodes.get(id), after.nodes.get(id)]
      if (is !== undefined && is.spec?.role !== was?.spec?.role)
        checkAdmin(caller, 'promote or demote a node')
      if (is !== undefined && findBuilderMark(is) !== findBuilderMark(was))
        checkAdmin(caller, 'change which nodes are builders')
      return
    }
    case 'clusters':
      checkCluster(caller, before.clusters.get(id), after.clusters.get(id))
      return
    case 'tasks':
      checkMay(
        caller,
        'service:update',
        before.tasks.get(id)?.serviceAnnotations?.labels ?? new Map(),
      )
      return
    case 'volumes':
      // A volume takes the others that its tasks use along, and they may have another scope.
      if (!isInScope(caller, (after.volumes.get(id) ?? before.volumes.get(id))?.labels))
        throw newDenial(caller, `may not change a volume that lacks ${formatScope(caller)}`)
      return
    case 'logins':
      checkLoginChange(caller, {
        stack: (after.logins.get(id) ?? before.logins.get(id))?.spec?.stack ?? '',
      })
      return
    case 'tokens':
    case 'roles':
    case 'apiCas':
      checkAdmin(caller, 'change access control')
      return
    case 'destinations':
    case 'reports':
      checkAdmin(caller, 'change notifications')
      return
    case 'routings':
    case 'certificates':
      checkAdmin(caller, 'change the settings or certificates of routes')
      return
    default:
      change satisfies never
  }
}

function checkService(
  write: CheckedWrite,
  was: Service | undefined,
  is: Service | undefined,
): void {
  if (was?.spec !== undefined && is?.spec !== undefined && isDependentRestart(was.spec, is.spec))
    return
  checkObject(write, 'service', was?.spec, is?.spec)
  if (is?.spec === undefined) return
  const { spec } = is
  // A port or a host that is in use is listed already, and its claim would list it again.
  if (write.refusedIds?.has(is.id)) {
    checkUse(write, was?.spec, spec)
    return
  }
  checkSpec(write, was?.spec, spec)
  // A caller can make an update fail. An automatic rollback is therefore the caller's change too.
  const fallback = findFallback(is)
  if (was !== undefined && fallback !== undefined && !isEqual(fallback, findFallback(was)))
    checkSpec(write, was.spec, fallback)
}

function checkSpec(write: Write, was: ServiceSpec | undefined, is: ServiceSpec): void {
  runOrRefuse(
    () => checkMentions(write, was, is),
    () => checkUse(write, was, is),
  )
}

function checkUse(write: Write, was: ServiceSpec | undefined, is: ServiceSpec): void {
  // A route or a port would show the data, although the containers stay as they are.
  const grants = [...listReachedGrants(write.before, was), ...listReachedGrants(write.after, is)]
  checkGrants(write.caller, grants, `deploy service ${nameOfSpec(is)}`)
  checkDeclared(write.after, write.caller, was, is)
  checkWorkload(write, was, is)
}

/** Checks what a spec takes outside of its containers. */
export function checkNames(write: Write, was: ServiceSpec | undefined, is: ServiceSpec): void {
  checkMentions(write, was, is)
  checkDeclared(write.after, write.caller, was, is)
}

/** Checks what the containers of a spec run and reach. */
export function checkWorkload(write: Write, was: ServiceSpec | undefined, is: ServiceSpec): void {
  const { caller, after } = write
  // A service with privileged settings can be deployed only by a caller with special permissions
  // (grants). The caller also needs those grants to change what the containers run, because the
  // caller's code would get the service's privileges. Other changes, such as scaling or restarting,
  // need no grants.
  if (was !== undefined && isSameWorkload(after, was, is)) return
  checkGrants(caller, listNeededGrants(after, caller, is.task), `deploy service ${nameOfSpec(is)}`)
  for (const { name } of listReferences(is, 'secret'))
    checkBackupSecret(write.before, caller, 'use', name)
}

/**
 * Returns whether the change only restarts a dependent service. Updating service A can
 * automatically restart a service B that depends on A. The restart skips the access check, so that
 * the user who updates A needs no access to B.
 */
export function isDependentRestart(was: ServiceSpec, is: ServiceSpec): boolean {
  const task = is.task && { ...is.task, forceUpdate: was.task?.forceUpdate ?? 0 }
  return was.dependencies.length > 0 && isEqual(was, { ...is, task })
}

/**
 * Refuses an update that would send a service's stored credentials to a different registry. A
 * service keeps its credentials if an update omits them. A caller could therefore steal them by
 * switching the service to an image on the caller's own registry.
 */
function checkCredentials({ caller, before, body }: Write, changes: readonly Change[]): void {
  for (const { id, spec } of listChanged(changes)) {
    const { image = '', registryAuth = '' } = spec?.task?.container ?? {}
    if (registryAuth === '' || before.services.get(id) === undefined) continue
    if (listGivenCredentials(body).includes(registryAuth)) continue
    const { registry } = parseReference(image)
    if (listCopies(before, registry).some((copy) => copy.registryAuth === registryAuth)) continue
    throw newDenial(
      caller,
      `may not send the stored credentials of service ${nameOfSpec(spec)} to registry ${registry}: log in to it and add --with-registry-auth, or create the service again`,
    )
  }
}

function listGivenCredentials(body: Body): readonly (string | undefined)[] {
  if (body.kind === 'registryAuthRenew') return [body.registryAuthRenew.registryAuth]
  if (body.kind === 'serviceUpdate') return [body.serviceUpdate.spec?.task?.container?.registryAuth]
  const specs = body.kind === 'stackDeploy' ? body.stackDeploy.services : []
  return specs.map(({ task }) => task?.container?.registryAuth)
}

/**
 * Checks that the caller may create, update or delete this kind of object, and that the object is
 * in the caller's scope both before and after the change.
 */
function checkObject(
  write: Write,
  kind: ScopedKind,
  was: Annotated | undefined,
  is: Annotated | undefined,
): void {
  const { caller, before } = write
  const verb = was === undefined ? 'create' : is === undefined ? 'delete' : 'update'
  checkMay(caller, `${kind}:${verb}`)
  if (!isScoped(caller)) return
  // The request may have reached a hidden object without naming it, for example through a secret.
  if (was !== undefined && !isInScope(caller, labelsOf(was)))
    throw newDenial(caller, `may not ${verb} a ${kind} that lacks ${formatScope(caller)}`)
  if (is !== undefined && !isInScope(caller, labelsOf(is)))
    throw newDenial(
      caller,
      `may not ${verb} ${kind} ${nameOfSpec(is)}: it needs ${formatScope(caller)}`,
    )
  const stack = labelsOf(is).get(STACK_LABEL)
  if (stack !== undefined && stack !== labelsOf(was).get(STACK_LABEL))
    checkStack(before, caller, stack)
  if (was === undefined) checkName(write, kind, is?.annotations)
}

function checkRevision(caller: ApiCaller, stack: Stack | undefined): void {
  // A stack revision without services is a tombstone for a removed stack. Removing a stack can
  // evict the oldest tombstones, also those of removed tokens. Skip the access check for tombstones,
  // or it would refuse that removal.
  if (stack === undefined || stack.services.length === 0 || isStackInScope(caller, stack)) return
  throw newDenial(caller, `may not change stack ${stack.name}`)
}

/**
 * Authorises a change to the cluster settings. Only administrators may change certificates or keys,
 * because anyone who controls them could become an administrator.
 */
function checkCluster(caller: ApiCaller, was: Cluster | undefined, is: Cluster | undefined): void {
  const [before, after] = [was, is].map((cluster) => {
    const { externalCas, forceRotate, nodeCertExpiryMs } = cluster?.spec ?? {}
    return [cluster?.rootCa, cluster?.unlockKey, externalCas, forceRotate, nodeCertExpiryMs]
  })
  if (!isEqual(before, after)) checkAdmin(caller, 'change certificates, join tokens or autolock')
  const driver = is?.spec?.logDriver
  if (isServerDriver(driver?.name ?? '') && !isEqual(driver, was?.spec?.logDriver))
    checkGrants(caller, ['log-server'], 'send logs to a server')
}

/**
 * Refuses a request that names an existing secret, config or network that the caller may not
 * change. This runs before the handler, which compares the request with the stored object. Every
 * later reply could depend on that comparison, and so let the caller test guesses of a secret.
 */
function checkNamed(view: View, caller: ApiCaller, body: Body): void {
  const check = (kind: ScopedKind, name: string, stored: Annotated | undefined): void => {
    if (stored === undefined) return
    checkMay(caller, `${kind}:update`)
    if (!isInScope(caller, labelsOf(stored)))
      throw newDenial(caller, `may not update ${kind} ${name}: it needs ${formatScope(caller)}`)
    if (kind === 'secret') checkBackupSecret(view, caller, 'change', nameOfSpec(stored))
  }
  if (body.kind === 'secretUpdate')
    check('secret', body.secretUpdate.id, view.secrets.get(body.secretUpdate.id)?.spec)
  if (body.kind === 'configUpdate')
    check('config', body.configUpdate.id, view.configs.get(body.configUpdate.id)?.spec)
  if (body.kind !== 'stackDeploy') return
  const { request } = toPreviewRequest(view, body.stackDeploy)
  for (const kind of ['secret', 'config'] as const)
    for (const name of request[REFERENCE_TABLES[kind]].map(nameOfSpec))
      for (const { spec } of listVersions(view, kind, name).slice(-1)) check(kind, name, spec)
  for (const name of request.networks.map(nameOfSpec))
    for (const { spec } of view.networks.by('name', nameKey(name)))
      if (!isInScope(caller, labelsOf(spec)) && !hasGrant(caller, `network=${nameOfSpec(spec)}`))
        check('network', name, spec)
}
