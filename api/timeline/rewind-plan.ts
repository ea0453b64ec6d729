/** Plans the way back to the points that `choice.ts` has chosen, and says what that costs. */

import { MINUTE_MS } from '../../lib/clock.ts'
import { refusal } from '../../lib/errors.ts'
import { listLine } from '../../manager/model/checkpoints/line.ts'
import { listPoints } from '../../manager/model/checkpoints/points.ts'
import { describeLostRevision } from '../../manager/model/checkpoints/revisions.ts'
import { getMethod, stateOf } from '../../manager/model/checkpoints/sets.ts'
import { keepStackGuards } from '../../manager/model/routes/kept-guards.ts'
import { findStackName, listRevisions, listStackServices } from '../../manager/model/stacks.ts'
import { isDiscarded } from '../../manager/model/volumes/copies.ts'
import { listGroup, listUserServices, nameOfNodeId } from '../../manager/model/volumes/homes.ts'
import { listFormerSpecs } from '../../manager/requests/stack-revisions.ts'
import type { View } from '../../manager/store/view.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { RewindPlan } from '../../rules/api/timeline.ts'
import { checkLosses } from '../../rules/data/accepted-losses.ts'
import { CHECKPOINT_EVERY_MS } from '../../rules/data/checkpoints.ts'
import { formatLoss } from '../../rules/data/loss.ts'
import type { Backend } from '../backend.ts'
import { formatTime } from '../shape/objects.ts'
import {
  type Choice,
  type Chosen,
  choosePoints,
  describePoint,
  findCode,
  formatId,
  formatSecond,
  isOneInstant,
  type Target,
} from './choice.ts'
import { canSave, chooseDespiteOutages, findStayingLoss, isIdleSince } from './losses.ts'
import {
  backupsOf,
  type Listings,
  listBackups,
  listTroubles,
  type Subject,
  withOtherChanges,
} from './subject.ts'
import { findTarget, getBackupTarget, type RewindWish } from './target.ts'
import { describeKept, listUncovered } from './uncovered.ts'

/** `saved` are the volumes that have the point which a rewind has made of the data that it replaced. */
type Undo = { readonly saved: readonly SwarmVolume[]; readonly rewindId: string | undefined }

/** If a checkpoint is this close to the wanted time, no backup can be much closer. */
const NEAR_MS = CHECKPOINT_EVERY_MS + MINUTE_MS

export async function planRewind(
  backend: Pick<Backend, 'listBackups'>,
  { view: stored, wallMs }: { readonly view: View; readonly wallMs: number },
  subject: Subject,
  wish: RewindWish,
  accepted: readonly string[] = [],
): Promise<RewindPlan> {
  const { kind, name, volumes } = subject
  const view = withOtherChanges(stored, subject, wallMs)
  if (volumes.length === 0)
    throw refusal(
      `stack ${name} has no volume with data: leave out --with-data`,
      'failed-precondition',
    )
  const known = findTarget(view, subject, wish, wallMs)
  if (known !== undefined) for (const volume of volumes) refuseUnsaved(volume, known)
  const undo = findUndo(view, volumes, wish.Point)
  const supply = { view, volumes: undo?.saved ?? volumes, listings: new Map(), accepted }
  const isSettled =
    known &&
    (accepted.length === 0 || kind === 'volume') &&
    isFinalChoice(choosePoints(supply, known), supply.volumes, known)
  const listings: Listings = await listBackups(backend, isSettled ? [] : supply.volumes)
  const target = known ?? getBackupTarget(view, subject, listings, wish.Point ?? '')
  const { choices, losses } = chooseDespiteOutages({ ...supply, listings }, target)
  const left = volumes.filter((volume) => !choices.some((each) => each.volume === volume))
  const unread = left
    .map((each) => listings.get(each.name))
    .find((each) => typeof each === 'string')
  if (unread !== undefined) throw refusal(unread, 'failed-precondition')
  const [first] = choices
  if (first === undefined)
    throw refusal(
      `${kind} ${name} has no checkpoint or backup from before ${formatSecond(target.at.wallMs)}: see 'tsswarm ${kind} timeline ${name}'`,
      'failed-precondition',
    )
  const Revision = kind === 'stack' ? findCode(view, name, first.point) : undefined
  const revisions = listRevisions(view, name)
  const { services = [] } = revisions.find(({ revision }) => revision === Revision) ?? {}
  // A volume that nothing has used since a rewind still has the data that the undo needs.
  const isLastChange = undo && (revisions[0]?.revision ?? 0) <= (Revision ?? 0) + 1
  const staying = left
    .filter((each) => !losses.some(({ volume }) => volume === each.name))
    .filter((each) => !(isLastChange && isIdleSince(each, first.point)))
    .flatMap((each) => findStayingLoss(each, first.point, services) ?? [])
  checkLosses([...losses, ...staying], accepted)
  for (const choice of choices) checkBackup(subject, listings, choice)
  if (kind === 'stack' && Revision === undefined)
    throw refusal(describeLostRevision(name, choices.map(formatRestore)), 'failed-precondition')
  if ((wish.Revision ?? Revision) !== Revision)
    throw refusal(
      `no checkpoint or backup was made while stack ${name} had revision ${wish.Revision}: see 'tsswarm stack timeline ${name}'`,
      'failed-precondition',
    )
  const LeftJobs = listLeftJobs(view, name, Revision)
  const outside = Revision === undefined ? [] : listUncovered(view, subject, Revision)
  return {
    Name: name,
    Uncovered: [...left.map(describeKept), ...outside],
    IsMixed: !isOneInstant(choices),
    Revision,
    LeftJobs,
    Left: left.map((each) => each.name),
    Request: {
      Sources: choices.map(({ volume, point }) => ({
        Volume: volume.name,
        At: formatTime(point.wallMs),
        ...(point.backupId === '' ? { Checkpoint: point.id } : { Backup: point.backupId }),
      })),
      AsOf: formatTime(first.point.asOfWallMs),
      Revision,
      ExpectedRevision:
        kind === 'stack' ? (listRevisions(stored, name)[0]?.revision ?? 0) : undefined,
    },
    Effects: [
      describeServices(view, subject, Revision),
      ...choices.map((each) => describeChoice(view, each, wallMs)),
      ...keepStackGuards(view, name, services).notes,
      ...describeUndo(view, choices),
    ],
    Warnings: [
      ...listTroubles(listings),
      ...left.map((each) => describeLeft(view, each, undo)),
      ...outside.map((place) => `this neither saves nor returns ${place}`),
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

/** Returns whether the repositories, which are slow to read, could neither change the choice nor lack it. */
function isFinalChoice(
  { choices, losses }: Chosen,
  volumes: readonly SwarmVolume[],
  target: Target,
): boolean {
  const isNear = ({ point }: Choice): boolean =>
    point.backupId === '' &&
    (target.kind === 'point' || point.asOfWallMs >= target.at.wallMs - NEAR_MS)
  return losses.length === 0 && choices.length === volumes.length && choices.every(isNear)
}

/** A backup that is gone would be missed only after the tasks have stopped. */
function checkBackup({ kind, name }: Subject, listings: Listings, { volume, point }: Choice): void {
  const { backupId } = point
  const listing = listings.get(volume.name)
  if (backupId === '' || backupsOf(listings, volume).some(({ id }) => id.startsWith(backupId)))
    return
  throw refusal(
    typeof listing === 'string'
      ? listing
      : `the repository of volume ${volume.name} no longer has its ${describePoint(point)}: choose another point from 'tsswarm ${kind} timeline ${name}'`,
    'failed-precondition',
  )
}

function formatRestore({ volume, point }: Choice): string {
  return `tsswarm volume restore ${volume.name} --at ${formatId(point)} --replace`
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

/** Refuses a target whose point is still being saved. The plan would otherwise take an older point. */
function refuseUnsaved(volume: SwarmVolume, target: Target): void {
  const { name } = volume
  const { wish, round, rewind } = stateOf(volume)
  const isSaved = round?.step === 'fetch' || round?.point?.cause === 'period'
  const coming = (isSaved ? undefined : round?.point) ?? (wish && { ...wish, id: wish.pointId })
  if (rewind !== undefined || coming === undefined) return
  if (target.kind === 'point' ? coming.id !== target.id : coming.asOfWallMs > target.at.wallMs)
    return
  const way = round?.step === 'backup' ? `, or give it up with 'tsswarm volume cancel ${name}'` : ''
  throw refusal(
    `volume ${name} is still saving its point of ${formatSecond(coming.asOfWallMs)}: wait for that${way}`,
    'already-exists',
  )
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

function describeChoice(view: View, { volume, point }: Choice, nowMs: number): string {
  const isKnown = listPoints(view, volume).includes(point)
  const line = listLine(view, volume, undefined, isKnown ? [] : [point])
  const loss = line.includes(point)
    ? `It loses the writes of the last ${formatLoss(Math.max(0, nowMs - point.wallMs))}`
    : 'That is from before its data was replaced, so it loses all that it got then and since'
  return `Volume ${volume.name} goes back to its ${describePoint(point)}. ${loss}.`
}

function describeUndo(view: View, choices: readonly Choice[]): readonly string[] {
  const { saved, kept, unsaved } = Object.groupBy(choices, ({ volume }) => {
    if (!canSave(view, volume)) return 'unsaved'
    return getMethod(view, volume) === 'none' ? 'kept' : 'saved'
  })
  const say = (some: readonly Choice[] | undefined, text: string): readonly string[] =>
    some ? [`The present data of ${some.map(({ volume }) => volume.name).join(', ')} ${text}`] : []
  const undo = kept || unsaved ? '' : ' If the disks have room, this can be undone for two days.'
  return [
    ...say(saved, `is saved first.${undo}`),
    ...say(kept, "is kept aside, and 'tsswarm volume status' shows it."),
    ...say(unsaved, 'cannot be saved, so no undo returns it.'),
  ]
}

function warnOfGrowth({ volume, point }: Choice): readonly string[] {
  const { points } = stateOf(volume)
  const sizeBytes = point.backupId === '' ? point.sizeBytes : Infinity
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
