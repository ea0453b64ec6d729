/**
 * Saves and restores snapshots of the store on the main thread. A snapshot is saved in small steps,
 * because a large store would otherwise block the thread for too long. Restoring a snapshot creates
 * a new store, which replaces the old one. `compaction.ts` decides when a snapshot is needed.
 */
import { joinBytes } from '../lib/bytes.ts'
import { emptyStoreEntry } from '../proto/gen/store.ts'
import { SnapshotReader, saveSnapshot } from './store/snapshot.ts'
import { Store } from './store/store.ts'

/**
 * Saves a snapshot of the store in small steps. The snapshot contains the state from the moment at
 * which this object was created.
 */
export class SnapshotJob {
  /** The log index of the saved state. */
  readonly index: number
  readonly #chunks: Iterator<Uint8Array>
  #saved: Uint8Array[] = []

  constructor(store: Store) {
    this.index = store.view().index
    this.#chunks = saveSnapshot(store)
  }

  /**
   * Saves more of the snapshot, until the time budget for this main loop iteration is spent.
   * Returns the whole snapshot once it is complete, and undefined until then.
   */
  run(isOver: () => boolean): Uint8Array | undefined {
    do {
      const next = this.#chunks.next()
      if (next.done === true) return joinBytes(this.#saved)
      this.#saved.push(next.value)
    } while (!isOver())
    return undefined
  }
}

/**
 * Returns a new store with the state of a snapshot. `index` is the log index of the snapshot. If
 * `bytes` is empty, the store contains no objects.
 */
export function restoreStore(index: number, bytes: Uint8Array): Store {
  const reader = new SnapshotReader()
  reader.feed(bytes)
  const store = bytes.length === 0 ? new Store() : reader.finish()
  const view = store.view()
  if (view.index < index) store.apply(index, { ...emptyStoreEntry, timeMs: view.timeMs })
  return store
}
