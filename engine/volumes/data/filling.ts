/** Watches the volumes that grow with their data, so that the managers hear at once if one fills up. */
import { join } from 'node:path'
import { SECOND_MS } from '../../../lib/clock.ts'
import { isEqual } from '../../../lib/equal.ts'
import { CoalescedRuns } from '../../../lib/io/coalesced-runs.ts'
import type { VolumeHome } from '../../../proto/gen/volumes.ts'
import { isFilling, lacksInodes } from '../../../rules/data/growth.ts'
import { readInodes, readSpace } from '../commands.ts'

export class Filling {
  readonly #folderOf: (name: string) => string
  readonly #onChange: () => void
  readonly #looks = new CoalescedRuns(() => this.#look())
  #homes: readonly VolumeHome[] = []
  #filling: ReadonlyMap<string, number> = new Map()
  #timer: NodeJS.Timeout | undefined

  constructor(folderOf: (name: string) => string, onChange: () => void) {
    this.#folderOf = folderOf
    this.#onChange = onChange
  }

  setHomes(homes: readonly VolumeHome[]): void {
    this.#homes = homes.filter(({ growingBytes, isOpen }) => growingBytes > 0 && isOpen)
    if (this.#homes.length > 0)
      this.#timer ??= setInterval(() => void this.#looks.request(), SECOND_MS).unref()
  }

  /** Returns the volumes that are filling up, with their sizes. */
  list(): ReadonlyMap<string, number> {
    return this.#filling
  }

  close(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  async #look(): Promise<void> {
    const filling = new Map<string, number>()
    for (const home of this.#homes) {
      const { name, growingBytes } = home
      const isDue = await isDueToGrow(home, join(this.#folderOf(name), '_data')).catch(() => false)
      if (isDue) filling.set(name, growingBytes)
    }
    if (this.#homes.length === 0) this.close()
    if (isEqual(filling, this.#filling)) return
    this.#filling = filling
    this.#onChange()
  }
}

async function isDueToGrow(home: VolumeHome, path: string): Promise<boolean> {
  if (isFilling(home.growingBytes, (await readSpace(path)).freeBytes)) return true
  if (!home.watchesInodes) return false
  const { usedInodes, capacityInodes } = await readInodes(path)
  return lacksInodes(capacityInodes, capacityInodes - usedInodes)
}
