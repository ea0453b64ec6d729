/** Stores the leader's verdict on a service's routes (`manager/problems/routing/failure-judge.ts`). */
import { refusal } from '../../lib/errors.ts'
import type { RouteVerdict } from '../../proto/gen/control.ts'
import { requireVersion } from '../store/change.ts'
import type { Handle } from '../store/handler.ts'

export const handleRouteVerdict: Handle<RouteVerdict> = (view, { id, version, failure }) => {
  const stored = view.services.get(id)
  if (stored === undefined) throw refusal(`service ${id} not found`, 'not-found')
  requireVersion(stored, version)
  const object = { ...stored, routeFailure: failure }
  return { changes: [{ kind: 'update', table: 'services', object }], reply: { id } }
}
