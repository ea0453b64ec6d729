/**
 * Calculates the heartbeat period: how often agents send heartbeats. The cluster's settings define
 * the minimum. Clusters with thousands of nodes use a longer period, because a single leader
 * handles all heartbeats.
 */

import { HEARTBEAT_PERIOD_MS } from '../../rules/node-reports.ts'
import type { View } from '../store/view.ts'

/** A longer period acts as this one, so that a dead node is still noticed. */
export const HEARTBEAT_MAX_MS = 60_000
/** A ready node is marked as down after this many heartbeat periods without a heartbeat. */
export const MISSED_PERIODS_MAX = 5
/**
 * The maximum number of heartbeats per second that the leader should receive. Very large clusters
 * would exceed it with the default heartbeat period, so they use a longer one.
 */
const BEATS_PER_SECOND = 1_000
/**
 * The heartbeat period grows with the number of nodes, up to 5 s, which is Docker Swarm's default.
 * With a period of 5 s, a dead node is detected within 25 s.
 */
const SHARED_PERIOD_MAX_MS = 5_000

/**
 * Returns the heartbeat period in milliseconds. Large clusters use a longer period than configured,
 * to limit the load on the leader. The heartbeat timeout grows with the period, which gives many
 * nodes time to reconnect at once.
 */
export function heartbeatPeriodOf(view: View): number {
  const sharedMs = Math.ceil(view.nodes.size / BEATS_PER_SECOND) * 1_000
  return Math.max(specifiedPeriodOf(view), Math.min(sharedMs, SHARED_PERIOD_MAX_MS))
}

function specifiedPeriodOf(view: View): number {
  for (const cluster of view.clusters.list()) {
    const periodMs = cluster.spec?.heartbeatPeriodMs ?? 0
    if (periodMs > 0) return Math.min(periodMs, HEARTBEAT_MAX_MS)
  }
  return HEARTBEAT_PERIOD_MS
}
