/**
 * Calls the API of a host's daemon through a login. The Node.js of the installed release makes the
 * request and reads it from standard input, so a join token is never an argument of a process.
 */

import { isCode, SwarmError } from '../../lib/errors.ts'
import {
  type Json,
  type JsonObject,
  listAt,
  numberAt,
  objectAt,
  parseJson,
  textAt,
} from '../../lib/json/json.ts'
import { quote } from '../../lib/shell/quote.ts'
import type { Input, Key, Reply } from '../../rules/api/operations.ts'
import { API_SOCKET } from '../../rules/api-socket.ts'
import { toLossHeaders } from '../../rules/data/accepted-losses.ts'
import {
  type Client,
  isRefusedFor,
  retryOnConflict,
  rewriteDockerCommands,
  toRequest,
} from '../client.ts'
import type { World } from '../command.ts'
import { parseRefusal } from '../daemon-refusal.ts'
import { FIND_INSTALLED_NODE } from '../ssh/script.ts'
import type { Login } from './login.ts'

const POLL_MS = 500
const WAIT_MS = 180_000
const DEMOTION_MS = 60_000
const ANSWER_MS = 7_000

/**
 * The time limit begins when the request has been sent. On a busy host, the daemon has priority, so
 * this program can need longer for its start than the daemon for its reply.
 */
const PROGRAM = `
const { text } = require('stream/consumers')
const fail = (cause) => {
  console.error('the daemon does not answer (' + cause + '): see "systemctl status tsswarm"')
  process.exit(1)
}
text(process.stdin).then((input) => {
  const { body, timeoutMs, more, ...options } = JSON.parse(input)
  const headers = { 'User-Agent': 'tsswarm', 'Content-Type': 'application/json', ...more }
  require('http').request({ ...options, headers, agent: false }, async (reply) =>
    console.log('\\n' + JSON.stringify({ status: reply.statusCode, body: await text(reply) })),
  ).on('error', (error) => fail(error.message)).end(body, () => {
    if (timeoutMs) setTimeout(fail, timeoutMs, 'no reply within ' + timeoutMs / 1000 + ' s').unref()
  })
})`

export function socketOf(login: Login): string {
  return login.address.socketPath ?? API_SOCKET
}

/** Sends a request, and returns the reply. Throws if the daemon refuses it. */
export function callDaemon(
  login: Login,
  method: 'GET' | 'POST' | 'DELETE',
  path: string,
  body?: JsonObject,
): Promise<Json> {
  return send(login, { method, path, body: JSON.stringify(body) })
}

/** Makes a host leave its swarm, although it may still take itself for the home of these volumes. */
export async function leaveSwarm(login: Login, losses: readonly string[]): Promise<void> {
  await send(login, { method: 'POST', path: '/swarm/leave?force=1', more: toLossHeaders(losses) })
}

/** Reads from a daemon that may hang. Throws if it refuses, or does not answer soon. */
export function askDaemon(login: Login, path: string): Promise<Json> {
  return send(login, { method: 'GET', path, timeoutMs: ANSWER_MS })
}

async function send(
  login: Login,
  call: { method: string; path: string; body?: string; timeoutMs?: number; more?: object },
): Promise<Json> {
  const { method, path } = call
  const request = { ...call, socketPath: socketOf(login) }
  const socket = quote(socketOf(login))
  // On a slow host, one start of Node.js after another would starve a daemon that is starting.
  const script = `${FIND_INSTALLED_NODE}
if [ $(id -u) = 0 ] && [ ! -e ${socket} ]; then
  echo 'the daemon does not answer (its socket is missing): see "systemctl status tsswarm"' >&2
  exit 1
fi
exec "$node" -e ${quote(PROGRAM)}`
  const output = await login.run(`${method} ${path}`, script, JSON.stringify(request))
  const reply = parseJson(output.trimEnd().split('\n').at(-1) ?? '')
  if (numberAt(reply, 'status') < 300) return parseJson(textAt(reply, 'body'))
  const { message, reason } = parseRefusal(textAt(reply, 'body'))
  const retriable = numberAt(reply, 'status') === 503
  const code = numberAt(reply, 'status') === 404 ? 'not-found' : 'failed-precondition'
  throw new SwarmError(code, `${login.name}: ${rewriteDockerCommands(message)}`, {
    retriable,
    facts: { reason },
  })
}

export async function listNodes(manager: Login): Promise<readonly Json[]> {
  return listAt(await callDaemon(manager, 'GET', '/nodes'))
}

/** Changes a node's spec. If `edit` changes nothing, nothing is written, and the result is false. */
export function updateNode(
  manager: Login,
  id: string,
  edit: (spec: JsonObject) => JsonObject,
): Promise<boolean> {
  return retryOnConflict(async () => {
    const node = await callDaemon(manager, 'GET', `/nodes/${id}`)
    const spec = objectAt(node, 'Spec')
    const edited = edit(spec)
    if (JSON.stringify(edited) === JSON.stringify(spec)) return false
    const version = numberAt(node, 'Version', 'Index')
    await callDaemon(manager, 'POST', `/nodes/${id}/update?version=${version}`, edited)
    return true
  })
}

/** Gives a node the role of a worker. Returns false if it has that role already. */
export function demoteNode(manager: Login, world: World, id: string): Promise<boolean> {
  return retryDuringDemotion(world, () =>
    updateNode(manager, id, (spec) => ({ ...spec, Role: 'worker' })),
  )
}

/** Reads an operation of `/tsswarm/v1` that needs no input. */
export function readOperation<K extends Key & `GET ${string}`>(
  login: Login,
  key: K,
): Promise<Reply<K>>
export function readOperation(login: Login, key: string): Promise<unknown> {
  return callDaemon(login, 'GET', key.replace('GET ', '/tsswarm/v1'))
}

/** Returns what code that was written for a client needs to call operations through a login. */
export function newAsker(login: Login): Pick<Client, 'ask'> {
  function ask<K extends Key>(key: K, input: NoInfer<Input<K>>): Promise<Reply<K>>
  async function ask(key: Key, input: Input<Key>): Promise<unknown> {
    const { method, path, query, body } = toRequest(key, input)
    const parameters = new URLSearchParams(
      Object.entries(query).map(([name, value]): [string, string] => [name, String(value)]),
    )
    const target = parameters.size === 0 ? path : `${path}?${parameters}`
    try {
      const text = method === 'POST' ? JSON.stringify(body ?? {}) : ''
      return await send(login, { method, path: target, body: text })
    } catch (error) {
      if (!(error instanceof SwarmError && error.retriable)) throw error
      throw new SwarmError('unavailable', error.message, { retriable: true })
    }
  }
  return { ask }
}

/** Removes a worker. A missing node is no error, because an earlier attempt may have removed it. */
export function deleteNode(
  manager: Login,
  world: World,
  id: string,
  losses: readonly string[] = [],
): Promise<Json> {
  return retryDuringDemotion(world, () =>
    send(manager, {
      method: 'DELETE',
      path: `/nodes/${id}?force=1`,
      more: toLossHeaders(losses),
    }).catch((error: unknown) => {
      if (!isCode(error, 'not-found')) throw error
      return undefined
    }),
  )
}

/** A demotion can change the leader, and the store learns of it a moment after the Raft group. */
async function retryDuringDemotion<T>(world: World, call: () => Promise<T>): Promise<T> {
  const untilMs = world.nowMs() + DEMOTION_MS
  for (;;) {
    try {
      return await call()
    } catch (error) {
      const isTemporary =
        error instanceof SwarmError && (error.retriable || isRefusedFor(error, 'still-manager'))
      if (!isTemporary || world.nowMs() >= untilMs) throw error
    }
    await world.sleep(POLL_MS, new AbortController().signal)
  }
}

/** Waits until a node is as wanted, and returns it. `what` completes "the node is not …". */
export async function awaitNode(
  manager: Login,
  world: World,
  wanted: { id: string; name: string; what: string; isReached: (node: Json) => boolean },
): Promise<Json> {
  const untilMs = world.nowMs() + WAIT_MS
  for (;;) {
    // A read fails for a moment while the managers elect a leader.
    const node = await callDaemon(manager, 'GET', `/nodes/${wanted.id}`).catch((error: unknown) => {
      if (world.nowMs() >= untilMs) throw error
      return undefined
    })
    if (node !== undefined && wanted.isReached(node)) return node
    if (world.nowMs() >= untilMs)
      throw new SwarmError(
        'deadline-exceeded',
        `${wanted.name}: the node is not ${wanted.what} after ${WAIT_MS / 1_000} s. See 'tsswarm doctor', and 'journalctl -u tsswarm' on the host`,
      )
    await world.sleep(POLL_MS, new AbortController().signal)
  }
}
