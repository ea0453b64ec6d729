/**
 * Derives requests from the route table, so that a new route is covered without a change here. A
 * route's sample in `api-calls.ts` and Docker's API definition add detail where they exist.
 */

import { ROUTES, TAKEOVERS } from '../../api/routes/all-routes.ts'
import { isObject, objectsAt, textAt } from '../../lib/json/json.ts'
import type { Random } from '../../lib/random.ts'
import { CALLS, type Call, type Ids } from '../api-calls.ts'
import { member, WEBSOCKET_HEADERS } from '../api-client.ts'
import { EngineDefinition } from '../engine-definition.ts'
import { inStack } from '../token-world.ts'
import { changeAt, inflate, listPaths, mutate, NUMBERS, pick, WORDS } from './mutations.ts'
import { OWN_STACK, type Role } from './scope-model.ts'
import type { Request, World } from './world.ts'

export type Target = {
  readonly operation: string
  readonly call: Call
  readonly parameters: readonly string[]
  readonly schema: unknown
  readonly headers: readonly string[]
}

const ROLES: readonly Role[] = ['nobody', 'view', 'deploy', 'deploy', 'operator', 'admin', 'admin']
const HEADERS = `Accept Accept-Encoding Authorization Cache-Control Connection Content-Encoding
  Content-Length Content-Range Content-Type Cookie Date Expect Forwarded Host If-Match If-None-Match
  Keep-Alive Last-Event-ID Max-Forwards Origin Proxy-Authorization Range Referer Sec-Fetch-Site
  Sec-WebSocket-Key Sec-WebSocket-Protocol Set-Cookie TE Trailer Transfer-Encoding Upgrade
  User-Agent Via X-Forwarded-For X-Registry-Auth X-Registry-Config Tsswarm-Caller Tsswarm-Node`.split(
  /\s+/,
)
const HEADER_VALUES = [
  ...['', 'x', '0', '-1', '9'.repeat(30), 'é', 'a, b', ';', '%', 'x'.repeat(9_000), 'null', 'e30'],
  ...['chunked', 'gzip', 'upgrade', '100-continue', 'Bearer x', 'eyJ1c2VybmFtZSI6InUifQ', 'W10'],
]
const PARTS = [...WORDS, '', 'x'.repeat(600), '%zz', '%00', '%2F..%2F', '__proto__', 'constructor']
const QUERY_VALUES = [
  ...[...WORDS, ...NUMBERS, 'true', '', '-', '\u0000', '[1]', '{"name":[1]}', '{"name":["("]}'],
  ...['{"id":{"a":true}}', '{"__proto__":["a"]}', '{"label":["=","a="]}', '{"until":["9e99"]}'],
]
const UPDATE_OPTIONS = ['&rollback=previous', '&registryAuthFrom=previous-spec']
const VERSIONS = ['/v1.41', '/v1.24', '/v1.50', '/v1.23', '/v1.999999999999', '/vx']
const definition = EngineDefinition.find()

/** Every route and upgrade, and the operations that share a route with a wildcard. */
export const TARGETS: readonly Target[] = [
  ...ROUTES.map(({ method, path, operation }) =>
    newTarget(`${method} ${path}`, Object.keys(operation?.query?.entries ?? {})),
  ),
  ...Object.keys(CALLS)
    .filter((operation) => /\/(?:images|distribution)\/\{/.test(operation))
    .map((operation) => newTarget(operation)),
  ...TAKEOVERS.map(({ path, isWebSocket, protocol = 'tcp' }) => ({
    ...newTarget(`${isWebSocket ? 'GET' : 'POST'} ${path}`),
    headers: isWebSocket
      ? Object.entries(WEBSOCKET_HEADERS).map((header) => header.join(': '))
      : ['Connection: Upgrade', `Upgrade: ${protocol}`],
  })),
]

function newTarget(route: string, query: readonly string[] = []): Target {
  const operation = route.replace(/:(\w+)/g, '{$1}').replace('*', '{name}')
  const isKnown = definition?.listOperations().includes(operation) === true
  const known = isKnown ? definition?.getOperation(operation) : undefined
  const all = isObject(known) ? objectsAt(known, 'parameters') : []
  const named = all.filter((each) => each['in'] === 'query').map((each) => textAt(each, 'name'))
  const schema = all.find((each) => each['in'] === 'body')?.['schema']
  const parameters = [...query, ...named, 'consistency']
  return { operation, call: CALLS[operation] ?? {}, parameters, schema, headers: [] }
}

/** Returns the sample body, as an object of the limited token's stack if it has a name. */
function ownBody({ call: { body } }: Target, name: string): unknown {
  return isObject(body) && 'Name' in body ? { ...body, ...inStack(OWN_STACK, name) } : body
}

/** Returns a variation of the target's sample request. */
export function newRequest(random: Random, target: Target, ids: Ids): Request {
  const oneIn = (count: number): boolean => random.integer(count) === 0
  const { id = 'here', query = '', body: sample } = target.call
  const path = target.operation
    .replace(/\{\w+\}/g, () => (oneIn(3) ? pick(random, PARTS) : (ids.get(id) ?? id)))
    .replace(' ', ` ${oneIn(6) ? pick(random, VERSIONS) : ''}`)
  const given = Array.from({ length: random.integer(3) }, () =>
    [pick(random, target.parameters), encodeURIComponent(pick(random, QUERY_VALUES))].join('='),
  )
  const headers = [...target.headers]
  if (oneIn(3)) headers.push(`Tsswarm-Node: ${pick(random, ['beta', 'self'])}`)
  while (oneIn(3)) headers.push(`${pick(random, HEADERS)}: ${pick(random, HEADER_VALUES)}`)
  let json = oneIn(2) ? ownBody(target, `n${random.integer(9)}`) : sample
  if (!(sample instanceof Buffer) && (sample !== undefined || oneIn(10)))
    do json = mutate(random, json ?? {}, target.schema)
    while (oneIn(3))
  const body = json instanceof Buffer || json === undefined ? json : JSON.stringify(json)
  return {
    role: pick(random, ROLES),
    isSession: oneIn(5),
    line: `${path}?${[...given, query].join('&')}`,
    headers,
    body: oneIn(20) ? body?.slice(0, -1) : body,
  }
}

/** Yields the target's sample request once for each of its values, with that value made huge. */
export function* listLargeRequests(target: Target): Generator<Request> {
  const { id = '', query = '' } = target.call
  const body = ownBody(target, 'large')
  if (body === undefined || body instanceof Buffer) return
  const line = `${target.operation.replace(/\{\w+\}/g, id)}?${query}`
  for (const [at, path] of listPaths(body).entries()) {
    const large = changeAt(ownBody(target, `large${at}`), path, inflate)
    yield { role: 'admin', line, body: JSON.stringify(large) }
  }
}

/**
 * Reads each object that has an update route, and posts changed copies of it. A copy is based on
 * any version that was read so far, as when several clients edit the object at once.
 */
export async function editAll(random: Random, send: World['send'], role: Role): Promise<void> {
  const read = async (path: string): Promise<unknown> => {
    const text = await send({ role, line: `GET ${path}` })
    return /^[[{].*[\]}]\n$/s.test(text) ? JSON.parse(text) : undefined
  }
  for (const { operation, schema } of TARGETS) {
    const collection = /^POST (.*)\/\{id\}\/update$/.exec(operation)?.[1]
    const listed = collection === undefined ? [] : await read(collection)
    for (const object of Array.isArray(listed) ? listed : []) {
      const path = `${collection}/${member(object, 'ID')}`
      const copies: unknown[] = []
      for (let steps = 2 * listPaths(member(object, 'Spec')).length; steps > 0; steps--) {
        copies.push((await read(path)) ?? {})
        const copy = pick(random, copies)
        const body = JSON.stringify(mutate(random, member(copy, 'Spec') ?? {}, schema))
        const more = random.integer(8) === 0 ? pick(random, UPDATE_OPTIONS) : ''
        const line = `POST ${path}/update?version=${member(copy, 'Version.Index')}${more}`
        await send({ role, line, body })
      }
    }
  }
}
