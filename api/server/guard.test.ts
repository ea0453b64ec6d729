/**
 * Calls every route over HTTPS with each kind of caller, and compares the results with
 * docs/access-table.md. After adding a route, run this file with `vitest -u` and review the diff of
 * that table. Also tests alternative paths to the same routes, and that streams end when their
 * caller loses access.
 */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { request as httpRequest } from 'node:http'
import { Agent, request as httpsRequest, type RequestOptions } from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { json as readJson } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { connectPinned } from '../../cli/pinned-tls.ts'
import { parseApiToken } from '../../lib/api-token.ts'
import { SwarmError } from '../../lib/errors.ts'
import { silentLog } from '../../lib/log.ts'
import { ADMIN } from '../../manager/model/access/access.ts'
import { connectApi } from '../../node/agent/socket-streams.ts'
import { watchCertificate } from '../../node/api-certificate.ts'
import { lazyApiSigner } from '../../node/io/lazy-signer.ts'
import { newStreamPair } from '../../node/io/stream-pair.ts'
import { TlsGate } from '../../node/io/tls-gate.ts'
import type { FromContainer, ToContainer } from '../../proto/gen/container-streams.ts'
import { member, WEBSOCKET_HEADERS } from '../../test/api-client.ts'
import { task } from '../../test/build.ts'
import { listNodeMethods } from '../../test/node-methods.ts'
import { TokenWorld } from '../../test/token-world.ts'
import { findPermission, type Guarded } from '../access/permissions.ts'
import type { ContainerStream } from '../backend.ts'
import { ROUTES, TAKEOVERS } from '../routes/all-routes.ts'
import { formatForwarded } from './forwarded-caller.ts'
import type { ServerTls, TlsWatch } from './listen.ts'
import { getMethod } from './takeover.ts'

type Headers = Readonly<Record<string, string>>

const PAGE = '../../docs/access-table.md'
const UPGRADES = TAKEOVERS.map((route) => ({ ...route, method: getMethod(route) }))
const folder = mkdtempSync(join(tmpdir(), 'tsswarm-guard-'))
const socketPath = join(folder, 'api.sock')
const world = new TokenWorld()
const agent = new Agent({ keepAlive: true })
/** The API token for each kind of caller, that is, for each column of docs/access-table.md. */
const tokens = new Map<string, string>()
let port = 0
let ca = ''

/** Starts an HTTPS listener with token authentication on a free port, and returns the port. */
async function listenForTokens(
  watchTls: (onTls: (tls: ServerTls) => void) => TlsWatch,
): Promise<number> {
  let chosen = 0
  const ready = Promise.withResolvers<void>()
  await world.api.listen({
    kind: 'tokens',
    host: '127.0.0.1',
    port: 0,
    newGate: (server) => {
      const gate = new TlsGate({ server, names: undefined, turnMs: 250, log: silentLog })
      return {
        listen: async (address) => {
          chosen = await gate.listen(address)
          return chosen
        },
        close: () => gate.close(),
      }
    },
    watchTls: (onTls) => watchTls((tls) => ready.resolve(onTls(tls))),
  })
  await ready.promise
  return chosen
}

/** Fakes a connection to another node by looping back to this server's own local socket. */
function connectNode(): ContainerStream {
  const { near, far } = newStreamPair<FromContainer, ToContainer>()
  const orders = far[Symbol.asyncIterator]()
  orders
    .next()
    .then(({ value }) =>
      value?.body?.kind === 'connectApi' ? connectApi(socketPath, far, orders) : undefined,
    )
    .then(
      () => far.end(),
      () => far.cancel(),
    )
  return {
    signal: near.signal,
    close: () => near.cancel(),
    send: (message) => near.send(message),
    [Symbol.asyncIterator]: () => near[Symbol.asyncIterator](),
  }
}

beforeAll(async () => {
  const issuer = { backend: world.backend, signer: lazyApiSigner, wallMs: Date.now }
  port = await listenForTokens((onTls) =>
    watchCertificate({ ...issuer, names: [], log: silentLog }, onTls),
  )
  await world.api.listen({ kind: 'unix', path: socketPath })
  world.backend.container = connectNode
  ca = String(member(await world.succeed('GET /tsswarm/v1/api-ca'), 'Certificate'))
  for (const Role of ['admin', 'operator', 'deploy', 'view'])
    tokens.set(Role, await world.createToken({ Role }))
  tokens.set('no token', '')
  tokens.set('expired', await world.createToken({ Role: 'admin', LifetimeSeconds: 1 }))
  world.aheadMs = 1_000
  tokens.set('other cluster', await new TokenWorld().createToken({ Role: 'admin' }))
})

afterAll(async () => {
  agent.destroy()
  await world.api.close()
  rmSync(folder, { recursive: true })
})

function bearer(column: string): Headers {
  const token = tokens.get(column) ?? ''
  return token === '' ? {} : { Authorization: `Bearer ${token}` }
}

function open(method: string, path: string, options: RequestOptions): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const target = { host: '127.0.0.1', port, ca, agent, method, path, ...options }
    const request = httpsRequest(target, resolve)
    request
      .on('upgrade', (reply, socket) => resolve(socket.destroy() && reply))
      // The server closes a connection without credentials after 15 s, even as it is used again.
      .on('error', (error) =>
        request.reusedSocket ? resolve(open(method, path, options)) : reject(error),
      )
      .end()
  })
}

async function statusOf(method: string, path: string, headers: Headers): Promise<number> {
  const reply = await open(method, path.replace(/:\w+|\*/g, 'x'), { headers })
  // Close the connection of a streaming reply, because the stream may never end.
  if (reply.headers['content-length'] === undefined && reply.statusCode === 200) reply.destroy()
  else reply.resume()
  return reply.statusCode ?? 0
}

function verdictOf(status: number): string {
  return status === 401 || status === 403 ? String(status) : 'yes'
}

/**
 * Makes all writes fail, so that requests that pass the permission check do not change the test
 * cluster.
 */
function refuseChanges(): () => void {
  const spies = (['write', 'init', 'leave'] as const).map((name) =>
    vi.spyOn(world.backend, name).mockRejectedValue(new SwarmError('unavailable', 'not now')),
  )
  return () => {
    for (const spy of spies) spy.mockRestore()
  }
}

function formatTable(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  return [headings, headings.map(() => '---'), ...rows]
    .map((row) => `| ${row.join(' | ')} |\n`)
    .join('')
}

test('every route declares its permission', () => {
  const missing = [...ROUTES, ...UPGRADES].filter((route) => findPermission(route) === undefined)

  expect(missing.map(({ method, path }) => `${method} ${path}`)).toEqual([])
})

test('docs/access-table.md shows who may call each operation', async () => {
  const restore = refuseChanges()
  const rows: (readonly string[])[] = []
  const keyOf = ({ path, method }: Guarded): string => `${path} ${method}`
  const routes = [...ROUTES, ...UPGRADES].sort(
    (a, b) => Number(keyOf(a) > keyOf(b)) - Number(keyOf(a) < keyOf(b)),
  )
  for (const route of routes) {
    const { method, path } = route
    const protocol = 'take' in route ? (route.isWebSocket ? 'websocket' : 'tcp') : ''
    const upgrade = protocol === '' ? {} : { Connection: 'Upgrade', Upgrade: protocol }
    const statuses = [...tokens.keys()].map((column) =>
      statusOf(method, path, { ...bearer(column), ...upgrade }),
    )
    const operation = `\`${method} ${path}\`${protocol && ` with \`Upgrade: ${protocol}\``}`
    const verdicts = (await Promise.all(statuses)).map(verdictOf)
    rows.push([operation, `\`${findPermission(route)}\``, ...verdicts])
  }
  restore()
  const methods = listNodeMethods().map(({ path, roles }) => [
    `\`${path}\``,
    ...['manager', 'worker'].map((role) =>
      roles.length === 0 || roles.includes(role) ? 'yes' : 'no',
    ),
    roles.length === 0 ? 'as without one' : 'no',
  ])

  await expect(`# Who may call what

This page lists the result of each operation for each kind of caller ([access control](access.md)).

## HTTP

The tokens in this table have no scope and no grants. \`yes\` means that the caller is allowed to make the request. The request can still be refused because of its contents, for example if it mounts a host path or uses an invalid dashboard sign-in link.

${formatTable(['operation', 'permission', ...tokens.keys()], rows)}
## gRPC

The gRPC ports that nodes use to talk to each other ignore all API tokens and the client certificates of tokens. The two methods for joining, \`GetRootCertificate\` and \`IssueCertificate\`, need no certificate. \`IssueCertificate\` checks a join token.

${formatTable(['method', 'manager', 'worker', 'any token or its certificate'], methods)}`).toMatchFileSnapshot(
    PAGE,
  )
})

test('no version, upgrade, header or other node lets a refused request through', async () => {
  const upgrade = { Connection: 'Upgrade', Upgrade: 'tcp' }
  const forged = { 'Tsswarm-Caller': formatForwarded({ caller: ADMIN, from: 'socket' }) }
  const ways: readonly (readonly [string, Headers])[] = [
    ['/v1.24', forged],
    ['', { Connection: 'Upgrade', Upgrade: 'websocket', 'Sec-WebSocket-Version': '13' }],
    ['/v1.41', upgrade],
    ['', { 'Tsswarm-Node': 'beta', ...forged }],
  ]
  const passed: string[] = []
  let count = 0
  for (const { method, path } of ROUTES)
    for (const column of ['view', 'no token']) {
      const status = await statusOf(method, path, bearer(column))
      if (verdictOf(status) === 'yes') continue
      const tried = ways.map(async ([prefix, headers]) => {
        count += 1
        const other = await statusOf(method, prefix + path, { ...bearer(column), ...headers })
        if (other !== status) passed.push(`${column} ${method} ${prefix}${path}: ${other}`)
      })
      await Promise.all(tried)
    }

  expect(passed).toEqual([])
  expect(count).toBeGreaterThan(ROUTES.length * ways.length)
  const forwarded = { ...bearer('operator'), 'Tsswarm-Node': 'beta' }
  expect(await statusOf('GET', '/volumes', forwarded)).toBe(200)
  expect(await statusOf('POST', '/exec/x/start', { ...forwarded, ...upgrade })).toBe(403)
})

test.each([
  '/swarm/%75nlockkey',
  '//swarm/unlockkey',
  '/ui/../swarm/unlockkey',
  '/ui/%2e%2e/swarm/unlockkey',
  '/v1.41/v1.41/swarm/unlockkey',
  '/swarm/unlockkey/',
  '/swarm/unlockkey;a',
  'https://127.0.0.1/swarm/unlockkey',
])('the path %s does not lead to the unlock key', async (path) => {
  for (const column of ['view', 'no token']) {
    const { statusCode } = (await open('GET', path, { headers: bearer(column) })).resume()
    expect([401, 403, 404]).toContain(statusCode)
  }
})

test('a page of another site cannot attach over a WebSocket, even with a client certificate', async () => {
  const wanted = { Name: 'bob', Role: 'admin', ClientCertificate: true }
  const created = await world.succeed('POST /tsswarm/v1/tokens', wanted)
  const tls = { cert: String(member(created, 'Certificate')), key: String(member(created, 'Key')) }
  const path = '/containers/none/attach/ws?stream=1'
  const statusesFor = async (given: Headers): Promise<readonly unknown[]> => {
    const headers = { ...WEBSOCKET_HEADERS, Host: `127.0.0.1:${port}`, ...given }
    const [local] = await once(httpRequest({ socketPath, path, headers }).end(), 'response')
    const remote = await open('GET', path, { ...tls, headers })
    return [local.resume().statusCode, remote.resume().statusCode]
  }

  for (const Origin of ['https://other.example', 'https://127.0.0.1:1', 'null']) {
    expect(await statusesFor({ Origin })).toEqual([403, 403])
    expect(await statusesFor({ Origin, 'Tsswarm-Node': 'beta' })).toEqual([403, 403])
  }
  expect(await statusesFor({ Origin: `https://127.0.0.1:${port}` })).toEqual([404, 404])
  expect(await statusesFor({ 'Tsswarm-Node': 'beta' })).toEqual([404, 404])
  expect(await statusesFor({ 'Sec-WebSocket-Key': 'x' })).toEqual([400, 400])
})

test('a session gets no credential that outlives it, even through another node', async () => {
  const Code = member(await world.succeed('POST /tsswarm/v1/ui/links'), 'Code')
  const session = member(await world.succeed('POST /tsswarm/v1/ui/sessions', { Code }), 'Session')
  const direct = { Authorization: `Bearer ${session}` }
  const forwarded = { ...direct, 'Tsswarm-Node': 'self' }

  for (const headers of [direct, forwarded]) {
    expect(await statusOf('POST', '/tsswarm/v1/ui/links', headers)).toBe(403)
    expect(await statusOf('POST', '/v1.41/tsswarm/v1/%75i/links?role=view', headers)).toBe(403)
    expect(await statusOf('POST', '/tsswarm/v1/tokens', headers)).toBe(403)
    expect(await statusOf('POST', '/tsswarm/v1/tokens/t1', headers)).toBe(403)
    expect(await statusOf('GET', '/swarm/unlockkey', headers)).toBe(403)
    const swarm = await readJson(await open('GET', '/swarm', { headers }))
    expect(member(swarm, 'JoinTokens')).toEqual({ Worker: '', Manager: '' })
  }
  expect(await statusOf('DELETE', '/tsswarm/v1/ui/sessions', forwarded)).toBe(400)
  expect(await statusOf('DELETE', '/tsswarm/v1/ui/sessions', direct)).toBe(204)
})

test('a container on another node is measured by that node', async () => {
  const status = { state: 'running', container: { containerId: 'far' } } as const
  const far = task({ id: 'far', nodeId: 'node2', status })
  world.backend.commit([{ kind: 'create', table: 'tasks', object: far }])
  const { node } = world.backend
  world.backend.container = () => {
    world.backend.node = { ...node, nodeId: 'node2' }
    return connectNode()
  }
  onTestFinished(() => void Object.assign(world.backend, { node, container: connectNode }))

  expect(await world.succeed('GET /containers/far/json?size=1')).toHaveProperty('SizeRw')
})

test('a client certificate has the rights of its token, and streams end with the token', async () => {
  const wanted = { Name: 'ada', Role: 'view', ClientCertificate: true }
  const created = await world.succeed('POST /tsswarm/v1/tokens', wanted)
  const tls = { cert: String(member(created, 'Certificate')), key: String(member(created, 'Key')) }
  const brief = await world.createToken({ Role: 'view', LifetimeSeconds: 3_600 })
  const headers = { Authorization: `Bearer ${brief}` }
  const streams = [await open('GET', '/events', tls), await open('GET', '/events', { headers })]
  expect(streams.map(({ statusCode }) => statusCode)).toEqual([200, 200])
  expect((await open('POST', '/services/create', tls)).resume().statusCode).toBe(403)
  const ends = streams.map((stream) => once(stream.resume(), 'error'))

  await world.succeed('DELETE /tsswarm/v1/tokens/ada')
  world.aheadMs += 3_600_000

  await Promise.all(ends)
  expect((await open('GET', '/services', tls)).resume().statusCode).toBe(401)
})

test('a stream ends when its token gets another scope', async () => {
  const token = await world.createToken({ Name: 'moved', Role: 'view', Stacks: ['shop'] })
  const stream = await open('GET', '/events', { headers: { Authorization: `Bearer ${token}` } })
  const ended = once(stream.resume(), 'error')

  await world.succeed('POST /tsswarm/v1/tokens/moved', { Stacks: ['blog'] })

  expect([stream.statusCode, await ended]).toEqual([200, [expect.any(Error)]])
})

test('a terminal in a standalone container of another node needs the right to be root', async () => {
  const path = 'POST /tsswarm/v1/containers/none/exec?node=beta'
  const statusFor = async (wanted: object) =>
    (await (await world.asNew({ Role: 'operator', ...wanted }))(path, { Cmd: ['sh'] })).status

  expect(await statusFor({})).toBe(403)
  expect(await statusFor({ Grants: ['privileged'], Stacks: ['shop'] })).toBe(403)
  expect(await statusFor({ Grants: ['privileged'] })).toBe(404)
})

test('a client sends its token only to a server with a server certificate of its CA', async () => {
  const connect = (at: number, column: string) =>
    connectPinned(
      { host: '127.0.0.1', port: at },
      parseApiToken(tokens.get(column) ?? '')?.fingerprint ?? '',
    )
  const wanted = { Name: 'eve', Role: 'view', ClientCertificate: true }
  const created = await world.succeed('POST /tsswarm/v1/tokens', wanted)
  const nowMs = Date.now()
  const foreign = await lazyApiSigner.issue(
    { usage: 'server', commonName: 'x', hosts: [], nowMs, notAfterMs: undefined },
    await lazyApiSigner.createCa(nowMs),
  )

  ;(await connect(port, 'view')).destroy()
  await expect(connect(port, 'other cluster')).rejects.toThrow('the token was not sent')
  for (const [cert, key] of [
    [String(member(created, 'Certificate')), String(member(created, 'Key'))],
    [foreign.certificatePem, foreign.keyPem],
  ] as const) {
    const impostor = await listenForTokens((onTls) => {
      onTls({ ca, cert: `${cert}\n${ca}`, key })
      return { refresh: () => Promise.resolve(), stop: () => undefined }
    })
    await expect(connect(impostor, 'view')).rejects.toThrow('the token was not sent')
  }
})

// This test comes last, because it invalidates the tokens that the other tests use.
test('a token works at once, even if its CA is new', async () => {
  await world.succeed('POST /tsswarm/v1/api-ca/rotate')
  const token = await world.createToken({ Role: 'view' })

  const fingerprint = parseApiToken(token)?.fingerprint ?? ''
  const socket = await connectPinned({ host: '127.0.0.1', port }, fingerprint)

  expect(socket.destroyed).toBe(false)
  socket.destroy()
})
