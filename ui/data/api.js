/** Sends requests to the manager's API with the session's credentials. */
import { signal } from '@preact/signals'
import { renewPass } from '../person.js'
import { authorization } from '../session.js'

/** @import { Refusal } from '../../rules/api/operation.ts' */
/** @import { Input, Key, Reply, ReplyLine } from '../../rules/api/operations.ts' */
/** @typedef {{ body?: unknown, signal?: AbortSignal, node?: string, token?: string }} Options */

const WHOAMI = '/tsswarm/v1/whoami'
const RETRY_MS_MIN = 500
const RETRY_MS_MAX = 10_000

export const isSignedOut = signal(false)

export class ApiError extends Error {
  /** @param {Refusal} refusal @param {number} status */
  constructor({ message, line, reason, losses = [] }, status) {
    super(message)
    this.losses = losses
    this.line = line
    this.reason = reason
    this.status = status
  }
}

/** The volumes that each running action has given up. @type {Set<readonly string[]>} */
const acceptances = new Set()

/**
 * Lets the writes of an action accept the loss of these volumes, until the action ends or its dialog
 * closes. A dialog is modal, so no other action runs meanwhile.
 * @template T
 * @param {readonly string[]} volumes @param {AbortSignal} closing @param {() => Promise<T>} action
 */
export async function withLosses(volumes, closing, action) {
  const end = () => acceptances.delete(volumes)
  acceptances.add(volumes)
  closing.addEventListener('abort', end)
  try {
    return await action()
  } finally {
    end()
  }
}

/** Returns whether the request has certainly changed nothing. @param {unknown} error */
export function isRefusal(error) {
  return error instanceof ApiError && error.status < 500
}

/**
 * Sends a request such as `GET /services`, and throws the server's message if it is refused. With
 * `node`, the manager forwards the request to that node. A `token` is sent in place of the session.
 * @param {string} request
 * @param {Options} [options]
 */
export async function send(request, { body, signal, node, token } = {}) {
  const [method = '', path = ''] = request.split(' ')
  const own = authorization()
  const acceptedLosses = [...acceptances].flat()
  const response = await fetch(path, {
    method,
    headers: {
      ...(token === undefined ? own : { Authorization: `Bearer ${token.trim()}` }),
      ...(body !== undefined && { 'Content-Type': 'application/json' }),
      ...(node !== undefined && { 'Tsswarm-Node': node }),
      ...(method !== 'GET' &&
        acceptedLosses.length > 0 && {
          'Tsswarm-Accept-Loss': acceptedLosses.map(encodeURIComponent).join(','),
        }),
    },
    body: body === undefined ? null : JSON.stringify(body),
    signal: signal ?? null,
    cache: 'no-store',
  })
  if (response.ok) return response
  if (
    response.status === 401 &&
    token === undefined &&
    (await hasSessionEnded(path, own['Authorization']))
  )
    isSignedOut.value = true
  const refusal = await response.json().catch(() => undefined)
  throw new ApiError({ message: `status ${response.status}`, ...refusal }, response.status)
}

/**
 * The status 401 can also mean that a registry has refused its credentials.
 * @param {string} refusedPath @param {string | undefined} refused
 */
async function hasSessionEnded(refusedPath, refused) {
  // A person's pass may have expired while the computer was asleep.
  await renewPass()
  if (refusedPath === WHOAMI && refused === authorization()['Authorization']) return true
  const response = await fetch(WHOAMI, { headers: authorization(), cache: 'no-store' }).catch(
    () => undefined,
  )
  return response?.status === 401
}

/**
 * Sends a request of Docker's API and returns the parsed JSON response.
 * @template T
 * @param {string} request
 * @param {Options} [options]
 * @returns {Promise<T>}
 */
export async function ask(request, options) {
  return (await send(request, options)).json()
}

/**
 * Calls an operation of `/tsswarm/v1`.
 * @template {Key} K
 * @param {K} key @param {Input<K>} input @param {Options} [options]
 * @returns {Promise<Reply<K>>}
 */
export async function call(key, input, options) {
  const response = await send(formatRequest(key, input), { ...options, body: Object(input).body })
  return JSON.parse((await response.text()) || 'null')
}

/**
 * Calls an operation whose reply is a stream of lines.
 * @template {Key} K
 * @param {K} key @param {Input<K>} input @param {Options} [options]
 * @returns {AsyncGenerator<ReplyLine<K>[]>}
 */
export async function* callForLines(key, input, options) {
  yield* readJsonLines(await send(formatRequest(key, input), options))
}

/** @template {Key} K @param {K} key @param {Input<K>} input */
export function formatRequest(key, input) {
  const given = Object.entries(input).filter(
    ([name, value]) => name !== 'body' && value !== undefined,
  )
  const query = new URLSearchParams(given.map(([name, value]) => [name, String(value)]))
  const request = key.replace(' ', ' /tsswarm/v1').replaceAll(/:(\w+)/g, (_, name) => {
    const value = query.get(name) ?? ''
    query.delete(name)
    return encodeURIComponent(value)
  })
  return query.size === 0 ? request : `${request}?${query}`
}

/** @param {Response} response */
export async function* readChunks(response) {
  const reader = response.body?.getReader()
  for (let read = await reader?.read(); read && !read.done; read = await reader?.read())
    yield read.value
}

/**
 * Reads a reply with one JSON value per line. Yields the values in batches, as they arrive.
 * @template T
 * @param {Response} response
 * @returns {AsyncGenerator<T[]>}
 */
export async function* readJsonLines(response) {
  const decoder = new TextDecoder()
  let rest = ''
  for await (const chunk of readChunks(response)) {
    const lines = decoder.decode(chunk, { stream: true }).split('\n')
    lines[0] = rest + lines[0]
    rest = lines.pop() ?? ''
    if (lines.length > 0) yield lines.map((line) => JSON.parse(line))
  }
}

/**
 * Keeps a stream open: whenever `follow` ends, it is called again after a backoff, until `signal`
 * is aborted.
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} follow
 * @param {(reason: string) => void} onEnd
 */
export async function keepFollowing(signal, follow, onEnd) {
  for (let pauseMs = RETRY_MS_MIN; !signal.aborted; pauseMs = Math.min(2 * pauseMs, RETRY_MS_MAX)) {
    const startMs = performance.now()
    const reason = await follow().then(() => 'the stream has ended', messageOf)
    if (signal.aborted) return
    onEnd(reason)
    if (performance.now() - startMs > RETRY_MS_MAX) pauseMs = RETRY_MS_MIN
    await new Promise((resolve) => setTimeout(resolve, pauseMs))
  }
}

/** @param {unknown} error */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error)
}
