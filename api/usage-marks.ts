/**
 * Finds the deployments, failovers and outages that the usage charts mark. The store remembers only
 * the last few, so `usage-history.ts` keeps them for the month.
 */
import { isDeployed } from '../manager/model/history/changes.ts'
import type { View } from '../manager/store/view.ts'
import type { Node, Service } from '../proto/gen/objects.ts'
import { emptyUsageMark, type UsageMark } from '../proto/gen/usage-history.ts'
import type { SwarmVolume } from '../proto/gen/volumes.ts'
import { HISTORY_MS } from './usage-series.ts'

export const MARKS_MAX = 300
const TEXT_LENGTH_MAX = 120

export type Subject = { readonly kind: 'node' | 'service'; readonly id: string }
export type Found = Subject & { readonly marks: readonly UsageMark[] }

/** Returns the marks that the stored objects show. It skips those in `seen`, and adds the others. */
export function findMarks(view: View, seen: WeakSet<object>): readonly Found[] {
  const listNew = <T extends object>(objects: Iterable<T>): readonly T[] =>
    [...objects].filter((each) => !seen.has(each) && seen.add(each))
  return [
    ...listNew(view.services.list()).map(findDeployments),
    ...listNew(view.volumes.list()).flatMap((volume) => findFailovers(view, volume)),
    ...listNew(view.nodes.list()).flatMap((node) => findOutage(view, node)),
  ].filter(({ marks }) => marks.length > 0)
}

/**
 * Sorts the marks by time, and keeps at most `MARKS_MAX`. It first drops those that are older than a
 * month, and then those that the next of their kind follows soonest, in proportion to their age.
 */
export function limitMarks<T extends UsageMark>(marks: readonly T[], wallMs: number): readonly T[] {
  const byTime = (left: T, right: T): number => left.wallMs - right.wallMs
  const sorted = marks.toSorted(byTime)
  if (sorted.length <= MARKS_MAX) return sorted
  const ranked = [...Map.groupBy(sorted, ({ kind }) => kind).values()].flatMap((own) =>
    own.map((mark, at) => {
      const ageMs = Math.max(1, wallMs - mark.wallMs)
      const gapMs = (own[at + 1]?.wallMs ?? Number.MAX_SAFE_INTEGER) - mark.wallMs
      return { mark, rank: ageMs > HISTORY_MS ? -ageMs : gapMs / ageMs }
    }),
  )
  ranked.sort((left, right) => right.rank - left.rank)
  return ranked
    .slice(0, MARKS_MAX)
    .map(({ mark }) => mark)
    .sort(byTime)
}

function findDeployments({ id, history }: Service): Found {
  const marks = history
    .filter((revision) => isDeployed(revision) && revision.changes.length > 0)
    .map(({ number, createdMs, changes }): UsageMark => {
      const whole = `revision ${number}: ${changes.join(', ')}`
      const text =
        whole.length > TEXT_LENGTH_MAX
          ? `${whole.slice(0, TEXT_LENGTH_MAX - 1).toWellFormed()}…`
          : whole
      return { ...emptyUsageMark, kind: 'deployment', wallMs: createdMs, text }
    })
  return { kind: 'service', id, marks }
}

function findFailovers(view: View, { id, outcomes, users }: SwarmVolume): readonly Found[] {
  const marks = outcomes
    .filter(({ kind, error }) => kind === 'promote' && error === '')
    .map(
      ({ endedWallMs, toNodeId }): UsageMark => ({
        ...emptyUsageMark,
        kind: 'failover',
        wallMs: endedWallMs,
        nodeId: toNodeId,
        volumeId: id,
      }),
    )
  return users.map(({ serviceId }) => {
    // A volume can outlive its services, and its past is not that of a later user.
    const createdMs = view.services.get(serviceId)?.meta?.createdMs ?? Infinity
    const own = marks.filter(({ wallMs }) => wallMs >= createdMs)
    return { kind: 'service', id: serviceId, marks: own }
  })
}

function findOutage(view: View, { id, status, lastContact }: Node): readonly Found[] {
  if (status?.state !== 'down' || lastContact === undefined) return []
  const { wallMs } = lastContact
  const marks = [{ ...emptyUsageMark, kind: 'outage', wallMs, nodeId: id } as const]
  return [
    { kind: 'node', id, marks },
    ...listRunningServices(view, id).map((each): Found => ({ kind: 'service', id: each, marks })),
  ]
}

/** Returns the ids of the services whose tasks ran on the node when it last reported them. */
export function listRunningServices(view: View, nodeId: string): readonly string[] {
  const tasks = [...view.tasks.by('node', nodeId)].filter(
    ({ status }) => status?.state === 'running',
  )
  return [...new Set(tasks.map(({ serviceId }) => serviceId))]
}
