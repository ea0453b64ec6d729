/**
 * Tests that routes lose no request in a cluster. Clients send 200 HTTPS requests a second without
 * retries, half of them POST. `router.test.ts` tests the options of routes.
 */
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { Agent, get, request } from 'node:https'
import { text } from 'node:stream/consumers'
import { createSecureContext, type SecureContext } from 'node:tls'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { type Cluster, IMAGE, openCluster, placesOf } from './cluster.ts'
import { call, outputIn } from './namespaces.ts'
import { enableUfw } from './ufw.ts'

const REQUESTS_PER_SECOND = 200
/** Without this limit for each host, TLS handshakes would overload a slow machine. */
const CONNECTIONS_MAX = 30
const PATIENCE_MS = 90_000
const SOCKET_KEY = 'A'.repeat(22).concat('==')
const SOCKET_ACCEPT = hash('sha1', `${SOCKET_KEY}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`, 'base64')
/**
 * A server that keeps connections open, and answers with the client's address. It exits at once on
 * SIGTERM, so a request fails if a router has not dropped the task by then. It never answers a
 * request for the path with its node's name.
 */
const SERVER = `
process.on('SIGTERM', () => process.exit())
require('http').createServer((request, response) => {
  if (request.url === '/' + process.env.HOST) return
  request.resume().on('end', () => response.end('client ' + request.headers['x-real-ip']))
}).on('upgrade', (request, socket) => {
  socket.write('HTTP/1.1 101 OK\\r\\nconnection: upgrade\\r\\nupgrade: websocket\\r\\nsec-websocket-accept: ${SOCKET_ACCEPT}\\r\\n\\r\\n')
  socket.pipe(socket)
}).listen(80)`
const NODE = [
  ...['/usr', '/lib', '/lib64'].filter(existsSync).map((path) => `source=${path},target=${path}`),
  `source=${process.execPath},target=/node`,
].flatMap((mount) => ['--mount', `type=bind,readonly,${mount}`])
const HEALTH = [
  ...['--health-cmd', 'wget -qO- http://127.0.0.1/', '--health-interval', '1h'],
  ...['--health-start-period', '5m', '--health-start-interval', '500ms'],
]

type Failure = { readonly method: string; readonly sentMs: number; readonly reason: string }

let cluster: Cluster
/** Trusts the swarm's own CA. */
let secureContext: SecureContext

const run = (...args: readonly string[]): Promise<string> => mustTsswarm(cluster.host(1), ...args)

beforeAll(async () => {
  cluster = await openCluster(71, { hosts: 3, managers: 1 })
  const firewalled = cluster.host(2).netns
  enableUfw(firewalled)
  outputIn(firewalled, 'iptables', ...'-I INPUT -p udp --dport 4789 -j ACCEPT'.split(' '))
  const create = (name: string, ...flags: readonly string[]): Promise<string> =>
    run(
      ...['service', 'create', '--name', name, '--route', `${name}.test:80`, ...flags],
      ...['--env', 'HOST={{.Node.Hostname}}'],
      ...[...NODE, ...HEALTH, '--update-monitor', '1ms', IMAGE, '/node', '-e', SERVER],
    )
  await Promise.all([create('shop'), create('chat', '--constraint', 'node.hostname==h1')])
  secureContext = createSecureContext({ ca: await vi.waitFor(() => run('cert', 'ca')) })
  for (const name of ['shop.test', 'chat.test']) await untilAnswered(name)
})

afterAll(() => cluster?.close())

function ask(
  to: Host,
  host: string,
  { method = 'GET', path = '/', agent = new Agent({ secureContext }) } = {},
): Promise<string> {
  return new Promise((resolve, reject) => {
    const signal = AbortSignal.timeout(PATIENCE_MS)
    request({ host: to.address, headers: { host }, method, path, agent, signal }, (response) => {
      if (response.statusCode === 200) resolve(text(response))
      else reject(new Error(`status ${response.resume().statusCode}`))
    })
      .on('error', reject)
      .end(method === 'POST' ? 'an order' : undefined)
  })
}

async function untilAnswered(name: string): Promise<void> {
  for (const host of cluster.hosts) await vi.waitFor(() => ask(host, name), { interval: 200 })
}

function startLoad(hosts: readonly Host[]): {
  untilMore(count: number): Promise<void>
  stop(): Promise<readonly Failure[]>
} {
  const agent = new Agent({ secureContext, keepAlive: true, maxSockets: CONNECTIONS_MAX })
  const failures: Failure[] = []
  const sent: Promise<unknown>[] = []
  const sinceMs = performance.now()
  const timer = setInterval(() => {
    const sentMs = performance.now()
    // A timer fires late on a busy machine, so the clock decides how many requests are due.
    while (sent.length < ((sentMs - sinceMs) / 1_000) * REQUESTS_PER_SECOND) {
      const method = sent.length % 2 === 0 ? 'GET' : 'POST'
      const host = hosts[(sent.length >> 1) % hosts.length] ?? cluster.host(1)
      const fail = (error: unknown): number =>
        failures.push({ method, sentMs, reason: `${host.name}: ${error}` })
      sent.push(ask(host, 'shop.test', { method, agent }).catch(fail))
    }
  }, 20)
  onTestFinished(() => {
    clearInterval(timer)
    agent.destroy()
  })
  return {
    untilMore: (count) => expect.poll(() => sent.length).toBeGreaterThan(sent.length + count),
    stop: async () => {
      clearInterval(timer)
      await Promise.all(sent)
      return failures
    },
  }
}

test('a task sees the client’s address, and another task reaches it only through the route', async () => {
  const [shop] = await placesOf(cluster, cluster.host(1), 'shop')
  const [chat] = await placesOf(cluster, cluster.host(1), 'chat')
  const addresses = outputIn(shop?.namespace ?? '', 'ip', '-brief', 'address', 'show', 'eth0')
  const [direct = ''] = /[\d.]+(?=\/)/.exec(addresses) ?? []
  const { address } = cluster.host(1)
  const curl = ['curl', '-sk', '--noproxy', '*', '-H', 'host: shop.test', `https://${address}`]

  expect(await ask(cluster.host(2), 'shop.test')).toMatch(/^client 198\.18\.\d+\.1$/)
  expect(await call(chat?.namespace ?? '', direct, 80)).toContain('ECONNREFUSED')
  expect(outputIn(chat?.namespace ?? '', ...curl)).toMatch(/^client /)
})

test('no request fails during an update, scaling, a drain, new routes and a restart of a daemon', async () => {
  const second = cluster.host(2)
  const upgrade = { connection: 'upgrade', upgrade: 'websocket', 'sec-websocket-key': SOCKET_KEY }
  const headers = { host: 'chat.test', ...upgrade }
  const agent = new Agent({ secureContext })
  const [, socket] = await once(get({ host: second.address, headers, agent }), 'upgrade')
  onTestFinished(() => socket.destroy())
  const load = startLoad(cluster.hosts)

  await run('service', 'update', '--update-order', 'stop-first', '--force', 'shop')
  await run('service', 'scale', 'shop=10')
  await run('service', 'update', '--detach', '--route-add', 'new.test:80', 'chat')
  await run('service', 'scale', 'shop=2')
  await untilAnswered('new.test')
  const { id: firstId } = await cluster.nodeOf(cluster.host(1), cluster.host(1))
  const tasks = await cluster.untilRunning(cluster.host(1), 'shop', 2)
  const drained = tasks.find(({ nodeId }) => nodeId !== firstId)?.nodeId ?? ''
  await run('node', 'update', '--availability', 'drain', drained)
  await cluster.untilRunningElsewhere(cluster.host(1), 'shop', 2, drained)
  await cluster.end(second, 'SIGTERM')
  await load.untilMore(REQUESTS_PER_SECOND)
  await cluster.start(second)
  await run('service', 'update', '--detach', '--route-add', 'newer.test:80', 'chat')
  await untilAnswered('newer.test')
  await run('node', 'update', '--availability', 'active', drained)

  expect(await load.stop()).toEqual([])
  socket.write('still open')
  expect(String(await once(socket, 'data'))).toBe('still open')
})

test('if a node loses power, only the POST requests that were sent to it fail', async () => {
  const [first, second, third] = [cluster.host(1), cluster.host(2), cluster.host(3)]
  await run('service', 'scale', 'shop=4')
  expect((await placesOf(cluster, first, 'shop')).map(({ host }) => host)).toContain(third)
  // The router takes the tasks in turn, so some of these requests wait for a task on the third host.
  const waiting = new Set(
    Array.from({ length: 8 }, () => ask(first, 'shop.test', { path: '/h3' }).catch(String)),
  )
  for (const answer of waiting) void answer.then(() => waiting.delete(answer))
  const load = startLoad([first, second])
  await load.untilMore(REQUESTS_PER_SECOND)
  const held = [...waiting]
  const logged = [first, second].map((host) => [host, cluster.readLog(host).length] as const)

  // `cutPower` blocks this thread, and with it the requests. To the others, a lost link is the same.
  cluster.setLink(third, false)
  for (const [host, length] of logged) await cluster.untilLogged(host, 'skip nodes', length)
  const noticedMs = performance.now()
  cluster.cutPower(third)
  await load.untilMore(2 * REQUESTS_PER_SECOND)

  const failures = await load.stop()
  expect(failures.filter(({ method, sentMs }) => method === 'GET' || sentMs > noticedMs)).toEqual(
    [],
  )
  // Only the few connections that were open to the node can swallow a request.
  expect(failures.length).toBeLessThan(CONNECTIONS_MAX)
  expect(held).not.toEqual([])
  for (const answer of await Promise.all(held)) expect(answer).toMatch(/^client /)
})

test('a node closes the ports and forgets the keys when the last route is gone', async () => {
  const first = cluster.host(1)
  await run('service', 'rm', 'shop', 'chat')

  await expect
    .poll(() => existsSync(openHostPaths(first.stateDirectory).routerDirectory))
    .toBe(false)
  await expect(ask(first, 'shop.test')).rejects.toThrow('ECONNREFUSED')
})
