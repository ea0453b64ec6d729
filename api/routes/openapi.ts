/**
 * `GET /tsswarm/v1/openapi.json` returns an OpenAPI document for tsswarm's extensions to Docker's
 * API. The document is built from the `operation` field of each extension route. The daemon refuses
 * to start if an extension route lacks that field. `statuses.test.ts` checks the document against
 * real replies.
 */
import { assert } from '../../lib/assert.ts'
import { json, type Operation, type Route } from '../route.ts'
import type { JsonObject } from '../shape/shape.ts'

const OWN_PATH = '/tsswarm/'
const JSON_TYPE = 'application/json'
const ERROR = { $ref: '#/components/schemas/Error' }

/**
 * Returns the route that serves the OpenAPI document. The document covers `routes` and this route
 * itself.
 */
export function newOpenApiRoute(routes: readonly Route[]): Route {
  const own: Route = {
    method: 'GET',
    path: '/tsswarm/v1/openapi.json',
    permission: 'authenticated',
    answer: async ({ backend }) => json(newDocument(paths, backend.local().version)),
    operation: {
      id: 'showOpenApi',
      summary: 'This document',
      success: {
        status: 200,
        description: 'OpenAPI 3.1',
        contentType: JSON_TYPE,
        schema: { type: 'object', additionalProperties: true },
      },
    },
  }
  const paths = describePaths([...routes, own])
  return own
}

function newDocument(paths: JsonObject, version: string): JsonObject {
  return {
    openapi: '3.1.0',
    info: {
      title: 'tsswarm',
      version,
      description:
        'The tsswarm extensions to the Docker Engine API, served on the same socket. Everything else works as in Docker.',
      license: { name: 'Apache-2.0', identifier: 'Apache-2.0' },
    },
    servers: [{ url: '/' }],
    paths,
    components: {
      schemas: {
        Error: {
          type: 'object',
          required: ['message'],
          properties: { message: { type: 'string', description: 'what is wrong, and what to do' } },
        },
      },
    },
  }
}

function describePaths(routes: readonly Route[]): JsonObject {
  const paths: Record<string, JsonObject> = {}
  for (const { method, path, operation } of routes) {
    const isOwn = path.startsWith(OWN_PATH)
    assert(isOwn === (operation !== undefined), 'a route describes itself if Docker has none', {
      method,
      path,
    })
    if (operation === undefined) continue
    const known = path.replaceAll(/:(\w+)/g, '{$1}')
    paths[known] = { ...paths[known], [method.toLowerCase()]: describe(operation) }
  }
  return paths
}

function describe({ id, summary, params = {}, query = {}, ...replies }: Operation): JsonObject {
  const { success, refusals = {} } = replies
  const { contentType, schema = {} } = success
  return {
    operationId: id,
    summary,
    parameters: [
      ...Object.entries(params).map(([name, description]) => ({
        name,
        in: 'path',
        required: true,
        description,
        schema: { type: 'string' },
      })),
      ...Object.entries(query).map(([name, parameter]) => ({ name, in: 'query', ...parameter })),
    ],
    responses: {
      [success.status]: {
        description: success.description,
        ...(contentType === undefined ? {} : { content: { [contentType]: { schema } } }),
      },
      ...Object.fromEntries(
        Object.entries(refusals).map(([status, description]) => [status, refusal(description)]),
      ),
      default: refusal('any other refusal'),
    },
  }
}

function refusal(description: string): JsonObject {
  return { description, content: { [JSON_TYPE]: { schema: ERROR } } }
}
