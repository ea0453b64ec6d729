/**
 * Says why an update interrupts a service, for plans and for the table of protection. That happens if
 * its only task must stop before the new one starts.
 */

import { formatMilliseconds } from '../../../lib/amount.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { UPDATE_HOLD_MS } from '../../../rules/routes/route.ts'
import { isRouted } from '../../../rules/routes/service-routes.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { getReplicas } from '../autoscaling/replicas.ts'
import { getState } from '../task.ts'
import { choosesOrder, findExclusiveUse, listWrittenMounts } from '../update-status.ts'
import { mounterOf } from '../volumes/homes.ts'
import { findDatabaseOrLimit, findSharingObstacle, NOT_LISTENING } from './shared-volumes.ts'

export type Pause = {
  /**
   * `chosen`: the spec asks for it. `database`: nothing could avoid it. `unknown`: the task's node
   * has not said enough. `avoidable`: a change of the service or its program would avoid it.
   */
  readonly kind: 'chosen' | 'database' | 'unknown' | 'avoidable'
  /** A sentence that says why it happens, and what the clients notice. */
  readonly text: string
}

/** `tasks` are the service's present ones. Returns undefined if no client would notice a pause. */
export function findPause(view: View, service: Service, tasks: Iterable<Task>): Pause | undefined {
  const { spec } = service
  if (!choosesOrder(view, spec)) return undefined
  if (spec?.mode?.kind !== 'replicated' || getReplicas(service) !== 1) return undefined
  const task = [...tasks].find(
    (each) => each.desiredState === 'running' && getState(each) === 'running',
  )
  const hasRoutes = isRouted(spec.annotations?.labels)
  const hasClients =
    hasRoutes || spec.endpoint?.ports.length || task?.status?.activity?.listeningPorts.length
  const found = task && hasClients ? findCause(view, service, task) : undefined
  if (found === undefined) return undefined
  const effect = hasRoutes
    ? `the routers hold its requests for up to ${formatMilliseconds(UPDATE_HOLD_MS)}`
    : 'it takes no connections'
  const name = spec.annotations?.name
  const text = `an update of ${name} stops the old task first, because ${found.cause}, and ${effect} until the new one is ready`
  return { kind: found.kind, text }
}

function findCause(
  view: View,
  service: Service,
  task: Task,
): { readonly kind: Pause['kind']; readonly cause: string } | undefined {
  const order = service.spec?.update?.order
  const next = mounterOf(service, task.slot)
  if (order === 'stop-first') return { kind: 'chosen', cause: 'its order is stop-first' }
  // With start-first, a volume that allows only one writer gets a warning of its own.
  if (order === 'start-first') return undefined
  for (const mount of listVolumeMounts(next).filter(({ isWritable }) => isWritable)) {
    const limit = findDatabaseOrLimit(view, service, mount, task.slot)
    const kind = isRouted(service.spec?.annotations?.labels) ? 'avoidable' : 'database'
    if (limit !== undefined) return { kind, cause: `volume ${mount.name} ${limit}` }
  }
  const exclusive = findExclusiveUse(service.spec)
  if (exclusive !== undefined) return { kind: 'avoidable', cause: exclusive }
  const writes = listWrittenMounts(service.spec).length > 0
  const cause = writes ? findSharingObstacle(view, service, task) : undefined
  return cause === undefined
    ? undefined
    : { kind: cause === NOT_LISTENING ? 'unknown' : 'avoidable', cause }
}
