/** Lists restic's snapshots, and converts between their tags and the marks of a volume's backup. */
import { type Json, numberAt, objectsAt, textAt, textsAt, timeAt } from '../../../lib/json/json.ts'
import {
  type BackupMarks,
  type BackupMethod,
  emptyBackupOwner,
  emptyStackMarks,
  type StackMarks,
} from '../../../proto/gen/backups.ts'
import type { DatedBackup } from '../../../rules/data/backup-retention.ts'
import type { Repository } from './repository.ts'

export const VOLUME_TAG = 'tsswarm'
export const REQUESTED_TAG = 'requested'
const COPY_TAG = 'data-from='
const METHODS: readonly BackupMethod[] = ['snapshot', 'stopped', 'live']

export type Snapshot = DatedBackup & {
  readonly host: string
  /** The folder that was backed up. */
  readonly path: string
  readonly bytes: number
  readonly tags: readonly string[]
  readonly isOfSwarm: boolean
  /** The series as its tag has it. That of a swarm is no number. */
  readonly seriesTag: string
}

/** Returns restic's flags for a new backup of a volume. */
export function listMarkFlags(
  name: string,
  marks: BackupMarks & Pick<Snapshot, 'isRequested'>,
): readonly string[] {
  const { owner = emptyBackupOwner, method, isEmpty, isRequested } = marks
  const tags = [
    VOLUME_TAG,
    `volume=${owner.volumeId}`,
    owner.swarmId && `swarm=${owner.swarmId}`,
    owner.series && `series=${owner.series}`,
    owner.isContinued && 'continued',
    ...owner.copiedFrom.map((stack) => `${COPY_TAG}${stack}`),
    `method=${method}`,
    isEmpty && 'empty',
    isRequested && REQUESTED_TAG,
    ...listStackTags(marks.stack ?? emptyStackMarks),
  ]
  return [`--host=${name}`, ...tags.filter(Boolean).map((tag) => `--tag=${tag}`)]
}

/** Returns the backups of all volumes that had this name, and those of the partners. */
export async function listBackups(
  repository: Repository,
  name: string,
  partners: ReadonlyMap<string, string> = new Map(),
): Promise<readonly Snapshot[]> {
  const hosts = [name, ...partners.values()].map((each) => `--host=${each}`)
  const all = await listSnapshots(repository, [...hosts, `--tag=${VOLUME_TAG}`])
  return all.filter(({ host, owner }) => host === name || partners.has(owner.volumeId))
}

/** Returns the backups that the flags select, with their full ids, oldest first. */
export async function listSnapshots(
  repository: Pick<Repository, 'run'>,
  flags: readonly string[],
): Promise<readonly Snapshot[]> {
  let backups: readonly Snapshot[] = []
  const onJson = (json: Json): void => {
    backups = objectsAt(json).map(toSnapshot)
  }
  await repository.run(['snapshots', '--json', '--no-lock', ...flags], { onJson })
  return backups.toSorted((one, other) => one.wallMs - other.wallMs)
}

/** Returns the ids of all snapshots. It reads none of them. */
export async function listSnapshotIds(repository: Repository): Promise<readonly string[]> {
  const ids: string[] = []
  const onText = (line: string): void => {
    if (/^[0-9a-f]{64}$/.test(line)) ids.push(line)
  }
  await repository.run(['list', 'snapshots', '--no-lock'], { onText })
  return ids
}

/** Returns the value of the tag `key=VALUE`, or an empty string. */
export function readTag(tags: readonly string[], key: string): string {
  return tags.find((tag) => tag.startsWith(`${key}=`))?.slice(key.length + 1) ?? ''
}

function toSnapshot(json: Json): Snapshot {
  const tags = textsAt(json, 'tags')
  const read = (key: string): string => readTag(tags, key)
  const [path = ''] = textsAt(json, 'paths')
  const [date = ''] = textAt(json, 'time').split('T')
  // Older versions recorded no method, but the name of the folder shows a snapshot.
  const guess = path.endsWith(`/${read('volume')}.backup`) ? 'snapshot' : 'unknown'
  return {
    id: textAt(json, 'id'),
    host: textAt(json, 'hostname'),
    path,
    wallMs: timeAt(json, 'time') ?? 0,
    dayMs: Date.parse(date),
    month: date.slice(0, date.lastIndexOf('-')),
    bytes: numberAt(json, 'summary', 'total_bytes_processed'),
    tags,
    isOfSwarm: !tags.includes(VOLUME_TAG),
    seriesTag: read('series'),
    owner: {
      swarmId: read('swarm'),
      volumeId: read('volume'),
      series: readNumber(tags, 'series'),
      isContinued: tags.includes('continued'),
      copiedFrom: tags.flatMap((tag) =>
        tag.startsWith(COPY_TAG) ? tag.slice(COPY_TAG.length) : [],
      ),
    },
    method: METHODS.find((each) => each === read('method')) ?? guess,
    isEmpty: tags.includes('empty'),
    isRequested: tags.includes(REQUESTED_TAG),
    stack: readStackMarks(tags),
  }
}

function listStackTags({ code, revision, setId, pointId, members }: StackMarks): readonly string[] {
  return [
    ...Object.entries({ code, revision, set: setId, point: pointId }).flatMap(([key, value]) =>
      value ? `${key}=${value}` : [],
    ),
    ...[...members].map(([volumeId, earlierId]) => `member=${volumeId}:${earlierId}`),
  ]
}

function readStackMarks(tags: readonly string[]): StackMarks | undefined {
  const [code, setId] = [readTag(tags, 'code'), readTag(tags, 'set')]
  if (code === '' && setId === '') return undefined
  const members = tags.flatMap((tag) => {
    const [, volumeId, earlierId = ''] = /^member=([^:]+):([^:]*)$/.exec(tag) ?? []
    return volumeId === undefined ? [] : [[volumeId, earlierId] as const]
  })
  const [revision, pointId] = [readNumber(tags, 'revision'), readTag(tags, 'point')]
  return { code, revision, setId, pointId, members: new Map(members) }
}

function readNumber(tags: readonly string[], key: string): number {
  return Number(/^\d{1,15}$/.exec(readTag(tags, key))?.[0] ?? 0)
}
