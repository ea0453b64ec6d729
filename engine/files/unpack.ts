/**
 * Unpacks a tar archive into a container folder, even while the container's processes are changing
 * that folder. Links are resolved as the container sees them (`open-in-root.ts`), so no file
 * outside the container can be written.
 */

import { constants } from 'node:fs'
import {
  type FileHandle,
  lchown,
  link,
  lstat,
  lutimes,
  mkdir,
  open,
  symlink,
  unlink,
  utimes,
} from 'node:fs/promises'
import { isCode, refusal, SwarmError } from '../../lib/errors.ts'
import { readTar, type TarEntry } from '../../lib/io/tar.ts'
import { namesOf } from '../../lib/linux-paths.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import {
  entryOf,
  fdPathOf,
  newDanglingLink,
  O_PATH,
  openInRoot,
  toRefusal,
} from './open-in-root.ts'
import { removeTree } from './remove-tree.ts'

const { O_CREAT, O_EXCL, O_NOFOLLOW, O_WRONLY } = constants
const FOLDER_MODE = 0o755
/** The new folders wait for their times until their paths have this many characters together. */
const WAITING_LENGTH_MAX = 1024 * 1024

export type UnpackRules = {
  /** If true, a file can replace a non-empty folder, and a folder can replace a file. */
  readonly replacesKinds?: boolean
  /** The owner of all unpacked files. If undefined, they keep the owners in the archive. */
  readonly owner?: Pick<TarEntry, 'uid' | 'gid'> | undefined
  /** If true, the archive's entry `.` sets the owner and the permissions of the destination. */
  readonly setsTop?: boolean
}

/**
 * Unpacks the archive into `folder`, a path within `root`. If an error occurs, the files that were
 * already unpacked are not removed.
 */
export async function unpack(
  root: string,
  folder: string,
  archive: AsyncIterable<Uint8Array>,
  { replacesKinds = false, owner, setsTop = false }: UnpackRules = {},
): Promise<void> {
  const { handle } = await openInRoot(root, folder, { isLastFollowed: true })
  try {
    if (!(await handle.stat()).isDirectory())
      throw refusal(`extraction point is not a directory: ${folder}`)
  } finally {
    await handle.close()
  }
  // An empty archive contains no files and is not an error.
  const pieces = archive[Symbol.asyncIterator]()
  const first = await pieces.next()
  if (first.done === true) return
  let made: TarEntry[] = []
  let madeLength = 0
  try {
    for await (const { entry: given, data } of readTar(joined(first.value, pieces))) {
      const entry = { ...given, ...owner }
      if (madeLength > WAITING_LENGTH_MAX) {
        made = await finishFolders(root, folder, made, entry)
        madeLength = 0
      }
      if (entry.kind === 'folder') madeLength += entry.name.length
      if (setsTop && entry.kind === 'folder' && namesOf(entry.name).length === 0) {
        await using top = await open(`${root}/${folder}`, constants.O_DIRECTORY)
        await setAttributes(top, entry)
      }
      await using file = await make(root, folder, entry, { replacesKinds, made })
      if (file === undefined) continue
      for await (const piece of data) await file.appendFile(piece)
      await setAttributes(file, entry)
    }
    // Each new entry changes the time of its folder, so the folders get theirs last.
    for (const entry of made) await setFolderTime(root, folder, entry)
  } catch (error) {
    throw toRefusal(error, folder)
  }
}

/**
 * Creates the file, folder or link that an archive entry describes. For a file, returns a handle
 * for writing its data. A new folder is added to `made`.
 */
async function make(
  root: string,
  folder: string,
  entry: TarEntry,
  { replacesKinds, made }: { readonly replacesKinds: boolean; readonly made: TarEntry[] },
): Promise<FileHandle | undefined> {
  const names = splitArchivePath(entry.name)
  const name = names.at(-1)
  // Skip an archive entry for the destination folder itself, which must stay unchanged.
  if (name === undefined) return undefined
  await using parent = await openFolder(root, [folder, ...names.slice(0, -1)])
  try {
    const path = entryOf(parent, name)
    if (replacesKinds) await removeOtherKind(parent, name, entry)
    switch (entry.kind) {
      case 'folder':
        if (await makeFolder(path, entry)) made.push(entry)
        return undefined
      case 'file':
        await removeExisting(path, entry)
        return await open(path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW, 0o600)
      case 'link':
        await removeExisting(path, entry)
        await symlink(entry.target, path)
        await lchown(path, entry.uid, entry.gid)
        await lutimes(path, entry.modifiedMs / 1_000, entry.modifiedMs / 1_000)
        return undefined
      case 'same':
        await removeExisting(path, entry)
        await makeHardLink(root, folder, { path, target: entry.target })
        return undefined
      case 'other':
        throw refusal(`${entry.name}: devices and pipes are not copied`)
      default:
        return entry.kind satisfies never
    }
  } catch (error) {
    throw toRefusal(error, entry.name)
  }
}

/**
 * Removes a folder that is in the way of a file, or a file that is in the way of a folder. A
 * symbolic link stays, because it may point to a folder.
 */
async function removeOtherKind(
  parent: FileHandle,
  name: string,
  { kind }: TarEntry,
): Promise<void> {
  const there = await lstat(entryOf(parent, name)).catch(() => undefined)
  if (there === undefined || there.isSymbolicLink() || kind === 'other') return
  if (there.isDirectory() !== (kind === 'folder')) await removeTree(parent, name)
}

/** Opens a folder, creating any missing folders along the path. */
export async function openFolder(root: string, names: readonly string[]): Promise<FileHandle> {
  try {
    return (await openInRoot(root, names.join('/'), { isLastFollowed: true })).handle
  } catch (error) {
    const isMissing = isCode(error, 'not-found')
    if (!isMissing || names.length === 1) throw error
  }
  const parent = await openFolder(root, names.slice(0, -1))
  const path = entryOf(parent, names.at(-1) ?? '')
  try {
    await mkdir(path, FOLDER_MODE)
  } catch (error) {
    const there = await lstat(path).catch(() => undefined)
    throw there?.isSymbolicLink()
      ? newDanglingLink(`/${namesOf(names.join('/')).join('/')}`)
      : error
  } finally {
    await parent.close()
  }
  return (await openInRoot(root, names.join('/'), { isLastFollowed: true })).handle
}

/** Returns whether the folder is new. */
async function makeFolder(path: string, entry: TarEntry): Promise<boolean> {
  try {
    await mkdir(path, FOLDER_MODE)
  } catch (error) {
    if (systemCodeOf(error) !== 'EEXIST') throw error
    await using there = await open(path, O_PATH | O_NOFOLLOW)
    const stat = await there.stat()
    // If the folder already exists, leave its owner and contents unchanged. Treat an existing
    // symbolic link the same way, because it may point to a folder.
    if (stat.isDirectory() || stat.isSymbolicLink()) return false
    const message = `cannot overwrite non-directory "${entry.name}" with directory`
    throw new SwarmError('invalid-argument', message, { cause: error })
  }
  await using handle = await open(path, constants.O_DIRECTORY | O_NOFOLLOW)
  await handle.chown(entry.uid, entry.gid)
  await handle.chmod(entry.mode)
  return true
}

/** Sets the times of the folders that `next` is not in, and returns the others. */
async function finishFolders(
  root: string,
  folder: string,
  made: readonly TarEntry[],
  next: TarEntry,
): Promise<TarEntry[]> {
  const path = namesOf(next.name).join('/')
  const kept: TarEntry[] = []
  for (const entry of made)
    if (path.startsWith(`${namesOf(entry.name).join('/')}/`)) kept.push(entry)
    else await setFolderTime(root, folder, entry)
  return kept
}

/** The container or a later entry may have removed the folder, which is no error. */
async function setFolderTime(root: string, folder: string, entry: TarEntry): Promise<void> {
  const path = `${folder}/${entry.name}/`
  const found = await openInRoot(root, path, { isLastFollowed: true }).catch(() => undefined)
  if (found === undefined) return
  await using handle = found.handle
  await utimes(fdPathOf(handle), entry.modifiedMs / 1_000, entry.modifiedMs / 1_000)
}

/**
 * Removes an existing file or link to make room for an archive entry. Throws if the path is a
 * folder.
 */
async function removeExisting(path: string, { name }: TarEntry): Promise<void> {
  try {
    await unlink(path)
  } catch (error) {
    if (systemCodeOf(error) === 'ENOENT') return
    if (systemCodeOf(error) !== 'EISDIR' && systemCodeOf(error) !== 'EPERM') throw error
    const message = `cannot overwrite directory "${name}" with non-directory`
    throw new SwarmError('invalid-argument', message, { cause: error })
  }
}

/** Creates a hard link to a file that was unpacked earlier from the same archive. */
async function makeHardLink(
  root: string,
  folder: string,
  { path, target }: { readonly path: string; readonly target: string },
): Promise<void> {
  const names = splitArchivePath(target)
  await using parent = await openFolder(root, [folder, ...names.slice(0, -1)])
  await link(entryOf(parent, names.at(-1) ?? ''), path).catch((cause: unknown) => {
    if (systemCodeOf(cause) !== 'ENOENT') throw cause
    const message = `the archive has a hard link to a file that does not exist: ${target}`
    throw new SwarmError('invalid-argument', message, { cause })
  })
}

/** Splits a path from the archive into its names. Throws if one of them is `..`. */
function splitArchivePath(path: string): readonly string[] {
  const names = namesOf(path)
  if (!names.includes('..')) return names
  throw refusal(`the archive has a path outside the destination: ${path}`)
}

/**
 * Sets an unpacked file's owner and permissions. The owner is set first, because chown clears the
 * setuid bit.
 */
export async function setAttributes(file: FileHandle, entry: TarEntry): Promise<void> {
  await file.chown(entry.uid, entry.gid)
  await file.chmod(entry.mode)
  await file.utimes(entry.modifiedMs / 1_000, entry.modifiedMs / 1_000)
}

/** Yields `first`, and then the rest of the stream that it was taken from. */
export async function* joined(
  first: Uint8Array,
  others: AsyncIterator<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  yield first
  for (let next = await others.next(); next.done !== true; next = await others.next())
    yield next.value
}
