/**
 * Measures the baselines of volumes (`rules/data/disk-shares.ts`). They are stored, because a restart
 * on a full disk must not give a scope a new share.
 */
import { readFile } from 'node:fs/promises'
import { replaceFile } from '../../../lib/io/safe-file.ts'
import { numberAt, objectAt, parseJson } from '../../../lib/json/json.ts'
import type { Folder } from './folders.ts'
import type { Meter } from './meter.ts'

export class Baselines {
  readonly #meters: readonly Meter[]
  readonly #path: string

  constructor(meters: readonly Meter[], path: string) {
    this.#meters = meters
    this.#path = path
  }

  /** Without its file, each volume counts from its next measurement. */
  async load(): Promise<void> {
    const json = parseJson(await readFile(this.#path, 'utf8').catch(() => '{}'))
    for (const { unit, shares } of this.#meters)
      for (const id of Object.keys(objectAt(json, unit)))
        shares.baselines.set(id, numberAt(json, unit, id))
  }

  /** Measures the volumes that have no baseline yet. */
  async add(volumes: readonly Folder[]): Promise<void> {
    const added = volumes.filter(({ id }) => this.#meters.some((m) => !m.shares.baselines.has(id)))
    for (const meter of this.#meters)
      for (const [id, amount] of await measure(meter, added))
        meter.shares.baselines.getOrInsert(id, amount)
    if (added.length > 0) this.#store()
  }

  /** Measures these volumes again, and forgets all others. That counts only while the disk has room. */
  async renew(volumes: readonly Folder[], hasRoom: () => boolean): Promise<void> {
    for (const meter of this.#meters) {
      const { baselines } = meter.shares
      const former = [...baselines.keys()]
      const measured = await measure(meter, volumes)
      if (!hasRoom() || former.length + measured.size === 0) return
      for (const id of former) baselines.delete(id)
      for (const [id, amount] of measured) baselines.set(id, amount)
    }
    this.#store()
  }

  #store(): void {
    const parts = this.#meters.map(({ unit, shares }) => [
      unit,
      Object.fromEntries(shares.baselines),
    ])
    replaceFile(this.#path, JSON.stringify(Object.fromEntries(parts)))
  }
}

async function measure(meter: Meter, volumes: readonly Folder[]): Promise<Map<string, number>> {
  const amounts = new Map<string, number>()
  for (const volume of volumes)
    if (!amounts.has(volume.id)) amounts.set(volume.id, await meter.measure(volume))
  return amounts
}
