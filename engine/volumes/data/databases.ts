/**
 * Knows which volumes hold a database (`database-files.ts`). A server creates its files soon after
 * its start, so a volume is searched every second then, and less and less often afterwards.
 */
import { MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import { CoalescedRuns } from '../../../lib/io/coalesced-runs.ts'
import { raceTimeout } from '../../../lib/io/timeout.ts'
import { searchDatabase } from './database-files.ts'

type Searched = { readonly database: string; readonly dueMs: number }

/** For so long after a container's start, a timer searches. Later, only descriptions do. */
const EAGER_MS = 2 * MINUTE_MS
const PAUSE_PER_FOLDER_MS = 10 * SECOND_MS
/** The pause between two searches is at most this part of the time since the start. */
const PAUSE_RATIO = 0.1

export class Databases {
  readonly #onChange: () => void
  readonly #searched = new Map<string, Searched>()
  readonly #usedMs = new Map<string, number>()
  readonly #searches = new CoalescedRuns(() => this.#searchDue())
  #paths: ReadonlyMap<string, string> = new Map()
  #timer: NodeJS.Timeout | undefined

  constructor(onChange: () => void) {
    this.#onChange = onChange
  }

  /** Takes the paths of the volumes' files, by name. A slow search goes on in the background. */
  async update(paths: ReadonlyMap<string, string>): Promise<void> {
    this.#paths = paths
    for (const name of this.#searched.keys()) if (!paths.has(name)) this.#searched.delete(name)
    await raceTimeout(this.#searches.request(), SECOND_MS)
  }

  get(name: string): string {
    return this.#searched.get(name)?.database ?? ''
  }

  /** Says that the volume's files are about to change. */
  expectChange(name: string): void {
    this.#usedMs.set(name, performance.now())
    this.#searched.set(name, { database: this.get(name), dueMs: 0 })
    this.#timer ??= setInterval(() => void this.#searches.request(), SECOND_MS).unref()
  }

  close(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  async #searchDue(): Promise<void> {
    for (const [name, path] of this.#paths) {
      if ((this.#searched.get(name)?.dueMs ?? 0) > performance.now()) continue
      const known = this.get(name)
      const { database = known, folders = 1 } =
        (await searchDatabase(path).catch(() => undefined)) ?? {}
      const nowMs = performance.now()
      const ageMs = nowMs - (this.#usedMs.get(name) ?? Number.NEGATIVE_INFINITY)
      const dueMs = nowMs + Math.min(ageMs * PAUSE_RATIO, folders * PAUSE_PER_FOLDER_MS)
      this.#searched.set(name, { database, dueMs })
      if (database !== known) this.#onChange()
    }
    for (const [name, usedMs] of this.#usedMs)
      if (performance.now() - usedMs > EAGER_MS) this.#usedMs.delete(name)
    if (this.#usedMs.size === 0) this.close()
  }
}
