/** Puts the deployments, checkpoints, backups and failovers of a stack or a volume in order. */
import { formatBytes } from '../../lib/amount.ts'
import { SwarmError } from '../../lib/errors.ts'
import {
  type Instant,
  instantOf,
  listLine,
  sortByInstant,
} from '../../manager/model/checkpoints/line.ts'
import {
  findPoint,
  getShownWallMs,
  isFinal,
  listPoints,
} from '../../manager/model/checkpoints/points.ts'
import { describePoints } from '../../manager/model/checkpoints/reach.ts'
import { listLastPoints } from '../../manager/model/checkpoints/revisions.ts'
import { getMethod, stateOf } from '../../manager/model/checkpoints/sets.ts'
import { listRevisions } from '../../manager/model/stacks.ts'
import { nameOfNodeId } from '../../manager/model/volumes/homes.ts'
import type { View } from '../../manager/store/view.ts'
import type { Checkpoint, CheckpointCause, RewindPhase } from '../../proto/gen/checkpoints.ts'
import type { Stack } from '../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { TimelineEntry, TimelineJson, TimelineVolume } from '../../rules/api/timeline.ts'
import { formatTime } from '../shape/objects.ts'
import { findCode, formatId } from './choice.ts'
import {
  type Listings,
  listBackupPoints,
  listTroubles,
  type Subject,
  withOtherChanges,
} from './subject.ts'
import { describeKept, listUncovered } from './uncovered.ts'

type Event = Instant &
  Pick<TimelineEntry, 'Kind' | 'Text' | 'Volumes' | 'Revision' | 'IsRegular' | 'IsReplaced'> & {
    /** The point to which going back to this entry leads. */
    readonly point: Checkpoint | undefined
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

export function describeTimeline(
  stored: View,
  subject: Subject,
  listings: Listings,
  wallMs: number,
): TimelineJson {
  const { kind, name, volumes } = subject
  const view = tryOtherChanges(stored, subject, wallMs)
  const outcomes = [
    ...new Map(
      volumes.flatMap((each) => stateOf(each).outcomes).map((each) => [each.id, each]),
    ).values(),
  ].sort((a, b) => b.endedMs - a.endedMs || b.endedWallMs - a.endedWallMs)
  const events = sortByInstant([
    ...listRewinds(view, volumes),
    ...listPointEvents(view, volumes, listings),
    ...(kind === 'stack'
      ? listDeployments(view, name, listRevisions(stored, name)[0]?.history ?? [])
      : []),
    ...listFailovers(view, volumes),
  ])
  const hasWayBack = (point: Checkpoint): boolean =>
    kind === 'volume' || findCode(view, name, point) !== undefined
  return {
    Name: name,
    Entries: events.toReversed().map(({ ms: _, wallMs: atMs, point, ...entry }) => {
      const At = formatTime(atMs)
      if (point === undefined || !hasWayBack(point)) return { ...entry, At }
      const AsOf = formatTime(point.asOfWallMs)
      const isNamedByTime = entry.Kind === 'deployment' || entry.Kind === 'failover'
      return { ...entry, At, Point: isNamedByTime ? AsOf : formatId(point), AsOf }
    }),
    Volumes: volumes.map((volume) => describeVolume(view, volume, wallMs)),
    Rewinds: outcomes.map(({ id, error, hasBegun, endedWallMs, targetWallMs, stack }, at) => ({
      ID: id,
      Stack: stack || undefined,
      EndedAt: formatTime(endedWallMs),
      TargetAt: formatTime(getShownWallMs(volumes, targetWallMs)),
      Error: error || undefined,
      HasBegun: error ? hasBegun : undefined,
      Undo: findUndoId(volumes, id),
      Uncovered:
        at === 0 && kind === 'stack' && stack !== '' && !error
          ? listLeftOut(view, subject, id)
          : undefined,
    })),
    Warnings: listTroubles(listings),
  }
}

function tryOtherChanges(view: View, subject: Subject, wallMs: number): View {
  try {
    return withOtherChanges(view, subject, wallMs)
  } catch (error) {
    // A stack that is too large for a revision still has a timeline.
    if (error instanceof SwarmError) return view
    throw error
  }
}

/** A revision comes after the points of all earlier ones, whatever the clock has said. */
function listDeployments(view: View, name: string, history: Stack['history']): readonly Event[] {
  const revisions = listRevisions(view, name)
  const lasts = listLastPoints(view, name)
  const events: Event[] = []
  for (const { number, createdMs, author, changes } of history.toReversed()) {
    const before = lasts.get(number - 1)
    const { verification } = revisions.find(({ revision }) => revision === number) ?? {}
    const times = [events.at(-1)?.ms, before?.takenMs, verification?.startedClusterMs]
    events.push({
      Kind: 'deployment',
      Text: `revision ${number}${author && ` by ${author}`}${changes[0] ? `: ${changes.join('; ')}` : ''}`,
      Volumes: [],
      Revision: number,
      ms: Math.max(...times.map((ms) => ms ?? 0)),
      wallMs: createdMs,
      point: before && isFinal(before) ? before : undefined,
    })
  }
  return events
}

function listPointEvents(
  view: View,
  volumes: readonly SwarmVolume[],
  listings: Listings,
): readonly Event[] {
  const stored = new Set(volumes.flatMap((volume) => listPoints(view, volume)))
  const replaced = new Set<string>()
  const listOwn = (volume: SwarmVolume): readonly Checkpoint[] => {
    const backups = listBackupPoints(view, listings, volume)
    const points = [...listPoints(view, volume), ...backups]
    for (const { id } of new Set(points).difference(
      new Set(listLine(view, volume, undefined, backups)),
    ))
      replaced.add(id)
    return points
  }
  return groupById(volumes, listOwn).map(([point, Volumes]) => {
    const text = stored.has(point) ? CAUSES[point.cause] : 'in the repository'
    const isReplaced = replaced.has(point.id)
    return {
      Kind: point.backupId === '' ? 'checkpoint' : 'backup',
      Text: isReplaced ? `${text}; its data was replaced later` : text,
      Volumes,
      IsRegular: point.cause === 'period',
      IsReplaced: isReplaced || undefined,
      ...instantOf(point),
      point,
    }
  })
}

function listFailovers(view: View, volumes: readonly SwarmVolume[]): readonly Event[] {
  const listOwn = ({ outcomes }: SwarmVolume): SwarmVolume['outcomes'] =>
    outcomes.filter(({ kind, error }) => kind === 'promote' && error === '')
  return groupById(volumes, listOwn).map(([outcome, Volumes]) => {
    const { fromNodeId, toNodeId, endedMs: ms, startedWallMs: wallMs } = outcome
    const [point] = volumes.flatMap((each) => listLine(view, each, { ms: ms - 1, wallMs }))
    const Text = `${nameOfNodeId(view, toNodeId)} took over from ${nameOfNodeId(view, fromNodeId)}`
    return { Kind: 'failover', Text, Volumes, ms, wallMs, point }
  })
}

function listRewinds(view: View, volumes: readonly SwarmVolume[]): readonly Event[] {
  return groupById(volumes, (volume) => stateOf(volume).outcomes).map(([outcome, Volumes]) => {
    const { id, error, hasBegun, author, targetWallMs, endedWallMs } = outcome
    const undoId = findUndoId(volumes, id)
    const failure = hasBegun ? 'may have gone back only in part' : 'did not go back'
    const target = formatTime(getShownWallMs(volumes, targetWallMs)).replace(/\.\d+Z$/, 'Z')
    return {
      Kind: 'rewind',
      Text: error
        ? `${failure} to ${target}: ${error}`
        : `went back to ${target}${author && `, by ${author}`}`,
      Volumes,
      ms: outcome.endedMs,
      wallMs: endedWallMs,
      point: volumes.flatMap((each) => listPoints(view, each)).find((each) => each.id === undoId),
    }
  })
}

function listLeftOut(view: View, subject: Subject, rewindId: string): readonly string[] {
  const left = subject.volumes.filter(
    (each) => !stateOf(each).outcomes.some(({ id }) => id === rewindId),
  )
  return [...left.map(describeKept), ...listUncovered(view, subject, 0)]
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
  const { wish, round, trial, rewind = trial, error, storedBytes } = stateOf(volume)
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
  const { wish, round, rewind, trial, jobs } = stateOf(volume)
  if (!(wish ?? round ?? rewind ?? trial)) return undefined
  const ofOperation = volume.jobs.find(({ isOfOperation }) => isOfOperation)?.report
  const { bytes = 0, totalBytes = 0 } = jobs.find((job) => job.totalBytes > 0) ?? ofOperation ?? {}
  const making = round?.step === 'backup' ? 'making a backup' : 'making a checkpoint'
  const step = trial
    ? 'checking the point, while the tasks run'
    : rewind
      ? PHASES[rewind.phase]
      : making
  const amount = totalBytes > 0 ? `: ${formatBytes(bytes)} of ${formatBytes(totalBytes)}` : ''
  return `${step}${amount}${rewind?.obstacle ? ` (${rewind.obstacle})` : ''}`
}
