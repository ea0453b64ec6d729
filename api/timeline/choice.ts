/**
 * Chooses the point to which each volume goes back. A row without its file is worse than the loss of
 * both, so the volumes go to one instant, unless the user has accepted another one for a volume.
 */
import { type Instant, instantOf, listLine } from '../../manager/model/checkpoints/line.ts'
import { findRevisionOf } from '../../manager/model/checkpoints/origin.ts'
import { listPoints, sharesInstant } from '../../manager/model/checkpoints/points.ts'
import { findRevisionAt } from '../../manager/model/checkpoints/revisions.ts'
import { listRevisions } from '../../manager/model/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import type { Checkpoint, PointOrigin } from '../../proto/gen/checkpoints.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { Loss } from '../../rules/data/accepted-losses.ts'
import { BACKUP_ID_LENGTH } from '../../rules/data/backup-choice.ts'
import { CHECKPOINT_ID } from '../../rules/data/checkpoints.ts'
import { formatTime } from '../shape/objects.ts'
import { type BackupPoint, type Listings, listBackupPoints } from './subject.ts'

export type Choice = { readonly volume: SwarmVolume; readonly point: Checkpoint }

/** One point, which `words` name for the user, or the newest one up to an instant. */
export type Target =
  | {
      readonly kind: 'point'
      readonly id: string
      readonly at: Instant
      readonly words: string
      /** Absent if no volume has the point any more. */
      readonly origin: PointOrigin | undefined
    }
  | { readonly kind: 'time'; readonly at: Instant }

/** The choices count only if the user accepts the losses. The first one decides the revision. */
export type Chosen = { readonly choices: readonly Choice[]; readonly losses: readonly Loss[] }

export type Supply = {
  readonly view: View
  readonly volumes: readonly SwarmVolume[]
  readonly listings: Listings
  readonly accepted: readonly string[]
}

export function choosePoints(supply: Supply, target: Target): Chosen {
  return target.kind === 'time' ? chooseShared(supply, target) : chooseNamed(supply, target)
}

export function isOneInstant(choices: readonly Choice[]): boolean {
  return new Set(choices.map(keyOf)).size <= 1
}

export function listAllPoints(
  { view, listings }: Pick<Supply, 'view' | 'listings'>,
  volume: SwarmVolume,
): readonly Checkpoint[] {
  return [...listPoints(view, volume), ...listBackupPoints(view, listings, volume)]
}

/** Returns the revision that belongs to the data of a point. */
export function findCode(view: View, stack: string, point: Checkpoint): number | undefined {
  return point.origin
    ? findRevisionOf(view, stack, point.origin)
    : findRevisionAt(view, stack, point.asOfWallMs)
}

/** Returns the id under which the timeline shows the point. */
export function formatId({ id }: Checkpoint): string {
  return CHECKPOINT_ID.test(id) ? id : id.slice(0, BACKUP_ID_LENGTH)
}

export function describePoint({ backupId, asOfWallMs }: Checkpoint): string {
  return `${backupId === '' ? 'checkpoint' : 'backup'} of ${formatSecond(asOfWallMs)}`
}

export function formatSecond(wallMs: number): string {
  return formatTime(wallMs)
    .replace('T', ' ')
    .replace(/(?:\.\d+)?Z$/, ' UTC')
}

/** Choices with the same key are from one instant. */
function keyOf({ volume, point }: Choice): string {
  return sharesInstant(point) ? point.id : `${point.id} ${volume.id}`
}

function lineOf(supply: Supply, volume: SwarmVolume, target: Target): readonly Choice[] {
  const { view, listings } = supply
  const ids = listPoints(view, volume).map(({ id }) => id)
  const backups = listBackupPoints(view, listings, volume).filter(
    ({ twinId }) => !ids.includes(twinId),
  )
  const later = new Set<Checkpoint>(backups.filter((each) => mayBeLater(view, each, target)))
  return listLine(view, volume, target.at, backups)
    .filter((point) => !later.has(point))
    .map((point) => ({ volume, point }))
}

/**
 * A backup in a repository has only a wall-clock time, and that clock can step back. So the code that
 * has written its data must not be newer than the target either.
 */
function mayBeLater(view: View, { origin, markedRevision }: BackupPoint, target: Target): boolean {
  if (origin === undefined) return false
  const { stack, revision } = origin
  const history = listRevisions(view, stack)[0]?.history ?? []
  const isDeployedSince = (last: number): boolean =>
    history.some(({ number, createdMs }) => number <= last && createdMs >= target.at.wallMs)
  if (target.kind === 'time') return isDeployedSince(markedRevision)
  // A backup from the middle of a deployment names no revision, and that deployment may be the bad one.
  const own = markedRevision || revision
  const wanted = findRevisionOf(view, stack, target.origin)
  return own === 0 || (wanted === undefined ? isDeployedSince(own) : own > wanted)
}

function chooseNamed(supply: Supply, target: Target & { kind: 'point' }): Chosen {
  const { id, words } = target
  const own = supply.volumes.flatMap((volume) => {
    const point = listAllPoints(supply, volume).find((each) => each.id === id)
    return point ? [{ volume, point }] : []
  })
  const others = supply.volumes.filter((volume) => !own.some((each) => each.volume === volume))
  const earlier =
    own.length === 0
      ? chooseShared({ ...supply, accepted: [] }, target).choices
      : others.flatMap((volume) => lineOf(supply, volume, target).slice(0, 1))
  return { choices: [...own, ...earlier], losses: listLosses(own, others, earlier, words) }
}

/** If no point is shared by all, the one that most volumes share shows who lacks it. */
function chooseShared(supply: Supply, target: Target): Chosen {
  const { volumes, accepted } = supply
  const lines = volumes.map((volume) => lineOf(supply, volume, target))
  const bound = lines.filter(([first]) => first && !accepted.includes(first.volume.name))
  const groups = [...Map.groupBy(bound.flat(), keyOf).values()]
  const chooseAround = (own: readonly Choice[]): Chosen => {
    const [{ point } = {}] = own
    const others = volumes.filter((volume) => !own.some((each) => each.volume === volume))
    const nearest = lines
      .filter(([first]) => first && others.includes(first.volume))
      .flatMap((line) => line.find((each) => each.point.id === point?.id) ?? line.slice(0, 1))
      .sort((a, b) => b.point.takenMs - a.point.takenMs)
    const names = own.map(({ volume }) => volume.name).join(' and ')
    const words = `from the same instant as the ${point && describePoint(point)} of ${names}`
    return {
      choices: [...own, ...nearest],
      losses: point ? listLosses(own, others, nearest, words) : [],
    }
  }
  const most = Math.max(0, ...groups.map(({ length }) => length))
  const best = groups.filter(({ length }) => length === most).map(chooseAround)
  const isAccepted = ({ losses }: Chosen): boolean =>
    losses.every(({ volume }) => accepted.includes(volume))
  return best.find(isAccepted) ?? best[0] ?? chooseAround([])
}

/** A volume that had no points at that time, and has none to offer, only keeps its data. */
function listLosses(
  own: readonly Choice[],
  others: readonly SwarmVolume[],
  substitutes: readonly Choice[],
  words: string,
): readonly Loss[] {
  const memberIds = own.flatMap(({ point }) => point.origin?.volumeIds ?? [])
  return others.flatMap(({ id, name }) => {
    const { point } = substitutes.find(({ volume }) => volume.id === id) ?? {}
    if (point === undefined && !memberIds.includes(id)) return []
    const way = point
      ? `go back to its ${describePoint(point)} (${formatId(point)})`
      : 'keep its present data'
    return [{ volume: name, text: `volume ${name} has no point ${words}, and would ${way}` }]
  })
}

export function toPointTarget(point: Checkpoint): Target & { kind: 'point' } {
  const { id, origin } = point
  return { kind: 'point', id, at: instantOf(point), words: formatId(point), origin }
}
