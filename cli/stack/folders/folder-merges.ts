/**
 * Brings the files that the user has changed into the volume of their folder (docs/folders.md). The
 * volume's home compares them. No data is deleted, because another checkout may just lack it.
 */
import { randomBytes } from 'node:crypto'
import { statSync } from 'node:fs'
import { basename, posix } from 'node:path'
import { messageOf, refusal, SwarmError } from '../../../lib/errors.ts'
import type { FolderEntry, FolderListing } from '../../../lib/io/folder-listing.ts'
import { joinPieces, type TarWriter, writeTar } from '../../../lib/io/tar.ts'
import { textAt } from '../../../lib/json/json.ts'
import { findSubpath } from '../../../lib/linux-paths.ts'
import type { Input } from '../../../rules/api/operations.ts'
import type { MergeOffer, MergeReply } from '../../../rules/api/volume-merges.ts'
import { formatLosses } from '../../../rules/data/accepted-losses.ts'
import { formatOffer, MERGE_ENTRIES_MAX } from '../../../rules/data/folder-merge.ts'
import { type Client, toRequest } from '../../client.ts'
import { escapeLine } from '../../text/control-characters.ts'
import { addOwnFile, isMerged, stampOf, withSums } from '../../volume/file-sums.ts'
import {
  addListing,
  type CommandContext,
  isAsUploaded,
  newProgress,
  type Upload,
  withAccess,
} from '../../volume/upload.ts'
import { listProgramFiles } from './data-source.ts'
import type { FolderVolume } from './folder-volumes.ts'

export type FolderMerge = Upload & {
  readonly name: string
  readonly id: string
  readonly offer: MergeOffer
  readonly reply: MergeReply
  /** These services mount a changed file. */
  readonly services: readonly string[]
}

type Step = Input<'POST /volumes/:name/merge'>['step']

const NAMES_MAX = 10

/** Compares a folder with its volume. Returns undefined if a program has written all of its files. */
export async function compareWithVolume(
  { name, shown, source, binds, status }: FolderVolume,
  upload: Omit<Upload, 'shown'>,
  { client, project }: { readonly client: Client; readonly project: string },
): Promise<FolderMerge | undefined> {
  const { listing } = upload
  const held = listProgramFiles(listing, statSync(project, { bigint: true }).uid)
  const entries = listEntries({ ...upload, shown })
  if ([...entries.values()].every(({ name, stats }) => stats.isDirectory() || held.has(name)))
    return undefined
  if (entries.size > MERGE_ENTRIES_MAX)
    throw refusal(`it has more than ${MERGE_ENTRIES_MAX} files: move the uploaded data away`)
  const sources = new Set(binds.map((bind) => findSubpath(bind.source, source)))
  const sums = new Map<string, string>()
  const { Fingerprint } = status?.Imported ?? {}
  const newOffer = (): MergeOffer => ({
    Entries: Array.from(entries, ([Path, { name, stats }]) => ({
      Path,
      Stamp: stampOf(stats),
      ...(sums.has(Path) && { Sum: sums.get(Path) }),
      ...(held.has(name) && { IsHeld: true }),
      ...(sources.has(name) && { IsInPlace: true }),
    })),
    ...(Fingerprint && { Upload: isAsUploaded(listing, Fingerprint) ? 'same' : 'other' }),
    AreSettings: upload.areSettings,
    Overwrites: client.acceptedLosses.includes(name),
  })
  const merge = { ...upload, name, shown, id: randomBytes(8).toString('hex') }
  let reply = await send(client, { ...merge, offer: newOffer() }, 'compare')
  if (reply.Unsummed.length > 0) {
    const drain: TarWriter['add'] = async (_entry, data = []) => {
      for await (const _piece of data);
    }
    await addFiles(withSums({ add: drain }, sums), merge, reply.Unsummed)
    reply = await send(client, { ...merge, offer: newOffer() }, 'compare')
  }
  const services = binds.flatMap(({ source: part, spec }) => {
    const isReached = (path: string): boolean =>
      findSubpath(posix.join(source, entries.get(path)?.name ?? path), part) !== undefined
    return reply.Changed.some(isReached) ? textAt(spec, 'Name') : []
  })
  return { ...merge, offer: newOffer(), reply, services }
}

/** Returns whether the volume has files that every checkout should have. A home that is down says no. */
export function hasSettings(client: Client, name: string): Promise<boolean> {
  return send(client, { name, id: '0', offer: { Entries: [] } }, 'compare').then(
    ({ Changed }) => Changed.length > 0,
    () => false,
  )
}

/** Returns the refusal of a merge in which both sides have changed a file. */
export function describeConflicts({ name, reply: { Conflicts } }: FolderMerge): string | undefined {
  if (Conflicts.length === 0) return undefined
  const text = `has files that differ from those in volume ${name}, where they may have changed too: ${formatPaths(Conflicts)}. Yours would replace them (to keep them, make yours the same, or delete yours)`
  return formatLosses([{ volume: name, text }])
}

export function formatPaths(paths: readonly string[]): string {
  const more = paths.length > NAMES_MAX ? ` and ${paths.length - NAMES_MAX} more` : ''
  return paths.slice(0, NAMES_MAX).map(escapeLine).join(', ') + more
}

export async function mergeFolder(given: CommandContext, merge: FolderMerge): Promise<void> {
  const { name, shown, offer, reply } = merge
  const changed = new Set(reply.Changed)
  const entries = [...listEntries(merge)].flatMap(([path, each]) => (changed.has(path) ? each : []))
  const title = `${shown}: updating ${name}`
  const progress = changed.size > 0 ? newProgress(given, title, [{ path: '', entries }]) : undefined
  const addChanged = async (writer: TarWriter): Promise<void> => {
    const sums = new Map<string, string>()
    const add: TarWriter['add'] = (entry, data = []) =>
      writer.add(withAccess(entry, merge), progress?.count(data))
    await addFiles(withSums({ add }, sums), merge, reply.Changed)
    // Without its end, the node refuses the archive.
    const late = offer.Entries.find(({ Path, Sum }) => changed.has(Path) && Sum !== sums.get(Path))
    if (late) throw refusal(`${late.Path} has just changed: run the command again`, 'aborted')
  }
  try {
    await send(given.client, merge, 'write', addChanged)
  } catch (cause) {
    const code = cause instanceof SwarmError ? cause.code : 'unknown'
    const text = `the changed files of ${shown} did not arrive, and no service has changed: ${messageOf(cause)}`
    throw new SwarmError(code, text, { cause })
  } finally {
    progress?.end()
  }
}

/** Puts the former files back. It never throws, so the deployment's failure stays the error. */
export async function undoMerges(
  { client, world }: CommandContext,
  merges: readonly Pick<FolderMerge, 'name' | 'id' | 'shown'>[],
): Promise<void> {
  for (const merge of merges) {
    const { name, shown } = merge
    const stay = (why: string): string =>
      `warning: changed files of ${shown} may be left in volume ${name} (${why}): deploy the former ones`
    world.warn(
      await send(client, { ...merge, offer: { Entries: [] } }, 'undo').then(
        ({ Conflicts }) =>
          Conflicts.length > 0
            ? stay(`a service has changed ${formatPaths(Conflicts)}`)
            : `note: the changed files of ${shown} were taken back`,
        (error: unknown) => stay(messageOf(error)),
      ),
    )
  }
}

/** Returns the entries by their paths in the volume. */
function listEntries({ listing, shown }: Upload): ReadonlyMap<string, FolderEntry> {
  const entries = listing.entries.filter(({ name, stats }) =>
    name === '' ? stats.isFile() : isMerged(name),
  )
  return new Map(entries.map((entry) => [entry.name || basename(shown), entry]))
}

/** Each file is added alone, so that a hard link gets its own contents. */
async function addFiles(
  writer: TarWriter,
  upload: Upload,
  paths: readonly string[],
): Promise<void> {
  const all = listEntries(upload)
  for (const path of paths) {
    const entry = all.get(path)
    const one: FolderListing = { ...upload.listing, entries: entry ? [entry] : [] }
    await addListing(writer, one, entry?.name === '' ? path : '')
  }
}

async function send(
  client: Client,
  { name, id, offer }: Pick<FolderMerge, 'name' | 'id' | 'offer'>,
  step: Step,
  addMore?: (writer: TarWriter) => Promise<void>,
): Promise<MergeReply> {
  const archive = writeTar(async (writer) => {
    await addOwnFile(writer, formatOffer(offer))
    await addMore?.(writer)
  })
  const { path, ...call } = toRequest('POST /volumes/:name/merge', { name, step, id })
  const headers = { 'Content-Type': 'application/x-tar' }
  const text = await client.upload(path, { ...call, headers }, joinPieces(archive))
  return JSON.parse(text)
}
