/**
 * The interface `Runtime`: the functions that the agent needs from a container runtime.
 * `containerd/` and `process.ts` implement it, and the simulator has its own implementation. Most
 * calls concern one task. They can be retried after a failure or a restart of the daemon, because
 * the task's ID identifies work that is already done. The state machine in `agent/task.ts` decides
 * which call comes next.
 */

import type {
  Barrier,
  ContainerUsage,
  FileChange,
  FileStat,
  HeldNetwork,
  OpenProbe,
  ProbedPeer,
  ProcessTable,
} from '../../proto/gen/container-streams.ts'
import type { ClosedPort, NetworkAddress, PathKey, Plugin, Task } from '../../proto/gen/objects.ts'
import type { Healthcheck } from '../../proto/gen/specs.ts'
import type { StandaloneOptions } from '../../proto/gen/standalone.ts'
import type { Platform, PortConfig, Resources } from '../../proto/gen/types.ts'
import type { LinkOptions } from '../../proto/link-options.ts'
import type { NetworkTable } from '../../proto/network-table.ts'
import type { ContainerPlace, LocalImages, LocalVolumes } from '../../proto/node-stores.ts'
import type { ImageBuilding } from './image-building.ts'
import type { ImageSharing } from './image-sharing.ts'
import type { LogPiece } from './log-file.ts'

export interface Runtime {
  readonly name: 'containerd' | 'process'
  /** Manages this node's volumes. Undefined if the runtime has no volumes. */
  readonly volumes?: LocalVolumes
  /** Manages this node's images. Undefined if the runtime has no images. */
  readonly images?: LocalImages
  /** Stores the results of builds. Undefined if this runtime has no images. */
  readonly building?: ImageBuilding
  /** Shares images with other nodes. Undefined if this runtime has no images. */
  readonly sharing?: ImageSharing
  /**
   * Configures the swarm's networks on this node. Undefined if the runtime has no overlay networks.
   */
  readonly networks?: Networks
  /** Finds faults in this node's networks. Undefined if the runtime has no overlay networks. */
  readonly diagnosis?: Diagnosis
  /**
   * Runs standalone containers, which belong to no service. Undefined if the runtime supports only
   * tasks.
   */
  readonly standalone?: StandaloneRuntime
  /** Describes the container of a task. Undefined if the runtime has no containers. */
  readonly findPlace?: (taskId: string) => ContainerPlace
  /**
   * Describes the host. `warnings` names features that the host lacks, each with advice on how to
   * get them.
   */
  describe(): Promise<RuntimeDescription>
  /**
   * Returns all containers of this node, whether they run or not. They include those that an
   * earlier daemon has created.
   */
  list(): Promise<readonly Container[]>
  /**
   * Pulls the image and creates the volumes and the container, but starts nothing. If this fails, a
   * SwarmError with the reason is thrown. If the error is `retriable`, the same call may succeed
   * later. Otherwise the task is rejected. `onPull` is called regularly during a long download of
   * the image.
   */
  prepare(task: Task, signal: AbortSignal, onPull?: (progress: PullProgress) => void): Promise<void>
  /**
   * Starts the prepared container with the contents of its secrets and configs
   * (`container-files.ts`). It must be called at most once per task.
   */
  start(task: Task, contents?: Contents): Promise<Started>
  /**
   * Runs one health check in the running container. Resolves when all processes of the check have
   * ended. If the check takes too long or `signal` is aborted, its processes are killed. Throws a
   * SwarmError if the check could not run. If the error is `retriable`, the container is not the
   * cause.
   */
  probe(task: Task, probe: Probe, signal: AbortSignal): Promise<ProbeOutcome>
  /**
   * Starts an additional process in the running container. Throws SwarmError `already-exists` if
   * the container does not run, and `not-found` if the program does not exist.
   */
  exec(taskId: string, exec: Exec): Promise<Session>
  /**
   * Reads files and resource usage of containers, and attaches clients. Undefined if tasks do not
   * run in containers.
   */
  readonly inspection?: ContainerInspection
  /**
   * Sends the stop signal to the container. If it still runs after the grace period, all of its
   * processes are killed. Resolves when no process of the task runs any more.
   */
  stop(task: Task): Promise<void>
  /** Removes the container, its files and its anonymous volumes. It is safe to call it again. */
  remove(taskId: string): Promise<void>
  /**
   * Registers `onExit`, which is called once for each container that ends. This includes containers
   * that an earlier daemon has started.
   */
  watch(onExit: (exit: Exit) => void): void
  /**
   * Returns the output of a running or ended container as whole lines. Lines longer than 16 KiB may
   * be split. The output ends after the last line unless `follow` is set. If log files were removed
   * before they were read, an additional line in the error output reports the gap.
   */
  logs(taskId: string, options: LogOptions): AsyncIterable<LogPiece>
  /** Closes the connections of the runtime. Containers keep running. */
  close(): Promise<void>
}

/**
 * The calls that are only needed for standalone containers (`docker run`). For all other work, such
 * as stopping or removing a container, the calls of `Runtime` are used as for tasks.
 */
export interface StandaloneRuntime {
  /** The subnet of the default network, and the host's address on it. */
  readonly bridge: BridgeAddresses
  /**
   * The subnets that are already in use on this host. Networks that users create must not overlap
   * with them.
   */
  readonly routes: readonly string[]
  /** Creates the container from an image that is already on this node, but starts nothing. */
  prepare(task: Task, options: StandaloneOptions): Promise<void>
  /** Starts the container. After its end, it can be started again and keeps its files. */
  start(task: Task, options: StandaloneOptions): Promise<StandaloneStarted>
  pause(id: string): Promise<void>
  resume(id: string): Promise<void>
  /**
   * Configures exactly these networks on the node, and removes all others. Containers can only be
   * created and started on networks that are configured.
   */
  setNetworks(networks: BridgeNetworks): Promise<void>
  /**
   * Returns the address that the managers assigned to the container on a network of the swarm.
   * `network` is the network's id or name. Returns undefined if the managers have not assigned an
   * address yet.
   */
  findAddress(id: string, network: string): NetworkAddress | undefined
  /**
   * Returns the addresses that a running container has on networks of the swarm and of this node.
   */
  listAddresses(id: string): readonly NetworkAddress[]
  /**
   * Connects the container to the networks of `task`, and disconnects it from all others. This also
   * works for a running container.
   */
  connect(task: Task, options: StandaloneOptions): Promise<void>
  /** Applies the new resource limits. This also works for a running container. */
  update(task: Task, options: StandaloneOptions): Promise<void>
  /**
   * Registers `onExit`, which is called for each standalone container that ends. `Runtime.watch`
   * reports only the ends of tasks.
   */
  watch(onExit: (exit: Exit) => void): void
}

/** The networks that users created on this node for its standalone containers. */
export type BridgeNetworks = {
  readonly tables: readonly NetworkTable[]
  /**
   * The DNS servers for names outside of the networks, by container id. Containers that are missing
   * here use the node's DNS servers.
   */
  readonly nameServers: ReadonlyMap<string, readonly string[]>
  /**
   * The `docker run --link` entries of each container, by container id, in the form
   * `container:alias`.
   */
  readonly links?: ReadonlyMap<string, readonly string[]>
}

export type BridgeAddresses = { readonly subnet: string; readonly gateway: string }

/** The interface for the swarm's networks on this node. */
export interface Networks {
  /**
   * Configures exactly these networks on the node, and removes all others. A task can only be
   * prepared when its networks are configured. Throws a SwarmError if a part of the configuration
   * has failed.
   */
  set(told: ToldNetworks): Promise<void>
  /**
   * Registers `onChange`, which is called when this node's keys for encrypted networks change.
   * `Runtime.describe` returns the new keys, which other nodes need.
   */
  watch(onChange: () => void): void
}

/** The interface for finding faults in this node's networks. */
export interface Diagnosis {
  /**
   * Compares the networks in the agent and in the kernel with the state that the managers expect.
   * If `networkId` is empty, all networks are compared.
   */
  compareNetworks(
    wanted: readonly NetworkTable[],
    networkId: string,
  ): Promise<readonly HeldNetwork[]>
  /**
   * Tests again whether the host has the features that were missing, because a program may have
   * been installed in the meantime. `Runtime.describe` returns the result.
   */
  testFeatures(): Promise<void>
  /** Returns firewall rules of other programs on this host that drop traffic of the swarm. */
  listBarriers(): Promise<readonly Barrier[]>
  /**
   * Creates a temporary network for a connection test, and connects this node to it. Only one test
   * can run at a time.
   */
  openProbe(probe: OpenProbe): Promise<ProbeEnd>
}

export interface ProbeEnd {
  /**
   * Tests whether these nodes can be reached over the temporary network of the connection test.
   * Returns the nodes that answer, each with the size of the largest packet that arrives.
   */
  reach(nodeIds: readonly string[]): Promise<readonly ProbedPeer[]>
  /** Removes the temporary network of the connection test from this node. */
  close(): Promise<void>
}

export type ToldNetworks = {
  /**
   * The tables of all networks that this node needs. Each table lists the tasks and services on one
   * network.
   */
  readonly tables: readonly NetworkTable[]
  /**
   * This node's ID. It is also the key of the node's own entry in the table of the ingress network,
   * where each node has an address.
   */
  readonly nodeId: string
  /**
   * The DNS servers for names outside of the swarm, by task id. Tasks that are missing here use the
   * node's DNS servers.
   */
  readonly nameServers: ReadonlyMap<string, readonly string[]>
  /**
   * The options that a service sets for its tasks' links to networks, by task id and then by
   * network. A link that is missing here has no options.
   */
  readonly linkOptions?: ReadonlyMap<string, ReadonlyMap<string, LinkOptions>>
}

/**
 * The content of a secret or config. If it is a template, its variables are replaced for each task.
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
  /**
   * The IPv4 subnets to which this host has a route other than the default route. New networks of
   * the swarm must not overlap with them. Absent if tasks cannot use overlay networks.
   */
  readonly routes?: readonly string[]
  /** This node's public keys for encrypted networks, which other nodes need. */
  readonly pathKeys?: readonly PathKey[]
  /** The swarm's published ports that this host could not open. */
  readonly closedPorts?: readonly ClosedPort[]
  readonly warnings: readonly string[]
}

export type Container = {
  readonly taskId: string
  readonly containerId: string
  /** The state of the container. `created` means that it was prepared but never started. */
  readonly state: 'created' | 'running' | 'exited'
  readonly pid: number
  /** How the container ended. Undefined if it still runs or was never started. */
  readonly exit: Exit | undefined
  readonly hostPorts: readonly PortConfig[]
  /**
   * The container's addresses that the node assigned itself, such as those on macvlan networks.
   * Addresses from the managers are not included.
   */
  readonly networks?: readonly NetworkAddress[]
  /** The health check of the image, if it has one. */
  readonly imageCheck?: Healthcheck
}

/** The progress of an image download, summed over all layers. */
export type PullProgress = { readonly bytes: number; readonly totalBytes: number }

export type Started = {
  readonly containerId: string
  readonly pid: number
  /**
   * The ports that the task publishes on its own node only (mode host). `publishedPort` is the port
   * that was really opened.
   */
  readonly hostPorts: readonly PortConfig[]
  /**
   * The addresses that this node has assigned to the container, for example on macvlan networks.
   * The managers assign all other addresses.
   */
  readonly networks?: readonly NetworkAddress[]
  /** The health check of the image, if it has one. */
  readonly imageCheck?: Healthcheck
}

export type StandaloneStarted = Started & {
  /**
   * The address at which the host reaches the container. Empty if the container has no network of
   * its own.
   */
  readonly address: string
}

export type Probe = {
  /**
   * The health check in Docker's format: either `CMD`, followed by a program and its arguments, or
   * `CMD-SHELL`, followed by a command line for the image's shell.
   */
  readonly test: readonly string[]
  /**
   * The time limit for one health check, in milliseconds, counted from the start of its process.
   */
  readonly timeoutMs: number
}

export type ProbeOutcome =
  | { readonly kind: 'exited'; readonly exitCode: number; readonly output: string }
  /** The health check took too long or was aborted. */
  | { readonly kind: 'late'; readonly output: string }

/**
 * A command that runs in a container. Settings that are not listed here are those of the
 * container's first process.
 */
export type Exec = {
  readonly args: readonly string[]
  /** The changes to the environment variables: `K=V` sets a variable, and `K` alone removes it. */
  readonly env: readonly string[]
  /**
   * The user of the command in the form `USER[:GROUP]`, by name or ID. If it is empty, the command
   * has the user of the container's first process.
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
  /** Whether the client first gets the output that is already in the log. */
  readonly isFromStart: boolean
  /**
   * If set, only output that was written after this wall-clock time (in milliseconds) is returned.
   * Pass the start time of a standalone container's run to get only the output of that run.
   */
  readonly sinceMs?: number
  /**
   * Whether the container's input ends when the input of this client ends. Otherwise it stays open
   * for later clients.
   */
  readonly isInputOnce?: boolean
}

export type Stop = {
  /**
   * The signal number that stops the container. If it is undefined, the signal from the container's
   * settings is used.
   */
  readonly signal: number | undefined
  /**
   * How many milliseconds the container may keep running after the stop signal before it is killed.
   * The default is 10 s.
   */
  readonly graceMs: number | undefined
}

export type TerminalSize = { readonly width: number; readonly height: number }

/**
 * A piece of a process's output. If the process has a terminal, its error output is part of
 * `stdout` too.
 */
export type OutputPiece = { readonly kind: 'stdout' | 'stderr'; readonly data: Uint8Array }

/**
 * A client's connection to a process in a container. It gives access to the process's input,
 * output, terminal and exit code.
 */
export interface Session {
  readonly pid: number
  /**
   * Calls `take` for each piece of output. The next piece is only read when `take` has finished, so
   * a slow client slows the process down. Resolves after the last piece. This method must be called
   * at most once.
   */
  copyOutput(take: (piece: OutputPiece) => Promise<void>): Promise<void>
  /**
   * Sends input to the process. Resolves when the process can accept more input. Input that the
   * process will never read is discarded.
   */
  write(data: Uint8Array): Promise<void>
  /** Ends the process's input. Everything that was written before still arrives. */
  endInput(): Promise<void>
  resize(size: TerminalSize): Promise<void>
  signal(number: number): Promise<void>
  /** Waits until the process has ended, by itself or by `kill`, and returns its exit code. */
  waitForExit(): Promise<number>
  /** Kills the process and all processes that it has started. */
  kill(): Promise<void>
  /**
   * Releases the resources of this connection to the process. It must be called after the process
   * has ended. Processes that were started in the background keep running.
   */
  close(): Promise<void>
}

/**
 * Reads the files, processes and resource usage of a container, and sends signals to it. All
 * methods throw a SwarmError if the container cannot be reached.
 */
export interface ContainerInspection {
  /**
   * Attaches a client to the first process of the running container. Any number of clients can be
   * attached, and a slow client does not slow the process down. `Session.kill` only detaches the
   * client.
   */
  attach(taskId: string, attach: Attach): Promise<Session>
  /** Sends a signal to the first process of the running container. */
  signal(taskId: string, number: number): Promise<void>
  /** Stops the container. Resolves when none of its processes runs any more. */
  stop(taskId: string, stop: Stop): Promise<void>
  /**
   * Returns the type, size and other properties of a file or folder. If the path leads to a
   * symbolic link, the link itself is described, unless the path ends with a slash.
   */
  findFile(taskId: string, path: string): Promise<FileStat>
  /**
   * Sends a file, or a folder with its contents, to `take` as a tar archive. `take` first gets the
   * properties of the file or folder. This also works for an ended container until it is removed.
   */
  readFiles(taskId: string, path: string, take: FileTaker): Promise<void>
  /**
   * Returns a tar archive with the container's own files, without the contents of its mounts. This
   * also works for an ended container.
   */
  exportFiles(taskId: string, take: FileTaker['data']): Promise<void>
  /**
   * Returns the files that the container has added, changed or removed since its creation, sorted
   * by path.
   */
  listChanges(taskId: string): Promise<readonly FileChange[]>
  /** Unpacks an archive in a folder of the running container. */
  writeFiles(taskId: string, folder: string, archive: AsyncIterable<Uint8Array>): Promise<void>
  /**
   * Returns the resource usage of the running container. Returns undefined if the container has
   * ended.
   */
  measure(taskId: string): Promise<ContainerUsage | undefined>
  /**
   * Returns the processor time that a container has used, and its memory without file caches. This
   * is much cheaper than `measure`. Both values are 0 if the container does not run.
   */
  readCounters(taskId: string): { readonly cpuUs: number; readonly memoryBytes: number }
  /**
   * Returns the processes of the running container as a table. `psArgs` are the arguments for the
   * program `ps` of the host.
   */
  listProcesses(taskId: string, psArgs: string): Promise<ProcessTable>
}

export type FileTaker = {
  readonly found: (stat: FileStat) => Promise<void>
  readonly data: (data: Uint8Array) => Promise<void>
}

export type Exit = {
  readonly taskId: string
  readonly exitCode: number
  readonly oomKilled: boolean
  /** The reason why the exit code is unknown, such as `runtime lost`. Empty if it is known. */
  readonly error: string
  readonly atMs: number
}

export type LogOptions = {
  readonly follow: boolean
  readonly stdout: boolean
  readonly stderr: boolean
  /** The number of lines to return, counted from the end of the log. -1 returns all lines. */
  readonly tail: number
  /**
   * Only lines that were written from this time on are returned. The time is in milliseconds of the
   * wall clock, and 0 means from the beginning.
   */
  readonly sinceMs: number
  /**
   * Only lines that were written until this time are returned. The time is in milliseconds of the
   * wall clock, and 0 means until the end. It is not used together with `follow`.
   */
  readonly untilMs: number
  /** Whether the container was ever started. If so, a missing log is an error. */
  readonly isStarted?: boolean
  readonly signal: AbortSignal
}
