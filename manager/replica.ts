/**
 * Replica holds this manager's copy of the replicated state. It keeps the copy up to date by
 * applying committed log entries in order, or by installing a snapshot from the leader.
 *
 * Replica also saves this manager's own snapshots. It does so incrementally, one step per main loop
 * iteration.
 */
import { assert } from '../lib/assert.ts'
import { decodeStoreEntry, emptyStoreEntry } from '../proto/gen/store.ts'
import type { CommittedEntry } from './consensus/consensus-interface.ts'
import type { ManagerOutput } from './manager-interface.ts'
import { restoreStore, SnapshotJob } from './snapshot-job.ts'
import { type Change, changeOf } from './store/change.ts'
import { Store } from './store/store.ts'
import type { View } from './store/view.ts'

type ToConsensus = Extract<ManagerOutput, { readonly kind: 'consensus' }>

export type Applied = {
  readonly changes: readonly Change[]
  /**
   * The log index where this manager's state differs from the leader's, or undefined if no
   * difference was found.
   */
  readonly differsAt: number | undefined
}

export class Replica {
  readonly store: Store = new Store()
  #snapshot: SnapshotJob | undefined

  view(): View {
    return this.store.view()
  }

  /**
   * Applies a log entry. Throws an error if an earlier entry is missing or if the data is damaged.
   */
  apply({ index, data }: CommittedEntry): Applied {
    const { index: last, timeMs } = this.store.view()
    assert(index === last + 1, 'no entry is left out', { index, last })
    const entry = data.length === 0 ? { ...emptyStoreEntry, timeMs } : decodeStoreEntry(data)
    const { events, check } = this.store.apply(index, entry)
    return {
      changes: events.map(changeOf),
      differsAt: check === 'different' ? (entry.digest?.index ?? 0) : undefined,
    }
  }

  install(index: number, bytes: Uint8Array): void {
    this.store.replaceBy(restoreStore(index, bytes))
    this.#snapshot = undefined
  }

  beginSnapshot(): void {
    this.#snapshot = new SnapshotJob(this.store)
  }

  /**
   * Encodes more of the snapshot, until the time budget for this main loop iteration is spent.
   * Returns the finished snapshot for the consensus thread to write to disk, or undefined if it is
   * not finished yet.
   */
  saveSnapshot(isOver: () => boolean): ToConsensus | undefined {
    const store = this.#snapshot?.run(isOver)
    if (this.#snapshot === undefined || store === undefined) return undefined
    const { index } = this.#snapshot
    this.#snapshot = undefined
    return { kind: 'consensus', input: { kind: 'snapshot', index, store } }
  }

  /**
   * Returns the cluster's log and snapshot settings for the consensus thread, or undefined if there
   * is no cluster object yet.
   */
  settings(): ToConsensus | undefined {
    const [cluster] = this.store.view().clusters.list()
    if (cluster?.spec === undefined) return undefined
    const { snapshotIntervalEntries, logEntriesForSlowFollowers, keepOldSnapshots } = cluster.spec
    return {
      kind: 'consensus',
      input: {
        kind: 'settings',
        snapshotEntries: snapshotIntervalEntries,
        keepEntries: logEntriesForSlowFollowers,
        keepOldSnapshots,
      },
    }
  }
}
