/** Computes an upper bound of what a switch to a standby or a mirror loses (docs/standbys.md). */

import type { Task } from '../../../proto/gen/objects.ts'
import type { Standby, SwarmVolume } from '../../../proto/gen/volumes.ts'
import { getKillAfterMs } from '../../../rules/data/fence.ts'
import { UNSYNCED_MS } from '../../../rules/data/unsynced.ts'
import { hasReason } from '../../../rules/reasons/codes.ts'
import { NEWEST_SNAPSHOT } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { getStopGraceMs, isFenced, STOP_MARGIN_MS } from '../disconnect.ts'
import { isJob } from '../mode.ts'
import { getState, isDead, type Stamp } from '../task.ts'
import { listTaskVolumes, listUserServices, listVolumeTasks } from './homes.ts'
import { hasCompleteMirror } from './mirror-link.ts'

/** The home's clock may be 10 % slow. */
const DRIFT = 10 / 9

/** The cluster's clock stands still without a leader, and the wall clock can go back. */
export function getCopyAgeMs({ takenMs, takenWallMs }: Standby, { now, wallMs }: Stamp): number {
  return Math.max(0, now - takenMs, wallMs - takenWallMs)
}

/**
 * Returns the time from the standby's snapshot to the last write that the home can acknowledge. The
 * managers cannot tell a dead home from one that is cut off, so its fence counts in full. If the
 * home is up, or a task has no fence, the time ends now.
 */
export function getLossMs(view: View, volume: SwarmVolume, standby: Standby, at: Stamp): number {
  if (hasCompleteMirror(volume, standby.nodeId)) return 0
  const home = view.nodes.get(volume.nodeId)
  const isDown = home?.status?.state === 'down' && standby.snapshot !== NEWEST_SNAPSHOT
  const writingMs = isDown ? findWritingMs(view, volume, standby) : undefined
  if (home === undefined || writingMs === undefined)
    return getCopyAgeMs(standby, at) + getStrayMs(view, volume)
  const { clusterMs: now, wallMs } = home.lastContact ?? {
    clusterMs: home.stateSinceMs,
    wallMs: at.wallMs - (at.now - home.stateSinceMs),
  }
  return getCopyAgeMs(standby, { now, wallMs }) + writingMs
}

/** Managers that were restored may not know a task that is still stopping at the home. */
function getStrayMs(view: View, volume: SwarmVolume): number {
  if (volume.lostEpochsUntil === 0) return 0
  const services = listUserServices(view, [volume])
  const isRunning =
    services.length > 0 && listUnended(view, [volume]).some((task) => getState(task) === 'running')
  const specs = services.length === 0 ? [undefined] : services.map(({ spec }) => spec?.task)
  return isRunning ? 0 : Math.max(...specs.map(getStopGraceMs))
}

/**
 * Returns whether a fence is known to end the home's writes. A restored swarm knows nothing of a home
 * that it has not seen: that node may have put its fences off, or the volume may have moved on. The
 * tasks of a removed home are forgotten, so nothing is known of it either.
 */
export function isWritingBound(view: View, volume: SwarmVolume, standby: Standby): boolean {
  const home = view.nodes.get(volume.nodeId)
  const isUnseen =
    home === undefined || hasReason(home.status, 'awaited') || hasReason(home.status, 'restored')
  return !isUnseen && findWritingMs(view, volume, standby) !== undefined
}

/** Returns how long a home without contact can go on writing, or undefined if nothing ends that. */
export function findWritingMs(
  view: View,
  volume: SwarmVolume,
  { takenMs }: Pick<Standby, 'takenMs'>,
): number | undefined {
  const { orderedMaxLossMs, orderedMaxLossSinceMs } = volume
  // The home has served a later copy, so it has received the shortened fence.
  const isShortened = orderedMaxLossMs > 0 && takenMs >= orderedMaxLossSinceMs
  const services = listUserServices(view, [volume]).filter((service) => !isJob(service))
  const specs = [
    ...listUnended(view, [volume]).map(({ spec }) => spec),
    ...services.map(({ spec }) => spec?.task),
  ]
  if (specs.length === 0 && volume.users.length === 0) return undefined
  let longestMs = 0
  for (const spec of specs) {
    const stopAfterMs = spec?.disconnect?.stopAfterMs ?? 0
    if (stopAfterMs === 0) return undefined
    const killMs = isShortened
      ? getKillAfterMs(stopAfterMs, getStopGraceMs(spec), orderedMaxLossMs)
      : stopAfterMs + getStopGraceMs(spec) + STOP_MARGIN_MS / 2
    longestMs = Math.max(longestMs, killMs)
  }
  return Math.ceil(longestMs * DRIFT)
}

/** Returns the tasks at the home that may still run. Nobody has seen an orphaned task end. */
export function listUnended(view: View, volumes: readonly SwarmVolume[]): readonly Task[] {
  return volumes.flatMap((volume) =>
    listVolumeTasks(view, volume).filter(
      (task) => task.nodeId === volume.nodeId && (!isDead(task) || getState(task) === 'orphaned'),
    ),
  )
}

/** Returns whether nothing ends this task's writes to a volume's home while its node is cut off. */
export function mayWriteOn(view: View, task: Task): boolean {
  return !isFenced(task) && listTaskVolumes(view, task).some(({ nodeId }) => nodeId === task.nodeId)
}

/** Returns the home's last bound on the unsynced writes that a complete mirror lacks, or 0 if it keeps none. */
export function getUnsyncedMs(view: View, { name, nodeId }: SwarmVolume): number {
  const support = view.nodes.get(nodeId)?.description?.volumeSupport
  return support?.syncsBlockFiles ? (support.lateSyncs.get(name) ?? UNSYNCED_MS) : 0
}
