/** Finds out which point or time a user means. `choice.ts` then chooses for each volume. */
import { SECOND_MS } from '../../lib/clock.ts'
import { refusal } from '../../lib/errors.ts'
import { findNamed, instantOf } from '../../manager/model/checkpoints/line.ts'
import { findRevisionOf } from '../../manager/model/checkpoints/origin.ts'
import { isFinal, listPoints } from '../../manager/model/checkpoints/points.ts'
import {
  findFirstTryPoint,
  getDeployedWallMs,
  lacksFirstTryPoint,
  listLastPoints,
} from '../../manager/model/checkpoints/revisions.ts'
import { stateOf } from '../../manager/model/checkpoints/sets.ts'
import { findPointBeforeFailures } from '../../manager/model/history/failed-tries.ts'
import { listRevisions, listStackServices } from '../../manager/model/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import type { Checkpoint } from '../../proto/gen/checkpoints.ts'
import { CHECKPOINT_ID } from '../../rules/data/checkpoints.ts'
import { formatTime } from '../shape/objects.ts'
import { formatSecond, listAllPoints, type Target, toPointTarget } from './choice.ts'
import { type Listings, listTroubles, type Subject } from './subject.ts'

export type RewindWish = {
  readonly Point?: string | undefined
  readonly Revision?: number | undefined
}

const BACKUP_ID = /^[\da-f]{8,64}$/
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)$/

/** Returns undefined for an id that only a repository can know. */
export function findTarget(
  view: View,
  subject: Subject,
  { Point, Revision }: RewindWish,
  nowWallMs: number,
): Target | undefined {
  const { kind, name, volumes } = subject
  if (Point !== undefined && Revision !== undefined)
    throw refusal('name a point or a revision, not both')
  if (Point === undefined) {
    if (kind === 'volume') throw refusal(`name the point to which volume ${name} goes back`)
    return Revision === undefined ? getLastTry(view, subject) : getEnd(view, name, Revision)
  }
  const found = findById(view, subject, Point)
  if (found !== undefined) return toPointTarget(found)
  if (BACKUP_ID.test(Point) || CHECKPOINT_ID.test(Point)) return undefined
  const wallMs = TIME.test(Point) ? Date.parse(Point) : 0
  if (!(wallMs > 0)) throw refusal(`"${Point.slice(0, 80)}" is no point and no time`)
  const hasFraction = Point.includes('.')
  const named = hasFraction ? findNamed(view, volumes, wallMs) : undefined
  if (named !== undefined && isFinal(named)) return toPointTarget(named)
  if (wallMs - (wallMs % SECOND_MS) > nowWallMs)
    throw refusal(`${formatSecond(wallMs)} is in the future`)
  // Points are printed without a fraction, so such a time covers its whole second.
  return { kind: 'time', at: { ms: 0, wallMs: wallMs + (hasFraction ? 0 : SECOND_MS - 1) } }
}

export function getBackupTarget(
  view: View,
  { kind, name, volumes }: Subject,
  listings: Listings,
  id: string,
): Target {
  const found = volumes
    .flatMap((volume) => listAllPoints({ view, listings }, volume))
    .find((point) => point.id.startsWith(id) || point.backupId.startsWith(id))
  if (found !== undefined) return toPointTarget(found)
  throw refusal(
    listTroubles(listings)[0] ??
      `${kind} ${name} has no point ${id} on a node that is up: see 'tsswarm ${kind} timeline ${name}'`,
    'failed-precondition',
  )
}

function findById(view: View, { volumes }: Subject, id: string): Checkpoint | undefined {
  return volumes.flatMap((each) => listPoints(view, each)).find((point) => point.id === id)
}

/** After a retry, only the user knows whether the first try has harmed the data. */
function getLastTry(view: View, subject: Subject): Target {
  const { name, volumes } = subject
  const { deployedMs: ms = 0, deployedPointId: id = '' } =
    volumes.map(stateOf).sort((a, b) => b.deployedMs - a.deployedMs)[0] ?? {}
  const wallMs = getDeployedWallMs(view, name)
  const point = findById(view, subject, id)
  const former = findRevisionOf(view, name, point?.origin)
  const first =
    (former === undefined ? undefined : findFirstTryPoint(view, name, former)) ??
    listStackServices(view, name)
      .flatMap((service) => findPointBeforeFailures(view, service) ?? [])
      .sort((a, b) => a.takenMs - b.takenMs)
      .find(({ takenMs }) => takenMs < (point?.takenMs ?? 0))
  if (first !== undefined)
    throw refusal(
      `a deployment of stack ${name} failed before the last one, and its changes to the data have stayed: add '--at ${first.id}' for the data of ${formatSecond(first.asOfWallMs)}, or '--at ${id || formatTime(wallMs)}' for that of ${formatSecond(wallMs)}`,
      'failed-precondition',
    )
  if (former !== undefined && lacksFirstTryPoint(view, name, former))
    throw refusal(
      `a deployment of stack ${name} failed before the last one, and no node that is up has a point from before it: add '--at ${id}' for the data with its changes, or choose an older point from 'tsswarm stack timeline ${name}'`,
      'failed-precondition',
    )
  const at = point ? instantOf(point) : { ms, wallMs }
  // A stack whose volumes get no points has only the backups of its schedule.
  return id === ''
    ? { kind: 'time', at }
    : {
        kind: 'point',
        id,
        at,
        words: 'from just before the last deployment',
        origin: point?.origin,
      }
}

function getEnd(view: View, stack: string, number: number): Target {
  const history = listRevisions(view, stack)[0]?.history ?? []
  const next = history.find((each) => each.number === number + 1)
  const last = listLastPoints(view, stack).get(number)
  if (last !== undefined && isFinal(last)) return toPointTarget(last)
  if (next === undefined || !history.some((each) => each.number === number))
    throw refusal(
      `stack ${stack} has no earlier revision ${number} whose end is known: see 'tsswarm stack timeline ${stack}', and name a point with --at`,
      'failed-precondition',
    )
  return last === undefined
    ? { kind: 'time', at: { ms: 0, wallMs: next.createdMs } }
    : { ...toPointTarget(last), id: '', words: `from the end of revision ${number}` }
}
