/**
 * Says why an update interrupts a service, for plans and for the table of protection. That happens if
 * its only task must stop before the new one starts.
 */

import { formatMilliseconds } from '../../../lib/amount.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { UPDATE_HOLD_MS } from '../../../rules/routes/route.ts'
import { isRouted } from '../../../rules/routes/service-routes.ts'
import type { View } from '../../store/view.ts'
import { getReplicas } from '../autoscaling/replicas.ts'
import { getState } from '../task.ts'
import { choosesOrder, findExclusiveUse } from '../update-status.ts'
import { findWriterLimit } from '../volumes/databases.ts'
import { mounterOf } from '../volumes/homes.ts'
import { listWritten } from '../volumes/writers.ts'

const START_FIRST =
  '. If two tasks can safely write there at once, "order: start-first" in its update_config avoids the pause'

export type Pause = {
  /**
   * `chosen`: the spec asks for it. `data`: it keeps a second writer from a volume. `avoidable`: a
   * change of the service would avoid it.
   */
  readonly kind: 'chosen' | 'data' | 'avoidable'
  /** A sentence that says why it happens, and what the clients notice. */
  readonly text: string
}

/** `tasks` are the service's present ones. Returns undefined if no client would notice a pause. */
export function findPause(view: View, service: Service, tasks: Iterable<Task>): Pause | undefined {
  const { spec } = service
  if (!choosesOrder(view, service)) return undefined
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
  const text = `an update of ${name} stops the old task first, because ${found.cause}, and ${effect} until the new one is ready${found.advice ?? ''}`
  return { kind: found.kind, text }
}

function findCause(
  view: View,
  service: Service,
  task: Task,
): { readonly kind: Pause['kind']; readonly cause: string; readonly advice?: string } | undefined {
  const order = service.spec?.update?.order
  const next = mounterOf(service, task.slot)
  if (order === 'stop-first') return { kind: 'chosen', cause: 'its order is stop-first' }
  // With start-first, a volume that allows only one writer gets a warning of its own.
  if (order === 'start-first') return undefined
  const names = listWritten(next)
  for (const name of names) {
    const limit = findWriterLimit(view, name, [next])
    if (limit !== undefined) return { kind: 'data', cause: `volume ${name} ${limit}` }
  }
  const exclusive = findExclusiveUse(service.spec)
  if (exclusive !== undefined) return { kind: 'avoidable', cause: exclusive }
  if (names.length === 0) return undefined
  return { kind: 'data', cause: `it writes to volume ${names.join(' and ')}`, advice: START_FIRST }
}
