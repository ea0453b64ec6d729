/**
 * Guesses whether a service keeps data in the source of a writable bind mount. Most Compose files
 * mark no mount as read-only, so the names and the contents must tell settings from data.
 */
import { posix } from 'node:path'
import type { Source } from './read-source.ts'

const DATA_FOLDER =
  /^(?:.*data|(?:.*[-_.])?(?:db|databases?|storage|state|uploads?|media|logs?|backups?|cache|letsencrypt|volumes?))$/i
const DATA_TARGET = /^\/(?:var\/(?:lib|log|spool|cache|mail)|bitnami)\//
const SETTINGS_TARGET = /^\/(?:etc\/(?!letsencrypt)|docker-entrypoint)/
const DATA_FILE =
  /\.(?:db|sqlite3?|mdb|rdb|aof|wal|log)$|(?:^|\/)(?:PG_VERSION|ibdata1|acme\.json)$/

export function looksLikeData(
  { source, target }: { readonly source: string; readonly target: string },
  { isFolder, files }: Source,
): boolean {
  if (files.some(({ path }) => DATA_FILE.test(path || source))) return true
  // An empty file, or a folder with only files such as `.gitkeep`, waits to be filled.
  if (files.every(({ path, data }) => data.length === 0 || posix.basename(path).startsWith('.git')))
    return true
  if (!isFolder || SETTINGS_TARGET.test(target)) return false
  return (
    DATA_TARGET.test(target) ||
    [source, target].some((each) => DATA_FOLDER.test(posix.basename(each)))
  )
}
