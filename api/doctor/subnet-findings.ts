/**
 * Checks the subnets of swarm networks for `tsswarm doctor`. A subnet must not overlap a route on
 * any node. Otherwise, tasks on that network could not reach the hosts behind the route. Networks
 * that overlap the same routes are reported together.
 */
import { findSiteOverlaps, formatSiteOverlaps } from '../../manager/model/site-overlaps.ts'
import type { View } from '../../manager/store/view.ts'
import type { Finding } from './findings.ts'

export function checkSubnets(view: View): readonly Finding[] {
  const found = findSiteOverlaps(view.networks.list(), view.nodes.list())
  if (found.length === 0)
    return [
      { check: 'subnets', result: 'ok', message: 'do not overlap with any route', advice: '' },
    ]
  const groups = Map.groupBy(found, ({ routes }) => [...routes.keys()].join())
  return [...groups.values()].map((group) => ({
    check: 'subnets',
    result: 'warning',
    message: formatSiteOverlaps(group),
    advice:
      'if tasks need these machines, create the network again with a free --subnet (and --ingress for the ingress network)',
  }))
}
