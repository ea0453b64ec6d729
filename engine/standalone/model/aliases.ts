/** Lists the names that a standalone container has on a network, apart from its name and id. */
import type { StandaloneContainer } from '../../../proto/gen/standalone.ts'

/** Returns the container's aliases on the network. As in Docker, its host name is one of them. */
export function listAliases(
  { name, task, options, endpoints }: StandaloneContainer,
  networkId: string,
): readonly string[] {
  const aliases = endpoints.find((each) => each.networkId === networkId)?.aliases ?? []
  // In the host's UTS namespace, the host name still means the host.
  const hostname = options?.utsHost ? '' : (task?.spec?.container?.hostname ?? '')
  return ['', name, ...aliases].includes(hostname) ? aliases : [...aliases, hostname]
}
