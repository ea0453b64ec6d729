/**
 * Finds the networks that requests name for standalone containers. As in Docker, a container can be
 * created before its network. Its record then has the network's name in place of the ID.
 */

import { isPredefinedNetwork } from '../../lib/docker/predefined-networks.ts'
import { ignoreNotFound, SwarmError } from '../../lib/errors.ts'
import { isNodeAllocated } from '../../manager/model/networks.ts'
import type { Network } from '../../proto/gen/objects.ts'
import type { StandaloneContainer } from '../../proto/gen/standalone.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import type { Api } from '../route.ts'
import { NO_ENDPOINT } from '../shape/standalone/standalone-request.ts'
import { type NetworkReference, newEndpoint } from '../shape/standalone/standalone-spec.ts'
import { listKnownNetworks } from './container-facts.ts'

/**
 * Finds the network that a standalone container wants to join. It must be the default network, a
 * user-created local network, or an attachable swarm network.
 *
 * A worker does not know all swarm networks. It therefore assumes that an unknown name is a swarm
 * network, and leaves the lookup to the managers.
 */
export function getNetwork(
  { backend }: Api,
  networks: readonly Network[],
  reference: string,
): NetworkReference {
  if (reference === 'bridge') return { id: reference, ofSwarm: false }
  const found =
    networks.find(({ id, spec }) => id === reference || spec?.annotations?.name === reference) ??
    networks.find(({ id }) => reference !== '' && id.startsWith(reference))
  const { isManager, state } = backend.local()
  if (found === undefined) {
    if (!isManager && state === 'active') return { id: reference, ofSwarm: true }
    throw new SwarmError('not-found', `network ${reference} not found`)
  }
  const { id, spec } = found
  if (isStandaloneId(id)) return { id, ofSwarm: false }
  if (isNodeAllocated(found))
    throw new SwarmError(
      'unimplemented',
      `network ${reference} is a ${spec?.driver} network of the swarm: for standalone containers, create one with --scope local`,
    )
  if (spec?.attachable !== true)
    throw new SwarmError(
      'permission-denied',
      `Could not attach to network ${reference}: network ${reference} not manually attachable`,
    )
  return { id, ofSwarm: true }
}

/** Like `getNetwork`, but returns the name as the ID if such a network may be created later. */
export function getOrAwaitNetwork(
  api: Api,
  networks: readonly Network[],
  reference: string,
): NetworkReference {
  try {
    return getNetwork(api, networks, reference)
  } catch (error) {
    if (isStandaloneId(reference) || isPredefinedNetwork(reference)) throw error
    return ignoreNotFound(error) ?? { id: reference, ofSwarm: false }
  }
}

/** Connects a container that does not run to those of its networks that have appeared meanwhile. */
export async function joinAwaitedNetworks(
  api: Api,
  { id, endpoints, options, status }: StandaloneContainer,
): Promise<void> {
  const named = endpoints.filter(({ networkId }) => !isStandaloneId(networkId))
  if (named.length === 0 || !['created', 'exited'].includes(status?.state ?? 'created')) return
  const networks = await listKnownNetworks(api)
  for (const { networkId: awaitedAs, ofSwarm, ...wanted } of named) {
    const network = getOrAwaitNetwork(api, networks, awaitedAs)
    if (network.id === awaitedAs && (ofSwarm || !network.ofSwarm)) continue
    const request = { ...NO_ENDPOINT, ...wanted, ...options?.interfaces.get(awaitedAs) }
    await api.backend.standalone.connect(id, { ...newEndpoint(network, request), awaitedAs })
  }
}
