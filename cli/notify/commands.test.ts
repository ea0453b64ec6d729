/** Tests `tsswarm notify` with the real API and handler, who may use it, and the Compose key. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import { listDestinationEvents } from '../../api/events/destination-events.ts'
import { defined } from '../../lib/assert.ts'
import { getCluster } from '../../manager/ca/ca.ts'
import { toRestoredDestination } from '../../manager/model/notify/destinations.ts'
import { identifySwarm, withRestoredMark } from '../../manager/model/notify/swarm-name.ts'
import type { Destination } from '../../proto/gen/notify.ts'
import { node } from '../../test/build.ts'
import { type CliResult, CliSwarm, runCli } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'
import { TokenWorld } from '../../test/token-world.ts'

const PATH = '/tsswarm/v1/destinations'
const SLACK = 'https://hooks.slack.com/services/T0/B0/hunter2'
const MAIL = 'smtp://mail.example --from a@example.com --to b@example.com'

let world: TokenWorld
let cli: CliSwarm

beforeEach(async () => {
  world = new TokenWorld()
  cli = await CliSwarm.start(world.backend)
})

afterEach(() => cli.close())

function notify(line: string, stdin = ''): Promise<CliResult> {
  return runCli(cli.host, ['notify', ...line.split(' ')], { stdin })
}

function stored(): Destination {
  return defined([...world.backend.store.view().destinations.list()][0], 'there is a destination')
}

test('secrets come from the standard input, and no list shows them', async () => {
  expect(
    await notify('add chat --kind problem,job --stack shop --logs', `${SLACK}\n`),
  ).toMatchObject({
    code: 0,
  })
  expect(stored().spec).toMatchObject({ type: 'slack', url: SLACK })
  await notify(`add mail ${MAIL} --user u --failures-only`, 'hunter2\n')
  await notify('add phone --bearer', 'https://ntfy.sh/hunter2\nhunter2\n')
  const { out } = await notify('ls')
  expect(
    out
      .trim()
      .split('\n')
      .map((line) => line.trim().split(/ {2,}/)),
  ).toEqual([
    ['NAME', 'TYPE', 'TO', 'GETS', 'STATE', 'LAST MESSAGE'],
    ['chat', 'slack', 'https://hooks.slack.com', 'problems, jobs of shop, with logs', 'ok'],
    ['mail', 'email', 'b@example.com', 'everything (failures only)', 'ok'],
    ['phone', 'ntfy', 'https://ntfy.sh', 'everything', 'ok'],
  ])
  expect((await notify('ls --json')).out).not.toContain('hunter2')
  expect((await notify('rm chat none MAIL')).err).toMatch(/none not found/)
  expect((await notify('ls -q')).out).toBe('phone\n')
})

test.each([
  [`a ${SLACK}`, /contains a secret/],
  ['a https://a.example/?key=hunter2', /contains a secret/],
  ['https://a.example', /is a name/],
  ['a', /the URL is missing/],
  ['a https://u:hunter2@a.example', /use --user or --bearer/],
  ['a a.example/hunter2', /the URL is not valid/],
  ['a ftp://a.example', /begins with https/],
  ['a https://a.example --kind jobs', /invalid kind "jobs": use problem/],
  ['a https://a.example --type sms', /invalid --type/],
  ['a https://a.example --to b@example.com', /only e-mail has/],
  ['a https://hc-ping.com/hunter2', /contains a secret/],
  ['a https://discord.com/api/webhooks/1/hunter2', /contains a secret/],
  ['a/b https://a.example', /invalid name/],
  ['a smtp://mail.example', /add --from and --to/],
  [`a ${MAIL} --to b@example.com\nBcc:c@example.com`, /invalid address/],
  [`a ${MAIL} --user u`, /the password is missing/],
])('add %j is refused', async (line, message) => {
  const { code, err } = await notify(`add ${line}`)
  expect([code > 0, world.backend.store.view().destinations.size]).toEqual([true, 0])
  expect(err).toMatch(message)
  expect(err).not.toContain('hunter2')
})

test('a login is never sent without encryption, and a CA must be a certificate', async () => {
  const { err } = await notify(`add a ${MAIL.replace('smtp', 'smtp+insecure')} --user u`, 'p\n')
  expect(err).toMatch(/needs encryption/)
  const reply = await world.admin(`POST ${PATH}`, { Name: 'a', URL: SLACK, CA: 'x' })
  expect(reply.text).toMatch(/not a certificate/)
})

test('a test names its failure, and ends that of the destination once it arrives', async () => {
  await notify('add chat', SLACK)
  const object = { ...stored(), dropped: 2, failure: { error: '404', count: 3, sinceWallMs: 1 } }
  world.backend.commit([{ kind: 'update', table: 'destinations', object }])
  world.backend.noticeError = '410 Gone'
  const failed = await notify('test chat')
  expect([failed.code, failed.err]).toEqual([1, expect.stringMatching(/not reach chat: 410 Gone/)])
  const listed = await notify('ls')
  expect(listed.out + listed.err).toMatch(/failing, 2 dropped.*warning: chat: 404/s)
  world.backend.noticeError = ''
  expect((await notify('test chat')).out).toMatch(/^chat has accepted a test message/)
  expect(world.backend.notices.at(-1)).toMatchObject({
    spec: { url: SLACK },
    notice: { kind: 'test' },
  })
  const states = [undefined, stored(), object, object, stored(), undefined]
  const events = states.slice(1).flatMap((is, at) => listDestinationEvents(states[at], is))
  expect(events.map(({ action }) => action.slice(8))).toEqual([
    'added',
    'failing',
    'resumed',
    'removed',
  ])
})

test('a pause is explained, and resume ends it', async () => {
  await notify('add chat', SLACK)
  world.backend.commit([toRestoredDestination(stored())])
  expect((await notify('ls')).err).toContain("run 'tsswarm notify resume chat'")
  await notify('resume chat')
  expect(stored().isPaused).toBe(false)
})

test('only administrators make a manager send, and a scope shows only its own destinations', async () => {
  for (const [Name, Stacks] of [
    ['all', []],
    ['both', ['shop', 'blog']],
    ['shop', ['shop']],
  ])
    await world.succeed(`POST ${PATH}`, { Name, URL: SLACK, Password: 'hunter2', Stacks })
  const operator = await world.asNew({ Role: 'operator' })
  const scoped = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
  expect((await operator(`GET ${PATH}`)).body).toHaveLength(3)
  expect((await scoped(`GET ${PATH}`)).body).toMatchObject([{ Name: 'shop' }])
  for (const ask of [operator, scoped])
    for (const operation of [`POST ${PATH}`, `POST ${PATH}/shop/test`, `DELETE ${PATH}/shop`])
      expect((await ask(operation)).status).toBe(403)
  expect(world.backend.notices).toEqual([])
  expect(world.audited.length).toBeGreaterThan(3)
  expect(JSON.stringify(world.audited)).not.toContain('hunter2')
})

test('the Compose key becomes a label, which survives an export and is checked', async () => {
  const swarm = await StackSwarm.start()
  try {
    await swarm.deploy('services: { web: { image: web, x-tsswarm: { notify: failures } } }')
    expect(swarm.getService('web').spec?.annotations?.labels.get('tsswarm.notify')).toBe('failures')
    expect((await swarm.cli.run('stack', 'export', 'shop')).out).toMatch(/tsswarm.notify: failures/)
    const wrong = 'services: { web: { image: web, deploy: { labels: [tsswarm.notify=no] } } }'
    expect((await swarm.deploy(wrong)).err).toMatch(/use all or failures/)
  } finally {
    await swarm.close()
  }
})

test.each([
  ['', 'https://discord.com/api/webhooks/1/hunter2', 'discord', false],
  ['', 'https://discord.com/api/webhooks/1/hunter2/slack', 'slack', false],
  [' --logs=false', 'https://a.environment.api.powerplatform.com/a?sig=1', 'teams', false],
  ['', 'https://api.telegram.org/bot1:hunter2/sendMessage?chat_id=-5', 'telegram', false],
  ['', 'https://ntfy.sh/a', 'ntfy', false],
  [' --logs', 'https://ntfy.sh/a', 'ntfy', true],
  ['', 'https://hc-ping.com/hunter2', 'heartbeat', false],
])('add%s with %s has the type %s', async (flags, url, type, getsLogs) => {
  await notify(`add a${flags}`, `${url}\n`)
  expect(stored().spec).toMatchObject({ type, getsLogs })
})

test.each([
  ['--type heartbeat --stack shop', 'https://a.example/hunter2', /carries no messages/],
  ['--type heartbeat --logs', 'https://a.example/hunter2', /carries no messages/],
  ['--type teams --bearer', 'https://a.example/a\nhunter2', /is its own login/],
  ['--type telegram', 'https://a.example/bot1:hunter2/sendMessage', /chat_id=CHAT/],
  [
    '--type telegram',
    'https://a.example/hunter2/sendMessage?chat_id=1&parse_mode=HTML',
    /no other/,
  ],
])('add %s with %j is refused', async (flags, stdin, message) => {
  const { err } = await notify(`add a ${flags}`, `${stdin}\n`)
  expect(err).toMatch(message)
  expect(err).not.toContain('hunter2')
})

test('a restored swarm sends no heartbeat, not even as a test', async () => {
  await notify('add alive', 'https://hc-ping.com/hunter2\n')
  world.backend.commit([toRestoredDestination(stored())])
  expect((await notify('test alive')).err).toMatch(/would hide an outage.*notify resume alive/)
  expect(world.backend.notices).toEqual([])
})

test('a swarm gets a name as a label, and loses it again', async () => {
  const rename = (name: string) => runCli(cli.host, ['swarm', 'update', '--name', name])
  const getName = (): string => identifySwarm(world.backend.store.view()).name
  const cluster = getCluster(world.backend.store.view())
  const unnamed = getName()
  expect(unnamed).toMatch(new RegExp(`^[\\w-]+-${cluster.id.slice(0, 4)}$`))
  const spare = node({ description: { hostname: 'spare.example.com' } })
  const spec = withRestoredMark(defined(cluster.spec, 'a spec'), spare)
  world.backend.commit([{ kind: 'update', table: 'clusters', object: { ...cluster, spec } }])
  expect(getName()).toBe(`${unnamed}, restored on spare`)

  expect((await rename('<!here>')).err).toMatch(/invalid name of the swarm/)
  await rename('production')
  await runCli(cli.host, ['swarm', 'update', '--task-history-limit', '3'])
  expect(getName()).toBe('production')
  expect(getCluster(world.backend.store.view()).spec?.annotations?.name).toBe('default')
  await rename('')
  expect(getName()).toBe(unnamed)
})
