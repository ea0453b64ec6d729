/**
 * Mounts a copy read-only for as long as a user looks at it (`tsswarm volume look`). A copy in a
 * pool gets a snapshot for that time, because a standby's own snapshots come and go. So does a block
 * file, which a mount would change.
 */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { type FileHandle, lstat, mkdir, opendir, readlink, rmdir } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { refusal } from '../../../lib/errors.ts'
import { HardLinks } from '../../../lib/io/hard-links.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { LookAtCopy } from '../../../proto/gen/container-streams.ts'
import type { LookLine } from '../../../rules/api/volumes.ts'
import { entryOf, fdPathOf, openInRoot } from '../../files/open-in-root.ts'
import { pack, packContents } from '../../files/pack.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import { BlockMount } from '../blocks/block-mount.ts'
import { beginLook, endLook } from '../blocks/mirror-server.ts'
import { listEntries, runCommand } from '../commands.ts'
import { findLocalFiles, findRecord, refuseSealed } from '../volume-record.ts'
import type { VolumeStore } from '../volume-store.ts'
import type { CopiesOptions } from './copies.ts'
import type { Inventory } from './inventory.ts'
import { exists, type Pool, type Subvolume } from './pools.ts'
import { deleteSnapshots, getSnapshotPath } from './snapshots.ts'

export type LooksOptions = CopiesOptions & {
  readonly store: VolumeStore
  readonly inventory: Inventory
}

const LOOKS_MAX = 8
const PREFIX = 'look-'

export class Looks {
  readonly #options: LooksOptions
  readonly #folder: string
  readonly #open = new Set<string>()

  constructor(options: LooksOptions) {
    this.#options = options
    this.#folder = join(options.directory, 'looks')
  }

  async *look(wanted: LookAtCopy, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const { host } = this.#options
    const source = await this.#getSource(wanted)
    if (this.#open.size >= LOOKS_MAX)
      throw refusal(`${LOOKS_MAX} copies are being looked at: end one look`, 'resource-exhausted')
    const file = typeof source !== 'string' && 'run' in source ? source : undefined
    const id = PREFIX + (file ? basename(file.folder) : randomUUID())
    if (this.#open.has(id))
      throw refusal('this copy is being looked at: end that look first', 'resource-exhausted')

    const point = join(this.#folder, id)
    this.#open.add(id)
    try {
      await mkdir(point, { recursive: true, mode: 0o700 })
      const files = typeof source === 'string' ? source : await this.#hold(source, id)
      await runCommand(host, ['mount', '-o', 'bind,ro,nosuid,nodev,noexec', files, point])
      yield* show(point, wanted, signal)
      if (!(await exists(files)))
        throw refusal('the copy was adopted or deleted during the look', 'aborted')
    } finally {
      this.#open.delete(id)
      await this.#unmount(point)
      if (file !== undefined) await endLook(host, file)
      else if (typeof source !== 'string' && 'pool' in source) await this.#release(source.pool)
    }
  }

  /** Ends the looks that the last daemon has left. */
  async clean(): Promise<void> {
    const { host, pools, blocks } = this.#options
    for (const id of await listEntries(this.#folder))
      if (!this.#open.has(id)) await this.#unmount(join(this.#folder, id))
    for (const name of await blocks.listNames())
      for (const file of await blocks.list(name))
        if (!this.#open.has(PREFIX + basename(file.folder))) await endLook(host, file)
    for (const name of await pools.listNames())
      for (const pool of await pools.listMounted(name)) await this.#release(pool)
  }

  /** Returns the data that needs a snapshot, or the path of the files. */
  async #getSource({ name, key }: LookAtCopy): Promise<Subvolume | BlockFile | string> {
    const { inventory, store, pools } = this.#options
    const found = key === '' ? undefined : await inventory.find(name, key)
    if (found?.kind === 'snapshot') return found.snapshot
    const folder = key === '' ? store.folderOf(name) : found?.folder
    const record = folder === undefined ? undefined : await findRecord(folder)
    if (folder === undefined || record === undefined)
      throw refusal(`the node no longer has this copy of volume ${name}`, 'not-found')
    refuseSealed(name, record)
    const file = await this.#options.blocks.find(folder)
    if (file !== undefined && !new BlockMount(this.#options.host, file).isMounted) return file
    await pools.attach(folder)
    const source = found?.subvolume ?? findLocalFiles(folder, record)
    if (source !== undefined) return source
    throw refusal(`volume ${name} has driver options, so its files are not on the node`)
  }

  async #hold(source: Subvolume | BlockFile, id: string): Promise<string> {
    if ('run' in source) return beginLook(this.#options.host, source)
    const { pool, path } = source
    const held = getSnapshotPath(pool, id)
    await mkdir(dirname(held), { mode: 0o700 })
    // `btrfs receive` could take a read-only snapshot for the parent that it was made from.
    await runCommand(this.#options.host, ['btrfs', 'subvolume', 'snapshot', path, held])
    return held
  }

  async #release(pool: Pool): Promise<void> {
    const { host, pools } = this.#options
    const isOver = (name: string): boolean => name.startsWith(PREFIX) && !this.#open.has(name)
    if (await deleteSnapshots(host, pool, isOver)) await pools.removeIfEmpty(pool)
  }

  async #unmount(point: string): Promise<void> {
    // This fails if nothing is mounted, and `rmdir` fails if something still is.
    await this.#options.host.run(['umount', '--lazy', point])
    await rmdir(point).catch(ignoreMissing)
  }
}

async function* show(
  point: string,
  { path, mode }: LookAtCopy,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const opened = await openInRoot(point, path, { isLastFollowed: true })
  await using handle = opened.handle
  const name = basename(opened.path)
  switch (mode) {
    case 'list':
      return yield* list(handle, name)
    case 'archive':
      if (name === '') return yield* packContents(handle)
      return yield* pack(handle, { name, target: '', path: opened.path, links: new HardLinks() })
    case 'mount':
      yield toLine({ Path: name === '' ? point : join(point, opened.path) })
      if (!signal.aborted) await once(signal, 'abort')
      return
    default:
      mode satisfies never
  }
}

async function* list(handle: FileHandle, name: string): AsyncGenerator<Uint8Array> {
  const own = await handle.stat()
  const describe = (Name: string, status: typeof own, Target?: string): Uint8Array =>
    toLine({
      Name,
      IsFolder: status.isDirectory(),
      Size: status.size,
      ModifiedAt: status.mtime.toJSON(),
      Target,
    })
  if (!own.isDirectory()) return yield describe(name, own)
  // Latin-1 keeps the bytes of a name that is not UTF-8, so that the file is found.
  for await (const entry of await opendir(fdPathOf(handle), { encoding: 'latin1' })) {
    const path = Buffer.from(entryOf(handle, entry.name), 'latin1')
    const status = await lstat(path).catch(ignoreMissing)
    const target = status?.isSymbolicLink() ? await readlink(path).catch(ignoreMissing) : undefined
    if (status !== undefined) yield describe(basename(path.toString()), status, target)
  }
}

function toLine(value: LookLine): Uint8Array {
  return Buffer.from(`${JSON.stringify(value)}\n`)
}
