/**
 * Says that a deployment went on without a point of a volume. Nothing stores that fact: it follows
 * from the times of the points.
 */
import { SECOND_MS } from '../../../lib/clock.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { CHECKPOINT_KEEP_MS } from '../../../rules/data/checkpoints.ts'
import { formatLoss } from '../../../rules/data/loss.ts'
import type { View } from '../../store/view.ts'
import { findPoint } from './points.ts'
import { getMethod, stateOf } from './sets.ts'

type Question = {
  /** When the deployment was asked for. */
  readonly atWallMs: number
  readonly wallMs: number
  /** The words for the deployment, such as `this deployment`. */
  readonly subject: string
  /** The volume's backups, if its repository has been read. */
  readonly backups?: readonly { readonly wallMs: number }[]
}

/** A deployment shares the checkpoint of an earlier one whose tasks still wait. */
const SHARED_MS = 30 * SECOND_MS

/** Returns undefined if the volume has that point, is getting it, or was not meant to get one. */
export function describeMissedPoint(
  view: View,
  volume: SwarmVolume,
  { atWallMs, wallMs, subject, backups = [] }: Question,
): string | undefined {
  const { deployedWallMs, error } = stateOf(volume)
  const isDue = atWallMs <= deployedWallMs && wallMs < atWallMs + CHECKPOINT_KEEP_MS
  if (!isDue || getMethod(view, volume) === 'none' || isCovered(volume, atWallMs)) return undefined
  const point = findPoint(view, volume, atWallMs)
  const times = [point, ...backups].map((each) => each?.wallMs ?? 0)
  const earlierMs = Math.max(
    ...[0, ...times, volume.backups?.succeededWallMs ?? 0].filter((ms) => ms <= atWallMs),
  )
  const isLast = atWallMs === deployedWallMs
  // An older revision may have come before the volume, or from a rewind, which has its own point.
  if (!isLast && (earlierMs === 0 || point?.cause === 'rewind')) return undefined
  // The error is that of the last attempt. Without one, the point may also have been deleted since.
  const lack =
    isLast && error !== ''
      ? `got no point before ${subject} (${error})`
      : `has no point from just before ${subject}`
  const earlier =
    earlierMs === 0
      ? 'no earlier point is known'
      : `its newest earlier point is from ${formatLoss(atWallMs - earlierMs)} before it`
  return `volume ${volume.name} ${lack}: ${earlier}`
}

function isCovered(volume: SwarmVolume, atWallMs: number): boolean {
  const { points, wish, round, error } = stateOf(volume)
  const coming = [wish, round?.point].some(
    (each) => each && each.cause !== 'period' && each.asOfWallMs <= atWallMs,
  )
  return (
    coming ||
    points.some(({ cause, wallMs, asOfWallMs }) => {
      const sharedMs = cause === 'deployment' && error === '' ? SHARED_MS : 0
      return asOfWallMs <= atWallMs && atWallMs <= Math.max(asOfWallMs, wallMs + sharedMs)
    })
  )
}
