/**
 * The rules for connecting a container to networks and disconnecting it. `addresses.ts` chooses the
 * addresses on local networks, and `swarm-networks.ts` gets the others from the managers.
 */

import { refusal, SwarmError } from '../../../lib/errors.ts'
import { emptyTask } from '../../../proto/gen/objects.ts'
import { emptyStandaloneOptions, type StandaloneContainer } from '../../../proto/gen/standalone.ts'
import { DEFAULT_NETWORK } from '../../runtime/container-interface.ts'
import { withJoinedNetworks } from '../model/attachments.ts'
import { holdsAddress, withBridgeAddresses } from '../model/bridge-rules.ts'
import { type WantedConnection, withSettings } from '../model/interfaces.ts'
import { withLiveLinks } from '../model/links.ts'
import type { WantedEndpoint } from '../model/requests.ts'
import { withAllAddresses, withEndpoints } from './addresses.ts'
import {
  type Entry,
  getOptions,
  getStatus,
  hasProcess,
  newConflict,
  refuseRemoved,
} from './entry.ts'
import { act, attempt, call, decide, fail, inTurn, type Plan, type Step } from './job.ts'
import { hasLeases, lease, releaseOthers } from './leases.ts'
import { hold, join } from './swarm-networks.ts'
import type { Table } from './table.ts'

export function connect(table: Table, entry: Entry, connection: WantedConnection): Plan {
  const reclaiming = hasProcess(entry) ? reclaimAddresses(table, entry, [connection]) : []
  return [...reclaiming, inTurn(entry, () => addEndpoint(table, entry, connection))]
}

function addEndpoint(
  table: Table,
  entry: Entry,
  { settings, awaitedAs, ...endpoint }: WantedConnection,
): Plan {
  refuseRemoved(entry)
  // Another request may have found the awaited network first.
  if (awaitedAs !== undefined && !isOn(entry.container, awaitedAs)) return []
  const { networkId } = endpoint
  const container =
    awaitedAs === undefined ? entry.container : withNetworkId(entry.container, awaitedAs, networkId)
  const { network, onBridge } = getOptions(entry)
  if (network !== 'bridge')
    throw refusal(
      'container sharing network namespace with another container or host cannot be connected to any other network',
    )
  if (isActive(entry) && (networkId === DEFAULT_NETWORK ? onBridge : isOn(container, networkId)))
    throw new SwarmError(
      'permission-denied',
      `endpoint with name ${container.name} already exists in network ${nameOf(table, networkId)}`,
    )
  refuseLiveMacvlan(table, entry, networkId)
  const placed = withEndpoints(table, withSettings(container, networkId, settings), [endpoint])
  const wanted = hasProcess(entry) ? withAllAddresses(table, placed) : placed
  return [...reconnect(table, entry, wanted), emitChange(table, entry, 'connect', networkId)]
}

function withNetworkId(
  container: StandaloneContainer,
  name: string,
  networkId: string,
): StandaloneContainer {
  const { task = emptyTask, endpoints } = container
  const rename = <T extends { readonly networkId: string }>(each: T): T =>
    each.networkId === name ? { ...each, networkId } : each
  return {
    ...withSettings(container, name, undefined),
    task: { ...task, networks: task.networks.map(rename) },
    endpoints: endpoints.map(rename),
  }
}

export function disconnect(table: Table, entry: Entry, networkId: string): Plan {
  refuseRemoved(entry)
  const container = withSettings(entry.container, networkId, undefined)
  const { task = emptyTask, options = emptyStandaloneOptions } = container
  if (networkId === DEFAULT_NETWORK ? !options.onBridge : !isOn(container, networkId))
    throw new SwarmError(
      'permission-denied',
      `container ${entry.id} is not connected to network ${nameOf(table, networkId)}`,
    )
  refuseLiveMacvlan(table, entry, networkId)
  const isOther = (each: { readonly networkId: string }): boolean => each.networkId !== networkId
  const wanted = {
    ...container,
    task: { ...task, networks: task.networks.filter(isOther) },
    endpoints: container.endpoints.filter(isOther),
    options: { ...options, onBridge: options.onBridge && networkId !== DEFAULT_NETWORK },
  }
  return [...reconnect(table, entry, wanted), emitChange(table, entry, 'disconnect', networkId)]
}

export function removeNetwork(table: Table, networkId: string): Plan {
  const { spec } = table.getNetwork(networkId)
  const members = table.listEntries().filter(({ container }) => isOn(container, networkId))
  const users = members.filter(hasProcess).map(({ container }) => `name:"${container.name}"`)
  if (users.length > 0)
    throw new SwarmError(
      'permission-denied',
      `error while removing network: network ${spec?.annotations?.name} has active endpoints (${users.join(', ')})`,
    )
  return [
    ...members.map((entry) => inTurn(entry, () => disconnect(table, entry, networkId))),
    call({ kind: 'remove-network', networkId }),
    setNetworks(table),
  ]
}

/**
 * Takes the static addresses in `endpoints` from the stopped containers that hold them. As in
 * Docker, a stopped container does not reserve its address. The steps take turns on those
 * containers, so they must not be part of another turn.
 */
export function reclaimAddresses(
  table: Table,
  own: Entry,
  endpoints: readonly WantedEndpoint[],
): Plan {
  return endpoints
    .filter(({ ofSwarm }) => !ofSwarm)
    .flatMap((endpoint) =>
      table
        .listEntries()
        .filter((entry) => entry !== own && holdsAddress(entry.container, endpoint))
        .map((entry) => inTurn(entry, () => reclaim(table, entry, endpoint))),
    )
}

function reclaim(table: Table, entry: Entry, { networkId }: WantedEndpoint): Plan {
  if (entry.presence === 'removed' || isActive(entry)) return []
  return reconnect(table, entry, withBridgeAddresses(entry.container, { networkId, addresses: [] }))
}

/**
 * Changes which networks a container is connected to. On failure, the container keeps its previous
 * networks.
 */
export function reconnect(table: Table, entry: Entry, wanted: StandaloneContainer): Plan {
  entry.draft = wanted
  const before = entry.container
  const isLeasing = hasProcess(entry) && [before, wanted].some((each) => hasLeases(table, each))
  const leasing = isLeasing ? [...releaseOthers(entry.id, wanted), ...lease(table, entry)] : []
  const joining = decide(() => (hasProcess(entry) ? join(table, entry) : []))
  const linking = decide(() => {
    const { draft = wanted } = entry
    const { options = emptyStandaloneOptions } = draft
    const task = withJoinedNetworks(withLiveLinks(draft, table.list()))
    // Create the container's new networks on the host before it joins them.
    return [
      setNetworks(table),
      call({ kind: 'connect', task, options }),
      act(() => table.commit(entry, draft)),
    ]
  })
  const holding = act(() => {
    entry.draft = undefined
    hold(table, entry)
  })
  // A plugin can fail after the host has changed the container's links.
  const undoing = decide(() => {
    if (!isLeasing) return []
    const task = withJoinedNetworks(withLiveLinks(entry.container, table.list()))
    const restoring = call({ kind: 'connect', task, options: getOptions(entry) })
    return [...releaseOthers(entry.id, before), attempt([restoring, setNetworks(table)])]
  })
  const changing = [...leasing, joining, linking]
  return [attempt(changing, (error) => [holding, undoing, fail(error)]), holding]
}

export function setNetworks(table: Table): Step {
  return decide(() => [call({ kind: 'set-networks', containers: table.listPlanned() })])
}

/** Updates the DNS names on the container's networks after it starts or exits. */
export function updateNames(table: Table, { id, container }: Entry): Plan {
  if ((container.task?.networks.length ?? 0) === 0) return []
  return [table.orWarn(id, 'could not update DNS names', setNetworks(table))]
}

function emitChange(table: Table, entry: Entry, action: string, networkId: string): Step {
  return act(() => table.emit(entry, action, { networkId, network: nameOf(table, networkId) }))
}

function refuseLiveMacvlan(table: Table, entry: Entry, networkId: string): void {
  if (table.findNetwork(networkId)?.spec?.driver === 'macvlan' && hasProcess(entry))
    throw newConflict('a running container cannot join or leave a macvlan network: stop it first')
}

function nameOf(table: Table, networkId: string): string {
  return table.findNetwork(networkId)?.spec?.annotations?.name ?? networkId
}

function isActive(entry: Entry): boolean {
  return hasProcess(entry) || getStatus(entry).state === 'restarting'
}

function isOn({ task }: StandaloneContainer, id: string): boolean {
  return task?.networks.some(({ networkId }) => networkId === id) ?? false
}
