/**
 * Tests the manager's cluster port (2377/tcp) over real TLS on loopback: which connections it
 * accepts, how it limits clients without a certificate, and when it disconnects nodes.
 */
import { once } from 'node:events'
import { connect as connectTcp } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { connect, type TLSSocket } from 'node:tls'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import type { NodeRole } from '../../proto/gen/types.ts'
import { readClaims } from './certificate.ts'
import { Listener } from './listener.ts'
import type { TransportIdentity } from './node-tls.ts'
import { newSigner } from './signer.ts'
import type { KeyAndCertificate } from './signing.ts'

const signer = newSigner()
const root: KeyAndCertificate = await signer.createRoot(Date.now())
const own = await identityOf('m1', 'manager')
const ends: (() => unknown)[] = []

/** The time after which the listener disconnects a non-member. */
const GUEST_TIMEOUT_MS = 5_000

// The listener's limits then depend on the time that a test lets pass, not on the machine's speed.
beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))

afterEach(async () => {
  vi.useRealTimers()
  for (const end of ends.splice(0)) await end()
})

async function identityOf(
  nodeId: string,
  role: NodeRole,
  lifeMs = 3_600_000,
): Promise<TransportIdentity> {
  const { keyPem, csrPem } = await signer.createRequest()
  const life = { notBeforeMs: Date.now() - 60_000, notAfterMs: Date.now() + lifeMs }
  const claims = { nodeId, role, clusterId: 'c1', ...life }
  const certificatePem = await signer.sign(csrPem, claims, root)
  return { certificatePem, keyPem, rootPem: root.certificatePem }
}

/**
 * Starts the listener. `roles` maps each node to its role. Nodes missing from the map count as
 * removed from the cluster.
 */
async function listening(
  roles: Map<string, NodeRole>,
): Promise<{ listener: Listener; port: number }> {
  const listener = new Listener({
    nodeId: 'm1',
    listen: '127.0.0.1:0',
    identity: () => own,
    readClaims,
    findRole: ({ nodeId }) => roles.get(nodeId),
    log: silentLog,
  })
  ends.push(() => listener.close())
  return { listener, port: await listener.listen() }
}

async function dial(port: number, identity?: TransportIdentity): Promise<TLSSocket> {
  const socket = connect({
    host: '127.0.0.1',
    port,
    ALPNProtocols: ['h2'],
    ca: root.certificatePem,
    ...(identity === undefined ? {} : { cert: identity.certificatePem, key: identity.keyPem }),
    checkServerIdentity: () => undefined,
  })
  socket.on('error', () => undefined)
  socket.resume()
  ends.push(() => socket.destroy())
  // Waits for the listener's HTTP/2 SETTINGS frame, which shows that the connection was accepted.
  await new Promise<void>((resolve) => {
    socket.once('data', () => resolve())
    socket.once('close', () => resolve())
  })
  return socket
}

async function until(isDone: () => boolean): Promise<void> {
  // `vi.waitUntil` would advance the fake clock.
  while (!isDone()) await delay(5)
}

test('only the connection of a removed node ends', async () => {
  const roles = new Map<string, NodeRole>([
    ['n1', 'worker'],
    ['n2', 'worker'],
  ])
  const { listener, port } = await listening(roles)
  const [removed, other] = [
    await dial(port, await identityOf('n1', 'worker')),
    await dial(port, await identityOf('n2', 'worker')),
  ]

  roles.delete('n1')
  listener.recheck()
  await until(() => removed.destroyed)

  expect(other.destroyed).toBe(false)
})

test('the connection of a demoted manager ends, and that of a worker stays', async () => {
  const roles = new Map<string, NodeRole>([
    ['n1', 'manager'],
    ['n2', 'worker'],
  ])
  const { listener, port } = await listening(roles)
  const [demoted, worker] = [
    await dial(port, await identityOf('n1', 'manager')),
    await dial(port, await identityOf('n2', 'worker')),
  ]

  roles.set('n1', 'worker')
  roles.set('n2', 'manager')
  listener.recheck()
  await until(() => demoted.destroyed)

  expect(worker.destroyed).toBe(false)
})

test('a removed node can connect, but with the limits for non-members', async () => {
  const { port } = await listening(new Map())
  const identity = await identityOf('n1', 'worker')

  const sockets = await Promise.all(Array.from({ length: 6 }, () => dial(port, identity)))
  await until(() => sockets.filter((socket) => socket.destroyed).length === 2)

  vi.advanceTimersByTime(GUEST_TIMEOUT_MS)
  await until(() => sockets.every((socket) => socket.destroyed))
})

test('a connection ends when its certificate expires', async () => {
  const { port } = await listening(new Map([['n1', 'worker']]))

  const socket = await dial(port, await identityOf('n1', 'worker', 600_000))
  const wasOpen = !socket.destroyed
  vi.advanceTimersByTime(600_000)
  await until(() => socket.destroyed)

  expect(wasOpen).toBe(true)
})

test('idle connections do not block members from connecting', async () => {
  vi.useRealTimers()
  const { port } = await listening(new Map([['n1', 'worker']]))
  const silent = Array.from({ length: 1_100 }, () => connectTcp(port, '127.0.0.1'))
  for (const socket of silent) socket.on('error', () => undefined)
  await Promise.all(silent.map((socket) => once(socket, 'connect')))

  // A TLS handshake may time out on a busy machine, so the test retries, as a real node would.
  const identity = await identityOf('n1', 'worker')
  await vi.waitFor(async () => expect((await dial(port, identity)).destroyed).toBe(false))
  for (const socket of silent) socket.destroy()
})

test('each address gets at most four non-member connections, and each one times out', async () => {
  const { port } = await listening(new Map())

  const strangers = await Promise.all(Array.from({ length: 6 }, () => dial(port)))
  await until(() => strangers.filter((socket) => socket.destroyed).length === 2)
  strangers.find((socket) => !socket.destroyed)?.destroy()
  await until(() => strangers.filter((socket) => socket.destroyed).length === 3)
  const next = await dial(port)

  expect(next.destroyed).toBe(false)
  vi.advanceTimersByTime(GUEST_TIMEOUT_MS)
  await until(() => strangers.every((socket) => socket.destroyed) && next.destroyed)
})

test('a new non-member connection evicts an old one from the same address', async () => {
  const { port } = await listening(new Map())
  const idle = await Promise.all(Array.from({ length: 4 }, () => dial(port)))

  vi.advanceTimersByTime(GUEST_TIMEOUT_MS - 1)
  const next = await dial(port)

  await until(() => idle.filter((socket) => socket.destroyed).length === 1)
  expect(next.destroyed).toBe(false)
})

test('a non-member that sends too much data is disconnected', async () => {
  const { port } = await listening(new Map())

  const socket = await dial(port)
  socket.write(new Uint8Array(200_000))
  await until(() => socket.destroyed)

  expect(socket.destroyed).toBe(true)
})
