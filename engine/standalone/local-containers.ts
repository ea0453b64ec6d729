/**
 * StandaloneContainers is the interface through which the HTTP API and the builder use this node's
 * `docker run` containers. `standalone-containers.ts` implements it.
 */

import type { Network } from '../../proto/gen/objects.ts'
import type { NetworkSpec } from '../../proto/gen/specs.ts'
import type { StandaloneContainer } from '../../proto/gen/standalone.ts'
import type { Plugin } from '../../rules/plugins/drivers.ts'
import type { WantedConnection } from './model/interfaces.ts'
import type {
  StandaloneEvent,
  StandaloneExit,
  StandaloneStop,
  StandaloneUpdate,
  StandaloneWait,
  WantedStandalone,
} from './model/requests.ts'

/**
 * StandaloneContainers manages this node's containers that are not part of a service, such as those
 * created by `docker run`. Error messages match Docker's. All methods require full container IDs.
 */
export interface StandaloneContainers {
  /**
   * The subnet of this node's default network `bridge`, and the node's own address in this subnet.
   */
  readonly bridge: { readonly subnet: string; readonly gateway: string }
  /** The network and IPAM plugins of this node that answer. */
  readonly plugins: readonly Plugin[]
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
  createNetwork(spec: NetworkSpec): Promise<Network>
  /** Removes a network of this node. Throws an error if a container still uses it. */
  removeNetwork(id: string): Promise<void>
  /** Connects a container. If it does not run, this replaces its settings for the network. */
  connect(id: string, connection: WantedConnection): Promise<void>
  disconnect(id: string, networkId: string): Promise<void>
  /**
   * Subscribes to the Docker-compatible events of standalone containers. Returns a function that
   * unsubscribes.
   */
  watch(onEvent: (event: StandaloneEvent) => void): () => void
}

export type StandaloneRun = {
  /** The time at which the container started, in wall-clock milliseconds. */
  readonly startedMs: number
  readonly end: () => void
}
