/**
 * Raises the kernel's limit on ARP entries for large networks. All namespaces share it, and its
 * default of 1,024 would keep a router from reaching more tasks than that.
 */
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { readText } from '../../lib/io/read-text.ts'
import type { Log } from '../../lib/log.ts'
import type { KeeperClient } from '../keeper/client/keeper-client.ts'

const SETTINGS = ['gc_thresh3', 'gc_thresh2'].map((name) => `net/ipv4/neigh/default/${name}`)
/** Several local tasks may each call all endpoints. */
const ENTRIES_PER_ENDPOINT = 4

export class NeighbourLimit {
  readonly #keeper: Pick<KeeperClient, 'writeSysctl'>
  readonly #log: Log
  #entries = 1_024

  constructor(keeper: Pick<KeeperClient, 'writeSysctl'>, log: Log) {
    this.#keeper = keeper
    this.#log = log
  }

  /** It never lowers a limit, and never throws. */
  async fit(tables: readonly NetworkTable[]): Promise<void> {
    const needed = ENTRIES_PER_ENDPOINT * tables.reduce((sum, each) => sum + each.endpoints.size, 0)
    if (needed <= this.#entries) return
    this.#entries = 2 * needed
    try {
      for (const path of SETTINGS)
        if (Number(readText(`/proc/sys/${path}`)) < this.#entries)
          await this.#keeper.writeSysctl(path, String(this.#entries))
    } catch (error) {
      this.#log.warn({ error }, 'could not raise the limit on ARP entries')
    }
  }
}
