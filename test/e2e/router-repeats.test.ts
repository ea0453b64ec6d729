/**
 * These tests crash a task during a POST, and check that it gets the request only once
 * (`engine/router/relay.ts`). They run the real HAProxy. To test another version, put it first on PATH.
 */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import http from 'node:http'
import http2 from 'node:http2'
import https from 'node:https'
import type { Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import tls from 'node:tls'
import { promisify } from 'node:util'
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest'
import { echo, LoopbackRouter, newCertificate } from './loopback-router.ts'

const HOSTS = ['http.test', 'https.test', 'grpc.test']

let world: LoopbackRouter
/** The paths of the requests that the tasks have got, and `closed` for each that was given up. */
let events: string[] = []

type Request = http.IncomingMessage | http2.Http2ServerRequest
type Response = http.ServerResponse | http2.Http2ServerResponse

function newTask<S extends { on(event: 'connection', on: (socket: Socket) => void): unknown }>(
  create: (answer: (request: Request, response: Response) => void) => S,
): S {
  const sockets = new Map<number | undefined, Socket>()
  const server = create((request, response) => {
    const { url = '' } = request
    const socket = sockets.get(request.socket.remotePort)
    events.push(url)
    if (url === '/close') socket?.destroy()
    else if (url === '/reset') socket?.resetAndDestroy()
    else if (url === '/hang') response.on('close', () => events.push('closed'))
    else response.end()
    request.resume()
  })
  server.on('connection', (socket) => sockets.set(socket.remotePort, socket))
  return server
}

beforeAll(async () => {
  world = await LoopbackRouter.open()
  const { chainPem: cert, keyPem: key } = await newCertificate('https.test')
  const upgrader = http.createServer(echo('more-1')).on('upgrade', (_, socket) => {
    socket.write('HTTP/1.1 101 UPGRADED\r\nconnection: upgrade\r\nupgrade: tcp\r\n\r\n')
    socket.pipe(socket)
  })
  const refuser = http2.createServer().on('stream', (stream: http2.ServerHttp2Stream) => {
    stream.respond({ 'content-type': 'application/grpc', 'grpc-status': '5' }, { endStream: true })
  })
  const tasks = await Promise.all([
    world.startTask(
      'http-1',
      newTask((answer) => http.createServer(answer)),
    ),
    world.startTask(
      'https-1',
      newTask((answer) => https.createServer({ cert, key }, answer)),
    ),
    world.startTask(
      'grpc-1',
      newTask((answer) => http2.createServer(answer)),
    ),
    world.startTask('more-1', upgrader),
    world.startTask('status-1', refuser),
  ])
  const services = {
    http: ['http.test', '*.wild.test,idempotent', 'named.wild.test'],
    https: ['https.test,scheme=https'],
    grpc: ['grpc.test,scheme=grpc'],
    more: ['more.test/api,strip,rate=3/1h', 'more.test', 'plain.test,http=only'],
    status: ['status.test,scheme=grpc'],
  }
  await world.serve({ services }, tasks)
})
afterAll(() => world.close())
beforeEach(() => {
  events = []
})

function connect(host: string): http2.ClientHttp2Session {
  const session = http2.connect(`https://${host}`, {
    createConnection: () =>
      tls.connect(world.httpsPort, '127.0.0.1', {
        rejectUnauthorized: false,
        ALPNProtocols: ['h2'],
      }),
  })
  onTestFinished(() => session.destroy())
  return session
}

const CRASHES = HOSTS.flatMap((host) =>
  ['--http1.1', '--http2'].flatMap((version) =>
    ['/close', '/reset'].map((path) => ({ host, version, path })),
  ),
)

test.each(CRASHES)('curl $version posts once to $path on $host and gets 502', async (crash) => {
  const { host, version, path } = crash
  const common = ['-sk', version, '--connect-to', `::127.0.0.1:${world.httpsPort}`]
  const send = (to: string, ...more: readonly string[]): readonly string[] => [
    ...[...common, '-o', '/dev/null', '-w', '%{http_code} '],
    ...[...more, `https://${host}${to}`],
  ]

  // The first requests leave kept connections to the router and to the task.
  const { stdout } = await promisify(execFile)('curl', [
    ...[...send('/'), '--next', ...send('/'), '--next'],
    ...send(path, '-d', 'amount=5'),
  ])

  expect(stdout).toBe('200 200 502 ')
  expect(events).toEqual(['/', '/', path])
})

test.each(['--http1.1', '--http2'])(
  'an upload with curl %s reaches a task that crashes once',
  async (version) => {
    const place = ['--connect-to', `::127.0.0.1:${world.httpsPort}`, 'https://http.test/reset']
    const upload = ['--data-binary', '@-', '-H', 'expect:', '-o', '/dev/null', '-w', '%{http_code}']
    const running = promisify(execFile)('curl', ['-sk', version, ...upload, ...place])
    running.child.stdin?.end(Buffer.alloc(3_000_000))

    expect([(await running).stdout, events]).toEqual(['502', ['/reset']])
  },
)

test('only a route with the option idempotent repeats a POST', async () => {
  const post = (host: string): Promise<unknown> =>
    world.ask(`https://${host}/close`, { method: 'POST', body: 'x' })

  await post('named.wild.test')
  expect(events).toHaveLength(1)
  await post('other.wild.test')
  expect(events.length).toBeGreaterThan(2)
})

test.each(HOSTS)('the task of %s notices that a client has cancelled its POST', async (host) => {
  const call = connect(host).request({ ':method': 'POST', ':path': '/hang' }).end('x')
  await expect.poll(() => events).toEqual(['/hang'])

  call.close(http2.constants.NGHTTP2_CANCEL)

  await expect.poll(() => events).toEqual(['/hang', 'closed'])
})

test('a gRPC status without a message stays one frame', async () => {
  const call = connect('status.test').request({ ':method': 'POST', te: 'trailers' }).end('x')

  const [headers, flags] = await once(call, 'response')

  expect(headers).toMatchObject({ 'grpc-status': '5' })
  expect(flags & http2.constants.NGHTTP2_FLAG_END_STREAM).toBeTruthy()
})

test('a POST passes the rules of its route once, as the request of its client', async () => {
  const session = connect('more.test')
  const post = (headers: http2.OutgoingHttpHeaders): http2.ClientHttp2Stream =>
    session.request({ ':method': 'POST', 'x-real-ip': '10.0.0.1', ...headers }).end('body')

  for (let count = 0; count < 3; count++)
    expect(JSON.parse(await text(post({ ':path': '/api/api/x' })))).toMatchObject({
      url: expect.stringMatching(/^(https:..more.test)?\/api\/x$/),
      bytes: 4,
      headers: { 'x-real-ip': '127.0.0.1', 'x-forwarded-proto': 'https' },
    })
  const [refused] = await once(post({ ':authority': 'plain.test' }), 'response')
  expect(refused).toMatchObject({ ':status': 404 })
})

test('a POST on a kept connection can upgrade it', async () => {
  const agent = new https.Agent({ keepAlive: true, rejectUnauthorized: false })
  onTestFinished(() => agent.destroy())
  await world.see('https://more.test/', { agent })
  const headers = { host: 'more.test', connection: 'upgrade', upgrade: 'tcp' }
  const place = { host: '127.0.0.1', port: world.httpsPort, servername: 'more.test' }
  const request = https.request({ ...place, agent, method: 'POST', headers }).end()

  const [, socket] = await once(request, 'upgrade')
  onTestFinished(() => socket.destroy())
  socket.write('ping')

  expect([request.reusedSocket, String(await once(socket, 'data'))]).toEqual([true, 'ping'])
})
