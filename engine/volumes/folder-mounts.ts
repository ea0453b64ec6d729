/**
 * Prepares a volume that stands in for a folder of a Compose project (docs/folders.md). Docker would
 * create a missing folder, so a missing subpath is created too. Containers can change the volume
 * meanwhile, so each step goes through an open folder.
 */

import { chmod, chown, type FileHandle, mkdir, opendir } from 'node:fs/promises'
import { isCode } from '../../lib/errors.ts'
import { namesOf } from '../../lib/linux-paths.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { entryOf, fdPathOf } from '../files/open-in-root.ts'
import { openWithin } from './open-within.ts'

export type Owner = { readonly uid: number; readonly gid: number }

/** An entrypoint may switch to any user, and several services may write, so everybody may. */
const OPEN_MODE = 0o777

/** `writer` is the container's user, or undefined if the container only reads. */
export async function prepareFolder(
  data: string,
  subpath: string,
  writer: Owner | undefined,
): Promise<void> {
  await using folder = await openOrCreate(data, namesOf(subpath))
  if (writer === undefined || !(await isNew(folder))) return
  // PostgreSQL, for one, must own its folder.
  await chown(fdPathOf(folder), writer.uid, writer.gid)
  await chmod(fdPathOf(folder), OPEN_MODE)
}

async function openOrCreate(data: string, names: readonly string[]): Promise<FileHandle> {
  try {
    return await openWithin(data, names.join('/') || '.')
  } catch (error) {
    if (!isCode(error, 'not-found') || names.length === 0) throw error
  }
  await using parent = await openOrCreate(data, names.slice(0, -1))
  // A service that mounts the parent may start later, and would find it no longer empty.
  if (await isNew(parent)) await chmod(fdPathOf(parent), OPEN_MODE)
  await mkdir(entryOf(parent, names.at(-1) ?? '')).catch((error: unknown) => {
    if (systemCodeOf(error) !== 'EEXIST') throw error
  })
  return openWithin(data, names.join('/'))
}

async function isNew(folder: FileHandle): Promise<boolean> {
  const stats = await folder.stat()
  if (!stats.isDirectory() || stats.uid !== 0) return false
  await using entries = await opendir(fdPathOf(folder))
  return (await entries.read()) === null
}
