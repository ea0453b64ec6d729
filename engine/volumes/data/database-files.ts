/**
 * Recognises the files of well-known databases that only one server may write. The search reads a
 * limited number of folders, opens no file, and follows no link, because containers own the files.
 */
import { constants } from 'node:fs'
import { type FileHandle, lstat, open, opendir } from 'node:fs/promises'
import { DATABASE_SIGNS, JETSTREAM } from '../../../rules/data/database-signs.ts'
import { entryOf, fdPathOf } from '../../files/open-in-root.ts'

const SIGN_ENTRIES = new Set(DATABASE_SIGNS.flatMap(([, ...entries]) => entries))
const DEPTH_MAX = 4
const FOLDERS_MAX = 64
const ENTRIES_MAX = 256
const FOLDER = constants.O_RDONLY | constants.O_DIRECTORY

/** Returns the name of the database, or an empty text, and the number of folders that were read. */
export async function searchDatabase(root: string): Promise<{ database: string; folders: number }> {
  const queue = [{ handle: await open(root, FOLDER), depth: 0 }]
  try {
    for (const { handle, depth } of queue) {
      const { names, folders } = await readFolder(handle)
      const sign = DATABASE_SIGNS.find(([, ...entries]) => entries.every((each) => names.has(each)))
      if (sign !== undefined) return { database: sign[0], folders: queue.length }
      // Further down, this is the name of a library for PHP.
      if (depth <= 1 && folders.includes('jetstream'))
        return { database: JETSTREAM, folders: queue.length }
      // One wide folder, such as that of a site's uploads, must leave room for the others.
      const share = depth < DEPTH_MAX ? Math.ceil((FOLDERS_MAX - queue.length) / 2) : 0
      for (const name of folders.slice(0, share))
        await open(entryOf(handle, name), FOLDER | constants.O_NOFOLLOW).then(
          (inner) => queue.push({ handle: inner, depth: depth + 1 }),
          () => undefined,
        )
    }
    return { database: '', folders: queue.length }
  } finally {
    await Promise.all(queue.map(({ handle }) => handle.close()))
  }
}

async function readFolder(handle: FileHandle): Promise<{ names: Set<string>; folders: string[] }> {
  const names = new Set<string>()
  const folders: string[] = []
  for await (const entry of await opendir(fdPathOf(handle), { bufferSize: ENTRIES_MAX })) {
    if (entry.isDirectory()) folders.push(entry.name)
    if (names.add(entry.name).size < ENTRIES_MAX) continue
    for (const name of SIGN_ENTRIES)
      if (await lstat(entryOf(handle, name)).catch(() => undefined)) names.add(name)
    break
  }
  return { names, folders }
}
