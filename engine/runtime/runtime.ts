/**
 * `Runtime` is the agent's interface to a container runtime. `engine/containers` and
 * `engine/process` implement it, and the simulator has its own implementation. Most
 * calls act on one task. They are safe to retry after a failure or a daemon restart, because the
 * runtime uses the task ID to find work that is already done. The state machine in `agent/task.ts`
 * decides which call comes next.
 */

import type { Duplex } from 'node:stream'
import type {
  Barrier,
  ContainerUsage,
  DamagedRecord,
  FileChange,
  FileStat,
  ForwardPort,
  HeldNetwork,
  HostHealth,
  OpenProbe,
  ProbedPeer,
  ProcessTable,
  SilentRuntime,
  StoredBackup,
  WriteFiles,
} from '../../proto/gen/container-streams.ts'
import type { ShieldedHost } from '../../proto/gen/dispatcher.ts'
import type {
  ClosedPort,
  NetworkAddress,
  PathKey,
  Plugin,
  RouterStatus,
  Task,
  VolumeSupport,
} from '../../proto/gen/objects.ts'
import type { StoredReason } from '../../proto/gen/reasons.ts'
import type { RouteUsage } from '../../proto/gen/routes.ts'
import type { Healthcheck } from '../../proto/gen/specs.ts'
import type { StandaloneOptions } from '../../proto/gen/standalone.ts'
import type { Platform, PortConfig, Resources } from '../../proto/gen/types.ts'
import type { RouteProbe } from '../../proto/gen/verification.ts'
import type { BackupAccess } from '../../proto/gen/volumes.ts'
import type { LinkOptions } from '../../rules/link-options.ts'
import type { LogPiece } from '../logs/log-file.ts'
import type { LogOptions } from '../logs/log-files.ts'
import type { Shield } from '../network/shield.ts'
import type { NetworkTable } from '../network/swarm/network-table.ts'
import type { RouteTable } from '../network/swarm/route-table.ts'
import type { ImageBuilding } from './image-building.ts'
import type { ImageSharing } from './image-sharing.ts'
import type { NetworkPlugins } from './network-plugins.ts'
import type { ContainerHostInfo, LocalImages, LocalVolumes } from './node-stores.ts'
import type { Look, Observation } from './observation.ts'
import type { VolumeData } from './volume-data.ts'
import type { VolumeSharing } from './volume-sharing.ts'

export interface Runtime {
  readonly confinement?: Confinement | undefined
  readonly name: 'containerd' | 'process'
  /** Manages this node's volumes. Undefined if the runtime has no volumes. */
  readonly volumes?: LocalVolumes
  /** Copies and backs up volumes that have a home. Undefined if the runtime has no volumes. */
  readonly volumeData?: VolumeData
  /** Connects those volumes to other nodes. Undefined if the runtime has no volumes. */
  readonly volumeSharing?: VolumeSharing
  /** Lists the backups of a volume, oldest first. Undefined if the runtime has no volumes. */
  readonly listBackups?: (
    request: { readonly name: string; readonly access: BackupAccess },
    signal: AbortSignal,
  ) => Promise<readonly StoredBackup[]>
  /** Manages this node's images. Undefined if the runtime does not support images. */
  readonly images?: LocalImages
  /**
   * The store for the results of image builds. This field is absent if the runtime does not support
   * images.
   */
  readonly building?: ImageBuilding
  /**
   * The methods for sharing images with other nodes. This field is absent if the runtime does not
   * support images.
   */
  readonly sharing?: ImageSharing
  /**
   * Configures the swarm's networks on this node. Undefined if the runtime has no overlay networks.
   */
  readonly networks?: Networks
  /**
   * The methods for diagnosing network problems on this node. This field is absent if the runtime
   * does not support overlay networks.
   */
  readonly diagnosis?: Diagnosis
  /**
   * Runs standalone containers, which belong to no service. Undefined if the runtime supports only
   * tasks.
   */
  readonly standalone?: StandaloneRuntime
  /**
   * Returns a container's IP address, and where the node keeps the container's generated files,
   * such as /etc/hosts. Absent if tasks run as plain processes.
   */
  readonly findPlace?: (taskId: string) => ContainerHostInfo
  /**
   * Describes the host. `warnings` lists the features that the host lacks, with advice on how to
   * get each one.
   */
  describe(): Promise<RuntimeDescription>
  /** Resolves when containerd has answered a trivial call. Absent if the runtime has none. */
  ping?(): Promise<void>
  /**
   * Returns all containers on this node, running or not, including those created before the daemon
   * last restarted.
   */
  list(): Promise<readonly Container[]>
  /** Returns the containers and volumes whose records are damaged, for `tsswarm doctor`. */
  listDamaged?(): Promise<readonly DamagedRecord[]>
  /** Returns what is wrong with volumes and backups, as far as the managers cannot know it. */
  listVolumeWarnings?(): Promise<readonly string[]>
  /** Describes the unused images that only a user may remove, and the scopes without a share left. */
  listDiskWarnings?(): Promise<readonly string[]>
  /** Returns the resources that containers can take from the node's own processes. */
  listPriorityWarnings?(): readonly string[]
  /**
   * Pulls the image and creates the volumes and the container, but starts nothing. Throws a
   * SwarmError on failure. If the error is `retriable`, the same call may succeed later. Any other
   * error rejects the task. `onPull` is called periodically during a long image pull.
   */
  prepare(task: Task, signal: AbortSignal, onPull?: (progress: PullProgress) => void): Promise<void>
  /**
   * Starts the prepared container with the contents of its secrets and configs
   * (`container-files.ts`). It must be called at most once per task. `lenderId` is the task whose
   * network it uses.
   */
  start(task: Task, contents?: Contents, lenderId?: string): Promise<Started>
  /**
   * Runs one health check in the running container, and resolves when all of the check's processes
   * have exited. They are killed if the check times out or `signal` is aborted. Throws a SwarmError
   * if the check could not run. A `retriable` error means that the container is not at fault.
   */
  probe(task: Task, probe: Probe, signal: AbortSignal): Promise<ProbeOutcome>
  /**
   * Starts another process in a running container. Throws `already-exists` (HTTP 409 Conflict) if
   * the container is not running, and `not-found` if the program is missing.
   */
  exec(taskId: string, exec: Exec): Promise<Session>
  /**
   * Access to a container's files, resource usage and standard streams. Undefined if this runtime
   * does not run tasks in containers.
   */
  readonly inspection?: ContainerInspection
  /** Undefined if tasks have no networks of their own. */
  readonly ports?: TaskPorts | undefined
  /** Looks at a task, and returns undefined if it has exited. Absent if tasks are plain processes. */
  readonly observe?: (look: Look) => Promise<Observation | undefined>
  /**
   * Sends the stop signal to the container, and kills all of its processes if it is still running
   * after the grace period. Resolves when all of them have exited. With `isHostGoing`, the exit is
   * blamed on the host, as after a power cut, so that it uses up no restart attempt.
   */
  stop(task: Task, options?: { readonly isHostGoing: boolean }): Promise<void>
  /** Returns the signal that `stop` sends. Absent if only the task's spec can name one. */
  readStopSignal?(taskId: string): Promise<number>
  /** Removes the container, its files and its anonymous volumes. The call is idempotent. */
  remove(taskId: string): Promise<void>
  /**
   * Registers `onExit`, which is called once for each container that exits, including containers
   * started before the daemon last restarted.
   */
  watch(onExit: (exit: Exit) => void): void
  /**
   * Streams the logs of a running or exited container as whole lines. Lines longer than 16 KiB may
   * be split. The stream ends after the last line unless `follow` is set. If log files were deleted
   * before they could be read, an extra line on stderr reports the gap.
   */
  logs(taskId: string, options: LogOptions): AsyncIterable<LogPiece>
  /** Closes the runtime's connections. Containers keep running. */
  close(): Promise<void>
}

/**
 * The calls that only standalone containers (`docker run`) need. Everything else, such as stopping
 * or removing a container, goes through `Runtime`, just as it does for tasks.
 */
export interface StandaloneRuntime {
  /** The subnet of the default network, and the host's address on it. */
  readonly bridge: BridgeAddresses
  /**
   * The subnets that are already in use on this host. User-defined networks must not overlap with
   * them.
   */
  readonly routes: readonly string[]
  readonly plugins: Omit<NetworkPlugins, 'join' | 'listWarnings'>
  /** Creates the container from an image that is already on this node, but starts nothing. */
  prepare(task: Task, options: StandaloneOptions): Promise<void>
  /** Starts the container. An exited container keeps its files and can be started again. */
  start(task: Task, options: StandaloneOptions): Promise<StandaloneStarted>
  pause(id: string): Promise<void>
  resume(id: string): Promise<void>
  /**
   * Configures the given networks on the node and removes all others. A network must be configured
   * before containers can be created or started on it.
   */
  setNetworks(networks: BridgeNetworks): Promise<void>
  /**
   * Returns the address that the managers assigned to the container on a swarm network, or
   * undefined if they have not assigned one yet. `network` is the network's ID or name.
   */
  findAddress(id: string, network: string): NetworkAddress | undefined
  /** Returns a running container's addresses on both swarm networks and node-local networks. */
  listAddresses(id: string): readonly NetworkAddress[]
  /**
   * Updates a standalone container's networks to match `task`, its new definition. This also works
   * for a running container.
   */
  connect(task: Task, options: StandaloneOptions): Promise<void>
  /** Applies the new resource limits. This also works for a running container. */
  update(task: Task, options: StandaloneOptions): Promise<void>
  /** Returns a warning for each resource setting that has no effect on this host. */
  listWarnings(task: Task, options: StandaloneOptions): readonly string[]
  /** Changes the container's environment variables. Running processes keep the old ones. */
  changeEnvironment(
    id: string,
    change: (env: readonly string[]) => readonly string[],
  ): Promise<void>
  /**
   * Registers `onExit`, which is called for each standalone container that exits. `Runtime.watch`
   * reports only task exits.
   */
  watch(onExit: (exit: Exit) => void): void
  /**
   * Registers `onKill`, which is called when the kernel kills a process of any container for lack
   * of memory. The call can come after the container's exit.
   */
  watchOomKills(onKill: (id: string, atMs: number) => void): void
}

/** The networks that users created on this node for its standalone containers. */
export type BridgeNetworks = {
  readonly tables: readonly NetworkTable[]
  /**
   * The upstream DNS servers for external names, by container ID. Containers without an entry use
   * the node's DNS servers.
   */
  readonly nameServers: ReadonlyMap<string, readonly string[]>
  /**
   * The `docker run --link` entries of each container, by container id, in the form
   * `container:alias`.
   */
  readonly links?: ReadonlyMap<string, readonly string[]>
}

export type BridgeAddresses = { readonly subnet: string; readonly gateway: string }

export interface Networks {
  /**
   * Configures the given networks on the node and removes all others. A task's networks must be
   * configured before the task can be prepared. Throws a SwarmError if any part of the
   * configuration fails.
   */
  set(told: DesiredNetworks): Promise<void>
  /**
   * Registers `onChange`, which is called when this node's keys for encrypted networks change.
   * `Runtime.describe` returns the new keys, which other nodes need.
   */
  watch(onChange: () => void): void
  /** Yields what the router has counted every 2 s. Absent if the runtime has no router. */
  readonly followRouteUsage?: (signal: AbortSignal) => AsyncIterable<RouteUsage>
  /** Sends one request to a task of each route, and returns the results. */
  readonly probeRoutes?: (probes: readonly RouteProbe[]) => Promise<readonly RouteProbe[]>
  /** At the host's shutdown: sends clients to other routers, and lets open requests finish. */
  readonly leaveRouting?: () => Promise<void>
  /** At the end of the host's shutdown: closes the router's ports and connections. */
  readonly endRouting?: () => Promise<void>
}

/** The methods for diagnosing network problems on this node, such as blocked traffic. */
export interface Diagnosis {
  /**
   * Compares three versions of a network's state: the one that the managers expect, the agent's
   * copy, and the kernel's configuration. If `networkId` is empty, all networks are compared.
   */
  compareNetworks(
    wanted: readonly NetworkTable[],
    networkId: string,
  ): Promise<readonly HeldNetwork[]>
  /**
   * Checks again whether the host supports the features that were missing at the last check. A
   * required program might have been installed in the meantime. `Runtime.describe` then returns the
   * new result.
   */
  testFeatures(): Promise<void>
  /** Returns other programs' firewall rules that block swarm traffic on this host. */
  listBarriers(raftPort?: number): Promise<readonly Barrier[]>
  /** Returns what the probes between nodes and the tasks' name server have noticed. */
  readFaults(): Pick<HostHealth, 'lostPaths' | 'nameServers'>
  describeContainerd(): SilentRuntime
  /**
   * Creates a temporary network for a connection test, and connects this node to it. Only one test
   * can run at a time.
   */
  openProbe(probe: OpenProbe): Promise<ProbeEnd>
}

export interface ProbeEnd {
  /**
   * Tests connectivity to the given nodes over the temporary test network. Returns the nodes that
   * respond, each with the largest packet size that gets through.
   */
  reach(nodeIds: readonly string[]): Promise<readonly ProbedPeer[]>
  /** Removes the temporary network that was created to test connectivity between nodes. */
  close(): Promise<void>
}

export type DesiredNetworks = {
  /**
   * One entry for each network that this node needs. Each entry lists that network's tasks and
   * services.
   */
  readonly tables: readonly NetworkTable[]
  /** A router's routes and certificates. The table has private keys, so it is never saved to disk. */
  readonly routes?: RouteTable | undefined
  /** This node's ID. It is needed to look up this node's address on the ingress network. */
  readonly nodeId: string
  /**
   * The upstream DNS servers for external names, by task ID. Tasks without an entry use the node's
   * DNS servers.
   */
  readonly nameServers: ReadonlyMap<string, readonly string[]>
  /**
   * The options that services set for their tasks' network interfaces, keyed by task ID and then by
   * network. Interfaces without options have no entry.
   */
  readonly linkOptions?: ReadonlyMap<string, ReadonlyMap<string, LinkOptions>>
  /** The hosts whose ports containers must not reach. Absent while the ports are open. */
  readonly shielded?: ReadonlyMap<string, ShieldedHost> | undefined
  /** The ids of the tasks that pass the shield. */
  readonly granted?: Shield['granted']
  /** For each task with a private port in mode host: whether each of its ports in that mode is one. */
  readonly privatePorts?: ReadonlyMap<string, readonly boolean[]>
}

/**
 * The content of a secret or config. If `isTemplate` is true, `data` is a template that is expanded
 * separately for each task.
 */
export type Content = { readonly data: Uint8Array; readonly isTemplate: boolean }
/** The contents of secrets and configs, by their IDs. */
export type Contents = ReadonlyMap<string, Content>

export type RuntimeDescription = {
  readonly platform: Platform
  readonly resources: Resources
  readonly engineVersion: string
  readonly plugins: readonly Plugin[]
  /**
   * The MTU of the network link to other nodes, in bytes. Absent if tasks cannot use overlay
   * networks.
   */
  readonly dataPathMtu?: number
  /** As in `NodeDescription`. */
  readonly outdated?: readonly string[] | undefined
  /** The MTU for a node that uses one of these addresses, such as that of a mesh. */
  readonly otherMtus?: ReadonlyMap<string, number> | undefined
  /**
   * The IPv4 subnets in this host's routing table, excluding the default route. New swarm networks
   * must not overlap with them. Absent if tasks cannot use overlay networks.
   */
  readonly routes?: readonly string[]
  /** This node's public keys for encrypted networks, which other nodes need. */
  readonly pathKeys?: readonly PathKey[]
  /** The swarm's published ports that this host could not open. */
  readonly closedPorts?: readonly ClosedPort[]
  /** Absent if the runtime cannot route. */
  readonly router?: RouterStatus
  /** Absent if the runtime has no volumes. */
  readonly volumeSupport?: VolumeSupport
  readonly warnings: readonly string[]
  /** The reason codes of those warnings that have one. */
  readonly warningReasons?: readonly StoredReason[]
}

export type Container = {
  readonly taskId: string
  readonly containerId: string
  /** The state of the container. `created` means that it was prepared but never started. */
  readonly state: 'created' | 'running' | 'exited'
  readonly pid: number
  /** How the container exited. Undefined if it is still running or was never started. */
  readonly exit: Exit | undefined
  /** Whether the kernel killed a process of this running container for lack of memory. */
  readonly oomKilled?: boolean
  readonly hostPorts: readonly PortConfig[]
  /**
   * The container's node-assigned addresses, such as those on macvlan networks. Addresses assigned
   * by the managers are not included.
   */
  readonly networks?: readonly NetworkAddress[]
  /** The health check of the image, if it has one. */
  readonly imageCheck?: Healthcheck
  /** The TCP ports that the image exposes. */
  readonly exposedPorts?: readonly number[]
  /** The paths that the image declares with `VOLUME`. */
  readonly imageVolumes?: readonly string[]
}

/** The progress of an image download, summed over all layers. */
export type PullProgress = { readonly bytes: number; readonly totalBytes: number }

export type Started = {
  readonly containerId: string
  readonly pid: number
  /**
   * The task's host-mode ports, which are published only on its own node. `publishedPort` is the
   * port that was actually opened.
   */
  readonly hostPorts: readonly PortConfig[]
  /**
   * The addresses that this node has assigned to the container, for example on macvlan networks.
   * The managers assign all other addresses.
   */
  readonly networks?: readonly NetworkAddress[]
  /** The health check of the image, if it has one. */
  readonly imageCheck?: Healthcheck
  /** The TCP ports that the image exposes. */
  readonly exposedPorts?: readonly number[]
  /** The paths that the image declares with `VOLUME`. */
  readonly imageVolumes?: readonly string[]
}

export type StandaloneStarted = Started & {
  /**
   * The container's IP address as seen from the host. Empty if the container has no network of its
   * own.
   */
  readonly address: string
}

export type Probe = {
  /**
   * The health check in Docker's format: either `CMD`, followed by a program and its arguments, or
   * `CMD-SHELL`, followed by a command line for the image's shell.
   */
  readonly test: readonly string[]
  /** The timeout for one health check, in milliseconds, measured from when its process starts. */
  readonly timeoutMs: number
}

export type ProbeOutcome =
  | { readonly kind: 'exited'; readonly exitCode: number; readonly output: string }
  /** The health check timed out or was aborted. */
  | { readonly kind: 'late'; readonly output: string }

/**
 * A command to run in a container. It inherits all other settings from the container's main
 * process.
 */
export type Exec = {
  readonly args: readonly string[]
  /** The changes to the environment variables: `K=V` sets a variable, and `K` alone removes it. */
  readonly env: readonly string[]
  /**
   * The user to run the command as, in the form `USER[:GROUP]`, by name or ID. If empty, the
   * command runs as the same user as the container's main process.
   */
  readonly user: string
  readonly directory: string
  readonly isPrivileged: boolean
  /** The size of the command's terminal. Undefined if it has no terminal. */
  readonly terminal: TerminalSize | undefined
  /** Whether the client sends input. If not, the command's input is empty. */
  readonly hasInput: boolean
  /** Whether the client reads the output. If not, the output is discarded. */
  readonly hasOutput: boolean
}

/** The options for attaching a client to the input and output of a container's main process. */
export type Attach = {
  readonly hasInput: boolean
  readonly hasStdout: boolean
  readonly hasStderr: boolean
  /**
   * If true, the attached client receives the container's earlier output from the log, followed by
   * the live output.
   */
  readonly isFromStart: boolean
  /**
   * If set, only output written after this wall-clock time (in milliseconds) is returned. To skip a
   * standalone container's earlier runs, pass the time of its latest start.
   */
  readonly sinceMs?: number
  /**
   * Whether the container's stdin is closed when this client's input ends. If false, stdin stays
   * open for later clients.
   */
  readonly isInputOnce?: boolean
}

export type Stop = {
  /**
   * The number of the stop signal. If undefined, the container's configured stop signal is used.
   */
  readonly signal: number | undefined
  /** The grace period between the stop signal and SIGKILL, in milliseconds. The default is 10 s. */
  readonly graceMs: number | undefined
}

export type TerminalSize = { readonly width: number; readonly height: number }

/**
 * A chunk of a process's output. If the process has a terminal, its stderr is merged into `stdout`.
 */
export type OutputPiece = { readonly kind: 'stdout' | 'stderr'; readonly data: Uint8Array }

/**
 * A client's connection to a process in a container. It gives access to the process's input,
 * output, terminal and exit code.
 */
export interface Session {
  readonly pid: number
  /**
   * Calls `take` for each chunk of output, and resolves after the last one. The next chunk is not
   * read until `take` finishes, so a slow client applies backpressure to the process. Call this
   * method at most once.
   */
  copyOutput(take: (piece: OutputPiece) => Promise<void>): Promise<void>
  /**
   * Sends input to the process. Resolves when the process can accept more input. Input that the
   * process will never read is discarded.
   */
  write(data: Uint8Array): Promise<void>
  /** Closes the process's stdin. Data that was already written is still delivered. */
  endInput(): Promise<void>
  resize(size: TerminalSize): Promise<void>
  signal(number: number): Promise<void>
  waitForExit(): Promise<number>
  /** Kills the process and all of its descendants. */
  kill(): Promise<void>
  /**
   * Closes this session and frees its resources. Must be called after the session's process exits.
   * Background children of that process keep running.
   */
  close(): Promise<void>
}

/**
 * Reads the files, processes and resource usage of a container, and sends signals to it. All
 * methods throw a SwarmError if the container cannot be reached.
 */
export interface ContainerInspection {
  /**
   * Attaches a client to the running container's main process. Many clients can attach, and a slow
   * one does not slow the process. Killing the returned session leaves the process running.
   */
  attach(taskId: string, attach: Attach): Promise<Session>
  /** Sends a signal to the running container's main process. */
  signal(taskId: string, number: number): Promise<void>
  /** Stops the container. Resolves when all of its processes have exited. */
  stop(taskId: string, stop: Stop): Promise<void>
  /**
   * Returns the type, size and other properties of a file or folder. If the path leads to a
   * symbolic link, the link itself is described, unless the path ends with a slash.
   */
  findFile(taskId: string, path: string): Promise<FileStat>
  /** Throws SwarmError `invalid-argument` if the running container lacks the user or its group. */
  checkUser(taskId: string, user: string): Promise<void>
  /**
   * Reads a file or folder from the container. The callback `take.found` receives the metadata of
   * the file or folder. The callback `take.data` then receives the contents as a tar stream. This
   * also works on an exited container.
   */
  readFiles(taskId: string, path: string, take: FileReceiver): Promise<void>
  /**
   * Streams the container's filesystem as a tar archive, without the contents of its mounts. This
   * also works on an exited container.
   */
  exportFiles(taskId: string, take: FileReceiver['data']): Promise<void>
  /**
   * Returns the files that the container has added, changed or removed since its creation, sorted
   * by path.
   */
  listChanges(taskId: string): Promise<readonly FileChange[]>
  /** Unpacks an archive, which may be compressed, in a folder of the container. */
  writeFiles(taskId: string, wanted: FileWriting, archive: AsyncIterable<Uint8Array>): Promise<void>
  /** Returns the container's resource usage, or undefined if the container has exited. */
  measure(taskId: string): Promise<ContainerUsage | undefined>
  /**
   * Returns a container's CPU time and its memory usage, excluding the page cache. This is much
   * cheaper than `measure`. Both values are 0 if the container is not running.
   */
  readCounters(taskId: string): { readonly cpuUs: number; readonly memoryBytes: number }
  /**
   * Returns the running container's processes as a table. `psArgs` is passed to the host's `ps`
   * command.
   */
  listProcesses(taskId: string, psArgs: string): Promise<ProcessTable>
}

export interface TaskPorts {
  /**
   * Connects to a TCP server of a running task, and returns a link with the frames of
   * `lib/io/carried-socket.ts`. A check returns none. Throws a SwarmError that names the obstacle.
   */
  connect(wanted: ForwardPort): Promise<Duplex | undefined>
}

export type FileWriting = Omit<WriteFiles, 'taskId'>

export type FileReceiver = {
  readonly found: (stat: FileStat) => Promise<void>
  readonly data: (data: Uint8Array) => Promise<void>
}

export type Exit = {
  readonly taskId: string
  readonly exitCode: number
  /** Whether the kernel killed any process of this run for lack of memory. */
  readonly oomKilled: boolean
  /** Why the exit code is unknown or says nothing, such as `runtime lost`. Otherwise empty. */
  readonly error: string
  readonly atMs: number
  /** Whether the keeper has stopped the container, because the agent could not enforce its fence. */
  readonly isFenced?: boolean
}

export type Confinement = { readonly cgroupDriver: string; readonly hasAppArmor: boolean }
