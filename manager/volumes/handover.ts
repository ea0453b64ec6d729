/**
 * Moves the volumes of a host that is shutting down. The host waits until each one has left or is
 * marked as staying. A volume that stays loses nothing, but its tasks wait for the host.
 */

import { HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { emptyVolumeReport, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { hasReason, newError } from '../../rules/reasons/codes.ts'
import { isNodeUp, isShuttingDown } from '../model/volumes/homes.ts'
import { keepsQuorumWithout, listHomeGroup } from '../model/volumes/promotion.ts'
import { awaitsMirror } from './kinds/move.ts'
import { beginMove, listTargets, type MovePlan, planMove } from './moves.ts'
import type { Moment, Step } from './step.ts'

/**
 * The host waits for a day at most, and the later passes of a move need time too. A copy that
 * would take longer than `COPY_MAX_MS` is given up once its pace is known.
 */
const COPY_MAX_MS = 12 * HOUR_MS
const PACE_KNOWN_MS = 5 * MINUTE_MS
const TOO_SLOW = newError('the copy would take longer than a shutdown can wait', ['too-slow'])
/** A group stays after this many failed moves within `ATTEMPTS_MS`. */
const ATTEMPTS_MAX = 2
const ATTEMPTS_MS = 5 * MINUTE_MS

export const handOver: Step = (round, volume) => {
  const { view, now } = round
  if (!isShuttingDown(view, volume.nodeId) || !isNodeUp(view, volume.nodeId))
    return volume.isStaying ? { volumes: [{ ...volume, isStaying: false }] } : {}
  if (volume.isStaying) return {}
  const { operation, checkpoints } = volume
  // The host waits for a rewind, unless that is stuck. It may be stuck because of this shutdown.
  if (checkpoints?.rewind)
    return checkpoints.rewind.obstacle ? { volumes: [{ ...volume, isStaying: true }] } : {}
  if (operation?.kind === 'move' && isTooSlow(volume, now))
    return { volumes: [{ ...volume, operation: { ...operation, ...TOO_SLOW } }] }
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
  if (users.length === 0 || !keepsQuorumWithout(view, nodeId)) return undefined
  const failed = outcomes.filter(
    ({ cause, error, endedMs, fromNodeId }) =>
      cause === 'shutdown' && error !== '' && fromNodeId === nodeId && now < endedMs + ATTEMPTS_MS,
  )
  const isFinal = failed.some((each) => hasReason(each, 'cancelled') || hasReason(each, 'too-slow'))
  if (failed.length >= ATTEMPTS_MAX || isFinal) return undefined
  for (const target of listTargets(view, group)) {
    const plan = planMove(view, group, target)
    if (typeof plan !== 'string') return plan
  }
  return undefined
}

/** A copy of changes has no known size, so it counts as slow only if nothing arrives. */
function isTooSlow({ operation, jobs, mirror }: SwarmVolume, now: number): boolean {
  if (operation?.cause === 'shutdown' && awaitsMirror(operation))
    return now >= operation.phaseMs + (mirror?.link ? COPY_MAX_MS : PACE_KNOWN_MS)
  const job = jobs.find(({ isOfOperation }) => isOfOperation)
  if (job === undefined || operation?.cause !== 'shutdown' || operation.rounds > 0) return false
  const { bytes, totalBytes } = job.report ?? emptyVolumeReport
  const spentMs = now - job.startedMs
  return spentMs >= PACE_KNOWN_MS && spentMs * totalBytes >= COPY_MAX_MS * bytes
}
