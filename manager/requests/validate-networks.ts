/**
 * Validates a service's networks and published ports against the other objects in the cluster. As
 * in Docker, network names are resolved to IDs. A port that another service already publishes is
 * rejected.
 */

import { addressAt, findAddress, findSubnet, formatAddress, isInSubnet } from '../../lib/cidr.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { findLenderName, NO_NETWORK } from '../../lib/docker/network-options.ts'
import { refusal } from '../../lib/errors.ts'
import type { Network } from '../../proto/gen/objects.ts'
import type { NetworkAttachment, ServiceSpec } from '../../proto/gen/specs.ts'
import { nameOf } from '../../proto/object-name.ts'
import { parseLinkOptions } from '../../rules/link-options.ts'
import { findTakenPort, type TakenPort } from '../model/claims/ports.ts'
import {
  findIngress,
  HOST_NETWORK,
  isIngressPublished,
  isNodeAllocated,
} from '../model/networks.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { ConflictError } from './hidden-services.ts'

/**
 * Returns the spec with its network names resolved to IDs. Throws if a network does not exist or
 * cannot be used by services.
 */
export function resolveNetworks(view: View, spec: ServiceSpec): ServiceSpec {
  const { task } = spec
  if (task === undefined || task.networks.length === 0) return spec
  if (task.networks.some(({ target }) => target === NO_NETWORK)) {
    if (task.networks.length > 1 || spec.endpoint?.ports[0])
      throw refusal('a service on the network "none" can have no other network, and no port')
    return spec
  }
  const [lender] = task.networks.flatMap(({ target }) => findLenderName(target) ?? [])
  if (lender !== undefined) {
    if (task.networks.length > 1 || spec.endpoint?.ports[0])
      throw refusal(
        `a service that uses the network of ${lender} can have no other network, and no port: give them to that service`,
      )
    const stack = spec.annotations?.labels.get(STACK_LABEL)
    if (stack === undefined || !lender.startsWith(`${stack}_`))
      throw refusal(`only a service of the same stack can use the network of ${lender}`)
    return spec
  }
  if (task.networks.some(({ target }) => target === HOST_NETWORK)) {
    if (task.networks.length > 1)
      throw refusal(
        'TaskTemplate.Networks: the network "host" cannot be combined with other networks',
      )
    if (isIngressPublished(spec.endpoint))
      throw refusal(
        'EndpointSpec: ports of tasks on the network "host" cannot be published with ingress mode',
      )
    if (spec.endpoint?.ports.some((port) => port.address !== '' || port.interface !== ''))
      throw refusal(
        'EndpointSpec.Ports: tasks on the network "host" choose where they listen: leave out address and interface',
      )
    return spec
  }
  const networks = task.networks.map((attachment) => resolveAttachment(view, attachment))
  const ids = networks.map(({ target }) => target)
  const twice = ids.find((id, at) => ids.indexOf(id) !== at)
  if (twice !== undefined)
    throw refusal(
      `TaskTemplate.Networks: network "${nameOf(view.networks.get(twice))}" is given twice`,
    )
  const names = networks
    .map(({ driverOptions }) => parseLinkOptions(driverOptions).name)
    .filter((name) => name !== '')
  const same = names.find((name, at) => names.indexOf(name) !== at)
  if (same !== undefined)
    throw refusal(`TaskTemplate.Networks.DriverOpts: two links cannot both be called "${same}"`)
  return { ...spec, task: { ...task, networks } }
}

/**
 * Throws an error if another service already publishes a port of this spec. Also throws an error if
 * the ports need an ingress network and the swarm has none. `id` is the ID of the service, or empty
 * for a new one.
 */
export function checkPublished(view: View, spec: ServiceSpec, id: string): void {
  if (isIngressPublished(spec.endpoint) && findIngress(view) === undefined)
    throw refusal(
      'service needs ingress network, but no ingress network is present',
      'failed-precondition',
    )
  const taken = findTakenPort(view, spec.endpoint, id)
  if (taken !== undefined) throw refuseTakenPort(taken)
}

export function refuseTakenPort({ port, inWay, service }: TakenPort): ConflictError {
  const how = inWay.publishMode === 'ingress' ? 'an ingress port' : 'a host-published port'
  const name = nameOf(service)
  return new ConflictError('invalid-argument', {
    named: `port '${port.publishedPort}' is already in use by service '${name}' (${service.id}) as ${how}`,
    unnamed: `port '${port.publishedPort}' is already in use by another service`,
    services: [service.spec?.annotations],
  })
}

/** Returns the attachment with the ID of its network, or throws if the service cannot have it. */
export function resolveAttachment(view: View, attachment: NetworkAttachment): NetworkAttachment {
  const [named] = view.networks.by('name', nameKey(attachment.target))
  const network = view.networks.get(attachment.target) ?? named
  if (network === undefined && attachment.target === 'bridge')
    throw refusal(
      `The network ${attachment.target} cannot be used with services. Only networks scoped to the swarm can be used, such as those created with the overlay driver.`,
      'permission-denied',
    )
  if (network === undefined) throw refusal(`network ${attachment.target} not found`)
  if (network.spec?.ingress === true)
    throw refusal(
      `Service cannot be explicitly attached to the ingress network "${nameOf(network)}"`,
    )
  if (isNodeAllocated(network) && attachment.addresses.length > 0)
    throw refusal(
      `TaskTemplate.Networks.Addresses: the ${network.spec?.driver} network "${nameOf(network)}" takes no fixed address, because each node assigns its own: leave out ipv4_address`,
    )
  for (const address of attachment.addresses) checkFixed(network, address)
  parseLinkOptions(attachment.driverOptions)
  if (isNodeAllocated(network) && attachment.driverOptions.size > 0)
    throw refusal(
      `TaskTemplate.Networks.DriverOpts: the ${network.spec?.driver} network "${nameOf(network)}" does not support them`,
    )
  return { ...attachment, target: network.id }
}

/**
 * Checks that a service's static IP address is within one of the network's subnets. If the network
 * has no allocated subnets yet, uses those in its spec.
 */
function checkFixed(network: Network, text: string): void {
  const address = findAddress(text)
  const subnets = network.ipam.length > 0 ? network.ipam : (network.spec?.ipam ?? [])
  const isFit = subnets.some(({ subnet: each, gateway }) => {
    const subnet = findSubnet(each)
    return (
      address !== undefined &&
      subnet !== undefined &&
      isInSubnet(address, subnet) &&
      (gateway || formatAddress(addressAt(subnet, 1))) !== text
    )
  })
  if (!isFit)
    throw refusal(
      `TaskTemplate.Networks.Addresses: "${text}" is not an address for tasks on network "${nameOf(network)}"`,
    )
}
