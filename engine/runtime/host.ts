/**
 * The `Host` interface: operations that the container runtime delegates to the keeper, a separate
 * process. The keeper client in `node/keeper/` implements it. The keeper is needed for two reasons
 * (docs/containers.md):
 * - The daemon does not spawn processes itself.
 * - A container's output pipes must stay open when the daemon exits.
 *
 * Most calls apply to one task and are idempotent, even across a daemon or keeper restart. The
 * keeper uses the task ID to recognize work that is already done.
 */

import type { ClosedPort, NetworkAddress, PathKey, RouterStatus } from '../../proto/gen/objects.ts'
import type { RouteUsage } from '../../proto/gen/routes.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import type { RouteProbe } from '../../proto/gen/verification.ts'
import type { LogLimits } from '../../rules/log-driver.ts'
import type { ContainerInterface } from './container-interface.ts'
import type { NetworkPlugins } from './network-plugins.ts'
import type { BridgeAddresses, BridgeNetworks, DesiredNetworks, Diagnosis } from './runtime.ts'

export interface Host {
  readonly facts: HostFacts
  readonly diagnosis: Diagnosis
  readonly plugins: NetworkPlugins
  /** Restarts the node's own containerd if its package has been updated. Containers go on. */
  renewContainerd(): Promise<void>
  /**
   * Creates named pipes (FIFOs) for a container's stdout and stderr, and starts copying them to log
   * files in `facts.logDirectory`. `limits` caps the size of these files. Repeated calls for the
   * same task ignore the new `limits`. See `engine/logs/log-file.ts`.
   */
  openLogs(taskId: string, limits: LogLimits): Promise<LogPipes>
  /**
   * Resolves once all of the container's output is in the task's log files and the named pipes are
   * removed. The log files are kept. Called after the container's process exits. Idempotent.
   */
  closeLogs(taskId: string): Promise<void>
  /** Creates the container's network namespace. Returns its path and the container's addresses. */
  attachNetwork(taskId: string, options: NetworkOptions): Promise<NetworkAttachment>
  /**
   * Configures the networks used by this host's tasks, and the ingress ports (those published on
   * every node).
   */
  setNetworks(told: DesiredNetworks): Promise<void>
  /**
   * Returns the address that the managers assigned to a standalone container on a swarm network, or
   * undefined if there is none yet. `id` is the container's id, and `network` is the network's id
   * or name.
   */
  findAddress(id: string, network: string): NetworkAddress | undefined
  /** Returns a running standalone container's addresses on both swarm and local networks. */
  listAddresses(id: string): readonly NetworkAddress[]
  /** Returns the container's address on its network link to the host, if it has such a link. */
  findLinkAddress(id: string): string | undefined
  /** Configures the networks of the standalone containers. */
  setBridges(networks: BridgeNetworks): Promise<void>
  /**
   * Connects a container to the networks in `options`, and disconnects it from all others. Returns
   * undefined if `attachNetwork` has not created a network namespace for the container.
   */
  changeNetwork(taskId: string, options: NetworkOptions): Promise<NetworkAttachment | undefined>
  /**
   * Registers a callback that runs when any of the following changes:
   * - The node's WireGuard keys (`describePaths`).
   * - The published ports that could not be opened (`listClosedPorts`).
   * - The router's error (`describeRouter`).
   * - The host's routes (`readSiteRoutes`).
   */
  watchNetworks(onChange: () => void): void
  /** Returns the keys that other nodes need to reach this one on encrypted networks. */
  describePaths(): PathsDescription
  /** Returns the swarm's published ports that could not be opened here, each with the reason. */
  listClosedPorts(): readonly ClosedPort[]
  describeRouter(): RouterStatus
  /** These two are as in `Runtime.networks`. */
  leaveRouting(): Promise<void>
  endRouting(): Promise<void>
  /** Yields what the router has counted every 2 s, until the signal aborts. */
  followRouteUsage(signal: AbortSignal): AsyncIterable<RouteUsage>
  probeRoutes(probes: readonly RouteProbe[]): Promise<readonly RouteProbe[]>
  /**
   * Reads the kernel's routing table and returns the IPv4 destination subnets, excluding the
   * default route.
   */
  readSiteRoutes(): Promise<readonly string[]>
  /** Removes the network namespace that `attachNetwork` created. Idempotent. */
  detachNetwork(taskId: string): Promise<void>
  /** Throws like `openPorts` if the node or a program outside of containers needs one of the ports. */
  checkPorts(ports: readonly PortConfig[]): Promise<void>
  /**
   * Reserves the published ports on the host and forwards their connections to the task. Returns
   * the ports with `publishedPort` filled in. If any port is in use, opens none of them and throws
   * SwarmError `already-exists`, naming that port.
   */
  openPorts(taskId: string, options: PortOptions): Promise<readonly PortConfig[]>
  /** Closes the ports that `openPorts` opened. Idempotent. */
  closePorts(taskId: string): Promise<void>
  /** Runs a command without a shell and resolves when it exits, regardless of the exit code. */
  run(argv: readonly string[], options?: RunOptions): Promise<RunResult>
}

/**
 * Facts about the host that are determined when the daemon starts. Only the MTUs, `routes`,
 * `hasWireGuard` and the warnings may change later.
 */
export type HostFacts = {
  /** containerd's gRPC address, such as `unix:///run/tsswarm/HASH/containerd.sock`. */
  readonly containerdAddress: string
  /** The runc state directory, under `/run/tsswarm/HASH`. */
  readonly runtimeRoot: string
  /**
   * The path of a wrapper script that the containerd shim runs instead of runc. The script
   * redirects the container's stdout and stderr to its log FIFOs, and then runs runc. If undefined,
   * the shim runs runc directly.
   */
  readonly runtimeProgram: string | undefined
  /**
   * The directory for container logs, with one folder per task. `log-file.ts` describes the files.
   */
  readonly logDirectory: string
  /**
   * The containerd snapshotter, which creates container file systems. Normally `overlayfs`. If
   * overlayfs does not work in the state directory, the fallback is `native`, which copies all
   * files.
   */
  readonly snapshotter: 'overlayfs' | 'native'
  /**
   * The cgroup driver. It is `systemd` only if systemd is PID 1 and the host uses only cgroup v2.
   */
  readonly cgroupDriver: 'cgroupfs' | 'systemd'
  /**
   * The parent cgroup of all containers. With the cgroupfs driver, the value is `/tsswarm/HASH`,
   * where HASH identifies this daemon. With systemd, the value is `tsswarm.slice:tsswarm-HASH`: the
   * slice, followed by the name prefix for the containers' scopes.
   */
  readonly cgroupParent: string
  /** The MTU of the network link with the default route, in bytes. */
  readonly mtu: number
  /** As in `NodeDescription`. It is refreshed too. */
  readonly outdated?: readonly string[]
  /** Why an updated containerd cannot start, with the next step. It is refreshed too. */
  readonly containerdFault?: string
  /** Maps an address to the MTU of its interface, if that differs from `mtu`. */
  readonly otherMtus?: ReadonlyMap<string, number> | undefined
  /** The subnet that connects the tasks to this host, and the host's address in that subnet. */
  readonly bridge: BridgeAddresses
  /**
   * The IPv4 subnets used by the host's routes, as of the last kernel scan. New swarm networks must
   * not overlap them.
   */
  readonly routes: readonly string[]
  /** Whether tasks on this node can use encrypted networks. */
  readonly hasWireGuard: boolean
  /**
   * Warnings about features that the host lacks, each with advice on how to enable the feature.
   * They are included in the node's description.
   */
  readonly warnings: readonly string[]
  /** The one of the warnings that says why tasks can have no network, or empty. */
  readonly networkWarning: string
}

/**
 * This node's encryption status. `keys` holds the public keys that other nodes need to reach this
 * node on encrypted networks. `warnings` contains a message if encryption is slow on this node. If
 * the node is not on any encrypted network, both lists are empty.
 */
export type PathsDescription = {
  readonly keys: readonly PathKey[]
  readonly warnings: readonly string[]
}

export type LogPipes = { readonly stdoutFifo: string; readonly stderrFifo: string }

export type NetworkOptions = {
  /**
   * The kind of network namespace that the container gets:
   * - `host`: the host's own namespace.
   * - `link`: a namespace with one routed network link to the host.
   * - `none`: a new namespace without links, which containerd creates with the container.
   */
  readonly mode: 'host' | 'link' | 'none'
  /**
   * Whether the container is on the default network for standalone containers. All containers on
   * that network can reach each other directly. Applies only if `mode` is `link`.
   */
  readonly isOnBridge?: boolean
  readonly hostname: string
  /**
   * The swarm networks to connect the container to, with its address on each. If the managers
   * assigned no address on a network, the node chooses one. `setNetworks` must already have
   * configured these networks. Ignored if `mode` is `host` or `none`.
   */
  readonly networks: readonly ContainerInterface[]
}

export type NetworkAttachment = {
  /**
   * The path of the container's network namespace. The namespace exists until `detachNetwork` is
   * called. The path is undefined in mode `host`, and empty in mode `none`.
   */
  readonly netnsPath: string | undefined
  /**
   * The address that the host uses to reach the container, without a prefix length. Undefined if
   * the container uses the host's network or has no networking.
   */
  readonly address: string | undefined
  /**
   * The container's own IP address, as listed in its /etc/hosts. The IP address comes from the
   * container's first network or, if there is none, from its link to the host.
   */
  readonly ownAddress: string | undefined
  /**
   * The networks that the container was connected to, with its address on each. On macvlan
   * networks, the node chooses the address.
   */
  readonly networks: readonly NetworkAddress[]
  readonly resolvConf: string
}

export type PortOptions = {
  /** The task's address, as returned by `attachNetwork`. */
  readonly address: string
  readonly ports: readonly PortConfig[]
  /**
   * Turns published ports into ranges: the host opens the first free port from
   * `ports[i].publishedPort` to `lastPorts[i]`. If `lastPorts[i]` is 0 or missing, there is no
   * range.
   */
  readonly lastPorts?: readonly number[]
}

export type RunOptions = { readonly timeoutMs?: number }

export type RunResult = {
  /**
   * The command's exit code. If the command was killed by a signal, this is 128 plus the signal
   * number, as in a shell.
   */
  readonly exitCode: number
  readonly stdout: string
  readonly stderr: string
}
