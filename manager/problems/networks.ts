/**
 * Finds networks that have no addresses or too few, and those whose subnet overlaps a route on a node. Tasks on
 * such a network cannot reach the hosts behind the route. It also finds the networks that cross the
 * internet unencrypted.
 */

import { withoutPrefixLength } from '../../lib/cidr.ts'
import { isWanted } from '../../proto/task-state.ts'
import { isPublicAddress } from '../../rules/public-address.ts'
import { findDetail } from '../../rules/reasons/codes.ts'
import { isNodeAllocated, listUndecidedNetworks } from '../model/networks.ts'
import { getDataPathAddr, hasNetworkDriver, lacksWireGuard } from '../model/node.ts'
import { formatNames } from '../model/routes/status.ts'
import { findSiteOverlaps, formatSiteOverlaps } from '../model/site-overlaps.ts'
import type { View } from '../store/view.ts'
import { formatNodes } from './broken-links.ts'
import type { Facts } from './facts.ts'
import { hashText, type Problem, SWARM, splitMessage, subjectOfNode } from './problem.ts'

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
  return [
    ...empty,
    ...findDuplicates(view),
    ...findShortages(view),
    ...overlapping,
    ...checkEncryption(view),
  ]
}

function findDuplicates(view: View): readonly Problem[] {
  const networks = [...view.networks.list()].filter(isNodeAllocated)
  if (networks.length === 0) return []
  const held = [...view.tasks.list()].flatMap(({ desiredState, status }) =>
    isWanted(desiredState) && status?.state === 'running' ? status.networks : [],
  )
  return networks.flatMap(({ id, spec }): readonly Problem[] => {
    const addresses = held.flatMap((each) => (each.networkId === id ? each.addresses : []))
    const twice = [...Map.groupBy(addresses, withoutPrefixLength)].flatMap(([address, all]) =>
      all.length > 1 ? address : [],
    )
    if (twice.length === 0) return []
    const { name = id, labels = SWARM.labels } = spec?.annotations ?? {}
    return [
      {
        key: `duplicates ${id}`,
        check: 'subnets',
        severity: 'problem',
        subject: { kind: 'network', id, name, labels },
        title: `network ${name} has duplicate addresses`,
        cause: `several tasks have ${formatNames(twice.sort())}`,
        fix: 'create it again with an IPAM plugin that all nodes share, or give each node its own --ip-range in a config-only network',
      },
    ]
  })
}

function findShortages(view: View): readonly Problem[] {
  const waiting = Map.groupBy(view.tasks.by('unallocated', 'new'), ({ status }) =>
    findDetail(status, 'network-full'),
  )
  if (waiting.size === 0) return []
  return [...view.networks.list()].flatMap((network): readonly Problem[] => {
    const { name = network.id, labels = SWARM.labels } = network.spec?.annotations ?? {}
    if (!waiting.has(name)) return []
    const isIngress = network.spec?.ingress === true
    const flags = isIngress ? '--ingress --subnet' : '--subnet'
    return [
      {
        key: `addresses ${network.id}`,
        check: 'subnets',
        severity: 'warning',
        subject: { kind: 'network', id: network.id, name, labels },
        title: `network ${name} is short of addresses`,
        cause: `new tasks wait for an address in ${network.ipam.map(({ subnet }) => subnet).join(', ')}`,
        fix: `scale a service down; or remove the network's services, and create it again with a larger subnet: tsswarm network create ${flags} SUBNET ${name}`,
        delayMs: SHORTAGE_DELAY_MS,
      },
    ]
  })
}

function checkEncryption(view: View): readonly Problem[] {
  const [cluster] = view.clusters.list()
  const isOn = cluster?.spec?.encryptsNetworks
  if (cluster === undefined || isOn === false) return []
  const nodes = [...view.nodes.list()].filter((node) => hasNetworkDriver(node, 'overlay'))
  const concerned = nodes.filter(
    isOn ? lacksWireGuard : (node) => isPublicAddress(getDataPathAddr(node)),
  )
  const [first] = concerned
  if (first === undefined) return []
  const common = { key: 'encryption', check: 'network', subject: subjectOfNode(first) } as const
  if (isOn)
    return [
      {
        ...common,
        severity: 'problem',
        title: `${formatNodes(concerned)}: WireGuard is missing`,
        cause:
          'the swarm encrypts its networks, so no route, published port or overlay works there',
        fix: "install wireguard-tools there, and wireguard-go if the kernel has no WireGuard; then run 'tsswarm doctor'",
      },
    ]
  const plain = listUndecidedNetworks(view).map(({ id, spec }) => spec?.annotations?.name ?? id)
  if (nodes.length < 2 || plain.length === 0) return []
  return [
    {
      ...common,
      severity: 'warning',
      title: `${formatNodes(concerned)}: traffic to other nodes crosses the internet unencrypted`,
      cause: `whoever is on the way can read and forge the packets of ${formatNames(plain.sort())}, including decrypted HTTPS`,
      fix: "open 51820/udp and 51821/udp between the nodes, and run 'tsswarm swarm update --encrypt-networks'; the tasks go on. If the path is private, add =false",
    },
  ]
}
