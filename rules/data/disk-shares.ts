/**
 * Divides the last part of a node's disk among the tokens with a scope (docs/access.md). A scope may
 * take half of what others leave of it. Nothing is measured while more than this part is free.
 * `engine/containers/disk-guard.ts` measures the folders, and stops the tasks.
 */

/** A folder that a scope's tasks write or need. Its amount is in bytes or in files. */
export type FolderUse = {
  readonly folder: string
  /** The name of the token. */
  readonly share: string
  readonly amount: number
  /** Whether all of it counts. Otherwise only its growth since the first measurement does. */
  readonly isWhole: boolean
}

/** `free` leaves out what the file system reserves for root, so `used` can grow while it is 0. */
export type DiskRoom = Readonly<Record<'free' | 'used' | 'total', number>>

/** The disk is measured again when this part of the shared room has changed. */
const STEP_RATIO = 1 / 50
/** A folder that has grown by less than this part of a step has not caused it. */
const WRITER_RATIO = 1 / 100

export class DiskShares {
  readonly #sharedMax: number
  readonly #folders = new Map<string, FolderUse & { readonly first: number }>()
  #measuredUse: number | undefined

  /** A tenth of the disk is shared, but no more than `sharedMax`. */
  constructor(sharedMax: number) {
    this.#sharedMax = sharedMax
  }

  isShort(room: DiskRoom): boolean {
    return room.free < this.#getShared(room)
  }

  /** Returns whether the folders should be measured. With enough room, it forgets what they took. */
  observe(room: DiskRoom): boolean {
    if (this.isShort(room)) {
      const change = Math.abs(room.used - (this.#measuredUse ?? Number.POSITIVE_INFINITY))
      return change >= this.#getShared(room) * STEP_RATIO
    }
    this.#folders.clear()
    this.#measuredUse = undefined
    return false
  }

  /** A volume still counts when its tasks are gone, so the caller measures these folders again. */
  listFolders(): readonly FolderUse[] {
    return [...this.#folders.values()]
  }

  /** Takes a measurement. Returns the folders that still grow, although their scope has no share left. */
  record(room: DiskRoom, uses: readonly FolderUse[]): ReadonlySet<string> {
    const before = new Map(this.#folders)
    const least = this.#getShared(room) * STEP_RATIO * WRITER_RATIO
    const grown: FolderUse[] = []
    this.#folders.clear()
    this.#measuredUse = room.used
    for (const use of uses) {
      const known = before.get(use.folder)
      const first = use.isWhole ? 0 : (known?.first ?? use.amount)
      this.#folders.set(use.folder, { ...use, first })
      if (use.amount - (known?.amount ?? first) >= least) grown.push(use)
    }
    const exceeded = this.listExceeded(room)
    return new Set(grown.filter(({ share }) => exceeded.has(share)).map(({ folder }) => folder))
  }

  /** Returns the scopes that have taken more than is free, each with the amount that it has taken. */
  listExceeded(room: DiskRoom): ReadonlyMap<string, number> {
    const taken = new Map<string, number>()
    for (const { share, amount, first } of this.#folders.values())
      taken.set(share, (taken.get(share) ?? 0) + Math.max(0, amount - first))
    // When somebody else fills the disk, a scope that has written little must go on running.
    const allowed = Math.max(room.free, this.#getShared(room) / 4)
    const isNearlyFull = room.free < this.#getShared(room) / 2
    return new Map([...taken].filter(([, amount]) => isNearlyFull && amount > allowed))
  }

  #getShared({ total }: DiskRoom): number {
    return Math.min(total / 10, this.#sharedMax)
  }
}
