/**
 * Implements `Backend`, which serves HTTP API requests using the node, its manager and its runtime.
 * Reading or writing cluster state requires a manager. Requests about this node itself work without
 * one.
 */
import { hostname, release } from 'node:os'
import type {
  Backend,
  BackupListing,
  BackupsRequest,
  ContainerStream,
  Forecaster,
  InitRequest,
  JoinRequest,
  LocalNetworks,
  LocalNode,
  LogEvent,
  LogsRequest,
} from '../api/backend.ts'
import { listStoredBackups } from '../api/swarm/stored-backups.ts'
import type { LocalBuilds } from '../engine/builds/local-builds.ts'
import type { ContainerHostInfo, LocalImages, LocalVolumes } from '../engine/runtime/node-stores.ts'
import type { Programs } from '../engine/runtime/programs.ts'
import type { Runtime } from '../engine/runtime/runtime.ts'
import type { StandaloneContainers } from '../engine/standalone/local-containers.ts'
import { SwarmError } from '../lib/errors.ts'
import { systemClock } from '../lib/io/clock.ts'
import { readText } from '../lib/io/read-text.ts'
import type { Log } from '../lib/log.ts'
import { expectedNetworks } from '../manager/expected-networks.ts'
import { localCaller } from '../manager/manager.ts'
import { ADMIN } from '../manager/model/access/access.ts'
import { getPasswordData } from '../manager/model/logins/rights.ts'
import { identifySwarm } from '../manager/model/notify/swarm-name.ts'
import { forecastTasks, forecastVolumes } from '../manager/placement-forecast.ts'
import type { View } from '../manager/store/view.ts'
import type { Delivery } from '../manager/store/watch.ts'
import type { WriteReply, WriteRequest } from '../proto/gen/control.ts'
import type { NetworkChange } from '../proto/gen/dispatcher.ts'
import type { LoginCredentials, LoginSpec } from '../proto/gen/logins.ts'
import type { DeliveryResult, DestinationSpec, Notice } from '../proto/gen/notify.ts'
import type { Health, Network, Task } from '../proto/gen/objects.ts'
import { checkLosses, listLeavingLosses } from '../rules/data/accepted-losses.ts'
import { isStandaloneId } from '../rules/standalone-id.ts'
import { ContainerStreams } from './agent/container-streams.ts'
import { NodeBackups } from './backup/node-backups.ts'
import { parseAddress } from './io/address.ts'
import { VERSION } from './io/version.ts'
import { isUnified } from './keeper/cgroup.ts'
import { readLocalLogs } from './local-logs.ts'
import { askHelper } from './logins/credential-helper.ts'
import type { ManagerRole } from './manager/manager-role.ts'
import { formatMetrics } from './metrics.ts'
import { LOCKED, type Node } from './node.ts'
import { sendNotice } from './notify/send.ts'
import { findApiSocket, machineResources } from './runtime.ts'
import type { Config } from './settings/config.ts'

const NOT_IN_SWARM =
  'This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.'
const WORKER =
  "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager."
const PREPARING =
  'This node is not a swarm manager. Manager is being prepared or has trouble connecting to the cluster.'

export type BackendOptions = {
  readonly node: Node
  readonly config: Config
  readonly runtime: Runtime
  readonly log: Log
  /** This node's config-only networks. Undefined if the task runtime provides no networking. */
  readonly networks: LocalNetworks | undefined
  /** The containers created with `docker run`. Undefined if this node runs only service tasks. */
  readonly standalone: StandaloneContainers | undefined
  /** The image builder. Undefined if this node cannot build images. */
  readonly builds: LocalBuilds | undefined
  readonly storedBackups: Backend['storedBackups']
  readonly programs: Programs
  /**
   * Returns the recent lag of the daemon's main loop, in milliseconds. A high lag means that the
   * daemon is overloaded.
   */
  readonly loopDelayMs: () => number
  readonly listHostWarnings: () => readonly string[]
}

/** The process runtime has no volumes, because its tasks use the host's files directly. */
const noVolumes: LocalVolumes = {
  list: async () => [],
  get: async (name) => {
    throw new SwarmError('not-found', `get ${name}: no such volume`)
  },
  create: () => refuseVolume(),
  remove: (name) => noVolumes.get(name).then(() => undefined),
  measure: () => refuseVolume(),
}

async function refuseVolume(): Promise<never> {
  throw new SwarmError('unimplemented', 'there are no volumes with the runtime "process"')
}

function refuseImages(): never {
  throw new SwarmError('unimplemented', 'there are no images with the runtime "process"')
}

const noImages: LocalImages = {
  list: async () => [],
  count: async () => 0,
  listVariants: async () => [],
  get: async (reference) => {
    throw new SwarmError('not-found', `No such image: ${reference}`)
  },
  tag: (reference) => noImages.get(reference).then(() => undefined),
  remove: (reference) => noImages.get(reference).then(() => ({ names: [], ids: [] })),
  pull: () => refuseImages(),
  push: () => refuseImages(),
  import: async () => refuseImages(),
  commit: async () => refuseImages(),
  search: async () => refuseImages(),
  listTags: async () => refuseImages(),
  pollDigest: async () => refuseImages(),
  pollTags: async () => refuseImages(),
  save: async () => refuseImages(),
  load: async () => refuseImages(),
  resolve: async ({ image }) => {
    throw new SwarmError(
      'unimplemented',
      `cannot look up ${image} in a registry: this node does not pull images`,
    )
  },
  resolveOwn: async () => undefined,
  findVolumes: async () => undefined,
  login: async () => refuseImages(),
  measure: async () => 0,
}

function refuseNetwork(): never {
  throw new SwarmError('unimplemented', 'there are no networks with the runtime "process"')
}

const noNetworks: LocalNetworks = {
  list: () => [],
  create: refuseNetwork,
  remove: (id) => {
    throw new SwarmError('not-found', `network ${id} not found`)
  },
}

async function refuseStandalone(): Promise<never> {
  throw new SwarmError(
    'unimplemented',
    'there are no standalone containers with the runtime "process"',
  )
}

const noStandalone: StandaloneContainers = {
  listWarnings: () => [],
  bridge: { subnet: '', gateway: '' },
  plugins: [],
  list: () => [],
  create: refuseStandalone,
  start: refuseStandalone,
  stop: refuseStandalone,
  restart: refuseStandalone,
  signal: refuseStandalone,
  pause: refuseStandalone,
  resume: refuseStandalone,
  rename: refuseStandalone,
  update: refuseStandalone,
  remove: refuseStandalone,
  wait: refuseStandalone,
  waitForStart: refuseStandalone,
  listNetworks: () => [],
  createNetwork: async () => refuseNetwork(),
  removeNetwork: refuseStandalone,
  connect: refuseStandalone,
  disconnect: refuseStandalone,
  watch: () => () => undefined,
}

const noBuilds: LocalBuilds = {
  build: async () => refuseImages(),
}

export class NodeBackend implements Backend {
  readonly volumes: LocalVolumes
  readonly networks: LocalNetworks
  readonly images: LocalImages
  readonly standalone: StandaloneContainers
  readonly builds: LocalBuilds
  readonly backups: NodeBackups
  readonly storedBackups: Backend['storedBackups']
  #options: BackendOptions
  readonly #osName = readOsName()

  constructor(options: BackendOptions) {
    this.#options = options
    this.volumes = options.runtime.volumes ?? noVolumes
    this.networks = options.networks ?? noNetworks
    this.images = options.runtime.images ?? noImages
    this.standalone = options.standalone ?? noStandalone
    this.builds = options.builds ?? noBuilds
    const { node, runtime, log } = options
    this.backups = new NodeBackups({ node, runtime, log, read: () => this.read('linearizable') })
    this.storedBackups = options.storedBackups
  }

  local(): LocalNode {
    const { node, config, runtime } = this.#options
    const { identity } = node
    const view = node.manager?.shell.view()
    const own = identity === undefined ? undefined : view?.nodes.get(identity.claims.nodeId)
    const machine = machineResources()
    return {
      nodeId: identity?.claims.nodeId ?? '',
      clusterId: identity?.claims.clusterId ?? '',
      state: node.state,
      error: node.error,
      isManager: node.manager !== undefined && node.state === 'active',
      addr: identity === undefined ? '' : parseAddress(identity.record.advertiseAddr, 0).host,
      hostname: hostname(),
      version: VERSION,
      platform: { architecture: kernelArchitecture(), os: process.platform },
      kernelVersion: release(),
      cgroupVersion: isUnified() ? '2' : '1',
      operatingSystem: this.#osName,
      confinement: runtime.confinement,
      nanoCpus: own?.description?.resources?.nanoCpus ?? machine.nanoCpus,
      memoryBytes: own?.description?.resources?.memoryBytes ?? machine.memoryBytes,
      engineLabels: config.labels,
      runtime: runtime.name,
      stateDirectory: config.stateDirectory,
      // Only a manager can read its own description, which has more warnings.
      warnings: own?.description?.warnings ?? this.#options.listHostWarnings(),
      managers: node.listManagers(),
    }
  }

  async read(consistency: 'linearizable' | 'stale'): Promise<View> {
    const { shell } = this.#manager()
    return consistency === 'stale' ? shell.view() : shell.read()
  }

  write(body: NonNullable<WriteRequest['body']>, losses?: readonly string[]): Promise<WriteReply> {
    return this.#manager().shell.write({ caller: localCaller, body, acceptedLosses: losses })
  }

  init(request: InitRequest): Promise<string> {
    return this.#options.node.init(request)
  }

  join(request: JoinRequest): Promise<void> {
    return this.#options.node.join(request)
  }

  reconnect(addrs: readonly string[]): ReturnType<Backend['reconnect']> {
    return this.#options.node.reconnect(addrs)
  }

  newNextRoot(...options: Parameters<Backend['newNextRoot']>): ReturnType<Backend['newNextRoot']> {
    return this.#options.node.newNextRoot(...options)
  }

  unlock(key: Uint8Array): Promise<void> {
    return this.#options.node.unlock(key)
  }

  async leave({ force, losses }: Parameters<Backend['leave']>[0]): Promise<void> {
    const { node } = this.#options
    await node.leave(() => {
      if (node.state === 'inactive')
        throw new SwarmError('unavailable', 'This node is not part of a swarm')
      if (node.state === 'locked' && !force) throw new SwarmError('unavailable', LOCKED)
      if (node.state === 'error' && !force) throw new SwarmError('unavailable', node.error)
      if (node.manager !== undefined && !force)
        throw new SwarmError('unavailable', this.#leaveWarning())
      const [volume] = node.agent?.listFailingOver() ?? []
      if (volume !== undefined && !force)
        throw new SwarmError(
          'failed-precondition',
          `volume ${volume} lives on this node, and would fail over without its last writes: drain the node first with 'tsswarm node update --availability drain NODE', or leave with --force`,
        )
      // The swarm ends with its last manager, which is what `--force` says there.
      if (node.manager !== undefined && node.listManagers().length <= 1) return
      checkLosses(listLeavingLosses(node.agent?.listSoleHomes() ?? []), losses)
    })
  }

  logs(request: LogsRequest): AsyncIterable<LogEvent> {
    const [id = ''] = request.taskIds
    const { node, runtime } = this.#options
    // A worker finds only its own containers, and no services.
    const isLocal = isStandaloneId(id) || (node.manager === undefined && request.serviceId === '')
    if (isLocal && request.search === undefined) return readLocalLogs(runtime, id, request)
    return this.#manager().logs.subscribe(request)
  }

  watch(onDeliveries: (deliveries: readonly Delivery[], view: View) => void): () => void {
    return this.#options.node.watch(onDeliveries)
  }

  findHealth(taskId: string): Health | undefined {
    return this.#options.node.agent?.findHealth(taskId)
  }

  listContainers(): readonly Task[] {
    return this.#options.node.agent?.listContainers() ?? []
  }

  findPlace(containerId: string): ContainerHostInfo | undefined {
    return this.#options.runtime.findPlace?.(containerId)
  }

  async listNeededVolumes(volumes: readonly string[]): Promise<readonly string[]> {
    return (await this.#options.node.findNeeded({ images: [], volumes })).volumes
  }

  listNetworks(): readonly Network[] {
    return this.#options.node.agent?.listNetworks() ?? []
  }

  async openContainer(nodeId: string): Promise<ContainerStream> {
    const { agent, identity } = this.#options.node
    const isHere = nodeId === (identity?.claims.nodeId ?? '')
    const streams = isHere ? (agent?.streams ?? this.#newLocalStreams()) : undefined
    if (streams === undefined) return this.#manager().streams.open(nodeId)
    const stream = streams.openLocal()
    return {
      signal: stream.signal,
      send: (message) => stream.send(message),
      close: () => stream.cancel(),
      [Symbol.asyncIterator]: () => stream[Symbol.asyncIterator](),
    }
  }

  askHelper(spec: LoginSpec): Promise<LoginCredentials> {
    return askHelper(this.#options.programs, spec)
  }

  async readPassword(secretName: string): Promise<Uint8Array> {
    return getPasswordData(await this.read('linearizable'), ADMIN, secretName)
  }

  sendNotice(spec: DestinationSpec, notice: Notice): Promise<DeliveryResult> {
    return sendNotice(spec, notice, identifySwarm(this.#manager().shell.view()))
  }

  listBackups(request: BackupsRequest): Promise<BackupListing> {
    return listStoredBackups(this, request)
  }

  async runPlan<T>(work: (forecaster: Forecaster) => T): Promise<T> {
    const { runner } = this.#manager().shell
    return runner.spare(() => work({ forecastTasks, forecastVolumes }))
  }

  expectedNetworks(view: View): (nodeId: string) => readonly NetworkChange[] {
    return expectedNetworks(view)
  }

  usage(): ReturnType<Backend['usage']> {
    const { usage, pastUsage } = this.#manager()
    const untilFilled = (): Promise<void> => pastUsage.untilFilled()
    return { history: usage.history, nowMs: systemClock.monotonicMs(), untilFilled }
  }

  routeUsage(): ReturnType<Backend['routeUsage']> {
    return this.#manager().routeUsage.book.list(systemClock.monotonicMs())
  }

  listProblems(...call: Parameters<Backend['listProblems']>): ReturnType<Backend['listProblems']> {
    return this.#manager().problems.watch.listFor(...call)
  }

  readReports(): ReturnType<Backend['readReports']> {
    return this.#manager().problems.getReports()
  }

  metrics(): string {
    const { node, loopDelayMs } = this.#options
    return formatMetrics({
      nodeId: node.identity?.claims.nodeId ?? '',
      clusterId: node.identity?.claims.clusterId ?? '',
      certificate: node.identity?.claims,
      manager: node.manager,
      monotonicMs: systemClock.monotonicMs(),
      wallMs: systemClock.wallMs(),
      agent: node.agent,
      loopDelayMs: loopDelayMs(),
    })
  }

  /**
   * Creates the handler for container streams, such as exec and attach. This handler is used while
   * the node is not in a swarm, because there is then no agent to handle the streams.
   */
  #newLocalStreams(): ContainerStreams {
    const { runtime, config, log } = this.#options
    const dial = (): never => {
      throw new SwarmError('failed-precondition', NOT_IN_SWARM)
    }
    return new ContainerStreams({
      runtime,
      stateDirectory: config.stateDirectory,
      log,
      dial,
      apiSocket: findApiSocket(config),
      listTasks: () => [],
    })
  }

  #manager(): ManagerRole {
    const { node } = this.#options
    if (node.isRemoved) throw new SwarmError('unavailable', node.error)
    if (node.manager !== undefined && node.state === 'active') return node.manager
    if (node.state === 'inactive') throw new SwarmError('unavailable', NOT_IN_SWARM)
    if (node.state === 'locked') throw new SwarmError('unavailable', LOCKED)
    if (node.error !== '') throw new SwarmError('unavailable', node.error)
    throw new SwarmError(
      'unavailable',
      node.identity?.claims.role === 'manager' || node.state === 'pending' ? PREPARING : WORKER,
    )
  }

  /** Returns the warning that Docker shows when a manager tries to leave the swarm. */
  #leaveWarning(): string {
    const managers = this.#options.node.listManagers()
    const reachable = managers.filter((manager) => manager.isReachable).length
    const start =
      'You are attempting to leave the swarm on a node that is participating as a manager. '
    if (managers.length <= 1)
      return `${start}Removing the last manager erases all current state of the swarm. Use \`--force\` to ignore this message.`
    const losesQuorum = (reachable - 1) * 2 <= managers.length
    const quorum = losesQuorum
      ? `Removing this node leaves ${reachable - 1} managers out of ${managers.length}. Without a Raft quorum your swarm will be inaccessible. `
      : ''
    return `${start}${quorum}The only way to restore a swarm that has lost consensus is to reinitialize it with \`--force-new-cluster\`. Use \`--force\` to suppress this message.`
  }
}

function kernelArchitecture(): string {
  switch (process.arch) {
    case 'x64':
      return 'x86_64'
    case 'arm64':
      return 'aarch64'
    default:
      return process.arch
  }
}

function readOsName(): string {
  const text = readText('/etc/os-release')
  return /^PRETTY_NAME="?([^"\n]*)"?$/m.exec(text)?.[1] ?? process.platform
}
