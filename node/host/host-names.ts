/**
 * Sends service and task names to the DNS resolver, which runs in the daemon's helper process (the
 * keeper). The resolver is started when the first task needs it, and answers from the latest name
 * table it received. `engine/network/dns/name-table.ts` computes the table.
 */
import { planNames } from '../../engine/network/dns/name-table.ts'
import type { BridgeNetworks, DesiredNetworks } from '../../engine/runtime/runtime.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import type { KeeperClient } from '../keeper/client/keeper-client.ts'
import type { HostNetwork } from './host-network.ts'

export type HostNamesOptions = {
  readonly keeper: Pick<KeeperClient, 'openResolver' | 'setNames'>
  readonly network: Pick<HostNetwork, 'gateway' | 'listDnsClients' | 'redirectDns'>
}

export class HostNames {
  readonly #options: HostNamesOptions
  readonly #lock = new KeyedLock()
  #desired: DesiredNetworks | undefined
  #bridges: BridgeNetworks = { tables: [], nameServers: new Map() }
  /**
   * The DNS table that was last sent to the resolver, in serialised form. It is kept so that an
   * unchanged table is not sent again.
   */
  #lastSent = ''
  /** These inputs produced `#lastSent`. If they are unchanged, the slow computation is skipped. */
  #source: readonly unknown[] = []

  constructor(options: HostNamesOptions) {
    this.#options = options
  }

  /** Updates the DNS resolver's records for the services and tasks in the swarm's networks. */
  async setNetworks(told: DesiredNetworks): Promise<void> {
    this.#desired = told
    await this.reconcile()
  }

  /**
   * Updates the DNS names of containers on user-created local networks. Swarm networks are
   * unaffected.
   */
  async setBridges(bridges: BridgeNetworks): Promise<void> {
    this.#bridges = bridges
    await this.reconcile()
  }

  /**
   * Starts the DNS resolver for this node's tasks if necessary, and sends it the current DNS names.
   * The resolver runs in the keeper (the daemon's helper process).
   */
  reconcile(): Promise<void> {
    return this.#lock.run('', () => this.#reconcile())
  }

  async #reconcile(): Promise<void> {
    const { keeper, network } = this.#options
    const askers = network.listDnsClients()
    if (askers.length === 0 && this.#lastSent === '') return
    await network.redirectDns(await keeper.openResolver(network.gateway))
    // A newly started daemon does not know the swarm's networks until a manager sends them.
    // Meanwhile, leave the previous DNS records in the resolver, which runs in a helper process
    // that outlives the daemon.
    const tables = [...(this.#desired?.tables ?? []), ...this.#bridges.tables]
    const known = new Set(tables.map(({ network }) => network.id))
    const isKnown = askers.every(({ networkIds }) => networkIds.every((id) => known.has(id)))
    if (this.#desired === undefined && !isKnown) return
    const nameServers = new Map([
      ...(this.#desired?.nameServers ?? []),
      ...this.#bridges.nameServers,
    ])
    const tasks = askers.map(({ taskId, address, networkIds }) => ({
      id: taskId,
      address,
      networkIds,
      nameServers: nameServers.get(taskId) ?? [],
      links: this.#bridges.links?.get(taskId) ?? [],
    }))
    const source = [JSON.stringify(tasks), ...tables]
    if (
      source.length === this.#source.length &&
      source.every((each, at) => each === this.#source[at])
    )
      return
    const table = planNames(tables, tasks)
    const text = JSON.stringify(table)
    if (text !== this.#lastSent) await keeper.setNames(table)
    this.#lastSent = text
    this.#source = source
  }
}
