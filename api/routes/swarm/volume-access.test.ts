/** Tests what roles, scopes and grants allow on volumes, through the API. */
import { beforeAll, describe, expect, test } from 'vitest'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { newSeededRandom } from '../../../lib/random.ts'
import { getCluster } from '../../../manager/ca/ca.ts'
import { removeVolume } from '../../../manager/volumes/removal.ts'
import { emptyBackupSchedule } from '../../../proto/gen/backup-schedule.ts'
import { emptyBackupStatus, emptySwarmVolume } from '../../../proto/gen/volumes.ts'
import { member } from '../../../test/api-client.ts'
import { SMALL_WORLD } from '../../../test/backend.ts'
import { type Asker, specOf, TokenWorld } from '../../../test/token-world.ts'
import { reportJobs, withVolumeSupport } from '../../../test/volume-world.ts'

const VOLUMES = '/tsswarm/v1/volumes'
const SHOP = { Role: 'deploy', Stacks: ['shop'] }
const OWN = { Repository: '/backups', PasswordSecret: 'shop_key' }
const S3 = { ...OWN, Repository: 's3:store.example/bucket', CredentialsSecret: 'shop_key' }
const mounting = (name: string) => ({ Mounts: [{ Type: 'volume', Source: name, Target: '/d' }] })
const READ = ['node:read', 'service:read', 'data:read']

let world: TokenWorld

beforeAll(async () => {
  world = await new TokenWorld().deploy()
  const held = ['shop_cache', 'blog_cache', 'shop_stray']
  const { nodes = [] } = withVolumeSupport(SMALL_WORLD, { node1: held })
  world.backend.commit(nodes.map((object) => ({ kind: 'update', table: 'nodes', object })))
  for (const stack of ['shop', 'blog']) {
    await world.succeed('POST /services/create', specOf(stack, 'db', mounting(`${stack}_data`)))
    const cache = specOf(stack, 'cache', mounting(`${stack}_cache`))
    await world.succeed('POST /services/create', { ...cache, Mode: { Global: {} } })
  }
  const root = { ...mounting('shop_root'), Privileged: true }
  await world.succeed('POST /services/create', specOf('shop', 'root', root))
  reportJobs(world.backend)
})

async function withRole(...permissions: readonly string[]): Promise<Asker> {
  const Name = `role${world.backend.store.view().index}`
  await world.succeed('POST /tsswarm/v1/roles', { Name, Permissions: permissions })
  return world.asNew({ Role: Name, Grants: ['host-path'] })
}

async function listNames(ask: Asker): Promise<unknown> {
  const { body } = await ask(`GET ${VOLUMES}`)
  return Array.isArray(body) ? body.map((each) => member(each, 'Name')) : body
}

async function expectDenial(reply: ReturnType<Asker>, text: string): Promise<void> {
  expect(await reply).toMatchObject({ status: 403, text: expect.stringContaining(text) })
}

describe('reading', () => {
  test('a scope shows its stored volumes, and the others that its services mount', async () => {
    const shop = await world.asNew(SHOP)

    expect(await listNames(shop)).toEqual(['shop_cache', 'shop_data', 'shop_root'])
    for (const name of ['blog_data', 'blog_cache', 'shop_stray'])
      expect((await shop(`GET ${VOLUMES}/${name}`)).status).toBe(404)
    expect(await listNames(await world.asNew({ Role: 'view' }))).toHaveLength(6)
  })

  test('needs the permissions for data and for nodes', async () => {
    await expectDenial((await withRole('node:read'))(`GET ${VOLUMES}`), 'data:read')
    await expectDenial((await withRole('data:read'))(`GET ${VOLUMES}`), 'node:read')
  })

  test('names no service without the permission for services', async () => {
    const { text } = await (await withRole('data:read', 'node:read'))(`GET ${VOLUMES}`)

    expect(text).toContain('shop_data')
    expect(text).not.toContain('shop_db')
  })
})

describe('a token for one stack', () => {
  test.each([
    ['set', {}],
    ['move', { Node: 'alpha' }],
    ['promote', {}],
    ['adopt', { Node: 'alpha', Empty: true }],
    ['backup', {}],
    ['restore', { Source: 'shop_data', Replace: true }],
    ['cancel', {}],
    ['discard', {}],
    ['forget', {}],
  ])("finds no other stack's volume to %s, even with a grant", async (action, body) => {
    const shop = await world.asNew({ ...SHOP, Grants: ['volume=blog_*'] })

    expect((await shop(`POST ${VOLUMES}/blog_data/${action}`, body)).status).toBe(404)
    await expectDenial(shop(`POST ${VOLUMES}/blog_cache/${action}`, body), 'outside its scope')
  })

  test("restores no other stack's backup into its own volume", async () => {
    const shop = await world.asNew({ ...SHOP, Grants: ['host-path'] })
    const restore = (Source: string) =>
      shop(`POST ${VOLUMES}/shop_copy/restore`, { Source, Destination: OWN })

    expect((await restore('blog_data')).status).toBe(404)
    await expectDenial(restore('blog_gone'), '--grant volume=blog_gone')
  })

  test('puts a volume in the place of a folder only if it may write to that folder', async () => {
    const shop = await world.asNew({ ...SHOP, Grants: ['host-path=/srv:ro'] })
    const body = { Node: 'alpha', Folder: '/srv', ReplacesFolder: true }

    await expectDenial(shop(`POST ${VOLUMES}/shop_moved/import`, body), '--grant host-path=/srv')
  })

  test('creates volumes only with its prefix, and then sees them', async () => {
    const shop = await world.asNew(SHOP)

    await expectDenial(shop(`POST ${VOLUMES}/other/set`, { Snapshots: true }), 'volume=other')
    expect((await shop(`POST ${VOLUMES}/shop_new/set`, { Snapshots: true })).status).toBe(200)
    expect((await shop(`GET ${VOLUMES}/shop_new`)).body).toMatchObject({ State: 'new' })
  })

  test.each([
    [OWN, 'host-path=/backups'],
    [S3, 'remote-volumes'],
    [{ ...OWN, PasswordSecret: 'blog_key' }, 'secret=blog_key'],
  ])('needs a grant for the destination %j', async (Destination, grant) => {
    const shop = await world.asNew(SHOP)
    const Backup = { Destination, Stop: true }
    const Volumes = [{ Source: 'shop_x', Settings: { Backup } }]

    await expectDenial(shop(`POST ${VOLUMES}/shop_data/set`, { Backup }), grant)
    await expectDenial(shop(`POST ${VOLUMES}/shop_data/backup`, { Settings: Backup }), grant)
    await expectDenial(shop(`POST ${VOLUMES}/shop_copy/restore`, { Destination }), grant)
    await expectDenial(
      shop('POST /services/create', { ...specOf('shop', 'x', mounting('shop_x')), Volumes }),
      grant,
    )
  })

  test('uses the destination that an administrator has stored, without a grant', async () => {
    const Backup = { Destination: OWN, Stop: true }
    await world.succeed(`POST ${VOLUMES}/shop_data/set`, { Backup })
    const shop = await world.asNew(SHOP)

    expect((await shop(`POST ${VOLUMES}/shop_data/set`, { Backup, KeepOld: 0 })).status).toBe(200)
    expect((await shop(`POST ${VOLUMES}/shop_data/backup`, { Settings: Backup })).status).toBe(200)
    const restore = { Source: 'shop_data', Destination: OWN }
    expect((await shop(`POST ${VOLUMES}/shop_copy/restore`, restore)).status).toBe(200)
    reportJobs(world.backend)
    reportJobs(world.backend)
    expect((await shop(`GET ${VOLUMES}/shop_copy`)).body).toMatchObject({ State: 'ready' })
  })

  test.each(['shop_root', 'shop_r{{"oot"}}'])(
    'declares no command for a privileged service that mounts %s too',
    async (Source) => {
      const shop = await world.asNew({ ...SHOP, Grants: ['host-path=/backups'] })
      const Backup = { Destination: OWN, Command: ['id'], Service: 'shop_root' }
      const spec = specOf('shop', 'side', mounting(Source))

      const reply = shop('POST /services/create', {
        ...spec,
        Volumes: [{ Source, Settings: { Backup } }],
      })

      await expectDenial(reply, '--grant privileged')
    },
  )

  test('puts neither a command nor other data into a privileged service', async () => {
    const shop = await world.asNew({ ...SHOP, Grants: ['host-path=/backups'] })
    const Backup = { Destination: OWN, Command: ['id'] }

    for (const [action, body] of Object.entries({
      set: { Backup },
      backup: { Settings: Backup },
      restore: { Destination: OWN, Replace: true },
      adopt: { Node: 'beta', Empty: true },
    }))
      await expectDenial(shop(`POST ${VOLUMES}/shop_root/${action}`, body), '--grant privileged')
  })

  test.each(['blog_data', 'blog_cache'])(
    'declares no settings for %s, which a grant lets it mount',
    async (Source) => {
      const shop = await world.asNew({ ...SHOP, Grants: [`volume=${Source}`] })
      const spec = specOf('shop', 'reader', mounting(Source))

      const reply = shop('POST /services/create', {
        ...spec,
        Volumes: [{ Source, Settings: { PerNode: true } }],
      })

      await expectDenial(reply, 'outside its scope')
    },
  )
})

describe('a role', () => {
  const Backup = { Destination: OWN, Stop: true, Keep: { Last: 3 } }
  const moved = { ...Backup, Destination: { ...OWN, Repository: '/other' } }

  test.each([
    ['removes backup settings', ['data:update'], {}, 'data:backup'],
    [
      'shortens the retention',
      ['data:update', 'data:backup'],
      { Backup: { ...Backup, Keep: { Last: 1 } } },
      'data:delete',
    ],
    [
      'takes the retention to another repository',
      ['data:update', 'data:backup'],
      { Backup: moved },
      'data:delete',
    ],
    [
      'excludes files under a retention',
      ['data:update', 'data:backup'],
      { Backup: { ...Backup, Exclude: ['*'] } },
      'data:delete',
    ],
    [
      'stores a command',
      ['data:update', 'data:backup'],
      { Backup: { Destination: OWN, Command: ['id'] } },
      'service:update',
    ],
  ])('that %s needs one more permission', async (_what, permissions, body, needed) => {
    await world.succeed(`POST ${VOLUMES}/spare/set`, { Backup })
    const path = `POST ${VOLUMES}/spare/set`

    await expectDenial((await withRole(...READ, ...permissions))(path, body), needed)
    expect((await (await withRole(...READ, ...permissions, needed))(path, body)).status).toBe(200)
  })

  test.each([
    ['service:read', `GET ${VOLUMES}`, 200],
    ['service:update', `POST ${VOLUMES}/included/set`, 200],
    ['service:update', `POST ${VOLUMES}/none/backup`, 404],
    ['service:delete', `POST ${VOLUMES}/none/forget`, 404],
  ])('with %s needs no permission for data to %s', async (permission, request, status) => {
    const others = ['service:create', 'service:logs', 'node:read', 'volume:read', 'volume:delete']

    await expectDenial((await withRole(...others))(request), 'lacks the permission data:')
    expect((await (await withRole(permission, 'node:read'))(request)).status).toBe(status)
  })

  test('that ends backups in a declaration needs the permission for backups', async () => {
    await world.succeed(`POST ${VOLUMES}/shop_ended/set`, { Backup })
    const ask = await withRole(...READ, 'service:create', 'data:update')
    const spec = specOf('shop', 'ended', mounting('shop_ended'))
    const Volumes = [{ Source: 'shop_ended', Settings: { Backup: false } }]

    await expectDenial(ask('POST /services/create', { ...spec, Volumes }), 'data:backup')
  })

  test('that only creates services declares no settings', async () => {
    const ask = await withRole(...READ, 'service:create')
    const spec = specOf('shop', 'kept', mounting('shop_kept'))
    const declared = { ...spec, Volumes: [{ Source: 'shop_kept', Settings: { Standbys: 1 } }] }

    await expectDenial(ask('POST /services/create', declared), 'data:update')
    expect((await ask('POST /services/create', spec)).status).toBe(201)
  })
})

test('a misspelt field is refused, also inside the settings', async () => {
  const reply = await world.admin(`POST ${VOLUMES}/spare/set`, { Backup: { Keep: { Lats: 1 } } })

  expect(reply.body).toEqual({ message: 'unknown field Backup.Keep.Lats' })
})

test('the audit log names the volume and the action, and nothing from the body', async () => {
  const Backup = { Destination: S3, Command: ['dump', '--password=hunter3'] }
  const view = await world.asNew({ Role: 'view' })

  await world.succeed(`POST ${VOLUMES}/blog_data/set`, { Backup })
  await view(`POST ${VOLUMES}/blog_data/discard`, {})

  expect(world.audited.slice(-2)).toMatchObject([
    { Action: `POST ${VOLUMES}/:name/set`, Object: 'blog_data', Result: 'ok' },
    { Action: `POST ${VOLUMES}/:name/discard`, Object: 'blog_data', Result: 'denied' },
  ])
  expect(JSON.stringify(world.audited)).not.toMatch(/hunter3|store\.example/)
})

test("the files of a removed volume stay out of another scope's reach", async () => {
  const name = 'shop_left'
  const labels = new Map([[STACK_LABEL, 'blog']])
  const view = world.backend.store.view()
  const [{ id: nodeId = '' } = {}] = view.nodes.list()
  const moment = { view, now: view.timeMs, wallMs: Date.now(), random: newSeededRandom(1) }
  const former = { ...emptySwarmVolume, id: 'left', name, labels, nodeId, epoch: 1, lastEpoch: 1 }
  world.backend.commit([{ kind: 'create', table: 'volumes', object: removeVolume(moment, former) }])
  const shop = await world.asNew(SHOP)
  const spec = specOf('shop', 'heir', mounting(name))

  await expectDenial(shop('POST /services/create', spec), `volume=${name}`)
  await world.succeed('POST /services/create', spec)
  reportJobs(world.backend)

  for (const [action, body] of [
    ['adopt', { Node: nodeId, Epoch: 1 }],
    ['discard', {}],
    ['discard', { Epoch: 1 }],
    ['forget', { Force: true }],
  ] as const)
    await expectDenial(shop(`POST ${VOLUMES}/${name}/${action}`, body), 'removed volume')
  await world.succeed(`POST ${VOLUMES}/${name}/discard`, { Epoch: 1 })
})

test("a token for one stack sees that its volume's backups are paused", async () => {
  const own = await new TokenWorld().deploy()
  const shop = await own.asNew(SHOP)
  const view = own.backend.store.view()
  const backupSchedule = { ...emptyBackupSchedule, isPaused: true }
  const volume = {
    ...emptySwarmVolume,
    id: 'v',
    name: 'shop_old',
    nodeId: 'node1',
    labels: new Map([[STACK_LABEL, 'shop']]),
    backups: { ...emptyBackupStatus, owedWallMs: 1 },
  }
  own.backend.commit([
    { kind: 'update', table: 'clusters', object: { ...getCluster(view), backupSchedule } },
    { kind: 'create', table: 'volumes', object: volume },
  ])

  expect((await shop(`GET ${VOLUMES}/shop_old`)).text).toContain('backups are paused')
})
