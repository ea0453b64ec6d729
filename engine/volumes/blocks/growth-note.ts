/**
 * The note that outlasts a crash between the growth of a block file and that of its file system. It
 * lies in that file system, or beside it if there is no inode left for it.
 */
import { lstat, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing, systemCodeOf } from '../../../lib/system-error.ts'
import { syncFolders } from '../commands.ts'
import type { BlockFile } from './block-file.ts'

type Places = Pick<BlockFile, 'root' | 'folder'>

const NOTE = 'growing'

export async function writeGrowthNote({ root, folder }: Places): Promise<void> {
  try {
    await writeFile(join(root, NOTE), '', { flush: true })
  } catch (error) {
    if (systemCodeOf(error) !== 'ENOSPC') throw error
    await writeFile(join(folder, NOTE), '', { flush: true })
    await syncFolders(folder)
  }
}

export async function hasGrowthNote({ root, folder }: Places): Promise<boolean> {
  const notes = [root, folder].map((place) => lstat(join(place, NOTE)).catch(ignoreMissing))
  return (await Promise.all(notes)).some(Boolean)
}

export async function removeGrowthNote({ root, folder }: Places): Promise<void> {
  for (const place of [root, folder]) await rm(join(place, NOTE), { force: true })
}
