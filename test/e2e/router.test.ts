/**
 * Tests the router against the real HAProxy on this host's loopback interface, without a cluster.
 * `routes.test.ts` tests it in a cluster. To test another version of HAProxy, put it first on PATH.
 */
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
} from 'node:fs'
import http from 'node:http'
import http2 from 'node:http2'
import https from 'node:https'
import net from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import tls from 'node:tls'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { mergeCounts } from '../../engine/router/usage.ts'
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import type { RouteCount } from '../../proto/gen/routes.ts'
import { API_SERVICE_ID } from '../../rules/routes/route.ts'
import { route } from '../route-world.ts'
import { type Asked, echo, LoopbackRouter, newCertificate } from './loopback-router.ts'

/** The hash of the password `secret`. */
const HASH = '$5$saltsalt$0IyaXrmV7.sGNS6tirgqHLqX/G.FBvgkYA.lpPdS5sA'
const HOSTILE = `a"b'c %[src] %ci \${PATH} $HOME # \\ \\x41 \\n  if { } ; ,end`

let world: LoopbackRouter

beforeAll(async () => {
  world = await LoopbackRouter.open()
})
afterAll(() => world.close())

const statusOf = async (url: string, options?: Asked): Promise<number> =>
  (await world.ask(url, options)).status
const taskOf = async (url: string, options?: Asked): Promise<string> =>
  (await world.see(url, options)).task
const workerPid = async (): Promise<number | undefined> =>
  (await world.master.findProcesses())?.current

describe('the options of routes', () => {
  let slowHeaders: Promise<string>
  let events: http.ServerResponse | undefined

  beforeAll(async () => {
    const own = await newCertificate('pass.test')
    const keys = { cert: own.chainPem, key: own.keyPem }
    const servers: Readonly<Record<string, net.Server | undefined>> = {
      web: undefined,
      api: undefined,
      wild: undefined,
      secure: https.createServer(keys, echo('secure-1')),
      pass: https.createServer(keys, echo('pass-1')),
      tcp: net.createServer((socket) => socket.end('plain bytes')),
      socket: newUpgrader(),
      events: http.createServer((_, response) => {
        events = response.setHeader('content-type', 'text/event-stream')
        response.write('data: 1\n\n')
      }),
      grpc: http2.createServer().on('stream', (stream: http2.ServerHttp2Stream) => {
        stream.respond({ 'content-type': 'application/grpc' }, { waitForTrailers: true })
        stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }))
        stream.pipe(stream)
      }),
    }
    const tasks = Object.entries(servers).map(([id, server]) => world.startTask(`${id}-1`, server))
    const hostile = new Map([['x-text', HOSTILE]])
    const services = {
      web: [
        'shop.test',
        `shop.test/admin,user=ann:${HASH}`,
        'shop.test/office,allow=127.0.0.0/29,deny=127.0.0.3',
        'shop.test/api/docs,match=exact',
        'both.test,http=allow',
        'plain.test,http=only',
        'www.shop.test,redirect=https://shop.test,response-header=x-kept:1',
        'old.test,redirect-to=/a%20b?c,redirect-status=302',
        'headers.test,request-header=x-new:1,request-header=x-old:,response-header=server:',
        `large.test,request-header=x-large:${'x'.repeat(4_000)}`,
        'small.test,max-body=100k',
        'rate.test,rate=3/1h',
        'zip.test,compress',
        route('text.test', { requestHeaders: hostile, responseHeaders: hostile }),
        route('text.test/go', { redirect: { url: HOSTILE, keepsPath: false, status: 302 } }),
        route('text.test/break', { requestHeaders: new Map([['x', 'a\r\nx-admin: 1']]) }),
        route('text.test/user', { users: new Map([['a\n  user b', HASH]]) }),
        route('text.test', { host: 'bad.test\nshop.test/ web' }),
      ],
      api: ['shop.test/api,strip', 'shop.test/v,match=prefix,strip', 'named.wild.test/api'],
      wild: ['*.wild.test'],
      secure: ['secure.test,scheme=https'],
      pass: ['pass.test,scheme=tls'],
      tcp: ['tcp.test,scheme=tcp,deny=127.0.0.3'],
      socket: ['socket.test,max-body=1,compress'],
      events: ['events.test,compress'],
      grpc: ['grpc.test,scheme=grpc,max-body=1k'],
    }
    const good = await newCertificate('shop.test')
    const certificates = [
      { ...good, id: 'bad', hosts: ['zip.test'], keyPem: own.keyPem },
      good,
      await newCertificate('*.wild.test'),
      await newCertificate('tcp.test'),
    ]
    const settings = { thumbprint: 'THUMB', trustedProxies: ['127.0.1.0/24'], accessLog: true }
    await world.serve({ services, certificates, settings }, await Promise.all(tasks))
    slowHeaders = world.sendRaw('GET / HTTP/1.1\r\nhost: both.test\r\n')
  })
  afterAll(() => world.stopTasks())

  test.each([
    ['shop.test/', 'web-1', '/'],
    ['SHOP.test.:8443/apis', 'web-1', '/apis'],
    ['shop.test/api', 'api-1', '/'],
    ['shop.test/api/users?a=/b', 'api-1', '/users?a=/b'],
    ['shop.test/api/docs', 'web-1', '/api/docs'],
    ['shop.test/api/docs/', 'api-1', '/docs/'],
    ['shop.test/v2/x', 'api-1', '/2/x'],
    ['shop.test/api/a%2Fb//c;d=%C3%A9', 'api-1', '/a%2Fb//c;d=%C3%A9'],
    ['shop.test/API/.well-known', 'web-1', '/API/.well-known'],
    ['a.wild.test/api', 'wild-1', '/api'],
    ['named.wild.test/api', 'api-1', '/api'],
    ['named.wild.test/other', 'wild-1', '/other'],
    ['secure.test/', 'secure-1', '/'],
  ])('%s reaches %s as %s', async (place, task, url) => {
    expect(await world.see(`https://${place}`, { servername: 'shop.test' })).toMatchObject({
      task,
      url,
    })
  })

  test.each([
    ['https://unknown.test/', 404],
    ['http://unknown.test/', 404],
    ['https://wild.test/', 404],
    ['https://a.b.wild.test/', 404],
    ['https://plain.test/', 404],
    ['http://plain.test/', 200],
    ['http://both.test/', 200],
    ['https://shop.test/admin/x', 401],
    ['https://text.test/break', 503],
    ['https://text.test/user', 503],
  ])('%s answers %d', async (url, status) => {
    expect(await statusOf(url)).toBe(status)
  })

  test.each([
    ...['/x/../admin', '/x/%2e%2E/admin', '/x/..%2fadmin', '/x/%252e%252e/admin', '/./admin'],
    ...['//admin', '/%2fadmin', '/admin%2fx', '/%61dmin', '/\\admin', '/admin\\x', '/%5Cadmin'],
    ...['/admin;x', '/;x/admin', '/x/..;/admin', '/;a%2fb/admin', '/admin%3bx', '/admin%00'],
    ...['/ADMIN', '/%41dmin/x', '/admin#x', '/%zz/', '//office', '/api/../admin', '/v../admin'],
    ...['//api', '/%61pi/x'],
  ])('the ambiguous path %s is refused', async (path) => {
    expect(await statusOf(`https://shop.test${path}`)).toBe(400)
  })

  test('a host with a path in it reaches no route', async () => {
    const headers = { host: 'shop.test/api' }
    expect(await statusOf('https://shop.test/admin', { headers })).toBeOneOf([400, 404])
  })

  test('redirects keep the path and the query, and name a custom HTTPS port', async () => {
    expect(await world.ask('http://shop.test:81/admin?a=1')).toMatchObject({
      status: 308,
      headers: { location: `https://shop.test:${world.httpsPort}/admin?a=1` },
    })
    expect(await world.ask('https://www.shop.test/a?b')).toMatchObject({
      status: 308,
      headers: { location: 'https://shop.test/a?b', 'x-kept': '1' },
    })
    expect(await world.ask('https://old.test/x')).toMatchObject({
      status: 302,
      headers: { location: '/a%20b?c' },
    })
  })

  test('a challenge is answered on both ports, unless the host needs no certificate', async () => {
    const path = '/.well-known/acme-challenge/to-ken_1'
    for (const host of ['shop.test', 'www.shop.test', 'tcp.test', 'new.test'])
      expect((await world.ask(`http://${host}${path}`)).body).toBe('to-ken_1.THUMB')
    expect(await taskOf(`http://plain.test${path}`)).toBe('web-1')
    expect((await world.ask(`https://shop.test${path}`)).body).toBe('to-ken_1.THUMB')
    expect(await statusOf(`http://shop.test${path}<b>`)).toBe(308)
  })

  test('a password and an address list keep others out', async () => {
    expect(await statusOf('https://shop.test/admin', { auth: 'ann:secret' })).toBe(200)
    expect(await statusOf('https://shop.test/admin', { auth: 'ann:wrong' })).toBe(401)
    const from = (localAddress: string, headers = {}): Promise<number> =>
      statusOf('https://shop.test/office', { localAddress, headers })
    expect(await from('127.0.0.2')).toBe(200)
    expect(await from('127.0.0.3')).toBe(403)
    expect(await from('127.0.0.9', { 'x-forwarded-for': '127.0.0.2' })).toBe(403)
    expect(await from('127.0.1.1', { 'x-forwarded-for': '127.0.0.2' })).toBe(200)
  })

  test('a client cannot forge its address, scheme, host or prefix', async () => {
    const names = ['for', 'proto', 'host', 'prefix', 'port'].map((name) => `x-forwarded-${name}`)
    const forged = [...names, 'x-real-ip', 'x_forwarded_for', 'forwarded']
    const headers = Object.fromEntries(forged.map((name) => [name, '10.0.0.1']))

    expect((await world.see('http://both.test/', { headers })).headers).toEqual({
      host: 'both.test',
      'x-forwarded-for': '127.0.0.1',
      'x-real-ip': '127.0.0.1',
      'x-forwarded-proto': 'http',
      'x-forwarded-host': 'both.test',
      'x-forwarded-port': '80',
    })
    expect((await world.see('https://shop.test/api', { host: '::1' })).headers).toMatchObject({
      'x-forwarded-for': '::1',
      'x-forwarded-proto': 'https',
      'x-forwarded-prefix': '/api',
    })
  })

  test('trusted proxies name the client of each request on a connection', async () => {
    const agent = new http.Agent({ keepAlive: true, localAddress: '127.0.1.1' })
    onTestFinished(() => agent.destroy())
    for (const [chain, client] of [
      ['10.0.0.1, 192.0.2.7', '192.0.2.7'],
      ['10.0.0.1, 2001:db8::1, 127.0.1.2', '2001:db8::1'],
      ['10.0.0.1, nonsense', '127.0.1.1'],
    ]) {
      const headers = { 'x-forwarded-for': chain, 'x-forwarded-proto': 'https' }
      const seen = await world.see('http://shop.test/', { agent, headers })
      expect(seen.headers).toMatchObject({ 'x-forwarded-for': client, 'x-real-ip': client })
    }
  })

  test('headers are set and removed, and their values stay text', async () => {
    const answer = await world.ask('https://headers.test/', { headers: { 'x-old': '1' } })
    expect(answer.headers).not.toHaveProperty('server')
    expect(answer.body).toContain('"x-new":"1"')
    expect(answer.body).not.toContain('x-old')
    const hostile = await world.ask('https://text.test/')
    expect(hostile.headers['x-text']).toBe(HOSTILE)
    expect(JSON.parse(hostile.body).headers['x-text']).toBe(HOSTILE)
    expect((await world.ask('https://text.test/go')).headers.location).toBe(HOSTILE)
  })

  test('a large header is added to a request that fills the buffer', async () => {
    const seen = await world.see('https://large.test/', {
      method: 'POST',
      body: 'x'.repeat(200_000),
    })
    expect(seen.headers['x-large']).toHaveLength(4_000)
  })

  test('a body over the limit is refused, with or without a length', async () => {
    const post = (body: string | readonly string[]): Asked => ({ method: 'POST', body })
    const full = Array.from({ length: 100 }, () => 'x'.repeat(1024))
    for (const body of [full, full.join('')])
      expect((await world.see('https://small.test/', post(body))).bytes).toBe(102_400)
    expect(await statusOf('https://small.test/', post([...full, 'x']))).toBe(413)
    expect(await statusOf('https://small.test/', { headers: { 'content-length': 102_401 } })).toBe(
      413,
    )
  })

  test('each client has its own rate', async () => {
    const statuses: number[] = []
    for (const last of [2, 2, 2, 2, 4])
      statuses.push(await statusOf('https://rate.test/', { localAddress: `127.0.0.${last}` }))
    expect(statuses).toEqual([200, 200, 200, 429, 200])
  })

  test('text is compressed, and server-sent events arrive one by one', async () => {
    const headers = { 'accept-encoding': 'gzip' }
    const zipped = await world.ask('https://zip.test/', { headers })
    expect(zipped.headers['content-encoding']).toBe('gzip')
    const request = https.get({
      ...tlsTo('events.test'),
      headers: { ...headers, host: 'events.test' },
    })
    const [response] = await once(request, 'response')
    expect(String(await once(response, 'data'))).toBe('data: 1\n\n')
    events?.end('data: 2\n\n')
    expect(await text(response)).toBe('data: 2\n\n')
  })

  test('gRPC streams in both directions over HTTP/2, and gets its trailers', async () => {
    const session = http2.connect('https://grpc.test', {
      createConnection: () => tls.connect({ ...tlsTo('grpc.test'), ALPNProtocols: ['h2'] }),
    })
    onTestFinished(() => session.destroy())
    const call = session.request({ ':method': 'POST', te: 'trailers' })
    call.write('ping')
    expect(String(await once(call, 'data'))).toBe('ping')
    expect((await once(call.end(), 'trailers'))[0]).toMatchObject({ 'grpc-status': '0' })
    const large = session.request({ ':method': 'POST' }).end('x'.repeat(2_000))
    expect(
      (
        await once(
          large.on('error', () => undefined),
          'response',
        )
      )[0],
    ).toMatchObject({ ':status': 413 })
    const other = session.request({ ':authority': 'pass.test' })
    expect((await once(other, 'response'))[0]).toMatchObject({ ':status': 421 })
  })

  test('a body limit does not apply to a WebSocket', async () => {
    const socket = await upgrade('socket.test')
    expect(await exchange(socket, 'longer than the limit')).toBe('longer than the limit')
  })

  test('TCP is routed by its name, with or without the end of TLS', async () => {
    expect(await text(tls.connect(tlsTo('tcp.test')))).toBe('plain bytes')
    const refused = tls.connect({ ...tlsTo('tcp.test'), socket: connectFrom('127.0.0.3') })
    expect(await text(refused).catch(() => '')).toBe('')
    expect(await certificateOf('pass.test')).toMatchObject({ subject: { CN: 'pass.test' } })
    expect((await world.see('https://pass.test/')).headers).not.toHaveProperty('x-real-ip')
  })

  test('a bad route or certificate is reported, and the others are served', async () => {
    expect(world.router.error).toMatch(/^route "text.test\/break" .* header .*\(and 3 more\)$/)
    expect(await certificateOf('shop.test')).toMatchObject({ subject: { CN: 'shop.test' } })
    expect(await certificateOf('a.wild.test')).toMatchObject({ subject: { CN: '*.wild.test' } })
    expect(await certificateOf('zip.test')).toMatchObject({
      subjectaltname: 'DNS:fallback.invalid',
    })
  })

  test('the access log has a line of JSON for each request, without its query', async () => {
    await world.see('https://shop.test/logged"x?token=secret')
    const read = (): readonly unknown[] =>
      readFileSync(world.paths.accessLog, 'utf8')
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line))
    const line = { client: '127.0.0.1', host: 'shop.test', path: '/logged"x', task: 'web-1' }
    await expect.poll(read).toContainEqual(expect.objectContaining({ ...line, status: 200 }))
  })

  test('the workers have no privileges, and only root can read the keys', async () => {
    expect(readFileSync(`/proc/${await workerPid()}/status`, 'utf8')).toMatch(/^Uid:(\t65534){4}$/m)
    const directory = world.paths.routerDirectory
    const keys = readdirSync(directory).filter((name) => name.endsWith('.pem'))
    expect(keys.map((name) => statSync(join(directory, name)).mode & 0o777)).toEqual(
      Array(4).fill(0o600),
    )
  })

  test('oversized and slow headers are cut off', async () => {
    const big = `GET / HTTP/1.1\r\nhost: both.test\r\nx: ${'x'.repeat(20_000)}\r\n\r\n`
    expect(await world.sendRaw(big)).toMatch(/^HTTP\/1.1 4(00|31)/)
    expect(await slowHeaders).toMatch(/^HTTP\/1.1 408/)
  })
})

describe('changes', () => {
  const services = {
    web: ['shop.test', 'shop.test/cart,sticky'],
    socket: ['socket.test'],
  }
  const start = (...ids: readonly string[]): Promise<Endpoint[]> =>
    Promise.all(ids.map((id) => world.startTask(id)))
  const asCanary = (task: Endpoint): Endpoint => ({ ...task, serving: false, canary: true })

  afterEach(() => world.stopTasks())

  test('no request fails while tasks are replaced and routes are added', async () => {
    const upgrader = await world.startTask('socket-1', newUpgrader())
    let tasks = await start('web-a0')
    await world.serve({ services }, [upgrader, ...tasks])
    const socket = await upgrade('socket.test')
    const load = startLoad()
    for (let round = 1; round <= 6; round++) {
      const more = { ...services, more: [`more${Math.floor(round / 3)}.test`] }
      tasks = await start(`web-a${round}`)
      await world.serve({ services: more }, [upgrader, ...tasks])
      await load.untilAnswered(`web-a${round}`)
      world.stopTask(`web-a${round - 1}`)
    }
    expect(await load.stop()).toEqual([])
    expect(await exchange(socket, 'still open')).toBe('still open')
  })

  test('a connection to an old worker gets the new routes and tasks', async () => {
    await world.serve({ services }, await start('web-b1'))
    const agent = new https.Agent({ keepAlive: true, localAddress: '127.0.0.5' })
    onTestFinished(() => agent.destroy())
    await world.see('https://shop.test/', { agent })
    await world.serve(
      { services: { web: ['shop.test,response-header=x-new:1'] } },
      await start('web-b2'),
    )
    const answer = await world.ask('https://shop.test/', { agent })
    expect(answer.headers).toMatchObject({ 'x-new': '1', connection: 'close' })
    expect(JSON.parse(answer.body)).toMatchObject({
      task: 'web-b2',
      headers: { 'x-forwarded-for': '127.0.0.5', 'x-forwarded-proto': 'https' },
    })
  })

  test('a request waits while its route has no task, also through a reload', async () => {
    await world.serve({ services }, [])
    const held = world.see('https://shop.test/', { method: 'POST', body: 'x'.repeat(200_000) })
    const pid = (await workerPid()) ?? 0
    await expect
      .poll(async () => String(await world.master.tell(pid, ['show sess'])))
      .toMatch(/fe=web /)
    await world.serve({ services: { web: ['shop.test'] } }, [])
    await world.setTasks(await start('web-c1'))
    expect(await held).toMatchObject({ task: 'web-c1', bytes: 200_000 })
  })

  test('failed connections are retried, lost responses only if idempotent, and each counts once', async () => {
    const failing = http.createServer((request, response) => {
      if (request.url === '/500') response.writeHead(500).end()
      else if (request.url === '/cut')
        response.writeHead(200).write('a', () => request.socket.end())
      else request.socket.end()
    })
    const [good, closed] = await start('web-d1', 'web-d2')
    const bad = await world.startTask('web-d3', failing)
    world.stopTask('web-d2')
    await world.serve(
      { services },
      [good, closed].flatMap((each) => each ?? []),
    )
    const usage = await followUsage()
    for (let at = 0; at < 4; at++)
      expect(await taskOf('https://shop.test/', { method: 'POST' })).toBe('web-d1')
    await world.setTasks([good, bad].flatMap((each) => each ?? []))
    for (let at = 0; at < 4; at++) expect(await taskOf('https://shop.test/')).toBe('web-d1')
    await world.serve({ services: { ...services, more: ['more.test'] } }, [bad])
    expect(await statusOf('https://shop.test/', { method: 'POST' })).toBe(502)
    expect(await statusOf('https://shop.test/500')).toBe(500)
    await expect(world.ask('https://shop.test/cut')).rejects.toThrow()
    expect(await statusOf('http://shop.test/')).toBe(308)

    const count = { serviceId: 'web', route: 'shop.test' }
    await expect.poll(usage).toMatchObject([
      { ...count, taskId: '', requests: 1, errors: 0 },
      { ...count, taskId: 'web-d1', requests: 8, errors: 0 },
      { ...count, taskId: 'web-d3', requests: 3, errors: 2 },
    ])
  })

  test('canary weights and certificates change without a reload', async () => {
    const [canary, ...stable] = await start('web-new', 'web-e1', 'web-e2', 'web-e3')
    const tasks = [...stable, ...(canary ? [asCanary(canary)] : [])]
    await world.serve({ services, certificates: [await newCertificate('shop.test')] }, stable)
    const [pid, before] = [await workerPid(), await certificateOf('shop.test')]
    const agent = new https.Agent({ keepAlive: true })
    onTestFinished(() => agent.destroy())
    const share = async (): Promise<number> => {
      let count = 0
      for (let at = 0; at < 200; at++)
        count += Number((await taskOf('https://shop.test/', { agent })) === 'web-new')
      return count / 2
    }
    const certificates = [await newCertificate('shop.test')]
    await world.setRoutes({ services, certificates }, tasks)
    expect(await share()).toBe(0)
    const headers = { 'tsswarm-canary': '1' }
    expect(await taskOf('https://shop.test/', { headers })).toBe('web-new')
    expect((await world.ask('https://shop.test/cart', { headers })).headers).not.toHaveProperty(
      'set-cookie',
    )
    await world.setRoutes({ services, certificates, canaryPercent: 10 }, tasks)
    expect(Math.abs((await share()) - 10)).toBeLessThan(3)
    const after = await certificateOf('shop.test')
    expect(after.subject).toEqual(before.subject)
    expect(after.serialNumber).not.toBe(before.serialNumber)
    expect(await workerPid()).toBe(pid)
  })

  test('a cookie keeps its task, also on a router that has not issued it', async () => {
    await world.serve({ services }, [])
    const tasks = await start('web-f1', 'web-f2', 'web-f3')
    await world.setTasks(tasks)
    const first = await world.ask('https://shop.test/cart')
    const [cookie = ''] = first.headers['set-cookie'] ?? []
    expect(cookie).toMatch(/^tsswarm-task=\w+;.* HttpOnly; Secure; Path=\/cart$/)
    await world.router.set(undefined)
    await world.serve({ services }, tasks)
    const headers = { cookie: cookie.replace(/;.*/, '') }
    for (let at = 0; at < 3; at++)
      expect(await taskOf('https://shop.test/cart', { headers })).toBe(JSON.parse(first.body).task)
  })

  test('only trusted proxies may use the PROXY protocol', async () => {
    const settings = { trustedProxies: ['127.0.1.0/24'], proxyProtocol: true }
    await world.serve({ services: { web: ['a.test,http=only'] }, settings }, await start('web-g1'))
    const line = 'PROXY TCP4 192.0.2.7 192.0.2.1 1 80\r\n'
    const request =
      'GET / HTTP/1.1\r\nhost: a.test\r\nx-forwarded-for: 10.0.0.1\r\nconnection: close\r\n\r\n'
    expect(await world.sendRaw(line + request, '127.0.1.1')).toContain('for":"192.0.2.7"')
    expect(await world.sendRaw(line + request)).toMatch(/^HTTP\/1.1 400/)
    expect(await world.sendRaw(request)).toContain('for":"127.0.0.1"')
  })

  test('one address has at most 512 connections to the API', async () => {
    const reached: net.Socket[] = []
    const clients: net.Socket[] = []
    onTestFinished(() => {
      for (const socket of [...clients, ...reached]) socket.destroy()
    })
    world.onApiClient = (socket) => reached.push(socket.on('error', () => undefined))
    await world.serve({ services: { [API_SERVICE_ID]: ['api.test,scheme=tls,rate=1000/10s'] } }, [])
    const open = (localAddress: string): net.Socket => {
      const socket = net.connect({ host: '127.0.0.1', port: world.httpsPort, localAddress })
      clients.push(tls.connect({ socket, servername: 'api.test' }).on('error', () => undefined))
      return socket
    }

    for (let count = 0; count < 512; count++) open('127.0.0.1')
    await expect.poll(() => reached.length, { timeout: 30_000 }).toBe(512)
    const refused = open('127.0.0.1')
    await new Promise((resolve) => refused.once('close', resolve))
    open('127.0.0.2')

    await expect.poll(() => String(reached[512]?.read())).toMatch(/^PROXY TCP4 127\.0\.0\.2 /)
  })

  test('HAProxy outlives the daemon and the keeper, and returns after a crash', async () => {
    await world.serve({ services }, await start('web-h1'))
    const [pid = 0, keeperPid] = [await workerPid(), await world.keeper.pid()]
    process.kill(keeperPid, 'SIGKILL')
    await expect.poll(() => world.keeper.pid()).not.toBe(keeperPid)
    await world.restartDaemon()
    await world.setTasks(await start('web-h2'))
    expect(await workerPid()).toBe(pid)
    process.kill(pid, 'SIGKILL')
    await expect.poll(workerPid).not.toBeOneOf([pid, undefined])
    expect(await taskOf('https://shop.test/')).toBe('web-h2')
  })

  test('an upgraded HAProxy takes over without a failed request', async () => {
    const folder = mkdtempSync('/var/tmp/tsswarm-e2e-')
    const program = join(folder, 'haproxy')
    const install = (): Buffer =>
      execFileSync('sh', ['-c', `install "$(PATH=${path} command -v haproxy)" ${program}`])
    const path = process.env['PATH']
    install()
    vi.stubEnv('PATH', `${folder}:${path}`)
    const shared = world
    world = await LoopbackRouter.open()
    onTestFinished(async () => {
      await world.close()
      world = shared
      vi.unstubAllEnvs()
      rmSync(folder, { recursive: true })
    })
    await world.serve({ services }, await start('web-k1'))
    const load = startLoad()
    const findProgram = async (): Promise<string> => readlinkSync(`/proc/${await workerPid()}/exe`)

    install()
    expect(await findProgram()).toBe(`${program} (deleted)`)
    world.router.repair()

    await expect.poll(findProgram).toBe(program)
    await load.untilAnswered('web-k1')
    expect(await load.stop()).toEqual([])
  })

  test('the ports are open only with routes, and a conflict names the program', async () => {
    await world.router.set(undefined)
    expect(existsSync(world.paths.routerDirectory)).toBe(false)
    const other = net.createServer().listen(world.httpsPort)
    await once(other, 'listening')
    await world.setRoutes({ services }, await start('web-i1'))
    expect(world.router.error).toMatch(
      new RegExp(`^port ${world.httpsPort} .* .pid ${process.pid}. uses it`),
    )
    other.close()
    world.router.repair()
    await expect.poll(() => world.router.error).toBe('')
    expect(await taskOf('https://shop.test/')).toBe('web-i1')
  })

  test('a missing HAProxy is reported, and routes work once it is installed', async () => {
    await world.router.set(undefined)
    const run = world.keeper.run.bind(world.keeper)
    const missing = vi.spyOn(world.keeper, 'run').mockImplementation(() => run(['no-haproxy']))
    await world.setRoutes({ services }, await start('web-j1'))
    expect(world.router.error).toBe('HAProxy is not installed: install the package haproxy')
    missing.mockRestore()
    world.router.repair()
    await expect.poll(() => world.router.error).toBe('')
    expect(await taskOf('https://shop.test/')).toBe('web-j1')
  })
})

function tlsTo(servername: string): tls.ConnectionOptions & { readonly port: number } {
  return { host: '127.0.0.1', port: world.httpsPort, servername, rejectUnauthorized: false }
}

function connectFrom(localAddress: string): net.Socket {
  return net.connect({ host: '127.0.0.1', port: world.httpsPort, localAddress })
}

async function certificateOf(host: string): Promise<tls.PeerCertificate> {
  const socket = tls.connect(tlsTo(host))
  await once(socket, 'secureConnect')
  const certificate = socket.getPeerCertificate()
  socket.destroy()
  return certificate
}

/** Returns a server that accepts WebSockets and sends their bytes back. */
function newUpgrader(): http.Server {
  return http.createServer().on('upgrade', (request, socket) => {
    const key = `${request.headers['sec-websocket-key']}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`
    const headers = `connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-accept: ${hash('sha1', key, 'base64')}`
    socket.write(`HTTP/1.1 101 Switching Protocols\r\n${headers}\r\n\r\n`)
    socket.pipe(socket)
  })
}

async function upgrade(host: string): Promise<net.Socket> {
  const headers = {
    host,
    connection: 'upgrade',
    upgrade: 'websocket',
    'sec-websocket-key': 'A'.repeat(22).concat('=='),
  }
  const [, socket] = await once(https.get({ ...tlsTo(host), headers, agent: false }), 'upgrade')
  onTestFinished(() => socket.destroy())
  return socket
}

async function exchange(socket: net.Socket, message: string): Promise<string> {
  socket.write(message)
  return String(await once(socket, 'data'))
}

/** Sends POST requests without a pause, on kept connections and on new ones. */
function startLoad(): {
  untilAnswered(task: string): Promise<void>
  stop(): Promise<readonly string[]>
} {
  const kept = new https.Agent({ keepAlive: true })
  const failures: string[] = []
  let last: readonly string[] = ['', '', '']
  let isStopped = false
  const clients = [kept, kept, false].map(async (agent, at) => {
    while (!isStopped)
      await taskOf('https://shop.test/', { method: 'POST', body: 'x', agent }).then(
        (task) => (last = last.with(at, task)),
        (error) => failures.push(String(error)),
      )
  })
  const stop = async (): Promise<readonly string[]> => {
    isStopped = true
    await Promise.all(clients)
    kept.destroy()
    return failures
  }
  onTestFinished(async () => void (await stop()))
  return { untilAnswered: (task) => expect.poll(() => last).toEqual([task, task, task]), stop }
}

/** Returns a function that returns the sums of all reports from now on, sorted by task. */
async function followUsage(): Promise<() => readonly RouteCount[]> {
  const abort = new AbortController()
  onTestFinished(() => abort.abort())
  const counts: RouteCount[] = []
  const started = Promise.withResolvers<void>()
  void (async () => {
    for await (const usage of world.router.followUsage(abort.signal)) {
      counts.push(...usage.counts)
      started.resolve()
    }
  })()
  await started.promise
  return () => mergeCounts(counts).toSorted((a, b) => (a.taskId < b.taskId ? -1 : 1))
}
