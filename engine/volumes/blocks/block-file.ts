/**
 * A block file holds one copy of a mirrored volume as an ext4 file system. The folder of the copy
 * has only a symbolic link to it, so a rename of that folder disturbs no mount.
 */

import { readlink, rm, stat, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing } from '../../../lib/system-error.ts'
import { syncFolders } from '../commands.ts'

export type BlockFile = {
  /** The name of the volume. */
  readonly name: string
  readonly folder: string
  readonly path: string
  /** The mount point. */
  readonly root: string
  /** The volume's files below the mount point. Databases refuse a folder with `lost+found`. */
  readonly data: string
  /** The folder for the files of its processes, which a reboot empties. */
  readonly run: string
}

/**
 * - `link`: see `readLinkId`.
 * - `twin`: the switch of sides at which this file was equal to the other side's. It goes before the
 *   file changes.
 * - `merge`: the file is whole only together with its repairs and its overlay.
 * - `suspect`: the file has bad blocks, so its next catch-up compares all.
 * - `shrunk`: the file has released its free blocks, or has begun to.
 */
type Note = 'link' | 'twin' | 'merge' | 'suspect' | 'shrunk'

export const DATA = 'data'

/** Returns the link whose mirror may count as complete, or an empty text. */
export function readLinkId(file: BlockFile): Promise<string> {
  return readNote(file, 'link')
}

export function writeLinkId(file: BlockFile, linkId: string): Promise<void> {
  return writeNote(file, 'link', linkId)
}

/** Returns an empty text if the file has no such note. */
export async function readNote({ folder }: BlockFile, note: Note): Promise<string> {
  return (await readlink(join(folder, note)).catch(ignoreMissing)) ?? ''
}

/** A note is the target of a symbolic link, which is written at once and needs no free block. */
export async function writeNote({ folder }: BlockFile, note: Note, text: string): Promise<void> {
  await rm(join(folder, note), { force: true })
  if (text !== '') await symlink(text, join(folder, note))
  await syncFolders(folder)
}

/** Returns whether a promotion has made a second copy from the same file. */
export async function isShared({ path }: BlockFile): Promise<boolean> {
  return ((await stat(path).catch(ignoreMissing))?.nlink ?? 0) > 1
}
