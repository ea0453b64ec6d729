/**
 * Opens published ports on this host. The keeper (the daemon's helper process) reserves each port,
 * and firewall rules forward its traffic. If either step fails, the other is undone.
 *
 * A port is refused if the node itself needs it or the host does not support its protocol. A port
 * published on a network interface listens on that interface's current addresses.
 * `ingress-ports.ts` decides which of the swarm's ingress ports are open on this node.
 */
import { isDeepStrictEqual } from 'node:util'
import { isIngressPortId } from '../../agent/network/ingress.ts'
import type { PublishedPort } from '../../agent/network/published.ts'
import { KeyedLock } from '../../agent/runtime/containerd/keyed-lock.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { TaskPorts } from '../keeper/protocol.ts'
import type { HostNetwork } from './host-network.ts'
import type { KeeperClient } from './keeper-client.ts'

/**
 * This file exists if the kernel supports SCTP connection tracking, which is required to publish an
 * SCTP port.
 */
const SCTP_TRACKING = '/proc/sys/net/netfilter/nf_conntrack_sctp_timeout_established'

export type HostPortsOptions = {
  readonly keeper: Pick<KeeperClient, 'openPorts' | 'closePorts' | 'run'>
  readonly network: HostNetwork
  /**
   * Maps ports that cannot be published, such as `22/tcp`, to the program that needs them, such as
   * `ssh`.
   */
  readonly refusedPorts: ReadonlyMap<string, string>
  readonly log: Log
}

export class HostPorts {
  readonly #options: HostPortsOptions
  /** Serialises the operations for the same task or the same ingress port. */
  readonly #lock = new KeyedLock()
  /**
   * The ids of tasks whose ports could not be opened on a new host address. Tracked so that each
   * failure is logged only once.
   */
  #behind: ReadonlySet<string> = new Set()

  constructor(options: HostPortsOptions) {
    this.#options = options
  }

  /**
   * Opens ports and forwards them to their tasks. `id` identifies a task or an ingress port. The
   * new ports replace any that were opened earlier for that `id`. Returns the ports with their
   * assigned numbers.
   */
  open(id: string, ports: readonly PublishedPort[]): Promise<readonly PublishedPort[]> {
    return this.#lock.run(id, async () => {
      for (const port of ports) await this.#refuse(port)
      const isKnown = this.#options.network.published.has(id)
      try {
        return await this.#open(id, ports)
      } catch (error) {
        if (!isKnown) await this.#close(id)
        throw error
      }
    })
  }

  close(id: string): Promise<void> {
    return this.#lock.run(id, () => this.#close(id))
  }

  /**
   * Opens the tasks' ports on any new host addresses. If another program is using a port on a new
   * address, the port stays closed on that address.
   */
  async follow(): Promise<void> {
    const { network, log } = this.#options
    const behind = new Set<string>()
    const ids = [...network.published.keys()].filter((id) => !isIngressPortId(id))
    const follow = async (id: string): Promise<void> => {
      const ports = network.published.get(id) ?? []
      const wanted = ports.map((port) => ({ ...port, openOn: network.findOpenOn(port) }))
      if (isDeepStrictEqual(ports, wanted)) return
      try {
        await this.#open(id, wanted)
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error
        behind.add(id)
        if (!this.#behind.has(id))
          log.warn({ task: id, error }, 'published ports did not follow the addresses of the node')
      }
    }
    await Promise.all(ids.map((id) => this.#lock.run(id, () => follow(id))))
    this.#behind = behind
  }

  async #open(id: string, ports: readonly PublishedPort[]): Promise<readonly PublishedPort[]> {
    const { keeper, network } = this.#options
    const backends = ports[0]?.backends ?? []
    const held = await keeper.openPorts({
      ...{ taskId: id, backends },
      ports: ports.map(({ backends: _, ...port }) => port),
    })
    const opened = toPublished({ taskId: id, backends, ports: held })
    await network.publish(id, opened)
    return opened
  }

  async #close(id: string): Promise<void> {
    await this.#options.network.unpublish(id)
    await this.#options.keeper.closePorts(id)
  }

  async #refuse({ protocol, publishedPort }: PublishedPort): Promise<void> {
    const name = `port ${publishedPort}/${protocol}`
    const owner = this.#options.refusedPorts.get(`${publishedPort}/${protocol}`)
    if (owner !== undefined) {
      throw new SwarmError(
        'failed-precondition',
        `${name} belongs to ${owner} on this node; publish another one`,
      )
    }
    if (protocol !== 'sctp') return
    const tracking = await this.#options.keeper.run(['test', '-e', SCTP_TRACKING])
    if (tracking.exitCode === 0) return
    throw new SwarmError(
      'failed-precondition',
      `${name} cannot be published on this node: its kernel does not track connections of sctp; ` +
        'use one with CONFIG_NF_CT_PROTO_SCTP',
    )
  }
}

/**
 * Converts a task's published ports, as reported by the keeper (the daemon's helper process), to
 * the format used in `agent/network`. Each port gets the task's list of backend addresses.
 */
export function toPublished({ backends, ports }: TaskPorts): readonly PublishedPort[] {
  return ports.map((port) => ({ ...port, backends }))
}
