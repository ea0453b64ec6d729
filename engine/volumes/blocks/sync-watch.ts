/**
 * Sees to it that the syncer runs and knows each mounted block file, also one that an earlier release
 * has mounted. It lists the volumes whose writes wait for longer than the bound.
 */
import { SECOND_MS } from '../../../lib/clock.ts'
import { isEqual } from '../../../lib/equal.ts'
import { toUnsyncedBound, UNSYNCED_MS } from '../../../rules/data/unsynced.ts'
import type { Commands } from '../commands.ts'
import type { BlockFile } from './block-file.ts'
import type { BlockFiles } from './block-files.ts'
import { BlockMount } from './block-mount.ts'

export type SyncWatchOptions = {
  readonly host: Commands
  readonly blocks: BlockFiles
  readonly onChange: () => void
}

const LOOK_MS = SECOND_MS

export class SyncWatch {
  readonly #options: SyncWatchOptions
  /** Since when the syncer has not answered. */
  #silentMs: number | undefined
  #late: ReadonlyMap<string, number> = new Map()
  #timer: NodeJS.Timeout | undefined
  #isClosed = false

  constructor(options: SyncWatchOptions) {
    this.#options = options
    this.wake()
  }

  /** The watch sleeps while the node has no block file. */
  wake(): void {
    if (!this.#isClosed) this.#timer ??= setTimeout(() => void this.#look(), 0).unref()
  }

  /** Returns the bound of each volume that exceeds the usual one. */
  listLate(): ReadonlyMap<string, number> {
    return this.#late
  }

  close(): void {
    this.#isClosed = true
    clearTimeout(this.#timer)
  }

  async #look(): Promise<void> {
    const { host, onChange } = this.#options
    const askedMs = performance.now()
    const files = await this.#listFiles().catch(() => undefined)
    const waits = await Promise.all(
      (files ?? []).map((file) => new BlockMount(host, file).keepSynced().catch(() => undefined)),
    )
    if (this.#isClosed) return
    this.#timer =
      files?.length === 0 ? undefined : setTimeout(() => void this.#look(), LOOK_MS).unref()
    this.#silentMs = waits.includes(undefined) ? (this.#silentMs ?? askedMs) : undefined
    const silenceMs = performance.now() - (this.#silentMs ?? askedMs)
    const late = new Map(
      (files ?? [])
        .map(({ name }, at) => [name, toUnsyncedBound(waits[at] ?? silenceMs)] as const)
        .filter(([, boundMs]) => boundMs > UNSYNCED_MS),
    )
    if (isEqual(late, this.#late)) return
    this.#late = late
    onChange()
  }

  async #listFiles(): Promise<readonly BlockFile[]> {
    const { blocks } = this.#options
    return (await Promise.all((await blocks.listNames()).map((name) => blocks.list(name)))).flat()
  }
}
