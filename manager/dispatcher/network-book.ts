/**
 * NetworkBook holds the data that nodes need about each network (docs/overlay.md). This data
 * consists of the network's endpoints and the virtual IPs of services. An endpoint is a task, a
 * standalone container or a node on the network. Each endpoint's entry names the endpoint's host
 * and says whether the endpoint accepts new connections.
 *
 * All of a manager's sessions share one NetworkBook. It receives every change to the store and
 * reports which networks are affected. `session-networks.ts` selects the data for each node.
 */
import { withoutPrefixLength } from '../../lib/cidr.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { SwarmError } from '../../lib/errors.ts'
import {
  type Endpoint,
  emptyEndpoint,
  type NetworkService,
  type NodePath,
} from '../../proto/gen/dispatcher.ts'
import type {
  Attachment,
  Network,
  NetworkAddress,
  Node,
  Service,
  Task,
} from '../../proto/gen/objects.ts'
import { emptyContainerSpec } from '../../proto/gen/specs.ts'
import { emptyPlatform } from '../../proto/gen/types.ts'
import { compareTaskState } from '../../proto/task-state.ts'
import { isEncrypted } from '../../rules/encryption.ts'
import { isRouted } from '../../rules/routes/service-routes.ts'
import { expandContainer } from '../../rules/task-template.ts'
import { formatTaskName } from '../model/naming.ts'
import {
  findIngress,
  hasLeftNetworks,
  isAllocated,
  isIngressPublished,
  listAttachments,
  listPorts,
  listTaskAddresses,
} from '../model/networks.ts'
import { getDataPathAddr } from '../model/node.ts'
import { getExposedPort } from '../model/routes/routes.ts'
import { getState } from '../model/task.ts'
import { type Change, changedId } from '../store/change.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { NetworkTable, type Touch } from './network-table.ts'

type Attached = {
  readonly containerIds: ReadonlySet<string>
  readonly networkIds: ReadonlySet<string>
}

type Place = { readonly on: NetworkAddress; readonly network: Network; readonly node: Node }

const NO_IDS: ReadonlySet<string> = new Set()

export class NetworkBook {
  #tables: Map<string, NetworkTable> = new Map()
  /**
   * The networks of each service, task, container and node, by id. An object without networks has
   * no entry.
   */
  #networkIds: Map<string, readonly string[]> = new Map()
  /** For each node, two sets of ids: its standalone containers, and those containers' networks. */
  #attached: Map<string, Attached> = new Map()
  /** For each network, the entries that have changed since the last call to `apply`. */
  #touched: Map<string, Touch[]> = new Map()
  #ingressIds: readonly string[] = []

  constructor(view: View) {
    this.reset(view)
  }

  /**
   * Rebuilds the data for all networks from the cluster state. Needed at startup and after the
   * whole state is replaced.
   */
  reset(view: View): void {
    const networks = [...view.networks.list()].flatMap(
      ({ id }) => findAllocated(view, id, this.#tables.get(id)) ?? [],
    )
    this.#tables = new Map(networks.map((network) => [network.id, new NetworkTable(network)]))
    this.#findIngress()
    this.#networkIds = new Map()
    this.#attached = new Map()
    if (this.#tables.size > 0) {
      for (const { id } of view.services.list()) this.#noteService(view, id)
      for (const task of view.tasks.list()) this.#noteTask(view, task.id, task)
      for (const { id } of view.nodes.list()) this.#noteNode(view, id)
    }
    this.#touched = new Map()
  }

  find(networkId: string): NetworkTable | undefined {
    return this.#tables.get(networkId)
  }

  get ingressIds(): readonly string[] {
    return this.#ingressIds
  }

  /** Returns the ids of the networks that the node's standalone containers are attached to. */
  attachedTo(nodeId: string): ReadonlySet<string> {
    return this.#attached.get(nodeId)?.networkIds ?? NO_IDS
  }

  /**
   * Updates the network data after the store changes. Returns the changed entries of each network.
   */
  apply(view: View, changes: readonly Change[]): ReadonlyMap<string, readonly Touch[]> {
    for (const change of changes)
      if (change.table === 'networks') this.#noteNetwork(view, changedId(change))
    if (this.#tables.size > 0) for (const change of changes) this.#note(view, change)
    const touched = this.#touched
    if (touched.size > 0) this.#touched = new Map()
    return touched
  }

  #note(view: View, change: Change): void {
    const id = changedId(change)
    // `change` already contains the new task object, so do not look the task up in the store. Tasks
    // change often, and the lookup would cost more than the rest of this method.
    if (change.table === 'tasks')
      this.#noteTask(view, id, change.kind === 'remove' ? undefined : change.object)
    else if (change.table === 'services') this.#noteService(view, id)
    else if (change.table === 'nodes') {
      this.#noteNode(view, id)
      // Refresh the endpoints of the node's tasks. Each endpoint contains the node's address, and
      // is marked as not serving while the node is down.
      for (const task of view.tasks.by('node', id)) this.#noteTask(view, task.id, task)
    }
  }

  /**
   * Creates a network's data when the network is allocated, refreshes it when its encryption keys
   * change, and deletes it when the network is removed.
   */
  #noteNetwork(view: View, id: string): void {
    const known = this.#tables.get(id)
    const network = findAllocated(view, id, known)
    if (network !== undefined) {
      if (known !== undefined) this.#replaceNetwork(view, known, network)
      else {
        this.#tables.set(id, new NetworkTable(network))
        this.#findIngress()
        // A network is tracked only once it has a subnet. Services can refer to the network before
        // then, so add those services now.
        const isAttached = ({ spec }: Service): boolean =>
          listAttachments(spec?.task).some(({ target }) => target === id)
        for (const service of view.services.list())
          if (isolate('services', service.id, () => isAttached(service)))
            this.#noteService(view, service.id)
      }
    } else if (this.#tables.delete(id)) this.#findIngress()
    else return
    this.#touch(id, { id })
  }

  /**
   * Updates the task's entry in the address table of each of its networks. `task` is undefined if
   * the task was removed.
   */
  #noteTask(view: View, id: string, task: Task | undefined): void {
    const networks = task !== undefined && mayHaveInterfaces(task) ? listTaskAddresses(task) : []
    if (networks.length === 0 && !this.#networkIds.has(id)) return
    this.#put(id, networks, (table, on) => {
      if (task === undefined || on === undefined) return table.putEndpoint(id, undefined)
      const { network } = table
      const node = view.nodes.get(task.nodeId)
      const { endpoint, routedOn } =
        isolate('services', task.serviceId, () => ({
          endpoint: node && endpointOf(task, { on, network, node }),
          routedOn: isOnlyRouted(table, task) ? task.nodeId : undefined,
        })) ?? {}
      return table.putEndpoint(id, endpoint, routedOn)
    })
  }

  #noteNode(view: View, id: string): void {
    isolate('nodes', id, () => {
      this.#noteNodeEndpoint(view, id)
      this.#noteAttached(view, id)
    })
  }

  #noteNodeEndpoint(view: View, id: string): void {
    const node = view.nodes.get(id)
    const ends = node?.ingressAddress === undefined ? [] : [node.ingressAddress]
    this.#put(id, ends, (table, on) =>
      table.putEndpoint(id, node && on && newEndpoint(id, { on, network: table.network, node })),
    )
  }

  #noteAttached(view: View, nodeId: string): void {
    const node = view.nodes.get(nodeId)
    const attached = node?.attachedAddresses ?? []
    const before = this.#attached.get(nodeId)?.containerIds ?? NO_IDS
    if (attached.length + before.size === 0) return
    const containerIds = new Set(attached.map(({ containerId }) => containerId))
    const networkIds = new Set(attached.flatMap(({ address }) => address?.networkId ?? []))
    // Find the standalone containers that this node no longer reports, so that their endpoints can
    // be removed. Skip containers that another node now reports, as happens when a host rejoins
    // under a new node ID.
    const gone = [...before].filter((id) => !containerIds.has(id) && !this.#isElsewhere(id, nodeId))
    for (const id of [...gone, ...containerIds]) {
      const places = attached
        .filter(({ containerId }) => containerId === id)
        .flatMap(({ address }) => address ?? [])
      this.#put(id, places, (table, on) => {
        const { network } = table
        return table.putEndpoint(id, node && on && standaloneEndpointOf(id, { on, network, node }))
      })
      const named = places.map(({ networkId }) => ({ networkId, addresses: [] }))
      this.#put(aliasId(id), named, (table, on) =>
        table.putService(aliasId(id), node && on && aliasesOf(node, id, table.network)),
      )
    }
    if (containerIds.size === 0) this.#attached.delete(nodeId)
    else this.#attached.set(nodeId, { containerIds, networkIds })
  }

  #isElsewhere(containerId: string, notNodeId: string): boolean {
    for (const [nodeId, { containerIds }] of this.#attached)
      if (nodeId !== notNodeId && containerIds.has(containerId)) return true
    return false
  }

  #noteService(view: View, id: string): void {
    const service = view.services.get(id)
    const networks =
      (service && isolate('services', id, () => listServiceNetworks(view, service))) ?? []
    if (networks.length === 0 && !this.#networkIds.has(id)) return
    const isPublished = (): boolean =>
      this.#ingressIds.some((each) => this.#tables.get(each)?.hasService(id))
    const wasPublished = isPublished()
    this.#put(id, networks, (table, on) =>
      table.putService(id, service && on && isolate('services', id, () => serviceOf(service, on))),
    )
    if (isPublished() !== wasPublished)
      for (const task of view.tasks.by('service', id)) this.#noteTask(view, task.id, task)
  }

  /**
   * Records a service, task, container or node as a member of the given networks, and removes it
   * from all other networks.
   */
  #put(
    id: string,
    networks: readonly NetworkAddress[],
    put: (table: NetworkTable, on: NetworkAddress | undefined) => Touch | undefined,
  ): void {
    const networkIds = networks.map(({ networkId }) => networkId)
    const left = (this.#networkIds.get(id) ?? []).filter((each) => !networkIds.includes(each))
    for (const [at, networkId] of [...networkIds, ...left].entries()) {
      const table = this.#tables.get(networkId)
      const touch = table && put(table, networks[at])
      if (touch !== undefined) this.#touch(networkId, touch)
    }
    if (networks.length === 0) this.#networkIds.delete(id)
    else this.#networkIds.set(id, networkIds)
  }

  /** The endpoints of an encrypted network carry their nodes' keys. */
  #replaceNetwork(view: View, table: NetworkTable, network: Network): void {
    const wasEncrypted = isEncrypted(table.network)
    table.network = network
    if (isEncrypted(network) === wasEncrypted) return
    for (const id of table.listEndpointIds()) {
      const task = view.tasks.get(id)
      if (task !== undefined) this.#noteTask(view, id, task)
    }
    for (const { id } of view.nodes.list()) this.#noteNode(view, id)
  }

  #touch(networkId: string, touch: Touch): void {
    this.#touched.getOrInsert(networkId, []).push(touch)
  }

  #findIngress(): void {
    this.#ingressIds = [...this.#tables]
      .filter(([id, { network }]) => isolate('networks', id, () => network.spec?.ingress))
      .map(([id]) => id)
  }
}

/** A network that is set aside stays as it is known, because the nodes would otherwise delete it. */
function findAllocated(view: View, id: string, known?: NetworkTable): Network | undefined {
  const network = view.networks.get(id)
  if (network === undefined) return undefined
  const isReady = isolate('networks', id, () => isAllocated(network))
  if (isReady === undefined) return known?.network
  return isReady ? network : undefined
}

/**
 * Returns whether the task might currently have network interfaces. It can have them from the time
 * it is assigned to a node until the node's agent reports that the interfaces were removed.
 */
function mayHaveInterfaces(task: Task): boolean {
  if (task.lacksAddresses) return false
  return compareTaskState(getState(task), 'assigned') >= 0 && !hasLeftNetworks(task)
}

/** A task keeps its open connections through other nodes after its service has closed the port. */
function isOnlyRouted(table: NetworkTable, { serviceId, endpoint }: Task): boolean {
  const isIngress = table.network.spec?.ingress === true
  return isIngress && !table.hasService(serviceId) && !isIngressPublished(endpoint)
}

/**
 * Returns an endpoint without a name or a service, which is all that a node itself has on the
 * ingress network. Returns undefined until the node's address for overlay traffic is known.
 */
function newEndpoint(id: string, { on, network, node }: Place): Endpoint | undefined {
  const nodeAddr = getDataPathAddr(node)
  if (nodeAddr === '') return undefined
  const addresses = on.addresses.map(withoutPrefixLength)
  return { ...emptyEndpoint, id, nodeAddr, addresses, path: pathOf(node, network) }
}

function endpointOf(task: Task, place: Place): Endpoint | undefined {
  const { network, node } = place
  const endpoint = newEndpoint(task.id, place)
  if (endpoint === undefined) return undefined
  const isDown = node.status?.state === 'down'
  const isMeantToRun = task.desiredState === 'running' && !isDown
  const isUp = isMeantToRun && getState(task) === 'running'
  return {
    ...endpoint,
    serviceId: task.serviceId,
    name: formatTaskName(task),
    serving: isUp && !task.canary,
    // Only tasks that wait for a health check or a port are announced as starting. Others start too
    // quickly to justify a message to every node on the network.
    starting: isMeantToRun && !task.canary && getState(task) === 'starting' && isAwaited(task),
    // A replaced task is still meant to run for as long as it can be reinstated.
    lost: isDown && (task.lostClusterMs > 0 || task.desiredState !== 'running'),
    // Unrelated services share the ingress network, and a host name could hide an outside name.
    hostname: network.spec?.ingress ? '' : hostnameOf(task, node),
    exposedPort: network.spec?.ingress ? getExposedPort(task) : 0,
    canary: isUp && task.canary,
  }
}

/** Returns the host name that the task's spec gives it on this node, or an empty string. */
function hostnameOf(task: Task, { description }: Node): string {
  const hostname = task.spec?.container?.hostname ?? ''
  if (hostname === '') return ''
  const host = {
    hostname: description?.hostname ?? '',
    platform: description?.platform ?? emptyPlatform,
  }
  try {
    const expanded = expandContainer({ ...emptyContainerSpec, hostname }, task, host).hostname
    // A container may have a name with spaces, but no other task could look that up.
    return expanded.includes(' ') ? '' : expanded
  } catch (error) {
    // The agent rejects such a task and reports the reason.
    if (error instanceof SwarmError) return ''
    throw error
  }
}

/**
 * Returns whether the task has a health check. For a check that only the image defines, returns
 * false until the first result arrives.
 */
function isAwaited({ spec, status, succession }: Task): boolean {
  if (succession?.listeningPorts.length) return true
  const [first] = spec?.container?.healthcheck?.test ?? []
  return status?.health !== undefined || (first !== undefined && first !== 'NONE')
}

function standaloneEndpointOf(id: string, place: Place): Endpoint | undefined {
  const { network, node } = place
  const endpoint = newEndpoint(id, place)
  if (endpoint === undefined) return undefined
  const name = findAttachment(node, id, network)?.name ?? ''
  return { ...endpoint, serviceId: aliasId(id), name, serving: node.status?.state !== 'down' }
}

/**
 * Returns a service record that holds a standalone container's DNS aliases on the network. The
 * record has no virtual IP.
 */
function aliasesOf(node: Node, id: string, network: Network): NetworkService | undefined {
  const [name, ...aliases] = findAttachment(node, id, network)?.aliases ?? []
  if (name === undefined) return undefined
  return { id: aliasId(id), name, aliases, virtualIps: [], ports: [], stack: '', routed: false }
}

function aliasId(containerId: string): string {
  return `${containerId}/aliases`
}

function findAttachment(
  { description }: Node,
  id: string,
  network: Network,
): Attachment | undefined {
  const references = [network.id, network.spec?.annotations?.name]
  return description?.attachments.find(
    (each) => each.containerId === id && references.includes(each.network),
  )
}

function pathOf({ id, description }: Node, network: Network): NodePath | undefined {
  return isEncrypted(network) ? { nodeId: id, keys: description?.pathKeys ?? [] } : undefined
}

/** Returns the networks where the service's name resolves, each with the service's virtual IPs. */
function listServiceNetworks(view: View, service: Service): readonly NetworkAddress[] {
  const ids = listAttachments(service.spec?.task).map(({ target }) => target)
  const ingress = isIngressPublished(service.spec?.endpoint) ? findIngress(view) : undefined
  if (ingress !== undefined) ids.push(ingress.id)
  return ids.map(
    (networkId) =>
      service.virtualIps.find((each) => each.networkId === networkId) ?? {
        networkId,
        addresses: [],
      },
  )
}

function serviceOf(service: Service, { networkId, addresses }: NetworkAddress): NetworkService {
  const attachment = listAttachments(service.spec?.task).find(({ target }) => target === networkId)
  return {
    id: service.id,
    name: service.spec?.annotations?.name ?? '',
    aliases: attachment?.aliases ?? [],
    virtualIps: addresses.map(withoutPrefixLength),
    ports: listPorts(service),
    stack: service.spec?.annotations?.labels.get(STACK_LABEL) ?? '',
    routed: isRouted(service.spec?.annotations?.labels),
  }
}
