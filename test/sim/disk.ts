/**
 * A simulated disk that keeps files in memory and behaves like faulty hardware. All randomness
 * comes from the seed.
 * - A crash can undo unsynced writes, entirely or sector by sector, and can lose new directory
 *   entries.
 * - Reads, writes and syncs fail on demand or at a given rate.
 * - Bits can flip, and a directory can be reset to an older copy.
 * - As with Linux's page cache, data from a failed sync is lost in the next crash, even if a later
 *   sync succeeds.
 */
import { assert, defined } from '../../lib/assert.ts'
import { type Disk, type DiskErrorKind, newDiskError } from '../../lib/disk.ts'
import type { SeededRandom } from '../../lib/random.ts'

const SECTOR_BYTES = 512
const ZERO_SECTOR = new Uint8Array(SECTOR_BYTES)

export type DiskOperation = Exclude<keyof Disk, number | symbol>

export type DiskFault = {
  readonly operation: DiskOperation
  readonly kind: Extract<DiskErrorKind, 'enospc' | 'eio'>
  /** Restricts the fault to paths that contain this text. */
  readonly path?: string
  /** How many calls with this `operation` and `path` succeed before one fails. The default is 0. */
  readonly skip?: number
}

export type SimDiskOptions = {
  readonly random: SeededRandom
  /** The maximum total size of all files. The default is unlimited. */
  readonly capacityBytes?: number
  /** Called before each operation that modifies the disk, even if the operation then fails. */
  readonly observe?: (operation: DiskOperation, path: string, bytes?: Uint8Array) => void
}

/** How much unsynced data survives a crash: none, a random part, or all of it. */
export type CrashKeep = 'none' | 'some' | 'all'

/**
 * Thrown when the simulated process dies during a disk operation. The disk then rejects all
 * operations until the test calls `crash` or `kill`, which prepare the disk for the next process.
 */
export class SimulatedCrash extends Error {
  override readonly name = 'SimulatedCrash'
}

/** A file, or a directory if `bytes` is undefined. */
class Inode {
  bytes: Uint8Array | undefined
  sizeBytes = 0
  /** The file's length at the last sync. */
  syncedSizeBytes = 0
  /** The old contents of each sector written since the last sync. A crash may restore them. */
  readonly dirty = new Map<number, Uint8Array>()
  /**
   * The old contents of each sector whose sync failed. The new data never reached the disk, so the
   * sector reverts to these contents in a simulated crash.
   */
  readonly lost = new Map<number, Uint8Array>()

  constructor(bytes: Uint8Array | undefined) {
    this.bytes = bytes
  }
}

/** An unsynced change to directory entries, such as a rename. */
type NameChange = {
  readonly directory: string
  /** Maps each changed path to its new file, or to undefined if the path was removed. */
  readonly names: ReadonlyMap<string, Inode | undefined>
}

export type DirectoryCopy = ReadonlyMap<string, Uint8Array>

export class SimDisk implements Disk {
  readonly #random: SeededRandom
  readonly #observe: NonNullable<SimDiskOptions['observe']>
  /**
   * Whether disk operations are reported to the `observe` callback. It is false while an injected
   * fault modifies the disk, because the host did not issue those operations.
   */
  #isObserved = true
  capacityBytes: number
  #names = new Map<string, Inode>()
  /** The directory entries that are guaranteed to be on disk. Unsynced changes are not included. */
  #syncedNames = new Map<string, Inode>()
  /** Unsynced changes to directory entries, oldest first. */
  #changes: NameChange[] = []
  #faults: (DiskFault & { skip: number })[] = []
  #rates: Partial<Record<DiskOperation, number>> = {}
  /**
   * How many more mutating disk operations the simulated process survives. Infinite if no crash is
   * planned.
   */
  #operationsLeft = Number.POSITIVE_INFINITY
  #isDead = false

  constructor(options: SimDiskOptions) {
    this.#random = options.random
    this.#observe = options.observe ?? (() => undefined)
    this.capacityBytes = options.capacityBytes ?? Number.POSITIVE_INFINITY
  }

  /**
   * Whether the simulated process that uses this disk died during a disk operation and has not been
   * restarted.
   */
  get isDead(): boolean {
    return this.#isDead
  }

  list(directory: string): readonly string[] {
    this.#begin('list', directory)
    if (directory !== '' && this.#names.get(directory)?.bytes !== undefined) {
      throw newDiskError('eio', 'list', directory)
    }
    if (directory !== '') this.#find('list', directory)
    const paths = [...this.#names.keys()].filter((path) => parentOf(path) === directory)
    return paths.map((path) => path.slice(directory === '' ? 0 : directory.length + 1)).sort()
  }

  size(path: string): number {
    this.#begin('size', path)
    return this.#find('read', path).sizeBytes
  }

  read(path: string, offset: number, length: number): Uint8Array {
    this.#begin('read', path)
    const inode = this.#find('read', path)
    return contentOf(inode).slice(offset, Math.min(offset + length, inode.sizeBytes))
  }

  create(path: string, sizeBytes: number): void {
    this.#change('create', path, () => {
      if (this.#names.has(path)) throw newDiskError('exists', 'create', path)
      this.#checkParent('create', path)
      this.#reserve('create', path, sizeBytes)
      const inode = new Inode(new Uint8Array(0))
      this.#rename(path, new Map([[path, inode]]))
      overwrite(inode, 0, new Uint8Array(sizeBytes))
    })
  }

  write(path: string, offset: number, bytes: Uint8Array): void {
    const inode = this.#find('write', path)
    const act = (): void => {
      this.#reserve('write', path, offset + bytes.length - inode.sizeBytes)
      overwrite(inode, offset, bytes)
    }
    try {
      this.#change('write', path, act, bytes)
    } catch (error) {
      // A failed write may still have written part of the data.
      const sectors = this.#random.integer(Math.ceil(bytes.length / SECTOR_BYTES) + 1)
      const length = Math.min(sectors * SECTOR_BYTES, inode.sizeBytes - offset, bytes.length)
      if (!this.#isDead && length > 0) overwrite(inode, offset, bytes.subarray(0, length))
      throw error
    }
  }

  truncate(path: string, sizeBytes: number): void {
    this.#change('truncate', path, () => {
      const inode = this.#find('truncate', path)
      assert(sizeBytes <= inode.sizeBytes, 'a file is not made longer by cutting it', { sizeBytes })
      contentOf(inode).fill(0, sizeBytes, inode.sizeBytes)
      inode.sizeBytes = sizeBytes
      settle(inode)
    })
  }

  sync(path: string): void {
    const inode = this.#find('sync', path)
    try {
      this.#change('sync', path, () => settle(inode))
    } catch (error) {
      if (this.#isDead) throw error
      // As in Linux's page cache, a failed sync marks all dirty sectors as clean, even those that
      // never reached the disk.
      for (const [sector, old] of inode.dirty) {
        if (this.#random.integer(2) === 0) inode.lost.set(sector, old)
      }
      inode.dirty.clear()
      throw error
    }
  }

  makeDirectory(path: string): void {
    this.#change('makeDirectory', path, () => {
      this.#checkParent('make directory', path)
      if (!this.#names.has(path)) this.#rename(path, new Map([[path, new Inode(undefined)]]))
    })
  }

  rename(from: string, to: string): void {
    assert(parentOf(from) === parentOf(to), 'a file stays in its directory', { from, to })
    this.#change('rename', from, () => {
      const inode = this.#find('rename', from)
      this.#rename(
        to,
        new Map([
          [from, undefined],
          [to, inode],
        ]),
      )
    })
  }

  remove(path: string): void {
    this.#change('remove', path, () => {
      this.#find('remove', path)
      this.#rename(path, new Map([[path, undefined]]))
    })
  }

  syncDirectory(directory: string): void {
    this.#change('syncDirectory', directory, () => {
      if (directory !== '') this.#find('sync directory', directory)
      const isDone = (change: NameChange): boolean => change.directory === directory
      for (const change of this.#changes.filter(isDone)) applyNames(this.#syncedNames, change.names)
      this.#changes = this.#changes.filter((change) => !isDone(change))
    })
  }

  /**
   * Makes one disk operation of the kind `fault.operation` fail. The first `fault.skip` such
   * operations still succeed.
   */
  inject(fault: DiskFault): void {
    this.#faults.push({ skip: 0, ...fault })
  }

  /**
   * Sets the probability (between 0 and 1) that each kind of operation fails with EIO. Operations
   * without a rate never fail.
   */
  setFaultRates(rates: Partial<Record<DiskOperation, number>>): void {
    this.#rates = rates
  }

  /**
   * Makes the disk report that it is full. It stays full until `heal` is called or `capacityBytes`
   * is raised.
   */
  fill(): void {
    let used = 0
    for (const inode of new Set(this.#names.values())) used += inode.sizeBytes
    this.capacityBytes = used
  }

  /** Clears all injected faults, including random ones, and lifts the capacity limit. */
  heal(): void {
    this.#faults = []
    this.#rates = {}
    this.capacityBytes = Number.POSITIVE_INFINITY
  }

  /**
   * Lets `count` more mutating operations succeed, then kills the process during the next one,
   * either before or after it takes effect.
   */
  dieAfter(count: number): void {
    this.#operationsLeft = count
  }

  /**
   * Simulates a power failure. `keep` decides how much unsynced data survives. Returns whether
   * anything was lost.
   */
  crash(keep: CrashKeep): boolean {
    // Directory changes (creating, renaming and removing files) can reach the disk in any order.
    // Only changes that involve the same path stay in order.
    const lostNames = new Set<string>()
    for (const { names } of this.#changes) {
      const follows = [...names.keys()].some((path) => lostNames.has(path))
      if (!follows && this.#isKept(keep)) applyNames(this.#syncedNames, names)
      else for (const path of names.keys()) lostNames.add(path)
    }
    let isLost = lostNames.size > 0
    const names = [...this.#syncedNames].filter(([path]) => this.#hasParents(path))
    this.#names = new Map(names)
    this.#syncedNames = new Map(names)
    this.#changes = []
    for (const inode of new Set(this.#names.values())) if (this.#forget(inode, keep)) isLost = true
    this.#operationsLeft = Number.POSITIVE_INFINITY
    this.#isDead = false
    return isLost
  }

  /**
   * Simulates a process kill. The machine stays up, so everything that was written remains
   * readable.
   */
  kill(): void {
    this.#operationsLeft = Number.POSITIVE_INFINITY
    this.#isDead = false
  }

  /** Silently flips a bit on the disk. */
  flipBit(path: string, bit: number): void {
    const bytes = contentOf(this.#find('flip', path))
    const at = Math.floor(bit / 8)
    bytes[at] = defined(bytes[at], 'a bit of the file') ^ (1 << (bit % 8))
  }

  /** Silently overwrites bytes on the disk. */
  corrupt(path: string, offset: number, bytes: Uint8Array): void {
    contentOf(this.#find('corrupt', path)).set(bytes, offset)
  }

  /** Silently truncates a file to simulate damage. */
  cutOff(path: string, sizeBytes: number): void {
    const inode = this.#find('cut off', path)
    inode.sizeBytes = sizeBytes
    settle(inode)
  }

  snapshotDirectory(directory: string): DirectoryCopy {
    const paths = this.list(directory).map((name) => `${directory}/${name}`)
    const files = paths.filter((path) => this.#names.get(path)?.bytes !== undefined)
    return new Map(files.map((path) => [path, this.read(path, 0, this.size(path))]))
  }

  /** Durably replaces the directory's contents with the given files. */
  restore(directory: string, copy: DirectoryCopy): void {
    this.#isObserved = false
    try {
      for (const path of this.snapshotDirectory(directory).keys()) this.remove(path)
      for (const [path, bytes] of copy) {
        this.create(path, 0)
        this.write(path, 0, bytes)
        this.sync(path)
      }
      this.syncDirectory(directory)
    } finally {
      this.#isObserved = true
    }
  }

  /**
   * Runs an operation that changes the simulated disk. The operation can fail, and the simulated
   * process can die before or after it.
   */
  #change(operation: DiskOperation, path: string, act: () => void, bytes?: Uint8Array): void {
    const isLast = this.#operationsLeft <= 0
    this.#operationsLeft -= 1
    if (this.#isObserved) this.#observe(operation, path, bytes)
    if (isLast && this.#random.integer(2) === 0) this.#die(operation, path)
    this.#begin(operation, path)
    act()
    if (isLast) this.#die(operation, path)
  }

  #die(operation: DiskOperation, path: string): never {
    this.#isDead = true
    throw new SimulatedCrash(`died in ${operation} "${path}"`)
  }

  #begin(operation: DiskOperation, path: string): void {
    if (this.#isDead) throw new SimulatedCrash(`dead, but asked to ${operation} "${path}"`)
    const matches = (fault: DiskFault): boolean =>
      fault.operation === operation && path.includes(fault.path ?? '')
    for (const fault of this.#faults.filter(matches)) {
      fault.skip -= 1
      if (fault.skip >= 0) continue
      this.#faults = this.#faults.filter((other) => other !== fault)
      throw newDiskError(fault.kind, operation, path)
    }
    const rate = this.#rates[operation] ?? 0
    if (rate > 0 && this.#random.fraction() < rate) throw newDiskError('eio', operation, path)
  }

  #find(operation: string, path: string): Inode {
    const inode = this.#names.get(path)
    if (inode === undefined) throw newDiskError('not-found', operation, path)
    return inode
  }

  #checkParent(operation: string, path: string): void {
    const parent = parentOf(path)
    if (parent !== '') this.#find(operation, parent)
  }

  #hasParents(path: string): boolean {
    const parent = parentOf(path)
    return parent === '' || (this.#syncedNames.has(parent) && this.#hasParents(parent))
  }

  #reserve(operation: string, path: string, moreBytes: number): void {
    if (moreBytes <= 0) return
    let used = 0
    for (const inode of new Set(this.#names.values())) used += inode.sizeBytes
    if (used + moreBytes > this.capacityBytes) throw newDiskError('enospc', operation, path)
  }

  #rename(path: string, names: ReadonlyMap<string, Inode | undefined>): void {
    applyNames(this.#names, names)
    this.#changes.push({ directory: parentOf(path), names })
  }

  #isKept(keep: CrashKeep): boolean {
    return keep === 'all' || (keep === 'some' && this.#random.integer(2) === 0)
  }

  /** Rolls back unsynced writes. Returns whether any data was lost. */
  #forget(inode: Inode, keep: CrashKeep): boolean {
    if (inode.bytes === undefined) return false
    let isLost = inode.lost.size > 0
    for (const [sector, old] of inode.dirty) {
      if (this.#isKept(keep)) continue
      inode.bytes.set(old, sector * SECTOR_BYTES)
      isLost = true
    }
    for (const [sector, old] of inode.lost) inode.bytes.set(old, sector * SECTOR_BYTES)
    if (!this.#isKept(keep)) inode.sizeBytes = inode.syncedSizeBytes
    inode.bytes.fill(0, inode.sizeBytes)
    inode.lost.clear()
    settle(inode)
    return isLost
  }
}

function parentOf(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/')))
}

function contentOf(inode: Inode): Uint8Array {
  return defined(inode.bytes, 'a file, not a directory')
}

function applyNames(
  names: Map<string, Inode>,
  changed: ReadonlyMap<string, Inode | undefined>,
): void {
  for (const [path, inode] of changed) {
    if (inode === undefined) names.delete(path)
    else names.set(path, inode)
  }
}

/**
 * Writes to the file. Keeps each changed sector's old contents, so a simulated crash can undo the
 * write.
 */
function overwrite(inode: Inode, offset: number, bytes: Uint8Array): void {
  const end = offset + bytes.length
  const capacity = Math.ceil(end / SECTOR_BYTES) * SECTOR_BYTES
  let content = contentOf(inode)
  if (content.length < capacity) {
    const larger = new Uint8Array(Math.max(capacity, content.length * 2))
    larger.set(content)
    content = larger
    inode.bytes = larger
  }
  for (let at = offset - (offset % SECTOR_BYTES); at < end; at += SECTOR_BYTES) {
    const sector = at / SECTOR_BYTES
    if (inode.dirty.has(sector)) continue
    const isNew = at >= inode.sizeBytes
    const old =
      inode.lost.get(sector) ?? (isNew ? ZERO_SECTOR : content.slice(at, at + SECTOR_BYTES))
    inode.dirty.set(sector, old)
    inode.lost.delete(sector)
  }
  content.set(bytes, offset)
  inode.sizeBytes = Math.max(inode.sizeBytes, end)
}

/** Marks the file's contents as durable, except for sectors lost in a failed sync. */
function settle(inode: Inode): void {
  inode.dirty.clear()
  inode.syncedSizeBytes = inode.sizeBytes
}
