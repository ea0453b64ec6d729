/**
 * Follows docs/logins.md word for word, with oauth2-proxy, a real OpenID Connect provider and
 * Chromium. The site's tasks pass their connections to a server in this process. The tests build on
 * each other.
 */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { TOKEN_PREFIX } from '../../lib/api-token.ts'
import { launchBrowser, openLink } from '../browser.ts'
import { fillLoginForm, type OidcProvider, startOidcProvider } from '../oidc-provider.ts'
import { BRIEF_WATCH, type Cluster, IMAGE, openCluster } from './cluster.ts'
import { Guide } from './guide.ts'
import { writeOauth2ProxyImage } from './oauth2-proxy.ts'

const GUIDE = readFileSync(join(import.meta.dirname, '../../docs/logins.md'), 'utf8')
const SLOW = { timeout: 60_000, interval: 500 }
const [SITES, PREVIEWS] = ['staff.example.test', 'preview.example.test']
const WIKI = `https://wiki.${SITES}`
const SITE_PORT = 8_600
const EMAIL = 'x-auth-request-email'
const WEBSOCKET_GUID = '258EAFA5-E914-47DA-95CA-C5AB0DC85B11'

let cluster: Cluster
let guide: Guide
let provider: OidcProvider
let browser: Browser
let ann: Page
let relay: readonly string[]
/** The requests that have reached the site, apart from probes and icons. */
const arrivals: string[] = []

const site = createServer(async (request, response) => {
  const { method, url, headers } = request
  let bytes = 0
  for await (const piece of request) bytes += piece.length
  const emails = Object.entries(headers).filter(([name]) => name.replaceAll('_', '-') === EMAIL)
  const line = `${method} ${url} ${bytes} ${emails.map(([, value]) => value)}`
  if (headers['user-agent'] !== 'tsswarm-probe' && url !== '/favicon.ico') arrivals.push(line)
  response.setHeader('content-type', 'text/html').end(line)
}).on('upgrade', ({ headers }, socket) => {
  const accept = createHash('sha1').update(headers['sec-websocket-key'] + WEBSOCKET_GUID)
  const greeting = Buffer.from(`hello ${headers[EMAIL]}`)
  socket.on('error', () => undefined)
  socket.write(
    `HTTP/1.1 101 OK\r\nconnection: upgrade\r\nupgrade: websocket\r\nsec-websocket-accept: ${accept.digest('base64')}\r\n\r\n`,
  )
  socket.end(Buffer.from([0x81, greeting.length, ...greeting]))
})

beforeAll(async () => {
  cluster = await openCluster(90, { hosts: 1, managers: 1 })
  const { address, netns } = cluster.host(1)
  const archive = join(cluster.state.place.folder, 'oauth2-proxy.tar')
  writeOauth2ProxyImage(archive)
  await run('image', 'load', '--input', archive)
  const client = { id: 'sites', secret: 'a secret' }
  const redirectUris = [SITES, PREVIEWS].map((domain) => `https://auth.${domain}/oauth2/callback`)
  provider = await startOidcProvider({
    issuer: `http://${address}:9000`,
    netns,
    clients: [{ ...client, redirectUris }],
    people: [
      { login: 'ann', email: 'ann@example.test', groups: ['staff'] },
      { login: 'bob', email: 'bob@example.test', groups: ['guests'] },
    ],
  })
  const uplink = uplinkAddressOf(cluster.state.place.net)
  await once(site.listen(SITE_PORT, uplink), 'listening')
  relay = ['nc', '-ll', '-p', '80', '-e', 'nc', uplink, String(SITE_PORT)]
  const quick = ['--stop-grace-period', '1s', '--update-monitor', '1s']
  await run('service', 'create', '--name', 'wiki', ...quick, IMAGE, ...relay)
  const variables = { ISSUER: provider.issuer, CLIENT_ID: client.id, CLIENT_SECRET: client.secret }
  guide = new Guide(GUIDE, cluster, { ...variables, SITES, PREVIEWS })
  browser = await launchBrowser(
    undefined,
    '--no-proxy-server',
    `--host-resolver-rules=MAP *.example.test ${address}, MAP * ~NOTFOUND, EXCLUDE ${address}, EXCLUDE 127.0.0.1, EXCLUDE localhost`,
  )
  ann = await newVisitor()
})

afterAll(async () => {
  await browser?.close()
  await provider?.close()
  site.close().closeAllConnections()
  cluster.close()
})

function run(...args: readonly string[]): Promise<string> {
  return mustTsswarm(cluster.host(1), ...args)
}

/** The visitor claims to be somebody else in each request. */
async function newVisitor(): Promise<Page> {
  const extraHTTPHeaders = { [EMAIL]: 'boss@example.test', X_Auth_Request_Email: 'boss' }
  return (await browser.newContext({ ignoreHTTPSErrors: true, extraHTTPHeaders })).newPage()
}

/** Opens the URL until the routers know it, and send the visitor to the provider's form. */
async function expectForm(page: Page, url: string): Promise<void> {
  const visit = () => page.goto(url).then(() => page.url(), String)
  await expect.poll(visit, SLOW).toContain(`${provider.issuer}/interaction/`)
}

async function signIn(page: Page, url: string): Promise<string | null> {
  await expectForm(page, url)
  await fillLoginForm(page, 'ann')
  await page.waitForURL(({ hostname }) => hostname.endsWith('.test'))
  expect(page.url(), await page.innerText('body')).toBe(url)
  return page.textContent('body')
}

function openWebSocket(page: Page): Promise<unknown> {
  return page.evaluate(`new Promise((resolve) => {
    const socket = new WebSocket('wss://wiki.${SITES}/live')
    socket.onmessage = ({ data }) => resolve(data)
    socket.onerror = () => resolve('refused')
  })`)
}

test('Run oauth2-proxy', async ({ task }) => {
  expect(await guide.follow(task.name)).toContain(`https://auth.${SITES}`)
})

test('Protect a site', async ({ task }) => {
  expect(await guide.follow(task.name)).toMatch(/^wiki\.\S+ +wiki:80 +1\/1 +auth_proxy /m)

  expect(await signIn(ann, `${WIKI}/page?a=1&b=2`)).toBe('GET /page?a=1&b=2 0 ann@example.test')
  expect(arrivals.splice(0)).toHaveLength(1)
})

test('the dashboard shows the login', async () => {
  const link = await openLink(cluster.host(1).socket)
  onTestFinished(link.close)
  const page = await browser.newPage()

  await page.goto(link.url)
  await page.getByRole('link', { name: 'Routes' }).click()

  expect(await page.getByText('login:').innerText()).toBe('login: auth_proxy:4180/')
})

test('a WebSocket knows its visitor, and a large POST arrives once', async () => {
  const post = `fetch('/upload', { method: 'POST', body: new Uint8Array(20e6) }).then(({ status }) => status)`

  expect(await openWebSocket(ann)).toBe('hello ann@example.test')
  expect(await ann.evaluate(post)).toBe(200)
  expect(arrivals.splice(0)).toEqual(['POST /upload 20000000 ann@example.test'])
})

test('a person of another group stays outside', async () => {
  const bob = await newVisitor()
  await expectForm(bob, WIKI)

  await fillLoginForm(bob, 'bob')

  await bob.getByText('Forbidden').waitFor()
  expect((await bob.goto(WIKI))?.status()).toBe(403)
  expect(arrivals).toEqual([])
})

test('a dead login service means 503, also with a valid cookie, and doctor names it', async () => {
  await run('service', 'scale', 'auth_proxy=0')

  await expect.poll(async () => (await ann.goto(WIKI))?.status(), SLOW).toBe(503)
  arrivals.length = 0
  expect(await openWebSocket(ann)).toBe('refused')
  await expect
    .poll(async () => (await tsswarm(cluster.host(1), ['doctor'])).stdout, SLOW)
    .toMatch(/login\s+service\s+auth_proxy\s+has\s+no\s+healthy\s+task/)
  expect(arrivals).toEqual([])

  await run('service', 'scale', 'auth_proxy=1')
  await expect.poll(async () => (await ann.goto(WIKI))?.status(), SLOW).toBe(200)
})

test('a visitor who has signed out must sign in again', async () => {
  await ann.goto(`${provider.issuer}/session/end`)
  await ann.getByRole('button', { name: 'Sign out' }).click()
  await ann.getByText('You are signed out').waitFor()
  expect((await ann.goto(WIKI))?.url()).toBe(`${WIKI}/`)
  arrivals.length = 0

  await ann.goto(`https://auth.${SITES}/oauth2/sign_out`)

  await expectForm(ann, WIKI)
  expect(arrivals).toEqual([])
})

test('Protect all previews', async ({ task }) => {
  const [token = ''] = new RegExp(`${TOKEN_PREFIX}\\S+`).exec(await guide.follow(task.name)) ?? []
  const host = `shop-pr-1.${PREVIEWS}`
  const file = join(guide.folder, 'compose.json')
  const web = { image: IMAGE, command: relay, ports: ['80'], deploy: BRIEF_WATCH }
  writeFileSync(file, JSON.stringify({ services: { web } }))
  const route = ['--route', `web=${host}:80`]
  const deploy = ['stack', 'deploy', '-c', file, '--expires', '1h', ...route, 'shop-pr-1']

  const { exitCode, stdout, stderr } = await tsswarm(cluster.host(1), deploy, {
    TSSWARM_TOKEN: token,
  })

  expect([exitCode, stdout + stderr]).toEqual([
    0,
    expect.stringContaining('leaves out the published port'),
  ])
  expect(await run('audit')).toMatch(/previews +socket +ok .*shop-pr-1/)
  expect(await signIn(await newVisitor(), `https://${host}/`)).toBe('GET / 0 ann@example.test')
  expect(guide.unread.map((section) => section.split('\n')[0])).toEqual(['Details'])
})
