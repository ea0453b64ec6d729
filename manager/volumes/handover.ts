/**
 * Moves the volumes of a host that is shutting down. The host waits until each one has left or is
 * marked as staying. A volume that stays loses nothing, but its tasks wait for the host.
 */
import { MIB } from '../../lib/amount.ts'
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import type { Node } from '../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { isUpToDate } from '../model/volumes/copies.ts'
import { isNodeUp, isShuttingDown } from '../model/volumes/homes.ts'
import { getStandby, keepsQuorumWithout, listHomeGroup } from '../model/volumes/promotion.ts'
import { beginMove, listTargets, type MovePlan, planMove } from './moves.ts'
import { CANCELLED } from './operations.ts'
import type { Moment, Step } from './step.ts'

/** Without a standby, more than this would take longer to copy than most hosts take to reboot. */
const FULL_COPY_BYTES_MAX = 2 * 1_024 * MIB
/** A group stays after this many failed moves within `ATTEMPTS_MS`. */
const ATTEMPTS_MAX = 2
const ATTEMPTS_MS = 5 * MINUTE_MS

export const handOver: Step = (round, volume) => {
  const { view, now } = round
  if (!isShuttingDown(view, volume.nodeId) || !isNodeUp(view, volume.nodeId))
    return volume.isStaying ? { volumes: [{ ...volume, isStaying: false }] } : {}
  if (volume.isStaying) return {}
  const group = listHomeGroup(view, volume)
  if (group.some(({ operation }) => operation !== undefined)) return { nextMs: now + SECOND_MS }
  const plan = planHandover(round, volume, group)
  return {
    volumes: plan
      ? beginMove(round, plan, 'shutdown')
      : group.map((each) => ({ ...each, isStaying: true })),
  }
}

function planHandover(
  { view, now }: Moment,
  { nodeId, users, outcomes }: SwarmVolume,
  group: readonly SwarmVolume[],
): MovePlan | undefined {
  // Without a quorum, nothing would start the tasks at the new home or keep them running.
  if (users.length === 0 || !isUpToDate(view, nodeId) || !keepsQuorumWithout(view, nodeId))
    return undefined
  const failed = outcomes.filter(
    ({ cause, error, endedMs, fromNodeId }) =>
      cause === 'shutdown' && error !== '' && fromNodeId === nodeId && now < endedMs + ATTEMPTS_MS,
  )
  if (failed.length >= ATTEMPTS_MAX || failed.some(({ error }) => error === CANCELLED))
    return undefined
  for (const target of listTargets(view, group)) {
    if (countMissingBytes(group, target) > FULL_COPY_BYTES_MAX) continue
    const plan = planMove(view, group, target)
    if (typeof plan !== 'string') return plan
  }
  return undefined
}

function countMissingBytes(group: readonly SwarmVolume[], { id }: Node): number {
  return group
    .filter((volume) => getStandby(volume, id).snapshot === '')
    .reduce((sum, { usage }) => sum + (usage?.usedBytes ?? 0), 0)
}
