/**
 * In a swarm that does not wait for volumes, the task of a lost node is replaced on a node with other
 * data. This file finds and describes that case for `doctor`, `service ps`, the events and the log.
 */
import { DAY_MS } from '../../../lib/clock.ts'
import type { SwarmVolume, VolumeOutcome } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { isNodeUp, nameOfNodeId } from './homes.ts'

export function isReplacement({ kind, cause }: Pick<VolumeOutcome, 'kind' | 'cause'>): boolean {
  return kind === 'adopt' && cause === 'lost-home'
}

/**
 * Returns the replacement that gave the volume its present data, until a user adopts, restores or
 * discards a copy. If the managers know no copy on the lost node, it is returned for a day.
 */
export function findReplacement(
  view: View,
  { outcomes, copies }: SwarmVolume,
  wallMs: number,
): VolumeOutcome | undefined {
  const last = outcomes.findLast(
    ({ kind, error }) => error === '' && ['adopt', 'restore', 'import'].includes(kind),
  )
  if (last === undefined || !isReplacement(last)) return undefined
  const left = copies.filter(({ nodeId }) => nodeId === last.fromNodeId)
  const isOpen =
    left.length > 0
      ? left.some(({ untilMs }) => untilMs === undefined)
      : !isNodeUp(view, last.fromNodeId) && wallMs < last.endedWallMs + DAY_MS
  return isOpen ? last : undefined
}

export function describeOutcome(view: View, name: string, outcome: VolumeOutcome): string {
  const { fromNodeId, toNodeId } = outcome
  return describeReplacement(name, nameOfNodeId(view, fromNodeId), nameOfNodeId(view, toNodeId))
}

/** The text begins with the danger, because Docker's clients show only about 30 characters. */
export function describeReplacement(name: string, from: string, to: string): string {
  return `data was left behind on ${from}: that node was lost, so the tasks of volume ${name} were started on ${to} with an empty or older copy`
}
