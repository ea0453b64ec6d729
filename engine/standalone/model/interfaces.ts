/**
 * The rules for the MAC address and the link-local addresses that a user chooses for an interface
 * of a standalone container. `engine/network/interface-settings.ts` applies them on the host.
 */

import { withoutPrefixLength } from '../../../lib/cidr.ts'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { findMacOwner, macOf } from '../../../lib/mac.ts'
import { emptyTask, type Network, type NetworkAddress } from '../../../proto/gen/objects.ts'
import {
  emptyStandaloneContainer,
  emptyStandaloneOptions,
  type InterfaceSettings,
  type StandaloneContainer,
} from '../../../proto/gen/standalone.ts'
import { findNetworkPlugin } from '../../../rules/plugins/drivers.ts'
import { SEGMENT_MAC } from '../../network/segment-setup.ts'
import { DEFAULT_NETWORK } from '../../runtime/container-interface.ts'
import { newBridgeAddresses } from './bridge-rules.ts'
import { isAlive, statusOf } from './container-state.ts'
import type { WantedEndpoint } from './requests.ts'

/** A request to connect a container to a network, with the settings for the new interface. */
export type WantedConnection = WantedEndpoint & {
  readonly settings?: InterfaceSettings | undefined
  /** The name under which the container has waited for this network. */
  readonly awaitedAs?: string
}

/**
 * Returns a copy of the container, with `settings` applied to its interface on the given network.
 * If `settings` is undefined, the interface's settings are removed. On the default network,
 * undefined leaves the settings unchanged.
 */
export function withSettings(
  container: StandaloneContainer,
  networkId: string,
  settings: InterfaceSettings | undefined,
): StandaloneContainer {
  const { options = emptyStandaloneOptions } = container
  const interfaces = new Map(options.interfaces)
  if (networkId === DEFAULT_NETWORK) {
    if (settings === undefined) return container
    const isChanged = settings.macAddress !== interfaces.get(networkId)?.macAddress
    if (isChanged && isAlive(statusOf(container)))
      throw refusal(
        'a running container cannot get another MAC address on the default network: stop it first',
      )
  }
  if (settings === undefined) interfaces.delete(networkId)
  else interfaces.set(networkId, settings)
  return { ...container, options: { ...options, interfaces } }
}

/**
 * Throws a SwarmError if the MAC address or a link-local address in `settings` is not allowed on
 * this network.
 */
export function checkSettings({ spec }: Network, settings: InterfaceSettings | undefined): void {
  if (settings === undefined || spec?.driver === 'macvlan' || findNetworkPlugin(spec)) return
  if (settings.macAddress === SEGMENT_MAC)
    throw refusal(
      `MAC address ${SEGMENT_MAC} belongs to the gateway of the network: choose another one`,
    )
  const ipv6 = settings.linkLocalAddresses.find((address) => address.includes(':'))
  if (ipv6 !== undefined)
    throw new SwarmError(
      'unimplemented',
      `link-local address ${ipv6} is not supported on a bridge network: use an IPv4 address or a macvlan network`,
    )
}

/**
 * Allocates a container's IP addresses on a bridge network. By default, a container's MAC address
 * is derived from its IPv4 address. To avoid duplicate MAC addresses, an IPv4 address is skipped if
 * another container is configured with the derived MAC address. This happens when a client copies
 * an old container's settings to a new container.
 */
export function newAddresses(
  network: Network,
  others: readonly StandaloneContainer[],
  wanted: Pick<WantedEndpoint, 'address' | 'address6'>,
): readonly string[] {
  if (wanted.address !== '') return newBridgeAddresses(network, others, wanted)
  const addresses = others.flatMap(
    ({ options }) => findMacOwner(options?.interfaces.get(network.id)?.macAddress ?? '') ?? [],
  )
  const task = { ...emptyTask, networks: [{ networkId: network.id, addresses }] }
  return newBridgeAddresses(network, [...others, { ...emptyStandaloneContainer, task }], wanted)
}

/**
 * Throws a SwarmError if another container already has one of the container's MAC addresses on
 * the same network. Only one of the two could receive packets.
 */
export function refuseUsedMac(
  container: StandaloneContainer,
  containers: readonly StandaloneContainer[],
): void {
  const others = containers.filter((each) => each.id !== container.id && hasFinalLinks(each))
  for (const own of container.task?.networks ?? []) {
    const mac = findMac(container, own)
    if (mac === undefined) continue
    const user = others.find((other) =>
      other.task?.networks.some(
        (each) => each.networkId === own.networkId && findMac(other, each) === mac,
      ),
    )
    if (user !== undefined)
      throw new SwarmError(
        'already-exists',
        `MAC address ${mac} is already in use: container ${user.name} has it on the same network`,
      )
  }
}

/**
 * Whether the container's interfaces have their final MAC addresses. That is the case from creation
 * on, unless the container has custom settings, which take effect only at startup.
 */
function hasFinalLinks(container: StandaloneContainer): boolean {
  const status = statusOf(container)
  return isAlive(status) || (status.state === 'created' && !container.options?.interfaces.size)
}

function findMac(
  { options }: StandaloneContainer,
  { networkId, addresses: [address = ''] }: NetworkAddress,
): string | undefined {
  return options?.interfaces.get(networkId)?.macAddress || macOf(withoutPrefixLength(address))
}
