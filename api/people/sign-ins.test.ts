/**
 * Tests people who sign in at a real provider, through two API servers on one store. A few plain
 * requests stand in for the browser. `test/e2e/sign-in.test.ts` uses Chromium and the command.
 */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { createServer, request } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { afterAll, afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { silentLog } from '../../lib/log.ts'
import { sortOldNodes } from '../../manager/restore/old-nodes.ts'
import { listRestoreChanges } from '../../manager/restore/restored-state.ts'
import { newEntry } from '../../manager/store/entry.ts'
import { lazyApiSigner } from '../../node/io/lazy-signer.ts'
import type { Reply as Declared } from '../../rules/api/operations.ts'
import type { SignInJson } from '../../rules/api/sign-in.ts'
import { ApiClient, type Reply } from '../../test/api-client.ts'
import { node } from '../../test/build.ts'
import { type CliResult, runCli } from '../../test/cli-world.ts'
import { findFreePorts } from '../../test/e2e/s3-server.ts'
import { PASSWORD, type Person, startOidcProvider } from '../../test/oidc-provider.ts'
import { specOf, TokenWorld } from '../../test/token-world.ts'
import { newApi } from '../server/server.ts'
import { WAITING_MAX } from './sign-ins.ts'

vi.mock('../../lib/io/trusted-authorities.ts', () => ({
  listTrustedAuthorities: () => [CA.certificatePem],
}))

const CA = await lazyApiSigner.createCa(Date.now())
const SERVER = await lazyApiSigner.issue(
  {
    usage: 'server',
    commonName: 'id',
    hosts: ['127.0.0.1'],
    nowMs: Date.now(),
    notAfterMs: undefined,
  },
  CA,
)
const TLS = { cert: SERVER.certificatePem, key: SERVER.keyPem }
const SECRET = 'the-client_secret.of+the/test'
const ADA: Person = { login: 'ada', email: 'Ada@example.test', groups: ['staff', 'shop'] }
const EVE: Person = {
  login: 'eve',
  email: 'eve@example.test',
  isEmailVerified: false,
  groups: ['x'],
}
const redirectUris = ['https://api.test/ui/']
const ISSUER = `https://127.0.0.1:${(await findFreePorts(1))[0]}`
const provider = await startOidcProvider({
  issuer: ISSUER,
  tls: TLS,
  clients: [
    { id: 'swarm', secret: SECRET, redirectUris },
    { id: 'plain', redirectUris, mayRefresh: false },
  ],
  people: [ADA, EVE],
  hasBareIdTokens: true,
  rotatesRefreshTokens: true,
})

let world: TokenWorld
let other: ApiClient
let folder: string
const answered: string[] = []

const admin = (line: string, stdin = SECRET): Promise<CliResult> =>
  runCli(`unix://${folder}/api.sock`, line.split(' '), { stdin })
const trust = (line: string, stdin?: string): Promise<CliResult> =>
  admin(`token ${line} --trust-people ${ISSUER}`, stdin)
const statusOf = async ({ Pass }: Pick<SignInJson, 'Pass'>): Promise<number> =>
  (await world.as(Pass)('GET /tsswarm/v1/whoami')).status
const renew = ({ Renewal }: SignInJson): Promise<Reply> => step('renew', { Renewal })

/** Sends a step without valid credentials. */
async function step(name: string, body: unknown): Promise<Reply> {
  const reply = await world.as('TSWTKN-none')(`POST /tsswarm/v1/sign-in/${name}`, body)
  answered.push(reply.text)
  return reply
}

/** Starts on the other manager, and follows the redirects as a browser would. */
async function visitProvider(login: string, edit = (url: string) => url) {
  const reply = await other.ask('POST /tsswarm/v1/sign-in/start', { Issuer: ISSUER })
  const started: Declared<'POST /sign-in/start'> = JSON.parse(reply.text)
  const cookies: string[] = []
  let url = new URL(edit(started.URL))
  while (url.origin === ISSUER) {
    const isForm = url.pathname.startsWith('/interaction/')
    const headers = { cookie: cookies.join('; ') }
    const sent = request(url, {
      method: isForm ? 'POST' : 'GET',
      ca: CA.certificatePem,
      headers,
      agent: false,
    })
    sent.end(isForm ? String(new URLSearchParams({ login, password: PASSWORD })) : undefined)
    const response: IncomingMessage = (await once(sent, 'response'))[0].resume()
    cookies.push(...(response.headers['set-cookie'] ?? []).map((each) => each.replace(/;.*/, '')))
    url = new URL(response.headers.location ?? 'about:blank', url)
  }
  return { Issuer: ISSUER, Secret: started.Secret, Answer: url.search.slice(1) }
}

async function signIn(login = 'ada'): Promise<SignInJson> {
  const { status, text } = await step('finish', await visitProvider(login))
  expect(status, text).toBe(201)
  return JSON.parse(text)[0]
}

async function openStream({ Pass }: SignInJson): Promise<IncomingMessage> {
  const headers = { authorization: `Bearer ${Pass}` }
  const sent = get({ socketPath: `${folder}/api.sock`, path: '/events', headers, agent: false })
  const response: IncomingMessage = (await once(sent, 'response'))[0]
  expect(response.statusCode).toBe(200)
  return response.on('error', () => undefined).resume()
}

const untilClosed = (stream: IncomingMessage): Promise<void> =>
  vi.waitFor(() => expect(stream.destroyed).toBe(true), { timeout: 10_000 })

beforeEach(async () => {
  world = new TokenWorld()
  other = new ApiClient(world.backend, newApi({ backend: world.backend, log: silentLog }))
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-sign-ins-'))
  await world.api.listen({ kind: 'unix', path: join(folder, 'api.sock') })
  await provider.putPerson(ADA)
  await admin('route update --api-host api.test')
  const client = '--client-id swarm --client-secret-file -'
  const created = await trust(`create shop --role deploy --stack shop --trust-group shop ${client}`)
  expect(created.err).toContain('Allow the redirect URI https://api.test/ui/')
})

afterEach(async () => {
  const listed = await admin('token ls --json')
  expect(JSON.stringify([answered.splice(0), world.audited, listed])).not.toContain(SECRET)
  await world.api.close()
  rmSync(folder, { recursive: true })
})

afterAll(() => provider.close())

test('a person gets the rights of the token on every manager, and the audit log names them', async () => {
  const { index } = world.backend.store.view()
  const { Pass } = await signIn()
  expect(world.backend.store.view().index).toBe(index)

  const headers = { authorization: `Bearer ${Pass}` }
  const own = await other.askUnchecked('POST /services/create', specOf('shop', 'web'), headers)
  const foreign = await world.as(Pass)('POST /services/create', specOf('blog', 'web'))

  expect([own.status, foreign.status]).toEqual([201, 403])
  const named = { User: 'Ada@example.test', Person: `${ISSUER} ada`, Role: 'deploy' }
  expect(world.audited.slice(-2)).toMatchObject([
    { ...named, Action: 'POST /tsswarm/v1/sign-in/finish', Result: 'ok' },
    { ...named, Action: 'POST /services/create', Result: 'denied' },
  ])
})

test('a wrong group and an unverified address are refused, and each matching token is offered', async () => {
  await trust('create all --role view --trust-email *@example.test')

  const refused = await step('finish', await visitProvider('eve'))
  const offered = await step('finish', await visitProvider('ada'))

  expect(refused.status).toBe(401)
  expect(refused.text).toMatch(/no token trusts eve at .* \(groups: x; no verified email address\)/)
  expect(offered.body).toMatchObject([{ Token: 'all' }, { Token: 'shop' }])
})

test('an answer works once, and only with the secret of its own start', async () => {
  const [first, second] = [await visitProvider('ada'), await visitProvider('ada')]
  const mixed = new URLSearchParams(second.Answer)
  mixed.set('code', new URLSearchParams(first.Answer).get('code') ?? '')

  expect((await step('finish', { ...first, Secret: second.Secret })).text).toContain(
    'another sign-in',
  )
  expect((await step('finish', { ...second, Answer: String(mixed) })).text).toContain(
    'invalid_grant',
  )
  expect((await step('finish', second)).status).toBe(201)
  expect((await step('finish', second)).status).toBe(401)
})

test('a code that is cut off anywhere is called incomplete, and the whole one still works', async () => {
  const visit = await visitProvider('ada')
  const reversed = visit.Answer.split('&').reverse().join('&')

  for (const whole of [visit.Answer, reversed])
    for (let length = 1; length < whole.length; length += 7) {
      const { text } = await step('finish', { ...visit, Answer: whole.slice(0, length) })
      expect(text).toContain('"reason":"wrong-code"')
    }
  expect((await step('finish', visit)).status).toBe(201)
})

test('an ID token with another nonce is refused', async () => {
  const visit = await visitProvider('ada', (url) => url.replace('nonce=', 'nonce=x'))

  expect((await step('finish', visit)).text).toMatch(/not valid.*nonce/)
})

test.each([
  ['is removed', () => provider.removePerson('ada'), 'Ada@example.test is signed out'],
  ['leaves the group', () => provider.putPerson({ ...ADA, groups: [] }), 'no longer trusts'],
])('a person who %s loses passes and streams at the next renewal', async (_, change, message) => {
  const renewed: SignInJson = JSON.parse((await renew(await signIn())).text)
  const stream = await openStream(renewed)
  await change()

  expect(await renew(renewed)).toMatchObject({
    status: 401,
    text: expect.stringContaining(message),
  })
  expect(await statusOf(renewed)).toBe(401)
  await untilClosed(stream)
})

test('a pass and its stream end within an hour, unless the pass is renewed', async () => {
  const [idle, busy] = [await signIn(), await signIn()]
  const [ending, lasting] = [await openStream(idle), await openStream(busy)]
  world.aheadMs = 30 * MINUTE_MS
  const renewed: SignInJson = JSON.parse((await renew(busy)).text)
  world.aheadMs = 56 * MINUTE_MS

  await untilClosed(ending)
  expect(await Promise.all([idle, busy, renewed].map(statusOf))).toEqual([401, 401, 200])
  expect(lasting.destroyed).toBe(false)
  world.aheadMs = 12 * HOUR_MS
  expect((await renew(renewed)).text).toContain('the sign-in has ended')
})

test.each([
  ['its token is removed', () => admin('token rm shop')],
  ['its rule changes', () => trust('update shop --trust-group staff')],
  [
    'it is ended',
    ({ Renewal }: SignInJson) => other.ask('POST /tsswarm/v1/sign-in/end', { Renewal }),
  ],
])('a sign-in stops at once when %s', async (_, end) => {
  const signedIn = await signIn()
  const stream = await openStream(signedIn)
  await end(signedIn)

  expect([await statusOf(signedIn), (await renew(signedIn)).status]).toEqual([401, 401])
  await untilClosed(stream)
})

test('a sign-out is stored once, and spares the other sign-ins', async () => {
  const [{ Renewal }, kept] = [await signIn(), await signIn()]
  await step('end', { Renewal })
  const { index } = world.backend.store.view()

  expect(world.audited.at(-1)).toMatchObject({ User: 'Ada@example.test', Result: 'ok' })
  expect((await step('end', { Renewal })).status).toBe(204)
  expect([world.backend.store.view().index, await statusOf(kept)]).toEqual([index, 200])
})

test('a restore ends the sign-ins for good, and only pauses tokens with a secret', async () => {
  const [signedIn, token] = [await signIn(), await world.createToken({ Role: 'view' })]
  const [view, host] = [world.backend.store.view(), node({ id: 'new' })]
  const changes = listRestoreChanges(view, host, sortOldNodes(view, host, []), Date.now())
  world.backend.store.apply(
    view.index + 1,
    newEntry(changes, { timeMs: view.timeMs, wallMs: Date.now() }),
  )
  expect((await step('finish', await visitProvider('ada'))).text).toContain('token resume shop')
  for (const { name } of view.tokens.list())
    await world.succeed(`POST /tsswarm/v1/tokens/${name}/resume`)

  expect([await statusOf(signedIn), (await renew(signedIn)).status]).toEqual([401, 401])
  expect([await statusOf(await signIn()), await statusOf({ Pass: token })]).toEqual([200, 200])
})

test.each(['person', 'session'])('a %s makes no key that would be withheld', async (kind) => {
  await trust('create admins --role admin --trust-email ada@example.test')
  const { Code } = JSON.parse((await world.admin('POST /tsswarm/v1/ui/links', {})).text)
  const { Session } = JSON.parse((await world.admin('POST /tsswarm/v1/ui/sessions', { Code })).text)
  const ask = world.as(kind === 'person' ? (await signIn()).Pass : Session)
  const update = async (AutoLockManagers: boolean, query = ''): Promise<number> => {
    const { Version, Spec } = JSON.parse((await ask('GET /swarm')).text)
    const body = { ...Spec, EncryptionConfig: { AutoLockManagers } }
    return (await ask(`POST /swarm/update?version=${Version.Index}${query}`, body)).status
  }

  expect(await update(true, '&rotateManagerUnlockKey=true')).toBe(403)
  expect([await update(true), await update(false), await update(true)]).toEqual([200, 200, 403])
  expect((await world.admin('GET /swarm/unlockkey')).body).toEqual({ UnlockKey: '' })
  const init = { ForceNewCluster: true, AutoLockManagers: true }
  expect((await ask('POST /swarm/init', init)).status).toBe(403)
  for (const path of ['production', 'backup-schedule'])
    expect((await ask(`POST /tsswarm/v1/${path}`, {})).status).toBe(403)
})

test('not even an administrator gets a credential that outlives the sign-in', async () => {
  await trust('create admins --role admin --trust-email ada@example.test')
  const { Pass, Role } = await signIn()
  const paths = ['tokens', 'tokens/shop', 'ui/links', 'backup/create', 'stacks/shop/follow']
  const requests = ['GET /swarm/unlockkey', ...paths.map((path) => `POST /tsswarm/v1/${path}`)]

  expect(Role).toBe('admin')
  for (const each of requests)
    expect((await world.as(Pass)(each)).text, each).toContain('would outlive the sign-in')
  expect((await world.as(Pass)('GET /swarm')).text).not.toContain('SWMTKN')
  expect(await statusOf({ Pass: Pass.replace('person-', 'job-') })).toBe(401)
  expect((await world.admin('POST /tsswarm/v1/passes', { Identity: 'x' })).text).toContain(
    'no token trusts CI jobs',
  )
})

test('while the provider is down, passes and tokens work, and errors and doctor say so', async () => {
  const [signedIn, token] = [await signIn(), await world.createToken({ Role: 'view' })]
  expect((await admin('doctor --json')).out).toContain(`${ISSUER} accepts the client`)
  await provider.stop()
  const refused = await renew(signedIn)
  const examined = await admin('doctor')
  await provider.start()
  world.aheadMs = MINUTE_MS

  expect(refused.status).toBe(503)
  for (const text of [refused.text, examined.out.replace(/\s+/g, ' ')])
    expect(text).toContain('failed with ECONNREFUSED. Tokens with a secret still work')
  expect([await statusOf(signedIn), await statusOf({ Pass: token })]).toEqual([200, 200])
  expect((await renew(signedIn)).status).toBe(201)
})

test('a new client secret reaches all tokens of the provider, and ends no sign-in', async () => {
  await trust('create zoo --role view --trust-group zoo')
  const signedIn = await signIn()

  await trust('update zoo --client-secret-file -', 'wrong')
  expect((await renew(signedIn)).text).toContain('it refuses the ID or the secret')
  expect((await admin('doctor --json')).out).toContain('it refuses the ID or the secret')
  await trust('update zoo --client-secret-file -')
  expect((await renew(signedIn)).status).toBe(201)
})

test('a public client without refresh tokens gets one pass', async () => {
  await trust('update shop --client-id plain')
  const signedIn = await signIn()

  expect([signedIn.RenewSeconds, await statusOf(signedIn)]).toEqual([undefined, 200])
  expect((await renew(signedIn)).text).toContain('allows no renewal')
})

test.each([
  ['create a --role view', 'would admit every user'],
  ['create a --role view --trust-group *', 'would admit every user'],
  ['create a --role view --trust-claim preferred_username=ada', 'would admit every user'],
  ['create a --role view --trust-email ada@example.*', 'invalid email address'],
  ['create a --role view --trust-group a --trust-branch main', '--trust-branch is for CI jobs'],
  ['update shop --client-scope é', 'a scope must be one word'],
])('token %s is refused', async (line, message) => {
  expect((await trust(line)).err).toContain(message)
})

test('a client is never taken to another provider, and a rule stays one for people', async () => {
  const moved = await admin(`token update shop --trust-people ${ISSUER}/other --trust-group shop`)
  const Trust = { Issuer: ISSUER, Claims: { sub: ['ada'] } }

  expect(moved.err).toContain('add --client-id')
  expect((await world.admin('POST /tsswarm/v1/tokens/shop', { Trust })).status).toBe(400)
})

test('strangers keep only a few requests waiting for a provider, and no renewal', async () => {
  const signedIn = await signIn()
  const silent = createServer(TLS).listen(0, '127.0.0.1')
  onTestFinished(() => void silent.close())
  await once(silent, 'listening')
  const Issuer = `https://127.0.0.1:${(silent.address() as AddressInfo).port}`
  await admin(
    `token create slow --role view --trust-people ${Issuer} --trust-group a --client-id a`,
  )

  const asked = once(silent, 'request')
  const flood = Array.from({ length: WAITING_MAX + 1 }, () => step('start', { Issuer }))
  expect((await Promise.race(flood)).text).toContain('too many sign-ins wait')
  expect((await renew(signedIn)).status).toBe(201)
  await asked
  silent.closeAllConnections()
  await Promise.all(flood)
})

test('damaged answers, passes and renewals are refused, and change nothing', async () => {
  const [signedIn, visit] = [await signIn(), await visitProvider('eve')]
  const { index } = world.backend.store.view()

  await fc.assert(
    fc.property(fc.nat(), fc.stringMatching(/^[!-~]{2,8}$/), async (at, junk) => {
      const damage = (text: string): string =>
        `${text.slice(0, at % (text.length - 2))}${junk}AAAA${text.slice(at % (text.length - 2))}`
      const Renewal = damage(signedIn.Renewal)
      expect(await statusOf({ Pass: `TSWTKN-${damage(signedIn.Pass.slice(7))}` })).toBe(401)
      expect((await step('renew', { Renewal })).status).toBe(401)
      expect((await step('end', { Renewal })).status).toBe(204)
      expect([401, 503]).toContain(
        (await step('finish', { ...visit, Answer: damage(visit.Answer) })).status,
      )
    }),
    { numRuns: 60 },
  )
  expect(world.backend.store.view().index).toBe(index)
})
