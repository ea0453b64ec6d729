/**
 * Tests forwarding requests to another node's API: replies, streaming in both directions, upgraded
 * connections and errors. The tests use two real servers.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { request as httpRequest, type IncomingMessage } from 'node:http'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { connectApi } from '../../node/agent/socket-streams.ts'
import { newStreamPair } from '../../node/io/stream-pair.ts'
import type { FromContainer, ToContainer } from '../../proto/gen/container-streams.ts'
import { emptyLoginSpec, emptyRegistryLogin } from '../../proto/gen/logins.ts'
import { SMALL_WORLD, TestBackend } from '../../test/backend.ts'
import { newNodeImage } from '../../test/images.ts'
import type { ContainerStream } from '../backend.ts'
import { connectApi as connectNode } from '../node-connection.ts'
import { type ApiServer, newApi } from './server.ts'

const folder = mkdtempSync(join(tmpdir(), 'tsswarm-forward-'))
const path = join(folder, 'near.sock')
const near = new TestBackend()
const far = new TestBackend(SMALL_WORLD, { isManager: false, hostname: 'beta' })
const servers: ApiServer[] = []

beforeAll(async () => {
  for (const [name, backend] of Object.entries({ near, far })) {
    const server = newApi({ backend, log: silentLog })
    await server.listen({ kind: 'unix', path: join(folder, `${name}.sock`) })
    servers.push(server)
  }
  far.images.known = [newNodeImage('b', ['docker.io/library/far:1'])]
  near.container = (nodeId) => {
    if (nodeId !== 'node2') throw new Error('only node2 is asked')
    return connectFar()
  }
})

afterAll(async () => {
  for (const server of servers) await server.close()
  rmSync(folder, { recursive: true })
})

/** Simulates the target node's agent, which connects a forwarded stream to that node's API. */
function connectFar(): ContainerStream {
  const pair = newStreamPair<FromContainer, ToContainer>()
  const orders = pair.far[Symbol.asyncIterator]()
  const serve = async (): Promise<void> => {
    expect((await orders.next()).value?.body?.kind).toBe('connectApi')
    await connectApi(join(folder, 'far.sock'), pair.far, orders)
    pair.far.end()
  }
  serve().catch(() => pair.far.cancel())
  return {
    signal: pair.near.signal,
    send: (message) => pair.near.send(message),
    close: () => pair.near.cancel(),
    [Symbol.asyncIterator]: () => pair.near[Symbol.asyncIterator](),
  }
}

async function ask(
  node: string,
  method: string,
  url: string,
  body: Buffer = Buffer.alloc(0),
  more: Readonly<Record<string, string>> = {},
): Promise<{ readonly status: number; readonly text: string }> {
  const headers = { 'Tsswarm-Node': node, 'Content-Type': 'application/x-tar', ...more }
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const sent = httpRequest({ socketPath: path, method, path: url, headers }, resolve)
    sent.on('error', reject)
    sent.end(body)
  })
  let text = ''
  for await (const chunk of response) text += String(chunk)
  return { status: response.statusCode ?? 0, text }
}

test('a request with the header is answered by that node', async () => {
  const { status, text } = await ask('beta', 'GET', '/images/json')

  expect(status).toBe(200)
  expect(JSON.parse(text)).toMatchObject([{ RepoTags: ['far:1'] }])
  expect(JSON.parse((await ask('', 'GET', '/images/json')).text)).toEqual([])
  expect(await ask('beta', 'GET', '/images/none/json')).toMatchObject({ status: 404 })
})

test("a forwarded pull gets the swarm's login, but only for the registry of that login", async () => {
  const spec = { ...emptyLoginSpec, registry: 'own.test' }
  const credentials = { username: 'user', password: 'word', identityToken: '' }
  const object = { ...emptyRegistryLogin, id: 'login', spec, credentials }
  near.commit([{ kind: 'create', table: 'logins', object }])
  const pull = vi.spyOn(far.images, 'pull')

  for (const images of [['own'], ['other'], ['own', 'other']]) {
    const query = images.map((host) => `fromImage=${host}.test/web:1`).join('&')
    await ask('beta', 'POST', `/v1.41/images/create?${query}`)
  }

  expect(pull.mock.calls.map(([{ image, registryAuth }]) => [image, registryAuth !== ''])).toEqual([
    ['own.test/web:1', true],
    ['other.test/web:1', false],
    ['other.test/web:1', false],
  ])
})

test('a connection that ends before the reply is reported as such, not as a bug', async () => {
  vi.spyOn(near, 'openContainer').mockResolvedValueOnce({
    signal: new AbortController().signal,
    send: async () => undefined,
    close: () => undefined,
    async *[Symbol.asyncIterator]() {},
  })

  expect(await ask('beta', 'GET', '/images/json')).toEqual({
    status: 503,
    text: expect.stringContaining('the connection to node beta ended before it answered'),
  })
})

test('the Expect header can require forwarding to a node', async () => {
  const expectation = { Expect: 'tsswarm-node' }
  const none = Buffer.alloc(0)

  expect(await ask('beta', 'GET', '/images/json', none, expectation)).toMatchObject({ status: 200 })
  expect(await ask('', 'GET', '/images/json', none, expectation)).toMatchObject({ status: 417 })
  expect(await ask('', 'GET', '/images/json', none, { Expect: 'x' })).toMatchObject({ status: 417 })
})

test('large bodies pass in both directions', async () => {
  const name = `docker.io/library/${'x'.repeat(100)}`
  const names = Array.from({ length: 20_000 }, (_, at) => `${name}:${at}`)
  const { status, text } = await ask('beta', 'POST', '/images/load', Buffer.from(names.join(' ')))

  expect(status).toBe(200)
  expect(text.trim().split('\r\n')).toHaveLength(names.length)
})

test('an upgraded connection reaches the node', async () => {
  const socket = connect({ path, allowHalfOpen: true })
  socket.write(
    'POST /exec/none/start HTTP/1.1\r\nHost: x\r\nTsswarm-Node: beta\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}',
  )
  let text = ''
  for await (const chunk of socket) text += String(chunk)

  expect(text).toMatch(/^HTTP\/1.1 404 Not Found\r\n/)
  expect(text).toContain('none')
})

test('an upgraded connection to an unknown node is refused with a status', async () => {
  const socket = connect({ path, allowHalfOpen: true })
  socket.write(
    'POST /exec/none/start HTTP/1.1\r\nHost: x\r\nTsswarm-Node: gamma\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 0\r\n\r\n',
  )
  let text = ''
  for await (const chunk of socket) text += String(chunk)

  expect(text).toMatch(/^HTTP\/1.1 404 Not Found\r\n/)
  expect(text).toContain('node gamma not found')
})

test('an unknown node is refused by name', async () => {
  expect(await ask('gamma', 'GET', '/images/json')).toEqual({
    status: 404,
    text: '{"message":"node gamma not found"}\n',
  })
})

/** Sends raw bytes, and returns all that the server sends before it closes the connection. */
async function exchange(request: string): Promise<string> {
  const socket = connect({ path })
  socket.write(request)
  let text = ''
  for await (const chunk of socket) text += String(chunk)
  return text
}

test.each([
  ['Trailer: x\r\n\r\n', 200],
  ['Trailer: x\r\nContent-Length: 0\r\n\r\n', 200],
  ['Trailer: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nx: 1\r\n\r\n', 200],
  ['TE: trailers\r\nUpgrade: h2c\r\nKeep-Alive: x\r\n\r\n', 200],
  ['Authorization: Bearer TSWTKN-1-x\r\nTsswarm-Caller: !\r\n\r\n', 401],
])('a forwarded request that ends with %j gets the status %i', async (rest, status) => {
  const start = 'GET /_ping HTTP/1.1\r\nHost: x\r\nConnection: close\r\nTsswarm-Node: beta\r\n'

  expect(await exchange(start + rest)).toContain(`HTTP/1.1 ${status} `)
})

test('a connection to a node can fail while nothing uses it', async () => {
  const connection = await connectNode({ backend: near }, 'node2')
  const closed = new Promise((resolve) => connection.once('close', resolve))

  connection.destroy(new Error('lost'))

  await closed
  expect(await ask('beta', 'GET', '/_ping')).toMatchObject({ status: 200 })
})

test('a malformed caller header is refused', async () => {
  const reply = await ask('', 'GET', '/info', Buffer.alloc(0), { 'Tsswarm-Caller': 'x' })

  expect(reply).toMatchObject({ status: 400, text: expect.stringContaining('Tsswarm-Caller') })
})

test('a client that leaves before the node answers is not logged as a bug', async () => {
  const errors: string[] = []
  const backend = new TestBackend()
  const pair = newStreamPair<FromContainer, ToContainer>()
  backend.container = () => ({
    signal: pair.near.signal,
    send: (message) => pair.near.send(message),
    close: () => pair.near.cancel(),
    [Symbol.asyncIterator]: () => pair.near[Symbol.asyncIterator](),
  })
  const log = { ...silentLog, error: (_: unknown, message: string) => void errors.push(message) }
  const server = newApi({ backend, log })
  servers.push(server)
  await server.listen({ kind: 'unix', path: join(folder, 'left.sock') })
  const socket = connect(join(folder, 'left.sock'))
  socket.write('GET /info HTTP/1.1\r\nHost: x\r\nTsswarm-Node: beta\r\n\r\n')
  const orders = pair.far[Symbol.asyncIterator]()
  await orders.next()
  await orders.next()
  socket.destroy()
  await expect.poll(() => pair.near.signal.aborted).toBe(true)

  expect(errors).toEqual([])
})
