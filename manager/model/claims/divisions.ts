/**
 * Tells a caller without a scope that a write divides a host, a port or a volume between stacks
 * (docs/access.md). A caller with a scope is refused instead, or has a grant. Only what the write
 * adds counts, so the next deployment of the same file says nothing.
 */

import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { getRouteKey } from '../../../rules/routes/route.ts'
import { type Change, changedId } from '../../store/change.ts'
import { portKey } from '../../store/claim-keys.ts'
import { viewAfter } from '../../store/draft.ts'
import type { View } from '../../store/view.ts'
import { type ApiCaller, isScoped } from '../access/access.ts'
import { listAddedRoutes } from '../routes/claims.ts'
import { findStackName } from '../stacks.ts'
import { listRememberedRoutes } from './hosts.ts'
import type { Owner } from './owner.ts'
import { listAddedPorts } from './ports.ts'
import { CLAIMS } from './table.ts'
import { listVolumeNames } from './volumes.ts'

const WARNINGS_MAX = 5

/** What one service, or the settings of one stack, begin to use. */
type Addition = {
  readonly stack: string | undefined
  readonly routes: readonly Route[]
  readonly was?: ServiceSpec | undefined
  readonly is?: ServiceSpec | undefined
}

/** Returns one warning for each thing that the changes divide. */
export function listDivisions(
  before: View,
  caller: Pick<ApiCaller, 'stacks' | 'labels'>,
  changes: readonly Change[],
): readonly string[] {
  // A caller with a scope must not learn who else uses a host or a volume.
  if (isScoped(caller)) return []
  const own = changes.filter(({ table }) => table === 'services' || table === 'stackSettings')
  if (!own.some((change) => mayDivide(before, change))) return []
  const after = viewAfter(before, own)
  const [listPorts, listVolumes] = [CLAIMS.ports(after), CLAIMS.volumes(after)]
  const listPrefixes = CLAIMS.prefixes(after)
  const warnings = new Map<string, string>()
  // A thousand services of one stack can share a volume or a host.
  const seen = new Set<string>()
  const isFirst = (stack: string | undefined, what: string): boolean =>
    seen.size < seen.add(`${stack} ${what}`).size
  for (const { stack, routes, was, is } of listAdditions(before, after, own)) {
    const tell = (what: string, claims: readonly { readonly owner: Owner }[], effect: string) => {
      const other = claims.find(({ owner }) => owner[0]?.get(STACK_LABEL) !== stack)
      if (other === undefined || warnings.has(what)) return
      const parties = `${nameOf(stack)} and ${nameOf(other.owner[0]?.get(STACK_LABEL))}`
      warnings.set(what, `${what} is now divided between ${parties}: ${effect}`)
    }
    for (const { host } of routes) {
      if (!isFirst(stack, `host ${host}`)) continue
      // A stack takes a host from the route `*` with its first route, so the state before tells.
      const certified = CLAIMS.hosts(before)(host).filter(({ kind }) => kind === 'certificate')
      const claims = [...CLAIMS.hosts(after)(host), ...certified]
      tell(`host ${host}`, claims, 'each can get requests and cookies that are meant for the other')
    }
    for (const port of listAddedPorts(was, is)) {
      if (!isFirst(stack, `port ${portKey(port)}`)) continue
      const claims = listPorts(port).filter(({ kind }) => kind === 'published')
      tell(`port ${portKey(port)}`, claims, 'it leads to one or the other, depending on the node')
    }
    const kept = listVolumeNames(was)
    for (const name of listVolumeNames(is).keys()) {
      if (kept.has(name) || !isFirst(stack, `volume ${name}`)) continue
      const claims = listVolumes(name).filter(({ kind }) => kind === 'mounted')
      const longest = listPrefixes(name, name.startsWith(`${stack}_`) ? stack?.length : 0).slice(-1)
      tell(`volume ${name}`, [...claims, ...longest], 'both can reach its files')
    }
    if (warnings.size >= WARNINGS_MAX) break
  }
  return [...warnings.values()].slice(0, WARNINGS_MAX)
}

function mayDivide(view: View, change: Change): boolean {
  if (change.table !== 'services') return true
  const spec = change.kind === 'remove' ? undefined : change.object.spec
  const { length } = listAddedRoutes(view, undefined, spec)
  return length + listAddedPorts(undefined, spec).length + listVolumeNames(spec).size > 0
}

function listAdditions(before: View, after: View, changes: readonly Change[]): readonly Addition[] {
  const listIds = (name: Change['table']) => [
    ...new Set(changes.filter(({ table }) => table === name).map(changedId)),
  ]
  const listRemembered = (view: View, id: string): readonly Route[] =>
    listRememberedRoutes(view, view.stackSettings.get(id)?.routes ?? [])
  const ofServices = listIds('services').flatMap((id) => {
    const [was, is] = [before, after].map((view) => view.services.get(id)?.spec)
    if (was === is) return []
    return { stack: findStackName({ spec: is }), routes: listAddedRoutes(after, was, is), was, is }
  })
  const ofSettings = listIds('stackSettings').map((id) => {
    const kept = new Set(listRemembered(before, id).map(getRouteKey))
    const routes = listRemembered(after, id).filter((route) => !kept.has(getRouteKey(route)))
    return { stack: after.stackSettings.get(id)?.stack, routes }
  })
  return [...ofServices, ...ofSettings]
}

function nameOf(stack: string | undefined): string {
  return stack === undefined ? 'a service without a stack' : `stack ${stack}`
}
