/** Tests what a Compose file says about its named volumes, from the file to the stored objects. */
import { afterEach, describe, expect, test } from 'vitest'
import { findVolume } from '../../manager/model/volumes/homes.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

let swarm: StackSwarm
afterEach(() => swarm.close())

const DB = 'services:\n  db: { image: x, volumes: [data:/d], pre_start: [{ command: init }] }\n'
const EXTERNAL = `${DB}volumes:\n  data: { external: true }\n`
const BACKUP = 'to: /backups, password_secret: key'
const KEY = 'secrets: { key: { file: ./key } }\n'

function withSettings(settings: string): string {
  return `${DB}volumes:\n  data:\n    x-tsswarm: { ${settings} }\n${KEY}`
}

describe('x-tsswarm on a volume', () => {
  const ALL = `snapshots: true, size: 2g, standbys: 1, interval: 5s, max_loss: 30s, keep_old: 0s, single_writer: true,
      backup: { to: "s3:host/bucket", password_secret: key, credentials_secret: login, every: 1d,
        at: 03:30, keep: { last: 1, hourly: 5, daily: 2, weekly: 3, monthly: 4 }, command: dump -f /d/all, service: db,
        timezone: Europe/Berlin, timeout: 2h, exclude: [tmp], check_interval: 0 }`

  test('reaches the service, its hook and the volume, and comes back in an export', async () => {
    swarm = await StackSwarm.start({ files: { key: 'a' } })
    await swarm.cli.run('secret', 'create', 'login', swarm.pathOf('key'))
    const file = withSettings(ALL).replace(KEY, '')
    const secrets = 'secrets: { key: { file: ./key }, login: { external: true } }\n'

    expect(await swarm.deploy(file + secrets)).toMatchObject({ code: 0 })
    const settings = {
      perNode: false,
      snapshots: true,
      sizeBytes: 2 ** 31,
      standbys: 1,
      mirrors: 0,
      intervalMs: 5_000,
      maxLossMs: 30_000,
      keepOldMs: 0,
      singleWriter: true,
      off: [],
      backup: {
        destination: {
          repository: 's3:host/bucket',
          passwordSecret: 'shop_key',
          credentialsSecret: 'login',
        },
        everyMs: 86_400_000,
        atMs: 12_600_000,
        keep: { last: 1, hourly: 5, daily: 2, weekly: 3, monthly: 4 },
        command: ['dump', '-f', '/d/all'],
        service: 'shop_db',
        stop: false,
        timezone: 'Europe/Berlin',
        timeoutMs: 7_200_000,
        exclude: ['tmp'],
        checkEveryMs: 0,
      },
    }
    for (const name of ['db', 'db-pre-start-1'])
      expect(swarm.getService(name).spec).toMatchObject({
        volumes: [{ source: 'shop_data', external: false, settings }],
        task: { disconnect: { stopAfterMs: 10_000 } },
      })
    expect(findVolume(swarm.view(), 'shop_data')?.settings).toEqual(settings)

    const exported = await swarm.cli.run('stack', 'export', 'shop')
    expect(exported.err).toBe('')
    expect((await swarm.deploy(exported.out)).out).toContain('nothing has changed')
  })

  test('keeps the stop_after of a service, and gives it to the hook', async () => {
    swarm = await StackSwarm.start({ files: { key: 'a' } })
    const own = 'image: x, x-tsswarm: { disconnect: { stop_after: 40s } }'
    await swarm.deploy(withSettings('standbys: 1, max_loss: 5m').replace('image: x', own))

    for (const name of ['db', 'db-pre-start-1'])
      expect(swarm.getService(name).spec?.task?.disconnect?.stopAfterMs).toBe(40_000)
  })

  test.each([
    [
      'max-loss: 30s',
      '5: volumes.data.x-tsswarm: unknown key "max-loss": did you mean "max_loss"?',
    ],
    ['intervall: 5s', 'unknown key "intervall": did you mean "interval"?'],
    [
      `backup: { ${BACKUP}, keep: { dialy: 1 } }`,
      'keep: unknown key "dialy": did you mean "daily"?',
    ],
    ['backup: { to: /b }', 'backup: password_secret is missing'],
    ['backup: { to: /b, password_secret: no }', 'password_secret: "no" is not defined in secrets'],
    [`backup: { ${BACKUP}, at: 25:00 }`, 'backup.at: invalid time "25:00"'],
    [
      `backup: { ${BACKUP}, command: a, service: web }`,
      '"web" is not an active service that mounts',
    ],
    [`backup: { ${BACKUP}, command: a > b }`, '">" needs a shell'],
    [
      `backup: { ${BACKUP}, keep: { last: 0 } }`,
      'volumes.data: the retention would keep no backup',
    ],
    ['backup: true', 'must be a mapping, or false'],
    [
      `backup: { ${BACKUP}, stop: true, every: 1d, timezone: Mars/Base }`,
      'unknown time zone "Mars/Base"',
    ],
    [`backup: { ${BACKUP}, timezone: UTC }`, 'a time zone needs a schedule'],
    [`backup: { ${BACKUP}, check_interval: 1s }`, 'the time between checks must be at least'],
    [`backup: { ${BACKUP}, exclude: [" "] }`, 'is empty or has a control character'],
    ['mirrors: 2', 'volumes.data: mirrors must be 0 or 1'],
    ['standbys: 9', 'volumes.data: standbys must be at most 4'],
  ])('refuses %s', async (settings, message) => {
    swarm = await StackSwarm.start({ files: { key: 'a' } })
    const { code, err } = await swarm.deploy(withSettings(settings))

    expect(err).toContain(message)
    expect(err).toMatch(/compose\.yaml:\d+: /)
    expect([code === 0, swarm.view().services.size]).toEqual([false, 0])
  })

  test('gets a note if no service mounts the volume', async () => {
    swarm = await StackSwarm.start()
    const file = 'services: { db: { image: x } }\nvolumes: { data: { x-tsswarm: { standbys: 1 } } }'

    expect((await swarm.deploy(file)).err).toBe(
      'note: volumes.data: x-tsswarm has no effect: no service mounts it\n',
    )
  })

  test('a backup secret has versions, and survives a rollback and the stack', async () => {
    swarm = await StackSwarm.start({ files: { key: 'a' } })
    const run = swarm.cli.run.bind(swarm.cli)
    await swarm.deploy(withSettings(`backup: { ${BACKUP} }`))
    const tasks = swarm.listTaskIds()
    swarm.write({ key: 'b' })

    expect((await swarm.deploy(withSettings(`backup: { ${BACKUP} }`))).out).toBe(
      'secret shop_key: updated\nstack shop: revision 1\n',
    )
    expect((await run('secret', 'rm', 'shop_key')).err).toContain('in use by the backups')
    await swarm.deploy(withSettings('backup: false'), '--prune')
    expect(findVolume(swarm.view(), 'shop_data')?.settings?.backup).toBeUndefined()
    expect(await run('stack', 'rollback', '--detach', 'shop')).toMatchObject({ code: 0 })
    expect(findVolume(swarm.view(), 'shop_data')?.settings?.backup).toBeDefined()
    expect(swarm.listTaskIds()).toEqual(tasks)

    await run('service', 'create', '-d', '--name', 'other', '--mount', 'src=shop_data,dst=/d', 'x')
    expect((await run('stack', 'rm', 'shop')).err).toContain('in use by the backups')
    await run('service', 'rm', 'other')
    expect(await run('stack', 'rm', 'shop')).toMatchObject({
      code: 0,
      err: expect.stringContaining('secret shop_key stays'),
    })
    expect((await run('secret', 'rm', 'shop_key')).err).toContain('--no-backup')
    await run('volume', 'update', 'shop_data', '--no-backup')
    expect(await run('secret', 'rm', 'shop_key')).toMatchObject({ code: 0 })
    expect(swarm.view().secrets.size).toBe(0)
  })
})

describe('an external volume', () => {
  test('that no node has stops the plan and the deployment', async () => {
    swarm = await StackSwarm.start()
    swarm.write({ 'compose.yaml': EXTERNAL })
    const results = await Promise.all([swarm.deploy(), swarm.deploy(undefined, '--plan')])

    for (const { err } of results)
      expect(err).toMatch(/compose\.yaml:4: volumes\.data: it is external, but no node has it: run/)
    expect(swarm.view().services.size + swarm.view().networks.size).toBe(0)
  })

  test('may be reported a moment late, and its hooks and jobs run on its node', async () => {
    swarm = await StackSwarm.start()
    const { backend } = swarm.cli
    const watch = backend.watch.bind(backend)
    backend.watch = (listener) => {
      queueMicrotask(() => swarm.reportVolumes('node3', ['data']))
      return watch(listener)
    }
    const job =
      '  job: { image: x, volumes: [data:/d], deploy: { mode: replicated-job } }\nvolumes:\n'

    expect(await swarm.deploy(EXTERNAL.replace('volumes:\n', job))).toMatchObject({ code: 0 })
    expect(swarm.listNodeIds('db-pre-start-1', 'job')).toEqual(['node3', 'node3'])
  })

  test('can be unmounted by a client that does not know its declaration', async () => {
    swarm = await StackSwarm.start()
    swarm.reportVolumes('node1', ['data'])
    await swarm.deploy(EXTERNAL)

    // These nodes never end the hook, so the managers would roll the update back.
    const flags = ['-d', '--update-failure-action', 'pause', '--mount-rm', '/d']
    const { code } = await swarm.cli.run('service', 'update', ...flags, 'shop_db')
    expect([code, swarm.getService('db').spec?.volumes]).toEqual([0, []])
  })
})

test('hooks and jobs that come later run at the home of the volume', async () => {
  swarm = await StackSwarm.start()
  const db = (more: string): string =>
    `volumes: { data: }\nservices:\n  db: { image: x, volumes: [data:/d]${more} }\n`
  await swarm.deploy(db(''))
  const [home] = swarm.listNodeIds('db')
  const job = '  job: { image: x, volumes: [data:/d], deploy: { mode: replicated-job } }\n'
  await swarm.deploy(db(', pre_start: [{ command: init }]') + job)

  expect(swarm.listNodeIds('db-pre-start-1', 'job')).toEqual([home, home])
})
