/** Stands in for the backup files of a TestBackend. It encrypts nothing, and reads no upload. */
import { Readable } from 'node:stream'
import type { Backend } from '../api/backend.ts'
import type { BackupCatalog, SwarmBackups } from '../api/backup/swarm-backups.ts'
import { SwarmError } from '../lib/errors.ts'

const FILE = Buffer.from('tsswarm backup\n')
const CATALOG: BackupCatalog = {
  version: '0.1.0',
  clusterVersion: 4,
  createdMs: 1_700_000_000_000,
  storeBytes: 0,
  images: [],
  missingImages: [],
  blobs: [],
}

export function newTestBackups(backend: Pick<Backend, 'read' | 'local'>): SwarmBackups {
  return {
    create: async () => {
      await backend.read('linearizable')
      const read = (): Readable => Readable.from([FILE])
      const halves = { readStart: read, readBlobs: () => Readable.from([]) }
      return { catalog: CATALOG, sizeBytes: FILE.length, file: read(), ...halves }
    },
    check: async () => ({
      catalog: CATALOG,
      clusterId: 'cluster1',
      counts: { secrets: 1, configs: 0, tokens: 0, certificates: 0 },
      forecast: {
        nodes: [{ name: 'alpha', fate: 'lost', text: 'is lost' }],
        volumes: [],
        services: [],
        tokens: [],
        warnings: [],
      },
      nodes: [{ id: 'old1', name: 'alpha', addrs: [] }],
    }),
    isAnswering: async () => false,
    restore: async () => {
      if (backend.local().state === 'inactive') return 'node9'
      throw new SwarmError('unavailable', 'This node is already part of a swarm.')
    },
  }
}
