/** Computes how much a switch to a standby would lose. */
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { heartbeatPeriodOf, MISSED_PERIODS_MAX } from '../heartbeat.ts'

/**
 * Returns the age of a copy when the home was last seen, or at `now` if the home is not down. A
 * new leader marks a node as down later, so the result can be too high but not too low.
 */
export function getCopyAgeMs(
  view: View,
  { nodeId }: SwarmVolume,
  takenMs: number,
  now: number,
): number {
  const home = view.nodes.get(nodeId)
  const silenceMs = MISSED_PERIODS_MAX * heartbeatPeriodOf(view)
  const seenMs = home?.status?.state === 'down' ? home.stateSinceMs - silenceMs : now
  return Math.max(0, seenMs - takenMs)
}
