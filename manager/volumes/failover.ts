/**
 * Promotes a standby by itself if the volume has `max-loss` and its home is down. It waits until
 * the tasks there have certainly been fenced. A home that returns before then loses nothing.
 */
import { formatMilliseconds } from '../../lib/amount.ts'
import { SECOND_MS } from '../../lib/clock.ts'
import { sortByRank } from '../../lib/sort-by-rank.ts'
import type { Node, Task } from '../../proto/gen/objects.ts'
import type { OperationCause, Standby, SwarmVolume } from '../../proto/gen/volumes.ts'
import { getFenceMs, isFenced } from '../model/disconnect.ts'
import { nameOfNode } from '../model/node.ts'
import { getState, isDead } from '../model/task.ts'
import { getCopyAgeMs } from '../model/volumes/copy-age.ts'
import { isHomeLost, listGroup, listVolumeTasks, nameOfNodeId } from '../model/volumes/homes.ts'
import { UNDER_WAY } from '../model/volumes/placement.ts'
import type { View } from '../store/view.ts'
import { beginOperation } from './operations.ts'
import type { Moment, Step } from './step.ts'
import { findUnfitness } from './targets.ts'

const RECHECK_MS = 5 * SECOND_MS

export const failOver: Step = (round, volume) => {
  const { view, now } = round
  const home = view.nodes.get(volume.nodeId)
  const isDue = volume.settings?.maxLossMs && isHomeLost(view, volume) && volume.users.length > 0
  if (home === undefined || !isDue || volume.operation !== undefined) return {}
  const group = listGroup(view, volume).filter(({ nodeId }) => nodeId === home.id)
  const tasks = listUnended(view, group)
  const plan = findUnfenced(tasks) ?? planPromotion(round, group, { object: findTooOld })
  if (typeof plan === 'string')
    return { hindrance: `it does not fail over, because ${plan}`, nextMs: now + RECHECK_MS }
  const last = volume.outcomes.at(-1)
  const fencedMs = home.stateSinceMs + Math.max(0, ...tasks.map(({ spec }) => getFenceMs(spec)))
  const atMs = Math.max(fencedMs, last?.error ? last.endedMs + RECHECK_MS : 0)
  return now < atMs ? { nextMs: atMs } : { volumes: beginPromotion(round, plan, 'lost-home') }
}

export type PromotionPlan = { readonly volumes: readonly SwarmVolume[]; readonly target: Node }
type Objection = (volume: SwarmVolume, ageMs: number, node: Node) => string | undefined

/** Finds the node with the newest copies of all the volumes, or says why there is none. */
export function planPromotion(
  moment: Moment,
  volumes: readonly SwarmVolume[],
  { nodeId, object }: { readonly nodeId?: string | undefined; readonly object?: Objection },
): PromotionPlan | string {
  const { view, now } = moment
  const busy = volumes.find(({ operation }) => operation !== undefined)
  if (busy?.operation) return `volume ${busy.name} is ${UNDER_WAY[busy.operation.kind]}`
  const bare = volumes.find(({ standbys }) => standbys.every(({ snapshot }) => snapshot === ''))
  if (bare !== undefined) return `no standby has a copy of volume ${bare.name}`
  const getAgeMs = (volume: SwarmVolume, node: Node): number =>
    getCopyAgeMs(view, volume, findCopy(volume, node)?.takenMs ?? 0, now)
  const nodes = sortByRank(
    [...view.nodes.list()].filter(
      (node) =>
        (nodeId ?? node.id) === node.id && volumes.every((volume) => findCopy(volume, node)),
    ),
    (node) => [
      Number(hasFailedOn(volumes, node)),
      -Math.min(...volumes.map((volume) => findCopy(volume, node)?.takenMs ?? 0)),
    ],
  )
  let obstacle: string | undefined
  for (const target of nodes) {
    const found =
      volumes.map((volume) => object?.(volume, getAgeMs(volume, target), target)).find(Boolean) ??
      findUnfitness(view, volumes, target)
    if (found === undefined) return { volumes, target }
    obstacle ??= found
  }
  const who = nodeId === undefined ? 'no node has' : `${nameOfNodeId(view, nodeId)} does not have`
  return obstacle ?? `${who} copies of all volumes that the tasks use`
}

export function beginPromotion(
  moment: Moment,
  { volumes, target }: PromotionPlan,
  cause: OperationCause,
): ReturnType<typeof beginOperation> {
  return beginOperation(moment, volumes, (volume) => {
    const { snapshot = '', takenMs = 0 } = findCopy(volume, target) ?? {}
    const ageMs = getCopyAgeMs(moment.view, volume, takenMs, moment.now)
    return { kind: 'promote', cause, nodeId: target.id, snapshot, ageMs }
  })
}

/** Returns the tasks at the home that may still run. Nobody has seen an orphaned task end. */
export function listUnended(view: View, volumes: readonly SwarmVolume[]): readonly Task[] {
  return volumes.flatMap((volume) =>
    listVolumeTasks(view, volume).filter(
      (task) => task.nodeId === volume.nodeId && (!isDead(task) || getState(task) === 'orphaned'),
    ),
  )
}

export function findUnfenced(tasks: readonly Task[]): string | undefined {
  const task = tasks.find((each) => !isFenced(each))
  const name = task?.serviceAnnotations?.name
  return task && `service ${name} has no --disconnect-stop-after, so its task may still be running`
}

/** A standby may have lost its disk, so the next attempt takes another one. */
function hasFailedOn(volumes: readonly SwarmVolume[], { id }: Node): boolean {
  const last = volumes[0]?.outcomes.at(-1)
  return last?.kind === 'promote' && last.toNodeId === id && last.error !== ''
}

function findCopy({ standbys }: SwarmVolume, { id }: Node): Standby | undefined {
  return standbys.find(({ nodeId, snapshot }) => nodeId === id && snapshot !== '')
}

const findTooOld: Objection = ({ name, settings }, ageMs, node) => {
  const maxLossMs = settings?.maxLossMs ?? 0
  if (maxLossMs === 0) return `its tasks also use volume ${name}, which has no max-loss`
  if (ageMs <= maxLossMs) return undefined
  const [age, most] = [Math.ceil(ageMs / SECOND_MS) * SECOND_MS, maxLossMs].map(formatMilliseconds)
  return `the copy of ${name} on ${nameOfNode(node)} was ${age} old when the home was last seen, and max-loss is ${most}`
}
