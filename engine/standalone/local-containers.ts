/**
 * StandaloneContainers is the interface through which the HTTP API and the builder use this node's
 * `docker run` containers. `standalone-containers.ts` implements it.
 */

import type { Network } from '../../proto/gen/objects.ts'
import type { NetworkSpec, ResourceRequirements, TaskSpec } from '../../proto/gen/specs.ts'
import type { StandaloneContainer, StandaloneOptions } from '../../proto/gen/standalone.ts'
import type { PortConfig } from '../../proto/gen/types.ts'

/**
 * StandaloneContainers manages this node's containers that are not part of a service, such as those
 * created by `docker run`. Error messages match Docker's. All methods require full container IDs.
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
   * Sends a signal to a container's main process. For SIGKILL, also waits for the container to
   * exit.
   */
  signal(id: string, number: number): Promise<void>
  pause(id: string): Promise<void>
  resume(id: string): Promise<void>
  rename(id: string, name: string): Promise<void>
  update(id: string, change: StandaloneUpdate): Promise<void>
  /** Returns a warning for each of a container's resource settings that has no effect here. */
  listWarnings(id: string): readonly string[]
  remove(
    id: string,
    options: { readonly isForced: boolean; readonly hasVolumes: boolean },
  ): Promise<void>
  wait(id: string, condition: StandaloneWait, signal: AbortSignal): Promise<StandaloneExit>
  /**
   * Waits until the container has started more than `runs` times. A client that attaches uses this
   * to wait for the next start.
   *
   * Returns a handle. A `--rm` container is not removed until the handle's `end` is called, so that
   * the client can read the output.
   */
  waitForStart(id: string, runs: number, signal: AbortSignal): Promise<StandaloneRun>
  /** Returns the networks that users have created on this node for standalone containers. */
  listNetworks(): readonly Network[]
  createNetwork(spec: NetworkSpec): Network
  /** Removes a network of this node. Throws an error if a container still uses it. */
  removeNetwork(id: string): Promise<void>
  connect(id: string, endpoint: WantedEndpoint): Promise<void>
  disconnect(id: string, networkId: string): Promise<void>
  /**
   * Subscribes to the Docker-compatible events of standalone containers. Returns a function that
   * unsubscribes.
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
  /** The requested IP address for the container. If empty, any free address is assigned. */
  readonly address: string
  /** The requested IPv6 address for the container. If empty, any free address is assigned. */
  readonly address6: string
  /**
   * Docker links, each in the form `container:alias`. They let this container reach other
   * containers by an alias.
   */
  readonly links: readonly string[]
  /**
   * True for a swarm-scoped network, false for a local one. If true, `networkId` can be a name,
   * because a worker cannot always resolve the name to an ID.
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
   * The grace period before the container is killed, in milliseconds. Defaults to the container's
   * own stop timeout.
   */
  readonly graceMs: number | undefined
}

export type StandaloneWait = 'not-running' | 'next-exit' | 'removed'

export type StandaloneExit = {
  readonly exitCode: number
  /** Explains why the exit code is unknown. Empty if it is known. */
  readonly error: string
}

export type StandaloneRun = {
  /** The time at which the container started, in wall-clock milliseconds. */
  readonly startedMs: number
  readonly end: () => void
}

export type StandaloneEvent = {
  readonly action: string
  readonly container: StandaloneContainer
  readonly attributes: Readonly<Record<string, string>>
  readonly wallMs: number
}
