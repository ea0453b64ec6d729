/**
 * Signs in, renews and signs out at an imitation of each provider in `rules/sign-in/providers.ts`.
 * The requests to the providers stay in this process.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { newEntry } from '../../manager/store/entry.ts'
import type { SignInJson } from '../../rules/api/sign-in.ts'
import { getProvider, PROVIDERS } from '../../rules/sign-in/providers.ts'
import type { Reply } from '../../test/api-client.ts'
import { type CliResult, runCli } from '../../test/cli-world.ts'
import {
  type Account,
  AUTHENTIK,
  DEX,
  ENTRA,
  GITLAB,
  GOOGLE,
  type Habits,
  Imitation,
  KEYCLOAK,
  OKTA,
  toObjectId,
  toSubject,
} from '../../test/oidc/imitations.ts'
import { TokenWorld } from '../../test/token-world.ts'

vi.mock('../access/issuer-documents.ts', () => ({
  DOWNLOAD_MS: 8_000,
  downloadSettings: async () => provider.getSettings(),
  askIssuer: async (url: URL, _signal: AbortSignal, sent: object) => {
    const [status, body] = provider.answer(url, sent)
    return { status, contentType: 'application/json', text: JSON.stringify(body) }
  },
}))

const ADA: Account = { login: 'ada', email: 'ada@example.test', groups: ['ops'] }
const EVE: Account = { login: 'eve', email: 'eve@other.test', groups: ['guests'] }
/** Bob has lost this mailbox, but the account that he has registered with it stays verified. */
const BOB: Account = { login: 'bob', email: 'bob@example.test', groups: [], isPrivate: true }
const DOMAIN = '--trust-email *@example.test'

let world: TokenWorld
let folder: string
let provider: Imitation
let issuer: string

const admin = (line: string): Promise<CliResult> =>
  runCli(`unix://${folder}/api.sock`, line.split(' '))
const step = (name: string, body: unknown): Promise<Reply> =>
  world.as('TSWTKN-none')(`POST /tsswarm/v1/sign-in/${name}`, body)
const renew = ({ Renewal }: SignInJson): Promise<Reply> => step('renew', { Renewal })
const statusOf = async ({ Pass }: SignInJson): Promise<number> =>
  (await world.as(Pass)('GET /tsswarm/v1/whoami')).status

function trust(habits: Habits, flags: string): Promise<CliResult> {
  provider = new Imitation(habits)
  issuer = habits.issuer
  for (const account of [ADA, EVE, BOB]) provider.accounts.set(account.login, account)
  return admin(`token create team --role view --trust-people ${issuer} --client-id swarm ${flags}`)
}

/** Gives the token a rule without the checks, as the previous release may have stored it. */
function storeRule(name: string, value: string): void {
  const view = world.backend.store.view()
  const changes = [...view.tokens.list()].map((token) => {
    const object = {
      ...token,
      trust: { issuer, audience: '', claims: [{ name, values: [value] }] },
    }
    return { kind: 'update', table: 'tokens', object } as const
  })
  const time = { timeMs: view.timeMs, wallMs: Date.now() }
  world.backend.store.apply(view.index + 1, newEntry(changes, time))
}

async function visit(login: string): Promise<Reply> {
  const started = JSON.parse((await step('start', { Issuer: issuer })).text)
  const Answer = provider.visit(started.URL, login)
  return step('finish', { Issuer: issuer, Secret: started.Secret, Answer })
}

async function signIn(login = 'ada'): Promise<SignInJson> {
  const { status, text } = await visit(login)
  expect(status, text).toBe(201)
  return JSON.parse(text)[0]
}

async function renewed(signedIn: SignInJson): Promise<SignInJson> {
  const { status, text } = await renew(signedIn)
  expect(status, text).toBe(201)
  return JSON.parse(text)
}

async function signOut({ Renewal }: SignInJson): Promise<void> {
  expect((await step('end', { Renewal })).status).toBe(204)
  // The reply does not wait for the revocation, which needs no I/O here.
  await setImmediate()
}

const examine = async (): Promise<string> => (await admin('doctor')).out.replace(/\s+/g, ' ')

beforeEach(async () => {
  world = new TokenWorld()
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-providers-'))
  await world.api.listen({ kind: 'unix', path: join(folder, 'api.sock') })
  await admin('route update --api-host api.test')
})

afterEach(async () => {
  await world.api.close()
  rmSync(folder, { recursive: true })
})

const labelled = (host: string, label: string): string =>
  `${toSubject('ada')} at ${host}, alias ${label}`
const ROWS = [
  ['Google', GOOGLE, DOMAIN, ADA.email],
  [
    'Microsoft Entra',
    ENTRA,
    `--trust-group ${toObjectId('ops')}`,
    labelled('login.microsoftonline.com', ADA.email),
  ],
  ['Keycloak', KEYCLOAK, '--trust-group /ops', ADA.email],
  ['authentik', AUTHENTIK, '--trust-group ops', labelled('id.example.test', 'ada')],
  ['GitLab', GITLAB, '--trust-group ops', ADA.email],
  ['Okta', OKTA, `--trust-group ops ${DOMAIN}`, ADA.email],
  ['Dex', DEX, '--trust-group ops', ADA.email],
] as const

test('each row of the table has an imitation', () => {
  expect(ROWS.map(([, { issuer }]) => getProvider(issuer))).toEqual(PROVIDERS)
  expect(ROWS.map(([name]) => name)).toEqual(PROVIDERS.map(({ name }) => name))
})

describe.each(ROWS)('%s', (_, habits, rule, name) => {
  test('a person signs in, renews twice and signs out, and a stranger stays outside', async () => {
    expect((await trust(habits, rule)).err).toMatch(/^Allow the redirect URI/)
    const signedIn = await renewed(await renewed(await signIn()))

    expect([signedIn.Person, await statusOf(signedIn)]).toEqual([name, 200])
    expect(world.audited).toContainEqual(expect.objectContaining({ User: name, Result: 'ok' }))
    expect((await visit('eve')).text).toContain('no token trusts')
    await signOut(signedIn)
    expect([await statusOf(signedIn), (await renew(signedIn)).status]).toEqual([401, 401])
  })

  test('a sign-out spares the other sign-in, and revokes where that ends only one', async () => {
    await trust(habits, rule)
    const [first, second] = [await signIn(), await signIn()]
    const before = provider.refreshTokens.size
    await signOut(first)

    expect(before - provider.refreshTokens.size).toBe(habits.revocation === 'one' ? 1 : 0)
    await renewed(second)
  })

  test('a person whom the provider removes is signed out at the next renewal', async () => {
    await trust(habits, rule)
    const signedIn = await signIn()
    provider.accounts.delete('ada')

    expect([(await renew(signedIn)).status, await statusOf(signedIn)]).toEqual([401, 401])
  })
})

test.each(ROWS.filter(([, habits]) => habits !== GOOGLE && habits !== ENTRA))(
  '%s works under a URL that does not give it away',
  async (_, habits, rule) => {
    await trust({ ...habits, issuer: 'https://sso.example.test' }, rule)
    const [first, second] = [await signIn(), await signIn()]
    await signOut(first)

    expect(await statusOf(await renewed(second))).toBe(200)
  },
)

test('a domain at Google admits no private account, and a renewal checks that too', async () => {
  await trust(GOOGLE, DOMAIN)
  const signedIn = await signIn()
  provider.accounts.set('ada', { ...ADA, isPrivate: true })

  expect((await visit('bob')).text).toMatch(/no token trusts bob@example.test .*private account/)
  expect([(await renew(signedIn)).status, await statusOf(signedIn)]).toEqual([401, 401])
})

test('a domain at Google is also found if only the user info has it', async () => {
  const signed = ({ email }: Account) => ({ email, email_verified: true })
  await trust({ ...GOOGLE, signed, asked: GOOGLE.signed }, DOMAIN)

  await renewed(await signIn())
})

test.each([
  [GOOGLE, '--trust-email bob@example.test', 'add --trust-claim hd=DOMAIN'],
  [GOOGLE, '--trust-email bob@example.test --trust-claim hd=example.test', undefined],
  [GOOGLE, '--trust-email bob@Gmail.com', undefined],
  [GITLAB, '--trust-email bob@example.test', 'after its owner has lost the mailbox'],
  [GITLAB, `${DOMAIN} --trust-group ops/*`, undefined],
  [AUTHENTIK, DOMAIN, 'verifies no address by default'],
  [KEYCLOAK, '--trust-email bob@example.test', undefined],
])('the command and doctor warn about rule %# only if needed', async (habits, rule, warning) => {
  const { code, err } = await trust(habits, rule)
  const examined = await examine()

  expect([code, err.includes('WARNING'), examined.includes('token team')]).toEqual([
    0,
    warning !== undefined,
    warning !== undefined,
  ])
  for (const text of warning ? [err, examined] : []) expect(text).toContain(warning)
})

test('doctor names a token only to those who may list the tokens', async () => {
  await trust(AUTHENTIK, DOMAIN)
  const env = { TSSWARM_TOKEN: await world.createToken({ Role: 'operator' }) }
  const { out } = await runCli(`unix://${folder}/api.sock`, ['doctor', '--json'], { env })

  expect(out).toContain('accepts the client')
  expect(out).not.toContain('token team')
})

test.each([
  [GOOGLE, 'groups', 'ops', 'Google sends no groups'],
  [GOOGLE, 'email', '*@gmail.com', 'anybody can get such an address'],
  [ENTRA, 'email', 'bob@example.test', 'verifies no address'],
  [GITLAB, 'email', '*@example.test', 'after its owner has lost the mailbox'],
  [GITLAB, 'groups', 'ops*', 'anybody can create a group'],
  [GITLAB, 'groups_direct', 'ops*', 'anybody can create a group'],
])('rule %# is refused, and admits nobody if it is stored', async (habits, name, value, fault) => {
  expect((await trust(habits, `--trust-claim ${name}=${value}`)).err).toContain(fault)
  await trust(habits, '--trust-claim sub=nobody')
  storeRule(name, value)
  const email = value.replace('*', 'bob')
  provider.accounts.set('bob', { ...BOB, email, groups: ['ops-fans'] })

  expect((await visit('bob')).text).toContain('no token trusts')
  expect(await examine()).toMatch(new RegExp(`token team .*${fault}`))
  expect((await admin('token update team --role deploy')).code).toBe(0)
})

test("Entra's address for all tenants is refused", async () => {
  const common = { ...ENTRA, issuer: 'https://login.microsoftonline.com/common/v2.0' }

  expect((await trust(common, '--trust-group a')).err).toContain("your tenant's ID")
})

test('a member of too many groups at Entra is told so', async () => {
  await trust(ENTRA, `--trust-group ${toObjectId('ops')}`)
  provider.accounts.set('ada', { ...ADA, groups: Array.from({ length: 201 }, () => 'ops') })

  expect((await visit('ada')).text).toMatch(/too many groups.*only those that are assigned/)
})

test('a name that people choose is only a label', async () => {
  await trust(AUTHENTIK, `--trust-group ops`)
  const login = `root\n\u202e${'x'.repeat(300)}`
  provider.accounts.set(login, { ...ADA, login })

  expect((await signIn(login)).Person).toMatch(/^\w{20} at id\.example\.test, alias rootx{60}$/)
})

test('a sign-in that a newer one has ended at Dex is told the cause', async () => {
  await trust(DEX, '--trust-group ops')
  const older = await signIn()
  await signIn()

  expect((await renew(older)).text).toContain("Dex keeps only a person's newest sign-in")
})

const refusing = (scope: string, error: string): Habits => ({
  ...KEYCLOAK,
  scopes: [...KEYCLOAK.scopes, 'groups'],
  refuse: (query) => (query.get('scope')?.includes(scope) ? error : undefined),
})

test.each([
  ['consent', { ...ENTRA, issuer: 'https://sso.example.test' }, toObjectId('ops')],
  ['groups', refusing('groups', 'invalid_scope'), '/ops'],
  ['offline_access', refusing('offline_access', 'not_allowed'), '/ops'],
])('--client-omit %s helps where the provider refuses that', async (omitted, habits, group) => {
  await trust(habits, `--trust-group ${group}`)
  const update = (flags: string) => admin(`token update team --trust-people ${issuer} ${flags}`)
  expect((await visit('ada')).text).toContain('--client-omit')

  await update(`--client-omit ${omitted}`)
  await update('--client-id swarm')
  await renewed(await signIn())
  expect((await admin('token ls')).out).toContain(`without ${omitted}`)
  await update('--client-omit none')
  expect((await visit('ada')).status).toBe(401)
})

test.each([
  ['--client-omit openid', 'cannot omit "openid"'],
  ['--client-omit groups --client-scope groups', 'both asked for and omitted'],
])('%s is refused', async (flags, message) => {
  expect((await trust(DEX, `--trust-group ops ${flags}`)).err).toContain(message)
})
