/** Finds the volumes that a timeline or a rewind is about, and reads their backups. */
import { SECOND_MS } from '../../lib/clock.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { raceTimeout } from '../../lib/io/timeout.ts'
import { findRevisionOf, findVolumeStack } from '../../manager/model/backups/code.ts'
import { newBackupPoint } from '../../manager/model/checkpoints/line.ts'
import { listPoints } from '../../manager/model/checkpoints/points.ts'
import { listSet } from '../../manager/model/checkpoints/sets.ts'
import { listRevisions, listStackServices } from '../../manager/model/stacks.ts'
import { findVolume } from '../../manager/model/volumes/homes.ts'
import { saveOtherChanges } from '../../manager/requests/stack-revisions.ts'
import { Draft } from '../../manager/store/draft.ts'
import type { View } from '../../manager/store/view.ts'
import type { Checkpoint } from '../../proto/gen/checkpoints.ts'
import type { StoredBackup as ListedBackup } from '../../proto/gen/container-streams.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { Backend } from '../backend.ts'
import { newPlanContext } from '../stacks/plan-context.ts'

export type Subject = {
  readonly kind: 'stack' | 'volume'
  readonly name: string
  readonly volumes: readonly SwarmVolume[]
}

export type StoredBackup = Pick<ListedBackup, 'id' | 'wallMs' | 'marks'>

export type BackupPoint = Checkpoint & {
  /** The checkpoint of the same instant, which is faster to go back to. */
  readonly twinId: string
  /** The revision that the backup itself names, or 0. */
  readonly markedRevision: number
}

/** The backups of each volume, oldest first, or why they cannot be read. The keys are names. */
export type Listings = ReadonlyMap<string, readonly StoredBackup[] | string>

/** Each listing starts restic on a node. */
const LISTINGS_AT_ONCE = 3
/** The API answers within 22 s, so it shows only the checkpoints if a repository takes longer. */
const LISTINGS_MS = 18 * SECOND_MS

export function getSubject(view: View, kind: Subject['kind'], name: string): Subject {
  const found =
    kind === 'stack'
      ? listSet(view, name).filter(hasHistory)
      : [findVolume(view, name) ?? []].flat()
  const volumes = found.filter(({ nodeId }) => nodeId !== '')
  if (kind === 'volume' && volumes.length === 0)
    throw new SwarmError(
      'not-found',
      `no service has used a volume ${name}, or it was removed: see 'tsswarm volume status'`,
    )
  const known =
    volumes.length + listRevisions(view, name).length + listStackServices(view, name).length
  if (known === 0) throw new SwarmError('not-found', `nothing found in stack: ${name}`)
  return { kind, name, volumes }
}

/** A copy that was restored beside a stack's volume has the stack's label, but is no part of it. */
function hasHistory({ users, checkpoints, backups }: SwarmVolume): boolean {
  return Boolean(users.length || checkpoints?.points.length || backups?.succeededWallMs)
}

export async function listBackups(
  backend: Pick<Backend, 'listBackups'>,
  volumes: readonly SwarmVolume[],
): Promise<Listings> {
  const listings = new Map<string, readonly StoredBackup[] | string>()
  const fail = (name: string, cause: string): void =>
    void listings.set(name, `the backups of volume ${name} cannot be read: ${cause}`)
  const waiting = volumes.filter(({ backups }) => backups?.succeededWallMs)
  for (const { name } of waiting) fail(name, 'their repository has not answered in time')
  const work = async (): Promise<void> => {
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
      const { id, name } = next
      try {
        const { backups } = await backend.listBackups({ name, destination: undefined, nodeId: '' })
        const own = backups.filter(({ marks }) => marks?.owner?.volumeId === id)
        listings.set(name, own)
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error
        fail(name, messageOf(error))
      }
    }
  }
  await raceTimeout(Promise.all(Array.from({ length: LISTINGS_AT_ONCE }, work)), LISTINGS_MS)
  waiting.length = 0
  return new Map(listings)
}

export function backupsOf(listings: Listings, { name }: SwarmVolume): readonly StoredBackup[] {
  const listing = listings.get(name) ?? []
  return typeof listing === 'string' ? [] : listing
}

/**
 * Returns the backups that can be restored as points, except those that the store lists as points
 * already. The backups of one set have the id and the time of its first one.
 */
export function listBackupPoints(
  view: View,
  listings: Listings,
  volume: SwarmVolume,
): readonly BackupPoint[] {
  const known = listPoints(view, volume).flatMap(({ backupId }) => backupId || [])
  const own = backupsOf(listings, volume).filter(
    ({ marks }) => !marks?.isEmpty && marks?.method !== 'live',
  )
  const singles = own
    .filter(({ id, marks }) => !marks?.stack?.setId && !known.some((each) => id.startsWith(each)))
    .map((backup) => toPoint(view, volume, backup, backup))
  const all = [...listings.values()].flatMap((each) => (typeof each === 'string' ? [] : each))
  const sets = Map.groupBy(all, ({ marks }) => marks?.stack?.setId)
  const shared = [...sets].flatMap(([setId, set]) => {
    const [first] = set.sort((a, b) => a.wallMs - b.wallMs)
    // An unchanged volume stores nothing, and its partners name its earlier backup.
    const earlierId = first?.marks?.stack?.members.get(volume.id)
    const backup =
      own.findLast((each) => set.includes(each)) ??
      own.find(({ id }) => earlierId && id.startsWith(earlierId))
    return setId && first && backup ? [toPoint(view, volume, backup, first)] : []
  })
  return [...singles, ...shared]
}

function toPoint(
  view: View,
  volume: SwarmVolume,
  { id }: StoredBackup,
  first: StoredBackup,
): BackupPoint {
  const marks = first.marks?.stack
  const { pointId: twinId = '', revision: markedRevision = 0 } = marks ?? {}
  const own = { id: first.id, isApart: twinId === '', twinId, markedRevision }
  const point = { ...newBackupPoint(id, first.wallMs), ...own }
  if (!marks?.code) return point
  const stack = findVolumeStack(volume) ?? ''
  const revision = findRevisionOf(view, stack, marks) ?? 0
  const origin = { stack, revision, changesSum: 0, volumeIds: [] }
  return { ...point, origin }
}

/** Returns the state in which the changes outside of deployments are a revision, as in a rewind. */
export function withOtherChanges(view: View, { kind, name }: Subject, wallMs: number): View {
  return kind === 'stack'
    ? saveOtherChanges(new Draft(view), name, newPlanContext(view, wallMs))
    : view
}

export function listTroubles(listings: Listings): readonly string[] {
  return [...listings.values()].filter((each) => typeof each === 'string')
}
