/**
 * Finds networks that have no addresses or too few, and those whose subnet overlaps a route on a node. Tasks on
 * such a network cannot reach the hosts behind the route.
 */
import { formatFull, formatScarce } from '../model/networks.ts'
import { findSiteOverlaps, formatSiteOverlaps } from '../model/site-overlaps.ts'
import type { View } from '../store/view.ts'
import type { Facts } from './facts.ts'
import { hashText, type Problem, SWARM, splitMessage } from './problem.ts'

/** A large service gets its addresses in waves. */
const SHORTAGE_DELAY_MS = 5_000

export function findNetworkProblems({ view }: Facts): readonly Problem[] {
  const networks = [...view.networks.list()]
  const empty = networks
    .filter(({ error }) => error !== '')
    .map(({ id, spec, error }): Problem => {
      const { name = id, labels = SWARM.labels } = spec?.annotations ?? {}
      return {
        key: `network ${id}`,
        check: 'subnets',
        severity: 'problem',
        subject: { kind: 'network', id, name, labels },
        title: `network ${name} has no addresses`,
        cause: error,
        fix: `create it again with a free --subnet, after you remove it: tsswarm network rm ${name}`,
      }
    })
  // Networks that overlap the same routes are reported together.
  const overlaps = findSiteOverlaps(networks, view.nodes.list())
  const groups = Map.groupBy(overlaps, ({ routes }) => [...routes.keys()].join())
  const overlapping = [...groups].map(
    ([routes, group]): Problem => ({
      key: `subnets ${hashText(routes)}`,
      check: 'subnets',
      severity: 'warning',
      subject: SWARM,
      ...splitMessage(formatSiteOverlaps(group)),
      fix: 'if tasks need these machines, create the network again with a free --subnet (and --ingress for the ingress network)',
    }),
  )
  return [...empty, ...findShortages(view), ...overlapping]
}

function findShortages(view: View): readonly Problem[] {
  const waiting = Map.groupBy(view.tasks.by('unallocated', 'new'), ({ status }) => status?.error)
  if (waiting.size === 0) return []
  return [...view.networks.list()].flatMap((network): readonly Problem[] => {
    const { name = network.id, labels = SWARM.labels } = network.spec?.annotations ?? {}
    const isFull = waiting.has(formatFull(network))
    if (!isFull && !waiting.has(formatScarce(network))) return []
    const subnet = network.ipam[0]?.subnet
    const flags = network.spec?.ingress ? '--ingress --subnet' : '--subnet'
    const scale = 'scale down or correct the services whose tasks are pending'
    return [
      {
        key: `addresses ${network.id}`,
        check: 'subnets',
        severity: 'warning',
        subject: { kind: 'network', id: network.id, name, labels },
        title: `network ${name} is short of addresses`,
        cause: isFull
          ? `new tasks wait for an address in ${subnet}`
          : `tasks without a node hold many addresses in ${subnet}, and the rest is kept for other services`,
        fix: isFull
          ? `${scale}; or remove the network's services, and create it again with a larger subnet: tsswarm network create ${flags} SUBNET ${name}`
          : scale,
        delayMs: SHORTAGE_DELAY_MS,
      },
    ]
  })
}
