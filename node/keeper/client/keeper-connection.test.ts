/**
 * Tests the connection between the daemon and its helper process (the keeper) over a real socket.
 * The tests cover replies, keeper crashes and version mismatches.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { SwarmError } from '../../../lib/errors.ts'
import { silentLog } from '../../../lib/log.ts'
import { type HostPaths, openHostPaths } from '../host-paths.ts'
import { PROTOCOL_VERSION } from '../protocol.ts'
import { type Handler, KeeperServer } from '../server.ts'
import { KeeperConnection } from './keeper-connection.ts'

// Each pause between two attempts to connect lets a minute pass on a fake clock.
vi.mock('../waiting.ts', () => ({
  pauseSince: () => {
    if (vi.isFakeTimers()) vi.advanceTimersByTime(60_000)
    return delay(5)
  },
}))

let folder = ''
let paths: HostPaths
const open: { close(): void }[] = []

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'keeper-'))
  paths = openHostPaths(join(folder, 'state'), join(folder, 'run'))
})

afterEach(() => {
  vi.useRealTimers()
  for (const each of open.splice(0)) each.close()
  rmSync(folder, { recursive: true })
})

async function serve(handler: Handler): Promise<KeeperServer> {
  const server = new KeeperServer(handler, silentLog)
  open.push(server)
  await server.listen(paths.keeperSocket)
  return server
}

const hello = { protocol: PROTOCOL_VERSION, pid: 1 }

function dial(launch: () => void = () => undefined): KeeperConnection {
  const connection = new KeeperConnection({ paths, log: silentLog, launch })
  open.push(connection)
  return connection
}

test('requests wait until the keeper was launched', async () => {
  const launch = vi.fn(() => void serve((request) => Promise.resolve({ ...hello, ...request })))

  const answer = await dial(launch).call({ kind: 'list-ports' })

  expect(answer.text('kind')).toBe('list-ports')
  expect(launch).toHaveBeenCalledTimes(1)
})

test('requests wait without a limit for a keeper that is alive, and no second one is launched', async () => {
  const starting = spawn('flock', ['--no-fork', paths.keeperLock, 'sh', '-c', 'echo; exec cat'])
  open.push({ close: () => starting.kill() })
  await once(starting.stdout, 'data')
  vi.useFakeTimers({ toFake: ['performance', 'setTimeout'] })
  const launch = vi.fn()

  const answer = dial(launch).call({ kind: 'probe' })
  while (performance.now() < 600_000) await Promise.race([answer, delay(5)])
  await serve(() => Promise.resolve(hello))

  expect((await answer).integer('pid')).toBe(1)
  expect(launch).not.toHaveBeenCalled()
})

test('a request fails if no launched keeper stays alive', async () => {
  vi.useFakeTimers({ toFake: ['performance'] })

  await expect(dial().call({ kind: 'probe' })).rejects.toThrow(`see ${paths.keeperLog}`)
})

test('answers may arrive in any order, and errors keep their code', async () => {
  const held: (() => void)[] = []
  await serve((request) => {
    if (request.kind === 'hello') return Promise.resolve(hello)
    if (request.kind !== 'close-logs') {
      for (const release of held) release()
      return Promise.reject(new SwarmError('already-exists', 'taken'))
    }
    return new Promise((resolve) => {
      held.push(() => resolve({ of: request.taskId }))
    })
  })
  const connection = dial()

  const [first, second, third] = await Promise.allSettled([
    connection.call({ kind: 'close-logs', taskId: 'a' }),
    connection.call({ kind: 'close-logs', taskId: 'b' }),
    connection.call({ kind: 'probe' }),
  ])

  expect(first.status === 'fulfilled' && first.value.text('of')).toBe('a')
  expect(second.status === 'fulfilled' && second.value.text('of')).toBe('b')
  expect(third).toMatchObject({ reason: { code: 'already-exists', message: 'taken' } })
})

test('a request fails as unavailable if the keeper dies, and the next one is answered', async () => {
  let arrived = (): void => undefined
  const arrival = new Promise<void>((resolve) => {
    arrived = resolve
  })
  const dying = await serve((request) => {
    if (request.kind === 'hello') return Promise.resolve(hello)
    arrived()
    return new Promise(() => undefined)
  })
  const connection = dial(() => void serve(() => Promise.resolve(hello)))
  const connected = vi.fn()
  connection.onConnect(connected)

  const lost = connection.call({ kind: 'probe' })
  await arrival
  dying.close()

  await expect(lost).rejects.toMatchObject({ code: 'unavailable', retriable: true })
  expect((await connection.call({ kind: 'probe' })).integer('pid')).toBe(1)
  expect(connected).toHaveBeenCalledTimes(2)
})

test('a keeper of another version is replaced without losing its state', async () => {
  const asked: unknown[] = []
  const old = await serve((request) => {
    asked.push(request)
    if (request.kind === 'end') setImmediate(() => old.close())
    return Promise.resolve({ protocol: PROTOCOL_VERSION + 1, pid: 1 })
  })
  const connection = dial(() => void serve(() => Promise.resolve({ ...hello, pid: 2 })))

  const answer = await connection.call({ kind: 'probe' })

  expect(answer.integer('pid')).toBe(2)
  expect(asked).toContainEqual({ kind: 'end', forget: false })
  expect(asked).not.toContainEqual({ kind: 'probe' })
})

test('events reach every listener', async () => {
  const server = await serve(() => Promise.resolve(hello))
  const connection = dial()
  const process = {
    taskId: 't',
    label: '',
    pid: 7,
    state: 'exited' as const,
    exitCode: 3,
    error: '',
    exitedAtMs: 9,
  }
  const told = new Promise((resolve) => {
    connection.onProcessExit(resolve)
  })
  await connection.call({ kind: 'probe' })

  server.send({ kind: 'process-exited', process })

  expect(await told).toEqual(process)
})

test('invalid bytes end only their own connection', async () => {
  await serve(() => Promise.resolve(hello))
  const connection = dial()
  await connection.call({ kind: 'probe' })

  const closed = new Promise<boolean>((resolve) => {
    const stranger = connect(paths.keeperSocket, () => stranger.write('GET / HTTP/1.1\r\n\r\n'))
    stranger.on('close', () => resolve(true))
    stranger.on('error', () => undefined)
  })

  expect(await closed).toBe(true)
  expect((await connection.call({ kind: 'probe' })).integer('pid')).toBe(1)
})

test('a closed connection refuses waiting and new requests', async () => {
  const connection = dial()

  const waiting = connection.call({ kind: 'probe' })
  connection.close()

  await expect(waiting).rejects.toMatchObject({ code: 'unavailable' })
  await expect(connection.call({ kind: 'probe' })).rejects.toMatchObject({ code: 'unavailable' })
})
