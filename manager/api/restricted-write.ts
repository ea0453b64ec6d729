/**
 * Authorises writes by callers with limited rights (docs/access.md). The leader evaluates the
 * request as usual, and then checks each resulting change. As a result, the same rules cover every
 * way of changing an object, including rollbacks, stack deployments and new secret versions.
 */
import { isEqual } from '../../lib/equal.ts'
import { SwarmError } from '../../lib/errors.ts'
import { parseReference } from '../../lib/image-reference.ts'
import type { ObjectChange, RestrictedWrite, WriteRequest } from '../../proto/gen/control.ts'
import type { Cluster, Service, Stack } from '../../proto/gen/objects.ts'
import type { Annotations, ServiceSpec } from '../../proto/gen/specs.ts'
import { isServerDriver } from '../../proto/log-driver.ts'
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
} from '../model/access.ts'
import {
  checkGrants,
  findForeignStack,
  isOwnName,
  listNeededGrants,
  listNetworkGrants,
} from '../model/grants.ts'
import { listVersions } from '../model/references.ts'
import { listStackServices, STACK_LABEL, withoutCredentials } from '../model/stacks.ts'
import { type Change, changedId } from '../store/change.ts'
import { Draft } from '../store/draft.ts'
import type { Handle, Handled, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { listChanged } from './dependencies.ts'
import { listCopies } from './registry-auth.ts'
import { isStackInScope, labelsOf } from './scoped-view.ts'

type Body = NonNullable<WriteRequest['body']>
type Annotated = { readonly annotations: Annotations | undefined }
type ScopedKind = 'service' | 'secret' | 'config' | 'network'

/** The permission required for each kind of request. Unlisted requests are admin-only. */
const PERMISSIONS: Readonly<Partial<Record<Body['kind'], Permission>>> = {
  serviceCreate: 'service:create',
  serviceUpdate: 'service:update',
  servicePause: 'service:update',
  serviceRemove: 'service:delete',
  registryAuthRenew: 'service:update',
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
  nodeUpdate: 'node:update',
  nodeRemove: 'node:delete',
  clusterUpdate: 'cluster:update',
}

type Write = { readonly caller: ApiCaller; readonly before: View; readonly after: View }

/**
 * Handles a write from a caller with limited rights. `handle` computes the write's changes without
 * storing them. The write is refused if the caller lacks a permission that those changes require.
 */
export function handleRestricted(
  view: View,
  { identity, request }: RestrictedWrite,
  context: HandlerContext,
  handle: Handle<WriteRequest>,
): Handled {
  if (identity === undefined || request?.body === undefined)
    throw new SwarmError('invalid-argument', 'the request has no identity or no body')
  // The leader validates the caller's token again, because the manager that received the request
  // may not know yet that the token was removed.
  const caller = getCaller(view, identity, context.wallMs)
  if (caller.isAdmin) return handle(view, request, context)
  checkRequest(view, caller, request.body)
  const handled = handle(view, request, context)
  const draft = new Draft(view)
  draft.apply(handled.changes)
  const write = { caller, before: view, after: draft.view }
  for (const change of handled.changes) checkChange(write, change)
  checkCredentials(write, request.body, handled.changes)
  for (const outcome of handled.reply.objectChanges ?? []) checkUnchanged(write, outcome)
  return handled
}

function checkRequest(view: View, caller: ApiCaller, body: Body): void {
  const permission = PERMISSIONS[body.kind]
  if (permission === undefined) checkAdmin(caller, 'send this request')
  else checkMay(caller, permission)
  const stack = findStack(body)
  if (stack !== undefined) checkStack(view, caller, stack)
}

function findStack(body: Body): string | undefined {
  if (body.kind === 'stackDeploy') return body.stackDeploy.name
  if (body.kind === 'stackRollback') return body.stackRollback.name
  return body.kind === 'stackRemove' ? body.stackRemove.name : undefined
}

/**
 * Throws if the caller may not change this stack. If the caller's access is limited by labels,
 * every service in the stack must have those labels.
 */
function checkStack(view: View, caller: ApiCaller, name: string): void {
  if (!isScoped(caller) || caller.stacks.includes(name)) return
  const isOwn = ({ spec }: Service): boolean => isInScope(caller, labelsOf(spec))
  if (caller.labels.size === 0 || !listStackServices(view, name).every(isOwn))
    throw newDenial(caller, `may not change stack ${name}`)
}

function checkChange(write: Write, change: Change): void {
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
      const was = before[change.table].get(id) ?? listVersions(before, kind, nameOf(is)).at(-1)
      checkObject(write, kind, was?.spec, is)
      return
    }
    case 'networks': {
      const [was, is] = [before.networks.get(id)?.spec, after.networks.get(id)?.spec]
      checkObject(write, 'network', was, is)
      if (was === undefined)
        checkGrants(caller, listNetworkGrants(is), `create network ${nameOf(is)}`)
      return
    }
    case 'stacks':
      for (const stack of [before.stacks.get(id), after.stacks.get(id)])
        checkRevision(caller, stack)
      return
    case 'nodes': {
      const [was, is] = [before.nodes.get(id), after.nodes.get(id)]
      if (is !== undefined && is.spec?.role !== was?.spec?.role)
        checkAdmin(caller, 'promote or demote a node')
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
    case 'tokens':
    case 'roles':
    case 'apiCas':
      checkAdmin(caller, 'change access control')
      return
    default:
      change satisfies never
  }
}

function checkService(write: Write, was: Service | undefined, is: Service | undefined): void {
  if (was?.spec !== undefined && is?.spec !== undefined && isDependentRestart(was.spec, is.spec))
    return
  checkObject(write, 'service', was?.spec, is?.spec)
  // A service with privileged settings can be deployed only by a caller with special permissions
  // (grants). The caller also needs those grants to change what the containers run, because the
  // caller's code would get the service's privileges. Other changes, such as scaling or restarting,
  // need no grants.
  if (is?.spec === undefined || (was?.spec !== undefined && isSameWorkload(was.spec, is.spec)))
    return
  const needed = listNeededGrants(write.after, write.caller, is.spec.task)
  checkGrants(write.caller, needed, `deploy service ${nameOf(is.spec)}`)
}

/**
 * Returns whether the change only restarts a dependent service. Updating service A can
 * automatically restart a service B that depends on A. The restart skips the access check, so that
 * the user who updates A needs no access to B.
 */
function isDependentRestart(was: ServiceSpec, is: ServiceSpec): boolean {
  const task = is.task && { ...is.task, forceUpdate: was.task?.forceUpdate ?? 0 }
  return was.dependencies.length > 0 && isEqual(was, { ...is, task })
}

function isSameWorkload(...specs: readonly [ServiceSpec, ServiceSpec]): boolean {
  const [was, is] = specs.map((spec) => {
    const { container, networks, logDriver } = withoutCredentials(spec).task ?? {}
    return { container, networks, logDriver }
  })
  return isEqual(was, is)
}

/**
 * Refuses an update that would send a service's stored credentials to a different registry. A
 * service keeps its credentials if an update omits them. A caller could therefore steal them by
 * switching the service to an image on the caller's own registry.
 */
function checkCredentials({ caller, before }: Write, body: Body, changes: readonly Change[]): void {
  for (const { id, spec } of listChanged(changes)) {
    const { image = '', registryAuth = '' } = spec?.task?.container ?? {}
    if (registryAuth === '' || before.services.get(id) === undefined) continue
    if (listGivenCredentials(body).includes(registryAuth)) continue
    const { registry } = parseReference(image)
    if (listCopies(before, registry).some((copy) => copy.registryAuth === registryAuth)) continue
    throw newDenial(
      caller,
      `may not send the stored credentials of service ${nameOf(spec)} to registry ${registry}: log in to it and add --with-registry-auth, or create the service again`,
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
  const action = `${verb} ${kind} ${nameOf(is ?? was)}`
  if ([was, is].some((spec) => spec !== undefined && !isInScope(caller, labelsOf(spec))))
    throw newDenial(caller, `may not ${action}: it needs ${formatScope(caller)}`)
  const stack = labelsOf(is).get(STACK_LABEL)
  if (stack !== undefined && stack !== labelsOf(was).get(STACK_LABEL))
    checkStack(before, caller, stack)
  if (was === undefined) checkName(write, kind, is)
}

/**
 * Refuses to create a service, secret, config or network named `<stack>_...` if the caller has no
 * access to that stack. Deployments reuse existing objects by name. The caller could otherwise
 * plant a secret or network for that stack to use, and then read the stack's data or traffic.
 */
function checkName({ caller, before }: Write, kind: ScopedKind, spec: Annotated | undefined): void {
  const name = nameOf(spec)
  const other = findForeignStack(before, caller, name)
  if (other !== undefined)
    throw newDenial(caller, `may not create ${kind} ${name}: the name belongs to stack ${other}`)
  const stack = labelsOf(spec).get(STACK_LABEL) ?? ''
  if (kind === 'service' || !caller.stacks.includes(stack) || isOwnName(before, caller, name))
    return
  const action = `create ${kind} ${name}, whose name does not begin with ${stack}_`
  checkGrants(caller, [`${kind}=${name}`], action)
}

function checkRevision(caller: ApiCaller, stack: Stack | undefined): void {
  // A stack revision without services is a tombstone for a removed stack. Removing a stack can
  // evict the oldest tombstones, even those of other users. Skip the access check for tombstones,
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
 * Refuses a deployment that includes another user's secret or config, even with unchanged contents.
 * Otherwise, a caller could discover a secret by deploying guesses until one is accepted as
 * unchanged.
 */
function checkUnchanged(write: Write, { kind, id, action }: ObjectChange): void {
  if (action !== 'none' || (kind !== 'secret' && kind !== 'config')) return
  const { spec } = write.before[kind === 'secret' ? 'secrets' : 'configs'].get(id) ?? {}
  checkObject(write, kind, spec, spec)
}

function nameOf(spec: Annotated | undefined): string {
  return spec?.annotations?.name ?? ''
}
