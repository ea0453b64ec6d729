/**
 * Lists, creates and removes networks (`/networks`). There are three kinds: swarm networks,
 * user-created networks local to this node, and the built-in networks `bridge`, `host` and `none`,
 * whose IDs equal their names. A worker knows only the swarm networks that its own tasks use.
 */

import { type ConfigNetwork, parseMacvlanOptions } from '../../engine/network/config-network.ts'
import { isPredefinedNetwork, matchesNetworkId } from '../../lib/docker/predefined-networks.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { isObject, textAt } from '../../lib/json/json.ts'
import { macOf } from '../../lib/mac.ts'
import { checkLocalNetworkName, formatTaskName } from '../../manager/model/naming.ts'
import {
  HOST_NETWORK,
  hasLeftNetworks,
  listAttachments,
  listDriverWarnings,
  listPorts,
  listTaskAddresses,
} from '../../manager/model/networks.ts'
import { getDataPathAddr } from '../../manager/model/node.ts'
import { findSiteOverlaps, formatSiteOverlaps } from '../../manager/model/site-overlaps.ts'
import type { View } from '../../manager/store/view.ts'
import { emptyNetwork, type Network, type Task } from '../../proto/gen/objects.ts'
import { emptyNetworkSpec, type NetworkSpec } from '../../proto/gen/specs.ts'
import { nameOf } from '../../proto/object-name.ts'
import {
  checkDrivers,
  findIpamPlugin,
  findNetworkPlugin,
  usesPlugins,
} from '../../rules/plugins/drivers.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { emitObjectEvent } from '../containers/emit-event.ts'
import { listHolders } from '../doctor/held-networks.ts'
import {
  checkValues,
  type Filters,
  findObject,
  getFilters,
  isSet,
  passes,
  passesLabels,
  passesPattern,
  passesPruneLabels,
} from '../query.ts'
import type { ApiRequest } from '../request.ts'
import { type Answer, type Api, done, json, type Route, readView } from '../route.ts'
import { serve } from '../serve.ts'
import { checkBridgeOptions } from '../shape/bridge-options.ts'
import { configNetworkToJson, networkToJson, wantedNetwork } from '../shape/network.ts'
import { ZERO_TIME } from '../shape/objects.ts'
import type { JsonObject } from '../shape/shape.ts'
import { showMac } from '../shape/standalone/standalone.ts'
import { findAddressUsage } from '../swarm/address-usage.ts'
import { newConfigNetwork } from '../swarm/config-networks.ts'
import { untilTasksLeave } from '../swarm/network-removal-wait.ts'
import { untilRoutesKnown } from '../swarm/node-routes.ts'
import { newUntilTest } from '../time.ts'

const FILTERS = ['id', 'name', 'driver', 'label', 'scope', 'type', 'dangling']
const PRUNE_FILTERS = ['label', 'label!', 'until']
const API_VERSION_STATUS = 152

/** The driver for user-created local networks, which standalone containers use. */
const BRIDGE_DRIVER = 'bridge'
/** The driver that clients see for config-only networks, which only contain settings. */
const CONFIG_DRIVER = 'null'

const PREDEFINED: readonly Network[] = (
  [
    ['bridge', 'bridge'],
    ['host', 'host'],
    ['none', 'null'],
  ] as const
).map(([id, driver]) => ({
  ...emptyNetwork,
  id,
  spec: { ...emptyNetworkSpec, annotations: { name: id, labels: new Map() }, driver },
}))

export const networkRoutes: readonly Route[] = [
  { method: 'GET', path: '/networks', answer: listNetworks },
  { method: 'GET', path: '/networks/:id', answer: inspectNetwork },
  { method: 'POST', path: '/networks/create', answer: createNetwork, isPatient: waitsForPlugins },
  { method: 'POST', path: '/networks/prune', answer: pruneNetworks },
  { method: 'DELETE', path: '/networks/:id', answer: removeNetwork, isPatient: true },
  serve('POST /networks/rotate-keys', ({ backend }) =>
    backend.write({ kind: 'networkRotateKeys', networkRotateKeys: {} }),
  ),
]

async function listNetworks(api: Api, ask: ApiRequest): Promise<Answer> {
  const filters = getFilters(ask.query, FILTERS)
  checkValues(filters, 'type', ['builtin', 'custom'])
  checkValues(filters, 'dangling', ['true', '1', 'false', '0'])
  const view = await findView(api, ask)
  const networks = listKnown(api, view).filter((network) => isWanted(api, filters, network, view))
  return json(networks.map((network) => toJson(api, network)))
}

async function inspectNetwork(api: Api, ask: ApiRequest): Promise<Answer> {
  if (ask.params['id'] === '') return listNetworks(api, ask)
  const view = await findView(api, ask)
  const scope = ask.query.get('scope') ?? ''
  const network = findNetwork(api, view, ask.params['id'] ?? '')
  // Clients look up a network with `scope=swarm` before they create a service on it. As in Docker,
  // this lookup also finds `host` and `bridge`, although they are local. A service on `bridge` is
  // refused later, at creation.
  if (scope === 'swarm' && [HOST_NETWORK, 'bridge'].includes(network.id))
    return json({ ...toJson(api, network), Scope: scope })
  if (scope !== '' && scope !== scopeOf(network))
    throw new SwarmError('not-found', `network ${ask.params['id']} not found`)
  const isVerbose = isSet(ask.query, 'verbose')
  const Status =
    ask.version >= API_VERSION_STATUS ? findAddressUsage(api, view, network) : undefined
  if (scopeOf(network) === 'local')
    return json({ ...toJson(api, network), Status, ...(isVerbose ? NO_DETAILS : {}) })
  if (view === undefined) {
    const tasks = api.backend.listContainers().filter((task) => isOn(task, network))
    const Containers = containersOf(api, network, tasks)
    return json({ ...toJson(api, network), Containers, ...(isVerbose ? NO_DETAILS : {}) })
  }
  const warnings = listWarnings(view, network)
  const shown = {
    ...toJson(api, network),
    ...membersOf(api, view, network),
    Status,
    ...(warnings.length === 0 ? {} : { Warnings: warnings }),
  }
  if (!isVerbose) return json(shown)
  const Nodes = await listHolders(api, network.id)
  return json({ ...shown, ...detailsOf(view, network), Nodes })
}

const NO_DETAILS = { Services: {}, Peers: [] }

/** A plugin has its own timeout, whose error names it. */
function waitsForPlugins(ask: ApiRequest): boolean {
  const body = isObject(ask.body) ? ask.body : {}
  const drivers = { driver: textAt(body, 'Driver'), ipamDriver: textAt(body, 'IPAM', 'Driver') }
  return usesPlugins(drivers) && drivers.driver !== 'overlay' && textAt(body, 'Scope') !== 'swarm'
}

async function createNetwork(api: Api, ask: ApiRequest): Promise<Answer> {
  const { isConfigOnly, scope, ...spec } = wantedNetwork.read(ask.body ?? {}, '')
  // If the request names no driver, the network is created only on this node, as in Docker.
  const driver = spec.driver || BRIDGE_DRIVER
  const hasBothScopes = driver === 'macvlan' || findNetworkPlugin(spec) !== undefined
  const isLocal =
    !isConfigOnly && (driver === BRIDGE_DRIVER || (hasBothScopes && scope !== 'swarm'))
  if (scope !== '' && scope !== (isLocal ? 'local' : 'swarm'))
    throw refusal(
      `Scope: "${scope}" is not valid for this network: use "${isLocal ? 'local' : 'swarm'}"`,
    )
  const name = spec.annotations?.name ?? ''
  const isTaken = (view: View | undefined): boolean =>
    listKnown(api, view).some(
      (network) => !isPredefinedNetwork(network.id) && nameOf(network) === name,
    )
  // This node's agent holds a swarm network for a moment after its removal, so the store decides.
  if ((isConfigOnly || isTaken(undefined)) && isTaken(await findStaleView(api)))
    throw new SwarmError('already-exists', `network with name ${name} already exists`)
  if (isConfigOnly) {
    const hasPlugins = api.backend.standalone.plugins.some(({ type }) => type === 'Network')
    const config = newConfigNetwork(spec, hasPlugins)
    const { id } = await api.act(() => api.backend.networks.create(config))
    return json({ Id: id, Warning: '' }, 201)
  }
  checkDrivers({ ...spec, driver })
  if (isLocal) return createLocal(api, { ...spec, driver })
  const { state, isManager } = api.backend.local()
  if (state === 'active' && !isManager)
    throw new SwarmError(
      'permission-denied',
      'Cannot create a multi-host network from a worker node. Please create the network on a manager node.',
    )
  if (spec.driver === 'overlay') await untilRoutesKnown(api)
  const { id } = await api.backend.write({ kind: 'networkCreate', networkCreate: { spec } })
  const network = { ...emptyNetwork, spec }
  const overlaps = listWarnings(await api.backend.read('stale'), network).slice(0, 1)
  return json({ Id: id, Warning: [...listDriverWarnings(network), ...overlaps].join('. ') }, 201)
}

/**
 * Returns a warning for each overlap between the network's subnet and an entry in a node's IP
 * routing table.
 */
function listWarnings(view: View, network: Network): readonly string[] {
  const overlaps = findSiteOverlaps([network], view.nodes.list())
  return overlaps.map((overlap) => formatSiteOverlaps([overlap]))
}

async function createLocal(api: Api, spec: NetworkSpec): Promise<Answer> {
  const name = spec.annotations?.name ?? ''
  checkLocalNetworkName(name)
  if (spec.ingress || spec.configFrom !== '')
    throw refusal(
      'Ingress, ConfigFrom: only for networks of the swarm, add --driver overlay, or --driver macvlan and --scope swarm',
    )
  if (spec.driver === 'macvlan') checkMacvlan(spec)
  else if (spec.driver === BRIDGE_DRIVER) checkBridgeOptions(spec)
  const { id } = await api.backend.standalone.createNetwork(spec)
  emitObjectEvent(api, 'network', { action: 'create', id, attributes: { name, type: spec.driver } })
  return json({ Id: id, Warning: '' }, 201)
}

function checkMacvlan(spec: NetworkSpec): void {
  const { options, ipam, ipv6, internal } = spec
  parseMacvlanOptions(options)
  const hasSubnet =
    ipam.length === 0
      ? findIpamPlugin(spec) !== undefined
      : ipam.length === 1 && /^[\d.]+\//.test(ipam[0]?.subnet ?? '')
  if (!hasSubnet || ipv6 || internal)
    throw refusal(
      'a macvlan network has one IPv4 subnet, such as --subnet 192.168.100.0/24, and is not internal',
    )
}

async function removeNetwork(api: Api, ask: ApiRequest): Promise<Answer> {
  const view = await findView(api, ask)
  const network = findNetwork(api, view, ask.params['id'] ?? '')
  const { id } = network
  if (isPredefinedNetwork(id))
    throw new SwarmError(
      'permission-denied',
      `${id} is a pre-defined network and cannot be removed`,
    )
  if (isConfigOnly(network)) await api.act(() => api.backend.networks.remove(id))
  else if (isNodeLocal(network)) await removeLocal(api, network)
  else {
    if (view !== undefined) await untilTasksLeave(api.backend, view, id)
    await api.backend.write({ kind: 'networkRemove', networkRemove: { id } })
  }
  return done(204)
}

async function removeLocal(api: Api, network: Network): Promise<void> {
  const { id } = network
  await api.backend.standalone.removeNetwork(id)
  const attributes = { name: nameOf(network), type: network.spec?.driver ?? '' }
  emitObjectEvent(api, 'network', { action: 'destroy', id, attributes })
}

/** Removes all networks that are not in use. The ingress network is kept. */
async function pruneNetworks(api: Api, ask: ApiRequest): Promise<Answer> {
  const filters = getFilters(ask.query, PRUNE_FILTERS)
  const isOld = newUntilTest(filters, api.wallMs())
  const view = await findView(api, ask)
  const removed: string[] = []
  for (const network of [
    ...api.backend.standalone.listNetworks(),
    ...(view?.networks.list() ?? []),
  ]) {
    const { annotations, ingress } = network.spec ?? emptyNetworkSpec
    const isLabelled = passesPruneLabels(filters, annotations?.labels)
    const isWanted = !ingress && isLabelled && isOld(network.meta?.createdMs ?? 0)
    if (!isWanted || isInUse(api, view, network)) continue
    if (isNodeLocal(network)) await removeLocal(api, network)
    else await api.backend.write({ kind: 'networkRemove', networkRemove: { id: network.id } })
    removed.push(annotations?.name ?? '')
  }
  return json({ NetworksDeleted: removed.length === 0 ? null : removed })
}

async function findView(api: Api, ask: ApiRequest): Promise<View | undefined> {
  return api.backend.local().isManager ? readView(api, ask) : undefined
}

/**
 * Returns this manager's copy of the cluster state, or undefined if this node is not a manager.
 * This works without a leader, but the copy may be slightly stale. Networks that exist only on
 * this node can therefore be created without one.
 */
async function findStaleView({ backend }: Api): Promise<View | undefined> {
  return backend.local().isManager ? backend.read('stale') : undefined
}

function listKnown({ backend }: Api, view: View | undefined): readonly Network[] {
  const own = backend.networks.list().map(asNetwork)
  const bridges = backend.standalone.listNetworks()
  return [...PREDEFINED, ...own, ...bridges, ...(view?.networks.list() ?? backend.listNetworks())]
}

/**
 * Converts a config-only network to the type `Network`, so that the same code can search and filter
 * all networks.
 */
function asNetwork({ id, name, labels }: ConfigNetwork): Network {
  const spec = { ...emptyNetworkSpec, annotations: { name, labels }, driver: CONFIG_DRIVER }
  return { ...emptyNetwork, id, spec }
}

function findNetwork(api: Api, view: View | undefined, reference: string): Network {
  const networks = listKnown(api, view)
  return findObject(
    {
      kind: 'network',
      get: (id) => networks.find((network) => network.id === id),
      list: () => networks.filter(({ id }) => !isPredefinedNetwork(id)),
      hasName: ({ spec }, name) => spec?.annotations?.name === name,
    },
    reference,
  )
}

function isWanted(api: Api, filters: Filters, network: Network, view: View | undefined): boolean {
  const { annotations, driver } = network.spec ?? emptyNetworkSpec
  const type = isPredefinedNetwork(network.id) ? 'builtin' : 'custom'
  const isDangling =
    isConfigOnly(network) ||
    (!isPredefinedNetwork(network.id) &&
      (view !== undefined || isNodeLocal(network)) &&
      !isInUse(api, view, network))
  return (
    passes(filters, 'id', (value) => matchesNetworkId(network.id, value)) &&
    passesPattern(filters, 'name', annotations?.name ?? '') &&
    passes(filters, 'driver', (value) => driver === value) &&
    passes(filters, 'scope', (value) => scopeOf(network) === value) &&
    passes(filters, 'type', (value) => type === value) &&
    passes(filters, 'dangling', (value) => (value === 'true' || value === '1') === isDangling) &&
    passesLabels(filters, 'label', annotations?.labels)
  )
}

function isInUse(api: Api, view: View | undefined, network: Network): boolean {
  if (isNodeLocal(network)) return Object.keys(standaloneOn(api, network)).length > 0
  return view === undefined || isUsed(view, network)
}

/** Returns whether this is a user-created local network for standalone containers. */
function isNodeLocal({ id, spec }: Network): boolean {
  return isStandaloneId(id) && spec?.driver !== CONFIG_DRIVER
}

function standaloneOn({ backend }: Api, { id }: Network): JsonObject {
  const shown = backend.standalone.list().flatMap((container) => {
    const { task, options, status } = container
    if ((status?.pid ?? 0) === 0) return []
    const [own, own6 = ''] =
      task?.networks.find(({ networkId }) => networkId === id)?.addresses ?? []
    const length = backend.standalone.bridge.subnet.split('/')[1] ?? ''
    const isOn = options?.network === id && (id !== 'bridge' || options.onBridge)
    const address = own ?? (isOn && status?.address ? `${status.address}/${length}` : undefined)
    if (address === undefined && !isOn) return []
    const details = {
      Name: container.name,
      EndpointID: container.id,
      IPv4Address: address ?? '',
      MacAddress: showMac(container, id, address?.split('/')[0] ?? ''),
      IPv6Address: own6,
    }
    return [[container.id, details] as const]
  })
  return Object.fromEntries(shown)
}

function isUsed(view: View, network: Network): boolean {
  for (const { spec } of view.services.list())
    if (listAttachments(spec?.task).some(({ target }) => target === network.id)) return true
  for (const task of view.tasks.list()) if (isOn(task, network)) return true
  return false
}

/**
 * Returns whether this is a config-only network, which only contains settings for other networks.
 * Such networks have the driver `null`.
 */
function isConfigOnly({ id, spec }: Network): boolean {
  return spec?.driver === CONFIG_DRIVER && !isPredefinedNetwork(id)
}

function scopeOf(network: Network): 'local' | 'swarm' {
  return isPredefinedNetwork(network.id) || isConfigOnly(network) || isNodeLocal(network)
    ? 'local'
    : 'swarm'
}

function toJson(api: Api, network: Network): JsonObject {
  const { backend } = api
  const config = backend.networks.list().find(({ id }) => id === network.id)
  if (config !== undefined) return configNetworkToJson(config)
  const Containers = scopeOf(network) === 'local' ? standaloneOn(api, network) : {}
  if (isNodeLocal(network))
    return {
      ...networkToJson(network),
      Scope: 'local',
      Containers,
      Options: Object.fromEntries(network.spec?.options ?? []),
    }
  if (!isPredefinedNetwork(network.id)) return networkToJson(network)
  const own = { Scope: 'local', Created: ZERO_TIME, Containers, Options: {} }
  const { subnet, gateway } = backend.standalone.bridge
  const Config =
    network.id === 'bridge' && subnet !== '' ? [{ Subnet: subnet, Gateway: gateway }] : []
  return { ...networkToJson(network), ...own, IPAM: { Driver: 'default', Options: {}, Config } }
}

/**
 * Returns this node's containers on the network, and the addresses of the other nodes that use it.
 * The result is empty if no local container is on the network.
 */
function membersOf(api: Api, view: View, network: Network): JsonObject {
  const tasks = listTasksOn(view, network)
  const containers = containersOf(api, network, tasks)
  return Object.keys(containers).length === 0
    ? {}
    : { Containers: containers, Peers: peersOf(view, tasks) }
}

function containersOf({ backend }: Api, network: Network, tasks: readonly Task[]): JsonObject {
  const { nodeId } = backend.local()
  const containers = tasks.flatMap((task) => {
    const id = task.status?.container?.containerId ?? ''
    if (task.nodeId !== nodeId || id === '') return []
    const addresses = findAddresses(task, network)
    const ipv4 = addresses.find((address) => !address.includes(':')) ?? ''
    const shown = {
      Name: formatTaskName(task),
      EndpointID: task.id,
      MacAddress: macOf(ipv4.split('/')[0] ?? '') ?? '',
      IPv4Address: ipv4,
      IPv6Address: addresses.find((address) => address.includes(':')) ?? '',
    }
    return [[id, shown] as const]
  })
  return Object.fromEntries(containers)
}

function listTasksOn(view: View, network: Network): readonly Task[] {
  return [...view.tasks.list()].filter((task) => isOn(task, network))
}

function isOn(task: Task, { id }: Network): boolean {
  return !hasLeftNetworks(task) && task.networks.some(({ networkId }) => networkId === id)
}

function findAddresses(task: Task, { id }: Network): readonly string[] {
  return listTaskAddresses(task).find(({ networkId }) => networkId === id)?.addresses ?? []
}

function peersOf(view: View, tasks: readonly Task[]): readonly JsonObject[] {
  return [...new Set(tasks.map(({ nodeId }) => nodeId))]
    .flatMap((nodeId) => view.nodes.get(nodeId) ?? [])
    .map((node) => ({ Name: node.description?.hostname ?? node.id, IP: getDataPathAddr(node) }))
}

/**
 * Returns the services and tasks on the network, in the format of `docker network inspect
 * --verbose`.
 */
function detailsOf(view: View, network: Network): JsonObject {
  const { id } = network
  const tasks = listTasksOn(view, network)
  const addressOf = (addresses: readonly string[] = []): string => addresses[0]?.split('/')[0] ?? ''
  const services = [...view.services.list()].flatMap((service) => {
    const own = tasks.filter(({ serviceId }) => serviceId === service.id)
    const vip = service.virtualIps.find(({ networkId }) => networkId === id)
    if (own.length === 0 && vip === undefined) return []
    const details = {
      VIP: addressOf(vip?.addresses),
      Ports: listPorts(service).map(
        (port) => `Target: ${port.targetPort}, Publish: ${port.publishedPort}`,
      ),
      LocalLBIndex: 0,
      Tasks: own.map((task) => {
        const node = view.nodes.get(task.nodeId)
        return {
          Name: formatTaskName(task),
          EndpointID: task.id,
          EndpointIP: addressOf(findAddresses(task, network)),
          Info: { 'Host IP': node === undefined ? '' : getDataPathAddr(node) },
        }
      }),
    }
    return [[nameOf(service), details] as const]
  })
  return { Services: Object.fromEntries(services), Peers: peersOf(view, tasks) }
}
