/**
 * Finds the files in a volume that a program keeps its state in, even if it opens them only for a
 * moment. The search reads a limited number of folders from the top down, and follows no link.
 */
import { constants } from 'node:fs'
import { type FileHandle, open, opendir } from 'node:fs/promises'
import { entryOf, fdPathOf, O_PATH } from '../../files/open-in-root.ts'
import { searchDatabase } from '../../volumes/data/database-files.ts'

const DATABASE = /(?<!^thumbs)\.(?:db3?|sqlite3?|duckdb|bolt|kdbx|[lm]db|fdb|rdb|aof)$/i
/** A program that rewrites such a file would undo the changes of a second one. */
const STATE_AT_TOP = /\.(?:json|pid|lock)$|^lock$/i
/** Uploads mostly have these names, so their contents are not read. */
const MEDIA = /\.(?:jpe?g|png|gif|webp|avif|heic|svg|pdf|mp[34]|mov|webm|zip|txt|html|css|js|php)$/i
const SQLITE_HEADER = 'SQLite format 3\0'
const DEPTH_MAX = 5
const FOLDERS_MAX = 128
const ENTRIES_MAX = 2_048
const HEADERS_PER_FOLDER_MAX = 16
const HEADERS_AT_TOP_MAX = 256
const FOLDER = constants.O_RDONLY | constants.O_DIRECTORY

/** Returns a sentence about the first such file. `shown` is the path of `root` in the container. */
export async function findStateFile(root: FileHandle, shown: string): Promise<string | undefined> {
  if (!(await root.stat()).isDirectory()) return `${shown} is a single file`
  const { database } = await searchDatabase(fdPathOf(root))
  if (database !== '') return `${shown} holds the files of ${database}`
  const queue = [{ handle: await open(fdPathOf(root), FOLDER), path: shown, depth: 0 }]
  try {
    for (const { handle, path, depth } of queue) {
      const { files, folders } = await readFolder(handle)
      const database = await findDatabase(handle, files, depth)
      if (database !== undefined) return `${path}/${database} is a database`
      const state = depth === 0 ? files.find((name) => STATE_AT_TOP.test(name)) : undefined
      if (state !== undefined) return `${path}/${state} may hold the program's state`
      // One wide folder must leave room for the others.
      const share = depth < DEPTH_MAX ? Math.ceil((FOLDERS_MAX - queue.length) / 2) : 0
      for (const name of folders.slice(0, share))
        await open(entryOf(handle, name), FOLDER | constants.O_NOFOLLOW).then(
          (inner) => queue.push({ handle: inner, path: `${path}/${name}`, depth: depth + 1 }),
          () => undefined,
        )
    }
    return undefined
  } finally {
    await Promise.all(queue.map(({ handle }) => handle.close()))
  }
}

async function readFolder(handle: FileHandle): Promise<{ files: string[]; folders: string[] }> {
  const files: string[] = []
  const folders: string[] = []
  for await (const entry of await opendir(fdPathOf(handle), { bufferSize: 256 })) {
    if (entry.isDirectory()) folders.push(entry.name)
    else if (entry.isFile()) files.push(entry.name)
    if (files.length + folders.length === ENTRIES_MAX) break
  }
  return { files: files.sort(), folders }
}

async function findDatabase(
  folder: FileHandle,
  files: readonly string[],
  depth: number,
): Promise<string | undefined> {
  const named = files.find((name) => DATABASE.test(name))
  if (named !== undefined) return named
  const count = depth === 0 ? HEADERS_AT_TOP_MAX : HEADERS_PER_FOLDER_MAX
  for (const name of files.filter((each) => !MEDIA.test(each)).slice(0, count))
    if (await isSqlite(entryOf(folder, name)).catch(() => false)) return name
  return undefined
}

async function isSqlite(path: string): Promise<boolean> {
  // The container may have put a pipe or a device in the file's place, and opening those has effects.
  await using entry = await open(path, O_PATH | constants.O_NOFOLLOW)
  if (!(await entry.stat()).isFile()) return false
  await using file = await open(fdPathOf(entry), constants.O_RDONLY | constants.O_NONBLOCK)
  const { buffer } = await file.read(Buffer.alloc(SQLITE_HEADER.length), 0, SQLITE_HEADER.length, 0)
  return buffer.toString('latin1') === SQLITE_HEADER
}
