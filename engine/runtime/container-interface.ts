/**
 * Lists the network interfaces that a container needs. The container runtime builds the list, and
 * `node/host/host-network.ts` creates the interfaces.
 */
import type { NetworkAddress } from '../../proto/gen/objects.ts'
import type { InterfaceSettings } from '../../proto/gen/standalone.ts'

export const DEFAULT_NETWORK = 'bridge'

/**
 * A container's interface on one network. `settings` holds options such as a MAC address, which
 * only standalone containers have. On the default network, the address list is empty.
 */
export type ContainerInterface = NetworkAddress & { readonly settings?: InterfaceSettings }

/**
 * Returns a container's interfaces, each with the settings that the user chose for it, such as a
 * MAC address. `chosen` maps network ids to those settings.
 */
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
