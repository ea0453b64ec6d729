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

export const DATA = 'data'

/** Returns the link whose mirror may count as complete, or an empty text. */
export async function readLinkId({ folder }: BlockFile): Promise<string> {
  return (await readlink(join(folder, 'link')).catch(ignoreMissing)) ?? ''
}

/** The id is the target of a symbolic link, which is written at once and needs no free block. */
export async function writeLinkId({ folder }: BlockFile, linkId: string): Promise<void> {
  await rm(join(folder, 'link'), { force: true })
  if (linkId !== '') await symlink(linkId, join(folder, 'link'))
  await syncFolders(folder)
}

/** Returns whether a promotion has made a second copy from the same file. */
export async function isShared({ path }: BlockFile): Promise<boolean> {
  return ((await stat(path).catch(ignoreMissing))?.nlink ?? 0) > 1
}
