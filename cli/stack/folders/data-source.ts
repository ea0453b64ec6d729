/**
 * Guesses whether the services keep data in the source of a writable bind mount, because most
 * Compose files mark no mount as read-only. A wrong guess loses nothing: a sent file refuses every
 * write, and a deployment merges the user's changes into a volume.
 */
import { statSync } from 'node:fs'
import { posix } from 'node:path'
import {
  type FolderEntry,
  type FolderListing,
  inFolder,
  listFolder,
} from '../../../lib/io/folder-listing.ts'
import { textAt } from '../../../lib/json/json.ts'
import { findSubpath } from '../../../lib/linux-paths.ts'
import { systemCodeOf } from '../../../lib/system-error.ts'
import { DATABASE_SIGNS } from '../../../rules/data/database-signs.ts'
import { MERGE_ENTRIES_MAX } from '../../../rules/data/folder-merge.ts'
import { type Bind, isGlobal, isSpread, listTargets } from './binds.ts'
import { BYTES_MAX, ENTRIES_MAX, readSource, type Source } from './read-source.ts'

/** The beginning of a source's listing. Only a container's user can read many a database. */
export type Glance = FolderListing | 'missing' | 'unreadable'

const DATA_FILE =
  /\.(?:db|sqlite3?|mdb|rdb|aof|wal|log)$|(?:^|\/)(?:PG_VERSION|postmaster\.pid|ibdata1|ibtmp1|WiredTiger|mongod\.lock|acme\.json)$/
/** Docker would create a folder of such a name, which no program expects. */
const FILE_NAME =
  /\.(?:conf|cnf|cfg|ini|env|json|ya?ml|toml|xml|properties|template|sql|sh|py|js|mjs|ts|rb|lua|php|twig|html|css|htaccess|txt|pem|crt|key|db|sqlite3?)$|file$/i
const DATA_WORDS: ReadonlySet<string> = new Set([
  ...['data', 'db', 'database', 'pgdata', 'appdata', 'storage', 'store', 'state', 'cache', 'tmp'],
  ...['upload', 'uploads', 'media', 'files', 'attachments', 'documents', 'library', 'content'],
  ...['photos', 'downloads', 'consume', 'export', 'log', 'logs', 'backup', 'backups'],
  'letsencrypt',
])
/** Projects also give these names to their own files. */
const VAGUE_WORDS: ReadonlySet<string> = new Set(['content', 'files', 'library', 'store'])
/** Many images keep all their state in one of these. */
const DATA_TARGET = /^\/(?:config|var\/log(?:\/.*)?|var\/lib\/[^/]+)\/?$/
/** Programs only read these. */
const READ_TARGET = /^\/(?:docker-entrypoint|usr\/share\/nginx\/html|usr\/local\/apache2\/htdocs)/
const SETTINGS_TARGET = /^(?:\/usr\/local)?\/etc\//

export function glanceAt(source: string): Promise<Glance> {
  return listFolder(source, 20 * ENTRIES_MAX).catch((error: unknown) =>
    systemCodeOf(error) === 'ENOENT' ? 'missing' : 'unreadable',
  )
}

/** Shows a source as empty, so that nothing in it is uploaded or merged. */
export function glanceAtTop(source: string): Promise<Glance> {
  return listFolder(source, 1).then(
    (top) => (isFile(top) ? 'missing' : top),
    () => 'missing',
  )
}

export function isNamedLikeFile(source: string): boolean {
  return FILE_NAME.test(posix.basename(source))
}

export function isFile(glance: Glance): boolean {
  return typeof glance !== 'string' && glance.entries[0]?.stats.isFile() === true
}

/** Returns whether there is nothing to upload. */
export function isBare(glance: Glance): boolean {
  if (typeof glance === 'string') return glance === 'missing'
  return !isFile(glance) && glance.entries.slice(1).every(isPlaceholder)
}

/** Returns whether the source has the files of a database or a log. */
export function hasDataFiles({ path, entries }: FolderListing): boolean {
  return entries.some(({ name }) => DATA_FILE.test(name || path))
}

export function hasDatabase({ path, entries }: FolderListing): boolean {
  const isOther = (name: string): boolean => /(?:\.log|acme\.json)$/.test(name)
  return entries.some(({ name }) => DATA_FILE.test(name || path) && !isOther(name || path))
}

/**
 * Returns the names of the entries that a program has written, and not the user with this ID. One
 * state of a database must never be mixed with another.
 */
export function listProgramFiles({ path, entries }: FolderListing, uid?: bigint): Set<string> {
  const names = new Set(entries.map(({ name }) => name))
  const databases = new Set<string>()
  const found = new Set<string>()
  // A folder comes before its contents.
  for (const { name, stats } of entries) {
    const has = (entry: string): boolean => names.has(inFolder(name, entry))
    const isInside = name !== '' && databases.has(posix.dirname(name).replace(/^\.$/, ''))
    const isTop = stats.isDirectory() && DATABASE_SIGNS.some(([, ...signs]) => signs.every(has))
    if (isInside || isTop) databases.add(name)
    // People edit a container's settings with sudo.
    const isForeign = uid !== undefined && stats.uid !== uid && !FILE_NAME.test(name || path)
    const isData = DATA_FILE.test((name || path).replace(/-(?:wal|shm|journal)$/, ''))
    if (isInside || isTop || isData || (isForeign && !stats.isDirectory())) found.add(name)
  }
  return found
}

/** Returns whether later deployments can merge changes of this folder into its volume. */
export function needsSums(listing: FolderListing): boolean {
  const held = listProgramFiles(listing)
  const hasOwn = listing.entries.some(({ name, stats }) => !stats.isDirectory() && !held.has(name))
  return hasOwn && listing.entries.length <= MERGE_ENTRIES_MAX
}

export function hasDataFile(source: string, { files }: Source): boolean {
  return files.some(({ path }) => DATA_FILE.test(path || source))
}

/** Returns whether the service is likely to write its settings into the folder at each start. */
export function hasTemplates({ isReadOnly, target }: Bind, names: readonly string[]): boolean {
  const hasTemplate = names.some((name) => /\.(?:template|tmpl)$/.test(name))
  return hasTemplate && !isReadOnly && SETTINGS_TARGET.test(target)
}

/** Returns whether only the owner of the project has put files there. */
export function isOwnWork(listing: FolderListing, project: string): boolean {
  const { uid } = statSync(project, { bigint: true })
  return listing.entries.every(({ stats }) => stats.uid === uid)
}

/** `writers` are the writable mounts of one source. `wasSent` says that it is deployed as files. */
export function looksLikeData(
  writers: readonly Bind[],
  glance: Glance,
  { project, wasSent }: { readonly project: string; readonly wasSent: boolean },
): boolean {
  const [first] = writers
  if (first === undefined) return false
  if (glance === 'unreadable') return true
  const isAll = (pattern: RegExp): boolean => writers.every(({ target }) => pattern.test(target))
  if (glance === 'missing') return !wasSent && !isAll(READ_TARGET) && !isNamedLikeFile(first.source)
  const files = glance.entries.filter(({ stats }) => !stats.isDirectory())
  const bytes = files.reduce((sum, { stats }) => sum + Number(stats.size), 0)
  // In an image, such a file would take writes and lose them.
  if (hasDataFiles(glance) || (isFile(glance) && bytes > BYTES_MAX)) return true
  if (wasSent || isAll(READ_TARGET)) return false
  const isWaiting = files.every((each) => each.stats.size === 0n || isPlaceholder(each))
  if (isFile(glance)) return isWaiting && !isAll(SETTINGS_TARGET)
  if (isWaiting) return true
  if (writers.some(isNamedLikeData)) return true
  if (isAll(SETTINGS_TARGET)) return false
  return !isOwnWork(glance, project) || files.length > ENTRIES_MAX || bytes > BYTES_MAX
}

/**
 * Returns whether a folder that does not look like data needs a volume all the same, because a
 * service could write to it under Docker Compose. A volume would tie several tasks to one node.
 */
export function mayBeWritten(sharers: readonly Bind[], glance: Glance): boolean {
  if (typeof glance === 'string' || isFile(glance) || isBare(glance)) return false
  const isWriter = (bind: Bind): boolean =>
    !bind.isReadOnly &&
    !READ_TARGET.test(bind.target) &&
    !hasTemplates(
      bind,
      glance.entries.map(({ name }) => name),
    )
  const startsFirst = ({ spec }: Bind): boolean =>
    textAt(spec, 'UpdateConfig', 'Order') === 'start-first'
  return sharers.some(isWriter) && !sharers.some((each) => isSpread(each) || startsFirst(each))
}

/**
 * Returns whether the mounts of a source that looks like data get its files as configs all the same.
 * That is better than a guess that leaves a preview without its settings, or refuses a global service.
 */
export function isSentAnyway(
  sharers: readonly Bind[],
  project: string,
  isPreview: boolean,
): boolean {
  if (!isPreview && !sharers.every(isGlobal)) return false
  return sharers.every((bind) => {
    if (bind.isInHome) return false
    const inner = listTargets(bind.spec).flatMap((each) => findSubpath(each, bind.target) || [])
    const found = readSource(bind.source, { project, hidden: new Set(inner) })
    if ('reason' in found) return false
    if (bind.isReadOnly) return true
    const isWaiting = found.files.every(
      ({ path, data }) => data.length === 0 || posix.basename(path).startsWith('.git'),
    )
    if (isWaiting || hasDataFile(bind.source, found)) return false
    return !isPlainlyData(bind, found)
  })
}

function isPlainlyData({ source, target }: Bind, { files }: Source): boolean {
  const folders = files.flatMap(({ path }) => path.split('/').slice(0, -1))
  const words = [source, target, ...folders].flatMap(listWords)
  return (
    (DATA_TARGET.test(target) && target.startsWith('/var/')) ||
    words.some((word) => DATA_WORDS.has(word) && !VAGUE_WORDS.has(word))
  )
}

function isNamedLikeData({ source, target }: Bind): boolean {
  const words = [source, target].flatMap(listWords)
  return DATA_TARGET.test(target) || words.some((word) => DATA_WORDS.has(word))
}

function listWords(path: string): readonly string[] {
  return posix.basename(path).toLowerCase().split(/[-_.]/)
}

function isPlaceholder({ name }: FolderEntry): boolean {
  return /^\.(?:gitkeep|gitignore|keep|DS_Store)$/.test(posix.basename(name))
}
