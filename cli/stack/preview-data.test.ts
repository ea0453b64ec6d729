/** Tests what the commands say about a preview with data. */
import { expect, onTestFinished, test } from 'vitest'
import { StackSwarm } from '../../test/stack-swarm.ts'
import { addBackedUpVolume, reportJobs } from '../../test/volume-world.ts'

const FILE = `
services:
  db: { image: "db:1", volumes: ["data:/data"] }
volumes:
  data:
`
const CLEANER = `
services:
  clean: { image: "db:1", x-tsswarm: { cleans_previews: true } }
`
const WITH_DATA = ['--expires', '300d', '--data-from', 'shop', '--allow-uncleaned']

async function start(): Promise<StackSwarm> {
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  addBackedUpVolume(swarm.cli.backend, 'shop')
  await swarm.deploy(FILE)
  return swarm
}

function run(swarm: StackSwarm, command: string, ...flags: readonly string[]) {
  const file = ['--resolve-image', 'never', '--file', swarm.pathOf('compose.yaml')]
  return swarm.cli.run('stack', command, ...file, ...flags, 'pr')
}

test('a plan shows each copy, and a later deployment names the volumes that begin empty', async () => {
  const swarm = await start()

  const plan = await run(swarm, 'plan', ...WITH_DATA)
  await run(swarm, 'deploy', '--detach', ...WITH_DATA)
  swarm.write({ 'compose.yaml': `${FILE.replace('"]', '", "more:/more"]')}  more:\n` })
  const later = await run(swarm, 'deploy', '--detach', ...WITH_DATA)

  expect(plan.err).toMatch(
    /note: volume pr_data gets a copy of shop_data as of .* \(3.*MiB, on h1\)/,
  )
  expect(plan.err).toContain('note: the preview cannot reach the outside')
  expect(later.err).toContain('note: the preview keeps its data from stack shop')
  expect(later.err).toContain('warning: volume pr_more gets no copy, and begins empty')
})

test('the password is printed once, and a command makes a new one', async () => {
  const swarm = await start()

  const first = await run(swarm, 'deploy', '--detach', ...WITH_DATA)
  const later = await run(swarm, 'deploy', '--detach', ...WITH_DATA)
  const renewed = await swarm.cli.run('stack', 'password', 'pr')

  expect(first.err).toMatch(/log in as preview with the password \w{25}\./)
  expect(later.err).toContain('need a password')
  expect(renewed.out).toMatch(/^\w{25}\n?$/)
})

test('a plan fails if a volume has no point to copy from', async () => {
  const swarm = await start()
  const [volume] = swarm.view().volumes.list()
  if (volume) {
    const object = { ...volume, backups: undefined }
    swarm.cli.backend.commit([{ kind: 'update', table: 'volumes', object }])
  }

  const { code, err } = await run(swarm, 'plan', ...WITH_DATA)

  expect([code, err]).toEqual([1, expect.stringContaining('shop_data has no point to copy from')])
})

test('a deployment shows the copy, and fails with its cause', async () => {
  const swarm = await start()
  const deployed = run(swarm, 'deploy', '--atomic', ...WITH_DATA)
  await expect.poll(() => [...swarm.view().volumes.by('phase', 'preparing')]).toHaveLength(1)

  reportJobs(swarm.cli.backend, () => ({ state: 'failed', error: 'the disk is broken' }))

  const { code, err } = await deployed
  expect([code, err]).toEqual([
    1,
    expect.stringMatching(/got no data.*disk is broken\n.*copies\n?$/),
  ])
})

test.each([
  [['--data-from', 'shop'], '--data-from needs --expires'],
  [['--expires', '1d', '--allow-outbound'], '--allow-outbound needs --data-from'],
  [['--expires', '1d', '--allow-uncleaned'], '--allow-uncleaned needs --data-from'],
  [['--expires', '1d', '--public'], 'leave out --public'],
  [['--allow-shared'], '--allow-shared needs --expires'],
  [['--expires', '1d', '--data-at', '1 hour ago'], '--data-at needs --data-from'],
  [[...WITH_DATA, '--data-at', 'soon'], 'invalid value "soon" for --data-at'],
  [[...WITH_DATA, '--data-at', 'abcdef123456'], 'stack shop has no point abcdef123456'],
])('the flags %j are refused', async (flags, error) => {
  expect((await run(await start(), 'deploy', ...flags)).err).toContain(error)
})

test('a cleaning job needs zero replicas', async () => {
  const swarm = await start()

  expect((await swarm.deploy(CLEANER)).err).toContain('deploy.replicas: 0')
  expect((await swarm.deploy(CLEANER.replace('x-', 'deploy: { replicas: 0 }, x-'))).code).toBe(0)
  expect((await swarm.cli.run('service', 'scale', 'shop_clean=1')).err).toContain('must never run')
})

test('--data-from gives a token the grant, and changes none of its other grants', async () => {
  const swarm = await start()
  const change = async (...args: readonly string[]) => {
    await swarm.cli.run('token', ...args, 'ci')
    return [...swarm.view().tokens.list()][0]?.grants
  }

  expect([
    await change('create', '--role', 'deploy', '--grant', 'device', '--data-from', 'shop'),
    await change('update', '--data-from', 'blog'),
    await change('update', '--clear', 'data-from'),
  ]).toEqual([['device', 'data-from=shop'], ['device', 'data-from=blog'], ['device']])
})
