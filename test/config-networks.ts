/** Keeps a node's config-only networks in memory, for tests of the HTTP API and its clients. */

import type { LocalNetworks } from '../api/backend.ts'
import type { ConfigNetwork, ConfigNetworkSpec } from '../engine/network/config-network.ts'
import { SwarmError } from '../lib/errors.ts'

export class TestConfigNetworks implements LocalNetworks {
  readonly known: Map<string, ConfigNetwork> = new Map()

  list(): readonly ConfigNetwork[] {
    return [...this.known.values()]
  }

  create(wanted: ConfigNetworkSpec): ConfigNetwork {
    const id = String(this.known.size + 1).padStart(64, 'c')
    const network = { ...wanted, id, createdMs: 1_700_000_000_000 }
    this.known.set(id, network)
    return network
  }

  remove(id: string): void {
    if (!this.known.delete(id)) throw new SwarmError('not-found', `network ${id} not found`)
  }
}
