/**
 * Divides the last part of a node's disk among the tokens with a scope (docs/access.md). A scope may
 * take half of what others leave of it. A folder's **baseline** is its size before that part was
 * reached, and only its growth since then counts. `engine/containers/disk-shares` measures the folders.
 */

/** A folder that a scope's tasks write or need. Its amount is in bytes or in files. */
export type FolderUse = {
  /** Names the folder. It changes if a restore or a move puts another folder in its place. */
  readonly id: string
  /** Says in a message what the folder is, and how to remove it. */
  readonly description: string
  /** The name of the token. */
  readonly share: string
  readonly amount: number
  /** If this is true, the folder's whole size counts. Otherwise only its growth beyond its baseline does. */
  readonly isWhole: boolean
}

/** `free` leaves out what the file system reserves for root, so `used` can grow while it is 0. */
export type DiskRoom = Readonly<Record<'free' | 'used' | 'total', number>>

/** The disk is measured again when this part of the shared room has changed. */
const STEP_RATIO = 1 / 50
/** A folder counts as growing only if it has gained this part of a step since the last measurement. */
const WRITER_RATIO = 1 / 100

/** While the disk is nearly full, it may get this part of the shared room ahead of the measurement. */
const LEAD_RATIO = 1 / 10

export class DiskShares {
  /** The caller renews these while the disk has room, and keeps them through a restart. */
  readonly baselines: Map<string, number> = new Map()
  readonly #sharedMax: number
  /** This map holds each folder's growth beyond its baseline, as of the last measurement. */
  #taken: ReadonlyMap<string, FolderUse> = new Map()
  #measuredUse: number | undefined
  /** This is the highest use that was measured, or that caused a pause, since the disk is nearly full. */
  #knownUse: number | undefined

  /** A tenth of the disk is shared, but no more than `sharedMax`. */
  constructor(sharedMax: number) {
    this.#sharedMax = sharedMax
  }

  isShort(room: DiskRoom): boolean {
    return room.free < this.#getShared(room)
  }

  /** Returns whether a writer was stopped too late. One that is stopped in time leaves nearly half of the shared part. */
  isOverrun(room: DiskRoom): boolean {
    return room.free < this.#getShared(room) / 3
  }

  /** Returns how much can be written before the disk is nearly full. */
  measureLeeway(room: DiskRoom): number {
    return room.free - this.#getShared(room) / 2
  }

  /** Returns the most that a task may allocate in one call. That cannot fill a disk which has leeway. */
  getAllocationMax(room: DiskRoom): number {
    return Math.floor(this.#getShared(room) / 4)
  }

  /**
   * Returns whether the scopes must pause until the measurement has caught up. Only a new low counts,
   * so a program that writes and deletes a large file again and again causes one pause.
   */
  isOutrun(room: DiskRoom): boolean {
    const hasLeeway = this.measureLeeway(room) >= 0
    const isAhead = room.used > (this.#knownUse ?? room.used) + this.#getShared(room) * LEAD_RATIO
    if (hasLeeway || isAhead || this.#knownUse === undefined) this.#knownUse = room.used
    return isAhead && !hasLeeway
  }

  /** Returns whether the folders should be measured. With enough room, it forgets what they took. */
  observe(room: DiskRoom): boolean {
    if (this.isShort(room)) {
      const change = Math.abs(room.used - (this.#measuredUse ?? Number.POSITIVE_INFINITY))
      const isDue = change >= this.#getShared(room) * STEP_RATIO
      if (isDue) this.#measuredUse = room.used
      return isDue
    }
    this.#taken = new Map()
    this.#measuredUse = undefined
    return false
  }

  /** Takes a measurement. Returns the ids of the folders that still grow beyond their scope's share. */
  record(room: DiskRoom, uses: readonly FolderUse[]): ReadonlySet<string> {
    const least = this.#getShared(room) * STEP_RATIO * WRITER_RATIO
    const taken = uses.map((use) => {
      const baseline = use.isWhole ? 0 : this.baselines.getOrInsert(use.id, use.amount)
      return { ...use, amount: Math.max(0, use.amount - baseline) }
    })
    const grown = taken.filter(
      ({ id, amount }) => amount - (this.#taken.get(id)?.amount ?? 0) >= least,
    )
    this.#taken = new Map(taken.map((use) => [use.id, use]))
    this.#knownUse = Math.max(this.#knownUse ?? 0, this.#measuredUse ?? 0)
    const exceeded = this.listExceeded(room)
    return new Set(grown.filter(({ share }) => exceeded.has(share)).map(({ id }) => id))
  }

  /** Returns the scopes that have taken more than is free, each with the amount that it has taken. */
  listExceeded(room: DiskRoom): ReadonlyMap<string, number> {
    const taken = new Map<string, number>()
    for (const { share, amount } of this.#taken.values())
      taken.set(share, (taken.get(share) ?? 0) + amount)
    // When somebody else fills the disk, a scope that has written little must go on running.
    const allowed = Math.max(room.free, this.#getShared(room) / 4)
    const isNearlyFull = this.measureLeeway(room) < 0
    return new Map([...taken].filter(([, amount]) => isNearlyFull && amount > allowed))
  }

  /** Returns the folder that has taken most of a scope's share. */
  findLargest(share: string): FolderUse | undefined {
    const own = [...this.#taken.values()].filter((use) => use.share === share)
    return own.sort((left, right) => right.amount - left.amount)[0]
  }

  #getShared({ total }: DiskRoom): number {
    return Math.min(total / 10, this.#sharedMax)
  }
}
