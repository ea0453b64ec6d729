/**
 * `GET /tsswarm/v1/whoami` returns the permissions of the caller. The dashboard uses them to hide
 * actions that are not allowed.
 */

import { holds, may, VERBS } from '../../../manager/model/access/access.ts'
import { newUsageMeter } from '../../../manager/model/access/quota.ts'
import { quotaToJson } from '../../../rules/quota.ts'
import type { Route } from '../../route.ts'
import { serve } from '../../serve.ts'

export const whoamiRoute: Route = serve('GET /whoami', async (api, { caller }) => {
  const allowed = Object.entries(VERBS).map(([kind, verbs]) => [
    kind,
    verbs.filter((verb) => holds(caller, `${kind}:${verb}`)),
  ])
  // The usage is computed from the services and nodes, so the caller must be able to read them.
  const isMeasured = caller.quota && may(caller, 'service:read') && may(caller, 'node:read')
  const view = isMeasured && api.backend.local().isManager && (await api.backend.read('stale'))
  return {
    Name: caller.name,
    Role: caller.role,
    Job: caller.job,
    Person: caller.person,
    Allowed: Object.fromEntries(allowed),
    Stacks: caller.stacks,
    Labels: Object.fromEntries(caller.labels),
    Grants: caller.grants,
    Domains: caller.domains?.length ? caller.domains : undefined,
    Quota: caller.quota && quotaToJson(caller.quota),
    Usage: view ? quotaToJson(newUsageMeter(view)(caller)) : undefined,
  }
})
