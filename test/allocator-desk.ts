/** Runs the allocator on a store, without the other control loops. */
import { newSeededRandom } from '../lib/random.ts'
import { newAllocator } from '../manager/allocator/allocator.ts'
import { type Change, changedId } from '../manager/store/change.ts'
import type { Changed, Reconcile, WatchedTableName } from '../manager/store/round.ts'
import type { Store } from '../manager/store/store.ts'
import type { View } from '../manager/store/view.ts'
import { applyTo } from './build.ts'
import { changedTasks, WALL_MS } from './orchestration.ts'

/**
 * Simulates a leader's allocator and the replicated state. The allocator sees every state change,
 * including its own.
 */
export class Desk {
  readonly store: Store
  nowMs = 5_000
  #reconcile: Reconcile = newAllocator()
  #changed: Changed = { ...changedTasks([]), all: true }

  constructor(store: Store) {
    this.store = store
  }

  get view(): View {
    return this.store.view()
  }

  apply(changes: readonly Change[]): void {
    applyTo(this.store, changes)
    const ids = (table: WatchedTableName): ReadonlySet<string> =>
      new Set([
        ...this.#changed.ids[table],
        ...changes.filter((change) => change.table === table).map(changedId),
      ])
    const { all } = this.#changed
    const of = { clusters: ids('clusters'), nodes: ids('nodes'), services: ids('services') }
    const more = { tasks: ids('tasks'), secrets: ids('secrets'), configs: ids('configs') }
    this.#changed = {
      all,
      ids: {
        ...of,
        ...more,
        networks: ids('networks'),
        stacks: ids('stacks'),
        volumes: ids('volumes'),
      },
    }
  }

  /** Runs the allocator until it has nothing left to change, and returns the number of changes. */
  settle(): number {
    let count = 0
    for (let round = 0; round < 100; round++) {
      const changed = this.#changed
      this.#changed = changedTasks([])
      const random = newSeededRandom(round)
      const { changes, nextMs } = this.#reconcile({
        view: this.view,
        now: this.nowMs,
        wallMs: WALL_MS,
        random,
        changed,
      })
      const isAtRest = nextMs === undefined || nextMs > this.nowMs
      if (changes.length === 0 && isAtRest) return count
      count += changes.length
      if (changes.length > 0) this.apply(changes)
    }
    throw new Error('the allocator comes to no end')
  }

  /**
   * Simulates an election: replaces the allocator with a new one that knows only the replicated
   * state.
   */
  elect(): void {
    this.#reconcile = newAllocator()
    this.#changed = { ...changedTasks([]), all: true }
  }
}
