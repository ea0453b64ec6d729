/**
 * A fake Backend for HTTP API tests. It uses a single manager's store, without Raft, real agents or
 * a network. Requests go through the production handlers, and their changes are committed
 * immediately. The production control loops and simulated agents then run until nothing changes.
 * API clients therefore see a working cluster that converges instantly.
 */
import type {
  Backend,
  BackupListing,
  BackupsRequest,
  ContainerStream,
  Forecaster,
  InitRequest,
  JoinRequest,
  LocalNode,
  LogEvent,
  LogsRequest,
} from '../api/backend.ts'
import { RouteUsageBook } from '../api/route-usage.ts'
import { listStoredBackups } from '../api/swarm/stored-backups.ts'
import { UsageHistory } from '../api/usage-history.ts'
import type { LocalBuilds } from '../engine/builds/local-builds.ts'
import type { ContainerHostInfo } from '../engine/runtime/node-stores.ts'
import type { NodeStandalone } from '../engine/standalone/standalone-containers.ts'
import { isEqual } from '../lib/equal.ts'
import { SwarmError } from '../lib/errors.ts'
import { newSeededRandom } from '../lib/random.ts'
import { parseJoinToken } from '../manager/ca/join-token.ts'
import { reconcileRoot } from '../manager/ca/root-rotation.ts'
import { ControlLoops } from '../manager/control-loops.ts'
import { expectedNetworks } from '../manager/expected-networks.ts'
import { handleWrite, newLoops } from '../manager/handlers.ts'
import type { ApiCaller } from '../manager/model/access/access.ts'
import { ADMIN } from '../manager/model/access/access.ts'
import { findNeeded } from '../manager/model/clean-up.ts'
import { trustedRoots } from '../manager/model/keys/root-ca.ts'
import { getUnlockKey, newUnlockKey } from '../manager/model/keys/unlock-key.ts'
import { getPasswordData } from '../manager/model/logins/rights.ts'
import { getState, withStatus } from '../manager/model/task.ts'
import { forecastTasks, forecastVolumes } from '../manager/placement-forecast.ts'
import { type Host, newFacts } from '../manager/problems/facts.ts'
import { arrangeProblems } from '../manager/problems/problem-list.ts'
import { findProblems } from '../manager/problems/sources.ts'
import { limitProblems } from '../manager/problems/visible.ts'
import type { Change } from '../manager/store/change.ts'
import type { Handled } from '../manager/store/handler.ts'
import { Store } from '../manager/store/store.ts'
import type { View } from '../manager/store/view.ts'
import { digestOf } from '../node/io/certificate.ts'
import { newSigner } from '../node/io/signer.ts'
import {
  emptyCaller,
  emptyWriteReply,
  type WriteReply,
  type WriteRequest,
} from '../proto/gen/control.ts'
import {
  type DeliveryResult,
  type DestinationSpec,
  emptyDeliveryResult,
  type Notice,
} from '../proto/gen/notify.ts'
import {
  emptyContainerStatus,
  emptyNodeDescription,
  emptyRootCa,
  emptyTaskStatus,
  type Health,
  type Network,
  type RootCa,
  type Task,
} from '../proto/gen/objects.ts'
import { isTerminal } from '../proto/task-state.ts'
import { applyTo, cluster, node, storeWith, type World } from './build.ts'
import { TestConfigNetworks } from './config-networks.ts'
import { TestImages } from './images.ts'
import { lookAtAll } from './orchestration.ts'
import { newTestStandalone, TestStandaloneRuntime } from './standalone-runtime.ts'
import { TestStoredBackups } from './stored-backups.ts'
import { newTestBackups } from './swarm-backups.ts'
import { TestVolumes } from './volumes.ts'

export const WALL_MS = 1_700_000_000_000
/**
 * How far the cluster's clock advances in each simulation step. It is long enough for any default
 * delay to expire within one step.
 */
const STEP_MS = 10_000
const STEPS_MAX = 200

/** A two-node cluster. `node1` is the manager that serves requests. */
export const SMALL_WORLD: World = {
  clusters: [
    cluster({
      rootCa: { workerToken: 'SWMTKN-1-root-worker', managerToken: 'SWMTKN-1-root-manager' },
    }),
  ],
  nodes: [
    node({
      id: 'node1',
      description: { hostname: 'alpha' },
      spec: { role: 'manager' },
      member: { raftId: 1, nodeId: 'node1', addr: '10.0.0.1:2377' },
    }),
    node({ id: 'node2', description: { hostname: 'beta' }, status: { addr: '10.0.0.2' } }),
  ],
}

const LOCAL: LocalNode = {
  nodeId: 'node1',
  clusterId: 'cluster1',
  state: 'active',
  error: '',
  isManager: true,
  addr: '10.0.0.1',
  hostname: 'alpha',
  version: '0.1.0+1-0-0.test',
  platform: { architecture: 'x86_64', os: 'linux' },
  kernelVersion: '6.1.0',
  cgroupVersion: '2',
  operatingSystem: 'Debian GNU/Linux 12 (bookworm)',
  nanoCpus: 4_000_000_000,
  memoryBytes: 8 * 2 ** 30,
  engineLabels: new Map([['disk', 'fast']]),
  runtime: 'containerd',
  stateDirectory: '/var/lib/tsswarm',
  warnings: [],
  managers: [{ nodeId: 'node1', addr: '10.0.0.1:2377', isLeader: true, isReachable: true }],
}

export class TestBackend implements Backend {
  readonly store: Store
  /** The description of the local node. Tests may change it. */
  node: LocalNode
  /**
   * `logEvents` is the canned output that the `logs` method returns on every call. `logsRequest` is
   * the argument of the most recent call.
   */
  logEvents: readonly LogEvent[] = []
  logsRequest: LogsRequest | undefined
  /** Records the arguments of every init, join and leave call. */
  readonly calls: (InitRequest | JoinRequest | { readonly force: boolean })[] = []
  /** The health of each container on the local node, keyed by task id. */
  readonly health: Map<string, Health> = new Map()
  readonly usageHistory: UsageHistory = new UsageHistory()
  readonly routeUsageBook: RouteUsageBook = new RouteUsageBook()
  usageNowMs = 0
  /** The nodes' reports about their health. */
  readonly hosts: Map<string, Host> = new Map()
  readonly volumes: TestVolumes = new TestVolumes()
  readonly places: Map<string, ContainerHostInfo> = new Map()
  readonly images: TestImages = new TestImages()
  readonly networks: TestConfigNetworks = new TestConfigNetworks()
  /** Simulates the runtime for standalone containers, which belong to no service. */
  readonly standaloneRuntime: TestStandaloneRuntime = new TestStandaloneRuntime()
  readonly standalone: NodeStandalone = newTestStandalone(this.standaloneRuntime)
  /** A stub for image builds. Tests can override it. */
  build: LocalBuilds['build'] = async (_, report) => {
    await report({ kind: 'text', text: 'Step 1/1 : FROM scratch' })
    return `sha256:${'1'.repeat(64)}`
  }
  readonly builds: LocalBuilds = { build: (...call) => this.build(...call) }
  backups: Backend['backups'] = newTestBackups(this)
  readonly #random = newSeededRandom('backend')
  readonly storedBackups: TestStoredBackups = new TestStoredBackups()
  /** The messages that this node would have sent, and the error that each of them gets. */
  readonly notices: { readonly spec: DestinationSpec; readonly notice: Notice }[] = []
  noticeError = ''
  /** Lowering this saves time if a loop always has a timer, as that of volumes does. */
  stepsMax: number = STEPS_MAX
  readonly #leaderView = {}
  readonly #watchers = new Set<() => void>()
  readonly #loops = new ControlLoops(newLoops())
  #now = 1_000

  /** Uses the given store, or creates a new one with the given objects. */
  constructor(world: World | Store = SMALL_WORLD, local: Partial<LocalNode> = {}) {
    this.store = world instanceof Store ? world : storeWith(world)
    this.#now = Math.max(this.#now, this.store.view().timeMs)
    this.node = { ...LOCAL, ...local }
    void this.standalone.open()
  }

  local(): LocalNode {
    return this.node
  }

  findHealth(taskId: string): Health | undefined {
    return this.health.get(taskId)
  }

  listContainers(): readonly Task[] {
    const tasks = [...this.store.view().tasks.by('node', this.node.nodeId)]
    return tasks.filter(({ status }) => status?.container !== undefined)
  }

  findPlace(containerId: string): ContainerHostInfo | undefined {
    return this.places.get(containerId)
  }

  async listNeededVolumes(volumes: readonly string[]): Promise<readonly string[]> {
    const view = this.store.view()
    const [own] = view.nodes.list()
    return own === undefined ? [] : findNeeded(view, own.id, { images: [], volumes }).volumes
  }

  listNetworks(): readonly Network[] {
    const used = new Set(
      this.listContainers().flatMap(({ networks }) => networks.map(({ networkId }) => networkId)),
    )
    return [...this.store.view().networks.list()].filter(({ id }) => used.has(id))
  }

  /** A stub that opens a stream to a container. Tests can override it. */
  container: (nodeId: string) => ContainerStream = (nodeId) => {
    throw new SwarmError('unavailable', `node ${nodeId} cannot be reached`)
  }

  async openContainer(nodeId: string): Promise<ContainerStream> {
    return this.container(nodeId)
  }

  /** Returns fixed credentials instead of running a helper. Tests can override it. */
  askHelper: Backend['askHelper'] = async ({ helper }) => ({
    username: helper,
    password: 'token',
    identityToken: '',
  })

  async readPassword(secretName: string): Promise<Uint8Array> {
    return getPasswordData(await this.read('linearizable'), ADMIN, secretName)
  }

  async sendNotice(spec: DestinationSpec, notice: Notice): Promise<DeliveryResult> {
    this.notices.push({ spec, notice })
    return { ...emptyDeliveryResult, error: this.noticeError }
  }

  listBackups(request: BackupsRequest): Promise<BackupListing> {
    return listStoredBackups(this, request)
  }

  async runPlan<T>(work: (forecaster: Forecaster) => T): Promise<T> {
    return work({ forecastTasks, forecastVolumes })
  }

  expectedNetworks(view: View): ReturnType<Backend['expectedNetworks']> {
    return expectedNetworks(view)
  }

  async read(_consistency: 'linearizable' | 'stale'): Promise<View> {
    this.#requireManager()
    return this.store.view()
  }

  async write(
    body: NonNullable<WriteRequest['body']>,
    acceptedLosses?: readonly string[],
  ): Promise<WriteReply> {
    this.#requireManager()
    const { changes, reply } = this.#handle({ caller: emptyCaller, body, acceptedLosses })
    this.commit(changes)
    const { index } = this.store.view()
    this.play()
    return { ...emptyWriteReply, ...reply, index }
  }

  async init(request: InitRequest): Promise<string> {
    if (!request.forceNewCluster) this.#refuseIfMember()
    this.calls.push(request)
    this.node = { ...this.node, state: 'active', isManager: true }
    if (!request.forceNewCluster) this.#begin(request)
    return this.node.nodeId
  }

  async join(request: JoinRequest): Promise<void> {
    this.#refuseIfMember()
    if (!request.joinToken.startsWith('SWMTKN-')) parseJoinToken(request.joinToken)
    this.calls.push(request)
    this.node = { ...this.node, state: 'active', isManager: false }
  }

  /**
   * Returns the new root certificate for a root rotation. Generates one if the caller provides
   * none.
   */
  async newNextRoot(
    ...[, given]: Parameters<Backend['newNextRoot']>
  ): ReturnType<Backend['newNextRoot']> {
    const root = given ?? (await newSigner().createRoot(WALL_MS))
    return { ...root, digest: digestOf(root.certificatePem), crossSignedPem: '' }
  }

  /** Finds this node at any address on the network 192.0.2.0/24. */
  async reconnect(addrs: readonly string[]): ReturnType<Backend['reconnect']> {
    const { nodeId } = this.node
    return addrs.filter((addr) => addr.startsWith('192.0.2.')).map((addr) => ({ nodeId, addr }))
  }

  async unlock(key: Uint8Array): Promise<void> {
    if (!isEqual(key, getUnlockKey(this.store.view())))
      throw new SwarmError('unauthenticated', 'invalid key provided')
    this.node = { ...this.node, state: 'active', isManager: true }
  }

  async leave(options: { readonly force: boolean }): Promise<void> {
    if (this.node.state === 'inactive')
      throw new SwarmError('unavailable', 'This node is not part of a swarm')
    this.calls.push(options)
    this.node = { ...this.node, state: 'inactive', isManager: false }
  }

  async *logs(request: LogsRequest): AsyncGenerator<LogEvent> {
    this.logsRequest = request
    yield* this.logEvents
  }

  watch(onDeliveries: Parameters<Backend['watch']>[0]): () => void {
    const feed = this.store.feed.subscribe({ eventsMax: 1_000 })
    const watcher = (): void => onDeliveries(feed.drain(), this.store.view())
    onDeliveries([{ kind: 'reset', index: this.store.view().index }], this.store.view())
    this.#watchers.add(watcher)
    return () => this.#watchers.delete(watcher)
  }

  usage(): ReturnType<Backend['usage']> {
    return { history: this.usageHistory, nowMs: this.usageNowMs, untilFilled: async () => {} }
  }

  routeUsage(): ReturnType<Backend['routeUsage']> {
    return this.routeUsageBook.list(this.usageNowMs)
  }

  /** Unlike a manager, it lists every problem at once. */
  listProblems(caller: ApiCaller): ReturnType<Backend['listProblems']> {
    const reports = this.readReports()
    const facts = { ...newFacts(this.store.view(), WALL_MS), reports }
    return limitProblems(arrangeProblems(findProblems(facts), WALL_MS), caller, facts)
  }

  readReports(): ReturnType<Backend['readReports']> {
    const { nodeId, managers, isManager } = this.node
    if (!isManager) throw new SwarmError('unavailable', 'This node is not a swarm manager.')
    const hasLeader = managers.some(({ isLeader }) => isLeader)
    const unreachedIds = managers.filter((each) => !each.isReachable).map((each) => each.nodeId)
    return { nodeId, raft: { hasLeader, faults: [], unreachedIds }, hosts: this.hosts }
  }

  metrics(): string {
    return '# TYPE swarm_manager_leader gauge\nswarm_manager_leader 1\n'
  }

  commit(changes: readonly Change[]): void {
    if (changes.length === 0) return
    applyTo(this.store, changes, this.#now)
    this.#loops.noteChanges(changes)
    for (const watcher of this.#watchers) watcher()
  }

  #handle(request: WriteRequest): Handled {
    // A leader's view is one object that changes, so a handler must not remember anything by it.
    return handleWrite(Object.assign(this.#leaderView, this.store.view()), request, {
      now: this.#now,
      wallMs: WALL_MS,
      random: this.#random,
      caller: emptyCaller,
      managers: this.node.managers.map(({ nodeId, isReachable }) => ({
        nodeId,
        isVoter: true,
        isReachable,
      })),
    })
  }

  /** Runs the control loops and the simulated agents in turn, until nothing changes. */
  play(): void {
    for (let step = 0; step < this.stepsMax; step++) {
      const before = this.store.view().index
      for (;;) {
        const run = this.#loops.runNext({
          view: this.store.view(),
          now: this.#now,
          wallMs: WALL_MS,
          random: this.#random,
        })
        if (run === undefined) break
        this.commit(run.outcome.changes)
      }
      this.commit([...this.store.view().tasks.list()].flatMap((task) => this.#obey(task)))
      this.#rotateRoot()
      if (this.store.view().index === before && this.#loops.nextMs() === undefined) return
      this.#now += STEP_MS
    }
  }

  /**
   * Applies a `swarm init` request: updates the cluster's settings, and sets this node's
   * availability.
   */
  #begin({ spec, availability, addressPools, subnetSize, dataPathPort }: InitRequest): void {
    const view = this.store.view()
    const settings = { spec, addressPools, subnetSize, dataPathPort }
    const unlockKey = spec.autolockManagers ? newUnlockKey(this.#random) : new Uint8Array()
    const [swarm] = view.clusters.list()
    const own = view.nodes.get(this.node.nodeId)
    if (swarm === undefined || own?.spec === undefined) return
    this.commit([
      { kind: 'update', table: 'clusters', object: { ...swarm, ...settings, unlockKey } },
      { kind: 'update', table: 'nodes', object: { ...own, spec: { ...own.spec, availability } } },
    ])
  }

  /**
   * Completes any root rotation in progress by giving every node a certificate signed by the new
   * root.
   */
  #rotateRoot(): void {
    const findRoot = (): RootCa => [...this.store.view().clusters.list()][0]?.rootCa ?? emptyRootCa
    if (findRoot().next === undefined) return
    this.#trust(trustedRoots(findRoot()))
    this.commit(lookAtAll(reconcileRoot, this.store.view(), this.#now).changes)
    this.#trust(findRoot().certificatePem)
  }

  /** Makes every node report that it trusts the given root certificates. */
  #trust(trustRootPem: string): void {
    this.commit(
      [...this.store.view().nodes.list()].map((object) => {
        const description = { ...emptyNodeDescription, ...object.description, trustRootPem }
        return { kind: 'update', table: 'nodes', object: { ...object, description } }
      }),
    )
  }

  /**
   * Simulates the agent that runs the task. Returns the store changes that advance the task to its
   * next status.
   */
  #obey(task: Task): readonly Change[] {
    const state = getState(task)
    if (task.nodeId === '' || state === 'new' || state === 'pending' || isTerminal(state)) return []
    const { desiredState } = task
    const next = desiredState === 'running' || desiredState === 'ready' ? desiredState : 'shutdown'
    if (state === next) return []
    const status = {
      ...emptyTaskStatus,
      state: next,
      timestampMs: WALL_MS,
      message: next === 'running' ? 'started' : next === 'ready' ? 'prepared' : 'shutdown',
      container:
        next === 'ready'
          ? undefined
          : { ...emptyContainerStatus, containerId: `c-${task.id}`, pid: 4_711 },
    } as const
    return [{ kind: 'update', table: 'tasks', object: withStatus(task, status, this.#now) }]
  }

  #refuseIfMember(): void {
    if (this.node.state === 'inactive') return
    throw new SwarmError(
      'unavailable',
      'This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.',
    )
  }

  #requireManager(): void {
    if (this.node.state !== 'active')
      throw new SwarmError(
        'unavailable',
        'This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.',
      )
    if (!this.node.isManager)
      throw new SwarmError(
        'unavailable',
        "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.",
      )
  }
}
