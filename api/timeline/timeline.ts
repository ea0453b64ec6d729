/** Puts the deployments, checkpoints, backups and failovers of a stack or a volume in order. */
import { formatBytes } from '../../lib/amount.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { describeMissedPoint } from '../../manager/model/checkpoints/missed.ts'
import { findPoint, getShownWallMs, listPoints } from '../../manager/model/checkpoints/points.ts'
import { describePoints } from '../../manager/model/checkpoints/reach.ts'
import { findRevisionAt } from '../../manager/model/checkpoints/revisions.ts'
import { getMethod, stateOf } from '../../manager/model/checkpoints/sets.ts'
import { listRevisions } from '../../manager/model/stacks.ts'
import { nameOfNodeId } from '../../manager/model/volumes/homes.ts'
import type { View } from '../../manager/store/view.ts'
import type { CheckpointCause, RewindPhase } from '../../proto/gen/checkpoints.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { TimelineEntry, TimelineJson, TimelineVolume } from '../../rules/api/timeline.ts'
import { BACKUP_ID_LENGTH } from '../../rules/data/backup-choice.ts'
import { formatTime } from '../shape/objects.ts'
import { backupsOf, type Listings, listTroubles, type Subject } from './subject.ts'

type Event = Pick<TimelineEntry, 'Kind' | 'Text' | 'Volumes' | 'Revision' | 'IsRegular'> & {
  readonly wallMs: number
  /** Going back takes the newest point up to this time. */
  readonly asOfWallMs: number
  readonly id?: string
}

const CAUSES: Readonly<Record<CheckpointCause, string>> = {
  period: 'regular',
  deployment: 'before a deployment',
  job: 'before a scheduled job',
  rollback: 'before a rollback',
  rewind: 'before the data went back',
  request: 'on request',
}
const PHASES: Readonly<Record<RewindPhase, string>> = {
  stopping: 'stopping the tasks',
  saving: 'saving the present data',
  checking: 'reading the earlier data',
  writing: 'going back',
}
/** The backups of a stack's volumes begin one after another, and count as one entry. */
const BACKUP_SPREAD_MS = MINUTE_MS

export function describeTimeline(
  view: View,
  subject: Subject,
  listings: Listings,
  wallMs: number,
): TimelineJson {
  const { kind, name, volumes } = subject
  const outcomes = [
    ...new Map(
      volumes.flatMap((each) => stateOf(each).outcomes).map((each) => [each.id, each]),
    ).values(),
  ].sort((a, b) => b.endedWallMs - a.endedWallMs)
  const events: readonly Event[] = [
    ...(kind === 'stack' ? listDeployments(view, subject, listings, wallMs) : []),
    ...listRewinds(volumes),
    ...listCheckpoints(view, volumes),
    ...listBackupEvents(volumes, listings),
    ...listFailovers(view, volumes),
  ]
  const hasWayBack = ({ asOfWallMs }: Event): boolean =>
    (kind === 'volume' || findRevisionAt(view, name, asOfWallMs) !== undefined) &&
    volumes.some(
      (volume) =>
        findPoint(view, volume, asOfWallMs) !== undefined ||
        backupsOf(listings, volume).some((backup) => backup.wallMs <= asOfWallMs),
    )
  return {
    Name: name,
    Entries: events
      .toSorted((a, b) => b.wallMs - a.wallMs)
      .map((event) => {
        const { wallMs: atMs, asOfWallMs, id, ...entry } = event
        const AsOf = formatTime(asOfWallMs)
        return {
          ...entry,
          At: formatTime(atMs),
          ...(hasWayBack(event) && { Point: id ?? AsOf, AsOf }),
        }
      }),
    Volumes: volumes.map((volume) => describeVolume(view, volume, wallMs)),
    Rewinds: outcomes.map(({ id, error, hasBegun, endedWallMs, targetWallMs, stack }) => ({
      ID: id,
      Stack: stack || undefined,
      EndedAt: formatTime(endedWallMs),
      TargetAt: formatTime(getShownWallMs(volumes, targetWallMs)),
      Error: error || undefined,
      HasBegun: error ? hasBegun : undefined,
      Undo: findUndoId(volumes, id),
    })),
    Warnings: listTroubles(listings),
  }
}

function listDeployments(
  view: View,
  { name, volumes }: Subject,
  listings: Listings,
  wallMs: number,
): readonly Event[] {
  const history = listRevisions(view, name)[0]?.history ?? []
  // They come before the changes, because a narrow terminal cuts the text.
  const listMissed = (atWallMs: number): readonly string[] =>
    volumes.flatMap((volume) => {
      const question = { atWallMs, wallMs, backups: backupsOf(listings, volume) }
      return describeMissedPoint(view, volume, { ...question, subject: 'this deployment' }) ?? []
    })
  const join = (texts: readonly string[]): string => (texts[0] ? `: ${texts.join('; ')}` : '')
  return history.map(({ number, createdMs, author, changes }) => ({
    Kind: 'deployment',
    Text: `revision ${number}${author && ` by ${author}`}${join([...listMissed(createdMs), ...changes])}`,
    Volumes: [],
    Revision: number,
    wallMs: createdMs,
    asOfWallMs: createdMs,
  }))
}

/** A checkpoint has the time of its deployment, and the stable sort puts it before that. */
function listCheckpoints(view: View, volumes: readonly SwarmVolume[]): readonly Event[] {
  return groupById(volumes, (volume) => listPoints(view, volume)).map(([point, Volumes]) => ({
    Kind: point.backupId === '' ? 'checkpoint' : 'backup',
    Text: CAUSES[point.cause],
    Volumes,
    IsRegular: point.cause === 'period',
    wallMs: point.asOfWallMs,
    asOfWallMs: point.asOfWallMs,
    id: point.id,
  }))
}

function listBackupEvents(volumes: readonly SwarmVolume[], listings: Listings): readonly Event[] {
  const backups = volumes
    .flatMap((volume) =>
      backupsOf(listings, volume)
        .filter(
          ({ id }) =>
            !stateOf(volume).points.some(({ backupId }) => backupId && id.startsWith(backupId)),
        )
        .map((backup) => ({ ...backup, name: volume.name })),
    )
    .sort((a, b) => a.wallMs - b.wallMs)
  const events: Event[] = []
  let firstMs = 0
  for (const { id, wallMs, name } of backups) {
    const last = events.at(-1)
    const isSame = last && wallMs < firstMs + BACKUP_SPREAD_MS && !last.Volumes.includes(name)
    if (!isSame) firstMs = wallMs
    const Volumes = [...(isSame ? (events.pop()?.Volumes ?? []) : []), name].sort()
    const times = { wallMs, asOfWallMs: wallMs, id: id.slice(0, BACKUP_ID_LENGTH) }
    events.push({ Kind: 'backup', Text: 'in the repository', Volumes, IsRegular: true, ...times })
  }
  return events
}

function listFailovers(view: View, volumes: readonly SwarmVolume[]): readonly Event[] {
  const listOwn = ({ outcomes }: SwarmVolume): SwarmVolume['outcomes'] =>
    outcomes.filter(({ kind, error }) => kind === 'promote' && error === '')
  return groupById(volumes, listOwn).map(([{ fromNodeId, toNodeId, startedWallMs }, Volumes]) => ({
    Kind: 'failover',
    Text: `${nameOfNodeId(view, toNodeId)} took over from ${nameOfNodeId(view, fromNodeId)}`,
    Volumes,
    wallMs: startedWallMs,
    asOfWallMs: startedWallMs,
  }))
}

function listRewinds(volumes: readonly SwarmVolume[]): readonly Event[] {
  return groupById(volumes, (volume) => stateOf(volume).outcomes).map(([outcome, Volumes]) => {
    const { id, error, hasBegun, author, targetWallMs, endedWallMs } = outcome
    const undoId = findUndoId(volumes, id)
    const failure = hasBegun ? 'may have gone back only in part' : 'did not go back'
    const target = formatTime(getShownWallMs(volumes, targetWallMs)).replace(/\.\d+Z$/, 'Z')
    const undo = volumes.flatMap((each) => stateOf(each).points).find((each) => each.id === undoId)
    return {
      Kind: 'rewind',
      Text: error
        ? `${failure} to ${target}: ${error}`
        : `went back to ${target}${author && `, by ${author}`}`,
      Volumes,
      wallMs: endedWallMs,
      asOfWallMs: undo?.asOfWallMs ?? 0,
      id: undoId ?? '',
    }
  })
}

function findUndoId(volumes: readonly SwarmVolume[], rewindId: string): string | undefined {
  const outcomes = volumes.flatMap((each) => stateOf(each).outcomes)
  return outcomes.find(({ id, undoId }) => id === rewindId && undoId !== '')?.undoId
}

function groupById<T extends { readonly id: string }>(
  volumes: readonly SwarmVolume[],
  list: (volume: SwarmVolume) => readonly T[],
): readonly (readonly [T, string[]])[] {
  const groups = new Map<string, readonly [T, string[]]>()
  for (const volume of volumes)
    for (const item of list(volume)) {
      const group = groups.getOrInsertComputed(item.id, () => [item, []])
      group[1].push(volume.name)
    }
  return [...groups.values()]
}

function describeVolume(view: View, volume: SwarmVolume, wallMs: number): TimelineVolume {
  const { wish, round, rewind, error, storedBytes } = stateOf(volume)
  return {
    Name: volume.name,
    Method: getMethod(view, volume),
    Text: describePoints(view, volume, wallMs),
    IsSaving: wish !== undefined || round !== undefined,
    Newest: findPoint(view, volume)?.id,
    Error: error || undefined,
    StoredBytes: storedBytes || undefined,
    Progress: describeProgress(volume),
    RewindID: rewind?.id,
  }
}

export function describeProgress(volume: SwarmVolume): string | undefined {
  const { wish, round, rewind, jobs } = stateOf(volume)
  if (!(wish ?? round ?? rewind)) return undefined
  const ofOperation = volume.jobs.find(({ isOfOperation }) => isOfOperation)?.report
  const { bytes = 0, totalBytes = 0 } = jobs.find((job) => job.totalBytes > 0) ?? ofOperation ?? {}
  const step = rewind ? PHASES[rewind.phase] : 'making a checkpoint'
  const amount = totalBytes > 0 ? `: ${formatBytes(bytes)} of ${formatBytes(totalBytes)}` : ''
  return `${step}${amount}${rewind?.obstacle ? ` (${rewind.obstacle})` : ''}`
}
