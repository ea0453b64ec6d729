/** Tests what tokens may change and see, through the HTTP API and the leader's handlers. */
import { beforeAll, describe, expect, test } from 'vitest'
import { member } from '../../test/api-client.ts'
import { type Asker, inStack, REGISTRY_AUTH, specOf, TokenWorld } from '../../test/token-world.ts'

const SHOP = { Role: 'deploy', Stacks: ['shop'] }

const bind = (Source: string, ReadOnly = false) => ({
  Mounts: [{ Type: 'bind', Source, Target: '/x', ReadOnly }],
})
const volume = (Source: string, Options?: object) => ({
  Mounts: [
    {
      Type: 'volume',
      Source,
      Target: '/x',
      ...(Options && { VolumeOptions: { DriverConfig: { Name: 'local', Options } } }),
    },
  ],
})
const deployment = (...specs: readonly object[]) => ({ Services: specs.map((Spec) => ({ Spec })) })

let world: TokenWorld
let shop: Asker

beforeAll(async () => {
  world = await new TokenWorld().deploy()
  shop = await world.asNew(SHOP)
  await world.succeed('POST /services/create', specOf('shop_eu', 'web'))
})

async function fileOf(kind: 'Secret' | 'Config', name: string): Promise<object> {
  const id = member(await world.succeed(`GET /${kind.toLowerCase()}s/${name}`), 'ID')
  const File = { Name: 'key', UID: '0', GID: '0', Mode: 0o400 }
  return { [`${kind}s`]: [{ [`${kind}ID`]: id, [`${kind}Name`]: name, File }] }
}

async function namesOf(ask: Asker, path: string): Promise<readonly unknown[]> {
  const { body } = await ask(`GET ${path}`)
  const names = [body].flat().map((each) => member(each, 'Spec.Name') ?? member(each, 'Name'))
  return names.sort()
}

describe('a deploy token', () => {
  test.each<[string, object | (() => Promise<object>), object?]>([
    ['host-path=/etc', bind('/etc')],
    ['host-path=/etc:ro', bind('/etc', true)],
    ['host-path', bind('/srv/{{.Task.Slot}}')],
    ['host-path=/etc', volume('shop_x', { type: 'none', o: 'bind', device: '/etc' })],
    ['host-path', volume('shop_x', { type: 'ext4', device: '/dev/sda1' })],
    ['host-path', volume('shop_x', { type: 'nfs', o: 'addr=a,rbind', device: '/' })],
    ['remote-volumes', volume('shop_x', { type: 'nfs', o: 'addr=a', device: ':/x' })],
    ['host-path', volume('shop_x', { type: 'nfs', o: 'offset=0', device: '/etc/shadow' })],
    ['host-path', volume('shop_x', { type: 'nfs', o: 'verity.hashdevice=/x', device: ':/x' })],
    ['host-path', volume('shop_x', { type: 'cifs', o: 'ro,credentials=/x', device: '//a/x' })],
    ['api-socket', bind('/var/run/docker.sock')],
    ['volume=blog_data', volume('blog_data')],
    ['volume=shop_eu_data', volume('shop_eu_data')],
    ['volume=shop_{{.Task.Slot}}', volume('shop_{{.Task.Slot}}')],
    ['privileged', { Privileged: true }],
    ['capability=CAP_SYS_ADMIN', { CapabilityAdd: ['CAP_SYS_ADMIN'] }],
    ['device=/dev/sda', { Devices: [{ PathOnHost: '/dev/sda' }] }],
    ['swarm-ports', { Reach: ['swarm-ports'] }],
    ['cloud-metadata', { Reach: ['cloud-metadata'] }],
    ['oom-protection', { OomScoreAdj: -1 }],
    ['service=blog_new', {}, { Placement: { Affinities: [{ Service: 'blog_new', Anti: true }] } }],
    ['service=blog_web', {}, { Placement: { Affinities: [{ Service: 'blog_web' }] } }],
    ['host-namespaces', { PidMode: 'host' }],
    ['host-namespaces', { IpcMode: 'host' }],
    ['unconfined', { Privileges: { Seccomp: { Mode: 'unconfined' } } }],
    ['secret=blog_key', () => fileOf('Secret', 'blog_key')],
    ['config=blog_key', () => fileOf('Config', 'blog_key')],
    ['host-network', {}, { Networks: [{ Target: 'host' }] }],
    ['network=blog_net', {}, { Networks: [{ Target: 'blog_net' }] }],
    ['log-server', {}, { LogDriver: { Name: 'journald' } }],
  ])('needs the grant %s (%#) in every kind of write', async (grant, given, task = {}) => {
    const container = typeof given === 'function' ? await given() : given
    const spec = (name: string): object => specOf('shop', name, container, task)

    const refused = [
      await shop('POST /services/create', spec('new')),
      await world.update(shop, '/services/shop_web', spec('web')),
      await shop('POST /tsswarm/v1/stacks/shop', deployment(spec('web'))),
    ]

    for (const { status, body } of refused)
      expect([status, String(member(body, 'message')).split('--grant ')[1]]).toEqual([403, grant])
    const granted = await world.asNew({ ...SHOP, Grants: [grant] })
    expect((await granted('POST /services/create', spec('new'))).status).toBe(201)
    expect((await granted('DELETE /services/shop_new')).status).toBe(200)
  })

  test('uses the secrets, networks and volumes of its stack without a grant', async () => {
    const container = { ...(await fileOf('Secret', 'shop_key')), ...volume('shop_data') }
    const spec = specOf('shop', 'own', container, { Networks: [{ Target: 'shop_net' }] })

    expect((await shop('POST /services/create', spec)).status).toBe(201)
    expect((await shop('DELETE /services/shop_own')).status).toBe(200)
  })

  test('gets only the granted path, and only for reading if the grant says so', async () => {
    const ask = await world.asNew({ ...SHOP, Grants: ['host-path=/srv', 'host-path=/etc:ro'] })

    for (const mount of [bind('/srv/link'), bind('/srv/..'), bind('/etc'), bind('/etc:ro')])
      expect((await ask('POST /services/create', specOf('shop', 'x', mount))).status).toBe(403)
  })

  test('scales a service with host access, but neither changes it nor rolls back to it', async () => {
    const own = await new TokenWorld().deploy()
    const ask = await own.asNew(SHOP)
    const mounted = specOf('shop', 'web', bind('/etc'))
    await own.succeed('POST /tsswarm/v1/stacks/shop', deployment(mounted))
    const update = async (spec: object, query = ''): Promise<number> =>
      (await own.update(ask, '/services/shop_web', spec, query)).status

    expect(await update({ ...mounted, Mode: { Replicated: { Replicas: 2 } } })).toBe(200)
    expect(await update(specOf('shop', 'web', { ...bind('/etc'), Args: ['x'] }))).toBe(403)
    await own.succeed('POST /tsswarm/v1/stacks/shop', deployment(specOf('shop', 'web')))
    expect(await update({}, '&rollback=previous')).toBe(403)
    expect((await ask('POST /tsswarm/v1/stacks/shop/rollback')).status).toBe(403)
    const File = 'services:\n  web:\n    image: web:1\n    volumes: ["/etc:/x"]\n'
    expect((await ask('POST /tsswarm/v1/stacks/shop/file/deploy', { File })).status).toBe(403)
  })

  test('cannot send the stored registry credentials of a service to another registry', async () => {
    const ask = await (await new TokenWorld().deploy()).asNew(SHOP)
    const deploy = async (Image: string, RegistryAuth = ''): Promise<number> => {
      const Services = [{ Spec: specOf('shop', 'web', { Image }), RegistryAuth }]
      return (await ask('POST /tsswarm/v1/stacks/shop', { Services })).status
    }

    expect(await deploy('own.example/web:1')).toBe(403)
    expect(await deploy('web:2')).toBe(200)
    expect(await deploy('own.example/web:1', btoa('{"username":"me"}'))).toBe(200)
  })

  test('cannot send them there by an update of an outdated version', async () => {
    const own = await new TokenWorld().deploy()
    const ask = await own.asNew(SHOP)
    const version = member(await own.succeed('GET /services/shop_web'), 'Version.Index')
    const Mode = { Replicated: { Replicas: 2 } }
    await own.update(ask, '/services/shop_web', { ...specOf('shop', 'web'), Mode })
    const update = async (Image: string): Promise<number> => {
      const spec = specOf('shop', 'web', { Image })
      return (await ask(`POST /services/shop_web/update?version=${version}`, spec)).status
    }

    expect(await update('own.example/web:1')).toBe(403)
    expect(await update('web:2')).toBe(200)
    const [service] = own.backend.store.view().services.by('name', 'shop_web')
    expect(service?.spec?.task?.container?.registryAuth).toBe(REGISTRY_AUTH)
  })

  test('changes nothing outside its stack', async () => {
    const before = world.backend.store.view().index
    const foreignKey = (data: string) => ({
      ...deployment(specOf('shop', 'web')),
      Secrets: [{ ...inStack('shop', 'key'), Name: 'blog_key', Data: btoa(data) }],
    })

    const replies = [
      await shop('DELETE /services/blog_web'),
      await shop('POST /services/create', specOf('blog', 'new')),
      await shop('POST /services/create', { ...specOf('shop', 'new'), Labels: {} }),
      await shop('POST /services/create', { ...specOf('shop', 'new'), Name: 'blog_db' }),
      await world.update(shop, '/services/shop_web', {
        ...specOf('blog', 'web'),
        Name: 'shop_web',
      }),
      await shop('POST /secrets/create', {
        ...inStack('shop', 'x'),
        Name: 'wiki_key',
        Data: 'eA==',
      }),
      await shop('POST /tsswarm/v1/stacks/blog', deployment(specOf('blog', 'web'))),
      await shop('POST /tsswarm/v1/stacks/blog/rollback'),
      await shop('DELETE /tsswarm/v1/stacks/blog'),
      await shop('POST /tsswarm/v1/stacks/shop', foreignKey('other data')),
      // This request correctly guesses the data of another stack's secret. It must get the same
      // refusal as a wrong guess, or a caller could use the replies to test guesses.
      await shop('POST /tsswarm/v1/stacks/shop', foreignKey('data of blog')),
      await shop('POST /networks/create', { ...inStack('shop', 'x'), Driver: 'bridge' }),
    ]

    expect(replies.map(({ status }) => status)).toEqual([404, ...Array(11).fill(403)])
    expect(world.backend.store.view().index).toBe(before)
  })

  test('sees only its stack in lists, logs, events and plans', async () => {
    expect(await namesOf(shop, '/services')).toEqual(['shop_web'])
    expect(await namesOf(shop, '/secrets')).toEqual(['shop_key'])
    expect(await namesOf(shop, '/configs')).toEqual(['shop_key'])
    expect(await namesOf(shop, '/tsswarm/v1/stacks')).toEqual(['shop'])
    expect(await namesOf(shop, '/networks')).toEqual([
      'bridge',
      'host',
      'ingress',
      'none',
      'shop_net',
    ])
    expect((await shop('GET /services/blog_web/logs?stdout=1')).status).toBe(404)
    const types = encodeURIComponent('{"type":["service","task","secret","network","container"]}')
    const events = `GET /events?since=1&until=1900000000&filters=${types}`
    world.aheadMs = 1_900_000_001_000 - Date.now()
    const [all, own] = [await world.admin(events), await shop(events)]
    world.aheadMs = 0
    expect(all.text).toContain('blog_web.1')
    expect(own.text).toContain('shop_web.1')
    expect(own.text).not.toContain('blog')
    const blog = String(member(await world.succeed('GET /services/blog_web'), 'ID'))
    for (const path of [
      '/tasks',
      '/containers/json?all=1',
      '/tsswarm/v1/reservations',
      '/tsswarm/v1/overview',
    ])
      expect((await shop(`GET ${path}`)).text).not.toMatch(new RegExp(`blog|${blog}`))
    expect((await shop('GET /tsswarm/v1/metrics')).status).toBe(403)
    expect((await shop('POST /tsswarm/v1/examine')).status).toBe(403)
    const plan = await shop('POST /tsswarm/v1/stacks/shop?plan=1', deployment(specOf('shop', 'b')))
    expect(member(plan.body, 'Changes.0.Action')).toBe('create')
  })

  test('with labels as its scope needs all of them, and stays out of other stacks', async () => {
    const Labels = { team: 'a', tier: 'web' }
    const ask = await world.asNew({ Role: 'deploy', Labels })
    const create = async (labels: object): Promise<number> =>
      (await ask('POST /services/create', { ...specOf('a', 'web'), Labels: labels })).status

    expect(await create({ team: 'a' })).toBe(403)
    expect(await create({ ...Labels, 'com.docker.stack.namespace': 'blog' })).toBe(403)
    expect(await create(Labels)).toBe(201)
    expect(await namesOf(ask, '/services')).toEqual(['a_web'])
    expect((await ask('DELETE /tsswarm/v1/stacks/blog')).status).toBe(403)
  })
})

test('an operator cannot become an administrator', async () => {
  const ask = await world.asNew({ Role: 'operator' })
  const swarm = Object(member(await world.succeed('GET /swarm'), 'Spec'))
  const node = (spec: object) => world.update(ask, '/nodes/node2', { Role: 'worker', ...spec })
  const options = { type: 'none', o: 'bind', device: '/' }

  const replies = [
    await node({ Role: 'manager', Availability: 'active' }),
    await world.update(ask, '/swarm', swarm, '&rotateManagerToken=1'),
    await world.update(ask, '/swarm', { ...swarm, EncryptionConfig: { AutoLockManagers: false } }),
    await world.update(ask, '/swarm', {
      ...swarm,
      CAConfig: { ...swarm.CAConfig, ForceRotate: 1 },
    }),
    await ask('POST /services/create', specOf('blog', 'x', bind('/var/run/docker.sock'))),
    await ask('POST /volumes/create', { Name: 'root', DriverOpts: options }),
    await ask('POST /images/create?fromSrc=-&repo=web', Buffer.alloc(0)),
  ]

  expect(replies.map(({ status }) => status)).toEqual(Array(replies.length).fill(403))
  expect((await node({ Availability: 'pause' })).status).toBe(200)
  const history = { ...swarm, Orchestration: { TaskHistoryRetentionLimit: 2 } }
  expect((await world.update(ask, '/swarm', history)).status).toBe(200)
})

test('entering a container needs the grants for what it can use', async () => {
  const own = await new TokenWorld().deploy()
  await own.succeed('POST /services/create', specOf('shop', 'root', bind('/')))
  const taskOf = async (service: string): Promise<unknown> => {
    const filters = encodeURIComponent(JSON.stringify({ service: [service] }))
    return member(await own.succeed(`GET /tasks?filters=${filters}`), '0.ID')
  }
  const [web, root] = [await taskOf('shop_web'), await taskOf('shop_root')]
  const [ask, other] = [
    await own.asNew({ Role: 'operator' }),
    await own.asNew({ Role: 'operator' }),
  ]
  const Cmd = ['sh']

  expect((await ask(`POST /containers/${root}/exec`, { Cmd })).status).toBe(403)
  expect((await ask(`GET /containers/${root}/archive?path=/`)).status).toBe(403)
  expect((await ask(`POST /containers/${web}/exec`, { Cmd, Privileged: true })).status).toBe(403)
  const exec = member((await ask(`POST /containers/${web}/exec`, { Cmd })).body, 'Id')
  expect((await ask(`GET /exec/${exec}/json`)).status).toBe(200)
  expect((await other(`GET /exec/${exec}/json`)).status).toBe(404)
})

test.each(['view', 'operator'])(
  '%s sees no join token, key, credential or secret',
  async (Role) => {
    const ask = await world.asNew({ Role })
    const hidden = ['SWMTKN', 'SWMKEY', 'PRIVATE KEY', REGISTRY_AUTH, 'hunter2']
    expect((await world.admin('GET /swarm')).text).toContain('SWMTKN')

    for (const path of [
      ...['/swarm', '/info', '/nodes', '/services', '/tasks', '/secrets', '/secrets/blog_key'],
      ...['/tsswarm/v1/stacks/blog', '/tsswarm/v1/stacks/blog/file', '/tsswarm/v1/overview'],
    ]) {
      const { status, text } = await ask(`GET ${path}`)
      expect([path, status, hidden.filter((each) => text.includes(each))]).toEqual([path, 200, []])
      if (path.includes('secrets')) expect(text).not.toContain(btoa('data of blog'))
    }
  },
)

test('a role of a user applies to its tokens as soon as it changes', async () => {
  await world.succeed('POST /tsswarm/v1/roles', { Name: 'own', Permissions: ['service:read'] })
  const ask = await world.asNew({ Name: 'with-own', Role: 'own' })
  const statuses = async (): Promise<readonly number[]> => [
    (await ask('GET /services')).status,
    (await ask('GET /configs')).status,
  ]

  expect(await statuses()).toEqual([200, 403])
  await world.succeed('POST /tsswarm/v1/roles/own', { Permissions: ['config:*'] })
  expect(await statuses()).toEqual([403, 200])
  expect((await world.admin('DELETE /tsswarm/v1/roles/own')).text).toContain('tokens with-own')
})

test('the leader refuses a removed token that the asked manager still knows', async () => {
  const own = await new TokenWorld().deploy()
  const ask = await own.asNew({ Name: 'gone', Role: 'operator' })
  const outdated = own.backend.store.view()
  await own.succeed('DELETE /tsswarm/v1/tokens/gone')
  own.backend.read = async () => outdated

  expect((await ask('GET /services')).status).toBe(200)
  expect((await ask('DELETE /services/shop_web')).status).toBe(401)
})

test.each([
  [{ Role: 'none' }, 'there is no role "none"'],
  [{ Role: 'admin', Stacks: ['shop'] }, 'takes no stacks'],
  [{ Role: 'view', Name: 'local' }, 'reserved'],
  [{ Role: 'view', Name: 'a b' }, 'invalid token name'],
  [{ Role: 'deploy', Grants: ['root'] }, 'invalid grant "root"'],
  [{ Role: 'deploy', Grants: ['host-path=/srv/*'] }, 'one absolute path'],
])('the token %j is refused', async (wanted, message) => {
  await expect(world.createToken(wanted)).rejects.toThrow(JSON.stringify(message).slice(1, -1))
})

test('a service outside of the scope restarts only because its dependency changes', async () => {
  const own = await new TokenWorld().deploy()
  const ask = await own.asNew(SHOP)
  const Dependencies = [{ Service: 'shop_web', Condition: 'started', Restart: true }]
  const spec = (ForceUpdate: number): object => ({
    ...specOf('blog', 'feed', {}, { ForceUpdate }),
    Dependencies,
  })
  const id = member(await own.succeed('POST /services/create', spec(0)), 'ID')
  const path = `/services/${id}`
  const countRestarts = async (): Promise<unknown> =>
    member(await own.succeed(`GET ${path}`), 'Spec.TaskTemplate.ForceUpdate')

  await own.update(ask, path, spec(1))
  expect(await countRestarts()).toBe(0)

  await own.update(ask, '/services/shop_web', specOf('shop', 'web', { Image: 'web:2' }))
  expect(await countRestarts()).toBe(1)
})
