/**
 * Compresses a container's rotated log files, for the `compress` option of the json-file and local
 * log drivers. The newest file stays uncompressed, because the keeper (the process that stores
 * container output) is appending to it. Readers find files by number, whether or not they are
 * compressed.
 */
import { createReadStream, createWriteStream, existsSync, readdirSync, renameSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { createGzip } from 'node:zlib'
import { COMPRESSED_SUFFIX, logFileName, parseLogFileNames } from '../log-file.ts'

/**
 * Compresses all log files except the newest, and removes the oldest if there are more than
 * `fileCount`. Returns false if the folder no longer exists.
 */
export async function compressFullFiles(folder: string, fileCount: number): Promise<boolean> {
  if (!existsSync(folder)) return false
  const indexes = parseLogFileNames(readdirSync(folder))
  for (const index of indexes.slice(0, -fileCount)) {
    const path = join(folder, logFileName(index))
    for (const each of [path, path + COMPRESSED_SUFFIX]) await rm(each, { force: true })
  }
  for (const index of indexes.slice(-fileCount, -1)) {
    const path = join(folder, logFileName(index))
    if (existsSync(path)) await compress(path)
  }
  return true
}

async function compress(path: string): Promise<void> {
  const unfinished = `${path}${COMPRESSED_SUFFIX}.new`
  try {
    await pipeline(
      createReadStream(path),
      createGzip({ level: 1 }),
      createWriteStream(unfinished, { mode: 0o600 }),
    )
    renameSync(unfinished, `${path}${COMPRESSED_SUFFIX}`)
    await rm(path, { force: true })
  } catch (error) {
    await rm(unfinished, { force: true })
    // A log file may be removed while it is being compressed. This is not an error.
    if (existsSync(path)) throw error
  }
}
