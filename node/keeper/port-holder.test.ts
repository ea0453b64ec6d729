/**
 * Tests reserving, forwarding and releasing published ports with real sockets on loopback, and
 * reopening them after a keeper restart.
 */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { connect, createServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { PortHolder } from './port-holder.ts'
import type { HostPort, TaskPorts } from './protocol.ts'

let folder = ''
let backend: Server
let backendPort = 0
const holders: PortHolder[] = []

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'keeper-'))
  backend = createServer((socket) => socket.end(`you are ${socket.remoteAddress ?? ''}`))
  backendPort = await listen(backend)
})

afterEach(() => {
  for (const holder of holders.splice(0)) holder.end()
  backend.close()
  rmSync(folder, { recursive: true })
})

function listen(server: Server): Promise<number> {
  return new Promise((resolve) => {
    server.listen(0, '127.0.0.1', () => {
      const address = server.address()
      resolve(typeof address === 'object' && address !== null ? address.port : 0)
    })
  })
}

function newHolder(): PortHolder {
  const holder = new PortHolder(join(folder, 'ports'), silentLog)
  holders.push(holder)
  return holder
}

const tcp = (publishedPort = 0, part: Partial<HostPort> = {}): HostPort => ({
  protocol: 'tcp',
  publishedPort,
  targetPort: backendPort,
  hostAddress: '',
  hostInterface: '',
  openOn: undefined,
  preserveSource: false,
  ...part,
})

const of = (taskId: string, ...ports: readonly HostPort[]): TaskPorts => ({
  taskId,
  backends: ['127.0.0.1'],
  ports,
})

/** Connects to the port and returns the response, or the error code on failure. */
function ask(port: number, host: string, localAddress?: string): Promise<string> {
  return new Promise((resolve) => {
    let answer = ''
    const socket = connect({ port, host, ...(localAddress && { localAddress }) })
    socket.on('data', (bytes) => {
      answer += bytes.toString()
    })
    socket.on('end', () => resolve(answer))
    socket.on('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? 'error'))
  })
}

test('a published port is forwarded on IPv4 and IPv6 loopback until it is closed', async () => {
  const holder = newHolder()

  const [port] = await holder.open(of('t1', tcp()))
  const published = port?.publishedPort ?? 0

  expect(published).toBeGreaterThan(0)
  expect(await ask(published, '127.0.0.1')).toBe('you are 127.0.0.1')
  expect(await ask(published, '::1')).toBe('you are 127.0.0.1')
  await holder.close('t1')
  expect(await ask(published, '127.0.0.1')).toBe('ECONNREFUSED')
})

test('a task that already has ports keeps them', async () => {
  const holder = newHolder()

  const first = await holder.open(of('t1', tcp()))

  expect(await holder.open(of('t1', tcp()))).toEqual(first)
})

test('the error names the port that is taken, and the task gets none', async () => {
  const holder = newHolder()
  const [taken] = await holder.open(of('t1', tcp()))
  const [free] = await holder.open(of('t2', tcp()))
  await holder.close('t2')
  const ports = [tcp(free?.publishedPort), tcp(taken?.publishedPort)]

  await expect(holder.open(of('t3', ...ports))).rejects.toMatchObject({
    code: 'already-exists',
    message: `port ${taken?.publishedPort}/tcp is in use on this node`,
  })

  expect(await ask(free?.publishedPort ?? 0, '127.0.0.1')).toBe('ECONNREFUSED')
})

test('a UDP port is reserved', async () => {
  const [port] = await newHolder().open(of('t1', tcp(0, { protocol: 'udp' })))

  const code = await new Promise((resolve) => {
    const other = createSocket('udp4')
    other.on('error', (error: NodeJS.ErrnoException) => resolve(error.code))
    other.bind(port?.publishedPort ?? 0, () => other.close(() => resolve('bound')))
  })

  expect(code).toBe('EADDRINUSE')
})

test('datagrams are forwarded over IPv4 and IPv6, and each client gets its own answers', async () => {
  const task = createSocket('udp4')
  task.on('message', (message, from) => task.send(`to ${message}`, from.port, from.address))
  await new Promise<void>((resolve) => task.bind(0, '127.0.0.1', resolve))
  const [port] = await newHolder().open(
    of('t1', tcp(0, { protocol: 'udp', targetPort: task.address().port })),
  )

  const answers = await Promise.all(
    (['127.0.0.1', '::1'] as const).map((address) => {
      const caller = createSocket(address === '::1' ? 'udp6' : 'udp4')
      return new Promise((resolve) => {
        caller.once('message', (answer) => caller.close(() => resolve(String(answer))))
        caller.send(address, port?.publishedPort ?? 0, address)
      })
    }),
  )
  task.close()

  expect(answers).toEqual(['to 127.0.0.1', 'to ::1'])
})

test('a new keeper opens the same ports, and can close them for good', async () => {
  const first = newHolder()
  const [port] = await first.open(of('t1', tcp()))
  const published = port?.publishedPort ?? 0
  first.end()
  const second = newHolder()

  await second.reopen()

  expect(second.list()).toEqual([of('t1', tcp(published))])
  expect(await ask(published, '127.0.0.1')).toBe('you are 127.0.0.1')
  await second.close('t1')
  expect(newHolder().list()).toEqual([])
})

test('a port with given addresses is open only there, and follows changes', async () => {
  const holder = newHolder()
  const [port] = await holder.open(of('t1', tcp(0, { openOn: ['127.0.0.1', '127.0.0.2'] })))
  const published = port?.publishedPort ?? 0
  const askAll = () =>
    Promise.all(['127.0.0.1', '127.0.0.2', '127.0.0.3'].map((host) => ask(published, host)))
  const answer = 'you are 127.0.0.1'
  expect(await askAll()).toEqual([answer, answer, 'ECONNREFUSED'])

  const other = createServer().listen(published, '127.0.0.4')
  await once(other, 'listening')
  const taken = tcp(0, { openOn: ['127.0.0.3', '127.0.0.4'] })
  await expect(holder.open(of('t1', taken))).rejects.toMatchObject({ code: 'already-exists' })
  expect(await askAll()).toEqual([answer, answer, 'ECONNREFUSED'])
  await expect(holder.open(of('t1', tcp()))).rejects.toMatchObject({ code: 'already-exists' })
  other.close()
  expect(await askAll()).toEqual([answer, answer, 'ECONNREFUSED'])

  await holder.open(of('t1', tcp(0, { openOn: ['127.0.0.2', '127.0.0.3'] })))
  expect(await askAll()).toEqual(['ECONNREFUSED', answer, answer])
  await holder.open(of('t1', tcp()))
  expect(await askAll()).toEqual([answer, answer, answer])
})

test('if tasks must see client addresses, only the host’s own connections are forwarded', async () => {
  const holder = newHolder()
  const kept = tcp(0, { preserveSource: true })
  const [port] = await holder.open(of('t1', kept))
  const published = port?.publishedPort ?? 0

  expect(await ask(published, '127.0.0.1')).toBe('you are 127.0.0.1')
  expect(await ask(published, '127.0.0.1', '127.0.0.9')).toBe('ECONNRESET')
  await holder.open({ ...of('t1', kept), backends: [] })
  expect(await ask(published, '127.0.0.1')).toBe('ECONNRESET')
})

test('an SCTP port is recorded for the next keeper but not bound', async () => {
  const holder = newHolder()
  const wanted = of('t1', tcp(backendPort, { protocol: 'sctp' }))

  expect(await holder.open(wanted)).toEqual(wanted.ports)
  expect(holder.list()).toEqual([wanted])
})

test('a damaged file does not keep the other ports from being reopened', async () => {
  const first = newHolder()
  await first.open(of('b', tcp()))
  first.end()
  writeFileSync(join(folder, 'ports', 'a.json'), '{')
  const second = newHolder()

  await second.reopen()

  expect(second.list().map(({ taskId }) => taskId)).toEqual(['b'])
})
