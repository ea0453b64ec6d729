/**
 * HostNetwork manages networking for this node's tasks. It configures the kernel from three inputs:
 * the tasks' interfaces, their published ports, and the networks sent by the managers.
 * `engine/network` computes the desired state, and `kernel-cache.ts` applies the changes in
 * batches. `repair()` restores anything that other programs removed.
 *
 * After a daemon restart, HostNetwork recovers the interfaces from the kernel, and the published
 * ports from the keeper (the daemon's helper process). Tasks might have exited in the meantime.
 * `retain()` removes the interfaces and ports of those tasks.
 */

import { formatMark } from '../../engine/network/commands/commands.ts'
import { MARK_LENGTH_MAX } from '../../engine/network/commands/lan-commands.ts'
import { type ConfigNetwork, parseMacvlanOptions } from '../../engine/network/config-network.ts'
import type { NetworkPlan } from '../../engine/network/desired-network.ts'
import { listSiteRoutes } from '../../engine/network/diagnosis/site-routes.ts'
import {
  type Ingress,
  isIngressPortId,
  planIngress,
  planIngressPorts,
  planRouterPorts,
  SANDBOX,
  withoutRouterPorts,
} from '../../engine/network/ingress.ts'
import type { FailedChange, Kernel, KernelView } from '../../engine/network/kernel.ts'
import { isOnLan, listLans, matchesConfig } from '../../engine/network/lan.ts'
import { namespaceName, segmentName } from '../../engine/network/names.ts'
import { listReachedBridges, planNetwork } from '../../engine/network/plan.ts'
import { findFreeAddress, gatewayOf } from '../../engine/network/pool.ts'
import { findListenAddresses, type PublishedPort } from '../../engine/network/published.ts'
import { planSegments, type Segment } from '../../engine/network/segment.ts'
import { planVirtualIps, type VirtualIp } from '../../engine/network/segment-table.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { sanitizeTable } from '../../engine/network/swarm/sanitize-table.ts'
import type { SegmentLink, TaskLink } from '../../engine/network/task-link.ts'
import {
  type ContainerInterface,
  DEFAULT_NETWORK,
} from '../../engine/runtime/container-interface.ts'
import type { Lease } from '../../engine/runtime/network-plugins.ts'
import type { BridgeAddresses, DesiredNetworks } from '../../engine/runtime/runtime.ts'
import { SwarmError } from '../../lib/errors.ts'
import { CoalescedRuns } from '../../lib/io/coalesced-runs.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import type { Network, NetworkAddress } from '../../proto/gen/objects.ts'
import { areAllInternal } from '../../rules/data/closed-network.ts'
import type { LinkOptions } from '../../rules/link-options.ts'
import { findNetworkPlugin } from '../../rules/plugins/drivers.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { DATA_PATH_PORT } from '../../rules/swarm-ports.ts'
import { HostLans } from './host-lans.ts'
import { KernelCache, withNetworks } from './kernel-cache.ts'
import type { HostPlugins } from './plugins/host-plugins.ts'
import { createStored, findStored, type StoredNetwork } from './stored-network.ts'
import { StoredShield } from './stored-shield.ts'

export type HostNetworkOptions = {
  readonly kernel: Kernel
  readonly hash: string
  /**
   * The node's state directory. Network settings that must survive a daemon restart, such as the
   * address pool for tasks, are saved there (`stored-network.ts`).
   */
  readonly stateDirectory: string
  /** The published ports that the daemon's helper process (the keeper) holds open for each task. */
  readonly published: ReadonlyMap<string, readonly PublishedPort[]>
  /** The ports of the HAProxy that the keeper runs. */
  readonly routerPorts?: readonly number[]
  /**
   * Starts the DNS resolver on this node's `gateway` address, and returns the resolver's port. The
   * resolver runs in the keeper, the daemon's helper process.
   */
  readonly openResolver: (gateway: string) => Promise<number>
  readonly findConfig: (name: string) => ConfigNetwork | undefined
  readonly plugins?: Pick<HostPlugins, 'needsLease' | 'findLease' | 'listLinks'>
}

/** A task's network namespace, and the IP address at which the host reaches the task. */
export type Attached = {
  readonly address: string
  readonly namespace: string
  /**
   * The task's networks and its address in each. This includes addresses assigned by this node
   * instead of by a manager.
   */
  readonly networks: readonly NetworkAddress[]
}

/**
 * The lowest N in the name `ethN` of an interface that is added to a running container, if an
 * earlier daemon has named the container's link to the host.
 */
const HOTPLUG_INDEX_FIRST = 10
/**
 * The task id of the temporary test endpoint of `tsswarm doctor`. The endpoint is attached to a
 * network in the same way as a task. No real task has this id.
 */
const PROBE = 'doctor'
const NOT_TASKS: readonly string[] = [SANDBOX, PROBE]

export type NetworkState = {
  /** The latest description of the swarm's networks received from a manager. */
  readonly tables: readonly NetworkTable[]
  /** The overlay networks that should exist in this node's kernel. */
  readonly segments: readonly Segment[]
  readonly links: readonly TaskLink[]
  readonly view: KernelView
}

/** The latest network configuration received from a manager, plus data derived from it. */
type DesiredConfig = {
  readonly tables: readonly NetworkTable[]
  /** The id of this node. It identifies this node's own endpoint in the ingress network. */
  readonly nodeId: string
  readonly linkOptions: NonNullable<DesiredNetworks['linkOptions']>
  readonly virtualIps: ReadonlyMap<string, readonly VirtualIp[]>
  readonly ingress: Ingress | undefined
}

/**
 * Reads the kernel's network state, and sets up the host's firewall rules and the gateway address
 * that tasks use. Tasks that survived a daemon restart keep their interfaces.
 */
export async function openHostNetwork(options: HostNetworkOptions): Promise<HostNetwork> {
  const view = await options.kernel.read()
  const stored = findStored(options, view) ?? (await createStored(options, view))
  const network = new HostNetwork(options, view, stored)
  // Tasks can keep running through a daemon restart. Set the DNS resolver's port first. Without
  // that port, `reconcile` below would remove the firewall rules that redirect the tasks' DNS
  // queries.
  if (network.listDnsClients().length > 0)
    await network.redirectDns(await options.openResolver(network.gateway))
  throwFirst(await network.reconcile())
  return network
}

/** Tasks that bring more new networks take turns, because all other changes wait for a round. */
const NEW_NETWORKS_MAX = 4

export class HostNetwork {
  /** A change takes effect with the next update of the kernel. */
  readonly shield: StoredShield
  readonly #options: HostNetworkOptions
  readonly #stored: StoredNetwork
  readonly #links: Map<string, TaskLink>
  readonly #ports: Map<string, readonly PublishedPort[]>
  readonly #lans: HostLans
  readonly #kernel: KernelCache
  readonly #runs: CoalescedRuns<readonly FailedChange[]> = new CoalescedRuns(() => this.#apply())
  readonly #turns = new KeyedLock()
  /** The tasks that wait for their turn to get many new networks. */
  readonly #waiting = new Set<string>()
  #segments: readonly Segment[]
  /**
   * The latest description of the swarm's networks from a manager, or undefined if none has arrived
   * yet. While it is undefined, existing networks in the kernel are left alone.
   */
  #desired: DesiredConfig | undefined
  /** The networks that users created on this node with `docker network create`. */
  #bridges: readonly NetworkTable[] = []
  /** The temporary test network for `tsswarm doctor`. Undefined unless a check is running. */
  #probe: NetworkTable | undefined
  /**
   * The ids of the running tasks. The interfaces and ports of all other tasks are removed.
   * Undefined until the daemon knows which tasks are running, and nothing is removed before then.
   */
  #live: Set<string> | undefined
  #routerPorts: readonly number[]
  #lastAddress: string | undefined
  #dnsPort: number | undefined
  #probePort: number | undefined
  #onApplied: (segments: readonly Segment[]) => void = () => undefined
  /**
   * Whether the daemon has removed all of its network interfaces, namespaces and firewall rules
   * from the kernel. They are created again when the next task starts.
   */
  #isRemoved = false

  /**
   * Do not call this constructor directly. Use `openHostNetwork`, which first determines the
   * address pool for this host's tasks.
   */
  constructor(options: HostNetworkOptions, view: KernelView, stored: StoredNetwork) {
    const { kernel, hash, published, findConfig } = options
    this.#options = options
    this.#stored = stored
    this.shield = new StoredShield(options.stateDirectory)
    this.#links = new Map(
      withNetworks(view).map((link) => {
        const networks = [...link.networks, ...(options.plugins?.listLinks(link.taskId) ?? [])]
        return [link.taskId, { ...link, networks: networks.toSorted((a, b) => a.place - b.place) }]
      }),
    )
    this.#ports = new Map(published)
    this.#routerPorts = options.routerPorts ?? []
    this.#lans = new HostLans(findConfig)
    this.#kernel = new KernelCache(kernel, view, { hash, gateway: this.gateway })
    this.#segments = view.segments
  }

  /**
   * Connects a task to the host and to each of its networks, creating any missing interfaces.
   * Returns the task's addresses. If an interface cannot be created, removes the task's other
   * interfaces and throws a SwarmError.
   *
   * This node must already have received the networks' configuration from a manager. `isOnBridge`
   * is true for standalone containers on the default network.
   */
  async attach(
    taskId: string,
    networks: readonly ContainerInterface[] = [],
    isOnBridge: boolean = false,
  ): Promise<Attached> {
    const added = networks.filter(({ networkId }) =>
      this.#segments.every((segment) => segment.networkId !== networkId),
    )
    if (added.length <= NEW_NETWORKS_MAX) return this.#attach(taskId, networks, isOnBridge)
    this.#waiting.add(taskId)
    return this.#turns.run('', () => {
      if (this.#waiting.delete(taskId)) return this.#attach(taskId, networks, isOnBridge)
      throw new SwarmError('aborted', `task ${taskId} has ended before it got its networks`)
    })
  }

  async #attach(
    taskId: string,
    networks: readonly ContainerInterface[],
    isOnBridge: boolean,
  ): Promise<Attached> {
    // A macvlan network's parent interface might have been created since the kernel state was
    // cached. If the interface is not in the cache, read the kernel again.
    if (this.#lacksParent(networks)) await this.#kernel.refresh()
    const link = this.#links.getOrInsertComputed(taskId, () =>
      withBridge(this.#newLink(taskId, networks), isOnBridge),
    )
    try {
      await this.#reconcileTask(link)
    } catch (error) {
      this.#links.delete(taskId)
      throw error
    }
    return this.#describe(link)
  }

  /**
   * Changes the networks of a running standalone container. The interface between the container and
   * the host stays in place. Returns the container's namespace and addresses, or undefined if the
   * container has no interfaces.
   */
  async change(
    taskId: string,
    interfaces: readonly ContainerInterface[],
    isOnBridge: boolean,
  ): Promise<Attached | undefined> {
    const networks = interfaces.filter(({ networkId }) => networkId !== DEFAULT_NETWORK)
    const before = this.#links.get(taskId)
    if (before === undefined) return undefined
    const kept = before.networks.filter(({ networkId }) =>
      networks.some((network) => network.networkId === networkId),
    )
    const added = networks.filter(({ networkId }) =>
      kept.every((network) => network.networkId !== networkId),
    )
    const place = Math.max(
      before.firstFreePlace ?? HOTPLUG_INDEX_FIRST,
      ...kept.map((network) => network.place + 1),
    )
    const link = {
      ...before,
      isOnBridge,
      isConfined: this.#isInternalOnly(networks) && !isOnBridge,
      networks: [
        ...kept,
        ...added.map((network, at) => this.#newNetworkLink(taskId, network, place + at)),
      ],
    }
    this.#links.set(taskId, link)
    try {
      await this.#reconcileTask(link)
    } catch (error) {
      if (this.#links.get(taskId) === link) this.#links.set(taskId, before)
      throw error
    }
    return this.#describe(link)
  }

  /**
   * Applies all pending network changes, and fails only on errors that affect this task. These are
   * errors in the host's namespace, the task's namespace or the task's networks.
   */
  async #reconcileTask({ taskId, networks }: TaskLink): Promise<void> {
    const { hash } = this.#options
    const segments = networks.map(({ networkId }) => segmentName(hash, networkId))
    throwFirst(await this.reconcile(), ['', namespaceName(hash, taskId), ...segments])
  }

  listAddresses(taskId: string): readonly NetworkAddress[] {
    const networks = this.#links.get(taskId)?.networks ?? []
    return networks.map(({ networkId, addresses }) => ({ networkId, addresses }))
  }

  findLink(taskId: string): TaskLink | undefined {
    return this.#links.get(taskId)
  }

  findNetwork(id: string): Network | undefined {
    return this.#listTables().find(({ network }) => network.id === id)?.network
  }

  findLinkAddress(taskId: string): string | undefined {
    return this.#links.get(taskId)?.address
  }

  #describe({ taskId, address, networks }: TaskLink): Attached {
    return {
      address,
      namespace: namespaceName(this.#options.hash, taskId),
      networks: networks.map(({ networkId, addresses }) => ({ networkId, addresses })),
    }
  }

  /** Configures the networks that users created on this node with `docker network create`. */
  async setBridges(told: readonly NetworkTable[]): Promise<void> {
    this.#bridges = told.map(sanitizeTable)
    const segments = told.map(({ network }) => segmentName(this.#options.hash, network.id))
    // Throw only for errors in the host's network namespace or in the networks passed to this
    // method. Errors in other networks are unrelated to the user's request.
    throwFirst(await this.reconcile(), ['', ...segments])
  }

  /**
   * Returns whether a task on this node uses a macvlan network that takes its settings from
   * `config`.
   */
  isUsed(config: ConfigNetwork): boolean {
    return listLans([...this.#links.values()]).some((link) => matchesConfig(config, link))
  }

  async detach(taskId: string): Promise<void> {
    this.#waiting.delete(taskId)
    this.#links.delete(taskId)
    this.#live?.delete(taskId)
    throwFirst(await this.reconcile(), [namespaceName(this.#options.hash, taskId)])
  }

  async publish(taskId: string, ports: readonly PublishedPort[]): Promise<void> {
    this.#ports.set(taskId, ports)
    throwFirst(await this.reconcile(), [''])
  }

  get routerPorts(): readonly number[] {
    return this.#routerPorts
  }

  /** Forwards these ports to the router, which listens in the ingress sandbox. */
  async setRouterPorts(ports: readonly number[]): Promise<void> {
    this.#routerPorts = ports
    throwFirst(await this.reconcile(), [''])
  }

  async unpublish(taskId: string): Promise<void> {
    if (!this.#ports.delete(taskId)) return
    throwFirst(await this.reconcile(), [''])
  }

  /**
   * Configures the swarm networks that local tasks use. `told` is the list of networks received
   * from the managers. `nodeId` identifies this node's own endpoint in the ingress network. A router
   * always has an ingress sandbox. Throws a SwarmError if anything cannot be created. The next call
   * tries again.
   */
  async setTables(
    told: readonly NetworkTable[],
    nodeId: string,
    linkOptions: DesiredNetworks['linkOptions'] = new Map(),
    isRouter = false,
  ): Promise<void> {
    const tables = told.map(sanitizeTable)
    const before = new Map(this.#desired?.tables.map((table) => [table.network.id, table]))
    const virtualIps = new Map(
      tables.map((table) => {
        const { id } = table.network
        const known = before.get(id) === table ? this.#desired?.virtualIps.get(id) : undefined
        return [id, known ?? planVirtualIps(table)]
      }),
    )
    const ingress = planIngress(tables, nodeId, this.#links.has(SANDBOX), isRouter)
    this.#desired = { tables, nodeId, linkOptions, virtualIps, ingress }
    this.#setSandbox(ingress)
    throwFirst(await this.reconcile())
  }

  /**
   * Connects this node to the temporary test network of `tsswarm doctor` (docs/doctor-checks.md), until
   * `closeProbe` is called. No task uses this network. Returns the network namespace of this node's
   * endpoint in it.
   */
  async openProbe(table: NetworkTable, address: NetworkAddress): Promise<string> {
    if (this.#probe !== undefined)
      throw new SwarmError(
        'failed-precondition',
        'another examination of this node is running: try again when it has finished',
      )
    this.#probe = sanitizeTable(table)
    try {
      return (await this.attach(PROBE, [address])).namespace
    } catch (error) {
      await this.closeProbe()
      throw error
    }
  }

  async closeProbe(): Promise<void> {
    this.#probe = undefined
    await this.detach(PROBE)
  }

  /** Returns this host's desired and actual network configuration, for comparison. */
  async observe(): Promise<NetworkState> {
    await this.#runs.untilIdle()
    // The next repair must find whatever difference the caller reports.
    this.#kernel.doubt()
    const view = await this.#options.kernel.read()
    return {
      tables: this.#desired?.tables ?? [],
      segments: this.#segments,
      links: [...this.#links.values()],
      view,
    }
  }

  /**
   * The ingress ports, which are published on every node, keyed by id. Each port lists the local
   * tasks that it forwards to. Undefined until this node has received its network configuration
   * from a manager.
   */
  get ingressPorts(): ReadonlyMap<string, PublishedPort> | undefined {
    if (this.#desired === undefined) return undefined
    const addresses = new Map([...this.#links.values()].map((link) => [link.taskId, link.address]))
    const ports = planIngressPorts(this.#desired.tables, addresses)
    return new Map([...ports].map(([id, port]) => [id, { ...port, openOn: this.findOpenOn(port) }]))
  }

  /**
   * Returns the host addresses that a published port should listen on, or undefined for all
   * addresses. Does not read the kernel, but uses the addresses that `tryRepair()` last cached.
   */
  findOpenOn(port: Omit<PublishedPort, 'openOn'>): readonly string[] | undefined {
    return findListenAddresses(port, this.#kernel.view.linkAddresses, this.gateway)
  }

  /** The MTU of the interface that carries the default route, in bytes. */
  get mtu(): number {
    return this.#kernel.view.mtu
  }

  get otherMtus(): KernelView['otherMtus'] {
    return this.#kernel.view.otherMtus
  }

  /**
   * The subnets for which the host has a specific route, including the subnet of its tasks. The
   * value comes from the routes that `tryRepair()` last read from the kernel.
   */
  get siteRoutes(): readonly string[] {
    return listSiteRoutes([...this.#kernel.view.routes, this.#stored.pool])
  }

  /**
   * Reads the routes from the kernel, and returns the subnets that the host reaches without its
   * default route.
   */
  async readSiteRoutes(): Promise<readonly string[]> {
    return listSiteRoutes([...(await this.#options.kernel.readRoutes()), this.#stored.pool])
  }

  /** The subnet used for links between tasks and this host, and the host's own address in it. */
  get bridge(): BridgeAddresses {
    return { subnet: this.#stored.pool, gateway: this.gateway }
  }

  /** This host's address as seen from its tasks. */
  get gateway(): string {
    return gatewayOf(this.#stored.pool)
  }

  /**
   * Returns the tasks that are attached to networks. Each comes with its IP address, which the DNS
   * resolver uses to tell which task sent a query.
   */
  listDnsClients(): readonly {
    readonly taskId: string
    readonly address: string
    readonly networkIds: readonly string[]
  }[] {
    return [...this.#links.values()]
      .filter(({ taskId, networks }) => networks.length > 0 && !NOT_TASKS.includes(taskId))
      .map(({ taskId, address, networks }) => ({
        taskId,
        address,
        networkIds: networks.map(({ networkId }) => networkId),
      }))
  }

  /**
   * Redirects the tasks' DNS queries to the resolver, which listens on `port` at the gateway
   * address.
   */
  async redirectDns(port: number): Promise<void> {
    if (this.#dnsPort === port) return
    this.#dnsPort = port
    throwFirst(await this.reconcile(), [''])
  }

  /** Passes the answers to VXLAN probes to the daemon's socket at `port`. */
  async redirectProbes(port: number): Promise<void> {
    this.#probePort = port
    throwFirst(await this.reconcile(), [''])
  }

  /** Calls the listener with this host's overlay networks after each update of the kernel. */
  watchSegments(listener: (segments: readonly Segment[]) => void): void {
    this.#onApplied = listener
  }

  /**
   * The ports published on this host. The key is the task id, or a generated id for an ingress
   * port, which belongs to no task.
   */
  get published(): ReadonlyMap<string, readonly PublishedPort[]> {
    return this.#ports
  }

  /** Removes the network links, namespaces and ports of all tasks that are not in the list. */
  async retain(taskIds: ReadonlySet<string>): Promise<void> {
    this.#live = new Set(taskIds)
    for (const taskId of this.#links.keys())
      if (!taskIds.has(taskId) && taskId !== SANDBOX) this.#links.delete(taskId)
    for (const taskId of this.#ports.keys())
      if (!taskIds.has(taskId) && !isIngressPortId(taskId)) this.#ports.delete(taskId)
    throwFirst(await this.reconcile())
  }

  /**
   * Restores network settings that other programs removed from the kernel. Each call checks the
   * namespaces of only some tasks, so a complete check takes several calls.
   */
  async repair(): Promise<void> {
    throwFirst(await this.tryRepair())
  }

  /**
   * Restores network settings that other programs removed from the kernel, and rereads the host's
   * addresses. Safe to run concurrently with other network changes. Returns the changes that
   * failed.
   */
  tryRepair(): Promise<readonly FailedChange[]> {
    return this.#kernel.check(() => this.reconcile())
  }

  /**
   * Flushes the conntrack entries of removed tasks, so that their UDP clients fail over to running
   * tasks. Call it after all other changes, because it is slow and not urgent.
   */
  flushRemovedBackends(): void {
    this.#kernel.flushRemovedBackends()
  }

  /** Removes all network links, namespaces and rules of this node from the kernel. */
  async remove(): Promise<void> {
    await this.#runs.untilIdle()
    throwFirst(await this.#kernel.clear(this.#plan()))
    this.#links.clear()
    this.#ports.clear()
    this.#isRemoved = true
  }

  /**
   * Applies all pending network changes to the kernel, and returns those that failed. This does not
   * flush the conntrack entries of removed tasks. Call `flushRemovedBackends` for that.
   */
  reconcile(): Promise<readonly FailedChange[]> {
    return this.#runs.request()
  }

  async #apply(): Promise<readonly FailedChange[]> {
    await this.#kernel.begin()
    if (this.#isRemoved) return []
    const plan = this.#plan()
    const failed = await this.#kernel.applyPlan(plan, this.#live)
    this.#onApplied(plan.segments)
    return failed
  }

  #plan(): NetworkPlan {
    const [told, { view }] = [this.#desired, this.#kernel]
    const links = [...this.#links.values()].map((link) =>
      withOptions(link, told?.linkOptions.get(link.taskId)),
    )
    const tables = this.#listTables()
    const vxlanPort = getVxlanPort(tables, this.#segments)
    this.#segments = planSegments({
      tables,
      links,
      known: this.#segments,
      vxlanPort,
      nodeId: told?.nodeId ?? '',
      hostAddresses: view.addresses,
    })
    const input = {
      ...this.#stored,
      hash: this.#options.hash,
      links,
      segments: this.#segments,
      vxlanPort,
      ports: [
        ...[...this.#ports.values()].flat(),
        ...planRouterPorts(this.#routerPorts, this.findLinkAddress(SANDBOX)),
      ],
      droppingFirewalls: view.droppingFirewalls,
      reachedBridges: listReachedBridges(this.#bridges, view.routes),
      virtualIps: told?.virtualIps ?? new Map(),
      ingressPorts: told && withoutRouterPorts(told.ingress?.ports ?? [], this.#routerPorts),
      shield: this.shield.value,
      dnsPort: this.#dnsPort,
      probePort: this.#probePort,
    }
    return planNetwork(input, this.#kernel.lastPlan)
  }

  /**
   * Creates or removes the ingress sandbox, the network namespace that load-balances connections to
   * published ports.
   */
  #setSandbox(ingress: Ingress | undefined): void {
    const before = this.#links.get(SANDBOX)?.networks[0]
    const isSame =
      before?.networkId === ingress?.end.networkId &&
      before?.addresses.join() === ingress?.end.addresses.join()
    if (isSame) return
    this.#links.delete(SANDBOX)
    if (ingress !== undefined) this.#links.set(SANDBOX, this.#newLink(SANDBOX, [ingress.end]))
  }

  #listTables(): readonly NetworkTable[] {
    const probes = this.#probe === undefined ? [] : [this.#probe]
    return [...(this.#desired?.tables ?? []), ...this.#bridges, ...probes]
  }

  #newLink(taskId: string, interfaces: readonly ContainerInterface[]): TaskLink {
    const { plugins } = this.#options
    // A task gets its leases only at its start, and then gets its links again.
    const networks = interfaces.filter(
      ({ networkId }) =>
        networkId !== DEFAULT_NETWORK &&
        (!plugins?.needsLease(networkId) || plugins.findLease(taskId, networkId) !== undefined),
    )
    const settings = interfaces.find(({ networkId }) => networkId === DEFAULT_NETWORK)?.settings
    const known = new Map(this.#listTables().map((table) => [table.network.id, table.network]))
    const missing = networks.find(({ networkId }) => !known.has(networkId))
    if (missing !== undefined)
      throw new SwarmError(
        'failed-precondition',
        `network "${missing.networkId}" is not known on this node yet`,
        { retriable: true },
      )
    const taken = new Set([...this.#links.values()].map((link) => link.address))
    const address = findFreeAddress(this.#stored.pool, taken, this.#lastAddress)
    if (address === undefined) {
      throw new SwarmError('resource-exhausted', `all addresses of ${this.#stored.pool} are taken`)
    }
    this.#lastAddress = address
    this.#isRemoved = false
    const link = {
      taskId,
      address,
      mtu: this.#kernel.view.mtu,
      ...(settings && { settings }),
      isConfined: this.#isInternalOnly(networks),
      ...(isStandaloneId(taskId) && { firstFreePlace: networks.length + 1 }),
      networks: networks.map((network, place) => this.#newNetworkLink(taskId, network, place)),
    }
    const lans = link.networks.filter(isOnLan)
    if (formatMark({ ...link, lans, isOnBridge: isStandaloneId(taskId) }).length > MARK_LENGTH_MAX)
      throw new SwarmError(
        'failed-precondition',
        lans.length === 1
          ? 'the container has too many link-local addresses on its macvlan network: use fewer'
          : `a task cannot be on ${lans.length} macvlan networks: use at most two`,
      )
    return link
  }

  #isInternalOnly(networks: readonly NetworkAddress[]): boolean {
    const known = new Map(this.#listTables().map(({ network }) => [network.id, network]))
    return networks.length > 0 && areAllInternal(networks.map((each) => known.get(each.networkId)))
  }

  #newNetworkLink(taskId: string, wanted: ContainerInterface, place: number): SegmentLink {
    const network = this.findNetwork(wanted.networkId)
    const lease = this.#options.plugins?.findLease(taskId, wanted.networkId)
    const on = lease === undefined ? wanted : withLease(wanted, lease)
    if (findNetworkPlugin(network?.spec) !== undefined) return { ...on, place, isOfPlugin: true }
    if (network?.spec?.driver !== 'macvlan') return { ...on, place }
    // A macvlan network normally takes its settings from another network, named in `configFrom`.
    // Otherwise, the macvlan network's own spec holds the settings.
    if (network.spec.configFrom === '') {
      const gateway = network.ipam[0]?.gateway ?? ''
      return { ...on, place, lan: { ...parseMacvlanOptions(network.spec.options), gateway } }
    }
    const others = listLans([...this.#links.values()])
    const { linkNames } = this.#kernel.view
    return { ...on, ...this.#lans.newLink(network, place, { others, linkNames }, lease) }
  }

  #lacksParent(networks: readonly NetworkAddress[]): boolean {
    return networks.some(({ networkId }) => {
      const table = this.#desired?.tables.find(({ network }) => network.id === networkId)
      return (
        table !== undefined && this.#lans.lacksParent(table.network, this.#kernel.view.linkNames)
      )
    })
  }
}

function withLease(on: ContainerInterface, { addresses, macAddress }: Lease): ContainerInterface {
  const linkLocalAddresses = on.settings?.linkLocalAddresses ?? []
  return {
    ...on,
    addresses,
    ...(macAddress !== '' && { settings: { macAddress, linkLocalAddresses } }),
  }
}

function withBridge(link: TaskLink, isOnBridge: boolean): TaskLink {
  return isOnBridge ? { ...link, isOnBridge, isConfined: false } : link
}

function withOptions(
  link: TaskLink,
  options: ReadonlyMap<string, LinkOptions> | undefined,
): TaskLink {
  if (options === undefined) return link
  const networks = link.networks.map((network) => {
    const own = options.get(network.networkId)
    return own === undefined ? network : { ...network, options: own }
  })
  return { ...link, networks }
}

/**
 * Takes a list of failed network changes, and throws the error of the first one. If `namespaces` is
 * given, only changes in those network namespaces count. An empty name means the host's namespace.
 */
function throwFirst(failed: readonly FailedChange[], namespaces?: readonly string[]): void {
  const first = failed.find(
    ({ change }) => namespaces?.includes('namespace' in change ? change.namespace : '') ?? true,
  )
  if (first !== undefined) throw first.error
}

/**
 * Returns the UDP port of the swarm's overlay networks, which is the same for all of them. A
 * restarted daemon has no tables yet, so it takes the port from the segments in the kernel.
 */
export function getVxlanPort(
  tables: readonly NetworkTable[],
  segments: readonly Segment[] = [],
): number {
  const ports = [
    ...tables.map(({ network }) => network.dataPathPort),
    ...segments.map(({ tunnel }) => tunnel?.port ?? 0),
  ]
  return ports.find((port) => port > 0) ?? DATA_PATH_PORT
}
