/**
 * Follows docs/sign-in.md on three managers, with Chromium and a real provider. All programs run in the
 * third host's network namespace, which has no way out. To make a renewal due, the tests change the
 * time that the client has saved for it. If DASHBOARD_SHOTS names a folder, it gets screenshots.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { mustTsswarm, TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { launchBrowser } from '../browser.ts'
import { TestAuthority } from '../client-certificate.ts'
import { fillLoginForm, type OidcProvider, startOidcProvider } from '../oidc-provider.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { followSection } from './guide.ts'

const FOLDER = '/var/tmp/tsswarm-cluster-94/reader'
const SAVED = join(FOLDER, '.config/tsswarm/sign-ins/shop.json')
const HOST = 'swarm.example.test'
const API = `https://${HOST}`
const SECRET = 'the secret of the client'
const WAIT = { timeout: 60_000 }
const LONG = { timeout: 300_000 }
const PEOPLE = Object.entries({
  ada: ['ops'],
  bob: ['shop'],
  cy: ['ops', 'shop'],
  eve: ['sales'],
}).map(([login, groups]) => ({ login, groups, email: `${login}@example.test` }))

let cluster: Cluster
let provider: OidcProvider
let browser: Browser
let unread: string[]

const admin = (line: string): Promise<string> => mustTsswarm(cluster.host(3), ...line.split(' '))
const write = (name: string, text: string): void => writeFileSync(join(FOLDER, name), text)
const follow = (title: string, reader: (script: string) => Promise<string>): Promise<string> =>
  followSection(unread, title, { folder: FOLDER, run: reader })

/** Runs a script, and returns its output. If it prints a link, `login` opens it and pastes the code. */
async function run(script: string, login = '', variables = {}): Promise<string> {
  const env = {
    PATH: `${dirname(TSSWARM)}:${process.env['PATH']}`,
    HOME: FOLDER,
    NODE_EXTRA_CA_CERTS: join(FOLDER, 'ca.pem'),
    ...variables,
  }
  const shell = ['sh', '-ec', `exec 2>&1; mount --bind hosts /etc/hosts\n${script}`]
  const argv = [`--net=/run/netns/${cluster.host(3).netns}`, 'unshare', '--mount', ...shell]
  const child = spawn('nsenter', argv, { cwd: FOLDER, env })
  let output = ''
  child.stdout.on('data', (bytes) => (output += bytes))
  const closed = once(child, 'close')
  if (login !== '') {
    const findLink = (): string => /https:\S+(?=\n)/.exec(output)?.[0] ?? expect.unreachable(output)
    const page = await open(await vi.waitFor(findLink, WAIT))
    await fillLoginForm(page, login)
    child.stdin.write(`${await page.locator('.code code').innerText()}\n`)
    await photograph(page, 'code')
  }
  child.stdin.end()
  await closed
  return output
}

async function open(url = `${API}/ui/`): Promise<Page> {
  const context = await browser.newContext({ ignoreHTTPSErrors: true })
  onTestFinished(() => context.close())
  context.setDefaultTimeout(WAIT.timeout)
  const page = await context.newPage()
  await page.goto(url)
  return page
}

async function signIn(login: string, url?: string): Promise<Page> {
  const page = await open(url)
  await page.getByRole('button', { name: 'Sign in with' }).click()
  await fillLoginForm(page, login)
  return page
}

async function see(page: Page, text: string, name = ''): Promise<void> {
  await page.getByText(text).first().waitFor()
  if (name !== '') await photograph(page, name)
}

async function photograph(page: Page, name: string): Promise<void> {
  const folder = process.env['DASHBOARD_SHOTS']
  if (folder) await page.screenshot({ path: join(folder, `sign-in-${name}.png`) })
}

const readPass = (page: Page): Promise<string> => page.evaluate(`localStorage['tsswarm.session']`)
const makePageDue = (page: Page): Promise<unknown> =>
  page.evaluate(
    `localStorage['tsswarm.renewal'] = localStorage['tsswarm.renewal'].replace(/\\d+}/, '1}')`,
  )
const makeCommandDue = (): void =>
  writeFileSync(SAVED, readFileSync(SAVED, 'utf8').replace(/\d+}/, '1}'))

async function listStatuses(pass: string): Promise<readonly string[]> {
  const curl = `curl -s -o /dev/null -w %{http_code} -H "Authorization: Bearer ${pass}"`
  return Promise.all(
    cluster.hosts.map(({ socket }) => run(`${curl} --unix-socket ${socket} http://api/version`)),
  )
}

beforeAll(async () => {
  const authority = await TestAuthority.create()
  cluster = await openCluster(94, {
    hosts: 3,
    managers: 3,
    environment: { NODE_EXTRA_CA_CERTS: join(FOLDER, 'ca.pem'), no_proxy: '*', NO_PROXY: '*' },
    prepare: async () => {
      mkdirSync(FOLDER, { recursive: true })
      write('ca.pem', authority.cert)
    },
  })
  execFileSync('ip', ['link', 'delete', `${cluster.state.place.net.prefix}-up`])
  const { address, netns } = cluster.host(3)
  const issuer = `https://${address}:9443`
  provider = await startOidcProvider({
    issuer,
    netns,
    tls: await authority.issue('CN=provider', address),
    clients: [{ id: 'tsswarm', secret: SECRET, redirectUris: [`${API}/ui/`] }],
    people: PEOPLE,
    rotatesRefreshTokens: true,
  })
  write('hosts', `127.0.0.1 localhost\n${address} ${HOST}\n`)
  write('client-secret', `${SECRET}\n`)
  browser = await launchBrowser({ netns, folder: FOLDER, names: { [HOST]: address } })
  unread = readFileSync(join(import.meta.dirname, '../../docs/sign-in.md'), 'utf8')
    .replaceAll('https://id.example.com', issuer)
    .replaceAll('example.com', 'example.test')
    .split(/^## /m)
    .slice(1)
  const TSSWARM_HOST = `unix://${cluster.host(1).socket}`
  const output = await follow('Set it up', (script) => run(script, '', { TSSWARM_HOST }))
  expect(output).toContain('shop-team')
  appendFileSync(join(FOLDER, 'ca.pem'), `\n${await vi.waitFor(() => admin('cert ca'), WAIT)}`)
  const list = `curl -sS --cacert ca.pem ${API}/tsswarm/v1/sign-in`
  await vi.waitFor(async () => expect(await run(list)).toContain(issuer), WAIT)
}, LONG.timeout)

afterAll(async () => {
  await browser?.close()
  await provider?.close()
  cluster?.close()
})

test('a person signs in to the dashboard, opens a terminal, and signs out', LONG, async () => {
  await admin(`service create --name web ${IMAGE}`)
  const page = await signIn('ada', `${API}/ui/#/services`)
  await see(page, 'ada@example.test')
  await page.getByRole('link', { name: 'web', exact: true }).waitFor()
  await photograph(page, 'dashboard')
  const pass = await readPass(page)

  expect(page.url()).toBe(`${API}/ui/#/services`)
  expect(await listStatuses(pass)).toEqual(['200', '200', '200'])
  await page.goto(`${API}/ui/#/services/web/terminal`)
  await page.getByRole('button', { name: 'Open shell' }).click()
  await vi.waitFor(
    async () => expect(await page.locator('.xterm-rows').innerText()).toMatch(/[#$]/),
    WAIT,
  )
  await page.keyboard.type('echo $((6 * 7))x\n')
  await see(page, '42x')
  await page.getByRole('button', { name: 'Sign out' }).click()
  await see(page, 'Sign in with', 'signed-out')
  await expect.poll(() => listStatuses(pass), WAIT).toEqual(['401', '401', '401'])
  const audit = await admin('audit')
  for (const action of ['sign-in/finish', 'exec', 'sign-in/end'])
    expect(audit).toMatch(new RegExp(`ada@example.test .* ok .*${action} .*person: https:\\S+ ada`))
})

test('a wrong group is refused, and a person with two groups chooses', LONG, async () => {
  await see(await signIn('eve'), 'no token trusts eve@example.test (groups: sales)', 'wrong-group')

  const page = await signIn('cy')
  await see(page, 'Choose your rights', 'choice')
  await page.getByRole('button', { name: 'shop-team' }).click()
  await see(page, 'cy@example.test deploy')
})

test('the command signs in, renews its pass, and signs out', LONG, async () => {
  await follow('Providers', run)
  const output = await follow('Sign in', (script) => run(script, 'bob'))
  expect(output).toMatch(/Name: +bob@example.test\nRole: +deploy\n.*\nScope: +stack shop/)
  expect(statSync(SAVED).mode & 0o777).toBe(0o600)

  const before = JSON.parse(readFileSync(SAVED, 'utf8'))
  makeCommandDue()
  const together = await Promise.all([1, 2, 3].map(() => run('tsswarm token whoami')))
  const { pass } = JSON.parse(readFileSync(SAVED, 'utf8'))
  for (const each of together) expect(each).toContain('bob@example.test')
  expect(pass).not.toBe(before.pass)
  expect(await run('tsswarm ui')).toBe(`${API}/ui/\n`)
  expect(await run('tsswarm context inspect')).not.toContain('TSWTKN')

  expect(await follow('Sign out', run)).toBe('Signed out of shop\n')
  await expect.poll(() => listStatuses(pass), WAIT).toEqual(['401', '401', '401'])
  expect(await run('tsswarm stack ls')).toContain('tsswarm sign-in')
  const asDocker = `curl -sS --cacert ca.pem -A Docker-Client/28.0.0 ${API}/services`
  expect(await run(asDocker)).toContain("Docker's client cannot use a sign-in")
})

test('tokens and passes work while the provider is down', LONG, async () => {
  const TSSWARM_TOKEN = (await admin('token create spare --role view')).trim()
  const page = await signIn('ada')
  await see(page, 'ada@example.test')
  await run('tsswarm sign-in --as ops', 'cy')
  await provider.stop()

  makeCommandDue()
  await makePageDue(page)
  expect(await run('tsswarm token whoami')).toMatch(/WARNING.*still work\nName: +cy@/)
  expect(await run('tsswarm token whoami', '', { TSSWARM_TOKEN })).toMatch(/Name: +spare/)
  expect(await run('tsswarm doctor')).toContain('nobody can sign in at')
  await see(page, 'Your sign-in ends within the hour', 'not-renewed')
  const start = (): Promise<string> => run('tsswarm sign-in')
  await expect.poll(start, WAIT).toContain('Tokens with a secret still work')
  const late = await open()
  await late.getByRole('button', { name: 'Sign in with' }).click()
  await see(late, 'Tokens with a secret still work', 'provider-down')

  await provider.start()
  await expect.poll(start, WAIT).toContain('Open this link')
})

test(
  'a sign-in outlasts a leader, and ends when the provider removes the person',
  LONG,
  async () => {
    const page = await open()
    await page.getByRole('button', { name: 'Sign in with' }).click()
    await page.getByLabel('Login').waitFor()
    expect(await admin('node ls')).toMatch(/h1 .*Leader/)
    await cluster.end(cluster.host(1), 'SIGKILL')
    await vi.waitFor(() => admin('node ls'), WAIT)
    await fillLoginForm(page, 'cy')
    await page.getByRole('button', { name: /^ops/ }).click()
    await see(page, 'cy@example.test operator')
    const pass = await readPass(page)
    await makePageDue(page)
    await expect.poll(() => readPass(page), WAIT).not.toBe(pass)

    await provider.removePerson('cy')
    await makePageDue(page)
    makeCommandDue()
    await see(page, 'cy@example.test is signed out', 'removed')
    expect(await run('tsswarm service ls')).toContain('has refused the sign-in')
    const logs = cluster.hosts.map(({ name }) =>
      readFileSync(join(FOLDER, '..', `${name}.log`), 'utf8'),
    )
    expect([...logs, await admin('audit --json')].join()).not.toContain(SECRET)
  },
)
