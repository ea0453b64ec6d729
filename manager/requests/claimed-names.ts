/**
 * Keeps a caller with a scope from taking or blocking names that belong to others (docs/access.md).
 * A caller claims a name by creating an object, by giving a service an alias on a shared network,
 * by naming a service in an affinity, a dependency or a login, or by adding a route.
 * `restricted-write.ts` calls these checks. They keep no list of their own: `model/claims/table.ts` knows the owners.
 */

import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { isEqual } from '../../lib/equal.ts'
import type { WriteRequest } from '../../proto/gen/control.ts'
import type { Route, RouteLogin } from '../../proto/gen/routes.ts'
import type { Annotations, ServiceSpec } from '../../proto/gen/specs.ts'
import { ANY_HOST, compareRoutes, getRouteKey, matchesPath } from '../../rules/routes/route.ts'
import { type ApiCaller, isInScope, isScoped, newDenial } from '../model/access/access.ts'
import { checkDomains } from '../model/access/domains.ts'
import { checkGrants, isOwnName, newForeignStackFinder } from '../model/access/grants.ts'
import { isOfPrefix } from '../model/access/ownership.ts'
import { includesStack, listStacksOfName } from '../model/access/stack-patterns.ts'
import type { HostClaim } from '../model/claims/hosts.ts'
import { type Owner, owns } from '../model/claims/owner.ts'
import { checkPorts } from '../model/claims/port-checks.ts'
import { CLAIMS } from '../model/claims/table.ts'
import { listVolumeNames } from '../model/claims/volumes.ts'
import { listAddedRoutes } from '../model/routes/claims.ts'
import { listOfferedLogins } from '../model/routes/logins.ts'
import { listRoutes } from '../model/routes/routes.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { labelsOf } from './scoped-view.ts'

/** A caller's write, with the cluster's state before and after it. */
export type Write = {
  readonly caller: ApiCaller
  readonly before: View
  readonly after: View
  readonly body: NonNullable<WriteRequest['body']>
}
/** A write, with the specs that one service has before and after it. */
type SpecWrite = Write & { readonly was: ServiceSpec | undefined; readonly is: ServiceSpec }
export type ScopedKind = 'service' | 'secret' | 'config' | 'network'

/**
 * Refuses to create an object with a name that another stack has or may get. Deployments reuse
 * existing objects by name. The caller could otherwise block that stack, or plant a secret or
 * network for it to use, and then read the stack's data or traffic.
 */
export function checkName(
  { caller, before, body }: Write,
  kind: ScopedKind,
  annotations: Annotations | undefined,
): void {
  // The leader chooses a random name for a service that has none.
  if (body.kind === 'serviceCreate' && !body.serviceCreate.spec?.annotations?.name) return
  const name = annotations?.name ?? ''
  const other = newForeignStackFinder(before, caller)(name)
  if (other !== undefined)
    throw newDenial(caller, `may not create ${kind} ${name}: the name belongs to stack ${other}`)
  if (kind === 'service') checkLoginName(caller, before, name)
  const stack = annotations?.labels.get(STACK_LABEL) ?? ''
  // The names of a stack's services always contain an underscore.
  const isFree = kind === 'service' && !name.includes('_')
  if (isFree || !includesStack(caller.stacks, stack) || isOwnName(before, caller, name)) return
  const action = `create ${kind} ${name}, whose name does not begin with ${stack}_`
  checkGrants(caller, [`${kind}=${name}`], action)
}

/** Whoever runs a login service decides who gets in, and sees the cookies of all visitors. */
function checkLoginName(caller: ApiCaller, view: View, name: string): void {
  if (isOwnName(view, caller, name)) return
  const isNamed = ({ service, stack }: RouteLogin): boolean =>
    stack === '' && nameKey(service) === nameKey(name)
  if (CLAIMS.logins(view).some(isNamed))
    checkGrants(caller, [`service=${name}`], `create service ${name}, which a login names`)
}

/** Refuses the new ports, affinities, dependencies, aliases, routes, logins and volumes of a service if others own them. */
export function checkMentions(write: Write, was: ServiceSpec | undefined, is: ServiceSpec): void {
  checkPorts(write.before, write.caller, was, is)
  checkDomains(write, was, is)
  if (!isScoped(write.caller)) return
  const change = { ...write, was, is }
  checkNamedServices(change)
  checkAliases(change)
  checkHosts(change)
  checkLogins(change)
  checkVolumes(change)
}

/** A login sends requests to any port of a service, past its routes, and shows the answers. */
function checkLogins({ caller, after, was, is }: SpecWrite): void {
  const listNamed = (spec: ServiceSpec | undefined): readonly RouteLogin[] =>
    listRoutes(after, spec).flatMap(({ logins }) => logins)
  const named = listNamed(is)
  if (named.length === 0) return
  const allowed = [...listNamed(was), ...listOfferedLogins(after)]
  const isOwn = ({ service, stack }: RouteLogin): boolean => {
    const [known] = after.services.by('name', nameKey(service))
    const isInside = known !== undefined && isInScope(caller, labelsOf(known.spec))
    // Anybody could take a name without the caller's prefix, once its service is gone.
    if (stack === '') return isInside && isOwnName(after, caller, service)
    return isInside || labelsOf(known?.spec).get(STACK_LABEL) !== stack
  }
  const needed = named
    .filter((login) => !allowed.some((each) => isEqual(each, login)) && !isOwn(login))
    .map(({ service }) => `service=${service}`)
  checkGrants(caller, [...new Set(needed)], 'use a service outside its stacks as a login')
}

/** A volume without a home has no stored owner, but a rollback of its stack would mount it again. */
function checkVolumes({ caller, before, was, is }: SpecWrite): void {
  const [kept, listClaims] = [listVolumeNames(was), CLAIMS.volumes(before)]
  const needed = [...listVolumeNames(is).keys()].filter((name) => {
    // `listNeededGrants` covers the names without the caller's prefix.
    if (kept.has(name) || listStacksOfName(caller.stacks, name).length === 0) return false
    const claims = listClaims(name).filter((each) => isOfPrefix(name, each))
    return claims.length > 0 && !claims.some((claim) => owns(caller, claim))
  })
  const grants = needed.map((name) => `volume=${name}`)
  checkGrants(caller, grants, `deploy service ${is.annotations?.name}`)
}

/**
 * A route on another scope's host would take a part of its requests, with its cookies. If an
 * administrator has divided a host, a caller may still add routes below its own paths.
 */
function checkHosts({ caller, before, was, is }: SpecWrite): void {
  const added = listAddedRoutes(before, was, is)
  if (added.length === 0) return
  const owned = new Map<Owner, boolean>()
  const isOwn = ({ owner }: HostClaim): boolean => {
    return owned.getOrInsertComputed(owner, () => owns(caller, { owner }))
  }
  for (const route of added) {
    // A remembered route keeps others away, but gives no right to a host that they have got since.
    const present = CLAIMS.hosts(before)(route.host).filter(
      (claim) => claim.kind !== 'remembered' || !isOwn(claim),
    )
    // The same holds for a former one. If several scopes have had the route, each may take it again.
    const former = CLAIMS.formerHosts(before)(route.host)
    const hasHadIt = former.some(
      (claim) =>
        'route' in claim && isOwn(claim) && getRouteKey(claim.route) === getRouteKey(route),
    )
    const neighbours = [...present, ...(hasHadIt ? [] : former.filter((claim) => !isOwn(claim)))]
    if (route.host === ANY_HOST && !neighbours.some(isOwn))
      throw newDenial(
        caller,
        `may not add route ${getRouteKey(route)}: it takes all hosts, so an administrator must add it`,
      )
    if (neighbours.every(isOwn)) continue
    if (neighbours.some(({ kind }) => kind === 'api'))
      throw newDenial(
        caller,
        `may not add route ${getRouteKey(route)}: the API uses that host, so choose another`,
      )
    const sameHost = neighbours.flatMap((claim) =>
      'route' in claim && claim.host === route.host ? claim : [],
    )
    // The routers choose a route with its case, and its guard without.
    const isBelowOwn = [(each: Route) => each, inLowerCase].every((spell) => {
      // This route would get the requests today.
      const [current] = sameHost
        .filter((claim) => covers(spell(claim.route), spell(route)))
        .sort((left, right) => compareRoutes(left.route, right.route))
      return current !== undefined && isOwn(current)
    })
    const use = present.every(isOwn)
      ? 'has that host in a revision for rollbacks'
      : 'uses that host'
    if (!isBelowOwn)
      throw newDenial(
        caller,
        `may not add route ${getRouteKey(route)}: a service outside its scope ${use}, so an administrator must add it`,
      )
  }
}

/**
 * An anti-affinity also keeps the other service away from this service's nodes, and an affinity
 * shows where the other service runs. A dependency shows its state, and joins its updates.
 */
function checkNamedServices({ caller, after, was, is }: SpecWrite): void {
  const stack = labelsOf(is).get(STACK_LABEL)
  const isOwn = (name: string): boolean => {
    const [known] = after.services.by('name', nameKey(name))
    if (known !== undefined) return isInScope(caller, labelsOf(known.spec))
    return isOwnName(
      after,
      { ...caller, stacks: [...caller.stacks, ...(stack ? [stack] : [])] },
      name,
    )
  }
  type Mentions = readonly { readonly service: string }[] | undefined
  const check = (what: string, kept: Mentions, named: Mentions): void => {
    const needed = (named ?? [])
      .filter((mention) => !kept?.some((each) => isEqual(each, mention)) && !isOwn(mention.service))
      .map(({ service }) => `service=${service}`)
    checkGrants(caller, needed, `name a service outside its scope in ${what}`)
  }
  check('an affinity', was?.task?.placement?.affinities, is.task?.placement?.affinities)
  check('a dependency', was?.dependencies, is.dependencies)
}

/** On a shared network, an alias would attract the traffic for another stack's service. */
function checkAliases({ caller, after, was, is }: SpecWrite): void {
  const findStack = newForeignStackFinder(after, caller)
  for (const { target, aliases } of is.task?.networks ?? []) {
    if (isInScope(caller, labelsOf(after.networks.get(target)?.spec))) continue
    const kept = new Set(was?.task?.networks.find((each) => each.target === target)?.aliases)
    const isTaken = (name: string): boolean => {
      const [{ spec } = { spec: undefined }] = after.services.by('name', nameKey(name))
      const isThere = spec?.task?.networks.some((each) => each.target === target) === true
      return isThere ? !isInScope(caller, labelsOf(spec)) : findStack(name) !== undefined
    }
    const needed = aliases
      .filter((alias) => !kept.has(alias))
      .map((alias) => alias.replace(/^tasks\./i, ''))
      .filter(isTaken)
      .map((name) => `service=${name}`)
    checkGrants(caller, needed, 'use the name of a service outside its scope as an alias')
  }
}

function inLowerCase(route: Route): Route {
  return { ...route, path: route.path.toLowerCase() }
}

/** Returns whether `outer` matches every path that `inner` matches. */
function covers(outer: Route, inner: Route): boolean {
  const paths = { exact: [''], segments: ['', '/'], prefix: ['', '/', 'x'] }[inner.match]
  return paths.every((rest) => matchesPath(outer, `${inner.path}${rest}`))
}
