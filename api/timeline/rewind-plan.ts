/** Chooses the point to which each volume goes back, and says what that costs. */

import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { refusal } from '../../lib/errors.ts'
import { describeMissedPoint } from '../../manager/model/checkpoints/missed.ts'
import { findPoint, findReturn, listPoints } from '../../manager/model/checkpoints/points.ts'
import {
  describeLostRevision,
  findFirstTryWallMs,
  findPointAt,
  findRevisionAt,
  getDeployedWallMs,
} from '../../manager/model/checkpoints/revisions.ts'
import { getMethod, stateOf } from '../../manager/model/checkpoints/sets.ts'
import { findStackName, listRevisions, listStackServices } from '../../manager/model/stacks.ts'
import { isDiscarded } from '../../manager/model/volumes/copies.ts'
import { listGroup, listUserServices, nameOfNodeId } from '../../manager/model/volumes/homes.ts'
import { listFormerSpecs, saveOtherChanges } from '../../manager/requests/stack-revisions.ts'
import { Draft } from '../../manager/store/draft.ts'
import type { View } from '../../manager/store/view.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { RewindPlan, RewindSourceJson } from '../../rules/api/timeline.ts'
import { BACKUP_ID_LENGTH } from '../../rules/data/backup-choice.ts'
import { CHECKPOINT_EVERY_MS, CHECKPOINT_ID } from '../../rules/data/checkpoints.ts'
import { formatLoss } from '../../rules/data/loss.ts'
import type { Backend } from '../backend.ts'
import { formatTime } from '../shape/objects.ts'
import { newPlanContext } from '../stacks/plan-context.ts'
import {
  backupsOf,
  type Listings,
  listBackups,
  listTroubles,
  type StoredBackup,
  type Subject,
} from './subject.ts'

export type RewindWish = {
  readonly Point?: string | undefined
  readonly Revision?: number | undefined
}

type Choice = {
  readonly volume: SwarmVolume
  readonly ids: Pick<RewindSourceJson, 'Checkpoint' | 'Backup'>
  readonly wallMs: number
  readonly asOfWallMs: number
  /** When the volume went back to this data. Its code is that of this time. */
  readonly returnedWallMs?: number
  /** Choices with the same one are from one instant. */
  readonly instant: string
}

/** `saved` are the volumes that have the point which a rewind has made of the data that it replaced. */
type Undo = { readonly saved: readonly SwarmVolume[]; readonly rewindId: string | undefined }

const BACKUP_ID = /^[\da-f]{8,64}$/
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)$/
/** If a checkpoint is this close to the wanted time, no backup can be much closer. */
const NEAR_MS = CHECKPOINT_EVERY_MS + MINUTE_MS

export async function planRewind(
  backend: Pick<Backend, 'listBackups'>,
  { view: stored, wallMs }: { readonly view: View; readonly wallMs: number },
  subject: Subject,
  wish: RewindWish,
): Promise<RewindPlan> {
  const { kind, name, volumes } = subject
  const view =
    kind === 'stack'
      ? saveOtherChanges(new Draft(stored), name, newPlanContext(stored, wallMs))
      : stored
  if (volumes.length === 0)
    throw refusal(
      `stack ${name} has no volume with data: leave out --with-data`,
      'failed-precondition',
    )
  const known = findWallMs(view, subject, wish)
  const undo = findUndo(view, volumes, wish.Point)
  if (known !== undefined && known - (known % SECOND_MS) > wallMs)
    throw refusal(`${formatSecond(known)} is in the future`)
  for (const volume of volumes) refuseUnsaved(volume, known)
  // A time of a whole second may have been copied from the entry of a backup.
  const nearMs = (known ?? 0) % SECOND_MS === SECOND_MS - 1 ? SECOND_MS : NEAR_MS
  const isNear = (volume: SwarmVolume): boolean =>
    known !== undefined &&
    (findPoint(view, volume, known)?.asOfWallMs ?? 0) >=
      Math.max(known - nearMs, findReturn(volume, known)?.endedWallMs ?? 0)
  const listings = await listBackups(
    backend,
    undo ? [] : volumes.filter((volume) => !isNear(volume)),
  )
  const atMs = known ?? getBackupWallMs(subject, listings, wish.Point ?? '')
  const chooseAll = (ms: number): readonly Choice[] =>
    (undo?.saved ?? volumes).flatMap((volume) => choose(view, volume, listings, ms) ?? [])
  const newest = chooseAll(atMs)
  const choices = TIME.test(wish.Point ?? '') ? findShared(view, newest, atMs, chooseAll) : newest
  const left = volumes.filter((volume) => !choices.some((each) => each.volume === volume))
  const unread = left
    .map((each) => listings.get(each.name))
    .find((each) => typeof each === 'string')
  if (unread !== undefined) throw refusal(unread, 'failed-precondition')
  if (choices.length === 0)
    throw refusal(
      `${kind} ${name} has no checkpoint or backup from before ${formatSecond(atMs)}: see 'tsswarm ${kind} timeline ${name}'`,
      'failed-precondition',
    )
  const asOfMs = Math.max(...choices.map((each) => each.returnedWallMs ?? each.asOfWallMs))
  const Revision = kind === 'stack' ? findRevisionAt(view, name, asOfMs) : undefined
  if (kind === 'stack' && Revision === undefined)
    throw refusal(describeLostRevision(name, choices.map(formatRestore)), 'failed-precondition')
  if ((wish.Revision ?? Revision) !== Revision)
    throw refusal(
      `no checkpoint or backup was made while stack ${name} had revision ${wish.Revision}: see 'tsswarm stack timeline ${name}'`,
      'failed-precondition',
    )
  const LeftJobs = listLeftJobs(view, name, Revision)
  return {
    Name: name,
    Revision,
    LeftJobs,
    Left: left.map((each) => each.name),
    Request: {
      Sources: choices.map((each) => ({
        Volume: each.volume.name,
        At: formatTime(each.wallMs),
        ...each.ids,
      })),
      AsOf: formatTime(asOfMs),
      ExpectedRevision:
        kind === 'stack' ? (listRevisions(stored, name)[0]?.revision ?? 0) : undefined,
    },
    Effects: [
      describeServices(view, subject, Revision),
      ...choices.map((each) => describeChoice(each, wallMs)),
      describeUndo(view, choices),
    ],
    Warnings: [
      ...listTroubles(listings),
      ...warnOfMissed(view, subject, listings, { atMs, wallMs }),
      ...left.map((each) => describeLeft(view, each, undo)),
      ...LeftJobs.map(
        (job) =>
          `job ${job} of revision ${Revision} does not come back, because it would run again: the next deployment of a file with it runs it`,
      ),
      ...(!isOneInstant(choices)
        ? ['the volumes are not from one instant, so one may name data that another one lacks']
        : []),
      ...choices.flatMap(warnOfGrowth),
      ...warnOfOthers(view, subject, choices),
    ],
  }
}

/** A row without its file is worse than the loss of both, so a time means a point that all volumes share. */
function findShared(
  view: View,
  newest: readonly Choice[],
  atMs: number,
  chooseAll: (atMs: number) => readonly Choice[],
): readonly Choice[] {
  // The timeline names an entry of backups by its time.
  const isEntry = newest.some(({ ids, wallMs }) => ids.Backup && wallMs > atMs - SECOND_MS)
  if (newest[0] === undefined || isEntry || isOneInstant(newest)) return newest
  const times = listPoints(view, newest[0].volume).map(({ asOfWallMs }) => asOfWallMs)
  const earlier = times.filter((ms) => ms <= atMs).toSorted((a, b) => b - a)
  return (
    earlier
      .values()
      .map(chooseAll)
      .find((each) => each.length === newest.length && isOneInstant(each)) ?? newest
  )
}

function isOneInstant(choices: readonly Choice[]): boolean {
  return new Set(choices.map(({ instant }) => instant)).size <= 1
}

function formatRestore({ volume, ids }: Choice): string {
  const id = ids.Checkpoint ?? ids.Backup?.slice(0, BACKUP_ID_LENGTH)
  return `tsswarm volume restore ${volume.name} --at ${id} --replace`
}

/** Returns the jobs of the revision that the stack has lost since. */
function listLeftJobs(view: View, stack: string, number: number | undefined): readonly string[] {
  const revision = listRevisions(view, stack).find((each) => each.revision === number)
  if (revision === undefined) return []
  const present = listStackServices(view, stack).map(({ spec }) => spec)
  const names = [...present, ...listFormerSpecs(view, revision)].map(
    (spec) => spec?.annotations?.name,
  )
  return revision.services
    .map(({ annotations }) => annotations?.name ?? '')
    .filter((name) => !names.includes(name))
}

/** Names the volumes without a point from the deployment that was asked for in this second. */
function warnOfMissed(
  view: View,
  { name, kind, volumes }: Subject,
  listings: Listings,
  { atMs, wallMs }: { readonly atMs: number; readonly wallMs: number },
): readonly string[] {
  const history = (kind === 'stack' && listRevisions(view, name)[0]?.history) || []
  return volumes.flatMap((volume) => {
    const times = [stateOf(volume).deployedWallMs, ...history.map(({ createdMs }) => createdMs)]
    const atWallMs = times.find((ms) => ms <= atMs && atMs < ms + SECOND_MS)
    if (atWallMs === undefined) return []
    const question = { atWallMs, wallMs, backups: backupsOf(listings, volume) }
    return describeMissedPoint(view, volume, { ...question, subject: 'that deployment' }) ?? []
  })
}

/** An undo must not take an older point for a volume that the rewind has left alone, or not saved. */
function findUndo(
  view: View,
  volumes: readonly SwarmVolume[],
  point: string | undefined,
): Undo | undefined {
  const saved = volumes.filter((volume) =>
    listPoints(view, volume).some(({ id, cause }) => id === point && cause === 'rewind'),
  )
  const outcomes = saved.flatMap((volume) => stateOf(volume).outcomes)
  const rewindId = outcomes.find(({ undoId }) => undoId === point)?.id
  return saved.length > 0 ? { saved, rewindId } : undefined
}

function describeLeft(view: View, volume: SwarmVolume, undo: Undo | undefined): string {
  const { name, copies } = volume
  const { epoch } = stateOf(volume).outcomes.find(({ id }) => id === undo?.rewindId) ?? {}
  const copy = copies.find((each) => epoch && each.epoch === epoch && !isDiscarded(each))
  return copy
    ? `volume ${name} keeps its present data, because that of this time is kept aside: run 'tsswarm volume adopt ${name} ${nameOfNodeId(view, copy.nodeId)} --copy ${epoch}' too`
    : `volume ${name} has no point from that time, and keeps its present data`
}

/** Returns undefined for the id of a backup, whose time only its repository knows. */
function findWallMs(
  view: View,
  subject: Subject,
  { Point, Revision }: RewindWish,
): number | undefined {
  const { kind, name, volumes } = subject
  if (Point !== undefined && Revision !== undefined)
    throw refusal('name a point or a revision, not both')
  if (Point === undefined) {
    if (kind === 'volume') throw refusal(`name the point to which volume ${name} goes back`)
    return Revision === undefined
      ? getLastTryWallMs(view, name)
      : getReplacedWallMs(view, name, Revision)
  }
  const found = volumes.flatMap((each) => listPoints(view, each)).find(({ id }) => id === Point)
  if (found !== undefined) return found.asOfWallMs
  // Points are printed without a fraction, so such a time covers its whole second.
  if (TIME.test(Point) && Date.parse(Point) > 0)
    return Date.parse(Point) + (Point.includes('.') ? 0 : SECOND_MS - 1)
  if (BACKUP_ID.test(Point)) return undefined
  throw CHECKPOINT_ID.test(Point)
    ? newUnknown(subject, Point)
    : refusal(`"${Point.slice(0, 80)}" is no point and no time`)
}

/** After a retry, only the user knows whether the first try has harmed the data. */
function getLastTryWallMs(view: View, stack: string): number {
  const wallMs = getDeployedWallMs(view, stack)
  const former = findRevisionAt(view, stack, wallMs)
  const firstMs = former === undefined ? undefined : findFirstTryWallMs(view, stack, former)
  const first = findPointAt(view, stack, firstMs)
  if (firstMs === undefined || first === undefined) return wallMs
  throw refusal(
    `a deployment of stack ${stack} failed before the last one, and its changes to the data have stayed: add '--at ${first}' for the data of ${formatSecond(firstMs)}, or '--at ${findPointAt(view, stack, wallMs) ?? formatTime(wallMs)}' for that of ${formatSecond(wallMs)}`,
    'failed-precondition',
  )
}

function getReplacedWallMs(view: View, stack: string, number: number): number {
  const history = listRevisions(view, stack)[0]?.history ?? []
  const next = history.find((each) => each.number === number + 1)
  if (next !== undefined && history.some((each) => each.number === number)) return next.createdMs
  throw refusal(
    `stack ${stack} has no earlier revision ${number} whose end is known: see 'tsswarm stack timeline ${stack}', and name a point with --at`,
    'failed-precondition',
  )
}

function getBackupWallMs(subject: Subject, listings: Listings, id: string): number {
  const all = subject.volumes.flatMap((volume) => backupsOf(listings, volume))
  const found = all.find((backup) => backup.id.startsWith(id))
  if (found !== undefined) return found.wallMs
  const [trouble] = listTroubles(listings)
  throw trouble ? refusal(trouble, 'failed-precondition') : newUnknown(subject, id)
}

function newUnknown({ kind, name }: Subject, id: string): Error {
  return refusal(
    `${kind} ${name} has no point ${id} on a node that is up: see 'tsswarm ${kind} timeline ${name}'`,
    'failed-precondition',
  )
}

/** Refuses a time whose point is still being saved. The plan would otherwise take an older point. */
function refuseUnsaved(volume: SwarmVolume, atMs: number | undefined): void {
  const { name } = volume
  const { wish, round, rewind } = stateOf(volume)
  const isSaved = round?.step === 'fetch' || round?.point?.cause === 'period'
  const asOfMs = (isSaved ? undefined : round?.point?.asOfWallMs) ?? wish?.asOfWallMs
  if (rewind !== undefined || asOfMs === undefined || atMs === undefined || asOfMs > atMs) return
  const way = round?.step === 'backup' ? `, or give it up with 'tsswarm volume cancel ${name}'` : ''
  throw refusal(
    `volume ${name} is still saving its point of ${formatSecond(asOfMs)}: wait for that${way}`,
    'already-exists',
  )
}

/** If a volume went back after its newest point, its data is that to which it went back. */
function choose(
  view: View,
  volume: SwarmVolume,
  listings: Listings,
  atMs: number,
): Choice | undefined {
  const newest = chooseNewest(view, volume, listings, atMs)
  const last = findReturn(volume, atMs)
  if (last === undefined || (newest?.asOfWallMs ?? 0) >= last.endedWallMs) return newest
  const earlier =
    last.kind === 'rewind'
      ? choose(view, volume, listings, Math.min(last.targetWallMs, last.endedWallMs - 1))
      : backupsOf(listings, volume)
          .filter(({ id }) => id.startsWith(last.backupId))
          .map((backup) => toChoice(volume, backup))[0]
  // A point belongs to the revision from before its instant, and a rewind may store its own in that one.
  return earlier && { ...earlier, returnedWallMs: last.endedWallMs + 1 }
}

function toChoice(volume: SwarmVolume, { id, wallMs }: StoredBackup): Choice {
  return { volume, ids: { Backup: id }, wallMs, asOfWallMs: wallMs, instant: id }
}

function chooseNewest(
  view: View,
  volume: SwarmVolume,
  listings: Listings,
  atMs: number,
): Choice | undefined {
  const point = findPoint(view, volume, atMs)
  // A backup in the place of a checkpoint begins after its deployment, but has the data from before.
  const isPoint = (id: string): boolean =>
    listPoints(view, volume).some(({ backupId }) => backupId !== '' && id.startsWith(backupId))
  const backup = backupsOf(listings, volume).findLast(
    ({ id, wallMs }) => wallMs <= atMs && !isPoint(id),
  )
  if (backup !== undefined && backup.wallMs > (point?.wallMs ?? 0)) return toChoice(volume, backup)
  if (point === undefined) return undefined
  const { id, backupId, wallMs, asOfWallMs, isApart } = point
  const ids = backupId === '' ? { Checkpoint: id } : { Backup: backupId }
  return { volume, ids, wallMs, asOfWallMs, instant: isApart ? volume.id : id }
}

function describeServices(
  view: View,
  { name, volumes }: Subject,
  revision: number | undefined,
): string {
  if (revision !== undefined) {
    const isSame = revision === listRevisions(view, name)[0]?.revision
    return `The services of stack ${name} stop, and start again with ${isSame ? 'the present ' : ''}revision ${revision}.`
  }
  const names = listUserServices(view, volumes).map(({ spec }) => spec?.annotations?.name)
  return names.length === 0
    ? 'No service has to stop.'
    : `The tasks of ${names.join(', ')} stop, and start again.`
}

function describeChoice({ volume, ids, wallMs, asOfWallMs }: Choice, nowMs: number): string {
  const source = ids.Backup === undefined ? 'checkpoint' : 'backup'
  const replaced = volume.outcomes.findLast(
    ({ kind, error, endedWallMs }) =>
      ['adopt', 'restore'].includes(kind) && !error && endedWallMs > wallMs,
  )
  const loss = replaced
    ? `That is from before its data was replaced at ${formatSecond(replaced.endedWallMs)}, so it loses all that it got then and since`
    : `It loses the writes of the last ${formatLoss(Math.max(0, nowMs - wallMs))}`
  return `Volume ${volume.name} goes back to its ${source} of ${formatSecond(asOfWallMs)}. ${loss}.`
}

function describeUndo(view: View, choices: readonly Choice[]): string {
  const unsaved = choices.filter(({ volume }) => getMethod(view, volume) === 'none')
  if (unsaved.length === 0)
    return 'The present data is saved first. If the disks have room, this can be undone for two days.'
  const names = unsaved.map(({ volume }) => volume.name).join(', ')
  return `The present data of ${names} is kept aside, and 'tsswarm volume status' shows it.`
}

function warnOfGrowth({ volume, ids }: Choice): readonly string[] {
  const { points } = stateOf(volume)
  const { sizeBytes = Infinity } = points.find(({ id }) => id === ids.Checkpoint) ?? {}
  return sizeBytes <
    Math.max(...points.map((each) => each.sizeBytes), volume.usage?.capacityBytes ?? 0)
    ? [
        `volume ${volume.name} was smaller then, and grows again afterwards: on some hosts that takes a new copy and a new mirror`,
      ]
    : []
}

function warnOfOthers(
  view: View,
  { kind, name, volumes }: Subject,
  choices: readonly Choice[],
): readonly string[] {
  if (kind === 'volume') {
    const partners = listGroup(view, ...volumes).filter((each) => each.name !== name)
    const names = partners.map((each) => each.name).join(', ')
    return names === ''
      ? []
      : [
          `its tasks also use ${names}, which stay as they are: 'tsswarm stack rollback --with-data --at TIME' returns a whole stack`,
        ]
  }
  return listUserServices(
    view,
    choices.map(({ volume }) => volume),
  )
    .filter((service) => findStackName(service) !== name)
    .map(
      ({ spec }) =>
        `service ${spec?.annotations?.name} is not part of the stack, but stops too, and gets the earlier data`,
    )
}

function formatSecond(wallMs: number): string {
  return formatTime(wallMs)
    .replace('T', ' ')
    .replace(/(?:\.\d+)?Z$/, ' UTC')
}
