/**
 * Writes a container's files to a tar archive, even while its processes are changing them. The
 * archive includes only files, folders and links. Device nodes are left out, because unpacking one
 * would create a device on the receiver's machine.
 */

import { constants } from 'node:fs'
import { type FileHandle, open, opendir, readlink, statfs } from 'node:fs/promises'
import { posix } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'
import { HardLinks } from '../../lib/io/hard-links.ts'
import { type TarWriter, writeTar } from '../../lib/io/tar.ts'
import { trimEndOf } from '../../lib/trim-end.ts'
import { entryOf, type FindMounted, fdPathOf, O_PATH } from './open-in-root.ts'

/**
 * The magic numbers of the proc, sysfs, cgroup and cgroup2 file systems. Their files are left out
 * of archives, because they hold no container data and some of them never reach EOF.
 */
const KERNEL_TYPES: ReadonlySet<number> = new Set([0x9fa0, 0x62656572, 0x27e0eb, 0x63677270])

const CHUNK_BYTES = 65_536
/**
 * The maximum folder depth in an archive. It is limited because each level keeps a file descriptor
 * open.
 */
const DEPTH_MAX = 200

export type PackOptions = {
  readonly name: string
  /** The target of the symbolic link. Empty for a file or folder. */
  readonly target: string
  /** The file's path in the container, with symbolic links resolved. */
  readonly path: string
  readonly findMounted?: FindMounted | undefined
  /** Without this, each hard link is written as a full copy. */
  readonly links?: HardLinks
}

/**
 * Returns Docker's name for the first entry in the archive of an absolute path. Its clients take `.`
 * to mean the contents of a folder.
 */
export function nameInArchive(path: string): string {
  return posix.basename(path) === '.' ? '.' : posix.basename(posix.normalize(path)) || '/'
}

/** Returns the options that give the archive of `path` Docker's form. */
export function chooseForm(path: string): Pick<PackOptions, 'name' | 'links'> {
  return { name: nameInArchive(path), links: new HardLinks() }
}

/**
 * Returns a tar archive that contains the opened file, or the opened folder and its contents.
 * `packing.name` is the name of the file or folder in the archive.
 */
export function pack(handle: FileHandle, packing: PackOptions): AsyncGenerator<Uint8Array> {
  return writeTar((writer) => packEntry(handle, { ...packing, depth: 0 }, writer))
}

/** Returns a tar archive with the contents of the open folder, without the folder itself. */
export function packContents(folder: FileHandle): AsyncGenerator<Uint8Array> {
  const entry = { name: '', target: '', path: '/', depth: 0, links: new HardLinks() }
  return writeTar((writer) => packFolder(folder, entry, writer))
}

type PackedEntry = PackOptions & { readonly depth: number }

async function packEntry(handle: FileHandle, entry: PackedEntry, writer: TarWriter): Promise<void> {
  const { name, target, depth } = entry
  if (depth > DEPTH_MAX)
    throw new SwarmError('resource-exhausted', `more than ${DEPTH_MAX} folders deep: ${name}`)
  // The inode numbers of overlayfs can need all 64 bits.
  const stat = await handle.stat({ bigint: true })
  const common = {
    name: trimEndOf(name, '/'),
    mode: Number(stat.mode) & 0o7777,
    uid: Number(stat.uid),
    gid: Number(stat.gid),
    sizeBytes: 0,
    target: '',
    modifiedMs: Math.max(0, Number(stat.mtimeMs)),
  }
  const sizeBytes = Number(stat.size)
  const earlier = entry.links?.add(name, stat)
  if (earlier !== undefined) await writer.add({ ...common, kind: 'same', target: earlier })
  else if (stat.isSymbolicLink()) await writer.add({ ...common, kind: 'link', target })
  else if (stat.isFile())
    await writer.add({ ...common, kind: 'file', sizeBytes }, readData(handle, sizeBytes))
  else if (stat.isDirectory()) {
    await writer.add({ ...common, kind: 'folder' })
    if (!KERNEL_TYPES.has((await statfs(fdPathOf(handle))).type))
      await packFolder(handle, entry, writer)
  }
}

async function packFolder(
  folder: FileHandle,
  entry: PackedEntry,
  writer: TarWriter,
): Promise<void> {
  for await (const { name } of await opendir(fdPathOf(folder))) {
    const inner = posix.join(entry.path, name)
    if (name.includes('\uFFFD'))
      throw new SwarmError('invalid-argument', `the name ${inner} is not UTF-8: rename the file`)
    const path = entryOf(folder, name)
    // Skip the file if it was removed or replaced after its folder was listed.
    let child = await open(path, O_PATH | constants.O_NOFOLLOW).catch(() => undefined)
    if (child === undefined) continue
    try {
      const mounted = await entry.findMounted?.(inner)
      if (mounted !== undefined) {
        await child.close()
        child = mounted
      }
      const isLink = (await child.stat()).isSymbolicLink()
      const target = isLink ? await readlink(path).catch(() => undefined) : ''
      if (target === undefined) continue
      const full = entry.name === '' ? name : `${trimEndOf(entry.name, '/')}/${name}`
      const depth = entry.depth + 1
      await packEntry(child, { ...entry, name: full, target, path: inner, depth }, writer)
    } finally {
      await child.close()
    }
  }
}

/**
 * Streams the file's data. The size is already in the tar header, so this yields exactly that many
 * bytes, even if the file changes in the meantime.
 */
async function* readData(handle: FileHandle, sizeBytes: number): AsyncGenerator<Uint8Array> {
  await using file = await open(fdPathOf(handle), constants.O_RDONLY | constants.O_NONBLOCK)
  for (let left = sizeBytes; left > 0;) {
    const chunk = new Uint8Array(Math.min(CHUNK_BYTES, left))
    const { bytesRead } = await file.read(chunk, 0, chunk.length)
    const isCutShort = bytesRead === 0
    const data = isCutShort ? chunk : chunk.subarray(0, bytesRead)
    yield data
    left -= data.length
  }
}
