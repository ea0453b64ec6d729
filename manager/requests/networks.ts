/**
 * Handles requests to create and remove networks. Users cannot change one (docs/overlay.md). All
 * settings are validated here, before a subnet is allocated. The allocation can then fail only for
 * lack of a free subnet. Error messages match Docker Swarm's where it has an equivalent.
 */

import { findAddress, findSubnet, isInSubnet, overlaps, type Subnet } from '../../lib/cidr.ts'
import { MTU_OPTION } from '../../lib/docker/network-options.ts'
import { refusal } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import type { NetworkCreate, NetworkRemove, NetworkRotateKeys } from '../../proto/gen/control.ts'
import { emptyNetwork, type Network, type Task } from '../../proto/gen/objects.ts'
import {
  type Annotations,
  emptyNetworkSpec,
  type IpamConfig,
  type NetworkSpec,
} from '../../proto/gen/specs.ts'
import { ENCRYPTED_OPTION } from '../../rules/encryption.ts'
import { checkDrivers, findIpamPlugin, findNetworkPlugin } from '../../rules/plugins/drivers.ts'
import { IPV6_MTU_MIN } from '../../rules/vxlan.ts'
import { rotateKeys } from '../model/keys/network-keys.ts'
import { checkNetworkName, formatTaskName } from '../model/naming.ts'
import {
  findIngress,
  isOnAbsentNode,
  listAttachments,
  listHolders,
  listTakenSubnets,
  markLeftover,
  mayBeLeftOver,
  usesIngress,
} from '../model/networks.ts'
import { hasNetworkDriver, hasPlugin, nameOfNode } from '../model/node.ts'
import { isUnderWay } from '../model/update-status.ts'
import type { Handle } from '../store/handler.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { ConflictError } from './hidden-services.ts'
import { checkAnnotations } from './validate.ts'

/** The driver options that users can set for a network. All other options are refused. */
const OPTIONS = [MTU_OPTION, ENCRYPTED_OPTION]
/**
 * The minimum interval between encryption key rotations, in milliseconds. It gives all nodes time
 * to switch to the new keys before the next rotation.
 */
const ROTATION_MS = 60_000
const MTU_MIN = { ipv4: 576, ipv6: IPV6_MTU_MIN } as const
const MTU_MAX = 65_535
/** The range of prefix lengths allowed for a network's IPv4 subnet. */
export const PREFIX_MIN = 8
const PREFIX_MAX = 29

/**
 * Creates a network without a subnet, which the allocator assigns later. `reply.id` is the ID of
 * the new network.
 */
export const handleNetworkCreate: Handle<NetworkCreate> = (view, request, { random }) => {
  const spec = request.spec ?? emptyNetworkSpec
  const name = spec.annotations?.name ?? ''
  checkNetworkName(name)
  checkAnnotations(spec.annotations)
  if ([...view.networks.by('name', nameKey(name))].length > 0)
    throw refusal(`network with name ${name} already exists`, 'already-exists')
  checkDrivers(spec)
  if (spec.driver === 'macvlan') checkMacvlan(spec)
  else if (findNetworkPlugin(spec) !== undefined) checkPlugin(view, spec)
  else checkOverlay(view, spec)
  const object: Network = { ...emptyNetwork, id: newId(random), spec }
  return { changes: [{ kind: 'create', table: 'networks', object }], reply: { id: object.id } }
}

/** Removes a network. Throws an error if a service or a standalone container uses it. */
export const handleNetworkRemove: Handle<NetworkRemove> = (view, { id }) => {
  const network = view.networks.get(id)
  if (network === undefined) throw refusal(`network ${id} not found`, 'not-found')
  const name = network.spec?.annotations?.name ?? id
  const inUse = (user: string, service: Annotations | undefined): ConflictError =>
    new ConflictError('failed-precondition', {
      named: `network ${name} is in use by ${user}`,
      unnamed: `network ${name} is in use by another service or container`,
      services: [service],
    })
  for (const { spec, previousSpec, updateStatus } of view.services.list()) {
    const service = spec?.annotations?.name ?? ''
    // During an update, the networks in the service's previous spec count as in use too, because
    // the update may be rolled back.
    const before = isUnderWay(updateStatus) ? previousSpec : undefined
    if (network.spec?.ingress === true && usesIngress(spec?.annotations, spec?.endpoint))
      throw new ConflictError('failed-precondition', {
        named: `ingress network cannot be removed because service ${service} depends on it`,
        unnamed: 'ingress network cannot be removed because a service depends on it',
        services: [spec?.annotations],
      })
    const attachments = [...listAttachments(spec?.task), ...listAttachments(before?.task)]
    if (attachments.some(({ target }) => target === id))
      throw inUse(`service ${service}`, spec?.annotations)
  }
  const holders = listHolders(view, id)
  const task = holders.find((each) => !isOnAbsentNode(view, each)) ?? holders[0]
  if (task !== undefined && !mayBeLeftOver(view, network, holders)) {
    const absence = isOnAbsentNode(view, task) ? ` on ${describeAbsence(view, [task])}` : ''
    throw inUse(`task ${formatTaskName(task)}${absence}`, task.serviceAnnotations)
  }
  for (const { attachedAddresses, description } of view.nodes.list()) {
    const user = attachedAddresses.find(({ address }) => address?.networkId === id)
    if (user === undefined) continue
    const { name: container = user.containerId } =
      description?.attachments.find(({ containerId }) => containerId === user.containerId) ?? {}
    throw inUse(`container ${container} on node ${description?.hostname}`, undefined)
  }
  if (task === undefined)
    return { changes: [{ kind: 'remove', table: 'networks', id }], reply: { id } }
  const warning = `tasks may still run on ${describeAbsence(view, holders)}: network ${name} stays until they have stopped or that node is removed, and then goes by itself`
  return { changes: markLeftover(network, true), reply: { id, warnings: [warning] } }
}

function describeAbsence(view: View, tasks: readonly Task[]): string {
  const names = [...new Set(tasks.map(({ nodeId }) => nodeId))].map((id) => {
    const node = view.nodes.get(id)
    return node === undefined ? id : nameOfNode(node)
  })
  return names.length === 1
    ? `node ${names[0]}, which is down`
    : `nodes ${names.sort().join(', ')}, which are down`
}

/**
 * Rotates the keys of all encrypted networks. No packets are lost while nodes switch to the new
 * keys (docs/encryption.md).
 */
export const handleNetworkRotateKeys: Handle<NetworkRotateKeys> = (view, _, { now }) => {
  const rotated = rotateKeys(view.networks.list(), now)
  const [first] = [...view.networks.list()].filter(({ keyGeneration }) => keyGeneration > 0)
  if (first === undefined)
    throw refusal('there is no encrypted network: create one with --opt encrypted', 'not-found')
  const waitMs = first.keySinceMs + ROTATION_MS - now
  if (first.keyGeneration > 1 && waitMs > 0)
    throw refusal(
      `nodes are still switching to the last keys: try again in ${Math.ceil(waitMs / 1_000)} s`,
      'failed-precondition',
    )
  const changes = rotated.map((object) => ({
    kind: 'update' as const,
    table: 'networks' as const,
    object,
  }))
  return { changes, reply: {} }
}

function checkOverlay(view: View, spec: NetworkSpec): void {
  if (spec.driver !== 'overlay')
    throw refusal(
      `driver "${spec.driver}" is not supported in swarm mode, only "overlay", "macvlan" and plugins`,
    )
  if (spec.configFrom !== '')
    throw refusal(
      `an overlay network cannot use config-only networks such as "${spec.configFrom}": use driver macvlan for that`,
    )
  if (spec.ingress) checkIngress(view, spec)
  checkOptions(spec)
  checkIpam(view, spec)
}

/**
 * Validates a macvlan network. Settings such as the subnet are rejected here, because each node
 * defines them locally with `docker network create --config-only`.
 */
function checkMacvlan(spec: NetworkSpec): void {
  const { internal, ingress } = spec
  if (spec.configFrom === '')
    throw refusal(
      'a macvlan network needs config-only networks: create one with the same name on each node (network create --config-only), and name it with --config-from',
    )
  checkConfigFrom(spec)
  if (internal || ingress)
    throw refusal(
      `a macvlan network cannot be ${internal ? 'internal' : 'the ingress network'}: it is part of the physical network`,
    )
}

/** Validates a plugin's network. Each node creates it in its own plugin, for its own tasks. */
function checkPlugin(view: View, spec: NetworkSpec): void {
  const { driver, configFrom, ipam, ipv6, internal, ingress } = spec
  if (![...view.nodes.list()].some((node) => hasNetworkDriver(node, driver)))
    throw refusal(
      `network plugin "${driver}" not found on any node: start the service that provides it`,
      'not-found',
    )
  if (internal || ingress)
    throw refusal(
      `a plugin's network cannot be ${internal ? 'internal' : 'the ingress network'}: the plugin decides what it reaches`,
    )
  if (configFrom !== '') checkConfigFrom(spec)
  if (ipv6 || ipam.length > 1 || ipam.some((each) => checkIpamConfig(each).address.bits !== 32))
    throw refusal("a plugin's network for services has one IPv4 subnet, and no IPv6")
  const { name } = findIpamPlugin(spec) ?? {}
  if (name !== undefined && ![...view.nodes.list()].some((node) => hasPlugin(node, 'IPAM', name)))
    throw refusal(
      `IPAM plugin "${name}" not found on any node: start the service that provides it`,
      'not-found',
    )
  // An overlay network of the same deployment has its subnet only in its spec.
  const used = [...view.networks.list()].flatMap((each) => [
    ...each.ipam,
    ...(each.spec?.ipam ?? []),
  ])
  checkFree(
    ipam,
    used.map(({ subnet }) => subnet),
  )
}

function checkConfigFrom({ configFrom, ipam, ipamDriver, ipv6, options }: NetworkSpec): void {
  checkNetworkName(configFrom)
  if (ipam.length > 0 || ipamDriver !== '' || ipv6)
    throw refusal(
      'user specified configurations are not supported if the network depends on a configuration network',
    )
  if (options.size > 0)
    throw refusal(
      'network driver options are not supported if the network depends on a configuration network',
    )
}

function checkIngress(view: View, { attachable, internal }: NetworkSpec): void {
  const other = findIngress(view)
  if (other !== undefined)
    throw refusal(`ingress network (${other.id}) is already present`, 'already-exists')
  if (attachable) throw refusal('ingress network cannot be attachable')
  if (internal) throw refusal('ingress network cannot be internal')
}

function checkOptions({ options, ipv6 }: NetworkSpec): void {
  for (const [option, value] of options) {
    if (!OPTIONS.includes(option))
      throw refusal(`option "${option}" is not supported, only ${OPTIONS.join(' and ')}`)
    if (option === ENCRYPTED_OPTION) {
      if (!['', 'true', 'false'].includes(value))
        throw refusal(`option ${option}: "${value}" is neither true nor false`)
      continue
    }
    const min = ipv6 ? MTU_MIN.ipv6 : MTU_MIN.ipv4
    if (!/^[0-9]{1,5}$/.test(value) || Number(value) < min || Number(value) > MTU_MAX)
      throw refusal(`option ${option}: "${value}" is not a number from ${min} to ${MTU_MAX}`)
  }
}

/**
 * Validates the subnets of a network: at most one IPv4 and one IPv6 subnet. A task with the nth
 * IPv4 address also gets the nth IPv6 address, so the IPv6 subnet must not be the smaller one.
 */
function checkIpam(view: View, { ipam, ipv6 }: NetworkSpec): void {
  const subnets = ipam.map((config) => ({ config, subnet: checkIpamConfig(config) }))
  const v4 = subnets.filter(({ subnet }) => subnet.address.bits === 32)
  const v6 = subnets.filter(({ subnet }) => subnet.address.bits === 128)
  if (v4.length > 1 || v6.length > 1)
    throw refusal(
      `only one subnet of each family is supported, not ${ipam.map(({ subnet }) => subnet).join(', ')}`,
    )
  const [one] = v4
  const [six] = v6
  if (one !== undefined) {
    const { prefixLength } = one.subnet
    if (prefixLength < PREFIX_MIN || prefixLength > PREFIX_MAX)
      throw refusal(
        `subnet ${one.config.subnet} must have a length from /${PREFIX_MIN} to /${PREFIX_MAX}`,
      )
  }
  if (six !== undefined) {
    if (!ipv6) throw refusal(`IPv6 subnet ${six.config.subnet} needs IPv6 to be enabled (--ipv6)`)
    if (six.config.range !== '')
      throw refusal(
        `IPv6 range ${six.config.range} is not supported: each task gets the same offset as in the IPv4 subnet`,
      )
    const hostBits = 32 - (one?.subnet.prefixLength ?? PREFIX_MIN)
    if (128 - six.subnet.prefixLength < hostBits)
      throw refusal(`IPv6 subnet ${six.config.subnet} has fewer addresses than the IPv4 one`)
  }
  checkFree(ipam, [...view.networks.list()].flatMap(listTakenSubnets))
}

function checkFree(ipam: readonly IpamConfig[], taken: readonly string[]): void {
  const used = taken.flatMap((text) => findSubnet(text) ?? [])
  for (const config of ipam)
    if (used.some((other) => overlaps(other, checkIpamConfig(config))))
      throw refusal(
        `invalid pool request: Pool overlaps with other one on this address space: ${config.subnet}`,
      )
}

/**
 * Checks that the gateway, the address range and the reserved addresses are within the subnet.
 * Returns the parsed subnet.
 */
export function checkIpamConfig({ subnet: text, range, gateway, auxiliary }: IpamConfig): Subnet {
  const subnet = findSubnet(text)
  if (subnet === undefined)
    throw refusal(`IPAM: "${text}" is not a valid subnet, such as 10.1.0.0/24`)
  const inside = findSubnet(range)
  if (
    range !== '' &&
    (inside === undefined ||
      !isInSubnet(inside.address, subnet) ||
      inside.prefixLength < subnet.prefixLength)
  )
    throw refusal(`IPAM: range "${range}" is not a part of subnet ${text}`)
  for (const address of [...(gateway === '' ? [] : [gateway]), ...auxiliary.values()]) {
    const found = findAddress(address)
    if (found === undefined || !isInSubnet(found, subnet))
      throw refusal(`IPAM: address "${address}" is not in subnet ${text}`)
  }
  return subnet
}
