/**
 * `GET /tsswarm/v1/whoami` returns the permissions of the caller. The dashboard uses them to hide
 * actions that are not allowed.
 */

import { holds, may, VERBS } from '../../../manager/model/access/access.ts'
import { newUsageMeter } from '../../../manager/model/access/quota.ts'
import { quotaToJson } from '../../../rules/quota.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, json, type Route } from '../../route.ts'
import { QUOTA_PROPERTIES } from '../../shape/quota.ts'

const texts = { type: 'array', items: { type: 'string' } }

export const whoamiRoute: Route = {
  method: 'GET',
  path: '/tsswarm/v1/whoami',
  permission: 'authenticated',
  answer: showCaller,
  operation: {
    id: 'showCaller',
    summary: 'The name and the rights of the caller',
    success: {
      status: 200,
      description: 'the caller',
      contentType: 'application/json',
      schema: {
        type: 'object',
        required: ['Name', 'Role', 'Allowed', 'Stacks', 'Labels', 'Grants'],
        properties: {
          Name: { type: 'string' },
          Role: { type: 'string' },
          Allowed: { type: 'object', description: 'verbs by kind', additionalProperties: texts },
          Stacks: texts,
          Labels: { type: 'object', additionalProperties: { type: 'string' } },
          Grants: texts,
          ...QUOTA_PROPERTIES,
        },
      },
    },
  },
}

async function showCaller(api: Api, { caller }: ApiRequest): Promise<Answer> {
  const allowed = Object.entries(VERBS).map(([kind, verbs]) => [
    kind,
    verbs.filter((verb) => holds(caller, `${kind}:${verb}`)),
  ])
  // The usage is computed from the services and nodes, so the caller must be able to read them.
  const isMeasured = caller.quota && may(caller, 'service:read') && may(caller, 'node:read')
  const view = isMeasured && api.backend.local().isManager && (await api.backend.read('stale'))
  return json({
    Name: caller.name,
    Role: caller.role,
    Allowed: Object.fromEntries(allowed),
    Stacks: caller.stacks,
    Labels: Object.fromEntries(caller.labels),
    Grants: caller.grants,
    Quota: caller.quota && quotaToJson(caller.quota),
    Usage: view ? quotaToJson(newUsageMeter(view)(caller)) : undefined,
  })
}
