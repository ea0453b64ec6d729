/** Tests what a new standalone container takes from networks, images and the client's version. */
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { ApiClient, filters, member, type Reply } from '../../../test/api-client.ts'
import { newNodeImage } from '../../../test/images.ts'

const TOOLS = { Type: 'image', Source: 'tools', Target: '/data' }

let client: ApiClient

beforeEach(() => {
  client = new ApiClient()
  client.backend.images.known = [
    newNodeImage('a', ['docker.io/library/hello:1']),
    newNodeImage('b', ['docker.io/library/tools:latest']),
    newNodeImage('c', ['docker.io/library/empty:latest'], { layers: [] }),
  ]
})

function create(HostConfig: object, others: object = {}, prefix = ''): Promise<Reply> {
  const body = { Image: 'hello:1', HostConfig, ...others }
  return client.ask(`POST ${prefix}/containers/create?name=web`, body)
}

async function show(path: string): Promise<unknown> {
  return member((await client.ask('GET /containers/web/json')).body, path)
}

describe('a network', () => {
  const start = () => client.ask('POST /containers/web/start')
  const change = async (path: string, EndpointConfig: object = {}) =>
    (await client.ask(`POST /networks/${path}`, { Container: 'web', EndpointConfig })).status

  test('is needed only at the start, and keeps its settings and its place', async () => {
    const later = { MacAddress: '02:00:00:00:00:0a', IPAMConfig: { IPv4Address: '172.19.0.9' } }
    const NetworkingConfig = { EndpointsConfig: { later, app: {} } }
    await client.ask('POST /networks/create', { Name: 'app' })
    expect((await create({ NetworkMode: 'later' }, { NetworkingConfig })).status).toBe(201)
    expect(await start()).toMatchObject({
      status: 404,
      body: { message: 'network later not found' },
    })

    await client.ask('POST /networks/create', { Name: 'later' })
    const starts = await Promise.all([start(), start()])

    expect(starts.map(({ status }) => status).toSorted()).toEqual([204, 304])
    expect(Object.entries(Object(await show('NetworkSettings.Networks')))).toMatchObject([
      ['later', { ...later, IPAddress: '172.19.0.9' }],
      ['app', {}],
    ])
  })

  test.each([
    [true, 204],
    [false, 403],
  ])('of the swarm can come later (attachable: %s)', async (Attachable, status) => {
    await create({ NetworkMode: 'later' })
    const { body } = await client.ask('POST /networks/create', {
      Name: 'later',
      Driver: 'overlay',
      Attachable,
    })
    const networkId = String(member(body, 'Id'))
    client.backend.standaloneRuntime.given.set(networkId, { networkId, addresses: ['10.0.1.5/24'] })

    expect((await client.ask('POST /containers/web/restart')).status).toBe(status)
  })

  test('that never came can be disconnected', async () => {
    await create({ NetworkMode: 'typo' })

    expect([await change('typo/disconnect'), (await start()).status]).toEqual([200, 204])
  })

  test('that is missing leaves nothing of a container with AutoRemove', async () => {
    await create({ NetworkMode: 'typo', AutoRemove: true })

    expect((await start()).body).toEqual({ message: 'network typo not found' })
    expect(client.backend.standalone.list()).toEqual([])
  })

  test.each(['bridge', 'overlay'])(
    'with the driver %s is connected again for new settings',
    async (Driver) => {
      await client.ask('POST /networks/create', { Name: 'app', Driver, Attachable: true })
      await create({ NetworkMode: 'app' })

      expect(await change('app/connect', { Aliases: ['www'] })).toBe(200)
      expect(client.backend.standalone.list()).toMatchObject([
        { endpoints: [{ aliases: ['www'] }], task: { networks: [{}] } },
      ])
    },
  )

  test.each(['h', 'bri', 'non'])(
    'is not found by "%s", the start of a predefined name',
    async (name) => {
      await create({})

      expect((await client.ask(`GET /networks/${name}`)).status).toBe(404)
      expect((await client.ask(`GET /networks?${filters({ id: [name] })}`)).body).toEqual([])
      expect(
        (await client.ask(`GET /containers/json?all=1&${filters({ network: [name] })}`)).body,
      ).toEqual([])
    },
  )

  test.each([
    ['bridge', '', ['bridge']],
    ['bridge', 'bridge/disconnect', []],
    ['bridge', 'app/connect', ['bridge', 'app']],
    ['app', '', ['app']],
    ['app', 'app/disconnect', []],
    ['none', '', ['none']],
    ['host', '', ['host']],
    ['container:db', '', []],
  ])(
    'filter finds a container with the mode "%s" after "%s" on %j',
    async (NetworkMode, step, on) => {
      await client.ask('POST /networks/create', { Name: 'app' })
      await client.ask('POST /containers/create?name=db', { Image: 'hello:1' })
      await create({ NetworkMode })
      if (step !== '') expect(await change(step)).toBe(200)

      for (const name of ['bridge', 'app', 'none', 'host']) {
        const { text } = await client.ask(
          `GET /containers/json?all=1&${filters({ network: [name] })}`,
        )
        expect(text.includes('"/web"'), name).toBe(on.some((each) => each === name))
      }
    },
  )

  test('shows all names of a container', async () => {
    await client.ask('POST /networks/create', { Name: 'app' })
    await create({ NetworkMode: 'app' }, { Hostname: 'www' })

    expect(await show('NetworkSettings.Networks.app.DNSNames')).toEqual([
      'web',
      'www',
      String(await show('Id')).slice(0, 12),
    ])
  })

  test('counts its used and free addresses', async () => {
    const Config = [
      { Subnet: '10.9.0.0/24', IPRange: '10.9.0.128/25', AuxiliaryAddresses: { a: '10.9.0.7' } },
      { Subnet: 'fd00:9::/64' },
    ]
    await client.ask('POST /networks/create', { Name: 'app', IPAM: { Config } })
    await create({ NetworkMode: 'app' })
    await start()

    expect(member((await client.ask('GET /networks/app')).body, 'Status.IPAM.Subnets')).toEqual({
      '10.9.0.0/24': { IPsInUse: 5, DynamicIPsAvailable: 126 },
      'fd00:9::/64': { IPsInUse: 3, DynamicIPsAvailable: Number.MAX_SAFE_INTEGER },
    })
  })
})

test('an image mount replaces a volume of the image, and passes to other containers', async () => {
  await create({ Mounts: [{ ...TOOLS, ImageOptions: { Subpath: 'bin' } }] })
  await client.ask('POST /containers/create', {
    Image: 'hello:1',
    HostConfig: { VolumesFrom: ['web'] },
  })

  expect((await client.ask('POST /containers/web/update', { CpuShares: 2 })).status).toBe(200)
  expect(await show('Mounts')).toMatchObject([
    { Type: 'image', Name: 'tools', Destination: '/data', RW: false },
  ])
  const options = { imageMounts: [{ imageName: 'docker.io/library/tools:latest', subpath: 'bin' }] }
  expect(client.backend.standalone.list()).toMatchObject([{ options }, { options }])
})

test('the list shows annotations and health, and a tmpfs only if it is one of Mounts', async () => {
  await create({
    Annotations: { a: 'b' },
    Tmpfs: { '/a': '' },
    Mounts: [{ Type: 'tmpfs', Target: '/data' }],
  })

  const Mounts = [{ Destination: '/data' }]
  expect(await show('Mounts')).toMatchObject(Mounts)
  expect((await client.ask('GET /containers/json?all=1')).body).toMatchObject([
    {
      HostConfig: { Annotations: { a: 'b' } },
      Mounts,
      Health: { Status: 'none', FailingStreak: 0 },
    },
  ])
})

test.each([
  ['1.39', '', 'shareable'],
  ['1.39', 'private', 'private'],
  ['1.40', '', 'private'],
])('in version %s, the IPC mode "%s" means %s', async (version, IpcMode, mode) => {
  await create({ IpcMode }, {}, `/v${version}`)

  expect(await show('HostConfig.IpcMode')).toBe(mode)
  expect(client.backend.standalone.list()[0]?.options?.ipcShareable).toBe(mode === 'shareable')
})

test.each([
  ['1.54', 1],
  ['1.55', 0],
])('in version %s, an empty list leaves %d limits of a disk', async (version, count) => {
  await create({ BlkioDeviceReadBps: [{ Path: '/dev/sda', Rate: 1 }] })
  await client.ask(`POST /v${version}/containers/web/update`, { BlkioDeviceReadBps: [] })

  expect(await show('HostConfig.BlkioDeviceReadBps')).toHaveLength(count)
})

test.each([
  ['linux/x86_64', 201],
  ['Linux/AMD64/v1', 201],
  ['linux', 201],
  ['linux/aarch64', 404],
  ['foobar', 400],
])('the platform %s gets status %d', async (platform, status) => {
  expect(
    await client.ask(`POST /containers/create?platform=${platform}`, { Image: 'hello:1' }),
  ).toMatchObject({ status })
})

test.each([
  [{ Annotations: { '': 'a' } }, {}, /an annotation needs a name/],
  [{ PidMode: 'x' }, {}, /use one of "", host, container:NAME$/],
  [{ IpcMode: 'x' }, {}, /none, container:NAME$/],
  [{ UTSMode: 'x' }, {}, /use one of "", host$/],
  [{}, { Healthcheck: { Interval: 5 } }, /^Interval in Healthcheck cannot be less than 1ms/],
  [{}, { Healthcheck: { Retries: -1 } }, /^Retries in Healthcheck cannot be negative/],
  [{ Mounts: [{ ...TOOLS, Source: 'none' }] }, {}, /No such image: none:latest.*pull it/],
  [{ Mounts: [{ ...TOOLS, Source: 'empty' }] }, {}, /has no files/],
  [{ Mounts: [{ ...TOOLS, Source: '' }] }, {}, /Source must not be empty/],
  [{ Mounts: [{ ...TOOLS, Target: 'a' }] }, {}, /absolute path/],
  [{ Mounts: [{ ...TOOLS, ImageOptions: { Subpath: 'a/../..' } }] }, {}, /relative path/],
  [{ Mounts: [{ ...TOOLS, VolumeOptions: { NoCopy: true } }] }, {}, /VolumeOptions must not/],
  [{ Mounts: [TOOLS], Binds: ['a:/data/'] }, {}, /Duplicate mount point/],
])('%j %j is refused with %s', async (HostConfig, others, message) => {
  expect(await create(HostConfig, others)).toMatchObject({
    status: 400,
    body: { message: expect.stringMatching(message) },
  })
})

test('a paused container refuses a new command', async () => {
  await create({})
  for (const action of ['start', 'pause']) await client.ask(`POST /containers/web/${action}`)

  expect((await client.ask('POST /containers/web/exec', { Cmd: ['id'] })).status).toBe(409)
})

test('settings that only look empty are shown', async () => {
  const PortBindings = { '80/tcp': [{ HostIp: '', HostPort: '' }] }
  const HostConfig = { Tmpfs: { '/a': '' }, Annotations: { a: '' }, PortBindings }
  await create(HostConfig, { StopTimeout: 0 })

  expect([await show('HostConfig'), await show('Config.StopTimeout')]).toMatchObject([
    HostConfig,
    0,
  ])
})

test('an image for another processor causes a warning', async () => {
  const { images } = client.backend
  const { image, details } = await images.get('hello:1')
  const platform = { os: 'linux', architecture: 's390x', variant: '' }
  vi.spyOn(images, 'get').mockResolvedValue({ image, details: { ...details, platform } })

  expect((await create({})).body).toMatchObject({
    Warnings: [expect.stringContaining('is for linux/s390x')],
  })
})

test('the working directory gets its shortest form', async () => {
  await create({}, { WorkingDir: '/tmp//a/' })

  expect(await show('Config.WorkingDir')).toBe('/tmp/a')
})

test.each([
  ['1.39', 0, 32],
  ['1.40', 0, 0],
  ['1.40', -1, 0],
  ['1.40', null, 32],
])('in version %s, an update with the PidsLimit %s leaves %d', async (version, PidsLimit, left) => {
  await create({ PidsLimit: 32 })
  await client.ask(`POST /v${version}/containers/web/update`, { PidsLimit })

  expect(await show('HostConfig.PidsLimit')).toBe(left)
})

test('a container with AutoRemove cannot get a restart policy later', async () => {
  await create({ AutoRemove: true })

  expect(
    (await client.ask('POST /containers/web/update', { RestartPolicy: { Name: 'always' } })).status,
  ).toBe(409)
})

test('a prune with several times keeps what is newer than one of them', async () => {
  await create({})
  await client.ask(`POST /containers/prune?${filters({ until: ['1', '9999999999'] })}`)

  expect(client.backend.standalone.list()).toHaveLength(1)
})
