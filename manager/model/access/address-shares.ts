/** Measures the addresses that networks and services take, so that `shares.ts` can divide them. */
import { findSubnet, getSubnet, overlaps, type Subnet } from '../../../lib/cidr.ts'
import type { Network } from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { type Change, listNewSpecs } from '../../store/change.ts'
import type { View } from '../../store/view.ts'
import {
  DEFAULT_POOLS,
  DEFAULT_SUBNET_SIZE,
  findIngress,
  isNodeAllocated,
  listAttachments,
  usesIngress,
} from '../networks.ts'
import { type ApiCaller, isInScope, type Labels, newDenial } from './access.ts'
import { countMostTasks } from './quota.ts'

export type Use = { readonly labels: Labels | undefined; readonly amount: number }
export type Limit = {
  readonly what: string
  readonly max: number
  readonly table: Change['table']
  readonly list: (view: View) => readonly Use[]
  readonly advice?: string
}

/** Compose files choose their own subnets from these, also outside of the swarm's pools. */
const PRIVATE_RANGES = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10']
/** One site gets this much (RFC 4193). A half of the range would block every subnet that people choose. */
const IPV6_PREFIX_MIN = 48
/** The first address, the gateway and the last one. */
const RESERVED = 3

/** Returns the limits of the pools, the private ranges, and the networks of others that the changes use. */
export function listAddressLimits(
  view: View,
  caller: ApiCaller,
  changes: readonly Change[],
): readonly Limit[] {
  if (!changes.some(({ table }) => table === 'networks' || table === 'services')) return []
  const [cluster] = view.clusters.list()
  const pools = (cluster?.addressPools[0] ? cluster.addressPools : DEFAULT_POOLS).map(getSubnet)
  const unit = 2 ** (32 - (cluster?.subnetSize || DEFAULT_SUBNET_SIZE))
  const ofPools: Limit = {
    what: 'addresses of the address pools',
    max: pools.reduce((sum, pool) => sum + sizeOf(pool), 0),
    table: 'networks',
    list: (state) => listSubnetUses(state, pools, unit, unit),
  }
  // The ingress network grows into what the pools have left.
  const left = ofPools.list(view).reduce((rest, { amount }) => rest - amount, ofPools.max)
  const ingress = (findIngress(view)?.ipam ?? [])
    .map(({ subnet }) => getSubnet(subnet))
    .filter(({ address }) => address.bits === 32)
  const ofIngress: Limit = {
    what: 'addresses of the ingress network',
    max: Math.max(0, left) + (ingress.reduce((sum, subnet) => sum + sizeOf(subnet), 0) || unit),
    table: 'services',
    list: (state) =>
      listTaskUses(state, ({ annotations, endpoint }) => usesIngress(annotations, endpoint)),
  }
  const ofRanges = PRIVATE_RANGES.map((range): Limit => {
    const subnet = getSubnet(range)
    const list = (state: View) =>
      listSubnetUses(state, [subnet], 2 ** (32 - DEFAULT_SUBNET_SIZE), 0)
    return { what: `addresses of ${range}`, max: sizeOf(subnet), table: 'networks', list }
  })
  const attached = [...listNewSpecs(changes)].flatMap(([, spec]) => listAttachments(spec?.task))
  const ofNetworks = [...new Set(attached.map(({ target }) => target))]
    .flatMap((id) => view.networks.get(id) ?? [])
    .filter((each) => !isNodeAllocated(each) && !isInScope(caller, each.spec?.annotations?.labels))
    .map((network): Limit => {
      const [first] = network.ipam[0] ? network.ipam : (network.spec?.ipam ?? [])
      const subnet = findSubnet(first?.range || first?.subnet || '')
      const max = (subnet?.address.bits === 32 ? sizeOf(subnet) : unit) - RESERVED
      const isOn = ({ task }: ServiceSpec) =>
        listAttachments(task).some(({ target }) => target === network.id)
      const list = (state: View) => listTaskUses(state, isOn)
      return { what: `addresses of network ${nameOf(network)}`, max, table: 'services', list }
    })
  return [ofPools, ofIngress, ...ofRanges, ...ofNetworks]
}

/** Throws if the changes take an IPv6 subnet that is too wide, or the fixed address of another scope. */
export function checkAddresses(view: View, caller: ApiCaller, changes: readonly Change[]): void {
  for (const change of changes)
    if (change.table === 'networks' && change.kind === 'create')
      for (const { subnet } of change.object.spec?.ipam ?? []) {
        const found = findSubnet(subnet)
        if (found?.address.bits === 128 && found.prefixLength < IPV6_PREFIX_MIN)
          throw newDenial(
            caller,
            `may not take subnet ${subnet}: choose a /${IPV6_PREFIX_MIN} or a smaller one`,
          )
      }
  const listFixed = (spec: ServiceSpec | undefined): readonly string[] =>
    listAttachments(spec?.task).flatMap(({ target, addresses }) =>
      addresses.map(
        (address) => `${address} on network ${nameOf(view.networks.get(target)) || target}`,
      ),
    )
  const added = [...listNewSpecs(changes)].flatMap(([id, spec]) => [
    ...new Set(listFixed(spec)).difference(new Set(listFixed(view.services.get(id)?.spec))),
  ])
  if (added.length === 0) return
  const others = [...view.services.list()].filter(
    ({ spec }) => !isInScope(caller, spec?.annotations?.labels),
  )
  const [taken] = new Set(added).intersection(
    new Set(others.flatMap(({ spec }) => listFixed(spec))),
  )
  if (taken !== undefined)
    throw newDenial(
      caller,
      `may not take address ${taken}, which a service outside its scope has: choose another`,
    )
}

/** A subnet counts as at least one `unit`, which it blocks. A network without one will take `chosen`. */
function listSubnetUses(
  view: View,
  ranges: readonly Subnet[],
  unit: number,
  chosen: number,
): readonly Use[] {
  const measure = (network: Network): number => {
    const subnets = (network.ipam[0] ? network.ipam : (network.spec?.ipam ?? []))
      .flatMap(({ subnet }) => findSubnet(subnet) ?? [])
      .filter(({ address }) => address.bits === 32)
    if (subnets.length === 0) return isNodeAllocated(network) ? 0 : chosen
    return subnets
      .flatMap((subnet) =>
        ranges
          .filter((range) => overlaps(range, subnet))
          .map((range) => Math.min(sizeOf(range), Math.max(unit, sizeOf(subnet)))),
      )
      .reduce((sum, size) => sum + size, 0)
  }
  return [...view.networks.list()].map((network) => ({
    labels: network.spec?.annotations?.labels,
    amount: measure(network),
  }))
}

/** A service takes one address for each task, and one virtual IP. */
function listTaskUses(view: View, isUser: (spec: ServiceSpec) => boolean): readonly Use[] {
  return [...view.services.list()].flatMap(({ spec }) =>
    spec !== undefined && isUser(spec)
      ? { labels: spec.annotations?.labels, amount: countMostTasks(view, spec) + 1 }
      : [],
  )
}

function sizeOf({ prefixLength }: Subnet): number {
  return 2 ** (32 - prefixLength)
}
