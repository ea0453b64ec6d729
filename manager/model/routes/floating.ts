/** Chooses the routers that may hold the floating address (docs/floating-address.md). */

import { sortByRank } from '../../../lib/sort-by-rank.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import type { Floating } from '../../../proto/gen/routes.ts'
import { FLOATING_ROUTERS_MAX } from '../../../rules/routes/route.ts'
import type { Change } from '../../store/change.ts'
import type { View } from '../../store/view.ts'
import { findRouting, getRoutingSpec, isRouter } from './routes.ts'

const PASSWORD_LENGTH = 8

/**
 * Returns the routers that take part, the oldest first. A router that is down stays, so that it
 * and the others still know each other when a partition heals.
 */
export function listFloatingRouters(view: View): readonly Node[] {
  const spec = getRoutingSpec(view)
  const able = [...view.nodes.list()].filter(
    (node) =>
      isRouter(spec, node) &&
      node.description !== undefined &&
      /^[\d.]+$/.test(node.status?.addr ?? ''),
  )
  const byId = able.sort((a, b) => (a.id < b.id ? -1 : 1))
  return sortByRank(byId, ({ meta }) => [meta?.createdMs ?? 0]).slice(0, FLOATING_ROUTERS_MAX)
}

export function findFloating(view: View): Floating | undefined {
  const { floatingAddress: address, floatingHook: hook } = getRoutingSpec(view)
  if (address === '') return undefined
  return {
    address,
    hook,
    password: findRouting(view)?.id.slice(0, PASSWORD_LENGTH) ?? '',
    routers: listFloatingRouters(view).map(({ id, status }) => ({
      nodeId: id,
      addr: status?.addr ?? '',
    })),
  }
}

export function holdsFloating({ description, status }: Node): boolean {
  return description?.router?.holdsFloating === true && status?.state !== 'down'
}

/** A restored swarm may be a drill, which must not take the visitors of the original. */
export function giveUpFloating(view: View): readonly Change[] {
  const routing = findRouting(view)
  if (!routing?.spec?.floatingAddress) return []
  const { floatingAddress: restoredAddress, floatingHook: restoredHook } = routing.spec
  const spec = { ...routing.spec, floatingAddress: '', floatingHook: '' }
  const object = { ...routing, spec, restoredAddress, restoredHook }
  return [{ kind: 'update', table: 'routings', object }]
}
