/**
 * The interface `Host`: operations that the container runtime delegates to the keeper, a separate
 * process. The keeper is needed because the daemon starts no processes itself, and because the
 * pipes for a container's output must outlive the daemon (docs/containers.md). The keeper's client
 * in `node/keeper/` implements this interface. Most calls concern one task. They are idempotent,
 * even across a restart of the daemon or the keeper, because the task ID identifies work that is
 * already done.
 */
import type { ClosedPort, NetworkAddress, PathKey } from '../../../proto/gen/objects.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import type { LogLimits } from '../../../proto/log-driver.ts'
import type { BridgeAddresses, BridgeNetworks, Diagnosis, ToldNetworks } from '../runtime.ts'

export interface Host {
  readonly facts: HostFacts
  readonly diagnosis: Diagnosis
  /**
   * Creates named pipes (FIFOs) for a container's standard output and error output, and starts to
   * copy them into log files in `facts.logDirectory`. `limits` restricts the size of these files.
   * If the method is called again for the same task, the new `limits` are ignored. See
   * `agent/runtime/log-file.ts`.
   */
  openLogs(taskId: string, limits: LogLimits): Promise<LogPipes>
  /**
   * Resolves when all output of the container is in the task's log files and the named pipes are
   * removed. The log files are kept. It is called after the container's process has ended, and it
   * is safe to call it again.
   */
  closeLogs(taskId: string): Promise<void>
  /** Creates the container's network namespace. Returns its path and the container's addresses. */
  attachNetwork(taskId: string, options: NetworkOptions): Promise<NetworkAttachment>
  /**
   * Configures the networks of the host's tasks, and the ports that are published on every node.
   */
  setNetworks(told: ToldNetworks): Promise<void>
  /**
   * Returns the address that the managers assigned to a standalone container on a network of the
   * swarm. `id` is the container's id, and `network` is the network's id or name. Returns undefined
   * if the managers have not assigned an address yet.
   */
  findAddress(id: string, network: string): NetworkAddress | undefined
  /**
   * Returns the addresses that a running standalone container has on networks of the swarm and of
   * this node.
   */
  listAddresses(id: string): readonly NetworkAddress[]
  /** Returns the container's address on its network link to the host, if it has such a link. */
  findLinkAddress(id: string): string | undefined
  /** Configures the networks of the standalone containers. */
  setBridges(networks: BridgeNetworks): Promise<void>
  /**
   * Connects a container to the networks in `options`, and disconnects it from all others. Returns
   * undefined if the container has no network namespace that `attachNetwork` has created.
   */
  changeNetwork(taskId: string, options: NetworkOptions): Promise<NetworkAttachment | undefined>
  /**
   * Registers a callback for changes to the node's WireGuard keys (`describePaths`), its published
   * ports that failed to open (`listClosedPorts`) or its routes (`readSiteRoutes`).
   */
  watchNetworks(onChange: () => void): void
  /** Returns the keys that other nodes need to reach this one on encrypted networks. */
  describePaths(): PathsDescription
  /** Returns the swarm's published ports that could not be opened here, each with the reason. */
  listClosedPorts(): readonly ClosedPort[]
  /**
   * Reads the routing table from the kernel, and returns the IPv4 subnets to which the host has a
   * route other than the default route.
   */
  readSiteRoutes(): Promise<readonly string[]>
  /** Removes the network namespace that `attachNetwork` created. It is safe to call it again. */
  detachNetwork(taskId: string): Promise<void>
  /**
   * Reserves the published ports on the host and forwards their connections to the task. Returns
   * the ports with `publishedPort` filled in. If one port is in use, none is opened, and a
   * SwarmError `already-exists` names that port.
   */
  openPorts(taskId: string, options: PortOptions): Promise<readonly PortConfig[]>
  /** Closes the ports that `openPorts` opened. It is safe to call it again. */
  closePorts(taskId: string): Promise<void>
  /** Runs a command without a shell and resolves when it has ended, whatever its exit code. */
  run(argv: readonly string[], options?: RunOptions): Promise<RunResult>
}

/**
 * Facts about the host that are determined when the daemon starts. Only `mtu`, `routes`,
 * `hasWireGuard` and `warnings` may change later.
 */
export type HostFacts = {
  /** containerd's gRPC address, such as `unix:///run/tsswarm/HASH/containerd.sock`. */
  readonly containerdAddress: string
  /**
   * The folder in which runc, the program that creates containers, keeps its state. It is below
   * `/run/tsswarm/HASH`.
   */
  readonly runtimeRoot: string
  /**
   * A program that containerd's shim (the process that supervises a container) runs in place of
   * runc, so that containers write their output directly into their log FIFOs. If undefined, the
   * shim runs runc.
   */
  readonly runtimeProgram: string | undefined
  /**
   * The directory for the log files of the containers' output. It contains one folder per task.
   * `log-file.ts` describes the files.
   */
  readonly logDirectory: string
  /**
   * The containerd plugin that creates the file systems of containers. It is normally `overlayfs`.
   * If overlay file systems do not work in the state directory, it is `native`, which copies all
   * files.
   */
  readonly snapshotter: 'overlayfs' | 'native'
  /**
   * The cgroup driver. It is `systemd` only if systemd is PID 1 and the host uses only cgroup v2.
   */
  readonly cgroupDriver: 'cgroupfs' | 'systemd'
  /**
   * The parent cgroup of the containers. With the driver cgroupfs, it is the path `/tsswarm/HASH`.
   * With systemd, it is a slice and a prefix, `tsswarm.slice:tsswarm-HASH`.
   */
  readonly cgroupParent: string
  /** The MTU of the network link with the default route, in bytes. */
  readonly mtu: number
  /**
   * The subnet for the network links between tasks and this host, and the host's own address in it.
   */
  readonly bridge: BridgeAddresses
  /**
   * The IPv4 subnets that the host's routes already use, as found at the last check of the kernel.
   * New networks of the swarm must not overlap with them.
   */
  readonly routes: readonly string[]
  /** Whether tasks on this node can use encrypted networks. */
  readonly hasWireGuard: boolean
  /**
   * Warnings about features that the host lacks, each with advice on how to get them. The node's
   * description contains them.
   */
  readonly warnings: readonly string[]
}

/**
 * The public keys that other nodes need to reach this one on encrypted networks, and a warning if
 * encryption is slow on this node. Both lists are empty if this node is on no encrypted network.
 */
export type PathsDescription = {
  readonly keys: readonly PathKey[]
  readonly warnings: readonly string[]
}

export type LogPipes = { readonly stdoutFifo: string; readonly stderrFifo: string }

export type NetworkOptions = {
  /**
   * The kind of network namespace that the container gets. `host`: the host's own namespace.
   * `link`: a namespace with one routed network link to the host. `none`: a new namespace without
   * links, which containerd creates with the container.
   */
  readonly mode: 'host' | 'link' | 'none'
  /**
   * Whether the container is on the default network for standalone containers. All containers on
   * this network can reach each other directly. The field is only used if the container has its own
   * network link to the host (mode `link`).
   */
  readonly isOnBridge?: boolean
  readonly hostname: string
  /**
   * The task's addresses on swarm networks. `setNetworks` must already have configured these
   * networks. If the managers assigned no address on a network, the node chooses one. Used only if
   * the container has its own network links (mode `link`).
   */
  readonly networks: readonly NetworkAddress[]
}

export type NetworkAttachment = {
  /**
   * The path of the container's network namespace. The namespace exists until `detachNetwork` is
   * called. The path is undefined in mode `host`, and empty in mode `none`.
   */
  readonly netnsPath: string | undefined
  /**
   * The address at which the host reaches the container, without prefix length. Undefined if the
   * container has no network link of its own, which is the case in all modes except `link`.
   */
  readonly address: string | undefined
  /**
   * The container's address in its own /etc/hosts. This is the address on the container's first
   * network. If the container is on no network, it is the same as `address`.
   */
  readonly ownAddress: string | undefined
  /**
   * The networks that the container was connected to, with its addresses. On macvlan networks, the
   * node has chosen these addresses.
   */
  readonly networks: readonly NetworkAddress[]
  /** The contents of the container's /etc/resolv.conf. */
  readonly resolvConf: string
}

export type PortOptions = {
  /** The task's address, which `attachNetwork` has returned. */
  readonly address: string
  readonly ports: readonly PortConfig[]
}

export type RunOptions = { readonly timeoutMs?: number }

export type RunResult = {
  /**
   * The command's exit code. If a signal ended the command, it is 128 plus the signal number, as in
   * shells.
   */
  readonly exitCode: number
  readonly stdout: string
  readonly stderr: string
}
