/** Creates, finds and deletes the block files of a node (docs/contributing/mirrors.md). */

import { randomBytes } from 'node:crypto'
import { link, mkdir, readlink, rm, rmdir, stat, symlink, writeFile } from 'node:fs/promises'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { MIB } from '../../../lib/amount.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import { INODE_BYTES, type Layout } from '../../../rules/data/inodes.ts'
import type { Commands } from '../commands.ts'
import {
  eraseFolder,
  listEntries,
  requireRoom,
  runCommand,
  syncFileSystem,
  syncFolders,
  toTakenBytes,
} from '../commands.ts'
import type { BlockFile } from './block-file.ts'
import { DATA, readNote, writeNote } from './block-file.ts'
import { BlockMount } from './block-mount.ts'
import { awaitCheck, describeRepair } from './file-system-check.ts'
import { killServer } from './mirror-server.ts'
import { SECTOR_BYTES } from './monitor.ts'

export type BlockFilesOptions = {
  readonly host: Commands
  /** The folder of the node's volumes. */
  readonly directory: string
  readonly runDirectory: string
}

/** The list is fixed, so that every supported kernel can mount what any host has made. */
const FEATURES =
  'none,has_journal,extent,64bit,flex_bg,sparse_super,large_file,huge_file,filetype,dir_index,dir_nlink,ext_attr,extra_isize,resize_inode,metadata_csum'

export class BlockFiles {
  readonly #options: BlockFilesOptions
  readonly #directory: string
  readonly #lock = new KeyedLock()

  constructor(options: BlockFilesOptions) {
    this.#options = options
    this.#directory = join(options.directory, 'blocks')
  }

  /** Returns the names of the volumes that have block files. */
  listNames(): Promise<readonly string[]> {
    return listEntries(this.#directory)
  }

  async list(name: string): Promise<readonly BlockFile[]> {
    return (await listEntries(join(this.#directory, name))).map((id) => this.#toFile(name, id))
  }

  /** Returns the block file that the folder of a copy links to, if it does. */
  async find(copy: string): Promise<BlockFile | undefined> {
    const target = await readlink(join(copy, '_data')).catch(() => '')
    const folder = resolve(copy, target, '../..')
    return resolve(folder, '../..') === this.#directory
      ? this.#toFile(basename(dirname(folder)), basename(folder))
      : undefined
  }

  /** Describes the repairs of file systems that a user should know of. */
  async listWarnings(): Promise<readonly string[]> {
    const files = await Promise.all((await this.listNames()).map((name) => this.list(name)))
    return (await Promise.all(files.flat().map(describeRepair))).flatMap((each) => each ?? [])
  }

  /** Runs `work` while nothing else changes the file's mount. */
  withMount<T>(file: BlockFile, work: (mount: BlockMount) => Promise<T>): Promise<T> {
    return this.#lock.run(file.folder, () => work(new BlockMount(this.#options.host, file)))
  }

  /** Gives the folder of a copy a file. It is empty, or the same file as `shared`. */
  async add(copy: string, name: string, shared?: BlockFile): Promise<BlockFile> {
    const file = this.#toFile(name, randomBytes(4).toString('hex'))
    // The link comes first, so that a crash leaves no file of which nothing knows.
    await symlink(relative(copy, file.data), join(copy, '_data'))
    await syncFolders(copy, dirname(copy))
    await mkdir(file.root, { recursive: true, mode: 0o711 })
    if (shared !== undefined) await link(shared.path, file.path)
    else {
      await writeFile(file.path, '', { mode: 0o600 })
      // On btrfs, each write would need new room. Other file systems refuse this attribute.
      await this.#options.host.run(['chattr', '+C', file.path])
    }
    await syncFolders(file.folder, dirname(file.folder), this.#directory, dirname(this.#directory))
    return file
  }

  /** Takes all room at once, so that a full disk cannot stop the volume later. No file shrinks. */
  async allocate(file: BlockFile, sizeBytes: number): Promise<void> {
    const isShrunk = (await readNote(file, 'shrunk')) !== ''
    if (isShrunk) await awaitCheck(this.#options.host, file)
    await this.requireRoom(file, sizeBytes)
    await runCommand(this.#options.host, [
      'fallocate',
      '--length',
      String(Math.ceil(sizeBytes / MIB) * MIB),
      file.path,
    ])
    await syncFolders(file.path)
    if (isShrunk) await writeNote(file, 'shrunk', '')
  }

  async requireRoom({ name, folder, path }: BlockFile, sizeBytes: number): Promise<void> {
    const missing = sizeBytes - toTakenBytes(await stat(path))
    if (missing > 0) await requireRoom(folder, missing, name)
  }

  /** Gives an empty file its file system, and mounts it. */
  async format(file: BlockFile, { sizeBytes, inodes }: Layout): Promise<void> {
    await this.allocate(file, sizeBytes)
    await runCommand(this.#options.host, [
      ...['mkfs.ext4', '-q', '-b', String(SECTOR_BYTES), '-m', '0', '-O', FEATURES],
      ...['-I', String(INODE_BYTES), '-N', String(inodes)],
      ...['-E', 'nodiscard,lazy_itable_init=0', file.path],
    ])
    await this.withMount(file, (mount) => mount.mount())
    await mkdir(file.data)
  }

  /** Syncs and unmounts the file of a copy, if it has one. */
  async close(copy: string): Promise<void> {
    const { host } = this.#options
    const file = await this.find(copy)
    if (file === undefined) return
    // This may wait for the end of a link, which needs the lock. It fails if the file system has ended.
    if (new BlockMount(host, file).isMounted)
      await syncFileSystem(host, file.root).catch(() => undefined)
    await this.withMount(file, (mount) => mount.close())
  }

  async erase(file: BlockFile): Promise<void> {
    const { host } = this.#options
    await this.withMount(file, async (mount) => {
      await mount.cut()
      await killServer(host, file)
      await eraseFolder(host, file.folder)
      await rm(file.run, { recursive: true, force: true })
    })
    // The folder stays if the volume has another file.
    await rmdir(dirname(file.folder)).catch(() => undefined)
  }

  #toFile(name: string, id: string): BlockFile {
    const folder = join(this.#directory, name, id)
    const root = join(folder, 'root')
    return {
      name,
      folder,
      root,
      path: join(folder, 'image'),
      data: join(root, DATA),
      run: join(this.#options.runDirectory, 'blocks', id),
    }
  }
}
