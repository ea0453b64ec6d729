/**
 * Begins the moves that nobody has to ask for: away from a drained node, to a node that the
 * constraints allow, into the form that the settings ask for, and to a mirror that has less to do.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { sortByRank } from '../../lib/sort-by-rank.ts'
import type { Node } from '../../proto/gen/objects.ts'
import type { OperationCause, SwarmVolume } from '../../proto/gen/volumes.ts'
import { wantsMirror, wantsSnapshots } from '../../rules/volume-settings.ts'
import { describeDifference, hasDifference } from '../model/damage/difference.ts'
import { nameOfNode } from '../model/node.ts'
import { matchesPlacement } from '../model/outdated-task.ts'
import {
  hasStrayTasks,
  isNodeUp,
  listGroup,
  listUserServices,
  needsConversion,
} from '../model/volumes/homes.ts'
import { hasCompleteMirror, switchesSides } from '../model/volumes/mirror-link.ts'
import { listHomeGroup } from '../model/volumes/promotion.ts'
import {
  countTasks,
  findCopyObstacle,
  findSourceObstacle,
  findUnfitness,
} from '../model/volumes/targets.ts'
import type { View } from '../store/view.ts'
import { beginOperation } from './operations.ts'
import type { Moment, Step } from './step.ts'
import { findTakenPlace, isCrowded, mustWait } from './turns.ts'

/** What hinders a move may be any object, so the volume is checked again after this time. */
const RECHECK_MS = 2 * SECOND_MS
/** A mirror must have been complete for this long before it relieves its home. */
const BALANCE_MS = 10 * MINUTE_MS
const RETRY_MS = 5 * SECOND_MS
const RETRY_MAX_MS = 10 * MINUTE_MS

export const moveIfDue: Step = (round, volume) => {
  const { view, now } = round
  const home = view.nodes.get(volume.nodeId)
  if (home === undefined || !isNodeUp(view, home.id)) return {}
  const group = listGroup(view, volume).filter(({ nodeId }) => nodeId !== '')
  const cause = findCause(view, group, home)
  if (cause === undefined) return {}
  const retryMs = Math.max(...group.map(getRetryMs))
  if (now < retryMs) return { hindrance: describeFailure(group), nextMs: retryMs }
  // Ranking the targets reads all tasks, so a volume that must wait for its turn leaves that out.
  const likely = cause === 'snapshots' ? home : view.nodes.get(volume.mirror?.nodeId ?? '')
  if (isCrowded(view, [home.id]) && (!likely || mustWait(view, listMoved(group, likely), likely)))
    return { nextMs: now + RECHECK_MS }
  const targets = cause === 'snapshots' ? [home] : listTargets(view, group)
  let obstacle: string | undefined
  for (const node of targets) {
    const plan = planMove(view, group, node)
    const taken = typeof plan === 'string' ? plan : findTakenPlace(view, plan.volumes, node)
    if (typeof plan === 'string' || taken !== undefined) obstacle ??= taken
    else if (mustWait(view, plan.volumes, node)) return { nextMs: now + RECHECK_MS }
    else return { volumes: beginMove(round, plan, cause) }
  }
  const what = cause === 'snapshots' ? describeConversion(volume) : 'move'
  const hindrance = `it cannot ${what}, because ${obstacle ?? 'there is no other node'}`
  return { hindrance, nextMs: now + 5 * RECHECK_MS }
}

/** Spreads the mirrored volumes that faults have gathered on one node. A user's choice stays. */
export const balance: Step = (round, volume) => {
  const { view, now } = round
  const { mirror, nodeId, outcomes, users } = volume
  const target = mirror?.link?.isComplete ? view.nodes.get(mirror.nodeId) : undefined
  const last = target && outcomes.findLast(({ kind }) => kind !== 'backup')
  if (target === undefined || !mirror?.isDisplaced || users.length === 0) return {}
  const dueMs = Math.max(mirror.link?.completedMs ?? 0, last?.endedMs ?? 0) + BALANCE_MS
  if (now < dueMs) return { nextMs: dueMs }
  const group = listHomeGroup(view, volume)
  const count = (id: string): number =>
    [...view.volumes.by('home', id)].filter((each) => each.mirror && each.users.length > 0).length
  const isBetter =
    count(nodeId) > count(target.id) + group.length &&
    group.every((each) => hasCompleteMirror(each, target.id)) &&
    !isCrowded(view, [nodeId, target.id])
  const plan = isBetter ? planMove(view, group, target) : undefined
  return typeof plan === 'object'
    ? { volumes: beginMove(round, plan, 'balance') }
    : { nextMs: now + MINUTE_MS }
}

function describeConversion({ settings }: SwarmVolume): string {
  if (wantsMirror(settings)) return 'get a mirror'
  return wantsSnapshots(settings) ? 'get snapshots' : 'become a plain volume'
}

export type MovePlan = { readonly volumes: readonly SwarmVolume[]; readonly target: Node }

/** Returns the volumes of the group that must be copied to the node, or why they cannot be. */
export function planMove(
  view: View,
  group: readonly SwarmVolume[],
  target: Node,
): MovePlan | string {
  const volumes = listMoved(group, target)
  const isArriving = volumes.some(({ nodeId }) => nodeId !== target.id)
  const differing = volumes.find(hasDifference)
  const obstacle =
    volumes.map((each) => findSourceObstacle(view, each)).find(Boolean) ??
    (differing && describeDifference(view, differing)) ??
    (isArriving ? findUnfitness(view, group, target) : undefined) ??
    findCopyObstacle(view, volumes, target) ??
    findUnkeptCopy(volumes, target)
  return obstacle ?? { volumes, target }
}

function listMoved(group: readonly SwarmVolume[], target: Node): readonly SwarmVolume[] {
  return group.filter((each) => each.nodeId !== target.id || needsConversion(each))
}

/** The move's snapshots would take the place of one that is still to be kept. */
function findUnkeptCopy(volumes: readonly SwarmVolume[], target: Node): string | undefined {
  const volume = volumes.find(({ copies }) =>
    copies.some(({ nodeId, snapshot }) => nodeId === target.id && snapshot !== ''),
  )
  return volume && `${nameOfNode(target)} is still setting a copy of volume ${volume.name} aside`
}

export function beginMove(
  moment: Moment,
  { volumes, target }: MovePlan,
  cause: OperationCause,
): ReturnType<typeof beginOperation> {
  return beginOperation(moment, volumes, (volume) => ({
    kind: 'move',
    cause,
    nodeId: target.id,
    usesMirror: switchesSides(volume, target.id),
  }))
}

/** Returns the nodes that could take the group, the best one first. */
export function listTargets(view: View, group: readonly SwarmVolume[]): readonly Node[] {
  const last = group[0]?.outcomes.at(-1)
  const rankOf = (node: Node): readonly number[] => [
    Number(!isNodeUp(view, node.id) || node.spec?.availability !== 'active'),
    Number(last?.toNodeId === node.id && last.error !== ''),
    Number(!group.some(({ nodeId }) => nodeId === node.id)),
    Number(!group.some((each) => switchesSides(each, node.id))),
    Number(!group.some(({ standbys }) => standbys.some(({ nodeId }) => nodeId === node.id))),
    countTasks(view, node),
  ]
  return sortByRank(
    [...view.nodes.list()].filter(({ id }) => group.some(({ nodeId }) => nodeId !== id)),
    rankOf,
  )
}

function findCause(
  view: View,
  group: readonly SwarmVolume[],
  home: Node,
): OperationCause | undefined {
  const services = listUserServices(view, group)
  const [volume] = group
  if (services.length > 0 && home.spec?.availability === 'drain') return 'drain'
  if (services.some((service) => !matchesPlacement(service, home))) return 'placement'
  if (volume === undefined) return undefined
  const isApart = group.some(({ nodeId }) => nodeId !== home.id)
  if (isApart && !group.some((each) => hasStrayTasks(view, each))) return 'placement'
  return needsConversion(volume) ? 'snapshots' : undefined
}

/** Each failed move may have stopped the tasks, so the pause doubles. */
function getRetryMs({ outcomes }: SwarmVolume): number {
  const moves = outcomes.filter(({ kind }) => kind === 'move')
  const failures = moves.length - 1 - moves.findLastIndex(({ error }) => error === '')
  if (failures === 0) return 0
  return (moves.at(-1)?.endedMs ?? 0) + Math.min(RETRY_MS * 2 ** (failures - 1), RETRY_MAX_MS)
}

function describeFailure(group: readonly SwarmVolume[]): string {
  const errors = group.map(
    ({ outcomes }) => outcomes.findLast(({ kind }) => kind === 'move')?.error,
  )
  return `its last move failed and will be repeated: ${errors.find(Boolean)}`
}
