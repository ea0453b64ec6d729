/** Tests the probes of routes with a real server as the task. A mock takes HAProxy's place. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer, type IncomingHttpHeaders } from 'node:http'
import { createServer as createHttp2Server, createSecureServer } from 'node:http2'
import { createServer as createHttpsServer } from 'node:https'
import { type AddressInfo, connect, createServer as createProxy, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { formatProbeLine, PROBE_SOCKET } from '../../../engine/router/probes.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import { parseRoute } from '../../../rules/routes/parse-route.ts'
import { makeRoot } from '../../../test/make-root.ts'
import { probeRoutes, type Served } from './probes.ts'

type Handler = (
  request: { readonly headers: IncomingHttpHeaders },
  response: { statusCode: number; end(): unknown },
) => void

const { certificatePem: cert, keyPem: key } = await makeRoot({})
const TASKS: readonly [string, Route['scheme'], (handle: Handler) => Server][] = [
  ['HTTP', 'http', (handle) => createServer(handle)],
  ['h2c', 'h2c', (handle) => createHttp2Server(handle)],
  ['HTTPS', 'https', (handle) => createHttpsServer({ cert, key }, handle)],
  ['HTTP/2 with TLS', 'https', (handle) => createSecureServer({ cert, key }, handle)],
]

/** Returns the error of one probe. */
async function probe(task: Server, route: Route): Promise<string | undefined> {
  const directory = mkdtempSync(join(tmpdir(), 'tsswarm-probes-'))
  await once(task.listen(0, '127.0.0.1'), 'listening')
  const { port } = task.address() as AddressInfo
  const address = `127.0.0.1:${port}`
  const proxy = createProxy((client) =>
    client.once('data', (first: Buffer) => {
      const upstream = connect(port, '127.0.0.1').on('error', () => client.destroy())
      upstream.write(first.subarray(formatProbeLine(address).length))
      client.on('error', () => upstream.destroy())
      client.pipe(upstream).pipe(client)
    }),
  )
  onTestFinished(() => {
    task.close()
    proxy.close()
    rmSync(directory, { recursive: true, force: true })
  })
  await once(proxy.listen(join(directory, PROBE_SOCKET)), 'listening')
  const planned = { name: 'web', serviceId: 'web', key: 'site', route, fault: undefined }
  const backends = new Map([['web', { route, servers: [{ taskId: 't', address, weight: 1 }] }]])
  const served = {
    plan: { routes: [planned] },
    servers: { backends },
    canaryIds: new Set(),
  } as unknown as Served
  const asked = { serviceId: 'web', route: 'site', path: '/', error: '', isMissing: false }
  return (await probeRoutes(directory, served, [asked]))[0]?.error
}

describe.each(TASKS)('a probe over %s', (_, scheme, newTask) => {
  const routeWith = (header: string): Route => ({
    ...parseRoute(`shop.example.com:80,request-header=${header}`, new Map()),
    scheme,
  })
  const answering = (status: (headers: IncomingHttpHeaders) => number): Server =>
    newTask(({ headers }, response) => {
      response.statusCode = status(headers)
      response.end()
    })

  test('reports a server error', async () => {
    const task = answering(() => 503)
    expect(await probe(task, routeWith('x-site:a'))).toBe('GET / got the status 503')
  })

  test('sends the headers of the route', async () => {
    const task = answering((headers) => (headers['x-site'] === 'a' ? 200 : 500))
    expect(await probe(task, routeWith('x-site:a'))).toBe('')
  })

  test('fails without an exception if Node refuses the request', async () => {
    const task = answering(() => 200)
    const route = { ...routeWith('x-site:a'), requestHeaders: new Map([[':unknown', 'a']]) }
    expect(await probe(task, route)).toBe('GET / got no answer')
  })

  test.each(['keep-alive', 'proxy-connection', 'http2-settings'])(
    'succeeds on a route that sets %s',
    async (name) => {
      const task = answering(() => 200)
      expect(await probe(task, routeWith(`${name}:a`))).toBe('')
    },
  )
})
