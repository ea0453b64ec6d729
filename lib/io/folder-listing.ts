/** Lists all that a folder holds, for its import into a volume. It follows no link below the top. */
import { createHash } from 'node:crypto'
import type { BigIntStats } from 'node:fs'
import { lstat, readdir, realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { refusal } from '../errors.ts'

/** `name` has slashes, and is empty for the top. */
export type FolderEntry = { readonly name: string; readonly stats: BigIntStats }

export type FolderListing = {
  readonly path: string
  /** A folder comes before its contents. Sockets, pipes and devices are left out. */
  readonly entries: readonly FolderEntry[]
}

/** A file system has one inode for this many bytes, so a small file counts as this large. */
const INODE_BYTES = 16_384
const BATCH = 256

/** `path` may also be one file. The listing ends early once it has `entriesMax` entries. */
export async function listFolder(
  given: string,
  entriesMax: number = Number.POSITIVE_INFINITY,
): Promise<FolderListing> {
  const path = await realpath(given)
  const read = async (name: string): Promise<FolderEntry> => {
    if (name.includes('\uFFFD'))
      throw refusal(`the name of ${join(given, name)} is not UTF-8: rename the file`)
    return { name, stats: await lstat(join(path, name), { bigint: true }) }
  }
  const entries = [await read('')]
  // The loop also visits the entries that it adds.
  for (const { name, stats } of entries) {
    if (!stats.isDirectory() || entries.length >= entriesMax) continue
    const names = (await readdir(join(path, name))).sort().map((each) => inFolder(name, each))
    for (let at = 0; at < names.length && entries.length < entriesMax; at += BATCH) {
      const found = await Promise.all(names.slice(at, at + BATCH).map(read))
      entries.push(...found.filter(isCopied))
    }
  }
  return { path, entries }
}

export function inFolder(folder: string, name: string): string {
  return folder === '' ? name : `${folder}/${name}`
}

export function countFileBytes({ entries }: FolderListing): number {
  return entries.reduce((sum, { stats }) => sum + (stats.isFile() ? Number(stats.size) : 0), 0)
}

/** Returns the room that the files need in a volume. */
export function countNeededBytes({ entries }: FolderListing): number {
  return entries.reduce((sum, { stats }) => sum + Math.max(Number(stats.size), INODE_BYTES), 0)
}

/** Returns a hash of the names and sizes. With `times`, it covers the times of the files too. */
export function hashListing({ entries }: FolderListing, times: boolean): string {
  const hash = createHash('sha256')
  for (const { name, stats } of entries)
    hash.update(stats.isFile() ? `${name}\0${stats.size} ${times && stats.mtimeNs}\0` : `${name}\0`)
  return hash.digest('hex').slice(0, 16)
}

function isCopied({ stats }: FolderEntry): boolean {
  return stats.isFile() || stats.isDirectory() || stats.isSymbolicLink()
}
