/**
 * The data in requests for `docker run` containers, and in their answers and events.
 * `engine/standalone/local-containers.ts` lists the requests.
 */

import type { ResourceRequirements, TaskSpec } from '../../../proto/gen/specs.ts'
import type { StandaloneContainer, StandaloneOptions } from '../../../proto/gen/standalone.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'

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

export type StandaloneEvent = {
  readonly action: string
  readonly container: StandaloneContainer
  readonly attributes: Readonly<Record<string, string>>
  readonly wallMs: number
}
