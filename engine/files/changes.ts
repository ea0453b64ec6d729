/**
 * Finds the files that a container has added, changed or removed relative to its image (`docker
 * diff`). The scan reads only folders that the container has written to. Each folder is opened
 * relative to its parent's handle. This stops a running container from leading the scan out of its
 * root with a symbolic link.
 */

import { constants, type Stats } from 'node:fs'
import { type FileHandle, lstat, open, readdir } from 'node:fs/promises'
import { RESOLV_CONF } from '../../lib/linux-paths.ts'
import type { FileChange } from '../../proto/gen/container-streams.ts'
import { entryOf, fdPathOf, O_PATH } from './open-in-root.ts'

export type ComparedFolders = {
  /** The container's root file system: the image's files merged with the container's changes. */
  readonly whole: string
  /** The folder that holds the unpacked container image. */
  readonly image: string
  /**
   * The path of the container's writable layer. If set, only this layer is searched for changes. If
   * undefined, all of the container's files are compared with the image.
   */
  readonly written: string | undefined
}

const MTIME_TOLERANCE_MS = 1

type Folders = {
  readonly whole: FileHandle
  readonly written: FileHandle
  /** A handle to the matching folder in the image, or undefined if the image has no such folder. */
  readonly image: FileHandle | undefined
}

/**
 * The paths of the placeholder files and folders that the runtime creates in every container. They
 * do not count as changes made by the container.
 */
const IGNORED_PATHS: ReadonlySet<string> = new Set([
  ...['/.dockerenv', '/dev', '/dev/console', '/dev/mqueue', '/dev/pts', '/dev/shm', '/etc'],
  ...['/etc/hostname', '/etc/hosts', RESOLV_CONF, '/proc', '/sys'],
])

/** Returns the files that the container has added, changed or removed, sorted by path. */
export async function listChanges(compared: ComparedFolders): Promise<readonly FileChange[]> {
  const changes: FileChange[] = []
  const isWritten = compared.written !== undefined
  await using whole = await openFolder(compared.whole)
  await using image = await openFolder(compared.image)
  await using written = await openFolder(compared.written ?? compared.whole)
  await compare({ whole, image, written }, { path: '', isWritten, changes })
  return changes.toSorted((a, b) => (a.path < b.path ? -1 : 1))
}

type Search = {
  readonly path: string
  readonly isWritten: boolean
  readonly changes: FileChange[]
}

async function compare(folders: Folders, search: Search): Promise<void> {
  const { whole, written, image } = folders
  for (const name of await readdir(fdPathOf(written))) {
    const stat = await find(written, name)
    // overlayfs marks a deleted file with a whiteout: a character device with device number 0.
    if (stat === undefined || (stat.isCharacterDevice() && stat.rdev === 0)) continue
    await compareEntry(folders, name, { ...search, stat })
  }
  if (image === undefined) return
  const left = new Set(await readdir(fdPathOf(whole)))
  for (const name of await readdir(fdPathOf(image)))
    if (!left.has(name)) search.changes.push({ path: `${search.path}/${name}`, kind: 'deleted' })
}

async function compareEntry(
  { whole, written, image }: Folders,
  name: string,
  { stat, ...search }: Search & { readonly stat: Stats },
): Promise<void> {
  const { isWritten, changes } = search
  const path = `${search.path}/${name}`
  const before = image && (await find(image, name))
  const isFolder = stat.isDirectory()
  const wasFolder = before?.isDirectory() === true
  const isOwn = before === undefined && IGNORED_PATHS.has(path) && (isFolder || stat.size === 0)
  const count = changes.length
  if (isFolder) {
    await using inner = await openEntry(written, name)
    await using all = await openEntry(whole, name)
    await using old = wasFolder && image ? await openEntry(image, name) : undefined
    // A container process may remove or replace the folder during the scan. In that case, skip the
    // folder.
    if (inner === undefined || all === undefined) return
    await compare({ written: inner, whole: all, image: old }, { ...search, path })
  }
  if (before === undefined) {
    if (!isOwn) changes.push({ path, kind: 'added' })
  } else if (isFolder && wasFolder) {
    const isTouched = isWritten && !IGNORED_PATHS.has(path) && stat.mtimeMs !== before.mtimeMs
    if (changes.length > count || isTouched || hasOtherModeOrOwner(stat, before))
      changes.push({ path, kind: 'modified' })
  } else if (isWritten || isModified(stat, before)) changes.push({ path, kind: 'modified' })
}

function isModified(stat: Stats, before: Stats): boolean {
  const isLater = Math.abs(stat.mtimeMs - before.mtimeMs) > MTIME_TOLERANCE_MS
  return hasOtherModeOrOwner(stat, before) || stat.size !== before.size || isLater
}

function hasOtherModeOrOwner(stat: Stats, before: Stats): boolean {
  return stat.mode !== before.mode || stat.uid !== before.uid || stat.gid !== before.gid
}

function find(folder: FileHandle, name: string): Promise<Stats | undefined> {
  return lstat(entryOf(folder, name)).catch(() => undefined)
}

function openFolder(path: string): Promise<FileHandle> {
  return open(path, O_PATH | constants.O_DIRECTORY)
}

function openEntry(folder: FileHandle, name: string): Promise<FileHandle | undefined> {
  const flags = O_PATH | constants.O_DIRECTORY | constants.O_NOFOLLOW
  return open(entryOf(folder, name), flags).catch(() => undefined)
}
