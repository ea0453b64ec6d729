/** Tests that each caller's requests, bytes and connections are limited, and only that caller's. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { NOBODY } from '../../manager/model/access/access.ts'
import { member } from '../../test/api-client.ts'
import { TokenWorld } from '../../test/token-world.ts'
import { scopeBackend } from '../access/scoped-backend.ts'
import { BODY_BYTES_MAX } from '../body.ts'
import { BUDGETS, Budgets } from './budgets.ts'
import { GUEST_TIMEOUT_MS, GUESTS_PER_ADDRESS_MAX, Guests } from './guests.ts'
import { readBody } from './read-body.ts'

const sockets: Socket[] = []
let folder = ''
let world: TokenWorld

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-budgets-'))
  world = new TokenWorld()
  await world.api.listen({ kind: 'unix', path: join(folder, 'api.sock') })
})

afterEach(async () => {
  vi.useRealTimers()
  for (const socket of sockets.splice(0)) socket.destroy()
  await world.api.close()
  rmSync(folder, { recursive: true })
})

function send(text: string): Socket {
  const socket = connect(join(folder, 'api.sock')).on('error', () => undefined)
  sockets.push(socket)
  socket.write(text)
  return socket
}

function headOf(operation: string, token: string, more = ''): string {
  return `${operation} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer ${token}\r\n${more}\r\n`
}

async function openTunnel(): Promise<Socket> {
  const upgrade = 'Connection: Upgrade\r\nUpgrade: tcp\r\n'
  const tunnel = send(headOf('POST /tsswarm/v1/ui/connection', 'none', upgrade))
  await once(tunnel, 'data')
  return tunnel
}

test('a token and its sessions share a limit of streams, which ends with their connection', async () => {
  const token = await world.createToken({ Role: 'view' })
  const ask = world.as(token)
  const Code = member((await ask('POST /tsswarm/v1/ui/links')).body, 'Code')
  const session = member(await world.succeed('POST /tsswarm/v1/ui/sessions', { Code }), 'Session')

  const socket = send(headOf('GET /events', String(session)).repeat(BUDGETS.requests.max)).resume()

  await expect.poll(async () => (await ask('GET /_ping')).text).toContain('1200 open')
  expect((await (await world.asNew({ Role: 'view' }))('GET /_ping')).status).toBe(200)
  socket.destroy()
  // The server has stopped reading this connection, so it notices the end at the next event.
  await world.deploy()
  const isFree = async (): Promise<boolean> => {
    const replies = await Promise.all(Array.from({ length: 20 }, () => ask('GET /_ping')))
    return replies.every(({ status }) => status === 200)
  }
  await expect.poll(isFree).toBe(true)
})

test('an administrator can open 1,000 streams at once', async () => {
  const streams = Array.from({ length: 1_000 }, () => send(headOf('GET /events', 'none')))

  const replies = await Promise.all(streams.map((socket) => once(socket, 'data')))

  expect(replies.filter((reply) => !String(reply).startsWith('HTTP/1.1 200 '))).toEqual([])
})

test('unfinished bodies count against their token', async () => {
  const token = await world.createToken({ Role: 'deploy' })
  const head = headOf('POST /secrets/create', token, `Content-Length: ${BODY_BYTES_MAX}\r\n`)
  const body = Buffer.alloc(BODY_BYTES_MAX - 1)

  for (let bytes = 0; bytes <= BUDGETS.bytes.max; bytes += BODY_BYTES_MAX) send(head).write(body)

  await expect.poll(() => world.audited.at(-1)?.Status).toBe(503)
  expect((await (await world.asNew({ Role: 'view' }))('GET /nodes')).status).toBe(200)
})

test('connections to nodes count until they close or fail', async () => {
  const take = new Budgets().of(NOBODY, undefined)
  const backend = scopeBackend(world.backend, NOBODY, () => take('containerStreams', 1_000))
  const open = vi.spyOn(world.backend, 'openContainer').mockRejectedValueOnce(new Error('down'))
  open.mockResolvedValue({
    signal: new AbortController().signal,
    send: async () => undefined,
    close: () => undefined,
    [Symbol.asyncIterator]: () => new PassThrough()[Symbol.asyncIterator](),
  })

  await expect(backend.openContainer('node2')).rejects.toThrow('down')
  const stream = await backend.openContainer('node2')
  await expect(backend.openContainer('node2')).rejects.toThrow('connections to nodes')
  stream.close()
  await backend.openContainer('node2')
})

test('a caller without a token may send only a small body', async () => {
  const tunnel = await openTunnel()

  tunnel.write('POST /tsswarm/v1/ui/sessions HTTP/1.1\r\nHost: x\r\nContent-Length: 25000\r\n\r\n')
  tunnel.write(' '.repeat(25_000))

  expect(String(await once(tunnel, 'data'))).toContain('HTTP/1.1 413 ')
})

test('a caller without a token has little time for its request and its body', async () => {
  const ping = headOf('GET /_ping', await world.createToken({ Role: 'view' }))
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  const [late, known] = [await openTunnel(), await openTunnel()]
  known.write(ping)
  await once(known, 'data')
  const reading = readBody(new PassThrough(), 10, { caller: NOBODY, hold: () => undefined })

  vi.advanceTimersByTime(GUEST_TIMEOUT_MS)

  await expect(reading).rejects.toThrow('did not arrive within 10 s')
  await once(late.resume(), 'close')
  known.write(ping)
  expect(String(await once(known, 'data'))).toContain('HTTP/1.1 200 ')
})

test('a flood of guests closes its own oldest connections', () => {
  const guests = new Guests()
  const from = (remoteAddress: string) => Object.assign(new PassThrough(), { remoteAddress })
  const flood = Array.from({ length: GUESTS_PER_ADDRESS_MAX + 2 }, () => from('192.0.2.1'))
  const all = [from('192.0.2.2'), ...flood]

  for (const connection of all) guests.add(connection)

  expect(all.flatMap(({ destroyed }, at) => (destroyed ? [at] : []))).toEqual([1, 2])
  for (const connection of all) connection.destroy()
})
