/** Tests that a deployment ends the protection of a volume only if it says so, and what it prints. */
import { afterEach, expect, test } from 'vitest'
import { findVolume } from '../../manager/model/volumes/homes.ts'
import type { VolumeSettings } from '../../proto/gen/specs.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

let swarm: StackSwarm
afterEach(() => swarm.close())

const PLAIN = 'services:\n  db: { image: x, volumes: [data:/d] }\nvolumes:\n  data:\n'
const TO = 'to: /backups, password_secret: key'
const SAFE = `size: 512m, standbys: 1, interval: 5s, max_loss: 30s,
      backup: { ${TO}, every: 1d, at: 03:00, keep: { last: 3 }, exclude: [tmp], command: dump }`
const KEPT =
  'note: volume shop_data keeps the settings that this deployment leaves out (size, standbys, interval, max_loss with its fence, backup): to end them, write "size: 0", "standbys: 0", "interval: 0", "max_loss: 0", "backup: false" in its x-tsswarm'

function declaring(settings: string): string {
  return `${PLAIN}    x-tsswarm: { ${settings} }\nsecrets: { key: { file: ./key } }\n`
}

function getSettings(): VolumeSettings | undefined {
  return findVolume(swarm.view(), 'shop_data')?.settings
}

function getProtection(): readonly unknown[] {
  return [
    getSettings(),
    swarm.getService('db').spec?.task?.disconnect?.stopAfterMs,
    swarm.view().secrets.size,
  ]
}

async function deploySafely(): Promise<readonly unknown[]> {
  swarm = await StackSwarm.start({ files: { key: 'a' } })
  await swarm.deploy(PLAIN)
  expect(await swarm.deploy(declaring(SAFE))).toMatchObject({ code: 0 })
  expect(getProtection()).toMatchObject([{ standbys: 1 }, 10_000, 1])
  return getProtection()
}

test('a file without the settings keeps them and the tasks, and says how to end them', async () => {
  const protection = await deploySafely()
  const tasks = swarm.listTaskIds()

  const plan = await swarm.deploy(PLAIN, '--plan')
  expect(plan.out).toContain('volume shop_data was declared with size 512MiB, standbys 1,')
  expect(plan.out).not.toContain('{')
  for (const { err } of [plan, await swarm.deploy(PLAIN, '--prune')]) {
    expect(err).toContain(KEPT)
    expect(err).not.toContain('warning')
  }
  expect([getProtection(), swarm.listTaskIds()]).toEqual([protection, tasks])
  expect((await swarm.deploy(PLAIN)).out).toContain('nothing has changed')
})

test.each([
  ['stack rollback --detach --revision 1 shop', KEPT],
  ['service rollback -d shop_db', KEPT],
])('%s keeps the protection', async (command, note) => {
  const protection = await deploySafely()

  expect((await swarm.cli.run(...command.split(' '))).err).toContain(note)
  expect(getProtection()).toEqual(protection)
})

test('an update that drops the fence is told why it stays', async () => {
  const protection = await deploySafely()
  await swarm.deploy(PLAIN)
  const { err } = await swarm.cli.run(
    'service',
    'update',
    '-d',
    '--disconnect-stop-after',
    '0s',
    'shop_db',
  )

  expect(err).toContain('shop_db keeps --disconnect-stop-after')
  expect(getProtection()).toEqual(protection)
})

test('the fence comes back after a deployment without the volume', async () => {
  const protection = await deploySafely()
  await swarm.deploy('services: { db: { image: x } }')

  await swarm.deploy(PLAIN)

  expect(getProtection()).toEqual(protection)
})

test.each([
  ['mistyped', PLAIN.replaceAll('data', 'dta')],
  ['forgotten', 'services: { db: { image: x } }'],
])('a plan and a deployment say that a %s volume leaves its data behind', async (_, file) => {
  await deploySafely()

  const flags = ['--leave-volume', 'shop_data']
  for (const { err } of [
    await swarm.deploy(file, '--plan', ...flags),
    await swarm.deploy(file, ...flags),
  ])
    expect(err).toContain('warning: shop_db no longer mounts volume shop_data')
})

test('a Docker client keeps the protection', async () => {
  const protection = await deploySafely()
  const { id, meta } = swarm.getService('db')
  const Mounts = [{ Type: 'volume', Source: 'shop_data', Target: '/d' }]
  const spec = { Name: 'shop_db', TaskTemplate: { ContainerSpec: { Image: 'y', Mounts } } }

  await swarm.postAsDocker(`/services/${id}/update?version=${meta?.version}`, spec)
  expect(swarm.getService('db').spec?.task?.container?.image).toBe('y')
  expect(getProtection()).toEqual(protection)
  await swarm.cli.run('service', 'rm', id)
  await swarm.postAsDocker('/services/create', spec)
  expect(getProtection()).toEqual(protection)
})

test('a stack that is removed and deployed again has its protection, or names the missing secret', async () => {
  const protection = await deploySafely()
  await swarm.cli.run('stack', 'rm', 'shop')

  expect((await swarm.deploy(PLAIN)).err).toContain(KEPT)
  expect(getProtection()).toEqual(protection)
  await swarm.cli.run('stack', 'rm', 'shop')
  expect((await swarm.cli.run('secret', 'rm', 'shop_key')).code).toBe(1)
  // A swarm may have lost the secret before its upgrade.
  for (const { id } of swarm.view().secrets.list())
    swarm.cli.backend.commit([{ kind: 'remove', table: 'secrets', id }])
  expect((await swarm.deploy(PLAIN)).err).toMatch(/its backups cannot run: .*shop_key/)
})

test.each<[string, object, string]>([
  [
    'standbys: 0',
    { standbys: 0, maxLossMs: 0, backup: { atMs: 10_800_000 } },
    'copying to its standby',
  ],
  [
    'max_loss: 0, size: 0, interval: 0',
    { standbys: 1, maxLossMs: 0, sizeBytes: 0, intervalMs: 0 },
    'its automatic failover ends',
  ],
  ['backup: false', { maxLossMs: 30_000, backup: undefined }, 'its backups to /backups end'],
  [
    `backup: { ${TO}, every: 0, at: 00:00, keep: false, exclude: [], command: [] }`,
    { backup: { everyMs: 0, keep: undefined, exclude: [], command: [] } },
    'its scheduled backups end',
  ],
  [
    'backup: { to: /new, password_secret: key, stop: true }',
    { backup: { everyMs: 86_400_000, keep: undefined, command: [] } },
    'its backups to /backups end, and new ones go to /new',
  ],
])(
  '%s ends only that, with a warning, and comes back in an export',
  async (keys, settings, text) => {
    await deploySafely()

    for (const flags of [['--plan'], []])
      expect((await swarm.deploy(declaring(keys), ...flags)).err).toContain(
        `warning: volume shop_data: ${text}`,
      )
    expect(getSettings()).toMatchObject(settings)
    const exported = await swarm.cli.run('stack', 'export', 'shop')
    expect((await swarm.deploy(exported.out)).out).toContain('nothing has changed')
  },
)

test('a second file turns off what the first one declares, and the other way round', async () => {
  await deploySafely()
  const second = ['--file', swarm.pathOf('second.yaml')]
  swarm.write({ 'second.yaml': declaring('backup: false, max_loss: 0') })

  expect(await swarm.deploy(undefined, ...second)).toMatchObject({ code: 0 })
  expect(getProtection()).toMatchObject([{ standbys: 1, backup: undefined }, undefined, 1])
  swarm.write({ 'second.yaml': declaring(SAFE) })
  expect(await swarm.deploy(declaring('backup: false'), ...second)).toMatchObject({ code: 0 })
  expect(getSettings()?.backup).toBeDefined()
})

test.each([
  [declaring('per_node: true'), /per-node excludes .* "standbys: 0"/],
  [declaring('standbys: 1, interval: 1m'), /max-loss must be at least .* "max_loss: 0"/],
  [PLAIN.replace('x,', 'x, deploy: { update_config: { order: start-first } },'), /needs a fence/],
])('a file that contradicts the kept settings is refused (%#)', async (file, message) => {
  const protection = await deploySafely()

  expect((await swarm.deploy(file)).err).toMatch(message)
  expect(getProtection()).toEqual(protection)
})

test('a pruned service ends its route and its scheduled backups, in words', async () => {
  await deploySafely()
  await swarm.cli.run('network', 'create', '--ingress', 'ingress')
  await swarm.deploy(
    PLAIN.replace('x,', 'x, x-tsswarm: { routes: ["a.example.com:80", "b.example.com:80"] },'),
  )
  const other = 'services: { web: { image: x, x-tsswarm: { routes: ["b.example.com:80"] } } }'

  for (const flags of [['--plan'], []]) {
    const { err } = await swarm.deploy(other, '--prune', ...flags)
    expect(err).toContain('warning: route a.example.com ends: shop_db no longer gets its requests')
    expect(err).not.toContain('b.example.com ends')
    expect(err).toContain('its scheduled backups end until a service mounts it again')
  }
})

test('a route that is given again without its address list says so', async () => {
  await deploySafely()
  await swarm.cli.run('network', 'create', '--ingress', 'ingress')
  const route = 'a.example.com:80'
  await swarm.cli.run(
    'service',
    'create',
    '-d',
    '--name',
    'web',
    '--route',
    `${route},allow=::1`,
    'x',
  )

  const { err } = await swarm.cli.run('service', 'update', '-d', '--route-add', route, 'web')

  expect(err).toContain('route a.example.com loses allow, and lets more clients in')
})

test('scaling warns of a second writer only if the volume allows one', async () => {
  await deploySafely()
  const scale = async (count: number): Promise<string> =>
    (await swarm.cli.run('service', 'scale', '-d', `shop_db=${count}`)).err

  expect(await scale(2)).toBe('')
  await swarm.cli.run('volume', 'update', 'shop_data', '--single-writer')
  expect(await scale(3)).toContain('volume shop_data is declared single-writer')
  await swarm.cli.run('volume', 'update', 'shop_data', '--single-writer=false')
  expect(await scale(4)).toBe('')
})

test('a service whose volume has one writer gets no canary', async () => {
  swarm = await StackSwarm.start({ files: { key: 'a' } })
  await swarm.cli.run('network', 'create', '--ingress', 'ingress')
  const keys = 'x, deploy: { replicas: 2 }, x-tsswarm: { routes: ["a.example.com:80"] },'
  await swarm.deploy(declaring('single_writer: true').replace('x,', keys))
  const { err } = await swarm.cli.run(
    'service',
    'update',
    '-d',
    '--env-add',
    'A=b',
    '--canary',
    '10%',
    'shop_db',
  )

  expect(err).toContain('volume shop_data allows only one writer')
})
