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
   * assigned numbers. If a port has an entry other than 0 in `lastPorts`, it gets the first free
   * number from its `publishedPort` to that entry.
   */
  open(
    id: string,
    ports: readonly PublishedPort[],
    lastPorts: readonly number[] = [],
  ): Promise<readonly PublishedPort[]> {
    return this.#lock.run(id, async () => {
      const isKnown = this.#options.network.published.has(id)
      try {
        return await this.#openFree(id, ports, lastPorts)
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
          log.warn(
            { task: id, error },
            'could not update published ports after the node addresses changed',
          )
      }
    }
    await Promise.all(ids.map((id) => this.#lock.run(id, () => follow(id))))
    this.#behind = behind
  }

  /**
   * Opens the ports and chooses a number for each range. Only an attempt to open a port shows
   * whether another program uses it, so a failed attempt is repeated with the next number.
   */
  async #openFree(
    id: string,
    ports: readonly PublishedPort[],
    lastPorts: readonly number[],
  ): Promise<readonly PublishedPort[]> {
    const busy = new Set(this.#options.refusedPorts.keys())
    for (;;) {
      const chosen = this.#choose(id, ports, lastPorts, busy)
      for (const port of chosen) await this.#refuse(port)
      try {
        return await this.#open(id, chosen)
      } catch (error) {
        const taken = chosen.find((port, at) => (lastPorts[at] ?? 0) > 0 && isInUse(error, port))
        if (taken === undefined || busy.has(nameOf(taken))) throw error
        busy.add(nameOf(taken))
      }
    }
  }

  /** Gives each range its lowest number that is neither in `busy` nor published on this host. */
  #choose(
    id: string,
    ports: readonly PublishedPort[],
    lastPorts: readonly number[],
    busy: ReadonlySet<string>,
  ): readonly PublishedPort[] {
    if (!lastPorts.some((last) => last > 0)) return ports
    const { published } = this.#options.network
    const used = [...[...published.values()].flat(), ...ports.filter((_, at) => !lastPorts[at])]
    return ports.map((port, at) => {
      const last = lastPorts[at] ?? 0
      if (last === 0) return port
      // An interrupted start may have opened the port already. The keeper cannot change its number.
      const held = published.get(id)?.[at]
      if (held !== undefined) return { ...port, publishedPort: held.publishedPort }
      for (let publishedPort = port.publishedPort; publishedPort <= last; publishedPort++) {
        const next = { ...port, publishedPort }
        if (busy.has(nameOf(next)) || used.some((other) => collides(next, other))) continue
        used.push(next)
        return next
      }
      throw new SwarmError(
        'already-exists',
        `all ports are allocated: ${port.publishedPort}-${last}/${port.protocol} has no free port on this node`,
      )
    })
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
      `${name} cannot be published on this node: its kernel does not track sctp connections; ` +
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

function nameOf({ publishedPort, protocol }: PublishedPort): string {
  return `${publishedPort}/${protocol}`
}

function isInUse(error: unknown, port: PublishedPort): boolean {
  return (
    error instanceof SwarmError &&
    error.code === 'already-exists' &&
    error.message.startsWith(`port ${nameOf(port)} `)
  )
}

/** Returns whether two ports need the same number on the same address. */
function collides(left: PublishedPort, right: PublishedPort): boolean {
  if (left.publishedPort !== right.publishedPort || left.protocol !== right.protocol) return false
  if (left.openOn === undefined || right.openOn === undefined) return true
  return left.openOn.some((address) => right.openOn?.includes(address))
}
