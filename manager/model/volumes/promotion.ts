/**
 * Finds the standby that can take over a group of volumes. The failover and `doctor` both ask here,
 * so `doctor` says what would really happen.
 */
import { formatMilliseconds } from '../../../lib/amount.ts'
import { sortByRank } from '../../../lib/sort-by-rank.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { emptyStandby, type Standby, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import { formatLoss } from '../../../rules/data/loss.ts'
import { wantsMirror } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { nameOfNode } from '../node.ts'
import type { Stamp } from '../task.ts'
import { isHomeLost, isNodeUp, isShuttingDown, listGroup, nameOfNodeId } from './homes.ts'
import { findWritingMs, getLossMs } from './loss.ts'
import { hasCompleteMirror } from './mirror-link.ts'
import { findUnfitness } from './targets.ts'

export type PromotionPlan = { readonly volumes: readonly SwarmVolume[]; readonly target: Node }
type Choice = {
  readonly nodeId?: string | undefined
  readonly object?: (plan: PromotionPlan) => string | undefined
}

/** Finds the node with the newest copies of all the volumes, or says why there is none. */
export function planPromotion(
  view: View,
  volumes: readonly SwarmVolume[],
  { nodeId, object }: Choice = {},
): PromotionPlan | string {
  const bare = volumes.find(({ standbys }) => standbys.every(({ snapshot }) => snapshot === ''))
  if (bare !== undefined) return `no standby has a copy of volume ${bare.name}`
  const nodes = sortByRank(
    (volumes[0]?.standbys ?? [])
      .flatMap((standby) => view.nodes.get(standby.nodeId) ?? [])
      .filter(({ id }) => (nodeId ?? id) === id)
      .filter(({ id }) => volumes.every((volume) => getStandby(volume, id).snapshot !== '')),
    ({ id }) => [
      Number(!volumes.every((each) => hasCompleteMirror(each, id))),
      Number(hasFailedOn(volumes, id)),
      -Math.min(...volumes.map((volume) => getStandby(volume, id).takenMs)),
    ],
  )
  let obstacle: string | undefined
  for (const target of nodes) {
    const found = object?.({ volumes, target }) ?? findUnfitness(view, volumes, target)
    if (found === undefined) return { volumes, target }
    obstacle ??= found
  }
  const who = nodeId === undefined ? 'no node has' : `${nameOfNodeId(view, nodeId)} does not have`
  return obstacle ?? `${who} copies of all volumes that the tasks use`
}

/** Plans the failover of a home that is down, or of one that is up as if it died now. */
export function planFailover(view: View, volume: SwarmVolume, at: Stamp): PromotionPlan | string {
  const { nodeId } = volume
  if (!isHomeLost(view, volume) && !keepsQuorumWithout(view, nodeId))
    return `the swarm would have no quorum of managers without ${nameOfNodeId(view, nodeId)}`
  if (volume.mirror !== undefined) return planTakeover(view, volume, volume.mirror.nodeId)
  return planPromotion(view, listHomeGroup(view, volume), {
    object: (plan) =>
      plan.volumes.map((each) => findExcess(view, each, plan.target, at)).find(Boolean) ??
      findMixedMoments(plan),
  })
}

/** A mirror takes over only if it has every acknowledged write of all volumes that the tasks use. */
export function planTakeover(
  view: View,
  volume: SwarmVolume,
  nodeId: string,
): PromotionPlan | string {
  const group = listHomeGroup(view, volume)
  const behind = group.find((each) => !hasCompleteMirror(each, nodeId))
  if (behind === undefined) return planPromotion(view, group, { nodeId })
  return wantsMirror(behind.settings) || behind === volume
    ? `the mirror of ${behind.name} on ${nameOfNodeId(view, nodeId)} is not complete`
    : `its tasks also use volume ${behind.name}, which has no mirror`
}

/** Returns the volumes of the group that have the same home. */
export function listHomeGroup(view: View, volume: SwarmVolume): readonly SwarmVolume[] {
  return listGroup(view, volume).filter(({ nodeId }) => nodeId === volume.nodeId)
}

/** Returns the bound that the managers state, or would state if the home died now. */
export function forecastLossMs(
  view: View,
  volume: SwarmVolume,
  standby: Standby,
  at: Stamp,
): number {
  const writingMs = isHomeLost(view, volume) ? 0 : findWritingMs(view, volume, standby)
  return getLossMs(view, volume, standby, at) + (writingMs ?? 0)
}

export function findMixedMoments({ volumes, target }: PromotionPlan): string | undefined {
  if (volumes.every((each) => hasCompleteMirror(each, target.id))) return undefined
  const moments = new Set(volumes.map((each) => getStandby(each, target.id).momentId || each.id))
  if (moments.size < 2) return undefined
  const names = volumes.map(({ name }) => name).toSorted()
  return `the copies of ${names.join(', ')} on ${nameOfNode(target)} are not from one moment`
}

export function keepsQuorumWithout(view: View, nodeId: string): boolean {
  if (view.nodes.get(nodeId)?.member === undefined) return true
  const members = [...view.nodes.by('manager', 'manager')].filter(({ member }) => member)
  const left = members.filter(
    ({ id }) => id !== nodeId && isNodeUp(view, id) && !isShuttingDown(view, id),
  )
  return left.length > members.length / 2
}

/** Returns a standby without a snapshot if the node is none. */
export function getStandby({ standbys }: SwarmVolume, nodeId: string): Standby {
  return standbys.find((standby) => standby.nodeId === nodeId) ?? emptyStandby
}

function findExcess(view: View, volume: SwarmVolume, node: Node, at: Stamp): string | undefined {
  const { name, settings } = volume
  const maxLossMs = settings?.maxLossMs ?? 0
  if (maxLossMs === 0) return `its tasks also use volume ${name}, which has no max-loss`
  const lossMs = forecastLossMs(view, volume, getStandby(volume, node.id), at)
  if (lossMs <= maxLossMs) return undefined
  return `the copy of ${name} on ${nameOfNode(node)} may lack ${formatLoss(lossMs)} of writes, and max-loss is ${formatMilliseconds(maxLossMs)}`
}

/** A standby may have lost its disk, so the next attempt takes another one. */
function hasFailedOn(volumes: readonly SwarmVolume[], nodeId: string): boolean {
  const last = volumes[0]?.outcomes.at(-1)
  return last?.kind === 'promote' && last.toNodeId === nodeId && last.error !== ''
}
