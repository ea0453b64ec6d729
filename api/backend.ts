/**
 * Backend is the interface between the HTTP API and the daemon. `node/backend.ts` implements it for
 * every kind of node.
 *
 * Only managers serve the cluster state. Other nodes reject such requests with Docker's error
 * messages. Writes are forwarded to the leader. Reads are linearizable by default: a manager first
 * catches up with all acknowledged writes.
 */

import type { LocalBuilds } from '../engine/builds/local-builds.ts'
import type { ConfigNetwork, ConfigNetworkSpec } from '../engine/network/config-network.ts'
import type { ContainerHostInfo, LocalImages, LocalVolumes } from '../engine/runtime/node-stores.ts'
import type { Confinement } from '../engine/runtime/runtime.ts'
import type { StandaloneContainers } from '../engine/standalone/local-containers.ts'
import type { StoredSwarmBackups } from '../engine/volumes/backup/backups.ts'
import type { ApiCaller } from '../manager/model/access/access.ts'
import type { Reports } from '../manager/problems/facts.ts'
import type { ListedProblem } from '../manager/problems/problem.ts'
import type { View } from '../manager/store/view.ts'
import type { Delivery } from '../manager/store/watch.ts'
import type { FromContainer, StoredBackup, ToContainer } from '../proto/gen/container-streams.ts'
import type { StackDeploy, WriteReply, WriteRequest } from '../proto/gen/control.ts'
import type { KeptSelector, NetworkChange } from '../proto/gen/dispatcher.ts'
import type { LoginCredentials, LoginSpec } from '../proto/gen/logins.ts'
import type { KeptOrigin, LogLine } from '../proto/gen/logs.ts'
import type { DeliveryResult, DestinationSpec, Notice } from '../proto/gen/notify.ts'
import type { Health, Network, NextRoot, RootCa, Service, Task } from '../proto/gen/objects.ts'
import type { BackupDestination, ClusterSpec } from '../proto/gen/specs.ts'
import type { PreviewData } from '../proto/gen/stack-settings.ts'
import type { Availability } from '../proto/gen/types.ts'
import type { SwarmBackups } from './backup/swarm-backups.ts'
import type { RouteFigures } from './route-usage.ts'
import type { PlannedWrite } from './stacks/foreseen-refusal.ts'
import type { UsageHistory } from './usage-history.ts'

/** Predicts what the control loops will do. Only `runPlan` hands it out, because it could stall. */
export interface Forecaster {
  /**
   * Simulates scheduling the given services with the specs that they have in `view`. Returns the
   * resulting cluster state without storing it.
   */
  forecastTasks(view: View, serviceIds: ReadonlySet<string>): View
  /** Returns the state in which the volumes of these services know their settings and users. */
  forecastVolumes(view: View, services: readonly Service[]): View
}

export interface Backend {
  /**
   * This node's own volumes. This field and the four below work even if the node is not in a swarm.
   */
  readonly volumes: LocalVolumes
  readonly networks: LocalNetworks
  readonly images: LocalImages
  readonly standalone: StandaloneContainers
  readonly builds: LocalBuilds
  /** The backup files of the whole swarm. Only administrators may use them. */
  readonly backups: SwarmBackups
  /**
   * Returns this node's current state. It uses only local data, so it works even if the cluster has
   * no leader.
   */
  local(): LocalNode
  /**
   * Returns a read-only view of the cluster state. A `linearizable` read includes all acknowledged
   * writes. A `stale` read returns whatever this manager has received so far. Throws `unavailable`
   * on a worker, outside a swarm, or for a `linearizable` read without a leader.
   */
  read(consistency: 'linearizable' | 'stale'): Promise<View>
  /**
   * Writes to the cluster state. Throws if the request fails the validation in
   * `manager/requests/*.ts`.
   */
  write(body: NonNullable<WriteRequest['body']>, losses?: readonly string[]): Promise<WriteReply>
  /** Creates a cluster with this node as its only manager. Returns the node's ID. */
  init(request: InitRequest): Promise<string>
  join(request: JoinRequest): Promise<void>
  /**
   * Makes this node look for its cluster's managers at these addresses. Returns the managers that
   * answered. The node uses their addresses from now on.
   */
  reconnect(addrs: readonly string[]): Promise<readonly Pick<KnownManager, 'nodeId' | 'addr'>[]>
  /**
   * Returns the new root certificate for a root CA rotation. Uses the user's certificate and key
   * (`given`) if there are any, and generates a certificate otherwise.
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
  leave(options: { readonly force: boolean; readonly losses?: readonly string[] }): Promise<void>
  /**
   * Returns log lines of tasks on any node, sorted by time. With `follow`, new lines are also
   * returned until the caller cancels the request.
   */
  logs(request: LogsRequest): AsyncIterable<LogEvent>
  /**
   * Subscribes to the cluster state, and returns a function that unsubscribes. After each change,
   * `onDeliveries` receives the new Raft log entries and the new state. If this manager catches up
   * from a snapshot, the entries are not available, so the callback gets a `reset` delivery
   * instead.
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
   * Returns the network details of a container on this node:
   * - its IP address on the link that connects it to the host
   * - the host paths of its /etc/hosts, /etc/hostname and /etc/resolv.conf
   *
   * Returns undefined if tasks run as plain processes.
   */
  findPlace(containerId: string): ContainerHostInfo | undefined
  /** Returns those of this node's volumes that a service mounts. Throws if no manager answers. */
  listNeededVolumes(names: readonly string[]): Promise<readonly string[]>
  /** Returns the swarm networks used by tasks on this node. Works even without a leader. */
  listNetworks(): readonly Network[]
  /**
   * Opens a bidirectional stream to a node. The caller's first message must name the container
   * operation. Outside a swarm, pass an empty `nodeId` to reach this node. Throws SwarmError
   * 'unavailable' if the node is unreachable.
   */
  openContainer(nodeId: string): Promise<ContainerStream>
  /** Sends a message from this node, once. It checks no rights, and reports a failure in its result. */
  sendNotice(spec: DestinationSpec, notice: Notice): Promise<DeliveryResult>
  /** Has a node read the backups of a volume from a repository (`swarm/stored-backups.ts`). */
  listBackups(request: BackupsRequest): Promise<BackupListing>
  /** Runs a login's credential helper on this node. Only administrators may. */
  askHelper(spec: LoginSpec): Promise<LoginCredentials>
  /** Returns the data of a secret that holds the password of a login. */
  readPassword(secretName: string): Promise<Uint8Array>
  /** Reads the backups of swarms from a repository, with this node's restic. It checks no rights. */
  readonly storedBackups: Omit<StoredSwarmBackups, 'backUpSwarm'>
  /**
   * Returns a function that computes the network tables that a node should have. A network table
   * lists the addresses of the tasks and services on one network. `tsswarm doctor` compares the
   * result with the node's actual tables.
   */
  expectedNetworks(view: View): (nodeId: string) => readonly NetworkChange[]
  /**
   * Runs the synchronous work of a plan, or of the notes on a change, as a step whose end the route can
   * catch. Throws `resource-exhausted` if the work takes too long. The work can be broken off anywhere
   * and repeated. So it must change nothing shared, and may cache only finished values.
   */
  runPlan<T>(work: (forecaster: Forecaster) => T): Promise<T>
  /** Returns why this write would be refused. Only the backend of a limited caller has it. */
  foreseeRefusal?(body: PlannedWrite, wallMs: number): Promise<string | undefined>
  /** Returns the data that a preview would get. Only the backend of a limited caller has it. */
  foreseeData?(request: StackDeploy, wallMs: number): Promise<PreviewData | undefined>
  /** Returns a JSON text without the values that the caller may not see. Only a limited backend has it. */
  readonly hideValues?: (text: string) => Promise<string>
  /** Throws if the caller may see these tasks, but not their logs. */
  readonly checkLogs?: (subject: LogsSubject) => Promise<void>
  /**
   * Returns the CPU and memory usage history of nodes and services, as collected by this manager.
   * `nowMs` is the current time, from the same clock as the reports' timestamps. `untilFilled` gives
   * a manager that has just started a moment to get its past. Throws `unavailable` if this node is
   * not a manager.
   */
  usage(): {
    readonly history: UsageHistory
    readonly nowMs: number
    readonly untilFilled: () => Promise<void>
  }
  /**
   * Returns the requests of each route and version, as this manager has counted them. Throws
   * `unavailable` if this node is not a manager.
   */
  routeUsage(): readonly RouteFigures[]
  /**
   * Returns the part of this manager's list of problems that the caller may read. The array stays the
   * same until the list is updated. This method and the next throw `unavailable` on other nodes.
   */
  listProblems(caller: ApiCaller): readonly ListedProblem[]
  /** Returns what the nodes have reported to this manager about their health. It checks no rights. */
  readReports(): Reports
  /** Returns this node's metrics in the Prometheus text format. */
  metrics(): string
}

/**
 * LocalNetworks manages this node's config-only networks. As in Docker, such a network is just a
 * set of settings that other networks can use.
 */
export interface LocalNetworks {
  list(): readonly ConfigNetwork[]
  create(wanted: ConfigNetworkSpec): ConfigNetwork
  /**
   * Removes a config-only network. Throws if a local task is on a network that uses its settings.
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
   * Closes the stream. Unless the client has detached, this also ends the operation that uses the
   * stream, such as an exec.
   */
  close(): void
}

export type LocalNode = {
  /** The ID of this node in the swarm. Empty if the node is not in a swarm. */
  readonly nodeId: string
  readonly clusterId: string
  /** The node's state in the swarm. The values match Docker's LocalNodeState type. */
  readonly state: 'inactive' | 'pending' | 'active' | 'error' | 'locked'
  readonly error: string
  /** Whether this node is a manager that is ready to answer requests. */
  readonly isManager: boolean
  /** The IP address that other nodes use to reach this node. */
  readonly addr: string
  readonly hostname: string
  readonly version: string
  readonly platform: { readonly architecture: string; readonly os: string }
  readonly kernelVersion: string
  readonly cgroupVersion: '1' | '2'
  /** Absent if the node runs no containers. */
  readonly confinement?: Confinement | undefined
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
   * The managers known to this node. Their leader and reachability status is available only if this
   * node is a manager itself.
   */
  readonly managers: readonly KnownManager[]
}

export type KnownManager = {
  readonly nodeId: string
  /** The address (host:port) where this manager accepts connections from nodes. */
  readonly addr: string
  readonly isLeader: boolean
  readonly isReachable: boolean
}

export type InitRequest = {
  /**
   * The listen address (host:port) for connections from other nodes. If empty, the daemon's default
   * is used.
   */
  readonly listenAddr: string
  readonly advertiseAddr: string
  /**
   * The IP address or network interface for overlay traffic. Defaults to the node's advertised
   * address.
   */
  readonly dataPathAddr: string
  readonly availability: Availability
  /**
   * The settings of the new cluster. They must be complete, including default values
   * (`defaultClusterSpec` in `manager/ca/ca.ts`).
   */
  readonly spec: ClusterSpec
  /**
   * The address pools from which subnets are allocated. An empty list selects the default pools.
   * Likewise, 0 selects the default for `subnetSize` and `dataPathPort` below.
   */
  readonly addressPools: readonly string[]
  readonly subnetSize: number
  readonly dataPathPort: number
  /**
   * Whether to recover an existing cluster with this node as its only manager, for example after
   * losing the other managers. The cluster keeps its state and settings, so all other fields of
   * this request are ignored, except `advertiseAddr`.
   */
  readonly forceNewCluster: boolean
}

export type JoinRequest = Pick<InitRequest, 'listenAddr' | 'advertiseAddr' | 'dataPathAddr'> & {
  readonly remoteAddrs: readonly string[]
  readonly joinToken: string
  readonly availability: Availability
}

export type BackupsRequest = {
  /** The name of the volume, which need not exist any more. */
  readonly name: string
  /** Undefined for the destination in the volume's settings. */
  readonly destination: BackupDestination | undefined
  /** The node that reads the repository. If empty, the manager chooses, and prefers the home. */
  readonly nodeId: string
}

export type BackupListing = {
  readonly nodeId: string
  readonly repository: string
  readonly backups: readonly StoredBackup[]
}

export type LogsRequest = {
  readonly taskIds: readonly string[]
  /**
   * The service whose logs are read, including the logs of tasks that start after the request. If
   * empty, only the logs of the tasks in `taskIds` are read.
   */
  readonly serviceId: string
  readonly follow: boolean
  readonly stdout: boolean
  readonly stderr: boolean
  /** The number of lines to return from the end of each task's log. -1 means all lines. */
  readonly tail: number
  /** The start of the time range to read, in wall-clock milliseconds. */
  readonly sinceMs: number
  /**
   * The exclusive end of the time range to read, in wall-clock milliseconds. 0 means no limit.
   * Cannot be combined with `follow`.
   */
  readonly untilMs: number
  /** Docker's routes never set this field. If it is set, its `serviceIds` replace `serviceId`. */
  readonly search?: {
    /** If not empty, only the lines that contain this text are read. */
    readonly grep: string
    readonly serviceIds: readonly string[]
    /** The logs of removed tasks that are read too. */
    readonly kept: KeptSelector | undefined
  }
  readonly signal: AbortSignal
}

export type LogsSubject = Pick<LogsRequest, 'taskIds' | 'serviceId' | 'search'>

export type LogEvent =
  | {
      readonly kind: 'line'
      readonly nodeId: string
      readonly taskId: string
      /** One or more log lines that a task wrote at the same time. */
      readonly line: LogLine
      /** Present if the task has been removed. */
      readonly origin?: KeptOrigin | undefined
    }
  /** Tells the user that some log lines could not be read. */
  | { readonly kind: 'gap'; readonly message: string }
