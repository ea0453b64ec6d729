/** `GET /tsswarm/v1/protection` says what the loss of a host does to services (docs/protection.md). */

import { isScoped, may } from '../../../manager/model/access/access.ts'
import { findApiUrl } from '../../../manager/model/routes/api-host.ts'
import { findPreview } from '../../../manager/model/stack-settings/previews.ts'
import { findStackName, listStackServices } from '../../../manager/model/stacks.ts'
import { judgeServices } from '../../../manager/model/survival/survival.ts'
import { type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'

export const protectionRoute: Route = serve('GET /protection', async (api, ask, { stack }) => {
  const view = await readView(api, ask)
  const services = stack === undefined ? [...view.services.list()] : listStackServices(view, stack)
  const lasting = services.filter((each) => findPreview(view, findStackName(each)) === undefined)
  const judged = judgeServices(view, lasting, {
    wallMs: api.wallMs(),
    isScoped: isScoped(ask.caller),
    seesSwarmBackups: may(ask.caller, 'cluster:read', new Map()),
  })
  return { ...judged, API: stack === undefined ? findApiUrl(view) : undefined }
})
