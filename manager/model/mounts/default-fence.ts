/**
 * Gives a fence to a service whose one task writes to a volume on a server (docs/disconnect.md). A
 * node that is cut off from the managers may still reach that server, so its task would write beside
 * its replacement.
 */
import { MINUTE_MS } from '../../../lib/clock.ts'
import { isEqual } from '../../../lib/equal.ts'
import { emptyDisconnect, type ServiceSpec } from '../../../proto/gen/specs.ts'
import { listVolumeMounts, type VolumeMount } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { isHeldBack } from '../cluster-version.ts'
import { heartbeatPeriodOf } from '../heartbeat.ts'
import { withoutCredentials } from '../stacks.ts'
import { findVolume, isSoleUser, mounterOf } from '../volumes/homes.ts'
import { isShared } from '../volumes/placement.ts'
import { isOnServer } from '../volumes/writers.ts'

/** The task outlasts an election and a restart of the managers. */
const STOP_AFTER_MS = MINUTE_MS
/** A shorter fence would stop the tasks of healthy nodes. */
const HEARTBEATS_MIN = 5

/**
 * Returns the spec with a fence, unless it says itself what happens to a cut-off task or lets two
 * tasks overlap. A service that runs without one gets it with the next change that replaces its tasks.
 */
export function withDefaultFence(
  view: View,
  before: ServiceSpec | undefined,
  spec: ServiceSpec,
): ServiceSpec {
  const { task, update, rollback } = spec
  if (task === undefined || !isEqual(task.disconnect ?? emptyDisconnect, emptyDisconnect))
    return spec
  if ([update?.order, rollback?.order].includes('start-first')) return spec
  if (!writesAloneToServer(view, spec) || isHeldBack(view, 'kept-mounts')) return spec
  if (before && isEqual(withoutCredentials(before).task, withoutCredentials(spec).task)) return spec
  const stopAfterMs = Math.max(STOP_AFTER_MS, HEARTBEATS_MIN * heartbeatPeriodOf(view))
  return { ...spec, task: { ...task, disconnect: { ...emptyDisconnect, stopAfterMs } } }
}

export function writesAloneToServer(view: View, spec: ServiceSpec): boolean {
  const task = mounterOf({ id: 'service', spec }, 1)
  // Only the nodes know the driver of a volume that was created by hand.
  const isRemote = ({ name, isMovable }: VolumeMount): boolean =>
    isMovable ? !findVolume(view, name)?.nodeId && isShared(view, name, '') : isOnServer(task, name)
  return listVolumeMounts(task).some(
    (mount) => mount.isWritable && isSoleUser({ spec }, mount) && isRemote(mount),
  )
}
