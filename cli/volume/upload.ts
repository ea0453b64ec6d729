/** Uploads a folder of this computer into a volume, for `volume import` and `stack deploy`. */
import { createReadStream, readFileSync } from 'node:fs'
import { readlink } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { formatBytes } from '../../lib/amount.ts'
import { isCode, messageOf, refusal } from '../../lib/errors.ts'
import { checkAtRest, checkUnchanged } from '../../lib/io/folder-at-rest.ts'
import {
  countFileBytes,
  countNeededBytes,
  type FolderListing,
  hashListing,
  inFolder,
  listFolder,
} from '../../lib/io/folder-listing.ts'
import { HardLinks } from '../../lib/io/hard-links.ts'
import { joinPieces, type TarEntry, type TarWriter, writeTar } from '../../lib/io/tar.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import type { Input } from '../../rules/api/operations.ts'
import { formatSums, keyOfPath, SUMS_FILE } from '../../rules/data/folder-merge.ts'
import { toRequest } from '../client.ts'
import type { Invocation } from '../command.ts'
import { permissionsOf, withSlashes } from '../local-files.ts'
import { newDisplay } from '../service/wait.ts'
import { canRedraw } from '../text/colour.ts'
import { sendChange } from './calls.ts'
import { addOwnFile, isMerged, stampOf, withSums } from './file-sums.ts'

export type CommandContext = Pick<Invocation, 'flags' | 'world' | 'client'>
type Request = Input<'POST /volumes/:name/import'>

export type Upload = {
  readonly listing: FolderListing
  /** The folder's name in messages. */
  readonly shown: string
  /** The entries whose owner means nothing in a container, so that every user may write to them. */
  readonly opens: 'none' | 'public-folders' | 'all'
  /** If this is set, the volume gets the sums of the files, so that later deployments can merge changes. */
  readonly hasSums?: boolean
  /** Every checkout has all files of such a folder, so a later merge deletes those that it lacks. */
  readonly areSettings?: boolean
}

/** Docker Desktop lets every user of a container write to the folders of macOS and Windows. */
export const OWN_OPENING: Upload['opens'] = process.platform === 'linux' ? 'none' : 'all'
const SMALL_FILE_BYTES = 65_536
const PROGRESS_MS = { terminal: 200, plain: 5_000 }

/** Lists a folder, and refuses one that is in use. `waiver` is as for `checkAtRest`. */
export async function readUpload(
  path: string,
  shown: string,
  waiver: string | undefined,
): Promise<Upload> {
  const listing = await listFolder(path).catch((error: unknown) => {
    throw describeFailure(error, shown)
  })
  await checkAtRest(listing, shown, waiver)
  return { listing, shown, opens: OWN_OPENING }
}

/** Returns a text by which `compareFolder` recognises this state of the folder. */
function newFingerprint(listing: FolderListing): string {
  const top = listing.entries[0]?.stats
  const identity = `${top?.isFile() ? 'file' : 'folder'}.${top?.ino}.${top?.birthtimeNs}`
  return [identity, hashListing(listing, true), hashListing(listing, false)].join(' ')
}

/** Another checkout of the same files has other times, so only its names and sizes count. */
export function compareFolder(
  listing: FolderListing,
  fingerprint: string,
): 'same' | 'changed' | 'other' {
  const [folder, times, names] = newFingerprint(listing).split(' ')
  const was = fingerprint.split(' ')
  if (folder === was[0]) return times === was[1] ? 'same' : 'changed'
  return names === was[2] ? 'same' : 'other'
}

/** Returns whether this very folder was uploaded, and no file of it has been touched since. */
export function isAsUploaded(listing: FolderListing, fingerprint: string): boolean {
  return newFingerprint(listing) === fingerprint
}

/** Begins the import and sends the files. Returns the id of the operation. */
export async function sendUpload(
  given: CommandContext,
  upload: Upload,
  { name, body }: Request,
): Promise<string> {
  const { listing, shown } = upload
  const sizes = { Bytes: countNeededBytes(listing), Fingerprint: newFingerprint(listing) }
  const operation = await sendChange(given, 'POST /volumes/:name/import', {
    name,
    body: { ...body, ...sizes },
  })
  const progress = newProgress(given, `${shown}: uploading to ${name}`, [listing])
  const archive = writeTar(async (writer) => {
    const top = listing.entries[0]?.stats.isFile() ? basename(upload.shown) : '.'
    const add: TarWriter['add'] = (entry, data = []) =>
      writer.add(withAccess(entry, upload), progress.count(data))
    const sums = new Map<string, string>()
    const entries = listing.entries.filter((entry) => entry.name !== SUMS_FILE)
    const summing = upload.hasSums ? withSums({ add }, sums) : { add }
    await addListing(summing, { ...listing, entries }, top).catch((error: unknown) => {
      throw describeFailure(error, shown)
    })
    const sent = entries.flatMap(({ name, stats }) => {
      const path = name || top
      const [sum, stamp] = [isMerged(name) && sums.get(path), stampOf(stats)]
      const named = upload.areSettings ? path : undefined
      return sum ? [[keyOfPath(path), { sum, stamp, path: named }] as const] : []
    })
    if (sent.length > 0) await addOwnFile(writer, formatSums(new Map(sent)))
    // Without its end, the node refuses the archive.
    await checkUnchanged(listing, shown)
  })
  const { path, ...call } = toRequest('POST /volumes/:name/upload', { name, operation })
  const headers = { 'Content-Type': 'application/x-tar' }
  try {
    await given.client.upload(path, { ...call, headers }, joinPieces(archive))
  } catch (error) {
    // The node would wait a minute for an upload that has not begun.
    await given.client.ask('POST /volumes/:name/cancel', { name, body: {} }).catch(() => undefined)
    if (!isCode(error, 'unavailable') && !isCode(error, 'cancelled')) throw error
    throw refusal(
      `the upload has lost its node (${messageOf(error)}), and volume ${name} got none of the files: run the command again`,
      'unavailable',
    )
  } finally {
    progress.end()
  }
  return operation
}

/** Adds the files to an archive, with their owners. `top` is the name of the first entry. */
export async function addListing(
  writer: TarWriter,
  { path: root, entries }: FolderListing,
  top: string,
): Promise<void> {
  const links = new HardLinks()
  for (const { name: inner, stats } of entries) {
    const [name, path] = [inner === '' ? top : inFolder(top, inner), join(root, inner)]
    const common = {
      name,
      mode: permissionsOf({ mode: Number(stats.mode) }),
      uid: Number(stats.uid),
      gid: Number(stats.gid),
      modifiedMs: Math.max(0, Number(stats.mtimeMs)),
      sizeBytes: 0,
      target: '',
    }
    const earlier = links.add(name, stats)
    const sizeBytes = Number(stats.size)
    if (earlier !== undefined) await writer.add({ ...common, kind: 'same', target: earlier })
    else if (stats.isDirectory()) await writer.add({ ...common, kind: 'folder' })
    else if (stats.isSymbolicLink())
      await writer.add({ ...common, kind: 'link', target: withSlashes(await readlink(path)) })
    else await writer.add({ ...common, kind: 'file', sizeBytes }, readData(path, sizeBytes))
  }
}

async function* readData(path: string, sizeBytes: number): AsyncGenerator<Uint8Array> {
  const pieces: AsyncIterable<Uint8Array> | readonly Uint8Array[] =
    sizeBytes <= SMALL_FILE_BYTES ? [readFileSync(path)] : createReadStream(path)
  let bytes = 0
  for await (const piece of pieces) {
    bytes += piece.length
    if (bytes > sizeBytes) break
    yield piece
  }
  if (bytes !== sizeBytes)
    throw refusal(`${path} has changed while it was copied: stop what writes to it`, 'aborted')
}

export function withAccess(entry: TarEntry, { opens }: Upload): TarEntry {
  const isFolder = entry.kind === 'folder'
  const isOpen = opens === 'all' || (opens !== 'none' && isFolder && (entry.mode & 0o004) !== 0)
  return isOpen ? { ...entry, mode: entry.mode | (isFolder ? 0o777 : 0o666) } : entry
}

function describeFailure(error: unknown, shown: string): unknown {
  const code = systemCodeOf(error)
  if (code === 'EACCES' || code === 'EPERM')
    return refusal(
      `${shown} has files that you may not read (${messageOf(error)}): run this command once with 'sudo --preserve-env', which keeps your context and your SSH agent`,
      'permission-denied',
    )
  return code.startsWith('E') ? refusal(`${shown} cannot be read: ${messageOf(error)}`) : error
}

type Pieces = AsyncIterable<Uint8Array> | Iterable<Uint8Array>
type Progress = {
  readonly count: (data: Pieces) => AsyncIterable<Uint8Array>
  readonly end: () => void
}

export function newProgress(
  { flags, world }: CommandContext,
  title: string,
  listings: readonly FolderListing[],
): Progress {
  const total = listings.reduce((sum, each) => sum + countFileBytes(each), 0)
  const show = flags.has('quiet') || flags.has('json') ? () => undefined : newDisplay(world)
  const everyMs = canRedraw(world) ? PROGRESS_MS.terminal : PROGRESS_MS.plain
  const filesMax = listings.reduce((sum, { entries }) => sum + entries.length, 0)
  let [bytes, files, shownMs] = [0, 0, world.nowMs()]
  show(new Map([[title, `${title}: ${formatBytes(total)}`]]))
  async function* count(data: Pieces): AsyncGenerator<Uint8Array> {
    for await (const piece of data) {
      bytes += piece.length
      if (world.nowMs() - shownMs >= everyMs) {
        shownMs = world.nowMs()
        const done = `${formatBytes(bytes)} of ${formatBytes(total)}, ${files} of ${filesMax} files`
        show(new Map([[title, `${title}: ${done}`]]))
      }
      yield piece
    }
  }
  return {
    count: (data) => {
      files = Math.min(files + 1, filesMax)
      return count(data)
    },
    end: () => show(new Map()),
  }
}
