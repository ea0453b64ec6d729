/** Keeps the fence that `max-loss` needs, if a service's next spec leaves both out. */
import { SECOND_MS } from '../../../lib/clock.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { emptyDisconnect, type ServiceSpec } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { getFenceMs } from '../disconnect.ts'
import { heartbeatPeriodOf } from '../heartbeat.ts'
import { isGlobal } from '../mode.ts'
import { findStackName } from '../stacks.ts'
import { applyDeclared } from './declared-settings.ts'
import { listMounted } from './homes.ts'

/** The fence that `max_loss` implies in a Compose file. */
const STOP_AFTER_MS = 10 * SECOND_MS
/** A shorter fence would stop the tasks of healthy nodes. */
const HEARTBEATS_MIN = 5

/**
 * Returns a volume whose failover would end for want of a fence in `spec`. `before` is undefined for
 * a new service. One that runs without a fence gets one only when it comes back to an unused volume.
 */
export function findUnfencedVolume(
  view: View,
  before: Service | undefined,
  spec: ServiceSpec,
): SwarmVolume | undefined {
  if (getStopAfterMs(spec) > 0 || isGlobal({ spec })) return undefined
  const runsUnfenced = ({ users, otherServiceIds }: SwarmVolume): boolean =>
    before !== undefined &&
    getStopAfterMs(before.spec) === 0 &&
    users.length + otherServiceIds.length > 0
  const isHeir = before !== undefined || findStackName({ spec }) !== undefined
  return listMounted(view, { id: before?.id ?? '', spec }).find(
    ({ volume, declared }) =>
      applyDeclared(volume, declared)?.maxLossMs &&
      !runsUnfenced(volume) &&
      (isHeir || volume.users.length === 0),
  )?.volume
}

/** Returns the spec with the fence that its volumes need, unless its other settings exclude one. */
export function withKeptFence(
  view: View,
  before: Service | undefined,
  spec: ServiceSpec,
): ServiceSpec {
  if (spec.task === undefined || findUnfencedVolume(view, before, spec) === undefined) return spec
  const stopAfterMs =
    getStopAfterMs(before?.spec) ||
    Math.max(STOP_AFTER_MS, HEARTBEATS_MIN * heartbeatPeriodOf(view))
  const disconnect = { ...emptyDisconnect, ...spec.task.disconnect, stopAfterMs }
  const task = { ...spec.task, disconnect }
  const isExcluded =
    [spec.update?.order, spec.rollback?.order].includes('start-first') ||
    disconnect.keep === 'original' ||
    (disconnect.lostAfterMs > 0 && disconnect.lostAfterMs < getFenceMs(task))
  return isExcluded ? spec : { ...spec, task }
}

function getStopAfterMs(spec: ServiceSpec | undefined): number {
  return spec?.task?.disconnect?.stopAfterMs ?? 0
}
