/**
 * Compares the files of a project's folder with those of its volume, and writes the changed ones.
 * `rules/data/folder-merge.ts` decides. Containers may change the volume meanwhile, so each path is
 * opened through `open-in-root.ts`.
 */

import { type BigIntStats, constants, createReadStream } from 'node:fs'
import { type FileHandle, lchown, mkdir, open, rename, rm, rmdir, symlink } from 'node:fs/promises'
import { posix } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { isCode, refusal } from '../../lib/errors.ts'
import { type Pieces, sumContents, sumLink } from '../../lib/io/content-sum.ts'
import { type TarEntry, type TarPart, writeTar } from '../../lib/io/tar.ts'
import { namesOf } from '../../lib/linux-paths.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import type { MergeEntry, MergeOffer, MergeReply } from '../../rules/api/volume-merges.ts'
import {
  ABSENT,
  FOLDER,
  findOfferedSum,
  formatOffer,
  formatSums,
  GONE,
  judgeFile,
  keyOfPath,
  type Sent,
  SUMS_FILE,
  splitSum,
} from '../../rules/data/folder-merge.ts'
import { ENTRIES_PER_TURN, readSums } from './merge-lists.ts'
import { entryOf, fdPathOf, type OpenedFile, openInRoot, toRefusal } from './open-in-root.ts'
import { openFolder, setAttributes } from './unpack.ts'

/** This is the volume's file as the comparison has found it. */
type Found = { readonly sum: string; readonly stats?: BigIntStats; readonly target: string }
type Write = { readonly entry: MergeEntry; readonly sent: Sent | undefined; readonly found: Found }

export type Comparison = {
  readonly reply: MergeReply
  readonly writes: ReadonlyMap<string, Write>
  /** The volume has these sums after the merge. */
  readonly sums: ReadonlyMap<string, Sent>
}

const UNFINISHED = `${SUMS_FILE}.new`
const LIST: TarEntry = {
  name: SUMS_FILE,
  kind: 'file',
  mode: 0o600,
  uid: process.getuid?.() ?? 0,
  gid: process.getgid?.() ?? 0,
  sizeBytes: 0,
  modifiedMs: 0,
  target: '',
}

/** `isWhole` says that the offer lists all files of the folder. */
export async function compareOffer(
  root: string,
  offer: MergeOffer,
  isWhole: boolean,
): Promise<Comparison> {
  const known = await findSums(root)
  const [sums, unseen] = [new Map(known), new Map(isWhole ? known : [])]
  for (const [at, { Path }] of offer.Entries.entries()) {
    if (at % ENTRIES_PER_TURN === 0) await setImmediate()
    unseen.delete(keyOfPath(Path))
  }
  const deleted = [...unseen.values()].flatMap(({ path }): readonly MergeEntry[] =>
    path === undefined ? [] : [{ Path: path, Stamp: GONE, Sum: ABSENT }],
  )
  const writes = new Map<string, Write>()
  const [Unsummed, Conflicts, Held]: [string[], string[], string[]] = [[], [], []]
  let isCurrent = true
  for (const [at, entry] of [...offer.Entries, ...deleted].entries()) {
    if (at % ENTRIES_PER_TURN === 0) await setImmediate()
    const { Path: path, Stamp: stamp } = entry
    const key = keyOfPath(path)
    const sent = entry.Replaces ? { sum: entry.Replaces, stamp: '' } : known?.get(key)
    const offered = findOfferedSum(entry, sent)
    const record = (sum: string) =>
      sums.set(key, { sum, stamp, path: offer.AreSettings ? path : undefined })
    if (offered === undefined) Unsummed.push(path)
    else if (offered === sent?.sum || (known === undefined && offer.Upload === 'same')) {
      record(offered)
      isCurrent &&= sent !== undefined && sent.stamp !== GONE
    } else if (entry.IsHeld) Held.push(path)
    else {
      const found = await look(root, path)
      const before = known === undefined && offer.Upload ? undefined : (sent?.sum ?? ABSENT)
      const verdict = judgeFile({ offered, sent: before, found: found.sum }, offer.Overwrites)
      if (verdict === 'conflict') Conflicts.push(path)
      if (verdict === 'write') writes.set(path, { entry, sent, found })
      if (offered === ABSENT) sums.delete(key)
      else record(offered)
      isCurrent = false
    }
  }
  let Missing = 0
  for (const [key, { sum, stamp }] of sums)
    if (unseen.has(key) && stamp !== GONE && sum !== FOLDER) {
      sums.set(key, { sum, stamp: GONE })
      Missing++
    }
  const IsCurrent = isCurrent && Missing === 0
  const reply = { Unsummed, Changed: [...writes.keys()], Conflicts, Held, Missing, IsCurrent }
  return { reply, writes, sums }
}

/** Returns the archive whose merge undoes these writes. */
export function packUndo(root: string, { writes }: Comparison): AsyncIterable<Uint8Array> {
  const Entries = [...writes.values()].map(({ entry, sent, found }): MergeEntry => {
    const isAsSent = splitSum(sent?.sum ?? '').contents === found.sum
    // A merge that breaks off has not stored its sums.
    const Replaces = entry.Sum
    return { ...entry, Sum: sent && isAsSent ? sent.sum : found.sum, Replaces, Stamp: 'undone' }
  })
  const AreSettings = [...writes.values()].some(({ sent }) => sent?.path !== undefined)
  const list = Buffer.from(formatOffer({ Entries, AreSettings }))
  return writeTar(async (writer) => {
    await writer.add({ ...LIST, sizeBytes: list.length }, [list])
    for (const [name, { found }] of writes) {
      const { stats, target } = found
      if (stats === undefined) continue
      const kind = stats.isFile() ? 'file' : stats.isSymbolicLink() ? 'link' : 'folder'
      const sizeBytes = stats.isFile() ? Number(stats.size) : 0
      const entry = { ...accessOf(stats), name, kind, target, sizeBytes } as const
      await using file = await openUnchanged(root, name, found)
      const data = file && stats.isFile() ? createReadStream(fdPathOf(file)) : []
      await writer.add({ ...entry, modifiedMs: Number(stats.mtimeMs) }, data)
    }
  })
}

/** Writes the files of the archive that the comparison wants. The sums go last, so a crash only repeats work. */
export async function applyMerge(
  root: string,
  { writes, sums }: Comparison,
  parts: AsyncIterable<TarPart>,
): Promise<void> {
  const due = new Map(writes)
  for await (const { entry, data } of parts) {
    const path = namesOf(entry.name).join('/')
    const write = due.get(path)
    if (write === undefined || write.entry.Sum === ABSENT) continue
    due.delete(path)
    await place(root, write, entry, data).catch((error: unknown) => {
      throw toRefusal(error, path)
    })
  }
  // A folder comes before its contents, and must go after them.
  for (const [path, { entry, found }] of [...due].reverse()) {
    if (entry.Sum !== ABSENT) throw refusal(`the archive lacks ${path}`)
    await remove(root, path, found)
  }
  await using top = await openFolder(root, ['/'])
  await replaceFile(top, SUMS_FILE, LIST, [Buffer.from(formatSums(sums))])
}

async function findSums(root: string): Promise<Map<string, Sent> | undefined> {
  await using file = (await find(root, SUMS_FILE))?.handle
  if (file === undefined || !(await file.stat()).isFile()) return undefined
  return await readSums(createReadStream(fdPathOf(file)))
}

function find(root: string, path: string): Promise<OpenedFile | undefined> {
  return openInRoot(root, path, { isLastFollowed: false }).catch((error: unknown) => {
    // The service may have a file in the place of a folder on the way.
    if (!isCode(error, 'not-found') && !isCode(error, 'invalid-argument')) throw error
    return undefined
  })
}

async function look(root: string, path: string): Promise<Found> {
  const { handle, target = '' } = (await find(root, path)) ?? {}
  await using file = handle
  if (file === undefined) return { sum: ABSENT, target }
  const stats = await file.stat({ bigint: true })
  if (stats.isFile())
    return { sum: await sumContents(createReadStream(fdPathOf(file))), stats, target }
  if (stats.isSymbolicLink()) return { sum: await sumLink(target), stats, target }
  // A socket or a pipe is never replaced, like a folder.
  return { sum: FOLDER, stats, target }
}

/** Throws if a service has changed the file since the comparison. */
async function openUnchanged(
  root: string,
  path: string,
  { stats: before }: Found,
): Promise<FileHandle | undefined> {
  const file = (await find(root, path))?.handle
  const now = await file?.stat({ bigint: true })
  const isSame = (['ino', 'size', 'mtimeNs'] as const).every((key) => now?.[key] === before?.[key])
  if (isSame || (now?.isDirectory() && before?.isDirectory())) return file
  await file?.close()
  throw refusal(`a service has just changed ${path}: run the command again`, 'already-exists')
}

async function place(root: string, write: Write, given: TarEntry, data: Pieces): Promise<void> {
  const { entry, sent, found } = write
  const { dir, base: name } = posix.parse(entry.Path)
  await using parent = await openFolder(root, ['/', ...namesOf(dir)])
  const verify = (): Promise<FileHandle | undefined> => openUnchanged(root, entry.Path, found)
  const check = async (): Promise<void> => (await verify())?.close()
  const path = entryOf(parent, name)
  if (given.kind === 'folder') {
    await check()
    await rm(path, { force: true })
    await mkdir(path)
    await using folder = await open(path, constants.O_DIRECTORY | constants.O_NOFOLLOW)
    return await setAttributes(folder, given)
  }
  if (given.kind === 'link') {
    await check()
    await rm(path, { force: true })
    await symlink(given.target, path)
    return await lchown(path, given.uid, given.gid)
  }
  if (given.kind !== 'file') throw refusal(`${entry.Path} is neither a file, a folder nor a link`)
  const old = found.stats?.isFile() ? accessOf(found.stats) : undefined
  const hasNewMode = sent && splitSum(sent.sum).access !== splitSum(entry.Sum ?? '').access
  // The service may have made the file its own.
  const access = { ...given, ...old, ...(hasNewMode && { mode: given.mode }) }
  if (old === undefined || !entry.IsInPlace)
    return await replaceFile(parent, name, access, data, check)
  await using present = await verify()
  await using file = await open(present ? fdPathOf(present) : path, 'w')
  await fill(file, access, data)
}

async function remove(root: string, path: string, found: Found): Promise<void> {
  await using file = await openUnchanged(root, path, found)
  if (file === undefined) return
  const { dir, base: name } = posix.parse(path)
  await using parent = await openFolder(root, ['/', ...namesOf(dir)])
  if (found.sum !== FOLDER) return await rm(entryOf(parent, name))
  await rmdir(entryOf(parent, name)).catch((error: unknown) => {
    if (systemCodeOf(error) !== 'ENOTEMPTY') throw error
  })
}

async function replaceFile(
  parent: FileHandle,
  name: string,
  entry: TarEntry,
  data: Pieces,
  check?: () => Promise<void>,
): Promise<void> {
  const unfinished = entryOf(parent, UNFINISHED)
  await rm(unfinished, { force: true })
  try {
    await using file = await open(unfinished, 'wx', 0o600)
    await fill(file, entry, data)
    await check?.()
    await rename(unfinished, entryOf(parent, name))
  } finally {
    await rm(unfinished, { force: true })
  }
}

/** The file gets the present time, because caches such as PHP's notice only a newer one. */
async function fill(file: FileHandle, entry: TarEntry, data: Pieces): Promise<void> {
  for await (const piece of data) await file.appendFile(piece)
  await setAttributes(file, { ...entry, modifiedMs: Date.now() })
  await file.sync()
}

function accessOf({ uid, gid, mode }: BigIntStats): Pick<TarEntry, 'uid' | 'gid' | 'mode'> {
  return { uid: Number(uid), gid: Number(gid), mode: Number(mode) & 0o7777 }
}
