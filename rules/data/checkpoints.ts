/** Names checkpoints, and decides which of them stay (docs/contributing/checkpoints.md). */
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { newId } from '../../lib/id.ts'
import type { Random } from '../../lib/random.ts'
import type { Checkpoint } from '../../proto/gen/checkpoints.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'

export const CHECKPOINT_EVERY_MS: number = 5 * MINUTE_MS
export const CHECKPOINT_KEEP_MS: number = 2 * DAY_MS
/** An id begins with its time, so ids sort by age, and a node's list says how old each one is. */
export const CHECKPOINT_ID: RegExp = /^[\da-z]{12}$/
/** The managers take in no more checkpoints of one volume from a node. */
export const CHECKPOINTS_MAX = 200

const TIME_LENGTH = 9
/** Up to each age, the first checkpoint of every period stays. Each period divides the next one. */
const PERIODS = [
  { ageMs: HOUR_MS, periodMs: CHECKPOINT_EVERY_MS / 2 },
  { ageMs: 6 * HOUR_MS, periodMs: 30 * MINUTE_MS },
  { ageMs: DAY_MS, periodMs: 2 * HOUR_MS },
  { ageMs: CHECKPOINT_KEEP_MS, periodMs: 6 * HOUR_MS },
] as const
/** In addition, this many of each cause stay. */
const OF_CAUSE_MAX = 10
/** With this many undo points, a volume goes back only to one of them. Twice as many can stay. */
export const UNDO_POINTS_MAX = 40

export function newCheckpointId(wallMs: number, random: Random): string {
  return Math.floor(wallMs).toString(36).padStart(TIME_LENGTH, '0') + newId(random).slice(-3)
}

export function getIdWallMs(id: string): number {
  return Number.parseInt(id.slice(0, TIME_LENGTH), 36)
}

/** Returns the checkpoints to keep. `points` come oldest first. */
export function thinOut(points: readonly Checkpoint[], now: number): ReadonlySet<Checkpoint> {
  const ageOf = ({ takenMs, restedMs }: Checkpoint): number => now - takenMs - restedMs
  const young = points.filter((point) => ageOf(point) < CHECKPOINT_KEEP_MS)
  const periods = Map.groupBy(young, (point) => {
    const { periodMs = 1 } = PERIODS.find(({ ageMs }) => ageOf(point) < ageMs) ?? {}
    return `${periodMs} ${Math.floor(point.takenMs / periodMs)}`
  })
  const causes = Map.groupBy(young, ({ cause }) => cause)
  return new Set([
    ...[...periods.values()].flatMap((each) => each.slice(0, 1)),
    ...[...causes].flatMap(([cause, each]) =>
      each.slice(cause === 'rewind' ? -2 * UNDO_POINTS_MAX : -OF_CAUSE_MAX),
    ),
  ])
}

/** The volumes of a set share the instants of their checkpoints. It is a stack, or a lone service. */
export function getSetKey({ id, labels, users, isForgotten, checkpoints }: SwarmVolume): string {
  if (isForgotten) return `/${id}`
  return checkpoints?.rewind?.stack || labels.get(STACK_LABEL) || `/${users[0]?.serviceId ?? id}`
}
