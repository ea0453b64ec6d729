/** Makes the route for an operation that `rules/api` declares. It validates the handler's input. */
import { refusal } from '../lib/errors.ts'
import { isObject } from '../lib/json/json.ts'
import { getStatus, type Operation, OWN_PATH } from '../rules/api/operation.ts'
import { type Input, type Key, OPERATIONS, type Reply } from '../rules/api/operations.ts'
import { newUnknownField, parse, type Schema, unwrap } from '../rules/api/schema.ts'
import { isSet } from './query.ts'
import type { ApiRequest } from './request.ts'
import { type Answer, type Api, done, jsonText, type Route } from './route.ts'

type Handler<I, R> = (api: Api, ask: ApiRequest, input: I) => Promise<R>

const STEM_LENGTH_MIN = 4

/** The handler returns the operation's JSON. If the operation has none, the result is dropped. */
export function serve<K extends Key>(key: K, handle: NoInfer<Handler<Input<K>, Reply<K>>>): Route {
  const operation: Operation = OPERATIONS[key]
  const status = getStatus(operation)
  return serveRaw(key, async (api, ask, input) => {
    const reply = await handle(api, ask, input)
    return operation.reply ? jsonText(JSON.stringify(reply), status) : done(status)
  })
}

/** The handler builds the whole answer, such as a stream. */
export function serveRaw<K extends Key>(key: K, handle: NoInfer<Handler<Input<K>, Answer>>): Route {
  const operation: Operation = OPERATIONS[key]
  const [method, path] = key.split(' ')
  return {
    method: method === 'GET' || method === 'POST' ? method : 'DELETE',
    path: `${OWN_PATH}${path}`,
    permission: OPERATIONS[key].permission,
    operation,
    isPatient: operation.isPatient ?? false,
    isStreamed: operation.isStreamed ?? false,
    answer: async (api, ask) => handle(api, ask, readInput(key, ask)),
  }
}

/** Validates a request, and returns the operation's input. */
export function readInput<K extends Key>(key: K, ask: ApiRequest): Input<K>
export function readInput(key: Key, ask: ApiRequest): unknown {
  const { query, body, isStreamed, refusesUnknownParameters }: Operation = OPERATIONS[key]
  const fields = query?.entries ?? {}
  for (const name of refusesUnknownParameters ? ask.query.keys() : [])
    if (name !== 'consistency' && !Object.hasOwn(fields, name))
      throw refusal(`unknown parameter ${name}`)
  if (!isStreamed && (!body || unwrap(body).entries)) refuseMisspelt(OPERATIONS[key], ask)
  const given = Object.entries(fields)
    .filter(([name]) => ask.query.has(name))
    .map(([name, field]) => [name, readParameter(ask.query, name, unwrap(field))])
  return Object.assign(
    { ...ask.params, body: body && parse(body, ask.body ?? {}) },
    query && parse(query, Object.fromEntries(given)),
  )
}

/**
 * Refuses an unknown field that resembles a field or parameter which the request lacks, and names
 * that one. An operation without a body ignores all other fields.
 */
function refuseMisspelt({ query, body }: Operation, ask: ApiRequest): void {
  const known = Object.keys((body && unwrap(body).entries) ?? {})
  const parameters = Object.keys(query?.entries ?? {}).filter((name) => !ask.query.has(name))
  const fields = isObject(ask.body) ? Object.keys(ask.body) : []
  const present = new Set(fields.map((field) => field.toLowerCase()))
  const hints = Object.entries({
    ...Object.fromEntries(known.map((name) => [name, name])),
    ...Object.fromEntries(parameters.map((name) => [name, `the query parameter ${name}`])),
  })
    .filter(([, hint]) => !present.has(hint.toLowerCase()))
    .map(([name, hint]) => ({ name: name.toLowerCase(), hint }))
  for (const field of fields) {
    const given = field.toLowerCase()
    if (given.length < STEM_LENGTH_MIN || known.some((name) => name.toLowerCase() === given))
      continue
    const meant = hints.find(({ name }) => name.startsWith(given) || `${name}s` === given)
    if (meant !== undefined) throw newUnknownField(`${field}: use ${meant.hint}`)
  }
}

function readParameter(query: URLSearchParams, name: string, { type }: Schema): unknown {
  if (type === 'boolean') return isSet(query, name)
  if (type === 'array') return query.getAll(name)
  const text = query.get(name) ?? ''
  if (type !== 'number') return text
  if (/^-?\d+$/.test(text)) return Number(text)
  throw refusal(`invalid ${name} "${text}": it must be a number`)
}
