/**
 * Opens the swarm's ingress ports, which are published on every node. The daemon's helper process
 * reserves each port. Traffic normally passes through a network namespace that balances it across
 * all tasks. If tasks must see the client's address, traffic goes directly to local tasks
 * (`engine/network/ingress.ts`).
 *
 * A port stays closed on this node if another program is using it, or if its bind address is not on
 * this host. The failure is logged once, and every call to `reconcile` retries. The name of the
 * conflicting program is reported to the managers.
 */
import { isDeepStrictEqual } from 'node:util'
import { isIngressPortId } from '../../engine/network/ingress.ts'
import { OUTER_INTERFACES, type PublishedPort } from '../../engine/network/published.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import type { Log } from '../../lib/log.ts'
import type { ClosedPort } from '../../proto/gen/objects.ts'
import { CLOSED_PORTS_MAX } from '../../rules/node-reports.ts'
import type { KeeperClient } from '../keeper/client/keeper-client.ts'
import type { HostNetwork } from './host-network.ts'
import type { HostPorts } from './host-ports.ts'
import { describeClosedPorts, type FailedPort } from './port-users.ts'

export type IngressPortsOptions = {
  readonly keeper: Pick<KeeperClient, 'run'>
  readonly network: HostNetwork
  readonly ports: HostPorts
  readonly log: Log
}

export class IngressPorts {
  readonly #options: IngressPortsOptions
  readonly #lock = new KeyedLock()
  /** Ports that could not be opened on this node. Each of them is logged only once. */
  #missing: ReadonlySet<string> = new Set()
  #closed: readonly ClosedPort[] = []
  #onChange: () => void = () => undefined

  constructor(options: IngressPortsOptions) {
    this.#options = options
  }

  /** Up to 64 ports that should be open on this node but are not, sorted by number. */
  get closed(): readonly ClosedPort[] {
    return this.#closed
  }

  watch(onChange: () => void): void {
    this.#onChange = onChange
  }

  /**
   * Opens the ingress ports that services publish, and closes any other ingress ports. Does nothing
   * until this node has received its network configuration from a manager.
   */
  reconcile(): Promise<void> {
    return this.#lock.run('', () => this.#reconcile())
  }

  async #reconcile(): Promise<void> {
    const { network, ports } = this.#options
    const wanted = network.ingressPorts
    if (wanted === undefined) return
    const gone = [...network.published.keys()].filter(
      (id) => isIngressPortId(id) && !hasListenAddress(wanted.get(id)),
    )
    await Promise.all(gone.map((id) => ports.close(id)))
    const missing = new Set<string>()
    const failed: FailedPort[] = []
    const open = async (id: string, port: PublishedPort): Promise<void> => {
      const result = await this.#open(id, port)
      if (result === 'open') return
      missing.add(id)
      if (result !== 'elsewhere') failed.push({ port, error: result })
    }
    await Promise.all([...wanted].map(([id, port]) => open(id, port)))
    this.#missing = missing
    await this.#report(failed)
  }

  async #report(failed: readonly FailedPort[]): Promise<void> {
    const closed = await describeClosedPorts(
      this.#options.keeper,
      failed
        .toSorted((a, b) => a.port.publishedPort - b.port.publishedPort)
        .slice(0, CLOSED_PORTS_MAX),
    )
    if (isDeepStrictEqual(closed, this.#closed)) return
    this.#closed = closed
    this.#onChange()
  }

  /**
   * Opens the port. Returns `elsewhere` if the port is published on an address or interface that
   * this host does not have. Any other failure is returned as a SwarmError.
   */
  async #open(id: string, port: PublishedPort): Promise<'open' | 'elsewhere' | SwarmError> {
    const { network, ports, log } = this.#options
    const { publishedPort, protocol, hostAddress, hostInterface } = port
    const isNews = !this.#missing.has(id)
    if (!hasListenAddress(port)) {
      const facts = { port: publishedPort, protocol, on: hostAddress || hostInterface }
      if (isNews) log.info(facts, 'port not published on this node, which has no such address')
      return 'elsewhere'
    }
    // A program on a loopback address, such as systemd-resolved, leaves the other addresses free.
    const outer = {
      ...port,
      openOn: network.findOpenOn({ ...port, hostInterface: OUTER_INTERFACES }),
    }
    const mayNarrow = port.openOn === undefined && hasListenAddress(outer)
    const isOpenAs = (each: PublishedPort): boolean =>
      isDeepStrictEqual(network.published.get(id), [each])
    if (isOpenAs(port) || (mayNarrow && isOpenAs(outer))) return 'open'
    try {
      await ports.open(id, [port]).catch((error: unknown) => {
        if (!mayNarrow || !isCode(error, 'already-exists')) throw error
        return ports.open(id, [outer])
      })
      return 'open'
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
      if (isNews) log.warn({ port: publishedPort, error }, 'port not published on this node')
      return error
    }
  }
}

/** Whether the published port should be open on at least one address of this host. */
function hasListenAddress(port: PublishedPort | undefined): boolean {
  return port !== undefined && port.openOn?.length !== 0
}
