/**
 * Tests `service forward` from the local port to a server, through the real API, agent and worker. The
 * test's own process stands in for the task, so the worker enters no namespace.
 */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer, text } from 'node:stream/consumers'
import { afterAll, afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { ContainerPorts } from '../../engine/containers/forward/task-ports.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { SMALL_WORLD, TestBackend } from '../../test/backend.ts'
import { node, service, task } from '../../test/build.ts'
import { CliSwarm, runCli } from '../../test/cli-world.ts'
import { TestContainers } from '../../test/container-processes.ts'
import { findFreePorts } from '../../test/e2e/s3-server.ts'
import { newLocalPrograms } from '../../test/local-programs.ts'

const folder = mkdtempSync(join(tmpdir(), 'tsswarm-forward-'))
const programs = newLocalPrograms(folder)
const ports = new ContainerPorts({
  programs: {
    start: (argv, options) => programs.start(argv.slice(argv.indexOf('--') + 1), options),
  },
  runDirectory: folder,
  getPid: async () => process.pid,
})
const annotations = (name: string) => ({ name, labels: new Map([[STACK_LABEL, 'shop']]) })
const status = { state: 'running', container: { containerId: 'c', pid: 7 } } as const
const replica = (serviceId: string, id: string, slot: number, nodeId = 'node2') =>
  task({ id, serviceId, slot, nodeId, status, serviceAnnotations: annotations(serviceId) })
const WORLD = {
  ...SMALL_WORLD,
  nodes: [...(SMALL_WORLD.nodes ?? []), node({ id: 'node3', status: { state: 'down' } })],
  services: ['db', 'idle', 'root', 'drained'].map((id) =>
    service({ id, spec: { annotations: annotations(id) } }),
  ),
  tasks: [
    { ...replica('db', 'stopping', 1), desiredState: 'shutdown' as const },
    { ...replica('drained', 'old', 1), desiredState: 'shutdown' as const },
    replica('db', 'lost', 1, 'node3'),
    replica('db', 'later', 3),
    replica('db', 'first', 2),
    { ...replica('root', 'r', 1), spec: task({ spec: { container: { privileged: true } } }).spec },
  ],
}

let swarm: CliSwarm
let containers: TestContainers

beforeEach(async () => {
  swarm = await CliSwarm.start(new TestBackend(WORLD))
  containers = new TestContainers()
  containers.ports = ports
  swarm.backend.container = () => containers.open()
})

afterEach(() => swarm.close())

afterAll(async () => {
  await ports.close()
  expect(readdirSync(folder)).toEqual([])
  rmSync(folder, { recursive: true })
})

async function serve(onSocket: (socket: Socket) => unknown, host = '127.0.0.1'): Promise<number> {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    onSocket(socket.on('error', () => undefined))
  })
  await once(server.listen(0, host), 'listening')
  onTestFinished(() => void server.close())
  return (server.address() as AddressInfo).port
}

const echo = (socket: Socket): Socket => socket.pipe(socket)

/** Starts the command. `open` connects to its port as soon as it listens. */
async function start(port: number, env: Record<string, string> = {}, ...flags: string[]) {
  const [local = 0] = await findFreePorts(1)
  let send = (_name: string): void => undefined
  const result = runCli(swarm.host, ['service', 'forward', ...flags, 'db', `${local}:${port}`], {
    env,
    onStart: (given) => {
      send = given
    },
  })
  onTestFinished(() => send('SIGINT'))
  const open = async (): Promise<Socket> => {
    for (;;) {
      const socket = connect({ port: local, host: '127.0.0.1', allowHalfOpen: true })
      if (await once(socket, 'connect').catch(() => undefined)) return socket
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
  }
  const stop = () => {
    send('SIGINT')
    return result
  }
  return { local, open, stop, result }
}

async function ping(socket: Socket): Promise<Socket> {
  socket.write('ping')
  expect(String(await once(socket, 'data'))).toBe('ping')
  return socket
}

async function createToken(name: string, ...flags: string[]): Promise<Record<string, string>> {
  const { out } = await swarm.run('token', 'create', name, ...flags)
  return { TSSWARM_TOKEN: out.trim() }
}

test('bytes pass unchanged to the first running replica, and Ctrl-C ends the command', async () => {
  const port = await serve(echo)
  const { local, open, stop } = await start(port, {}, '--json')
  const data = randomBytes(5_000_000)

  const echoed = await buffer((await open()).end(data))
  const cut = once(await ping(await open()), 'error')
  const { code, out, err } = await stop()

  expect(echoed.equals(data)).toBe(true)
  expect(await cut).toMatchObject([{ code: 'ECONNRESET' }])
  expect([code, err]).toEqual([0, ''])
  expect(JSON.parse(out)).toEqual({
    LocalAddress: '127.0.0.1',
    LocalPort: local,
    Port: port,
    Task: 'db.2.first',
    Node: 'beta',
  })
})

test('a client can still write after the server has closed its half', async () => {
  const heard = Promise.withResolvers<string>()
  const port = await serve((socket) => text(socket.end('bye')).then(heard.resolve), '127.0.0.2')
  const socket = await (await start(port)).open()

  await once(socket.resume(), 'end')
  socket.end('late')

  expect(await heard.promise).toBe('late')
})

test('a reset reaches the other side as a reset, and leaves the other connections alone', async () => {
  const accepted: Socket[] = []
  const { open, stop } = await start(await serve((socket) => accepted.push(echo(socket))))
  const [a, b, kept] = [
    await ping(await open()),
    await ping(await open()),
    await ping(await open()),
  ]

  accepted[0]?.resetAndDestroy()
  expect(await once(a, 'error')).toMatchObject([{ code: 'ECONNRESET' }])
  b.resetAndDestroy()
  await expect.poll(() => accepted[1]?.errored).toMatchObject({ code: 'ECONNRESET' })

  await ping(kept.on('error', () => undefined))
  expect((await stop()).err).not.toContain('WARNING')
})

test('the end of the task cuts its connections, and the next one works', async () => {
  const { open, stop } = await start(await serve(echo))
  const cut = once(await ping(await open()), 'error')

  await ports.end('first')

  expect(await cut).toMatchObject([{ code: 'ECONNRESET' }])
  expect(await text((await open()).end('again'))).toBe('again')
  expect((await stop()).err).toContain('WARNING: a connection was cut, because its task has ended')
})

test('a reset gets past an upload that the server has not read', async () => {
  const accepted: Socket[] = []
  const { open, stop } = await start(await serve((socket) => accepted.push(socket.pause())))
  const socket = (await open()).on('error', () => undefined)
  socket.write(Buffer.alloc(64_000_000))
  await expect.poll(() => accepted[0]?.readableLength).toBeGreaterThan(0)

  accepted[0]?.resetAndDestroy()

  await expect.poll(() => socket.destroyed).toBe(true)
  expect((await stop()).code).toBe(0)
})

test('connections beyond the limit are refused, until others close', async () => {
  const { open, stop } = await start(await serve(echo))
  const sockets: Socket[] = []
  while (sockets.length < 128) sockets.push(await ping(await open()))

  await once(await open(), 'error')
  await Promise.all(sockets.map((socket) => text(socket.end())))

  await expect.poll(async () => text((await open()).end('again'))).toBe('again')
  expect((await stop()).err).toContain('this caller already has 128 forwarded connections')
})

test('removing the token cuts the connections, and ends the command at the next one', async () => {
  const token = await createToken('ada', '--role', 'operator', '--stack', 'shop')
  const accepted: Socket[] = []
  const { open, result } = await start(await serve((each) => accepted.push(echo(each))), token)
  const cut = once(await ping(await open()), 'error')

  await swarm.run('token', 'rm', 'ada')

  await cut
  await expect.poll(() => accepted[0]?.destroyed).toBe(true)
  await once(await open(), 'error')
  expect(await result).toMatchObject({ code: 1, err: expect.stringMatching(/daemon: .*token/) })
})

test.each([
  ['db', ['--role', 'deploy'], 'container:exec'],
  ['db', ['--role', 'operator', '--stack', 'blog'], 'service db not found'],
  ['root', ['--role', 'operator'], 'this needs a token with --grant privileged'],
])('%s is closed to a token with %j', async (name, flags, message) => {
  const env = await createToken('ada', ...flags)
  const port = await serve(echo)
  const request = `POST /tsswarm/v1/services/${name}/forward?port=${port} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer ${env['TSSWARM_TOKEN']}\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n`
  const direct = connect(swarm.host.slice('unix://'.length))
  direct.write(request)

  const { code, err } = await runCli(swarm.host, ['service', 'forward', name, `0:${port}`], { env })

  expect([code, err]).toEqual([1, expect.stringContaining(message)])
  expect(await text(direct)).toContain(message)
})

test.each(['0', '65536', '70000:80', ':80', '1:2:3', '53/udp', 'http'])(
  'the port "%s" is a usage error',
  async (given) => {
    const { code, err } = await swarm.run('service', 'forward', 'db', given)

    expect([code, err]).toEqual([125, expect.stringContaining(`invalid port "${given}"`)])
  },
)

test('each obstacle is named with the next step, and the check opens no connection', async () => {
  let connections = 0
  const port = await serve(() => connections++)
  const [closed] = await findFreePorts(1)
  const fail = async (name: string, given: unknown): Promise<string> => {
    const { code, err } = await swarm.run('service', 'forward', name, String(given))
    expect(code).toBe(1)
    return err
  }

  expect(await fail('db', port)).toMatch(/local port \d+ is in use: .*service forward db 0:\d+/)
  expect(await fail('db', closed)).toMatch(/db.2.first on beta: nothing listens on TCP port .*open/)
  expect(await fail('drained', closed)).toContain('drained.1.old on beta: nothing listens')
  expect(await fail('idle', port)).toContain('no running task: "tsswarm service ps idle" shows why')
  expect(await fail('none', port)).toContain('service none not found')
  containers.ports = undefined
  expect(await fail('db', port)).toMatch(/a plain process .* "ssh -L"/)
  expect(connections).toBe(0)
})

test('a connection that gets no answer causes a warning', async () => {
  const { open, stop } = await start(await serve(echo))
  const openQuietly = async (): Promise<Socket> => (await open()).on('error', () => undefined)
  await ping(await openQuietly())
  const asked = Promise.withResolvers<void>()
  swarm.backend.openContainer = () => {
    asked.resolve()
    return new Promise(() => undefined)
  }
  vi.useFakeTimers({ toFake: ['setTimeout'] })
  onTestFinished(() => void vi.useRealTimers())

  await openQuietly()
  await asked.promise
  vi.advanceTimersByTime(5_000)
  vi.useRealTimers()

  expect((await stop()).err).toContain('a connection waits for the manager')
})
