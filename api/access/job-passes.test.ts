/**
 * Tests CI jobs that sign in with their identity, from the command to the API, under the API's host.
 * A small relay stands in for the router.
 */
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer as createHttpServer, type RequestListener, type Server } from 'node:http'
import { type AddressInfo, createServer, type Server as NetServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { Client } from '../../cli/client.ts'
import { Connector } from '../../cli/client-connector.ts'
import { findTarget } from '../../cli/client-endpoint.ts'
import { collectHostFlags } from '../../cli/host-options.ts'
import { readAllText } from '../../cli/read-all.ts'
import { HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import type { JsonObject } from '../../lib/json/json.ts'
import { lazyApiSigner } from '../../node/io/lazy-signer.ts'
import { member } from '../../test/api-client.ts'
import { type CliOptions, type CliResult, runCli } from '../../test/cli-world.ts'
import { GitHubIssuer, newJobVariables, PUSH_TO_MAIN } from '../../test/oidc/github.ts'
import { TokenWorld } from '../../test/token-world.ts'
import { GUESTS_PER_ADDRESS_MAX } from '../server/guests.ts'

vi.mock('../../lib/io/trusted-authorities.ts', () => ({
  listTrustedAuthorities: () => [CA.certificatePem],
}))

const CA = await lazyApiSigner.createCa(Date.now())
const SERVER = await lazyApiSigner.issue(
  {
    usage: 'server',
    commonName: 'api',
    hosts: ['api.test', '127.0.0.1'],
    nowMs: Date.now(),
    notAfterMs: undefined,
  },
  CA,
)
const VISITOR = '192.0.2.7'
const GITLAB_JOB = {
  project_path: 'acme/shop',
  project_id: '7',
  ref: 'main',
  ref_type: 'branch',
  pipeline_source: 'push',
  pipeline_id: '55',
}

let world: TokenWorld
let issuer: GitHubIssuer
let runner: Server
let router: NetServer
let folder: string
let host: string

const portOf = (server: NetServer): number => (server.address() as AddressInfo).port
const admin = (line: string): Promise<CliResult> =>
  runCli(`unix://${folder}/api.sock`, line.split(' '))
const trust = (line: string): Promise<CliResult> =>
  admin(`token ${line} --trust-issuer ${issuer.url} --trust-audience ${host}`)
const identityOf = (claims: JsonObject = {}, alg?: string): string =>
  issuer.issue({ ...PUSH_TO_MAIN, aud: host, ...claims }, alg)
const askForPass = (body: object) => world.admin('POST /tsswarm/v1/passes', body)
const getPass = async (body: object): Promise<string> =>
  String(member(await world.succeed('POST /tsswarm/v1/passes', body), 'Pass'))
const statusOf = async (bearer: string): Promise<number> =>
  (await world.as(bearer)('GET /tsswarm/v1/whoami')).status
const onGitHub = (claims: JsonObject = {}): Record<string, string> =>
  newJobVariables(`http://127.0.0.1:${portOf(runner)}`, { ...PUSH_TO_MAIN, ...claims })
const onGitLab = (claims: JsonObject = {}): Record<string, string> => ({
  TSSWARM_ID_TOKEN: issuer.issue({ ...GITLAB_JOB, aud: host, ...claims }),
})

function deploy(
  service: string,
  flags: readonly string[],
  options: CliOptions,
): Promise<CliResult> {
  const file = join(folder, 'compose.yaml')
  writeFileSync(file, `services: { web: { image: "web:1", ${service} } }`)
  return runCli(host, ['stack', 'deploy', '--file', file, ...flags, 'shop'], options)
}

beforeEach(async () => {
  world = new TokenWorld()
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-passes-'))
  await world.api.listen({ kind: 'unix', path: join(folder, 'api.sock') })
  issuer = new GitHubIssuer({ cert: SERVER.certificatePem, key: SERVER.keyPem })
  await issuer.listen('127.0.0.1')
  runner = createHttpServer(issuer.answer).listen(0, '127.0.0.1')
  router = createServer((socket) =>
    socket.once('readable', () => {
      socket.unshift(`PROXY TCP4 ${VISITOR} 192.0.2.1 5000 443\r\n`)
      world.api.servePublic(socket)
    }),
  )
  await once(router.listen(0, '127.0.0.1'), 'listening')
  host = `https://127.0.0.1:${portOf(router)}`
  const certificate = { Certificate: SERVER.certificatePem, Key: SERVER.keyPem }
  await world.succeed('POST /tsswarm/v1/certificates', certificate)
  await admin('route update --api-host api.test')
  await trust('create main --role deploy --stack shop --trust-github 42 --trust-branch main')
  await trust('create lab --role deploy --stack shop --trust-gitlab 7 --trust-branch main')
})

afterEach(async () => {
  vi.useRealTimers()
  issuer.close()
  runner.close().closeAllConnections()
  router.close()
  await world.api.close()
  rmSync(folder, { recursive: true })
})

test.each([
  ['GitHub', onGitHub, 'main', 'acme/shop run 1701 on refs/heads/main'],
  ['GitLab', onGitLab, 'lab', 'acme/shop run 55 on main'],
])(
  'a job on %s deploys without a secret, and the audit log names it',
  async (_, variables, User, Job) => {
    const env = { ...variables(), ...(User === 'lab' && { DOCKER_CERT_PATH: '/none' }) }

    expect(await deploy('', ['--detach'], { env })).toMatchObject({ code: 0 })

    expect(world.audited.at(-1)).toMatchObject({
      User,
      Job,
      From: VISITOR,
      Object: 'shop',
      Result: 'ok',
    })
    expect((await runCli(host, ['token', 'ls'], { env })).err).toContain('needs the role admin')
  },
)

test('the host needs a token, and ends with its setting', async () => {
  const env = { TSSWARM_TOKEN: await world.createToken({ Role: 'view' }) }

  expect((await runCli(host, ['service', 'ls'])).err).toContain('this request needs a token')
  expect(await runCli(host, ['service', 'ls'], { env })).toMatchObject({ code: 0 })
  expect((await runCli(host.replace('https', 'tcp'), ['service', 'ls'], { env })).err).toContain(
    'token was not sent',
  )
  expect(
    (await runCli(host.replace('127.0.0.1', 'localhost'), ['service', 'ls'], { env })).err,
  ).toContain('is not trusted')
  await admin('route update --api-host=')
  expect((await runCli(host, ['service', 'ls'], { env })).err).toContain(
    'closed the connection at once',
  )
})

test.each<[string, () => string, string]>([
  ['another repository', () => identityOf({ repository_id: '43' }), 'repository_id=43'],
  ['another branch', () => identityOf({ ref: 'refs/heads/main2' }), 'ref=refs/heads/main2'],
  ['another audience', () => identityOf({ aud: 'https://other.test' }), 'aud=https://other.test'],
  [
    "a stranger's pull request",
    () => identityOf({ event_name: 'pull_request_target' }),
    'no token trusts',
  ],
  [
    'a tag with the name of the branch',
    () => issuer.issue({ ...GITLAB_JOB, aud: host, ref_type: 'tag' }),
    'no token trusts',
  ],
  ['an expired identity', () => identityOf({ exp: Math.floor(Date.now() / 1_000) }), 'has expired'],
  ['an identity that never expires', () => identityOf({ exp: undefined }), '"exp"'],
  ['an unsigned identity', () => identityOf({}, 'none'), 'not signed'],
  ['an identity for a shared key', () => identityOf({}, 'HS256'), 'not signed'],
  [
    'a wrong signature',
    () => identityOf().replace(/[^.]+$/, identityOf().split('.')[2] ?? ''),
    'signature',
  ],
  ['other text', () => 'text', 'not valid'],
  ['a huge identity', () => identityOf({ pad: 'x'.repeat(13_000) }), 'too long'],
])('%s gets status 401', async (_, newIdentity, reason) => {
  const { status, body } = await askForPass({ Identity: newIdentity() })

  expect([status, member(body, 'message')]).toEqual([401, expect.stringContaining(reason)])
  expect(world.audited.at(-1)).toMatchObject({
    Result: 'denied',
    Action: 'POST /tsswarm/v1/passes',
  })
})

test('a job with a long identity signs in', async () => {
  const result = await runCli(host, ['token', 'whoami'], {
    env: onGitLab({ groups_direct: ['group'.repeat(2_000)] }),
  })

  expect(result).toMatchObject({ code: 0, out: expect.stringContaining('lab') })
})

test('a rule with a ref of its own still refuses the events that strangers can cause', async () => {
  await trust('create tags --role deploy --trust-github 74 --trust-claim ref=refs/heads/*')
  const statusFor = async (event_name: string): Promise<number> =>
    (await askForPass({ Identity: identityOf({ repository_id: '74', event_name }), Name: 'tags' }))
      .status

  expect([await statusFor('push'), await statusFor('issue_comment')]).toEqual([201, 401])
})

test('a manager asks no issuer that no rule names', async () => {
  const { status } = await askForPass({ Identity: identityOf({ iss: `${issuer.url}/other` }) })

  expect([status, issuer.asked]).toEqual([401, []])
})

test('a new key works at once, and a withdrawn one ends', async () => {
  await getPass({ Identity: identityOf() })
  await getPass({ Identity: identityOf() })
  expect(issuer.asked).toHaveLength(2)
  issuer.rotate()
  world.aheadMs = 5_000

  const withdrawn = { Identity: identityOf({ exp: Date.now() / 1_000 + 3_600 }) }
  expect(await statusOf(await getPass(withdrawn))).toBe(200)
  issuer.rotate()
  expect((await askForPass(withdrawn)).status).toBe(201)
  world.aheadMs = 6 * MINUTE_MS
  expect((await askForPass(withdrawn)).status).toBe(401)
})

test.each<[string, RequestListener]>([
  ['ECONNRESET', (request) => request.socket.destroy()],
  ['did not answer in 8 s', () => undefined],
  ['status 302', (_, response) => response.writeHead(302, { location: '/elsewhere' }).end()],
  ['too large', (_, response) => response.end(' '.repeat(300_000))],
  ['another URL', (_, response) => response.end('{}')],
  [
    'not on its own host',
    (_, response) => response.end(JSON.stringify({ issuer: issuer.url, jwks_uri: `${host}/keys` })),
  ],
])(
  'ordinary tokens work while the provider fails: %s',
  { timeout: 30_000 },
  async (reason, fault) => {
    const token = await world.createToken({ Role: 'view' })
    issuer.fault = fault
    const asking = [1, 2, 3].map(() => askForPass({ Identity: identityOf() }))

    expect(await statusOf(token)).toBe(200)
    for (const reply of await Promise.all(asking))
      expect(reply).toMatchObject({ status: 503, text: expect.stringContaining(reason) })
    expect(issuer.asked).toHaveLength(1)
  },
)

test('known keys last for an hour while the provider is down', async () => {
  const body = { Identity: identityOf({ exp: Date.now() / 1_000 + 7_200 }) }
  await getPass(body)
  issuer.fault = (request) => request.socket.destroy()

  world.aheadMs = 50 * MINUTE_MS
  expect((await askForPass(body)).status).toBe(201)
  world.aheadMs = 61 * MINUTE_MS
  expect((await askForPass(body)).status).toBe(503)
})

test('a pass lasts 15 minutes, and only its identity renews it, for six hours', async () => {
  const Identity = identityOf()
  const first = await getPass({ Identity })
  world.aheadMs = 14 * MINUTE_MS
  expect(await statusOf(first)).toBe(200)
  expect(await statusOf(first.replace(/.\./, 'x.'))).toBe(401)
  expect((await askForPass({ Identity: identityOf(), Pass: first })).status).toBe(401)
  let Pass = await getPass({ Identity, Pass: first })

  world.aheadMs = 15 * MINUTE_MS
  expect([await statusOf(first), await statusOf(Pass)]).toEqual([401, 200])
  expect((await askForPass({ Identity, Pass: first })).status).toBe(401)
  for (; world.aheadMs < 6 * HOUR_MS - 10 * MINUTE_MS; world.aheadMs += 10 * MINUTE_MS)
    Pass = await getPass({ Identity, Pass })
  expect([await statusOf(Pass), (await askForPass({ Identity, Pass })).status]).toEqual([200, 401])
  world.aheadMs = 6 * HOUR_MS
  expect(await statusOf(Pass)).toBe(401)
})

test('an identity whose claim is an odd object is refused like any other', async () => {
  const Identity = identityOf({ ref: { toString: 1, valueOf: 1 } })

  expect((await askForPass({ Identity })).status).toBe(401)
})

test('a pass opens no session, and ends with its rule or its token', async () => {
  const pass = await getPass({ Identity: identityOf() })
  expect((await world.as(pass)('POST /tsswarm/v1/ui/links')).status).toBe(403)
  await admin('token update main --stack blog')
  expect(await statusOf(pass)).toBe(200)

  await trust('update main --trust-github 42 --trust-branch release/*')
  expect(await statusOf(pass)).toBe(401)
  await trust('update main --trust-github 42 --trust-branch main')
  expect(await statusOf(pass)).toBe(401)
  const next = await getPass({ Identity: identityOf() })
  await admin('token rm main')
  expect(await statusOf(next)).toBe(401)
})

test('a job that two tokens trust must name one', async () => {
  await trust('create other --role view --trust-github 42 --trust-branch main')
  const whoami = (env: object) =>
    runCli(host, ['token', 'whoami'], { env: { ...onGitHub(), ...env } })

  expect((await whoami({})).err).toContain('set TSSWARM_TOKEN_NAME')
  expect((await whoami({ TSSWARM_TOKEN_NAME: 'other' })).out).toMatch(/other\n.*view\nJob: +acme/)
})

test('the job for a merged pull request gets only the token for pull requests', async () => {
  await trust('create previews --role view --trust-github 42 --trust-pull-requests')
  const env = onGitHub({ event_name: 'pull_request' })

  expect((await runCli(host, ['token', 'whoami'], { env })).out).toMatch(/^Name: +previews/)
})

test.each([
  ['GitHub', onGitHub],
  ['GitLab', onGitLab],
])(
  'a rollout on %s goes on for over 30 minutes, even without the provider',
  { timeout: 60_000 },
  async (_, variables) => {
    vi.useFakeTimers({ toFake: ['Date'] })
    const beginMs = Date.now()
    const onSleep = (): void => {
      issuer.fault = (request) => request.socket.destroy()
      vi.setSystemTime(Date.now() + 3 * MINUTE_MS)
    }
    const stuck = 'deploy: { placement: { constraints: [node.labels.none==1] } }'

    const { err } = await deploy(stuck, ['--timeout', '5s'], { env: variables(), onSleep })

    expect(err).toContain('did not converge in time')
    expect(Date.now() - beginMs).toBeGreaterThan(30 * MINUTE_MS)
    expect(world.audited.filter(({ Result }) => Result === 'denied')).toEqual([])
  },
)

test('a silent stream lasts while its command renews the pass, and no longer', async () => {
  vi.useFakeTimers({ toFake: ['Date', 'setInterval', 'clearInterval'] })
  const target = findTarget(
    collectHostFlags(() => undefined),
    { ...onGitLab(), TSSWARM_HOST: host },
  )
  const client = new Client(
    new Connector(target, {
      env: {},
      warn: vi.fn(),
      write: vi.fn(),
      columns: undefined,
      nowMs: Date.now,
    }),
  )
  const begun = Promise.withResolvers<unknown>()
  let isOpen = true
  const reading = readAllText(client.stream('/events', { onBegin: begun.resolve })).catch(() => {
    isOpen = false
  })
  await begun.promise

  for (let minutes = 0; minutes < 35; minutes += 5) {
    const renewal = once(router, 'connection')
    vi.advanceTimersByTime(5 * MINUTE_MS)
    await renewal
    // This request waits for the renewal that the timer has begun.
    await client.get('/services')
  }
  expect(isOpen).toBe(true)
  await client.close()
  vi.advanceTimersByTime(16 * MINUTE_MS)
  await reading
  expect(isOpen).toBe(false)
})

test.each([
  ['--trust-audience a', 'name the jobs with'],
  ['--trust-issuer https://ci.test', 'would admit every user'],
  [
    '--trust-issuer https://ci.test --trust-claim ref=main --trust-claim aud=a',
    'would admit every user',
  ],
  ['--trust-issuer https://ci.test --trust-claim sub=*', 'would admit every user'],
  ['--trust-issuer http://ci.test --trust-claim sub=a', 'must be an https:// URL'],
  ['--trust-issuer https://gitlab.com --trust-claim project_path=a/b', 'needs an exact project_id'],
  ['--trust-issuer https://gitlab.com --trust-claim project_id=1', 'must limit the jobs'],
  ['--trust-github 1 --trust-branch a --trust-claim repository_id=*', 'an exact repository_id'],
  [
    '--trust-issuer https://gitlab.com --trust-claim project_id=1 --trust-claim ref=*',
    'must limit the jobs',
  ],
  [
    '--trust-issuer https://token.actions.githubusercontent.com --trust-claim repository_id=1 --trust-claim ref=*',
    'must limit the jobs',
  ],
  ['--trust-github acme/shop --trust-branch main', 'needs a number'],
  ['--trust-github 1', 'add --trust-branch'],
  ['--trust-github 1 --trust-gitlab 1', 'either GitHub or GitLab'],
  ['--trust-github 1 --trust-branch a --trust-pull-requests', 'create two tokens'],
  ['--trust-github 1 --trust-branch a --trust-claim a', 'use NAME=VALUE'],
  ['--trust-github 1 --trust-branch a --role admin', 'lasting tokens'],
  ['--trust-github 1 --trust-branch a --docker-context a', 'no secret'],
])('token create %s is refused', async (flags, message) => {
  const role = flags.includes('--role') ? '' : ' --role view'

  expect((await admin(`token create new${role} ${flags}`)).err).toContain(message)
})

test("a rule has the API's host as its audience, and no token with a secret takes one", async () => {
  const rule = '--trust-github 9 --trust-branch main'
  await admin('token create old --role view')

  expect(await admin(`token create new --role view ${rule}`)).toMatchObject({ out: 'new\n' })
  expect((await admin('token ls --no-trunc')).out).toContain(
    'repository_id=9 ref=refs/heads/main event_name=push|workflow_dispatch|schedule aud=https://api.test ',
  )
  expect((await admin(`token update old ${rule}`)).err).toContain('has a secret')
  await admin('route update --api-host=')
  expect((await admin(`token create third --role view ${rule}`)).err).toContain('needs an audience')
})

test('an identity is sent only over HTTPS', async () => {
  const { err } = await runCli(`unix://${folder}/api.sock`, ['service', 'ls'], { env: onGitLab() })

  expect(err).toContain('only over HTTPS')
})

test('an address with too many unfinished handshakes loses its oldest', async () => {
  const open = (): PassThrough => {
    const connection = new PassThrough()
    connection.write(`PROXY TCP4 ${VISITOR} 192.0.2.1 5000 443\r\n`)
    world.api.servePublic(connection)
    return connection
  }

  const connections = Array.from({ length: GUESTS_PER_ADDRESS_MAX + 1 }, open)

  await vi.waitFor(() => expect(connections[0]?.destroyed).toBe(true), { timeout: 5_000 })
  expect(connections.filter(({ destroyed }) => destroyed)).toHaveLength(1)
  for (const connection of connections) connection.destroy()
})
