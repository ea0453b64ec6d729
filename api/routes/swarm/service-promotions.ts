/** Promotes the canary of a service. This is a tsswarm extension to Docker's API. */
import { done, type Route, readView } from '../../route.ts'
import { findService } from './services.ts'

export const servicePromotionRoutes: readonly Route[] = [
  {
    method: 'POST',
    path: '/tsswarm/v1/services/:id/promote',
    permission: 'service:update',
    answer: async (api, ask) => {
      const { id } = findService(await readView(api, ask), ask.params['id'] ?? '')
      await api.backend.write({ kind: 'servicePromote', servicePromote: { id } })
      return done(204)
    },
    operation: {
      id: 'promoteService',
      summary: 'Ends a canary, so that its version replaces all tasks of the service',
      params: { id: 'id or name of the service' },
      success: { status: 204, description: 'done' },
      refusals: {
        400: 'the service has no canary, or its canary does not run',
        404: 'there is no such service',
      },
    },
  },
]
