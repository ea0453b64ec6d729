/**
 * Describes the network interfaces of a container to the host. The container runtime builds the
 * list, and `node/host/host-network.ts` creates the interfaces.
 */
import type { NetworkAddress } from './gen/objects.ts'
import type { InterfaceSettings } from './gen/standalone.ts'

/** The id of the network that standalone containers join by default. */
export const DEFAULT_NETWORK = 'bridge'

/**
 * A container's interface on one network. Only standalone containers have `settings`. An entry for
 * the default network has no addresses. It holds the settings of the container's link to the host.
 */
export type ContainerInterface = NetworkAddress & { readonly settings?: InterfaceSettings }

/** Adds the settings that the user chose, by network id, to a container's networks. */
export function listInterfaces(
  networks: readonly NetworkAddress[],
  chosen: ReadonlyMap<string, InterfaceSettings>,
): readonly ContainerInterface[] {
  const toHost = chosen.has(DEFAULT_NETWORK) ? [{ networkId: DEFAULT_NETWORK, addresses: [] }] : []
  return [...networks, ...toHost].map((network) => {
    const settings = chosen.get(network.networkId)
    return settings === undefined ? network : { ...network, settings }
  })
}
