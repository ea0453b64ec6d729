/**
 * Checks that nothing writes to a folder that is being imported. A copy of a running database is
 * damaged, and lacks the later writes. No single sign is enough: a user who is not root sees few
 * processes, and a database that is idle changes no file.
 */

import { readlinkSync } from 'node:fs'
import { readdir, readFile, stat } from 'node:fs/promises'
import { posix } from 'node:path'
import { SECOND_MS } from '../clock.ts'
import { refusal } from '../errors.ts'
import { type FolderEntry, type FolderListing, hashListing, listFolder } from './folder-listing.ts'
import { raceTimeout } from './timeout.ts'

/** The files that a server deletes or empties when it shuts down. */
const RUN_FILES: ReadonlyMap<string, string> = new Map([
  ['postmaster.pid', 'PostgreSQL'],
  ['ibtmp1', 'MySQL or MariaDB'],
  ['mongod.lock', 'MongoDB'],
])
/** Redis keeps its dump closed, and works in the dump's folder. */
const REDIS_FILE = 'dump.rdb'
const WRITE_MODES = 0o3

/** `shown` names the folder in errors. `waiver` says how to take the files of a crashed database. */
export async function checkAtRest(
  listing: FolderListing,
  shown: string,
  waiver: string | undefined,
): Promise<void> {
  const writer = await findWriter(listing)
  if (writer !== undefined)
    throw refusal(
      `${shown} is in use by ${writer}, and a copy of it could be damaged: stop that program first, for example with 'docker compose down'`,
      'failed-precondition',
    )
  const left = listing.entries.find(isRunFile)
  if (left === undefined || waiver === undefined) return
  throw refusal(
    `${shown} has the file ${left.name}, so ${RUN_FILES.get(posix.basename(left.name))} is running or was not shut down: stop it, for example with 'docker compose down --timeout 300'. If it has crashed and is not running, ${waiver}`,
    'failed-precondition',
  )
}

export async function checkUnchanged(before: FolderListing, shown: string): Promise<void> {
  const after = await listFolder(before.path).catch(() => undefined)
  if (after !== undefined && hashListing(after, true) === hashListing(before, true)) return
  throw refusal(
    `${shown} has changed while it was copied: stop the program that writes to it, and try again`,
    'aborted',
  )
}

function isRunFile({ name, stats }: FolderEntry): boolean {
  return RUN_FILES.has(posix.basename(name)) && stats.size > 0n
}

/** A container has other paths for the files, so they are compared by their inodes. */
async function findWriter({ entries }: FolderListing): Promise<string | undefined> {
  const files = new Set(
    entries.filter(({ stats }) => stats.isFile()).map(({ stats }) => keyOf(stats)),
  )
  const dumps = entries.filter(({ name }) => posix.basename(name) === REDIS_FILE)
  const folders = new Set(dumps.map(({ name }) => name.slice(0, -REDIS_FILE.length)))
  const redisFolders = new Set(
    entries.filter(({ name }) => folders.has(name && `${name}/`)).map(({ stats }) => keyOf(stats)),
  )
  const pids = (await readdir('/proc').catch(() => [])).filter((name) => /^\d+$/.test(name))
  const names = new Set(entries.map(({ name }) => posix.basename(name)))
  // A single file has another name in its container.
  const mayMatch = (target: string): boolean =>
    target.startsWith('/') && (entries.length === 1 || names.has(posix.basename(target)))
  const lockers = await listLockers(files)
  for (const pid of pids) {
    const isWriter =
      lockers.has(pid) ||
      (await writesTo(pid, files, mayMatch)) ||
      (redisFolders.size > 0 &&
        redisFolders.has(await readKey(`/proc/${pid}/cwd`)) &&
        /redis|valkey|keydb/.test(await readProc(`${pid}/comm`)))
    if (isWriter) return `${(await readProc(`${pid}/comm`)).trim()} (process ${pid})`
  }
  return undefined
}

/** Every user can read the locks. SQLite holds one for as long as it has a write-ahead log open. */
async function listLockers(files: ReadonlySet<string>): Promise<ReadonlySet<string>> {
  const locks = (await readProc('locks')).matchAll(/ (\d+) ([\da-f]+):([\da-f]+):(\d+) /g)
  const held = [...locks].filter(([, , high = '', low = '', ino = '']) => {
    const [major, minor] = [BigInt(`0x${high}`), BigInt(`0x${low}`)]
    const dev = (major << 8n) | (minor & 0xffn) | ((minor >> 8n) << 20n)
    return files.has(keyOf({ dev, ino: BigInt(ino) }))
  })
  return new Set(held.map(([, pid = '']) => pid))
}

/** A host has very many open files, so only those for which `mayMatch` holds are looked at. */
async function writesTo(
  pid: string,
  files: ReadonlySet<string>,
  mayMatch: (target: string) => boolean,
): Promise<boolean> {
  for (const fd of await readdir(`/proc/${pid}/fd`).catch(() => [])) {
    const path = `/proc/${pid}/fd/${fd}`
    if (!mayMatch(readTarget(path))) continue
    const info = await readProc(`${pid}/fdinfo/${fd}`)
    const flags = Number.parseInt(/^flags:\s*(\d+)/m.exec(info)?.[1] ?? '0', 8)
    if ((flags & WRITE_MODES) !== 0 && files.has(await readKey(path))) return true
  }
  return false
}

function readTarget(link: string): string {
  try {
    return readlinkSync(link)
  } catch {
    return ''
  }
}

function keyOf({ dev, ino }: { readonly dev: bigint; readonly ino: bigint }): string {
  return `${dev} ${ino}`
}

async function readKey(path: string): Promise<string> {
  // The file can be on a server that does not answer.
  return (
    (await raceTimeout(
      stat(path, { bigint: true }).then(keyOf, () => ''),
      SECOND_MS,
    )) ?? ''
  )
}

function readProc(name: string): Promise<string> {
  return readFile(`/proc/${name}`, 'utf8').catch(() => '')
}
