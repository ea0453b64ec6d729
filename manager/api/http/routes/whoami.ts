/**
 * `GET /tsswarm/v1/whoami` returns the permissions of the caller. The dashboard uses them to hide
 * actions that are not allowed.
 */
import { VERBS } from '../../../model/access.ts'
import { type Answer, type Api, type ApiRequest, json, type Route } from '../route.ts'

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
      ...{ status: 200, description: 'the caller', contentType: 'application/json' },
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
        },
      },
    },
  },
}

async function showCaller(_api: Api, { caller }: ApiRequest): Promise<Answer> {
  const allowed = Object.entries(VERBS).map(([kind, verbs]) => [
    kind,
    verbs.filter((verb) => caller.allowed.has(`${kind}:${verb}`)),
  ])
  return json({
    Name: caller.name,
    Role: caller.role,
    Allowed: Object.fromEntries(allowed),
    Stacks: caller.stacks,
    Labels: Object.fromEntries(caller.labels),
    Grants: caller.grants,
  })
}
