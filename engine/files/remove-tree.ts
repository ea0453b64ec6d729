/**
 * Removes a file or folder of a container, even while the container's processes are changing it.
 * Each entry is opened relative to its parent folder and links are never followed, so nothing
 * outside the container can be removed. `unpack.ts` uses this to make room for an archive's entries.
 */
import { constants } from 'node:fs'
import { type FileHandle, open, readdir, readFile, rmdir, unlink } from 'node:fs/promises'
import { SwarmError } from '../../lib/errors.ts'
import { entryOf, fdPathOf, O_PATH } from './open-in-root.ts'

/** The maximum folder depth that can be removed. Each level holds a file descriptor open. */
const DEPTH_MAX = 256

/**
 * Removes the entry `name` of the folder `parent`, with all its contents. Throws if it reaches a
 * mount point, so that it never deletes the files of a mounted volume.
 */
export async function removeTree(parent: FileHandle, name: string): Promise<void> {
  const mountId = await readMountId(parent)
  const remove = async (folder: FileHandle, entry: string, depth: number): Promise<void> => {
    if (depth > DEPTH_MAX)
      throw new SwarmError('invalid-argument', `${name}: its folders are nested too deeply`)
    const path = entryOf(folder, entry)
    await using handle = await open(path, O_PATH | constants.O_NOFOLLOW)
    if ((await readMountId(handle)) !== mountId)
      throw new SwarmError('failed-precondition', `${name}: something is mounted there`)
    if (!(await handle.stat()).isDirectory()) return await unlink(path)
    for (const each of await readdir(fdPathOf(handle))) await remove(handle, each, depth + 1)
    await rmdir(path)
  }
  await remove(parent, name, 0)
}

/** Device numbers cannot tell mounts apart, because a bind mount has the number of its source. */
async function readMountId({ fd }: FileHandle): Promise<string | undefined> {
  return /^mnt_id:\s*(\d+)$/m.exec(await readFile(`/proc/self/fdinfo/${fd}`, 'utf8'))?.[1]
}
