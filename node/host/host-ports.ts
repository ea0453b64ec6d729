/**
 * Publishes ports on this host, in two steps. First the keeper (the daemon's helper process)
 * reserves the port. Then firewall rules are added to forward the port's traffic. If either step
 * fails for a new port, both are undone.
 *
 * A request is refused if the node itself needs the port, or if the host does not support the
 * protocol. If the user names a network interface, the port is published only on that interface's
 * current addresses. `ingress-ports.ts` uses this file to publish the swarm's ingress ports.
 */
import { isDeepStrictEqual } from 'node:util'
import { isIngressPortId } from '../../engine/network/ingress.ts'
import type { PublishedPort } from '../../engine/network/published.ts'
import type { DesiredNetworks } from '../../engine/runtime/runtime.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import type { Log } from '../../lib/log.ts'
import type { KeeperClient } from '../keeper/client/keeper-client.ts'
import type { TaskPorts } from '../keeper/protocol.ts'
import type { HostNetwork } from './host-network.ts'

/**
 * This file exists if the kernel supports SCTP connection tracking, which is required to publish an
 * SCTP port.
 */
const SCTP_TRACKING = '/proc/sys/net/netfilter/nf_conntrack_sctp_timeout_established'

export type HostPortsOptions = {
  readonly keeper: Pick<KeeperClient, 'openPorts' | 'closePorts' | 'run'>
  readonly network: HostNetwork
  /**
   * The ports that cannot be published. Each key is a port, such as `22/tcp`. Its value is the
   * program that needs the port, such as `ssh`.
   */
  readonly refusedPorts: ReadonlyMap<string, string>
  readonly log: Log
}

export class HostPorts {
  readonly #options: HostPortsOptions
  /** Serializes the calls to `open` and `close` that have the same `id`. */
  readonly #lock = new KeyedLock()
  /**
   * The ids of tasks whose ports could not be opened on a new host address. Tracked so that each
   * failure is logged only once.
   */
  #failedIds: ReadonlySet<string> = new Set()

  constructor(options: HostPortsOptions) {
    this.#options = options
  }

  /**
   * Publishes `ports` on the host, and returns them with their assigned numbers. They replace any
   * that were published earlier under `id`, which is a task id or an ingress port's id.
   *
   * If `lastPorts[i]` is nonzero, `ports[i]` gets the first free number from
   * `ports[i].publishedPort` to `lastPorts[i]`.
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

  /** Closes private ports to the internet, if the previous release has opened them to everybody. */
  async makePrivate(wanted: DesiredNetworks['privatePorts']): Promise<void> {
    for (const [id, marks] of wanted ?? [])
      await this.#lock.run(id, async () => {
        const ports = this.#options.network.published.get(id) ?? []
        if (ports.every((port, at) => port.isPrivate || !marks[at])) return
        await this.#open(
          id,
          ports.map((port, at) => (marks[at] ? { ...port, isPrivate: true } : port)),
        )
      })
  }

  /**
   * Opens the tasks' ports on any new host addresses. If another program is using a port on a new
   * address, the port stays closed on that address.
   */
  async followAddresses(): Promise<void> {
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
        if (!this.#failedIds.has(id))
          log.warn(
            { task: id, error },
            'could not update published ports after the node addresses changed',
          )
      }
    }
    await Promise.all(ids.map((id) => this.#lock.run(id, () => follow(id))))
    this.#failedIds = behind
  }

  /**
   * Opens the given published ports on the host. For a port range, tries one port after another
   * until it finds one that no other program uses.
   */
  async #openFree(
    id: string,
    ports: readonly PublishedPort[],
    lastPorts: readonly number[],
  ): Promise<readonly PublishedPort[]> {
    const busy = new Set(this.#options.refusedPorts.keys())
    for (;;) {
      const chosen = this.#choose(id, ports, lastPorts, busy)
      for (const port of chosen) await this.checkPublishable(port)
      try {
        return await this.#open(id, chosen)
      } catch (error) {
        const taken = chosen.find((port, at) => (lastPorts[at] ?? 0) > 0 && isInUse(error, port))
        if (taken === undefined || busy.has(nameOf(taken))) throw error
        busy.add(nameOf(taken))
      }
    }
  }

  /**
   * Picks the lowest free host port from each requested range. `busy` lists ports that other
   * listeners use.
   */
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
      // An interrupted start of the task might already have picked and opened a port from this
      // range. Keep that choice, because an open port cannot be renumbered.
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
      taskId: id,
      backends,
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

  /** Throws if the node itself needs the port, or lacks its protocol. */
  async checkPublishable({
    protocol,
    publishedPort,
  }: Pick<PublishedPort, 'protocol' | 'publishedPort'>): Promise<void> {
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
 * Converts published ports, as reported by the keeper (the daemon's helper process), to the format
 * used in `engine/network`. All the ports share `backends`, the IP addresses that their traffic is
 * forwarded to.
 */
export function toPublished({ backends, ports }: TaskPorts): readonly PublishedPort[] {
  return ports.map((port) => ({ ...port, backends }))
}

function nameOf({ publishedPort, protocol }: PublishedPort): string {
  return `${publishedPort}/${protocol}`
}

function isInUse(error: unknown, port: PublishedPort): boolean {
  return isCode(error, 'already-exists') && error.message.startsWith(`port ${nameOf(port)} `)
}

function collides(left: PublishedPort, right: PublishedPort): boolean {
  if (left.publishedPort !== right.publishedPort || left.protocol !== right.protocol) return false
  if (left.openOn === undefined || right.openOn === undefined) return true
  return left.openOn.some((address) => right.openOn?.includes(address))
}
