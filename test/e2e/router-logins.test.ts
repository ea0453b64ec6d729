/**
 * These tests put a login service in front of routes (`engine/router/login.ts`). They run the real
 * HAProxy, and a server that answers as each request's header `answer` says.
 */
import http, { type IncomingHttpHeaders } from 'node:http'
import { Agent } from 'node:https'
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest'
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import type { RouteCount } from '../../proto/gen/routes.ts'
import { type RouteWorld, route } from '../route-world.ts'
import { LoopbackRouter } from './loopback-router.ts'

const PAGE = '0123456789'.repeat(1_500)
const TOKEN = 't'.repeat(3_500)
const REDIRECT = { location: 'https://id.test/?a=1,2', 'set-cookie': ['a=1; Path=/', 'b=2, 3'] }

let world: LoopbackRouter
let routes: RouteWorld
let tasks: readonly Endpoint[]
let questions: { readonly line: string; readonly headers: IncomingHttpHeaders }[]
let arrivals: number

const ANSWERS: Readonly<Record<string, (response: http.ServerResponse) => unknown>> = {
  ann: (response) =>
    response
      .writeHead(202, { 'X-User': 'ann', 'x-groups': ['a', 'b'], 'x-private': 'no' })
      .end('Accepted'),
  nobody: (response) => response.writeHead(204).end(),
  token: (response) => response.writeHead(200, { authorization: TOKEN }).end(),
  redirect: (response) => response.writeHead(302, REDIRECT).end('Found'),
  sized: (response) => response.writeHead(403, { 'content-length': PAGE.length }).end(PAGE),
  chunked: (response) => response.writeHead(401).end(PAGE),
  unframed: (response) => response.socket?.end('HTTP/1.0 401 No\r\n\r\nuntil the end'),
  hinted: (response) => {
    response.writeEarlyHints({ link: '</a.css>; rel=preload' })
    response.writeHead(401).end('after hints')
  },
  broken: (response) => response.writeHead(500).end('its own error'),
  huge: (response) => response.writeHead(403).end(PAGE.repeat(100)),
  stalled: (response) => response.writeHead(403, { 'content-length': 2e6 }).write('a'),
  garbage: (response) => response.socket?.end('200 OK\r\n\r\n'),
  close: (response) => response.socket?.destroy(),
  silent: () => undefined,
}

beforeAll(async () => {
  world = await LoopbackRouter.open()
  const login = http.createServer(({ method, url, headers }, response) => {
    questions.push({ line: `${method} ${url}`, headers })
    ANSWERS[String(headers[url === '/second' ? 'second' : 'answer'] ?? 'redirect')]?.(response)
  })
  const auth = await world.startTask('auth-1', login)
  const web = await world.startTask('web-1')
  const app = http.createServer((request, response) => {
    arrivals++
    const proxy = { host: '127.0.0.1', port: web.exposedPort, path: request.url }
    const { method, headers } = request
    request.pipe(http.request({ ...proxy, method, headers }, (reply) => reply.pipe(response)))
  })
  const canary = { ...(await world.startTask('app-2')), serving: false, canary: true }
  tasks = [auth, web, await world.startTask('app-1', app), canary]
  const option = `login=auth:${auth.exposedPort}`
  const headers = 'login-header=X-User,login-header=x-groups,login-header=Authorization'
  const first = route(`two.test,${option}/first,login-header=x-user`)
  const second = route(`two.test,${option}/second,login-header=x-groups`)
  const services = {
    app: [
      `app.test,${option}/verify?rd=https://a.test/%20,${headers}`,
      `open.test/admin,strip,${option},max-body=1k,compress`,
      'missing.test,login=missing:80',
      { ...first, logins: [...first.logins, ...second.logins] },
      route('stream.test,scheme=tcp', { logins: first.logins }),
    ],
    web: ['open.test'],
  }
  routes = { services, settings: { trustedProxies: ['127.0.0.2/32'] } }
  await world.serve(routes, tasks)
})
afterAll(() => world.close())
beforeEach(() => {
  questions = []
  arrivals = 0
})

test('a 2xx lets the request pass with the named headers, and no others', async () => {
  const { headers, url } = await world.see('https://app.test/a?b=c', { headers: { answer: 'ann' } })

  expect(url).toBe('/a?b=c')
  expect(headers).toMatchObject({ 'x-user': 'ann', 'x-groups': 'a, b' })
  expect(headers).not.toHaveProperty('x-private')
  expect(questions.map(({ line }) => line)).toEqual(['GET /verify?rd=https://a.test/%20'])
})

test('a client cannot forge a named header in any spelling', async () => {
  const forged = { 'X-USER': ['root', 'admin'], x_user: 'root', 'x.user': 'root', X_Groups: 'root' }
  const see = (answer: string) =>
    world.see('https://app.test', { headers: { ...forged, authorization: 'root', answer } })

  const [ann, nobody] = [await see('ann'), await see('nobody')]

  expect(ann.headers['x-user']).toBe('ann')
  expect(JSON.stringify([ann, nobody])).not.toMatch(/root|admin/)
  // The login service needs the client's credentials.
  expect(
    Object.entries(questions[0]?.headers ?? {}).filter(([, value]) => value === 'root'),
  ).toEqual([['authorization', 'root']])
})

test.each(['127.0.0.1', '127.0.0.2'])(
  'the login service learns the true request of a client at %s',
  async (localAddress) => {
    const names = ['x-forwarded-host', 'X-Forwarded-Uri', 'x_forwarded_uri', 'x-forwarded-method']
    const more = ['x-forwarded-user', 'x-original-url', 'x-forwarded-prefix', 'tsswarm-login']
    const forged = Object.fromEntries([...names, ...more].map((name) => [name, 'forged.test']))
    const headers = { ...forged, host: 'Open.Test.:8443', cookie: 'a=1', answer: 'nobody' }

    await world.see('https://open.test/admin/a?b', {
      method: 'POST',
      body: 'x',
      headers,
      localAddress,
    })

    expect(JSON.stringify(questions)).not.toMatch(/forged|content-length/)
    expect(questions[0]?.headers).toMatchObject({
      host: expect.stringMatching(/^auth:\d+$/),
      cookie: 'a=1',
      'x-forwarded-for': localAddress,
      'x-forwarded-host': 'open.test:8443',
      'x-forwarded-method': 'POST',
      'x-forwarded-proto': 'https',
      'x-forwarded-uri': '/admin/a?b',
    })
  },
)

test.each([
  ['redirect', 302, 'Found', REDIRECT],
  ['sized', 403, PAGE, {}],
  ['chunked', 401, PAGE, {}],
  ['unframed', 401, 'until the end', {}],
  ['hinted', 401, 'after hints', {}],
  ['huge', 403, expect.stringContaining('over 16384 bytes'), { 'content-type': 'text/plain' }],
  ['stalled', 403, expect.stringContaining('is cut off'), {}],
  ['broken', 500, 'its own error', {}],
])('the answer %s goes to the client', async (answer, status, body, headers) => {
  for (const url of ['https://app.test', 'https://open.test/admin'])
    for (const method of ['GET', 'POST']) {
      const got = await world.ask(url, { method, headers: { answer } })

      expect(got).toMatchObject({ status, body, headers })
      expect(got.headers).not.toHaveProperty('tsswarm-login')
    }
  expect(arrivals).toBe(0)
})

test.each(['garbage', 'close', 'silent'])('the answer %s means 503', async (answer) => {
  const { status, body } = await world.ask('https://app.test', { headers: { answer } })

  expect([status, body, arrivals]).toEqual([503, 'the login service does not answer\n', 0])
})

test('a login service that is missing or has no task means 503, until a task comes', async () => {
  const headers = { answer: 'ann' }
  expect((await world.ask('https://missing.test', { headers })).status).toBe(503)
  await world.setTasks(tasks.slice(1))
  expect((await world.ask('https://app.test', { headers })).status).toBe(503)
  expect(arrivals).toBe(0)

  await world.setTasks(tasks)

  expect((await world.ask('https://app.test', { headers })).status).toBe(200)
})

test('a large POST arrives once with a large header, and not at all after a refusal', async () => {
  const post = { method: 'POST', body: 'x'.repeat(8_000_000) }

  const seen = await world.see('https://app.test', { ...post, headers: { answer: 'token' } })
  const refused = await world.ask('https://app.test', post)

  expect([seen.bytes, seen.headers.authorization]).toEqual([8_000_000, TOKEN])
  expect([refused.status, arrivals, questions.length]).toEqual([302, 1, 2])
})

test('each request on a kept connection is asked for, also among many', async () => {
  const agent = new Agent({ keepAlive: true, maxSockets: 8 })
  const answers = Array.from(
    { length: 600 },
    (_, at) => ['ann', 'redirect', 'nobody'][at % 3] ?? '',
  )

  const got = await Promise.all(
    answers.map((answer) => world.ask('https://app.test', { agent, headers: { answer } })),
  )

  agent.destroy()
  expect(got.map(({ status, body }) => [status, body.includes('"x-user"')])).toEqual(
    answers.map((answer) => [answer === 'redirect' ? 302 : 200, answer === 'ann']),
  )
})

test('each of two logins must agree', async () => {
  const ask = (answer: string, second: string) =>
    world.ask('https://two.test', { headers: { answer, second } })

  expect((await ask('redirect', 'ann')).status).toBe(302)
  expect((await ask('ann', 'sized')).status).toBe(403)
  expect((await ask('ann', 'close')).status).toBe(503)
  expect(arrivals).toBe(0)
  expect(JSON.parse((await ask('ann', 'ann')).body).headers).toMatchObject({
    'x-user': 'ann',
    'x-groups': 'a, b',
  })
})

test('neither a canary, another spelling of the path, nor TCP leads around the login', async () => {
  const headers = { 'tsswarm-canary': '1' }

  expect((await world.ask('https://app.test', { headers })).status).toBe(302)
  const passed = await world.see('https://app.test', { headers: { ...headers, answer: 'ann' } })
  expect(passed.task).toBe('app-2')
  for (const path of ['/ADMIN', '/%61dmin', '//admin'])
    expect((await world.ask(`https://open.test${path}`)).status).toBe(400)
  await expect(world.ask('https://stream.test')).rejects.toThrow()
})

test("a redirect to the login is none of the route's errors", async () => {
  const abort = new AbortController()
  onTestFinished(() => abort.abort())
  const reports = world.router.followUsage(abort.signal)[Symbol.asyncIterator]()
  await reports.next()

  for (const answer of ['redirect', 'chunked', 'ann'])
    await world.ask('https://app.test', { headers: { answer } })

  const counts: RouteCount[] = []
  while (counts.reduce((sum, { requests }) => sum + requests, 0) < 3)
    counts.push(...(await reports.next()).value.counts)
  expect(counts.filter(({ route, errors }) => route !== 'app.test' || errors > 0)).toEqual([])
})

test('a probe reaches the task without a login, and other routes ask nobody', async () => {
  const probe = { serviceId: 'app', route: 'app.test', path: '/', error: '', isMissing: false }

  expect(await world.router.probe([probe])).toMatchObject([{ error: '' }])
  await world.see('https://open.test')

  expect([arrivals, questions]).toEqual([1, []])
})
