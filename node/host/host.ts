/**
 * Implements `Host`, which gives the containerd runtime access to this machine. It configures
 * networking in the kernel. It delegates logs, commands and published ports to the keeper, the
 * daemon's helper process.
 */

import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { skipUnreachable } from '../../engine/network/diagnosis/probe-plan.ts'
import { PATH_PORT_FIRST } from '../../engine/network/encryption.ts'
import { isIngressPortId, SANDBOX } from '../../engine/network/ingress.ts'
import { namespaceName } from '../../engine/network/names.ts'
import type { PublishedPort } from '../../engine/network/published.ts'
import { planNamedResolvConf, planResolvConf } from '../../engine/network/resolver.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import type {
  Host,
  HostFacts,
  LogPipes,
  NetworkAttachment,
  NetworkOptions,
  PathsDescription,
  PortOptions,
  RunOptions,
  RunResult,
} from '../../engine/runtime/host.ts'
import type { BridgeNetworks, DesiredNetworks } from '../../engine/runtime/runtime.ts'
import { findAssignedAddress } from '../../engine/standalone/model/attachments.ts'
import { SwarmError } from '../../lib/errors.ts'
import { CoalescedRuns } from '../../lib/io/coalesced-runs.ts'
import { readText } from '../../lib/io/read-text.ts'
import { RESOLV_CONF } from '../../lib/linux-paths.ts'
import type { Log } from '../../lib/log.ts'
import type { ClosedPort, NetworkAddress, RouterStatus } from '../../proto/gen/objects.ts'
import type { RouteUsage } from '../../proto/gen/routes.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import type { RouteProbe } from '../../proto/gen/verification.ts'
import type { LogLimits } from '../../rules/log-driver.ts'
import { OUTDATED } from '../../rules/node-reports.ts'
import { isRebootPending, runsOldCode, runsOldQemu } from '../io/old-code.ts'
import { formatCgroupParent, hasSystemd } from '../keeper/cgroup.ts'
import type { KeeperClient } from '../keeper/client/keeper-client.ts'
import { findContainerdPid } from '../keeper/containerd.ts'
import { readFailingServers } from '../keeper/dns/failing-servers.ts'
import type { HostPaths } from '../keeper/host-paths.ts'
import { ConfigNetworks } from './config-networks.ts'
import { HostDiagnosis } from './diagnosis.ts'
import { Encryption } from './encryption.ts'
import { HostNames } from './host-names.ts'
import { type Attached, type HostNetwork, openHostNetwork } from './host-network.ts'
import { HostPorts, toPublished } from './host-ports.ts'
import { IngressPorts } from './ingress-ports.ts'
import { newKernel } from './kernel.ts'
import { NeighbourLimit } from './neighbour-limit.ts'
import { HostPlugins } from './plugins/host-plugins.ts'
import { checkUnused, findListener, withPortUser } from './port-users.ts'
import { DataPathProbes } from './probes/data-path-probes.ts'
import { Router, type RouterOptions } from './router/router.ts'
import { installRuncProgram } from './runc-program.ts'
import type { ToldShield } from './stored-shield.ts'

/** On hosts with systemd-resolved, this file lists the real name servers. */
const UPSTREAM_RESOLV_CONF = '/run/systemd/resolve/resolv.conf'

export type KeeperHostOptions = {
  readonly paths: HostPaths
  readonly keeper: KeeperClient
  /**
   * The address of an external containerd, e.g. `unix:///run/containerd/containerd.sock`. If
   * absent, the node starts its own.
   */
  readonly containerd?: string
  /** The first of the UDP ports that encrypted networks may use. Default: 51820. */
  readonly wireguardPort?: number
  /**
   * The ports that cannot be published. Each key is a port, such as `22/tcp`. Its value is the
   * program that needs the port, such as `ssh`.
   */
  readonly refusedPorts: ReadonlyMap<string, string>
  /**
   * Whether to probe other nodes. Default: true. Tests turn this off if they run outside of the
   * host's network namespace.
   */
  readonly isProbing?: boolean
  /** Without it, the router closes the connections to the API's host. */
  readonly onApiClient?: RouterOptions['onApiClient']
  readonly log: Log
}

/**
 * Prepares the host to run containers. Resolves once:
 * - containerd responds,
 * - the host's features have been probed, and
 * - the interfaces and ports left by the previous daemon have been adopted.
 */
export async function openKeeperHost(options: KeeperHostOptions): Promise<KeeperHost> {
  const { keeper, paths } = options
  const [probe, taskPorts, routerPorts, runtimeProgram] = await Promise.all([
    keeper.probe(),
    keeper.listPorts(),
    keeper.listRouterPorts(),
    installRuncProgram(paths, keeper),
    options.containerd === undefined ? keeper.ensureContainerd() : undefined,
  ])
  for (const warning of probe.warnings) options.log.warn({ warning }, 'the host failed a test')
  keeper.adoptLogs(paths.pipeDirectory)
  const configNetworks = new ConfigNetworks({
    stateDirectory: paths.stateDirectory,
    isUsed: (config) => network.isUsed(config) || plugins.isUsed(config),
    log: options.log,
  })
  const plugins: HostPlugins = new HostPlugins({
    paths,
    keeper,
    findNetwork: (id) => network.findNetwork(id),
    findConfig: (name) => configNetworks.find(name),
    findLink: (id) => {
      const link = network.findLink(id)
      return link && { ...link, gateway: network.gateway }
    },
    listRoutes: () => network.siteRoutes,
    log: options.log,
  })
  const network: HostNetwork = await openHostNetwork({
    kernel: newKernel(keeper, paths.hash),
    hash: paths.hash,
    stateDirectory: paths.stateDirectory,
    published: new Map(taskPorts.map((each) => [each.taskId, toPublished(each)])),
    routerPorts,
    openResolver: (gateway) => keeper.openResolver(gateway),
    findConfig: (name) => configNetworks.find(name),
    plugins,
  })
  const facts: HostFacts = {
    containerdAddress: options.containerd ?? `unix://${paths.containerdSocket}`,
    runtimeRoot: paths.runtimeRoot,
    runtimeProgram,
    logDirectory: paths.logDirectory,
    snapshotter: probe.snapshotter,
    cgroupDriver: probe.cgroupDriver,
    cgroupParent: formatCgroupParent(probe.cgroupDriver, paths.hash),
    bridge: network.bridge,
    mtu: network.mtu,
    otherMtus: network.otherMtus,
    routes: network.siteRoutes,
    hasWireGuard: probe.hasWireGuard,
    warnings: probe.warnings,
    networkWarning: probe.networkWarning,
    outdated: [],
    containerdFault: '',
  }
  const host = new KeeperHost(options, facts, {
    network,
    configNetworks,
    plugins,
    testMs: probe.durationMs,
  })
  await host.adoptEncryption()
  return host
}

/**
 * Optional host features such as WireGuard are probed again after this many network repairs, which
 * is every five minutes.
 */
const REPAIRS_PER_FEATURE_TEST = 30
/** How long `tsswarm doctor` waits for a new test of the host's features. */
const DOCTOR_WAIT_MS = 4_000

export class KeeperHost implements Host {
  #facts: HostFacts
  readonly configNetworks: ConfigNetworks
  readonly plugins: HostPlugins
  readonly diagnosis: HostDiagnosis
  readonly #keeper: KeeperClient
  readonly #network: HostNetwork
  readonly #encryption: Encryption
  readonly #ports: HostPorts
  readonly #ingressPorts: IngressPorts
  readonly #names: HostNames
  readonly #neighbours: NeighbourLimit
  readonly #probes: DataPathProbes
  readonly #router: Router
  readonly #paths: HostPaths
  readonly #ownsContainerd: boolean
  readonly #log: Log
  readonly #featureTests: CoalescedRuns<void> = new CoalescedRuns(() => this.#testFeatures())
  /** The latest description of the swarm's networks received from a manager. */
  #desired: DesiredNetworks | undefined
  #onChange: () => void = () => undefined
  #repairCount = 0
  /** How long the last test of the host's features took. */
  #testMs: number
  /**
   * The configuration of the swarm's networks that was last applied to the kernel. In this copy,
   * tasks on unreachable nodes are marked as not accepting connections.
   */
  #tables: readonly NetworkTable[] = []

  constructor(
    options: KeeperHostOptions,
    facts: HostFacts,
    {
      network,
      configNetworks,
      plugins,
      testMs,
    }: Pick<KeeperHost, 'configNetworks' | 'plugins'> & {
      readonly network: HostNetwork
      readonly testMs: number
    },
  ) {
    this.#testMs = testMs
    this.#facts = facts
    this.configNetworks = configNetworks
    this.plugins = plugins
    this.#keeper = options.keeper
    this.#network = network
    const { keeper, log } = options
    const { hash } = options.paths
    this.diagnosis = new HostDiagnosis({
      keeper,
      network,
      hash,
      listTables: () => this.#desired?.tables ?? [],
      readFaults: () => ({
        lostPaths: this.#probes.listLostPaths(),
        nameServers: readFailingServers(options.paths.namesDirectory),
      }),
      describeContainerd: () => ({
        pid: options.containerd === undefined ? findContainerdPid(options.paths) : 0,
        socket: facts.containerdAddress,
      }),
      testFeatures: () => this.#testFeaturesForDoctor(),
      skipUnreachable: (tables) => skipUnreachable(tables, this.#probes.unreachable),
    })
    this.#encryption = new Encryption({
      keeper,
      hash,
      firstPort: options.wireguardPort ?? PATH_PORT_FIRST,
      log,
    })
    this.#names = new HostNames({ keeper, network })
    this.#neighbours = new NeighbourLimit(keeper, log)
    this.#ports = new HostPorts({ ...options, network })
    this.#ingressPorts = new IngressPorts({ keeper, network, ports: this.#ports, log })
    this.#router = new Router({
      paths: options.paths,
      keeper,
      ports: network.routerPorts,
      findPortUser: (port) => this.#findPortUser(port),
      onPorts: (ports) => network.setRouterPorts(ports),
      onChange: () => this.#onChange(),
      onApiClient: options.onApiClient ?? ((client) => client.destroy()),
      log,
    })
    this.#paths = options.paths
    this.#ownsContainerd = options.containerd === undefined
    this.#log = log
    this.#probes = new DataPathProbes({
      keeper,
      network,
      log,
      paths: options.paths,
      onChange: () => this.#skipUnreachable(),
    })
    if (options.isProbing ?? true)
      network.watchSegments((segments) => this.#probes.follow(this.#desired, segments))
  }

  get facts(): HostFacts {
    return this.#facts
  }

  async renewContainerd(): Promise<void> {
    if (this.#ownsContainerd)
      this.#changeFacts({ containerdFault: await this.#keeper.ensureContainerd() })
  }

  async openLogs(taskId: string, limits: LogLimits): Promise<LogPipes> {
    const pipes = await this.#keeper.openLogs(taskId, limits)
    return { stdoutFifo: pipes.stdout, stderrFifo: pipes.stderr }
  }

  closeLogs(taskId: string): Promise<void> {
    return this.#keeper.closeLogs(taskId)
  }

  async attachNetwork(taskId: string, options: NetworkOptions): Promise<NetworkAttachment> {
    const resolvConf = readText(RESOLV_CONF)
    if (options.mode !== 'link') {
      const netnsPath = options.mode === 'host' ? undefined : ''
      return { netnsPath, address: undefined, ownAddress: undefined, networks: [], resolvConf }
    }
    return this.#describe(
      await this.#network.attach(taskId, options.networks, options.isOnBridge),
      resolvConf,
    )
  }

  async changeNetwork(
    taskId: string,
    { networks, isOnBridge = false }: NetworkOptions,
  ): Promise<NetworkAttachment | undefined> {
    const attached = await this.#network.change(taskId, networks, isOnBridge)
    return attached && this.#describe(attached, readText(RESOLV_CONF))
  }

  findAddress(id: string, network: string): NetworkAddress | undefined {
    return findAssignedAddress(this.#tables, id, network)
  }

  findLinkAddress(id: string): string | undefined {
    return this.#network.findLinkAddress(id)
  }

  listAddresses(id: string): readonly NetworkAddress[] {
    return this.#network.listAddresses(id)
  }

  async setBridges(networks: BridgeNetworks): Promise<void> {
    await this.#network.setBridges(networks.tables)
    await this.#names.setBridges(networks)
  }

  async #describe(
    { address, namespace, networks }: Attached,
    resolvConf: string,
  ): Promise<NetworkAttachment> {
    if (networks.length > 0) await this.#names.reconcile()
    return {
      netnsPath: `/run/netns/${namespace}`,
      address,
      networks,
      ownAddress: networks[0]?.addresses[0]?.split('/')[0] ?? address,
      resolvConf:
        networks.length > 0
          ? planNamedResolvConf(resolvConf)
          : planResolvConf(resolvConf, readText(UPSTREAM_RESOLV_CONF)),
    }
  }

  /**
   * Configures the swarm's networks on this host. If encryption fails, for example because
   * WireGuard is missing, the other networks are still configured before the error is thrown.
   */
  async setNetworks(told: DesiredNetworks): Promise<void> {
    // This comes before any wait, so that a new task has its grants when it gets its link.
    this.#setShield(told)
    const encrypted = await Promise.allSettled([
      this.#encryption.setTables(told.tables, told.nodeId),
    ])
    this.#desired = told
    await this.#neighbours.fit(told.tables)
    await this.#updateBackends(told)
    await this.#ports.makePrivate(told.privatePorts)
    for (const result of encrypted) if (result.status === 'rejected') throw result.reason
  }

  #setShield(told: ToldShield): void {
    const { shield } = this.#network
    shield.set(told)
    try {
      shield.save()
    } catch (error) {
      this.#log.warn({ error }, 'could not save which ports are closed to containers')
    }
  }

  /**
   * Updates the virtual IPs, published ports, DNS names and routes, so that new connections go only to
   * tasks on reachable nodes.
   */
  async #updateBackends(told: DesiredNetworks): Promise<void> {
    const tables = skipUnreachable(told.tables, this.#probes.unreachable)
    const isRouter = told.routes !== undefined
    const update = async (): Promise<void> => {
      await this.#network.setTables(tables, told.nodeId, told.linkOptions, isRouter)
      await this.#names.setNetworks({ ...told, tables })
      this.#tables = tables
      await this.#ingressPorts.reconcile()
      this.#network.flushRemovedBackends()
    }
    // The router must drop a stopping task even if the kernel has refused another change.
    await update().finally(() => this.#updateRouter())
  }

  #updateRouter(): Promise<void> {
    const { routes: table, tables = [], nodeId = '' } = this.#desired ?? {}
    if (table === undefined) return this.#router.set(undefined)
    const ingress = tables.filter(({ network }) => network.spec?.ingress === true)
    const [reached] = skipUnreachable(ingress, this.#probes.unreachable)
    const hasSandbox = this.#network.findLinkAddress(SANDBOX) !== undefined
    return this.#router.set({
      nodeId,
      table,
      endpoints: [...(reached?.endpoints.values() ?? [])],
      namespace: hasSandbox ? namespaceName(this.#paths.hash, SANDBOX) : undefined,
    })
  }

  #findPortUser(port: number): Promise<string | undefined> {
    const isPublished = [...this.#network.published.values()]
      .flat()
      .some(({ protocol, publishedPort }) => protocol === 'tcp' && publishedPort === port)
    return isPublished
      ? Promise.resolve('a service or container that publishes it')
      : findListener(this.#keeper, port)
  }

  describeRouter(): RouterStatus {
    return this.#router.status
  }

  leaveRouting(): Promise<void> {
    return this.#router.leave()
  }

  endRouting(): Promise<void> {
    return this.#router.close()
  }

  followRouteUsage(signal: AbortSignal): AsyncIterable<RouteUsage> {
    return this.#router.followUsage(signal)
  }

  probeRoutes(probes: readonly RouteProbe[]): Promise<readonly RouteProbe[]> {
    return this.#router.probe(probes)
  }

  #skipUnreachable(): void {
    if (this.#desired === undefined) return
    this.#updateBackends(this.#desired).catch((error: unknown) => {
      this.#log.warn({ error }, 'new connections may still go to nodes that do not answer')
    })
  }

  /**
   * Reuses the previous daemon's WireGuard keys, so that other nodes can keep using this node's
   * current public keys.
   */
  adoptEncryption(): Promise<void> {
    return this.#encryption.adopt()
  }

  watchNetworks(onChange: () => void): void {
    this.#onChange = onChange
    this.#encryption.watch(onChange)
    this.#ingressPorts.watch(onChange)
  }

  /** Ends the endpoints of all but the running containers, and then watches the plugins. */
  async watchPlugins(running: ReadonlySet<string>): Promise<void> {
    await this.plugins.retain(running)
    this.plugins.watch(() => this.#onChange())
  }

  listClosedPorts(): readonly ClosedPort[] {
    return this.#ingressPorts.closed
  }

  async readSiteRoutes(): Promise<readonly string[]> {
    try {
      this.#changeFacts({ routes: await this.#network.readSiteRoutes() })
    } catch (error) {
      this.#log.warn({ error }, 'could not read the routes of this host')
    }
    return this.#facts.routes
  }

  describePaths(): PathsDescription {
    return this.#encryption.describe()
  }

  /**
   * Restores the parts of tsswarm's network configuration that other programs have removed from the
   * kernel, such as network links and firewall rules. `repair-loop.ts` calls it regularly.
   */
  async repairNetwork(): Promise<void> {
    // The networks do not wait for a containerd that is slow to start. The keeper logs its failure.
    this.renewContainerd().catch(() => undefined)
    await this.#encryption.reconcile()
    this.#probes.repair()
    try {
      await this.#network.repair()
    } finally {
      // Refresh the MTU and routes, because interfaces and routes can change while the daemon runs,
      // for example when a VPN connects.
      const { mtu, otherMtus, siteRoutes: routes } = this.#network
      this.#changeFacts({ mtu, otherMtus, routes })
      this.#router.repair()
    }
    this.#changeFacts({ outdated: await this.#listOutdated() })
    await this.#names.reconcile()
    await this.#ports.followAddresses()
    await this.#ingressPorts.reconcile()
    this.#network.flushRemovedBackends()
    this.#repairCount += 1
    const { warnings, hasWireGuard } = this.#facts
    const isLacking = warnings.length > 0 || !hasWireGuard
    if (isLacking && this.#repairCount % REPAIRS_PER_FEATURE_TEST === 0)
      await this.#featureTests.request()
  }

  async #listOutdated(): Promise<readonly string[]> {
    // Each of these asks for a reboot, which would leave the host without a containerd that works.
    if (this.#facts.containerdFault) return []
    const isPending = hasSystemd() && (await isRebootPending())
    const isOld = await runsOldCode(findContainerdPid(this.#paths), 'containerd')
    return [
      ...(isPending ? [OUTDATED.system] : []),
      ...(isOld ? [OUTDATED.containerd] : []),
      ...((await runsOldQemu(join(this.#paths.runDirectory, 'blocks'))) ? [OUTDATED.qemu] : []),
      ...(await this.#router.listOutdated()),
    ]
  }

  /**
   * A slow host reports its previous result, and repeats the test only if it failed. The test would
   * delay the host's other answers, and the manager would take the host for dead.
   */
  async #testFeaturesForDoctor(): Promise<void> {
    if (this.#testMs > DOCTOR_WAIT_MS && this.#facts.warnings.length === 0) return
    const late = delay(DOCTOR_WAIT_MS, undefined, { ref: false })
    await Promise.race([this.#featureTests.request(), late])
  }

  /** Tests the host's features again, because the user may have installed missing programs. */
  async #testFeatures(): Promise<void> {
    const { warnings, networkWarning, hasWireGuard, durationMs } = await this.#keeper.probe(true)
    this.#testMs = durationMs
    this.#changeFacts({ warnings, networkWarning, hasWireGuard })
  }

  #changeFacts(changes: Partial<HostFacts>): void {
    const facts = { ...this.#facts, ...changes }
    if (isDeepStrictEqual(facts, this.#facts)) return
    this.#facts = facts
    this.#onChange()
  }

  detachNetwork(taskId: string): Promise<void> {
    return this.#network.detach(taskId)
  }

  async checkPorts(ports: readonly PortConfig[]): Promise<void> {
    // A port on some addresses may share its number with a program on others.
    const wide = ports.filter((port) => port.address === '' && port.interface === '')
    try {
      for (const port of ports) await this.#ports.checkPublishable(port)
      await checkUnused(this.#keeper, wide)
    } catch (error) {
      throw await withPortUser(this.#keeper, error, ports)
    }
  }

  async openPorts(taskId: string, options: PortOptions): Promise<readonly PortConfig[]> {
    const backends = [options.address]
    const wanted: PublishedPort[] = []
    for (const port of options.ports) wanted.push(await this.#resolvePort({ ...port, backends }))
    const opened = await this.#ports
      .open(taskId, wanted, options.lastPorts)
      .catch(async (error: unknown) => {
        throw await withPortUser(this.#keeper, error, wanted)
      })
    return options.ports.map((port, i) => ({
      ...port,
      publishedPort: opened[i]?.publishedPort ?? port.publishedPort,
    }))
  }

  closePorts(taskId: string): Promise<void> {
    return this.#ports.close(taskId)
  }

  run(argv: readonly string[], options: RunOptions = {}): Promise<RunResult> {
    return this.#keeper.run(argv, options)
  }

  /** Removes the network interfaces and published ports of all tasks except those in `taskIds`. */
  async retain(taskIds: ReadonlySet<string>): Promise<void> {
    await this.#network.retain(taskIds)
    for (const { taskId } of await this.#keeper.listPorts()) {
      if (!taskIds.has(taskId) && !isIngressPortId(taskId)) await this.#keeper.closePorts(taskId)
    }
  }

  /**
   * Removes all task networking from the host when the node leaves the swarm. The standalone
   * containers listed in `kept` keep their networks.
   */
  async removeNetwork(kept: ReadonlySet<string> = new Set()): Promise<void> {
    this.#desired = undefined
    this.#tables = []
    this.#setShield({ nodeId: '' })
    this.#probes.follow(undefined, [])
    await this.#router.set(undefined)
    for (const taskId of this.#network.published.keys())
      if (isIngressPortId(taskId)) await this.closePorts(taskId)
    if (kept.size > 0) {
      await this.#network.setTables([], '')
      await this.#network.retain(kept)
    } else await this.#network.remove()
    await this.#encryption.remove()
  }

  /**
   * Determines which host addresses a published port should listen on. Throws a SwarmError if the
   * port is bound to an address or interface that this node does not have.
   */
  async #resolvePort(
    config: PortConfig & { readonly backends: readonly string[] },
  ): Promise<PublishedPort> {
    const { protocol, publishedPort, targetPort, backends } = config
    const port: Omit<PublishedPort, 'openOn'> = {
      protocol,
      publishedPort,
      targetPort,
      backends,
      preserveSource: false,
      hostAddress: config.address,
      hostInterface: config.interface,
      ...(config.isPrivate && { isPrivate: true }),
    }
    const known = this.#network.findOpenOn(port)
    if (known?.length !== 0) return { ...port, openOn: known }
    // This port must be published on a host address that is not in the cached list. The address
    // might be new, so refresh the list.
    await this.#network.tryRepair()
    const openOn = this.#network.findOpenOn(port)
    if (openOn?.length !== 0) return { ...port, openOn }
    const place =
      config.address === ''
        ? `interface "${config.interface}", which has no address for it on this node`
        : `address ${config.address}, which this node does not have`
    throw new SwarmError(
      'failed-precondition',
      `port ${targetPort}/${protocol} is published on ${place}: add it, or use a constraint to limit the service to nodes ` +
        'that have it',
    )
  }
}
