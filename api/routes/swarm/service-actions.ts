/** Pauses and resumes a service's rollout, schedule or following, and promotes its canary. */

import type { ServiceFollow } from '../../../proto/gen/follow-tag.ts'
import type { ApiRequest } from '../../request.ts'
import { type Api, type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { findService } from './services.ts'

export const serviceActionRoutes: readonly Route[] = [
  serve('POST /services/:id/pause', (api, ask) => setPaused(api, ask, true)),
  serve('POST /services/:id/resume', (api, ask) => setPaused(api, ask, false)),
  serve('POST /services/:id/promote', async (api, ask) =>
    api.backend.write({ kind: 'servicePromote', servicePromote: { id: await getId(api, ask) } }),
  ),
  serve('POST /services/:id/follow/pause', (api, ask) =>
    follow(api, ask, { kind: 'pause', pause: {} }),
  ),
  serve('POST /services/:id/follow/resume', (api, ask, { retry = false }) =>
    follow(api, ask, { kind: 'resume', resume: { retry } }),
  ),
  serve('POST /services/:id/follow/check', (api, ask) =>
    follow(api, ask, { kind: 'check', check: {} }),
  ),
]

async function setPaused(api: Api, ask: ApiRequest, isPaused: boolean): Promise<void> {
  const servicePause = { id: await getId(api, ask), isPaused }
  await api.backend.write({ kind: 'servicePause', servicePause })
}

async function follow(api: Api, ask: ApiRequest, body: ServiceFollow['body']): Promise<void> {
  const serviceFollow = { id: await getId(api, ask), body }
  await api.backend.write({ kind: 'serviceFollow', serviceFollow })
}

async function getId(api: Api, ask: ApiRequest): Promise<string> {
  return findService(await readView(api, ask), ask.params['id'] ?? '').id
}
