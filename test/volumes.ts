/**
 * An in-memory volume store for tests of the HTTP API and its clients. Tests decide which
 * containers use a volume. New volumes are validated by the production code.
 */

import { greetPlugin } from '../engine/plugins/client.ts'
import type { LocalVolumes } from '../engine/runtime/node-stores.ts'
import type { StoredData } from '../engine/runtime/volume-sharing.ts'
import { SwarmError } from '../lib/errors.ts'
import { checkVolume, driverOf, type Volume, type VolumeRequest } from '../rules/volume-options.ts'

export class TestVolumes implements LocalVolumes {
  readonly known: Map<string, Volume> = new Map()
  readonly marked: Set<string> = new Set()
  stored: readonly StoredData[] = []

  async listStored(): Promise<readonly StoredData[]> {
    return this.stored
  }

  async list(): Promise<readonly Volume[]> {
    return [...this.known.values()]
  }

  async get(name: string): Promise<Volume> {
    const volume = this.known.get(name)
    if (volume === undefined) throw new SwarmError('not-found', `get ${name}: no such volume`)
    return volume
  }

  async create(wanted: VolumeRequest): Promise<Volume> {
    const { name } = wanted
    checkVolume(wanted)
    if (driverOf(wanted.options) !== 'local')
      await greetPlugin({ type: 'Volume', name: driverOf(wanted.options) })
    const mountpoint = `/var/lib/tsswarm/volumes/named/${name}/_data`
    const volume = { ...wanted, mountpoint, createdMs: 1_700_000_000_000, taskIds: [] }
    if (!this.known.has(name)) this.known.set(name, volume)
    return this.get(name)
  }

  async remove(name: string): Promise<undefined> {
    const { taskIds } = await this.get(name)
    if (taskIds.length > 0)
      throw new SwarmError(
        'already-exists',
        `remove ${name}: volume is in use - [${taskIds.join(', ')}]`,
      )
    this.known.delete(name)
  }

  async refer(name: string, taskId: string): Promise<void> {
    const volume = await this.get(name)
    this.known.set(name, { ...volume, taskIds: [...volume.taskIds, taskId] })
  }

  async hadHome(name: string): Promise<boolean> {
    return this.marked.has(name)
  }

  async measure(name: string): Promise<number> {
    await this.get(name)
    return 4_096
  }
}
