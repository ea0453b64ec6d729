/**
 * Tests the dashboard in Chromium, on a cluster with real containers. Elements are located by their
 * ARIA roles and names, so the tests also check what a screen reader sees. If the variable
 * DASHBOARD_SHOTS names a folder, the tests save screenshots there.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Browser, Locator, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import {
  buildImage,
  busyboxLayer,
  formatOciArchive,
  pushImage,
} from '../../deploy/quickstart/image.ts'
import { type DashboardLink, launchBrowser, openLink } from '../browser.ts'
import { GIT_TOKEN, GitRepository, type GitServer, startGitServer } from '../git-server.ts'
import { asJson, asList, type Cluster, IMAGE, openCluster, serviceSpec } from './cluster.ts'
import { REGISTRY_USER } from './image-host.ts'
import { waitFor } from './waits.ts'

const CLUSTER = 74
/** An image whose program exits on SIGTERM, for services that have the default grace period. */
const QUICK_IMAGE = 'quick:1'
const WAIT_MS = 60_000
const FIRST_SCRIPTS_BYTES_MAX = 60_000
const MARKUP = '<img src=x onerror=alert(1)>'
const STOPPABLE = 'trap "exit 0" TERM; while :; do sleep 1000 & wait; done'
const TALKER = `trap "exit 0" TERM
printf '\\033[31mred\\033[0m ${MARKUP}\\033[2J\\n'
i=0; while :; do i=$((i+1)); echo "tick $i"; sleep 0.5 & wait; done`

let cluster: Cluster
let browser: Browser
let page: Page
let registry: ChildProcess | undefined
let registryAddress: string | undefined
const links: DashboardLink[] = []
/**
 * The exceptions, browser dialogs and Content-Security-Policy violations that have occurred on any
 * page.
 */
const incidents: string[] = []

beforeAll(async () => {
  const flags = ['--api', 'tcp://0.0.0.0:2376', '--insecure-registry', '198.18.0.0/15']
  cluster = await openCluster(CLUSTER, { hosts: 2, managers: 1, flags, prepare: addQuickImage })
  // Chromium aborts its requests whenever a network interface appears. The cluster creates
  // interfaces, so the browser is launched only after the cluster is up.
  browser = await launchBrowser()
  await create({
    ...serviceSpec({ name: 'web', replicas: 2, command: ['sh', '-c', TALKER] }),
    Labels: { [MARKUP]: `${MARKUP}\u202e` },
  })
  page = await signIn()
})

afterEach(() => {
  expect(incidents.splice(0)).toEqual([])
})

afterAll(async () => {
  await browser?.close()
  for (const link of links) link.close()
  registry?.kill('SIGKILL')
  cluster?.close()
})

async function addQuickImage({ stateDirectory }: Host): Promise<void> {
  // A task with a route runs only once it listens.
  const config = { Cmd: ['sh', '-c', `httpd -p 80; ${STOPPABLE}`] }
  const image = buildImage({ name: QUICK_IMAGE, layers: [busyboxLayer()], config })
  writeFileSync(join(stateDirectory, '..', 'images', 'quick.tar'), formatOciArchive([image]))
}

function create(spec: object): Promise<unknown> {
  return cluster.call(cluster.host(1), 'POST', '/services/create', spec)
}

async function signIn(...flags: readonly string[]): Promise<Page> {
  const link = await openLink(cluster.host(1).socket, ...flags)
  links.push(link)
  const opened = await openPage(link.url, 1_440)
  await opened.getByRole('heading', { name: 'Cluster' }).waitFor()
  return opened
}

async function openPage(url: string, width: number): Promise<Page> {
  const viewport = { width, height: width < 800 ? 844 : 900 }
  const opened = await browser.newPage({ viewport, ignoreHTTPSErrors: true })
  opened.setDefaultTimeout(WAIT_MS)
  opened.on('pageerror', (error) => incidents.push(String(error)))
  opened.on('dialog', (dialog) => incidents.push(`dialog: ${dialog.message()}`))
  opened.on('console', (message) => {
    if (/Content.Security.Policy|Trusted/.test(message.text())) incidents.push(message.text())
  })
  await opened.goto(url, { waitUntil: 'commit' })
  return opened
}

async function visit(path: string, target: Page = page): Promise<void> {
  await target.goto(new URL(`#/${path}`, target.url()).href)
}

function button(name: string, within: Page | Locator = page): Locator {
  return within.getByRole('button', { name, exact: true })
}

/** Clicks the named button in the open dialog, and waits for the action to succeed. */
async function confirm(name: string, target: Page = page): Promise<void> {
  await button(name, target.getByRole('dialog')).click()
  await target.getByRole('dialog').waitFor({ state: 'detached' })
}

function expectText(locator: Locator, text: string | RegExp): Promise<void> {
  return expect
    .poll(async () => (await locator.allInnerTexts()).join('\n'), { timeout: WAIT_MS })
    .toMatch(text)
}

/** Checks that nothing is cut off at the sides of the page or its dialog. */
async function look(target: Page, name: string): Promise<void> {
  const folder = process.env['DASHBOARD_SHOTS']
  const path = join(folder ?? '', `${name}-${target.viewportSize()?.width}.png`)
  if (folder !== undefined) await target.screenshot({ path })
  const overflowing = await target.evaluate(`[...document.querySelectorAll('html, dialog, nav, td')]
    .filter((each) => each.scrollWidth > each.clientWidth + 1).map((each) => each.outerHTML.slice(0, 200))`)
  expect.soft([name, overflowing]).toEqual([name, []])
}

/** Starts a registry that needs a password and has the image `private:latest`. Returns its address. */
async function startRegistry(): Promise<string> {
  const { folder } = cluster.state.place
  const [config, users] = [join(folder, 'registry.yml'), join(folder, 'htpasswd')]
  const address = `${cluster.host(1).address}:5000`
  writeFileSync(users, REGISTRY_USER.htpasswd)
  writeFileSync(
    config,
    `version: 0.1
storage: {inmemory: {}}
http: {addr: "${address}", secret: s}
auth: {htpasswd: {realm: private, path: ${users}}}`,
  )
  const command = [`--net=/run/netns/${cluster.host(1).netns}`, 'docker-registry', 'serve', config]
  registry = spawn('nsenter', command, { stdio: 'ignore' })
  await waitFor('the registry', WAIT_MS, () =>
    fetch(`http://${address}/v2/`).catch(() => undefined),
  )
  const image = buildImage({
    name: 'private:latest',
    layers: [busyboxLayer()],
    config: { Cmd: ['sh'] },
  })
  await pushImage(
    `http://${address}`,
    image,
    `Basic ${btoa(`${REGISTRY_USER.name}:${REGISTRY_USER.password}`)}`,
  )
  return address
}

test('the first view needs few scripts', async () => {
  const sizes = await page.evaluate<number[]>(`performance.getEntriesByType('resource')
    .filter(({ name }) => name.endsWith('.js')).map(({ encodedBodySize }) => encodedBodySize)`)

  expect(Math.min(...sizes)).toBeGreaterThan(0)
  expect(sizes.reduce((sum, size) => sum + size)).toBeLessThan(FIRST_SCRIPTS_BYTES_MAX)
})

test.each([
  [1, 'Nodes'],
  [2, 'Reload the page'],
])('a screen whose script has failed %i times shows "%s"', async (times, text) => {
  await using opened = await signIn()
  await opened.route('**/screens/nodes.js*', (route) => route.abort(), { times })

  await visit('nodes', opened)

  await opened.locator('main h1, main [role=alert]').filter({ hasText: text }).waitFor()
})

test('a user finds out why services are not running', async () => {
  const crash = serviceSpec({
    name: 'crash',
    command: ['sh', '-c', 'echo no database >&2; exit 3'],
  })
  const TaskTemplate = { ...asJson(crash['TaskTemplate']), RestartPolicy: { Condition: 'none' } }
  await create({ ...crash, TaskTemplate })
  await create(serviceSpec({ name: 'trainer', constraints: ['node.labels.gpu==yes'] }))
  const problems = page.getByRole('region', { name: 'Problems' })

  await expectText(problems, /"trainer" has 0 of 1 tasks running\s+no suitable node.*gpu==yes/)
  await expectText(page.getByRole('region', { name: 'Without a node' }), 'trainer')
  await problems.getByRole('link', { name: '"crash" has 0 of 1 tasks running' }).click()
  await expectText(page.getByRole('region', { name: 'Recent errors' }), /exit \(3\).*no database/s)
})

test('a user watches a rollout, pauses it and rolls it back', async () => {
  // After the update, the new tasks never become healthy, so the rollout gets stuck on the first
  // replica.
  const spec = serviceSpec({ name: 'api', replicas: 2 })
  const Healthcheck = {
    Test: ['CMD-SHELL', 'test -z "$BROKEN"'],
    Interval: 600e9,
    StartPeriod: 600e9,
    StartInterval: 5e8,
  }
  const template = asJson(spec['TaskTemplate'])
  const ContainerSpec = { ...asJson(template['ContainerSpec']), Healthcheck }
  await create({
    ...spec,
    TaskTemplate: { ...template, ContainerSpec },
    UpdateConfig: { Parallelism: 1, Order: 'start-first' },
    RollbackConfig: { Monitor: 1e6 },
  })
  const before = await cluster.untilRunning(cluster.host(1), 'api', 2)
  await visit('services/api')
  await expectText(page.getByRole('main'), 'tsswarm service forward api ')
  const rollout = page.getByRole('region', { name: 'Rollout' })

  await button('Update').click()
  await page.getByLabel('Set variables').fill('BROKEN=yes')
  await expectText(page.getByRole('dialog'), /2 tasks would restart.*--env-add BROKEN=yes api/s)
  await confirm('Update')
  await expectText(rollout, /updating\s+0 of 2 up to date/)
  await expectText(rollout, 'waits for its health check')
  await expectText(rollout, 'waits for its turn')
  await button('Pause rollout').click()
  await confirm('Pause')
  await expectText(rollout, 'update paused on request')
  await button('Roll back').click()
  await confirm('Roll back')

  await expectText(rollout, /rolled back\s+2 of 2 up to date/)
  expect(await cluster.untilRunning(cluster.host(1), 'api', 2)).toEqual(before)
})

test('a user follows, pauses and filters the logs of all tasks', async () => {
  await visit('services/web/logs')
  const log = page.getByRole('log')

  // On a slow machine, the first lines have scrolled away, and the browser does not render them.
  await log.getByText(/ web\.1 tick 1$/).waitFor({ state: 'attached' })
  await log.getByText(/ web\.2 tick 1$/).waitFor({ state: 'attached' })
  await button('Pause').click()
  const follow = page.getByRole('button', { name: /^Follow/ })
  await follow.waitFor()
  const paused = await log.innerText()
  await expectText(follow, /\(\d+ new\)/)
  expect(await log.innerText()).toBe(paused)
  await follow.click()
  await expect.poll(async () => (await log.innerText()).length).toBeGreaterThan(paused.length)
  await page.getByLabel('Filter lines').fill('RED')

  await expect.poll(() => log.innerText()).toMatch(/^(?:\S+ web\.\d red .*\n?){2}$/)
  expect(page.url()).toMatch(/logs\?find=RED$/)
})

test('a user searches the logs of a service, and of a removed stack', async () => {
  const command = ['sh', '-c', `echo other; echo last words; ${STOPPABLE}`]
  await create({
    ...serviceSpec({ name: 'past_web', command }),
    Labels: { 'com.docker.stack.namespace': 'past' },
  })
  await visit('services/past_web/logs')
  const log = page.getByRole('log')
  await expectText(log, 'last words')
  const search = async (text: string): Promise<void> => {
    await page.getByLabel('Text in all logs').fill(text)
    await button('Search logs').click()
  }

  await search('absent')
  await expectText(log, 'No line contains this text')
  await cluster.call(cluster.host(1), 'DELETE', '/services/past_web')
  await page.getByText('There is no such service').waitFor()
  await visit('stacks/past/logs')
  await expectText(log, 'other')
  await search('words')

  await expect.poll(() => log.innerText()).toMatch(/^\w+ \d+ \S+ past_web\S* last words$/)
})

test('a user opens a shell in a task on another node', async () => {
  const worker = await cluster.nodeOf(cluster.host(1), cluster.host(2))
  const tasks = await cluster.untilRunning(cluster.host(1), 'web', 2)
  await visit(`services/web/terminal?task=${tasks.find(({ nodeId }) => nodeId === worker.id)?.id}`)
  const screen = page.locator('.xterm-rows')

  await button('Open shell').click()
  await expectText(screen, '#')
  await page.keyboard.type('echo $((6*7)); exit 5\n')

  await expectText(screen, /^42$/m)
  await page.getByText('The command ended with exit code 5.').waitFor()
})

test('markup and control characters stay text', async () => {
  const { id } = await cluster.nodeOf(cluster.host(1), cluster.host(1))
  await cluster.updateNode(cluster.host(1), id, { Labels: { note: MARKUP } })
  await create(serviceSpec({ name: 'missing', command: [`/${MARKUP}`] }))
  const screens = [
    ['cluster', `/${MARKUP}`],
    ['services/missing', `/${MARKUP}`],
    ['events', `/${MARKUP}`],
    ['services/web', `${MARKUP}=${MARKUP}\\u202e`],
    ['services/web/settings', `${MARKUP}\\u202e`],
    ['services/web/logs', `red ${MARKUP}\\u001b[2J`],
    [`nodes/${id}`, `note=${MARKUP}`],
    [`services/${encodeURIComponent(MARKUP)}`, `There is no service ${MARKUP}`],
  ]
  for (const [path = '', text = ''] of screens) {
    await visit(path)

    await expect.poll(() => page.getByRole('main').textContent(), { message: path }).toContain(text)
    expect(await page.locator('main img').count()).toBe(0)
  }
  await cluster.call(cluster.host(1), 'DELETE', '/services/missing')
})

test('a user deploys a stack from its plan', async () => {
  const file = `services:
  cart:
    image: ${IMAGE}
    command: [sh, -c, '${STOPPABLE}']
    volumes: ['data:/data']
    environment: { PASSWORD: hunter2 }
volumes:
  data:
`
  await visit('stacks')
  await page.getByRole('link', { name: 'New stack' }).click()
  await page.getByLabel('Name').fill('shop')
  await page.getByLabel('Compose file').fill(file.replace('command', 'comand'))
  await button('Show plan').click()
  await expectText(page.getByRole('alert'), /compose\.yaml:4.*comand/)
  await page.getByLabel('Compose file').fill(file)
  expect(await button('Deploy').count()).toBe(0)

  await button('Show plan').click()
  await expectText(page.getByRole('list', { name: 'Plan' }), /create\s+service shop_cart/)
  await button('Deploy').click()

  await expectText(page.getByRole('table', { name: 'Services' }), /shop_cart\s+running\s+1\/1/)
  await visit('resources/volumes')
  await expectText(page.getByRole('table', { name: 'Volumes' }), /shop_data\s+h\d\s+shop_cart/)
})

test('a user keeps one preview, and lets another expire', async () => {
  for (const name of ['pr-1', 'pr-2']) {
    const Labels = { 'com.docker.stack.namespace': name }
    const Services = [{ Spec: { ...serviceSpec({ name: `${name}_web`, replicas: 0 }), Labels } }]
    const body = { Services, ExpiresSeconds: 7_200 }
    await cluster.call(cluster.host(1), 'POST', `/tsswarm/v1/stacks/${name}`, body)
  }
  await visit('stacks')
  await expectText(page.getByRole('row', { name: /pr-1/ }), /in \d/)

  await visit('stacks/pr-1')
  await expectText(page.getByRole('main'), /This stack is a preview. It removes itself in \d/)
  await look(page, 'preview')
  await button('Keep').click()
  await confirm('Keep')
  await button('Keep').waitFor({ state: 'detached' })
  await visit('stacks/pr-2')
  await button('Expire now').click()
  await confirm('Expire')

  await expectText(page.getByRole('main'), /There is no stack pr-2/)
  await cluster.call(cluster.host(1), 'DELETE', '/tsswarm/v1/stacks/pr-1')
})

test('the file of a stack hides the values of variables until the user asks', async () => {
  await visit('stacks/shop/file?file=generated')
  const file = page.getByLabel('Compose file')
  expect(await file.inputValue()).toContain('PASSWORD: ••••••')
  expect(await file.isEditable()).toBe(false)

  await page.getByLabel('Show the values of variables').check()

  await expect.poll(() => file.inputValue()).toContain('PASSWORD: hunter2')
  expect(await file.isEditable()).toBe(true)
})

test('a link may name a node, and its screen says that its code is loading', async () => {
  await visit('cluster')
  await page.reload()
  await page.getByRole('heading', { name: 'Cluster', exact: true }).waitFor()
  const released = Promise.withResolvers<void>()
  await page.route('**/screens/node.js*', (route) => released.promise.then(() => route.continue()))

  await page.evaluate("location.hash = '#/nodes/h1'")

  await expectText(page.getByRole('main'), /^Loading…$/)
  released.resolve()
  await page.getByRole('heading', { name: 'h1', exact: true }).waitFor()
  await page.unrouteAll({ behavior: 'wait' })
})

test('a user moves a volume, and a viewer only sees it', async () => {
  const row = page.getByRole('table', { name: 'Volumes' })
  await visit('services/shop_cart')
  await expectText(row, /shop_data\s+ready\s+h\d/)
  const target = /ready\s+h1/.test(await row.innerText()) ? 'h2' : 'h1'
  await row.getByRole('link', { name: 'shop_data' }).click()
  await button('Move').click()
  await confirm('Move')

  await expectText(
    page.getByRole('table', { name: 'Recent operations' }),
    new RegExp(`move\\s+done\\s+${target}`),
  )
  await visit('events?type=data')
  await expectText(page.getByRole('table', { name: 'Events' }), /shop_data\s+move: succeeded/)
  const viewer = await signIn('--role', 'view')
  await visit('volumes/shop_data', viewer)
  await expectText(viewer.getByRole('main'), new RegExp(`Home\\s+${target}`))
  expect(await button('Move', viewer).count()).toBe(0)
  await expectText(viewer.getByRole('main'), /If the home dies now\s+\S.*Old copies/s)
  expect(await button('Discard copy 1', viewer).count()).toBe(0)
  await viewer.close()
})

test('a user adopts an old copy, and discards another', async () => {
  const copies = page.getByRole('table', { name: 'Old copies' })
  await visit('volumes/shop_data')
  await button('Adopt copy 1').click()
  await confirm('Adopt')
  await expectText(copies, /2\s+h\d\s+diverged/)
  await look(page, 'volume-copies')

  await button('Discard copy 2').click()
  await confirm('Discard')

  await copies.waitFor({ state: 'detached' })
})

test('an administrator sees how much of its quota a token uses', async () => {
  const token = { Name: 'ci', Role: 'deploy', Stacks: ['shop'], Quota: { Tasks: 20 } }
  await cluster.call(cluster.host(1), 'POST', '/tsswarm/v1/tokens', token)

  await visit('access')

  const row = /ci\s+deploy\s+stack shop\s+1\/20 tasks/
  await expectText(page.getByRole('table', { name: 'Tokens' }), row)
})

test('a user creates a service with a route, promotes its canary, scales it and removes it', async () => {
  await visit('services')
  await button('New service').click()
  await page.getByLabel('Name', { exact: true }).fill('extra')
  await page.getByLabel('Image').fill(QUICK_IMAGE)
  await page.getByLabel('Route').fill('extra.test:80')
  await confirm('Create')
  await expectText(page.getByRole('main'), '1 of 1 running')
  await visit('routes')
  const routes = page.getByRole('table', { name: 'Routes' })
  await expectText(routes, /extra\.test\s+extra\s+1 of 1\s+valid for/)
  await routes.getByRole('link', { name: 'extra', exact: true }).click()
  await mustTsswarm(
    cluster.host(1),
    'service',
    'update',
    '-d',
    '--force',
    '--canary',
    '10%',
    'extra',
  )
  await expectText(page.getByRole('table', { name: 'Versions' }), /canary\s+\S+\s+1 of 1\s+10%/)
  await button('Promote').click()
  await confirm('Promote')
  await expectText(page.getByRole('region', { name: 'Rollout' }), '1 of 1 up to date')

  await button('Scale').click()
  await page.getByLabel('Replicas').fill('0')
  await confirm('Scale')
  await expectText(page.getByRole('main'), '0 of 0 running')
  await button('Remove').click()
  await confirm('Remove')

  await expectText(page.getByRole('table', { name: 'Services' }), /^(?!.*extra).*shop_cart/s)
})

describe('without the command line', () => {
  const COMPOSE = `services:
  web:
    image: ${QUICK_IMAGE}
    command: [sh, -c, 'echo "word=$$WORD db=$$DB had=$$(cat /data/word)"; echo $$WORD >/data/word; httpd -p 80; ${STOPPABLE}']
    environment: { WORD: '\${WORD}' }
    env_file: db.env
    volumes: ['data:/data']
    deploy: { update_config: { monitor: 1s } }
volumes:
  data:
`
  let git: GitServer | undefined
  const dialog = (): Locator => page.getByRole('dialog')
  const fill = (label: string | RegExp, text: string): Promise<void> =>
    dialog().getByLabel(label).fill(text)
  const choose = (name: string, label: string): Promise<unknown> =>
    dialog().getByRole('combobox', { name }).selectOption({ label })
  const tableOf = (name: string): Locator => page.getByRole('table', { name, exact: true })
  const get = (path: string): Promise<unknown> => cluster.call(cluster.host(1), 'GET', path)
  const listSecrets = async (): Promise<readonly unknown[]> =>
    asList(await get('/secrets')).map((secret) => asJson(secret['Spec'])['Name'])
  const expectRefusal = async (verb: string, text: string | RegExp): Promise<void> => {
    await button(verb, dialog()).click()
    await expectText(dialog().getByRole('alert'), text)
  }
  const expectStart = async (line: string): Promise<void> => {
    const readLog = async (): Promise<unknown> => {
      const [task] = await cluster.untilRunning(cluster.host(1), 'cafe_web', 1)
      return get(`/tasks/${task?.id}/logs?stdout=1`)
    }
    await expect.poll(readLog, { timeout: WAIT_MS, interval: 250 }).toContain(`${line}\n`)
  }
  const lookTwice = async (name: string): Promise<void> => {
    for (const [width, height] of [
      [390, 844],
      [1_440, 900],
    ] as const) {
      await page.setViewportSize({ width, height })
      await look(page, name)
    }
  }

  afterAll(() => git?.close())

  test('a user creates a stack from Git, and corrects its token', async () => {
    const root = join(cluster.state.place.folder, 'git')
    new GitRepository(join(root, 'cafe.git')).commit(MARKUP, { 'prod.yaml': COMPOSE })
    git = await startGitServer(root, uplinkAddressOf(cluster.state.place.net))
    const { url, authority } = git
    const enterToken = async (token: string): Promise<void> => {
      await fill(/^Token/, token)
      await dialog().getByText('private certificate authority').click()
      await fill('Certificate of the authority', authority)
    }
    await visit('stacks')
    await button('New stack from Git').click()
    await fill(/^Name/, 'cafe')
    await fill(/^Repository/, 'git.test/cafe')
    await fill(/^Compose files/, 'prod.yaml')
    await fill(/^Routes/, 'web=cafe.test:80')
    await lookTwice('git-new')
    await enterToken('wrong')
    await dialog().getByText('Variables and env files').click()
    await fill('Variables of .env', 'WORD=one')
    await fill('Path of another env file', 'db.env')
    const file = { name: 'db.env', mimeType: 'text/plain' }
    await dialog()
      .getByLabel('Load a file')
      .last()
      .setInputFiles({ ...file, buffer: Buffer.from('\ufeffDB=main\r\n', 'utf16le') })
    await expect
      .poll(() => page.getByLabel('Variables of that file').inputValue())
      .toBe('DB=main\n')
    await expectRefusal('Create', 'invalid address of the repository')
    await lookTwice('git-new-refused')
    expect(await listSecrets()).not.toContain('cafe_git')
    expect(await get('/tsswarm/v1/stacks/cafe/settings')).toMatchObject({ Revision: 0, Routes: [] })
    await fill(/^Repository/, `${url}cafe.git`)
    await confirm('Create')
    await expectText(page.getByRole('main'), /not deployed.*store a valid token/s)
    await lookTwice('git-failed')
    await visit('stacks')
    await expectText(tableOf('Stacks'), /cafe\s+not deployed/)
    await page.getByRole('link', { name: 'cafe' }).click()

    await button('Change repository').click()
    await dialog().getByLabel('Enter other credentials').check()
    await enterToken(GIT_TOKEN)
    await lookTwice('git-change')
    await confirm('Save')

    await expectText(tableOf('Commits'), /deployed\s+<img src=x/)
    await expectStart('word=one db=main had=')
    expect(await page.locator('main img').count()).toBe(0)
  })

  test('a user sees the weaknesses of a stack, and the commands that a session may not replace', async () => {
    await expectText(tableOf('Protection'), /cafe_web\s+no: .*all data\s+none\s+\S*cafe\.test/s)
    await expectText(page.getByRole('list', { name: 'Risks' }), /cafe_data.*tsswarm \w+/s)
    await lookTwice('stack-protection')
    await visit('cluster')
    const protection = page.getByRole('region', { name: 'Protection' })
    await expectText(protection, /mirrors and checkpoints off.*cafe_web/s)
    await lookTwice('home-protection')

    await protection.getByText('Mirrors, backups and the recovery file').click()

    await expectText(protection, /only on the command line:\s+tsswarm swarm update --backup-to/)
    await protection.getByText('tsswarm backup recovery-file').scrollIntoViewIfNeeded()
    await lookTwice('home-production')
    const statuses = await page.evaluate(`import("/ui/data/api.js").then(({ call }) =>
      Promise.all(["POST /production", "POST /backup/recovery-file"].map((key) =>
        call(key, { body: {} }).catch(({ status }) => status))))`)
    expect(statuses).toEqual([403, 403])
  })

  test('a user sets up the backups of a volume, makes one, and changes their schedule', async () => {
    await visit('stacks/cafe')
    await tableOf('Volumes').getByRole('link', { name: 'not set up' }).click()
    await button('Set up backups').click()
    await fill(/^Repository/, 's3:no-bucket')
    await fill('Access key ID', 'id')
    await fill('Secret access key', 'key')
    await dialog().getByRole('button', { name: 'Save' }).click()
    expect(await dialog().locator('input:invalid').getAttribute('type')).toBe('checkbox')
    await dialog().getByLabel('I have stored it').check()
    await lookTwice('backup-setup')
    await expectRefusal('Save', 'the repository of a backup must be')
    expect(await listSecrets()).not.toContainEqual(expect.stringContaining('backup'))
    await fill(/^Repository/, join(cluster.state.place.folder, 'backups'))
    // A schedule would begin a backup of its own, and hide the button meanwhile.
    await choose('Schedule', 'only on request')
    await lookTwice('backup-setup-refused')
    await confirm('Save')
    await button('Back up').click()
    await confirm('Back up')
    await expectText(tableOf('Backups'), 'with the tasks stopped')

    await button('Change settings').click()
    await choose('Schedule', 'every week')
    await fill('Time of day', '04:30')
    await fill('Keep weekly', '')
    await confirm('Save')

    await expectText(
      page.getByRole('main'),
      /168h, from 04:30.*3 last, 7 daily, 6 monthly.*cafe_data_backup-password\s/s,
    )
    await lookTwice('backups')
  })

  test('a user changes the variables and routes of a stack that follows a branch', async () => {
    await visit('stacks/cafe/variables')
    await button('Change WORD in .env').click()
    await fill('New value', 'two')
    await confirm('Save')
    await expectText(tableOf('Revisions'), /Revision 3 deployed.*changed WORD/s)
    await expectStart('word=two db=main had=one')
    await lookTwice('stack-variables')
    await visit('stacks/cafe/routes')
    await button('Change cafe.test').click()
    await fill(/^Route/, 'no host')
    await expectRefusal('Save', 'no host')
    await lookTwice('stack-route-refused')
    await fill(/^Route/, 'www.cafe.test:80')

    await confirm('Save')

    await expectText(tableOf('Routes'), /^(?!.*\scafe\.test).*www\.cafe\.test\s+cafe_web/s)
    await expectText(
      tableOf('Remembered routes'),
      /www\.cafe\.test:80\s+web\s+administrator\s+active/,
    )
    await lookTwice('stack-routes')
  })

  test('a viewer sees the variables, routes and backups, but no value and no action', async () => {
    const viewer = await signIn('--role', 'view')
    const screens = [
      ['stacks/cafe', /Commit.*Survives a lost host/s],
      ['stacks/cafe/variables', /^(?!.*\btwo\b).*WORD.*Revision 3/s],
      ['stacks/cafe/routes', 'active'],
      ['volumes/cafe_data/backups', /Made.*with the tasks stopped/s],
    ] as const
    for (const [path, text] of screens) {
      await visit(path, viewer)
      await expectText(viewer.getByRole('main'), text)

      const buttons = await viewer.locator('main button:not(th *, .copyable *)').allInnerTexts()
      expect(buttons.filter((each) => each !== 'Refresh')).toEqual([])
    }
    await viewer.close()
  })

  test('a user restores a backup into a new volume, and in place', async () => {
    const restore = page.getByRole('button', { name: /^Restore \w{8}$/ }).last()
    await visit('volumes/cafe_data/backups')
    await restore.click()
    await fill('Name of the new volume', 'cafe_data')
    await expectRefusal('Restore', 'volume cafe_data exists')
    await fill('Name of the new volume', 'cafe_copy')
    await confirm('Restore')
    await page.getByRole('heading', { name: 'cafe_copy', exact: true }).waitFor()
    await expectText(tableOf('Recent operations'), /restore\s+done/)
    await visit('volumes/cafe_data/backups')
    await restore.click()
    await choose('Restore', 'in place of the present data')
    await expectText(dialog(), /present data of cafe_data on h\d.* is set aside.*cafe_web restart/s)
    await lookTwice('restore')

    await confirm('Replace the data')

    await expectText(page.getByRole('main'), /Backup \w{8} was restored/)
    // The former task has stopped by now. It wrote "two", so only the backup has "one".
    await expectStart('word=two db=main had=one')
    await page.getByRole('link', { name: 'Overview' }).click()
    await tableOf('Old copies').waitFor()
    await cluster.call(cluster.host(1), 'DELETE', '/tsswarm/v1/stacks/cafe')
  })

  test('a user stores variables for a stack from the editor, rolls them back and deploys them', async () => {
    const setVariables = async (text: string): Promise<void> => {
      await button('Set variables').click()
      await fill(/^Variables/, text)
      await lookTwice('stack-variables-set')
      await confirm('Save')
    }
    const expectHost = (Hostname: string): Promise<void> =>
      expect
        .poll(() => get('/services/bar_site'))
        .toMatchObject({ Spec: { TaskTemplate: { ContainerSpec: { Hostname } } } })
    await visit('stacks?new=1')
    await page.getByLabel('Name').fill('bar')
    await setVariables('HOST=first')
    await page
      .getByLabel('Compose file')
      .fill(`services:\n  site: { image: '${QUICK_IMAGE}', scale: 0, hostname: '\${HOST}' }\n`)
    await button('Show plan').click()
    await button('Deploy').click()
    await page.getByRole('link', { name: 'Variables' }).click()
    await expectHost('first')
    await setVariables('HOST=second\nOTHER=x')
    await button('Remove OTHER in .env').click()
    await confirm('Remove')
    await expectText(page.getByRole('main'), 'Revision 3 of the variables is not deployed yet')
    await lookTwice('stack-variables-pending')

    await button('Deploy').click()
    await confirm('Deploy')
    await expectHost('second')
    await button('Roll back to revision 1').click()
    await confirm('Roll back')
    await button('Deploy').click()
    await confirm('Deploy')

    await expectHost('first')
    await button('Remove all').click()
    await confirm('Remove')
    await expectText(page.getByRole('main'), 'No stored variables')
  })
})

test('a user finds a node with the keyboard and drains it', async () => {
  await page.keyboard.press('/')
  await page.getByRole('combobox', { name: 'Name or ID' }).waitFor()
  await page.keyboard.type('h2')
  await page.getByRole('option', { name: 'h2 node', selected: true }).waitFor()
  await page.keyboard.press('Enter')

  await button('Drain').press('Enter')
  await expectText(page.getByRole('dialog'), 'web: 1 task would move')
  await confirm('Drain')

  await expectText(page.getByRole('region', { name: 'Drain' }), 'All tasks have left this node.')
  const manager = await cluster.nodeOf(cluster.host(1), cluster.host(1))
  const tasks = await cluster.untilRunning(cluster.host(1), 'web', 2)
  expect(tasks.map(({ nodeId }) => nodeId)).toEqual([manager.id, manager.id])
})

test('the "view" role sees no actions, and the server refuses its changes', async () => {
  const viewer = await signIn('--role', 'view')
  const { id } = await cluster.nodeOf(cluster.host(1), cluster.host(1))
  await viewer.getByRole('link', { name: 'Services' }).waitFor()
  const actions =
    /^(?:Update|Scale|Restart|Roll back|Remove.*|Drain|Labels|New .*|Show plan|Terminal|Shell.*)$/
  const screens = [
    ['services/api', 'api.1'],
    [`nodes/${id}`, 'web.1'],
    ['stacks', 'shop'],
    ['stacks/shop/file', 'File'],
    ['resources/networks', 'shop_default'],
  ]
  for (const [path = '', text = ''] of screens) {
    await visit(path, viewer)
    await expectText(viewer.getByRole('main'), text)

    for (const role of ['button', 'link'] as const)
      expect(await viewer.getByRole(role, { name: actions }).allInnerTexts()).toEqual([])
  }
  expect(await viewer.getByRole('link', { name: 'Access' }).count()).toBe(0)
  const requests = [
    'DELETE /services/web',
    `POST /nodes/${id}/update`,
    'POST /tsswarm/v1/services/api/pause',
  ]
  const statuses = await viewer.evaluate(`import("/ui/data/api.js").then(({ send }) =>
    Promise.all(${JSON.stringify(requests)}.map((each) => send(each).catch(({ status }) => status))))`)
  expect(statuses).toEqual([403, 403, 403])
  await viewer.close()
  await visit('events/audit?find=denied')
  await expectText(page.getByRole('table'), /denied\s+web\s+DELETE/)
})

describe.each([1_440, 390])('at %i pixels', (width) => {
  let admin: Page
  let viewer: Page
  let adminToken: string

  const signInWith = async (token: string): Promise<Page> => {
    const opened = await openPage(`https://${cluster.host(1).address}:2376/ui/#/stacks`, width)
    const field = opened.getByLabel('Token')
    await field.fill(`${token.slice(0, -4)}0000`)
    await button('Sign in', opened).click()
    await expectText(opened.getByRole('alert'), 'the token is not valid')
    await look(opened, 'sign-in')
    await field.fill(token)
    await field.press('Enter')
    await opened.getByRole('heading', { name: 'Stacks', exact: true }).waitFor()
    expect(await opened.evaluate('JSON.stringify(localStorage)')).not.toContain(token)
    return opened
  }
  const fill = (label: string | RegExp, text: string): Promise<void> =>
    admin.getByRole('dialog').getByLabel(label).fill(text)
  const choose = (name: string, label: string): Promise<unknown> =>
    admin.getByRole('dialog').getByRole('combobox', { name }).selectOption({ label })
  const act = async (name: string, verb: string): Promise<void> => {
    await button(name, admin).click()
    await confirm(verb, admin)
  }
  /** Checks that the viewer sees the text, and no button but those that only show something. */
  const expectOnlyShown = async (
    path: string,
    text: string | RegExp,
    name: string,
  ): Promise<void> => {
    await visit(path, viewer)
    await expectText(viewer.getByRole('main'), text)
    await look(viewer, `view-${name}`)
    const buttons = await viewer.locator('main button:not(th *, .copyable *)').allInnerTexts()
    expect(buttons.filter((each) => !/^(?:Refresh|Pause|Download)$/.test(each))).toEqual([])
  }

  afterAll(async () => {
    await admin?.close()
    await viewer?.close()
  })

  test('an administrator signs in with a token', async () => {
    const wanted = { Name: `root${width}`, Role: 'admin' }
    const created = await cluster.call(cluster.host(1), 'POST', '/tsswarm/v1/tokens', wanted)
    adminToken = String(asJson(created)['Token'])
    admin = await signInWith(adminToken)
  })

  test('an administrator manages roles and tokens', async () => {
    if (width < 800) await button('More', admin).click()
    await look(admin, 'navigation')
    await admin.getByRole('link', { name: 'Access' }).click()
    await admin.getByRole('link', { name: 'Roles' }).click()
    const allow = (kind: string, verb: string): Promise<void> =>
      admin.getByRole('group', { name: kind, exact: true }).getByLabel(verb).check()
    await button('New role', admin).click()
    await fill('Name', 'support')
    await allow('service', 'logs')
    await look(admin, 'role-new')
    await confirm('Create', admin)
    await button('Edit support', admin).click()
    await allow('node', 'read')
    await confirm('Save', admin)
    await expectText(admin.getByRole('table'), /support\s+service:read,logs\s*node:read/)
    await look(admin, 'roles')

    await admin.getByRole('link', { name: 'Tokens' }).click()
    await button('New token', admin).click()
    await fill(/^Name/, `ada${width}`)
    await choose('Role', 'support')
    await fill('Limit to stacks', 'blog')
    await fill('Your admin token', adminToken)
    await look(admin, 'token-new')
    await button('Create', admin).click()
    const token = await admin
      .getByRole('dialog')
      .getByText(/^TSWTKN-/)
      .innerText()
    await look(admin, 'token-created')
    await confirm('Close', admin)
    await expectText(admin.getByRole('table'), /ada\d+\s+support\s+stack blog\s+\d{4}-/)
    await look(admin, 'tokens')
    await button(`Edit ada${width}`, admin).click()
    await choose('Role', 'view')
    await fill('Limit to stacks', '')
    await fill('Your admin token', token)
    await button('Save', admin).click()
    await expectText(admin.getByRole('alert'), 'this needs the role admin')
    await fill('Your admin token', adminToken)
    await confirm('Save', admin)
    await visit('access/roles', admin)
    await act('Remove support', 'Remove')

    await expectText(admin.getByRole('table'), /^(?!.*support).*ada\d+/s)
    viewer = await signInWith(token)
    await expectOnlyShown('access', 'Only administrators', 'access')
  })

  test('an administrator logs in to a registry, and pulls, removes and prunes its image', async () => {
    registryAddress ??= await startRegistry()
    const [address, image] = [registryAddress, `${registryAddress}/private`]
    const pull = async (): Promise<void> => {
      await visit('images', admin)
      await button('Pull image', admin).click()
      await fill('Image', image)
      await choose('Node', 'h2')
    }
    await pull()
    await button('Pull', admin).click()
    await admin.getByRole('alert').waitFor()
    await look(admin, 'image-pull-refused')
    await visit('images/registries', admin)
    await button('New login', admin).click()
    await fill(/^Registry/, address)
    await fill(/^User/, REGISTRY_USER.name)
    await fill(/^Password/, 'wrong')
    await button('Log in', admin).click()
    await expectText(admin.getByRole('alert'), 'refused the credentials')
    await look(admin, 'registry-new')
    await fill(/^Password/, REGISTRY_USER.password)
    await confirm('Log in', admin)
    await expectText(admin.getByRole('table'), /:5000\s+the whole swarm\s+user/)
    await look(admin, 'registries')

    await pull()
    await confirm('Pull', admin)
    await expectText(admin.getByRole('table'), /private:latest\s+h2/)
    await look(admin, 'images')
    await expectOnlyShown('images', /^(?!.*Registries).*private:latest/s, 'images')
    await act(`Remove ${image}:latest from h2`, 'Remove')
    await expectText(admin.getByRole('table'), /^(?!.*private).*hello:1/s)
    await pull()
    await confirm('Pull', admin)
    await expectText(admin.getByRole('table'), 'private')
    await button('Prune', admin).click()
    await choose('Node', 'h2')
    await admin.getByLabel('Also remove').check()
    await look(admin, 'image-prune')
    await confirm('Prune', admin)
    await expectText(admin.getByRole('table'), /^(?!.*private).*hello:1/s)
    await visit('images/registries', admin)
    await act(`Remove ${address}`, 'Remove')

    await expectText(admin.getByRole('main'), 'No logins')
  })

  test('an administrator runs a container on another node, and uses its log and terminal', async () => {
    await visit('containers', admin)
    await button('Run container', admin).click()
    await fill(/^Image/, IMAGE)
    await fill(/^Name/, 'tool')
    await choose('Node', 'h2')
    await fill(/^Ports/, '8099:80')
    await fill(/^Variables/, 'WORD=hunter2')
    await fill(/^Command/, '/none')
    await button('Run', admin).click()
    await expectText(admin.getByRole('alert'), '/none')
    await fill(/^Command/, `sh -c 'echo "up and running"; ${STOPPABLE}'`)
    await look(admin, 'container-run')
    await confirm('Run', admin)
    await expectText(admin.getByRole('main'), /^(?!.*hunter2).*tool\s+running.*8099 → 80.*WORD/s)
    await look(admin, 'container')
    await admin.getByRole('link', { name: 'Terminal' }).click()
    await button('Open shell', admin).click()
    await expectText(admin.locator('.xterm-rows'), '#')
    await admin.keyboard.type('echo $WORD\n')
    await expectText(admin.locator('.xterm-rows'), /^hunter2$/m)
    await look(admin, 'container-terminal')
    await admin.getByRole('link', { name: 'Logs' }).click()
    await expectText(admin.getByRole('log'), /^\S+ +up and running\s*$/)
    await act('Restart', 'Restart')
    await expectText(admin.getByRole('log'), /^(?:\S+ +up and running\s*){2}$/)
    await look(admin, 'container-logs')
    await expectOnlyShown('containers', /tool\s+running\s+h2/, 'containers')
    await expectOnlyShown(
      'containers/h2%2Ftool/logs',
      /^(?!.*Terminal).*up and running/s,
      'container',
    )

    await visit('containers', admin)
    await act('Stop tool', 'Stop')
    await expectText(admin.getByRole('table'), /tool\s+exited \(0\)/)
    await act('Start tool', 'Start')
    await expectText(admin.getByRole('table'), /tool\s+running/)
    await look(admin, 'containers')
    await act('Remove tool', 'Remove')

    await expectText(admin.getByRole('main'), 'No standalone containers')
  })

  test('an administrator edits the original file of a stack, and rolls back to old revisions', async () => {
    const stack = `blog${width}`
    const fileOf = (size: number): string =>
      `# the old password was hunter2\nservices:\n  site:\n    image: ${QUICK_IMAGE}\n    scale: 0\n    hostname: site${size}\n`
    const path = join(cluster.state.place.folder, 'compose.yaml')
    writeFileSync(path, fileOf(1))
    await mustTsswarm(
      cluster.host(1),
      'stack',
      'deploy',
      '-d',
      '--resolve-image',
      'never',
      '-c',
      path,
      stack,
    )
    const editor = admin.getByLabel('Compose file')
    const showFile = async (): Promise<string> => {
      await visit(`stacks/${stack}/file`, admin)
      await expectText(admin.getByRole('main'), 'It may contain passwords')
      expect(await admin.content()).not.toContain('hunter2')
      await look(admin, 'stack-file-hidden')
      await button('Show and edit the file', admin).click()
      return editor.inputValue()
    }
    for (const revision of [2, 3]) {
      expect(await showFile()).toBe(fileOf(revision - 1))
      await editor.fill(fileOf(revision))
      await button('Show plan', admin).click()
      await button('Deploy', admin).waitFor()
      await look(admin, 'stack-file')
      await button('Deploy', admin).click()
      await admin.getByRole('table', { name: 'Services' }).waitFor()
    }

    await admin.getByRole('link', { name: 'History' }).click()
    await button('Roll back to revision 1', admin).click()
    await expectText(admin.getByRole('dialog'), /− site3\s+\+ site1/)
    await look(admin, 'stack-rollback')
    await confirm('Roll back', admin)
    await expectText(admin.getByRole('table'), 'rollback to 1')
    await look(admin, 'stack-history')
    await admin.getByRole('link', { name: 'File of revision 2' }).click()
    await button('Show the file', admin).click()
    expect([await editor.inputValue(), await editor.isEditable()]).toEqual([fileOf(2), false])
    await look(admin, 'stack-file-old')
    await visit(`services/${stack}_site/history`, admin)
    await button('Roll back to revision 2', admin).click()
    await expectText(admin.getByRole('dialog'), /− site1\s+\+ site2/)
    await look(admin, 'service-rollback')
    await confirm('Roll back', admin)
    await expectText(admin.getByRole('table'), /5 newest/)
    await look(admin, 'service-history')

    expect(await showFile()).toBe(fileOf(1))
    await expectOnlyShown(`stacks/${stack}/history`, 'rollback to 1', 'stack-history')
    await expectOnlyShown(`services/${stack}_site/history`, '5 newest', 'service-history')
    await expectOnlyShown(`stacks/${stack}/file`, 'has generated this file', 'stack-file')
    expect(await viewer.getByLabel('Compose file').inputValue()).toMatch(/^(?!.*hunter2).*site2/s)
  })

  test('the removal of a token signs its user out', async () => {
    await visit('access', admin)

    await act(`Remove ada${width}`, 'Remove')

    await viewer.getByRole('heading', { name: 'You are not signed in' }).waitFor()
  })
})

test('every screen fits a phone', async () => {
  await page.setViewportSize({ width: 390, height: 844 })
  const screens = [
    ['cluster', 'Nodes ready'],
    ['services', 'shop_cart'],
    ['services/api', 'up to date'],
    ['services/web/logs', 'tick'],
    ['stacks/shop/file?file=generated', 'Show plan'],
    ['routes', 'No routes'],
    ['jobs', 'No jobs'],
    ['nodes', 'leader'],
    ['resources/networks', 'shop_default'],
    ['events?find=shop_cart', 'shop_cart'],
  ]
  for (const [path = '', text = ''] of screens) {
    await visit(path)
    await expectText(page.getByRole('main'), text)

    expect([path, await page.evaluate('document.documentElement.scrollWidth')]).toEqual([path, 390])
  }
})

test('a used link does not sign in', async () => {
  const stranger = await browser.newPage()
  await stranger.goto(links[0]?.url ?? '')

  await expectText(stranger.getByRole('main'), /You are not signed in.*tsswarm ui/s)
  await stranger.close()
})

test('the page keeps the last state when the connection is lost', async () => {
  await visit('services')
  await expectText(page.getByRole('main'), 'shop_cart')

  await cluster.end(cluster.host(1), 'SIGKILL')

  await expectText(page.getByRole('main'), /No connection to the manager.*shop_cart/s)
})
