/**
 * The disk on which a simulated host keeps its volumes. For each name, one copy is in place, and
 * containers mount that one. All other copies lie aside. `jobs.ts` carries out the managers' orders.
 */
import type { History } from './writes.ts'

export type Copy = {
  readonly name: string
  /** The volume and the epoch with which the copy is marked, or '' and 0. */
  volumeId: string
  epoch: number
  readonly hasSnapshots: boolean
  history: History
  /** What is left after a power cut. */
  synced: History
}

export type Mark = { readonly volumeId: string; readonly epoch: number }

export class VolumeDisk {
  readonly #copies = new Set<Copy>()
  readonly #inPlace = new Map<string, Copy>()
  /** The snapshots of each volume by their names, keyed by the volume's id. */
  readonly #snapshots = new Map<string, Map<string, History>>()
  /** The ids of the volumes that have files in the staging area. */
  readonly staged: Set<string> = new Set()

  list(): readonly Copy[] {
    return [...this.#copies]
  }

  listNames(): readonly string[] {
    return [...this.#inPlace.keys()].sort()
  }

  find({ volumeId, epoch }: Mark): Copy | undefined {
    return this.list().find((copy) => copy.volumeId === volumeId && copy.epoch === epoch)
  }

  findInPlace(name: string): Copy | undefined {
    return this.#inPlace.get(name)
  }

  /** Adds a copy that lies aside. */
  add(made: Omit<Copy, 'synced'>): Copy {
    const copy = { ...made, synced: made.history }
    this.#copies.add(copy)
    return copy
  }

  /** The copy that was in place lies aside afterwards. */
  putInPlace(copy: Copy): Copy {
    this.#inPlace.set(copy.name, copy)
    return copy
  }

  setAside(copy: Copy): void {
    if (this.#inPlace.get(copy.name) === copy) this.#inPlace.delete(copy.name)
  }

  delete(copy: Copy): void {
    this.setAside(copy)
    this.#copies.delete(copy)
  }

  snapshotsOf(volumeId: string): Map<string, History> {
    const snapshots = this.#snapshots.get(volumeId) ?? new Map<string, History>()
    this.#snapshots.set(volumeId, snapshots)
    return snapshots
  }

  keepSnapshots(volumeId: string, names: readonly string[]): void {
    const snapshots = this.snapshotsOf(volumeId)
    for (const name of snapshots.keys()) if (!names.includes(name)) snapshots.delete(name)
  }
}
