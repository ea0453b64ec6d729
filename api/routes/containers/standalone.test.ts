/** Tests standalone containers, with the requests that `docker run` and similar commands send. */
import { buffer } from 'node:stream/consumers'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { ApiClient, filters, member } from '../../../test/api-client.ts'
import { newNodeImage } from '../../../test/images.ts'
import type { ApiRequest } from '../../request.ts'
import type { Api } from '../../route.ts'
import { attachRoutes } from './attach.ts'

const REMOVED_AND_RESTARTED = { AutoRemove: true, RestartPolicy: { Name: 'always' } }
const OTHER_DEVICE = { DeviceRequests: [{ Driver: 'x', Count: 1, Capabilities: [['tpu']] }] }
const MAC = '02:00:00:00:00:0a'
const publish = (...ports: readonly string[]) => ({
  PortBindings: { '80/tcp': ports.map((HostPort) => ({ HostPort })) },
})

let client: ApiClient

beforeEach(() => {
  client = new ApiClient()
  client.backend.images.known = [newNodeImage('a', ['docker.io/library/hello:1'])]
})

async function create(body: object, name = 'web'): Promise<string> {
  const reply = await client.ask(`POST /containers/create?name=${name}`, body)
  expect(reply).toMatchObject({ status: 201, body: { Warnings: [] } })
  return String(member(reply.body, 'Id'))
}

describe('a standalone container', () => {
  test('is not waited for if the client disconnects before the reply starts', async () => {
    const id = await create({ Image: 'hello:1' })
    const wait = vi.spyOn(client.backend.standalone, 'wait')
    const route = attachRoutes.find(({ path }) => path.endsWith('/wait'))
    const answer = await route?.answer(
      { backend: client.backend } as unknown as Api,
      {
        params: { id },
        query: new URLSearchParams('condition=next-exit'),
      } as unknown as ApiRequest,
    )

    if (answer?.kind === 'stream') buffer(answer.open(AbortSignal.abort())).catch(() => undefined)

    await expect.poll(() => wait.mock.lastCall?.[2].aborted).toBe(true)
  })

  test('has the settings of the request and of its image', async () => {
    const id = await create({
      Image: 'hello:1',
      Cmd: ['date'],
      Env: ['A=2', 'B=3'],
      ExposedPorts: { '81/tcp': {} },
      HostConfig: {
        Binds: ['/srv:/srv:ro', 'data:/named'],
        Memory: 2 ** 26,
        NanoCpus: 5e8,
        PortBindings: { '80/tcp': [{ HostIp: '', HostPort: '8080' }] },
        ExtraHosts: ['here:host-gateway'],
      },
    })
    await client.ask(`POST /containers/${id}/start`)
    const { body } = await client.ask('GET /containers/web/json')

    expect(body).toMatchObject({
      Id: id,
      Name: '/web',
      Path: 'date',
      Args: [],
      Image: `sha256:${'a0'.repeat(32)}`,
      State: { Status: 'running', Running: true },
      Config: {
        Cmd: ['date'],
        Entrypoint: null,
        Env: ['A=2', 'B=3'],
        User: 'web',
        WorkingDir: '/srv',
        Hostname: id.slice(0, 12),
        StopSignal: 'SIGQUIT',
        ExposedPorts: { '80/tcp': {}, '81/tcp': {} },
      },
      HostConfig: { NetworkMode: 'bridge', Memory: 2 ** 26, CpuShares: 0 },
      NetworkSettings: {
        IPAddress: '172.28.0.2',
        Networks: { bridge: { Gateway: '172.28.0.1', IPPrefixLen: 20 } },
        Ports: {
          '80/tcp': [
            { HostIp: '0.0.0.0', HostPort: '8080' },
            { HostIp: '::', HostPort: '8080' },
          ],
          '81/tcp': null,
        },
      },
    })
    const task = client.backend.standaloneRuntime.tasks.get(id)
    expect(task?.spec?.container).toMatchObject({
      image: 'docker.io/library/hello:1',
      command: ['date'],
      args: [],
      hosts: ['172.28.0.1\there'],
      stopSignal: 'SIGQUIT',
      mounts: [
        { type: 'bind', source: '/srv', target: '/srv', readOnly: true, bindCreateSource: true },
        { type: 'volume', source: 'data', target: '/named' },
        { type: 'volume', source: expect.stringMatching(/^[0-9a-f]{64}$/), target: '/data' },
      ],
    })
  })

  test('can have a host name with dots', async () => {
    await create({ Image: 'hello:1', Hostname: 'web-1.example.com' })

    const { body } = await client.ask('GET /containers/web/json')
    expect(body).toMatchObject({ Config: { Hostname: 'web-1.example.com' } })
  })

  test('is in lists beside those of tasks', async () => {
    const id = await create({ Image: 'hello:1', Labels: { team: 'a' } })

    for (const wanted of [{ name: ['web'] }, { label: ['team=a'] }, { status: ['created'] }])
      expect(
        (await client.ask(`GET /containers/json?all=1&${filters(wanted)}`)).body,
      ).toMatchObject([
        { Id: id, Names: ['/web'], Image: 'hello:1', State: 'created', Status: 'Created' },
      ])
    const ofTasks = `GET /containers/json?all=1&${filters({ 'is-task': ['true'] })}`
    expect((await client.ask(ofTasks)).body).toEqual([])
    expect((await client.ask('GET /containers/json')).body).toEqual([])
  })

  test('is started, renamed, updated, paused, stopped and removed', async () => {
    const id = await create({ Image: 'hello:1' })
    const ask = async (operation: string, body?: object): Promise<number> =>
      (await client.ask(operation, body)).status

    expect(await ask(`POST /containers/${id}/start`)).toBe(204)
    expect(await ask(`POST /containers/${id}/start`)).toBe(304)
    expect(await ask(`POST /containers/${id}/pause`)).toBe(204)
    expect(await ask(`POST /containers/${id}/unpause`)).toBe(204)
    expect(await ask(`POST /containers/${id}/unpause`)).toBe(500)
    expect(await ask('POST /containers/web/rename?name=new')).toBe(204)
    const change = { Memory: 2 ** 25, RestartPolicy: { Name: 'always' } }
    expect(await ask('POST /containers/new/update', change)).toBe(200)
    expect((await client.ask('GET /containers/new/json')).body).toMatchObject({
      HostConfig: { Memory: 2 ** 25, RestartPolicy: { Name: 'always' } },
    })
    expect(await ask('DELETE /containers/new')).toBe(409)
    expect(await ask('POST /containers/new/restart?t=1')).toBe(204)
    expect(await ask('POST /containers/new/stop')).toBe(204)
    expect(await ask('POST /containers/new/stop')).toBe(304)
    expect(await ask('POST /containers/new/kill')).toBe(409)
    expect((await client.ask('POST /containers/new/wait')).body).toEqual({ StatusCode: 137 })
    expect(await ask('DELETE /containers/new?v=1')).toBe(204)
    expect(await ask('GET /containers/new/json')).toBe(404)
  })

  test('shows its links, which can be removed at the same time', async () => {
    await create({ Image: 'hello:1' }, 'db')
    await create({ Image: 'hello:1', HostConfig: { Links: ['db:a', 'db:b', 'db:c'] } })
    const remove = async (name: string): Promise<number> =>
      (await client.ask(`DELETE /containers/${name}`)).status
    const readLinks = async (): Promise<unknown> =>
      member((await client.ask('GET /containers/web/json')).body, 'HostConfig.Links')

    expect(await Promise.all(['web/a?link=1', '%2Fweb%2Fb?link=1'].map(remove))).toEqual([204, 204])

    expect(await readLinks()).toEqual(['/db:/web/c'])
    const { body } = await client.ask(`GET /containers/json?all=1&${filters({ name: ['db'] })}`)
    expect(body).toMatchObject([{ Names: ['/db', '/web/c'] }])
    const refused = ['web/a?link=1', 'none/a?link=1', 'web?link=1', 'web/c']
    expect(await Promise.all(refused.map(remove))).toEqual([404, 404, 400, 404])
    expect([await remove('web/c?link=1'), await readLinks()]).toEqual([204, null])
    expect(client.backend.standalone.list()).toHaveLength(2)
  })

  test('has the default isolation, and refuses to attach while it is paused', async () => {
    await create({ Image: 'hello:1' })
    for (const action of ['start', 'pause']) await client.ask(`POST /containers/web/${action}`)
    const list = async (isolation: string): Promise<unknown> =>
      (await client.ask(`GET /containers/json?${filters({ isolation: [isolation] })}`)).body

    expect([await list('default'), await list('hyperv')]).toMatchObject([[{}], []])
    expect((await client.ask('POST /containers/web/attach?stream=1')).status).toBe(409)
  })

  test('is pruned when it does not run', async () => {
    const id = await create({ Image: 'hello:1' })
    await create({ Image: 'hello:1' }, 'other')
    await client.ask('POST /containers/other/start')

    const { body } = await client.ask('POST /containers/prune')
    expect(body).toMatchObject({ ContainersDeleted: [id] })
    expect(client.backend.standalone.list()).toHaveLength(1)
  })

  test('is skipped by a prune if it was started meanwhile', async () => {
    const [started, id] = [
      await create({ Image: 'hello:1' }),
      await create({ Image: 'hello:1' }, 'old'),
    ]
    const { standalone, images } = client.backend
    vi.spyOn(images, 'measure').mockImplementationOnce(async () => {
      await standalone.start(started)
      return 0
    })

    const { status, body } = await client.ask('POST /containers/prune')
    expect({ status, body }).toMatchObject({ status: 200, body: { ContainersDeleted: [id] } })
  })

  test('is on the default network and on another one', async () => {
    await client.ask('POST /networks/create', { Name: 'app' })
    const NetworkingConfig = { EndpointsConfig: { app: {}, bridge: {} } }
    await create({ Image: 'hello:1', HostConfig: { NetworkMode: 'app' }, NetworkingConfig })

    const { body } = await client.ask('GET /containers/web/json')
    const networks = member(member(body, 'NetworkSettings'), 'Networks')
    expect(Object.keys(Object(networks)).sort()).toEqual(['app', 'bridge'])
  })

  test('shares volumes and the network of others', async () => {
    const db = await create({ Image: 'hello:1', HostConfig: { Binds: ['data:/db'] } }, 'db')
    const HostConfig = { VolumesFrom: ['db:ro'], NetworkMode: 'container:db' }
    const id = await create({ Image: 'hello:1', HostConfig })
    const container = client.backend.standalone.list().find((each) => each.id === id)

    expect(container?.options).toMatchObject({ network: 'container', networkContainer: db })
    expect(container?.task?.spec?.container?.hostname).toBe(db.slice(0, 12))
    expect(container?.task?.spec?.container?.mounts).toMatchObject([
      { source: 'data', target: '/db', readOnly: true },
      { target: '/data', readOnly: true },
    ])
  })

  test('can have a range of host ports for one port', async () => {
    await create({ Image: 'hello:1', HostConfig: publish('90-95', '90', '90-95', '70-70', '') })

    const [container] = client.backend.standalone.list()
    const ports = container?.task?.endpoint?.ports.map(({ publishedPort }) => publishedPort)
    expect(ports).toEqual([90, 90, 70, 0])
    expect(container?.options?.lastHostPorts).toEqual([95, 0, 0, 0])
  })

  test('can have a tmpfs that belongs to a user', async () => {
    const Tmpfs = { '/a': 'uid=1,size=1m,gid=2', '/b': 'gid=3', '/c': 'exec' }
    await create({ Image: 'hello:1', HostConfig: { Tmpfs } })

    expect(client.backend.standalone.list()[0]?.options?.tmpfsOwners).toEqual([
      { target: '/a', uid: 1, gid: 2, flags: [] },
      { target: '/b', uid: 0, gid: 3, flags: [] },
    ])
  })

  test('shares the processes and the memory of another, also after an update', async () => {
    const db = await create({ Image: 'hello:1', HostConfig: { IpcMode: 'shareable' } }, 'db')
    const HostConfig = { PidMode: 'container:db', IpcMode: 'container:db' }
    const id = await create({ Image: 'hello:1', HostConfig })
    await create({ Image: 'hello:1', HostConfig: { IpcMode: 'container:web' } }, 'third')

    expect((await client.ask('POST /containers/web/update', { CpuShares: 2 })).status).toBe(200)
    const container = client.backend.standalone.list().find((each) => each.id === id)
    expect(container?.options).toMatchObject({ pidContainer: db, ipcContainer: db })
    expect((await client.ask('GET /containers/web/json')).body).toMatchObject({
      HostConfig: { PidMode: `container:${db}`, IpcMode: `container:${db}` },
    })
  })

  test.each([
    [{ IpcMode: 'container:web' }, 'non-shareable IPC'],
    [{ IpcMode: 'container:web', ShmSize: 1_024 }, 'the size of /dev/shm and'],
    [{ PidMode: 'container:web', Init: true }, 'init and the container type PID mode'],
    [{ PidMode: 'container:none' }, 'No such container: none'],
    [{ PidMode: 'container:' }, 'is missing a container name'],
  ])('cannot share a namespace with %j', async (HostConfig, message) => {
    await create({ Image: 'hello:1' })

    expect(
      await client.ask('POST /containers/create', { Image: 'hello:1', HostConfig }),
    ).toMatchObject({ status: 400, body: { message: expect.stringContaining(message) } })
  })

  test.each(['', 'host'])(
    'has no network with NetworkDisabled and the mode "%s"',
    async (NetworkMode) => {
      await create({ Image: 'hello:1', NetworkDisabled: true, HostConfig: { NetworkMode } })

      expect(client.backend.standalone.list()).toMatchObject([
        { options: { network: 'none', onBridge: false }, task: { spec: { networks: [] } } },
      ])
      const { body } = await client.ask('GET /containers/web/json')
      expect(body).toMatchObject({ Config: { NetworkDisabled: true } })
    },
  )

  test('has limits for block devices, which can change only while it does not run', async () => {
    const rate = (Rate: number) => [{ Path: '/dev/sda', Rate }]
    const HostConfig = {
      BlkioWeightDevice: [{ Path: '/dev/sda', Weight: 10 }],
      BlkioDeviceReadBps: rate(1),
      BlkioDeviceWriteBps: rate(2),
      BlkioDeviceReadIOps: rate(3),
      BlkioDeviceWriteIOps: rate(4),
    }
    await create({ Image: 'hello:1', HostConfig })
    const update = async (body: object) =>
      (await client.ask('POST /containers/web/update', body)).status
    expect((await client.ask('GET /containers/web/json')).body).toMatchObject({ HostConfig })

    expect(await update({ BlkioDeviceReadBps: rate(5) })).toBe(200)
    await client.ask('POST /containers/web/start')
    expect(await update({ BlkioDeviceReadBps: rate(6) })).toBe(400)
    expect(await update({ BlkioDeviceReadBps: rate(5), CpuShares: 2 })).toBe(200)

    const limit = (value: number) => [{ path: '/dev/sda', value }]
    expect(client.backend.standalone.list()[0]?.options?.resources?.blockLimits).toEqual({
      weights: limit(10),
      readBytes: limit(5),
      writeBytes: limit(2),
      readOperations: limit(3),
      writeOperations: limit(4),
    })
  })

  test.each([
    ['Init', true],
    ['MemorySwappiness', 10],
    ['OomKillDisable', true],
    ['Ulimits', [{ Name: 'nofile', Soft: 64, Hard: 64 }]],
    ['Devices', [{ PathOnHost: '/dev/fuse', PathInContainer: '/f', CgroupPermissions: 'rwm' }]],
    ['DeviceRequests', [{ Driver: 'cdi', DeviceIDs: ['vendor.com/class=one'] }]],
  ])('refuses an update of %s, unless the value stays the same', async (field, value) => {
    const body = { [field]: value }
    await create({ Image: 'hello:1' })
    await client.ask('POST /containers/create?name=same', { Image: 'hello:1', HostConfig: body })

    expect(await client.ask('POST /containers/web/update', body)).toMatchObject({
      status: 400,
      body: { message: expect.stringContaining(`${field} cannot be changed`) },
    })
    expect((await client.ask('POST /containers/same/update', body)).status).toBe(200)
  })

  test.each([
    ['label=type:svirt_t', [expect.stringContaining('the SELinux label has no effect')]],
    ['label=disable', []],
  ])('is created with the option %s and the warnings %j', async (option, Warnings) => {
    const body = { Image: 'hello:1', HostConfig: { SecurityOpt: [option] } }

    expect(await client.ask('POST /containers/create', body)).toMatchObject({ body: { Warnings } })
  })

  test('is created and updated with warnings about settings that have no effect', async () => {
    const HostConfig = { OomKillDisable: true, KernelMemory: 2 ** 26 }
    const Warnings = ['OomKillDisable discarded.', expect.stringContaining('kernel memory limit')]

    const created = await client.ask('POST /containers/create?name=web', {
      Image: 'hello:1',
      HostConfig,
    })
    const updated = await client.ask('POST /containers/web/update', HostConfig)

    expect(created).toMatchObject({ status: 201, body: { Warnings } })
    expect(updated).toMatchObject({ status: 200, body: { Warnings } })
  })

  test('keeps and shows its namespaces, protected paths and annotations', async () => {
    const HostConfig = {
      IpcMode: 'none',
      CgroupnsMode: 'host',
      Annotations: { a: 'b' },
      MaskedPaths: [],
      ReadonlyPaths: ['/proc/sys'],
    }
    await create({ Image: 'hello:1', HostConfig })

    expect((await client.ask('POST /containers/web/update', { CpuShares: 2 })).status).toBe(200)
    expect((await client.ask('GET /containers/web/json')).body).toMatchObject({ HostConfig })
    expect(client.backend.standalone.list()[0]?.options).toMatchObject({
      ipcNone: true,
      cgroupnsHost: true,
      annotations: new Map([['a', 'b']]),
      maskedPaths: { paths: [] },
      readonlyPaths: { paths: ['/proc/sys'] },
    })
  })

  test('gets GPUs and CDI devices by their names', async () => {
    const gpus = { Driver: '', Count: -1, DeviceIDs: null, Capabilities: [['gpu']], Options: {} }
    const cdi = { Driver: 'cdi', DeviceIDs: ['vendor.com/net=eth1'] }
    const id = await create({ Image: 'hello:1', HostConfig: { DeviceRequests: [gpus, cdi] } })

    await client.ask(`POST /containers/${id}/start`)
    const task = client.backend.standaloneRuntime.tasks.get(id)
    const names = ['nvidia.com/gpu=all', 'vendor.com/net=eth1']
    expect(task?.spec?.container?.devices).toMatchObject(
      names.map((pathOnHost) => ({ pathOnHost })),
    )
  })

  test.each([
    [{ Image: 'none' }, 404, 'No such image: none:latest'],
    [{}, 400, 'no image specified'],
    [{ Image: 'hello:1', MacAddress: 'x' }, 400, 'MacAddress: invalid MAC address x'],
    [{ Image: 'hello:1', MacAddress: '03:00:00:00:00:01' }, 400, 'use a unicast address'],
    [{ Image: 'hello:1', MacAddress: '00:00:00:00:00:00' }, 400, 'use a unicast address'],
    [{ Image: 'hello:1', MacAddress: '02:00:00:00:00:0g' }, 400, 'invalid MAC address'],
    [
      { Image: 'hello:1', MacAddress: MAC, HostConfig: { NetworkMode: 'host' } },
      400,
      'conflicting',
    ],
    [{ Image: 'hello:1', HostConfig: { IpcMode: 'none', ShmSize: 1 } }, 400, 'IPC mode none'],
    [{ Image: 'hello:1', HostConfig: { BlkioDeviceReadBps: [{ Rate: 1 }] } }, 400, 'Path: must be'],
    [
      { Image: 'hello:1', HostConfig: { BlkioWeightDevice: [{ Path: '/a', Weight: 5 }] } },
      400,
      'between 10 and',
    ],
    [{ Image: 'hello:1', Hostname: 'x', HostConfig: { UTSMode: 'host' } }, 400, 'the UTS mode'],
    [
      { Image: 'hello:1', HostConfig: { DeviceCgroupRules: ['c 7'] } },
      400,
      'invalid device cgroup',
    ],
    [{ Image: 'hello:1', HostConfig: { CgroupParent: 'x' } }, 501, 'HostConfig.CgroupParent is'],
    [{ Image: 'hello:1', HostConfig: { MaskedPaths: ['a'] } }, 400, 'not an absolute path'],
    [{ Image: 'hello:1', HostConfig: { Binds: ['a:b'] } }, 400, "mount path: 'b' mount path must"],
    [{ Image: 'hello:1', HostConfig: { Binds: ['a:/b:x'] } }, 400, 'invalid mode: x'],
    [{ Image: 'hello:1', HostConfig: { Binds: ['a:/b', 'c:/b/'] } }, 400, 'Duplicate mount point'],
    [{ Image: 'hello:1', HostConfig: { Tmpfs: { '/a': 'bind' } } }, 400, 'option "bind" of /a'],
    [{ Image: 'hello:1', HostConfig: { Tmpfs: { '/a': 'uid=web' } } }, 400, '"uid=web" of /a'],
    [{ Image: 'hello:1', HostConfig: { Tmpfs: { '/a': 'gid=4294967295' } } }, 400, 'invalid tmpfs'],
    [{ Image: 'hello:1', HostConfig: { Memory: 5 } }, 400, 'Minimum memory limit allowed is 6MB'],
    [{ Image: 'hello:1', HostConfig: { CapAdd: ['X'] } }, 400, 'unknown capability "X"'],
    [{ Image: 'hello:1', HostConfig: { SecurityOpt: ['x=y'] } }, 501, '"x=y" is not supported'],
    [{ Image: 'hello:1', HostConfig: REMOVED_AND_RESTARTED }, 400, "can't create 'AutoRemove'"],
    [{ Image: 'hello:1', HostConfig: OTHER_DEVICE }, 501, 'only GPUs and CDI devices'],
    [{ Image: 'hello:1', HostConfig: { Links: ['none:db'] } }, 400, 'No such container: none'],
    [
      { Image: 'hello:1', HostConfig: publish('99999') },
      400,
      'invalid port specification: "99999"',
    ],
    [{ Image: 'hello:1', HostConfig: publish('9-8') }, 400, 'invalid port specification: "9-8"'],
    [{ Image: 'hello:1', HostConfig: publish('0-8') }, 400, 'invalid port specification: "0-8"'],
    [{ Image: 'hello:1', HostConfig: publish('9-65536') }, 400, 'invalid port specification'],
  ])('is refused for %j', async (body, status, message) => {
    expect(await client.ask('POST /containers/create', body)).toMatchObject({
      status,
      body: { message: expect.stringContaining(message) },
    })
  })
})

describe('an interface of a container', () => {
  const on = (NetworkMode: string, endpoint: object) => ({
    Image: 'hello:1',
    HostConfig: { NetworkMode },
    NetworkingConfig: { EndpointsConfig: { [NetworkMode]: endpoint } },
  })
  const linkLocal = (...LinkLocalIPs: readonly string[]) => ({ IPAMConfig: { LinkLocalIPs } })
  const show = async (name: string) =>
    member((await client.ask(`GET /containers/${name}/json`)).body, 'NetworkSettings')
  const change = async (path: string, EndpointConfig: object = {}) =>
    (await client.ask(`POST /networks/${path}`, { Container: 'web', EndpointConfig })).status

  beforeEach(async () => {
    await client.ask('POST /networks/create', { Name: 'app' })
    await client.ask('POST /networks/create', { Name: 'shop', Driver: 'overlay', Attachable: true })
  })

  test.each([
    ['bridge', { Image: 'hello:1', MacAddress: '02-00-00-00-00-0A' }],
    ['bridge', on('default', { MacAddress: '0200.0000.000a' })],
    ['app', { ...on('app', { Aliases: ['www'] }), MacAddress: MAC }],
    ['app', { ...on('app', { MacAddress: MAC }), MacAddress: MAC }],
  ])('has the chosen MAC address on %s with %j', async (name, body) => {
    const id = await create(body)
    await client.ask('POST /containers/web/start')

    expect(await show('web')).toMatchObject({ Networks: { [name]: { MacAddress: MAC } } })
    expect((await client.ask(`GET /networks/${name}`)).body).toMatchObject({
      Containers: { [id]: { MacAddress: MAC } },
    })
  })

  test('gets its settings when it is connected, and loses them when it is disconnected', async () => {
    await create({ Image: 'hello:1' })
    await client.ask('POST /containers/web/start')
    const app = { MacAddress: MAC, ...linkLocal('169.254.1.1') }

    expect(await change('app/connect', app)).toBe(200)
    expect(await show('web')).toMatchObject({ Networks: { app } })
    expect(await change('app/disconnect')).toBe(200)
    expect(client.backend.standalone.list()[0]?.options?.interfaces.size).toBe(0)
  })

  test.each([{ MacAddress: MAC }, { IPAMConfig: { IPv4Address: '172.18.0.2' } }])(
    'is refused with status 403 if it is connected with the used address %j',
    async (endpoint) => {
      await create(on('app', { MacAddress: MAC }), 'old')
      await create({ Image: 'hello:1' })
      for (const name of ['old', 'web']) await client.ask(`POST /containers/${name}/start`)

      expect(await change('app/connect', endpoint)).toBe(403)
    },
  )

  test('keeps its MAC address on the default network while the container runs', async () => {
    await create({ Image: 'hello:1', MacAddress: MAC })
    await client.ask('POST /containers/web/start')
    await change('bridge/disconnect')

    expect(await change('bridge/connect', { MacAddress: '02:00:00:00:00:0b' })).toBe(400)
    expect(await change('bridge/connect')).toBe(200)
    expect(await show('web')).toMatchObject({ MacAddress: MAC })
  })

  test('can have the MAC address of another container only when that one has stopped', async () => {
    for (const name of ['old', 'new']) await create(on('app', { MacAddress: MAC }), name)
    await client.ask('POST /containers/old/start')

    expect(await client.ask('POST /containers/new/start')).toMatchObject({
      status: 409,
      body: { message: expect.stringContaining('container old has it') },
    })
    await client.ask('POST /containers/old/stop')
    expect((await client.ask('POST /containers/new/start')).status).toBe(204)
  })

  test('gets no address whose MAC address another container has chosen', async () => {
    await create(on('app', { MacAddress: '02:42:ac:12:00:03' }), 'copy')
    await create(on('app', {}))
    await client.ask('POST /containers/web/start')

    expect(await show('web')).toMatchObject({ Networks: { app: { IPAddress: '172.18.0.4' } } })
  })

  test.each([
    [{ ...on('app', { MacAddress: '02:00:00:00:00:0b' }), MacAddress: MAC }, 400, 'must match'],
    [on('app', { MacAddress: '02:44:00:00:00:01' }), 400, 'belongs to the gateway'],
    [on('shop', { MacAddress: MAC }), 501, 'on a network of the swarm'],
    [on('none', { MacAddress: MAC }), 400, 'conflicting options'],
    [on('app', linkLocal('10.0.0.1')), 400, 'invalid link local IP address: 10.0.0.1'],
    [on('app', linkLocal(...[1, 2, 3, 4, 5].map((at) => `169.254.1.${at}`))), 400, 'too many'],
    [on('app', linkLocal('fe80::1')), 501, 'not supported on a bridge network'],
    [on('bridge', linkLocal('169.254.1.1')), 501, 'LinkLocalIPs is not supported'],
    [on('shop', linkLocal('169.254.1.1')), 501, 'LinkLocalIPs is not supported'],
  ])('is refused for %j', async (body, status, message) => {
    expect(await client.ask('POST /containers/create', body)).toMatchObject({
      status,
      body: { message: expect.stringContaining(message) },
    })
  })
})

describe('a bridge network', () => {
  const BRIDGE = 'com.docker.network.bridge'

  test('accepts and shows the options that describe its behaviour', async () => {
    const Options = {
      [`${BRIDGE}.enable_icc`]: 'true',
      [`${BRIDGE}.enable_ip_masquerade`]: '1',
      [`${BRIDGE}.host_binding_ipv4`]: '0.0.0.0',
      [`${BRIDGE}.default_bridge`]: 'false',
      'com.docker.network.driver.mtu': '1400',
    }
    await client.ask('POST /networks/create', { Name: 'app', Options })

    expect((await client.ask('GET /networks/app')).body).toMatchObject({ Options })
  })

  test('needs no masquerading if it is internal', async () => {
    const Options = { [`${BRIDGE}.enable_ip_masquerade`]: 'false' }
    const body = { Name: 'app', Internal: true, Options }

    expect((await client.ask('POST /networks/create', body)).status).toBe(201)
  })

  test.each([
    ['enable_icc', 'false', 'enable_icc: "false" is not supported yet, use "true"'],
    ['enable_ip_masquerade', 'false', '"false" is not supported yet'],
    ['host_binding_ipv4', '127.0.0.1', 'use "0.0.0.0"'],
    ['name', 'br0', 'bridge.name is not supported yet'],
  ])('is refused with %s=%s', async (name, value, message) => {
    const body = { Name: 'app', Options: { [`${BRIDGE}.${name}`]: value } }

    expect(await client.ask('POST /networks/create', body)).toMatchObject({
      status: 501,
      body: { message: expect.stringContaining(message) },
    })
  })
})
