/**
 * Guesses whether a service keeps data in the source of a writable bind mount. Most Compose files
 * mark no mount as read-only. A missed case loses nothing, because what is sent is read-only.
 */
import { posix } from 'node:path'
import type { Source } from './read-source.ts'

const DATA_FILE =
  /\.(?:db|sqlite3?|mdb|rdb|aof|wal|log)$|(?:^|\/)(?:PG_VERSION|ibdata1|acme\.json)$/

export function looksLikeData(source: string, { files }: Source): boolean {
  return (
    files.some(({ path }) => DATA_FILE.test(path || source)) ||
    // An empty file, or a folder with only files such as `.gitkeep`, waits to be filled.
    files.every(({ path, data }) => data.length === 0 || posix.basename(path).startsWith('.git'))
  )
}
