/**
 * A pool is a place on btrfs for the copies and snapshots of one volume that share their data. It
 * is a subvolume if the node's disk has btrfs, and otherwise a file system in a preallocated loop file.
 * Data that shares nothing with a pool gets a new one, so that it cannot fill the old one.
 */

import { randomBytes } from 'node:crypto'
import {
  mkdir,
  readFile,
  readlink,
  rename,
  rm,
  rmdir,
  stat,
  statfs,
  writeFile,
} from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { MIB } from '../../../lib/amount.ts'
import { HOUR_MS } from '../../../lib/clock.ts'
import { isCode, messageOf, SwarmError } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import type { Log } from '../../../lib/log.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import { makeRoom } from '../../runtime/expendable-files.ts'
import {
  type Commands,
  eraseFolder,
  listEntries,
  newFailure,
  readSpace,
  requireRoom,
  runCommand,
  syncFileSystem,
  syncFolders,
  toTakenBytes,
} from '../commands.ts'

export type Pool = {
  /** The name of the volume. */
  readonly name: string
  readonly folder: string
  /** The folder on btrfs. It has the subfolders `data` and `snapshots`. */
  readonly root: string
  /** The loop file, if the pool has one. */
  readonly image: string | undefined
}

export type Subvolume = { readonly pool: Pool; readonly path: string }

const BTRFS_MAGIC = 0x9123683e
/**
 * Runs a program that sees an empty table of mounts. `mkfs.btrfs` looks at the file behind each loop
 * device, and would fail on a mirrored volume whose storage daemon is dead.
 */
export const WITHOUT_MOUNTS: readonly string[] = [
  ...['unshare', '--mount', 'sh', '-c'],
  'mount -n -t tmpfs none /proc && mkdir /proc/self && : >/proc/self/mounts && exec "$0" "$@"',
]
/** A discard would punch holes into the file, and a later write could then find the disk full. */
const MOUNT_OPTIONS = 'loop,noatime,nodiscard'
/** The top folder of every subvolume has this inode. */
const SUBVOLUME_INODE = 256
/** A loop file is larger than its volume by a reserve for snapshots. This note has its size. */
const RESERVE_NOTE = 'reserve'
/** Says that the loop file has released its empty space. It has a text once that has ended. */
const SHRUNK_NOTE = 'shrunk'
const RESERVE_BYTES_MAX = 1_024 * MIB
/** In a small file system, data could take all the room that metadata needs, unless they share it. */
const MIXED_BYTES_MAX = 1_024 * MIB

export class Pools {
  readonly #host: Commands
  readonly #directory: string
  readonly #log: Log
  readonly #lock = new KeyedLock()
  /** The folders of new pools that a job is about to fill. */
  readonly #fresh = new Set<string>()

  /** `directory` is the folder of the node's volumes. */
  constructor(host: Commands, directory: string, log: Log) {
    this.#host = host
    this.#directory = join(directory, 'pools')
    this.#log = log
  }

  /** Returns the names of the volumes that have pools. */
  listNames(): Promise<readonly string[]> {
    return listEntries(this.#directory)
  }

  async list(name: string): Promise<readonly Pool[]> {
    const parent = join(this.#directory, name)
    return (await listEntries(parent)).map((entry) => toPool(join(parent, entry)))
  }

  /** Mounts the pools of a volume, and returns those that could be mounted. */
  async listMounted(name: string): Promise<readonly Pool[]> {
    const mounted: Pool[] = []
    for (const pool of await this.list(name))
      await this.mount(pool).then(
        () => mounted.push(pool),
        (error: unknown) => this.#log.debug({ volume: name, error }, 'could not mount a pool'),
      )
    return mounted
  }

  /** Returns the subvolume that a volume's folder links to, or undefined for a plain volume. */
  async findSubvolume(folder: string): Promise<Subvolume | undefined> {
    const target = await readlink(join(folder, '_data')).catch(() => undefined)
    const path = resolve(folder, target ?? '')
    const pool = resolve(path, '../../..')
    return resolve(pool, '../..') === this.#directory ? { pool: toPool(pool), path } : undefined
  }

  /** Makes the files of a volume's folder available. Returns whether they are in a pool. */
  async attach(folder: string): Promise<boolean> {
    const subvolume = await this.findSubvolume(folder)
    if (subvolume !== undefined) await this.mount(subvolume.pool)
    return subvolume !== undefined
  }

  /** Mounts the pool if necessary. Throws SwarmError `not-found` if its loop file is gone. */
  mount(pool: Pool): Promise<void> {
    return this.#lock.run(pool.folder, () => this.#mount(pool))
  }

  /** Creates a pool for `fill`. The pool is removed again if it stays empty. */
  async withNew<T>(name: string, sizeBytes: number, fill: (pool: Pool) => Promise<T>): Promise<T> {
    await mkdir(this.#directory, { recursive: true, mode: 0o711 })
    const kind = (await isOnBtrfs(this.#directory)) ? 'host' : 'loop'
    const pool = toPool(join(this.#directory, name, `${kind}-${randomBytes(4).toString('hex')}`))
    this.#fresh.add(pool.folder)
    try {
      await this.#create(pool, sizeBytes)
      return await fill(pool)
    } finally {
      this.#fresh.delete(pool.folder)
      await this.removeIfEmpty(pool).catch((error: unknown) =>
        this.#log.warn({ pool: pool.folder, error }, 'could not remove an empty pool'),
      )
    }
  }

  /** Grows a loop file for a volume of `sizeBytes`, and allocates what `fstrim` has taken from it. */
  grow(pool: Pool, sizeBytes: number): Promise<void> {
    return this.#lock.run(pool.folder, async () => {
      const { image, root, folder, name } = pool
      if (image === undefined) return
      const { size, blocks } = await stat(image)
      const isRaised = sizeBytes > size - (await readReserve(pool))
      const raised = isRaised ? sizeBytes + (await chooseReserve(folder, sizeBytes, size)) : 0
      const wanted = Math.max(size, raised)
      const missing = wanted - toTakenBytes({ blocks })
      // The note outlasts a crash between the growth of the file and that of its file system.
      const note = join(folder, 'growing')
      if (missing > 0) await requireRoom(folder, missing, name)
      if (wanted > size) await writeFile(note, '', { flush: true })
      if (missing > 0 || wanted > size)
        await runCommand(this.#host, ['fallocate', '--length', String(wanted), image])
      await rm(join(folder, SHRUNK_NOTE), { force: true })
      if (isRaised) await writeReserve(pool, wanted - sizeBytes)
      if (!(await exists(note))) return
      await runCommand(this.#host, ['sync', image])
      await runCommand(this.#host, ['losetup', '--set-capacity', await this.#findDevice(pool)])
      await runCommand(this.#host, ['btrfs', 'filesystem', 'resize', 'max', root])
      await syncFileSystem(this.#host, root)
      await rm(note)
    })
  }

  /** Releases the empty space of a loop file that holds nothing but these subvolumes. `grow` undoes that. */
  shrink(pool: Pool, paths: readonly string[]): Promise<void> {
    return this.#lock.run(pool.folder, async () => {
      const { image, root, folder } = pool
      const note = join(folder, SHRUNK_NOTE)
      if (image === undefined || (await readFile(note, 'utf8').catch(ignoreMissing))) return
      await this.#mount(pool)
      const own = (await listEntries(join(root, 'data'))).map((entry) => join(root, 'data', entry))
      if (own.length === 0 || !own.every((path) => paths.includes(path))) return
      if ((await listEntries(join(root, 'snapshots'))).length > 0) return
      await writeFile(note, '', { flush: true })
      // Deleted snapshots hold their room until btrfs has cleaned them up.
      await runCommand(this.#host, ['btrfs', 'filesystem', 'sync', root])
      await runCommand(this.#host, ['btrfs', 'subvolume', 'sync', root])
      // btrfs skips what it has trimmed since its mount, although `grow` has allocated that again.
      await runCommand(this.#host, ['umount', root])
      await this.#mount(pool)
      await runCommand(this.#host, ['fstrim', root])
      await writeFile(note, 'done')
    })
  }

  /** Returns whether the subvolume exists. Throws if its pool cannot be mounted. */
  has({ pool, path }: Subvolume): Promise<boolean> {
    return this.#lock.run(pool.folder, async () => {
      await this.#mount(pool)
      return exists(path)
    })
  }

  /** Removes a pool that holds nothing, or whose loop file is gone. Returns whether it did. */
  removeIfEmpty(pool: Pool): Promise<boolean> {
    return this.#lock.run(pool.folder, async () => {
      if (this.#fresh.has(pool.folder)) return false
      try {
        await this.#mount(pool)
        for (const part of ['data', 'snapshots'])
          if ((await listEntries(join(pool.root, part))).length > 0) return false
      } catch (error) {
        if (!isCode(error, 'not-found')) throw error
      }
      await this.#remove(pool)
      return true
    })
  }

  async #create(pool: Pool, sizeBytes: number): Promise<void> {
    const { name, folder, root, image } = pool
    if (image !== undefined) await requireRoom(this.#directory, sizeBytes, name)
    await mkdir(dirname(folder), { recursive: true })
    if (image === undefined) await runCommand(this.#host, ['btrfs', 'subvolume', 'create', folder])
    await mkdir(root, { recursive: true })
    if (image !== undefined) {
      const reserve = await chooseReserve(folder, sizeBytes, 0)
      await writeReserve(pool, reserve)
      const unfinished = `${image}.new`
      await writeFile(unfinished, '', { mode: 0o600 })
      await runCommand(this.#host, [
        'fallocate',
        '--length',
        String(sizeBytes + reserve),
        unfinished,
      ])
      // Without -K, mkfs would give the allocated room back.
      const format = ['mkfs.btrfs', '-q', '-K', '-d', 'single', '-m', 'single']
      const mixed = sizeBytes <= MIXED_BYTES_MAX ? ['--mixed'] : []
      const argv = [...WITHOUT_MOUNTS, ...format, ...mixed, unfinished]
      const { exitCode, stderr } = await this.#host.run(argv, { timeoutMs: HOUR_MS })
      if (exitCode !== 0) throw newFailure('mkfs.btrfs', exitCode, stderr)
      await rename(unfinished, image)
      await this.mount(pool)
    }
    for (const part of ['data', 'snapshots']) await mkdir(join(root, part), { mode: 0o711 })
    await syncFolders(folder, dirname(folder), this.#directory, dirname(this.#directory))
  }

  async #mount(pool: Pool): Promise<void> {
    const { name, image, root } = pool
    if (image === undefined) return
    if (!(await exists(image)))
      throw new SwarmError('not-found', `${image}, the file system of volume ${name}, is gone`)
    if (await isMounted(pool)) return
    await mkdir(root, { recursive: true })
    // `mount` reuses a loop device that the file still has, and the device ends with its last user.
    await runCommand(this.#host, ['mount', '-t', 'btrfs', '-o', MOUNT_OPTIONS, image, root])
    try {
      await runCommand(this.#host, ['losetup', '--direct-io=on', await this.#findDevice(pool)])
    } catch (error) {
      const reason = messageOf(error)
      this.#log.warn(
        { volume: name, reason },
        'the disk has no direct I/O, so data is cached twice',
      )
    }
  }

  async #findDevice({ root }: Pool): Promise<string> {
    const argv = ['findmnt', '--noheadings', '--first-only', '--output', 'SOURCE', '--mountpoint']
    return (await runCommand(this.#host, [...argv, root])).trim()
  }

  async #remove(pool: Pool): Promise<void> {
    if (await isMounted(pool)) await runCommand(this.#host, ['umount', '--lazy', pool.root])
    await eraseFolder(this.#host, pool.folder)
    // The folder stays if the volume has another pool.
    await rmdir(dirname(pool.folder)).catch(() => undefined)
  }
}

/** Returns the part of a loop file that is not counted as the volume's size. It can be 0. */
export async function readReserve({ folder }: Pool): Promise<number> {
  return Number(await readFile(join(folder, RESERVE_NOTE), 'utf8').catch(ignoreMissing)) || 0
}

export function isShrunk({ folder }: Pool): Promise<boolean> {
  return exists(join(folder, SHRUNK_NOTE))
}

function writeReserve({ folder }: Pool, bytes: number): Promise<void> {
  return writeFile(join(folder, RESERVE_NOTE), String(bytes), { flush: true })
}

/** A volume that barely fits on the disk gets no reserve. Its file has `takenBytes` already. */
async function chooseReserve(
  folder: string,
  sizeBytes: number,
  takenBytes: number,
): Promise<number> {
  const bytes = Math.min(Math.ceil(sizeBytes / 2 / MIB) * MIB, RESERVE_BYTES_MAX)
  await makeRoom(folder, sizeBytes + 2 * bytes - takenBytes)
  const { freeBytes } = await readSpace(folder)
  return sizeBytes + 2 * bytes <= freeBytes + takenBytes ? bytes : 0
}

/**
 * In its sandbox, `btrfs receive` finds a snapshot's parent only if the pool's top is a subvolume. On
 * the node's own btrfs, the pools of format 3 are plain folders.
 */
export async function canReceive(pool: Pool): Promise<boolean> {
  return (await stat(topOf(pool)).catch(ignoreMissing))?.ino === SUBVOLUME_INODE
}

/** Returns the pool's highest folder on btrfs. */
export function topOf({ image, folder, root }: Pool): string {
  return image === undefined ? folder : root
}

export async function isOnBtrfs(path: string): Promise<boolean> {
  return (await statfs(path)).type >>> 0 === BTRFS_MAGIC
}

export async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(ignoreMissing)) !== undefined
}

function toPool(folder: string): Pool {
  const image = basename(folder).startsWith('loop-') ? join(folder, 'image') : undefined
  return { name: basename(dirname(folder)), folder, root: join(folder, 'root'), image }
}

async function isMounted({ folder, root, image }: Pool): Promise<boolean> {
  const inner = image === undefined ? undefined : await stat(root).catch(ignoreMissing)
  return inner !== undefined && inner.dev !== (await stat(folder)).dev
}
