/**
 * Backend is the interface between the HTTP API and the daemon. It is the same for managers,
 * workers and nodes outside a swarm. `node/backend.ts` implements it. Writes to the cluster's state
 * are forwarded to the leader. Reads are linearizable by default: a manager first catches up with
 * all acknowledged writes. Workers and nodes outside a swarm refuse both with the same messages as
 * Docker.
 */
import type { ConfigNetwork, WantedConfigNetwork } from '../../proto/config-network.ts'
import type { FromContainer, ToContainer } from '../../proto/gen/container-streams.ts'
import type { WriteReply, WriteRequest } from '../../proto/gen/control.ts'
import type { NetworkChange } from '../../proto/gen/dispatcher.ts'
import type { LogLine } from '../../proto/gen/logs.ts'
import type { Health, Network, NextRoot, RootCa, Task } from '../../proto/gen/objects.ts'
import type {
  ClusterSpec,
  NetworkSpec,
  ResourceRequirements,
  TaskSpec,
} from '../../proto/gen/specs.ts'
import type { StandaloneContainer, StandaloneOptions } from '../../proto/gen/standalone.ts'
import type { Availability, PortConfig } from '../../proto/gen/types.ts'
import type { ContainerPlace, LocalImages, LocalVolumes } from '../../proto/node-stores.ts'
import type { View } from '../store/view.ts'
import type { Delivery } from '../store/watch.ts'
import type { LocalBuilds } from './local-builds.ts'
import type { UsageHistory } from './usage-history.ts'

export interface Backend {
  /**
   * The volumes of this node. Volumes, networks, images and standalone containers can be used on
   * every node, even outside a swarm.
   */
  readonly volumes: LocalVolumes
  readonly networks: LocalNetworks
  readonly images: LocalImages
  readonly standalone: StandaloneContainers
  readonly builds: LocalBuilds
  /**
   * Returns the current state of this node. The answer needs no other node, so it is available even
   * if the cluster has no leader.
   */
  local(): LocalNode
  /**
   * Returns the cluster's state for reading. With `linearizable`, the state contains all changes
   * that were confirmed to clients. With `stale`, it is the state that this manager has received so
   * far. Throws `unavailable` on a worker, outside a swarm, or if `linearizable` is requested and
   * there is no leader.
   */
  read(consistency: 'linearizable' | 'stale'): Promise<View>
  /**
   * Changes the cluster's state. Throws an error if the request is refused by the rules in
   * `manager/api/*.ts`.
   */
  write(body: NonNullable<WriteRequest['body']>): Promise<WriteReply>
  /** Creates a cluster with this node as its only manager. Returns the node's ID. */
  init(request: InitRequest): Promise<string>
  join(request: JoinRequest): Promise<void>
  /**
   * Returns the new root certificate for a root rotation: the one that the user has given, or a
   * generated one if `given` is undefined.
   */
  newNextRoot(
    root: RootCa,
    given: Pick<RootCa, 'certificatePem' | 'keyPem'> | undefined,
  ): Promise<NextRoot>
  /**
   * Unlocks this manager with the unlock key. After a restart, a locked manager cannot read its
   * data until it gets this key.
   */
  unlock(key: Uint8Array): Promise<void>
  /**
   * Makes this node leave the cluster. The node stops its tasks and deletes its copy of the
   * cluster's state.
   */
  leave(options: { readonly force: boolean }): Promise<void>
  /**
   * Returns log lines of tasks on any node, sorted by time. With `follow`, new lines are also
   * returned until the caller cancels the request.
   */
  logs(request: LogsRequest): AsyncIterable<LogEvent>
  /**
   * Subscribes to the cluster's state. `onDeliveries` gets the new log entries and the new state
   * after each change. If this manager has caught up from a snapshot, the callback gets a reset
   * instead of entries. Returns a function that unsubscribes.
   */
  watch(onDeliveries: (deliveries: readonly Delivery[], view: View) => void): () => void
  /**
   * Returns the health of a container on this node, with the results of its latest health checks.
   * Returns undefined if the container is not on this node.
   */
  findHealth(taskId: string): Health | undefined
  /**
   * Returns the tasks whose containers are on this node, including stopped containers. This also
   * works without a leader.
   */
  listContainers(): readonly Task[]
  /**
   * Returns a local container's address on its link to the host, and the host paths of its
   * /etc/hosts, /etc/hostname and /etc/resolv.conf. Undefined if tasks run as plain processes.
   */
  findPlace(containerId: string): ContainerPlace | undefined
  /** Returns the swarm's networks that tasks on this node use. This also works without a leader. */
  listNetworks(): readonly Network[]
  /**
   * Opens a stream of messages to and from the containers of a node. The caller's first message
   * must be the request. Throws SwarmError 'unavailable' if the node cannot be reached. Outside a
   * swarm, `nodeId` must be empty, which stands for this node.
   */
  openContainer(nodeId: string): Promise<ContainerStream>
  /**
   * Returns a function that computes the complete network tables of a node. A network table lists
   * the tasks and services on a network with their addresses. `tsswarm doctor` compares the result
   * with the tables that the node really has.
   */
  tellNetworks(view: View): (nodeId: string) => readonly NetworkChange[]
  /**
   * Predicts on which nodes the tasks of the given services would run, and returns the resulting
   * state. `view` must contain the new specs of these services. Nothing is stored.
   */
  forecastTasks(view: View, serviceIds: ReadonlySet<string>): View
  /**
   * Returns the history of CPU and memory usage that this manager has collected for nodes and
   * services, and the current time on the clock of that history. Throws `unavailable` if this node
   * is not a manager.
   */
  usage(): { readonly history: UsageHistory; readonly nowMs: number }
  /** Returns this node's metrics in the text format of Prometheus. */
  metrics(): string
}

/**
 * StandaloneContainers manages the containers of this node that belong to no service, such as those
 * of `docker run`. Error messages are the same as Docker's. All container IDs must be complete.
 */
export interface StandaloneContainers {
  /**
   * The subnet of this node's default network `bridge`, and the node's own address in this subnet.
   */
  readonly bridge: { readonly subnet: string; readonly gateway: string }
  list(): readonly StandaloneContainer[]
  /**
   * Creates a container. Its image must already be on the node. If the request contains no name,
   * the container gets a random one.
   */
  create(wanted: WantedStandalone): Promise<StandaloneContainer>
  /** Starts a container. Returns false if the container is already running. */
  start(id: string): Promise<boolean>
  /** Stops a container. Returns false if the container is not running. */
  stop(id: string, stop: StandaloneStop): Promise<boolean>
  restart(id: string, stop: StandaloneStop): Promise<void>
  /**
   * Sends a signal to the main process of a container. After SIGKILL, waits until the container has
   * ended.
   */
  signal(id: string, number: number): Promise<void>
  pause(id: string): Promise<void>
  resume(id: string): Promise<void>
  rename(id: string, name: string): Promise<void>
  update(id: string, change: StandaloneUpdate): Promise<void>
  remove(
    id: string,
    options: { readonly isForced: boolean; readonly hasVolumes: boolean },
  ): Promise<void>
  /**
   * Waits until the container has ended or was removed. `condition` determines which of these
   * events counts. Returns the container's exit code.
   */
  wait(id: string, condition: StandaloneWait, signal: AbortSignal): Promise<StandaloneEnd>
  /**
   * Waits for the next start of the container, so that an attached client gets the output from the
   * beginning. `runs` is the number of earlier starts. Even if the container is removed, its files
   * are kept until the caller calls `end` on the result.
   */
  visit(id: string, runs: number, signal: AbortSignal): Promise<StandaloneVisit>
  /** Returns the networks that users have created on this node for standalone containers. */
  listNetworks(): readonly Network[]
  createNetwork(spec: NetworkSpec): Network
  /** Removes a network of this node. Throws an error if a container still uses it. */
  removeNetwork(id: string): Promise<void>
  connect(id: string, endpoint: WantedEndpoint): Promise<void>
  disconnect(id: string, networkId: string): Promise<void>
  /**
   * Subscribes to the events of standalone containers, which are the same as in Docker. Returns a
   * function that unsubscribes.
   */
  watch(onEvent: (event: StandaloneEvent) => void): () => void
}

export type WantedStandalone = Pick<
  StandaloneContainer,
  'name' | 'imageId' | 'config' | 'hostConfig'
> & {
  /** The container's settings. Its anonymous volumes are created together with the container. */
  readonly spec: TaskSpec
  readonly ports: readonly PortConfig[]
  readonly options: StandaloneOptions
  readonly endpoints: readonly WantedEndpoint[]
}

export type WantedEndpoint = {
  /** The ID of the network. The default network has the ID `bridge`. */
  readonly networkId: string
  readonly aliases: readonly string[]
  /** The IP address that the container should get. If empty, any free address is assigned. */
  readonly address: string
  /** The IPv6 address that the container should get. If empty, any free address is assigned. */
  readonly address6: string
  /**
   * Docker's links: additional names under which this container can reach other containers, each in
   * the form `container:alias`.
   */
  readonly links: readonly string[]
  /**
   * True for a swarm-scoped network, false for a network of this node only. On a worker,
   * `networkId` may be the name of a swarm network, because a worker does not know the IDs of all
   * of them.
   */
  readonly ofSwarm: boolean
}

export type StandaloneUpdate = Pick<WantedStandalone, 'hostConfig' | 'options'> & {
  readonly resources: ResourceRequirements
}

export type StandaloneStop = {
  /**
   * The signal that stops the container. If undefined, the stop signal in the container's settings
   * is used.
   */
  readonly signal: number | undefined
  /**
   * The time in milliseconds that the container gets to stop before it is killed. If undefined, the
   * time in the container's settings is used.
   */
  readonly graceMs: number | undefined
}

export type StandaloneWait = 'not-running' | 'next-exit' | 'removed'

export type StandaloneEnd = {
  readonly exitCode: number
  /** The reason why the exit code is unknown. Empty if it is known. */
  readonly error: string
}

export type StandaloneVisit = {
  /** The time at which the container was started, as wall-clock time in milliseconds. */
  readonly startedMs: number
  readonly end: () => void
}

export type StandaloneEvent = {
  readonly action: string
  readonly container: StandaloneContainer
  readonly attributes: Readonly<Record<string, string>>
  readonly wallMs: number
}

/**
 * LocalNetworks manages the config-only networks of this node. Such a network only contains
 * settings for other networks. Error messages are the same as Docker's.
 */
export interface LocalNetworks {
  list(): readonly ConfigNetwork[]
  create(wanted: WantedConfigNetwork): ConfigNetwork
  /**
   * Removes a config-only network. Throws an error if a task of this node uses a network that was
   * created with its settings.
   */
  remove(id: string): void
}

/**
 * A bidirectional stream of messages to and from a container. The incoming messages can be iterated
 * only once.
 */
export interface ContainerStream extends AsyncIterable<FromContainer> {
  /** Sends a message. The promise resolves when the next message can be sent. */
  send(message: ToContainer): Promise<void>
  /** This signal is aborted when either side has closed the stream. */
  readonly signal: AbortSignal
  /**
   * Closes the stream. This also ends the operation for which it was opened, such as an exec,
   * unless the client has detached.
   */
  close(): void
}

export type LocalNode = {
  /** The ID of this node in the swarm. Empty if the node is not in a swarm. */
  readonly nodeId: string
  readonly clusterId: string
  /** The node's state in the swarm. The values are those of Docker's type LocalNodeState. */
  readonly state: 'inactive' | 'pending' | 'active' | 'error' | 'locked'
  readonly error: string
  /** Whether this node is a manager that is ready to answer requests. */
  readonly isManager: boolean
  /** The IP address at which other nodes reach this node. */
  readonly addr: string
  readonly hostname: string
  readonly version: string
  readonly platform: { readonly architecture: string; readonly os: string }
  readonly kernelVersion: string
  readonly cgroupVersion: '1' | '2'
  readonly operatingSystem: string
  readonly nanoCpus: number
  readonly memoryBytes: number
  readonly engineLabels: ReadonlyMap<string, string>
  /**
   * The kind of container runtime: `containerd` for real containers, or `process` if tasks run as
   * plain processes of the host.
   */
  readonly runtime: string
  readonly stateDirectory: string
  readonly warnings: readonly string[]
  /**
   * The managers that this node knows. Only a manager also knows which of them is the leader and
   * which ones can be reached.
   */
  readonly managers: readonly KnownManager[]
}

export type KnownManager = {
  readonly nodeId: string
  /** The address (host:port) at which this manager accepts connections from nodes. */
  readonly addr: string
  readonly isLeader: boolean
  readonly isReachable: boolean
}

export type InitRequest = {
  /**
   * The address (host:port) at which this node accepts connections from other nodes. If empty, the
   * daemon's default is used.
   */
  readonly listenAddr: string
  readonly advertiseAddr: string
  /**
   * The IP address or network interface that carries the packets of overlay networks. If empty, the
   * address at which other nodes reach this node is used.
   */
  readonly dataPathAddr: string
  readonly availability: Availability
  /**
   * The settings of the new cluster. They must be complete, including default values
   * (`defaultClusterSpec` in `manager/ca/ca.ts`).
   */
  readonly spec: ClusterSpec
  /**
   * The address pools from which networks get their subnets. An empty list selects the default
   * pools. Likewise, 0 in `subnetSize` or `dataPathPort` selects the default.
   */
  readonly addressPools: readonly string[]
  readonly subnetSize: number
  readonly dataPathPort: number
  /**
   * Whether to continue an existing cluster with this node as its only manager, for example after
   * the other managers were lost. The cluster's state is kept, so the other fields of this request
   * are ignored, except for the addresses.
   */
  readonly forceNewCluster: boolean
}

export type JoinRequest = {
  readonly listenAddr: string
  readonly advertiseAddr: string
  readonly dataPathAddr: string
  readonly remoteAddrs: readonly string[]
  readonly joinToken: string
  readonly availability: Availability
}

export type LogsRequest = {
  readonly taskIds: readonly string[]
  /**
   * The ID of the service whose logs are read, including those of tasks that are created while the
   * request runs. If empty, only the given tasks are read.
   */
  readonly serviceId: string
  readonly follow: boolean
  readonly stdout: boolean
  readonly stderr: boolean
  /** The number of lines to return from the end of each task's log. -1 means all lines. */
  readonly tail: number
  /** Only lines from this time on are returned. The value is wall-clock time in milliseconds. */
  readonly sinceMs: number
  /**
   * Only lines before this time are returned. The value is wall-clock time in milliseconds, and 0
   * means no limit. It cannot be combined with `follow`.
   */
  readonly untilMs: number
  readonly signal: AbortSignal
}

export type LogEvent =
  | {
      readonly kind: 'line'
      readonly nodeId: string
      readonly taskId: string
      /** One or more log lines that a task wrote at the same time. */
      readonly line: LogLine
    }
  /** Tells the user that some log lines could not be read. */
  | { readonly kind: 'gap'; readonly message: string }
