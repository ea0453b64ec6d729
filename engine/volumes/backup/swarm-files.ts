/**
 * Stores the backup files of swarms in a repository. One of restic's snapshots holds the start of a
 * file, and names the snapshots with the parts that follow it (`rules/data/backup-parts.ts`). All have
 * the swarm's id as their host. Their tags are none of a volume's, so neither kind of backup is ever
 * listed, restored or expired as the other.
 */
import { randomBytes } from 'node:crypto'
import type { Writable } from 'node:stream'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { type Json, numberAt, textAt } from '../../../lib/json/json.ts'
import {
  type Blob,
  listUnusedParts,
  type Part,
  sumBytes,
} from '../../../rules/data/backup-parts.ts'
import type { BackupResult, SwarmBackupRequest } from './backups.ts'
import { listSnapshotIds, listSnapshots, REQUESTED_TAG, readTag, type Snapshot } from './listing.ts'
import type { Repository } from './repository.ts'
import type { OpenInput } from './whole-input.ts'

export const SWARM_TAG = 'tsswarm-swarm'
export const PART_TAG = 'tsswarm-images'
const FILE = 'swarm.backup'
const NAME_BYTES = 8

type Series = Pick<SwarmBackupRequest, 'swarmId' | 'series'>

export type StoredPart = Snapshot & Part
export type StoredFile = Snapshot & { readonly partNames: readonly string[] }

/** Both lists have the oldest first. */
export type SwarmListing = {
  readonly files: readonly StoredFile[]
  readonly parts: readonly StoredPart[]
}

/** Lists the backups of one series, or those of all swarms. */
export async function listSwarmFiles(repository: Repository, only?: Series): Promise<SwarmListing> {
  const tags = [SWARM_TAG, PART_TAG].map(
    (tag) => `--tag=${tag}${only ? `,series=${only.series}` : ''}`,
  )
  const all = await listSnapshots(repository, only ? [`--host=${only.swarmId}`, ...tags] : tags)
  const toBlob = (text: string): Blob => {
    const [digest = '', size] = text.split('@')
    return { digest, sizeBytes: Number(size) }
  }
  return {
    files: all
      .filter(({ tags }) => tags.includes(SWARM_TAG))
      .map((each) => ({ ...each, partNames: readList(each, 'parts') })),
    parts: all
      .filter(({ tags }) => tags.includes(PART_TAG))
      .map((each) => ({
        ...each,
        name: readTag(each.tags, 'part'),
        blobs: readList(each, 'blobs').map(toBlob),
      })),
  }
}

/** Returns those of the file's parts that the repository has, in their order. */
export function listParts(
  { parts }: SwarmListing,
  file: StoredFile | undefined,
): readonly StoredPart[] {
  const byName = new Map(parts.map((part) => [part.name, part]))
  return (file?.partNames ?? []).flatMap((name) => byName.get(name) ?? [])
}

/** restic leaves a snapshot that it cannot read out of a list, and that one may need a part. */
export async function listRemovableParts(
  repository: Repository,
  { parts, files }: SwarmListing,
): Promise<readonly StoredPart[]> {
  const unused = listUnusedParts(parts, files)
  if (unused.length === 0) return []
  const ids = await listSnapshotIds(repository)
  const all = await listSnapshots(repository, [])
  const read = new Set(all.map(({ id }) => id))
  const named = new Set(all.flatMap((each) => readList(each, 'parts')))
  return ids.every((id) => read.has(id)) ? unused.filter(({ name }) => !named.has(name)) : []
}

export function countPartBytes(parts: readonly Part[]): number {
  return sumBytes(parts.flatMap(({ blobs }) => blobs))
}

/** Each part has a path of its own, so that a user's `restic forget --keep-last` spares it. */
export async function savePart(
  repository: Repository,
  series: Series,
  blobs: readonly Blob[],
  open: OpenInput,
): Promise<Part & BackupResult> {
  const name = randomBytes(NAME_BYTES).toString('hex')
  const listed = blobs.map(({ digest, sizeBytes }) => `${digest}@${sizeBytes}`).join('+')
  const tags = [PART_TAG, `part=${name}`, `blobs=${listed}`]
  return { name, blobs, ...(await saveInput(repository, series, { tags, name, open })) }
}

export function saveStart(
  repository: Repository,
  request: SwarmBackupRequest,
  parts: readonly Part[],
  open: OpenInput,
): Promise<BackupResult> {
  const tags = [SWARM_TAG]
  if (request.isRequested) tags.push(REQUESTED_TAG)
  if (parts.length > 0) tags.push(`parts=${parts.map(({ name }) => name).join('+')}`)
  return saveInput(repository, request, { tags, name: FILE, open })
}

/** Returns the backup whose id begins so, and its parts. Throws if any of them is gone. */
export function getWhole(
  listing: SwarmListing,
  { address }: Repository,
  id: string,
): { readonly file: StoredFile; readonly parts: readonly StoredPart[] } {
  const file = listing.files.findLast((each) => each.id.startsWith(id))
  if (file === undefined) throw refusal(`${address} has no backup ${id} of the swarm`, 'not-found')
  const parts = listParts(listing, file)
  if (parts.length === file.partNames.length) return { file, parts }
  throw new SwarmError(
    'data-loss',
    `backup ${id} in ${address} lacks images, because snapshots with the tag ${PART_TAG} were removed: use another backup`,
  )
}

/** It takes no lock, because a repository that is full or read-only must give its backups back. */
export async function copySwarmFile(
  repository: Repository,
  { file, parts }: ReturnType<typeof getWhole>,
  output: Writable,
): Promise<void> {
  for (const { id, name } of [{ id: file.id, name: FILE }, ...parts])
    await repository.copy(['dump', '--no-lock', id, `/${name}`], output)
}

function readList({ tags }: Snapshot, key: string): readonly string[] {
  return readTag(tags, key).split('+').filter(Boolean)
}

/** Returns the id of the new snapshot. An input that fails leaves none. */
async function saveInput(
  repository: Repository,
  { swarmId, series }: Series,
  {
    tags,
    name,
    open,
  }: { readonly tags: readonly string[]; readonly name: string; readonly open: OpenInput },
): Promise<BackupResult> {
  let summary: Json
  const onJson = (json: Json): void => {
    if (textAt(json, 'message_type') === 'summary') summary = json
  }
  const marks = [`--host=${swarmId}`, ...[...tags, `series=${series}`].map((tag) => `--tag=${tag}`)]
  const args = ['backup', '--json', ...marks, '--stdin', `--stdin-filename=${name}`]
  await repository.runUnlocking(args, { onJson, input: open })
  const snapshot = textAt(summary, 'snapshot_id')
  if (snapshot === '') throw new SwarmError('unknown', 'restic did not name the new backup')
  return { snapshot, bytes: numberAt(summary, 'total_bytes_processed') }
}
