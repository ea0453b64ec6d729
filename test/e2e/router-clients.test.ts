/**
 * Tests the real HAProxy with the clients that stand before real sites: CDNs, browsers with large
 * cookies and passwords, and PostgreSQL's. To test another version of HAProxy, put it first on PATH.
 */

import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import http from 'node:http'
import https from 'node:https'
import net from 'node:net'
import type { Duplex } from 'node:stream'
import tls from 'node:tls'
import { promisify } from 'node:util'
import { createGunzip } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import type { RouterCertificate, RouterSettings } from '../../proto/gen/routes.ts'
import { type Asked, echo, LoopbackRouter, newCertificate } from './loopback-router.ts'

/** The bcrypt hash of the password `secret`, with the highest cost that is allowed. */
const HASH = '$2b$10$Chl7MfXG44PL6Y69JuIS..H1br4WUyT7YQQnaRoLFUN2eI454aLou'
const PROXY = '127.0.1.1'
const ROUTES = {
  web: [
    'shop.test',
    `ann.test,user=ann:${HASH}`,
    `bob.test,user=bob:${HASH},preflight`,
    'bücher.test',
  ],
  pages: ['pages.test,compress'],
  plain: ['plain-db.test,scheme=tcp'],
  own: ['own-db.test,scheme=tls'],
}

let world: LoopbackRouter
let tasks: readonly Endpoint[]
let certificates: readonly RouterCertificate[]
let page: http.ServerResponse | undefined

function serve(settings: Partial<RouterSettings>): Promise<void> {
  const all = { trustedProxies: ['127.0.1.0/24'], ...settings }
  return world.serve({ services: ROUTES, certificates, settings: all }, tasks)
}

beforeAll(async () => {
  world = await LoopbackRouter.open()
  certificates = [await newCertificate('shop.test', 'plain-db.test')]
  const { chainPem: cert, keyPem: key } = await newCertificate('own-db.test')
  const pages = http.createServer(({ url }, response) => {
    page = response.setHeader('content-type', 'text/html')
    if (url === '/cookies')
      response.setHeader(
        'set-cookie',
        Array.from({ length: 110 }, (_, at) => `c${at}=${'x'.repeat(200)}`),
      )
    response.write(url === '/stream' ? '<p>first</p>\n' : '<p>text</p>'.repeat(2_000))
    if (url !== '/stream') response.end()
  })
  const withTls = net.createServer((socket) =>
    socket.once('data', (asked: Buffer) => {
      // Like PostgreSQL, it refuses bytes that come before its answer.
      if (asked.toString('hex') !== '0000000804d2162f') return socket.destroy()
      socket.write('S')
      return refuseLogin(new tls.TLSSocket(socket, { isServer: true, cert, key }), 'own-db.test')
    }),
  )
  tasks = await Promise.all([
    world.startTask('web-1', http.createServer({ maxHeaderSize: 65_536 }, echo('web-1'))),
    world.startTask('pages-1', pages),
    world.startTask(
      'plain-1',
      net.createServer((socket) => refuseLogin(socket, 'plain-db.test')),
    ),
    world.startTask('own-1', withTls),
  ])
  await serve({ maxHeaderBytes: 32 * 1_024 })
})
afterAll(() => world.close())

/** Answers PostgreSQL's startup message with an error that names the task and the user. */
function refuseLogin(socket: Duplex, name: string): void {
  socket.once('data', (startup: Buffer) => {
    const user = /user\0(\w+)/.exec(String(startup))?.[1]
    const message = Buffer.from(`E....SFATAL\0M${name} has met ${user}\0\0`)
    message.writeUInt32BE(message.length - 1, 1)
    socket.end(message)
  })
}

const statusOf = async (url: string, options?: Asked): Promise<number> =>
  (await world.ask(url, options)).status

test.each(['plain-db.test', 'own-db.test'])('psql reaches %s by its name', async (host) => {
  const place = `host=${host} hostaddr=127.0.0.1 port=${world.httpsPort} user=ann sslmode=require`

  await expect(promisify(execFile)('psql', [place])).rejects.toThrow(`${host} has met ann`)
})

test.each([
  ['127.0.0.1', 'has met ann'],
  ['10.0.0.1', 'SSL'],
])('a new address list with %s counts for psql before its reload', async (address, outcome) => {
  const settings = { trustedProxies: ['127.0.1.0/24'], maxHeaderBytes: 32 * 1_024 }
  const services = {
    ...ROUTES,
    plain: ROUTES.plain.map((route) => `${route},allow=${address}`),
    own: ROUTES.own.map((route) => `${route},allow=${address}`),
  }
  onTestFinished(() => serve(settings))
  // This reload puts the next one off.
  await serve({})
  await world.setRoutes({ services, certificates, settings }, tasks)

  const calls = ['plain-db.test', 'own-db.test'].map((host) => {
    const place = `host=${host} hostaddr=127.0.0.1 port=${world.httpsPort} user=ann sslmode=require`
    return expect(promisify(execFile)('psql', [place])).rejects.toThrow(outcome)
  })

  await Promise.all(calls)
})

test.each([
  [['postgresql'], 'postgresql'],
  [['mqtt'], false],
])('a TCP route answers the protocols %j with %s', async (ALPNProtocols, agreed) => {
  const options = { servername: 'plain-db.test.', ALPNProtocols, rejectUnauthorized: false }
  const socket = tls.connect(world.httpsPort, '127.0.0.1', options)
  onTestFinished(() => void socket.destroy())
  await once(socket, 'secureConnect')

  expect(socket.alpnProtocol).toBe(agreed)
  expect(socket.getPeerCertificate().subjectaltname).toContain('plain-db.test')
})

test('an international name is served under its Punycode', async () => {
  expect(await statusOf('https://xn--bcher-kva.test/')).toBe(200)
})

test('a whole page is compressed, and the pieces of a streamed one arrive at once', async () => {
  const headers = { host: 'pages.test', 'accept-encoding': 'gzip' }
  const whole = await world.ask('https://pages.test/', { headers, maxHeaderSize: 65_536 })
  expect(whole.headers['content-encoding']).toBe('gzip')

  const place = { host: '127.0.0.1', port: world.httpsPort, rejectUnauthorized: false }
  const [response] = await once(https.get({ ...place, path: '/stream', headers }), 'response')
  const isPacked = response.headers['content-encoding'] !== undefined
  let received = ''
  const pieces = isPacked ? response.pipe(createGunzip()).on('error', () => undefined) : response
  pieces.on('data', (piece: Buffer) => (received += piece))

  await expect.poll(() => received).toBe('<p>first</p>\n')
  page?.end()
})

test('a setting makes room for large cookies in both directions', async () => {
  const headers = { cookie: `a=${'x'.repeat(30_000)}` }
  for (const method of ['GET', 'POST'])
    expect(await statusOf('https://shop.test/', { method, headers })).toBe(200)

  const answer = await world.ask('https://pages.test/cookies', { maxHeaderSize: 65_536 })
  expect(answer.headers['set-cookie']).toHaveLength(110)
})

test('a load balancer learns without a reload that the node is drained, which still serves', async () => {
  const check = (): Promise<string> =>
    world.sendRaw('GET /.well-known/tsswarm/ready HTTP/1.0\r\n\r\n')
  await serve({})
  const before = await world.master.findProcesses()
  expect(await check()).toMatch(/^HTTP\/1.1 200/)

  await serve({ isLeaving: true })

  expect(await check()).toMatch(/^HTTP\/1.1 503/)
  expect(await statusOf('https://shop.test/')).toBe(200)
  await serve({})
  expect(await statusOf('https://shop.test/.well-known/tsswarm/ready')).toBe(200)
  expect((await world.master.findProcesses())?.current).toBe(before?.current)
})

describe('a password', () => {
  async function countTicks(auth: string, status: number): Promise<number> {
    const { current } = (await world.master.findProcesses()) ?? {}
    const read = (): number => Number(readFileSync(`/proc/${current}/stat`, 'utf8').split(' ')[13])
    const before = read()
    for (let count = 0; count < 10; count++)
      expect(await statusOf('https://ann.test/', { auth })).toBe(status)
    return read() - before
  }

  test('is hashed only once if it is right, and then counts for its route alone', async () => {
    expect(await statusOf('https://ann.test/', { auth: 'ann:secret' })).toBe(200)

    expect(await countTicks('ann:secret', 200)).toBeLessThan((await countTicks('ann:no', 401)) / 3)
    expect(await statusOf('https://bob.test/', { auth: 'ann:secret' })).toBe(401)
    expect(await statusOf('https://ann.test/')).toBe(401)
  })

  test('is not needed for a preflight if the route says so', async () => {
    const headers = { origin: 'https://shop.test', 'access-control-request-method': 'POST' }
    const preflight = { method: 'OPTIONS', auth: 'bob:wrong', headers }

    expect(await statusOf('https://bob.test/', preflight)).toBe(200)
    expect(await statusOf('https://ann.test/', preflight)).toBe(401)
    for (const other of [{ method: 'GET' }, { headers: {} }])
      expect(await statusOf('https://bob.test/', { ...preflight, ...other })).toBe(401)
  })
})

describe('behind a trusted proxy', () => {
  const seeVia = async (headers: http.OutgoingHttpHeaders, method = 'GET'): Promise<object> =>
    (await world.see('http://shop.test/', { localAddress: PROXY, method, headers })).headers

  test.each([
    ['x-forwarded-proto', 'https'],
    ['x-forwarded-scheme', 'https'],
    ['x-forwarded-ssl', 'on'],
    ['cloudfront-forwarded-proto', 'https'],
    ['cf-visitor', '{"scheme":"https"}'],
    ['forwarded', 'for=192.0.2.7;Proto="https"'],
  ])('%s: %s ends the redirect', async (name, value) => {
    const headers = { [name]: value }

    expect(await seeVia(headers)).toMatchObject({
      'x-forwarded-proto': 'https',
      'x-forwarded-port': '443',
    })
    expect(await statusOf('http://shop.test/', { headers })).toBe(308)
  })

  test.each(['GET', 'POST'])('a task learns the public host and port of a %s', async (method) => {
    const named = { 'x-forwarded-host': 'www.test:8443', 'x-forwarded-port': '9443' }
    const headers = { ...named, 'x-forwarded-proto': 'https', 'x-forwarded-for': '192.0.2.7' }

    expect(await seeVia(headers, method)).toMatchObject(headers)
    const direct = await world.see('https://shop.test:7443/', { method, headers, servername: '' })
    expect(direct.headers).toMatchObject({
      'x-forwarded-host': 'shop.test:7443',
      'x-forwarded-port': '7443',
    })
  })

  test('the client can be in a header of its own', async () => {
    await serve({ clientHeader: 'cf-connecting-ip' })
    const headers = { 'cf-connecting-ip': '192.0.2.7', 'x-forwarded-for': '10.0.0.1' }

    expect(await seeVia({ ...headers, 'x-forwarded-ssl': 'on' })).toMatchObject({
      'x-real-ip': '192.0.2.7',
    })
  })

  test.each([
    ['for=10.0.0.1, for=192.0.2.7;proto=https', '192.0.2.7', 'shop.test'],
    ['proto=https;For="192.0.2.7:4711";host=www.test', '192.0.2.7', 'www.test'],
    ['for="[2001:db8::1]:4711", for=127.0.1.2;proto=https', '2001:db8::1', 'shop.test'],
    ['for=10.0.0.1, for=unknown;proto=https', PROXY, 'shop.test'],
    ['for=10.0.0.1, by=192.0.2.1;proto=https', PROXY, 'shop.test'],
  ])('Forwarded: %s names %s', async (forwarded, client, host) => {
    await serve({ clientHeader: 'forwarded' })

    expect(await seeVia({ forwarded })).toMatchObject({
      'x-real-ip': client,
      'x-forwarded-host': host,
    })
  })

  test('the PROXY protocol names the port of HTTPS that a load balancer has ended', async () => {
    await serve({ proxyProtocol: true })
    const sendTo = (port: number, method: string): Promise<string> =>
      world.sendRaw(
        `PROXY TCP4 192.0.2.7 192.0.2.1 1 ${port}\r\n${method} / HTTP/1.0\r\nhost: shop.test\r\n\r\n`,
        PROXY,
      )

    for (const method of ['GET', 'POST']) {
      expect(await sendTo(443, method)).toMatch(/real-ip":"192.0.2.7".*proto":"https"/)
      expect(await sendTo(80, method)).toMatch(/^HTTP\/1.1 308/)
    }
  })
})
