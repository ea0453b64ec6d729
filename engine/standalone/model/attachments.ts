/**
 * Connects standalone containers (those that are not part of a service) to swarm networks
 * (docs/overlay.md). Each node lists these containers in the description that it sends to the
 * managers. The managers allocate an address for each container and return it in the network's
 * endpoint table.
 */
import { findAddress, findSubnet, isInSubnet } from '../../../lib/cidr.ts'
import type { Attachment, Network, NetworkAddress, Task } from '../../../proto/gen/objects.ts'
import type { StandaloneContainer } from '../../../proto/gen/standalone.ts'
import type { NetworkTable } from '../../network/swarm/network-table.ts'
import { listAliases } from './aliases.ts'

export function isOnSwarm({ endpoints }: StandaloneContainer): boolean {
  return endpoints.some(({ ofSwarm }) => ofSwarm)
}

/**
 * Returns the container's name, aliases and address on each swarm network that the container uses.
 * The node reports this data to the managers.
 */
export function listAttachments(container: StandaloneContainer): readonly Attachment[] {
  const { id: containerId, name, endpoints } = container
  return endpoints
    .filter(({ ofSwarm }) => ofSwarm)
    .map(({ networkId: network, address }) => {
      return { containerId, network, name, aliases: listAliases(container, network), address }
    })
}

/**
 * Returns the address that the managers assigned to the container on this network, with the prefix
 * length of the subnet. `undefined` means that the managers have not sent an address yet.
 */
export function findAssignedAddress(
  tables: readonly NetworkTable[],
  containerId: string,
  reference: string,
): NetworkAddress | undefined {
  const table = tables.find(
    ({ network: { id, spec } }) => id === reference || spec?.annotations?.name === reference,
  )
  const endpoint = table?.endpoints.get(containerId)
  if (table === undefined || endpoint === undefined) return undefined
  const addresses = endpoint.addresses.map((address) => withPrefixLength(table.network, address))
  return { networkId: table.network.id, addresses }
}

/**
 * Returns a copy of the container with an address on each of its swarm networks. `given` holds the
 * addresses, in the same order as the container's networks.
 */
export function withAddresses(
  container: StandaloneContainer,
  given: readonly NetworkAddress[],
): StandaloneContainer {
  const { task, endpoints } = container
  const wanted = endpoints.filter(({ ofSwarm }) => ofSwarm).map(({ networkId }) => networkId)
  const ids = new Map(wanted.map((id, at) => [id, given[at]]))
  return {
    ...container,
    // Replace network names with ids. A worker node learns a network's id only when it receives its
    // first address on that network. Until then, the container's record may refer to the network by
    // name.
    endpoints: endpoints.map((endpoint) => {
      return {
        ...endpoint,
        networkId: ids.get(endpoint.networkId)?.networkId ?? endpoint.networkId,
      }
    }),
    task: task && {
      ...task,
      networks: task.networks.map((network) => ids.get(network.networkId) ?? network),
    },
  }
}

export function withoutAddresses(container: StandaloneContainer): StandaloneContainer {
  const wanted = container.endpoints.filter(({ ofSwarm }) => ofSwarm)
  const none = wanted.map(({ networkId }) => ({ networkId, addresses: [] }))
  return withAddresses(container, none)
}

/**
 * Returns a copy of the task, leaving out the networks where the task has no address yet. The
 * container runtime needs an address to connect a container to a network.
 */
export function withJoinedNetworks(task: Task): Task {
  return { ...task, networks: task.networks.filter(({ addresses }) => addresses.length > 0) }
}

function withPrefixLength({ ipam }: Network, text: string): string {
  const address = findAddress(text)
  const subnets = ipam.map((config) => findSubnet(config.subnet))
  const own = subnets.find((subnet) => subnet && address && isInSubnet(address, subnet))
  return own === undefined ? text : `${text}/${own.prefixLength}`
}
