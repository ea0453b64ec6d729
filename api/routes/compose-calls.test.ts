/**
 * Tests the requests that Docker Compose 2.40 and 5.5 send for `up`, `scale`, a changed service,
 * `run` and `down -v`. The paths and bodies match what Compose really sends, including empty
 * fields. Builds are tested in `engine/builds/buildkit`. Logs, exec and attach are also tested
 * elsewhere, because Compose sends the same requests for them as the Docker CLI.
 */
import { expect, test } from 'vitest'
import { ApiClient, member } from '../../test/api-client.ts'
import { newNodeImage } from '../../test/images.ts'

const LABEL = 'com.docker.compose'
const PROJECT = { [`${LABEL}.project`]: 'shop' }
const ADDRESS = '10.77.0.9'

function fill(value: unknown, names: string): object {
  return Object.fromEntries(names.split(/\s+/).map((name) => [name, value]))
}

const CONFIG = {
  ...fill('', 'Hostname Domainname User WorkingDir'),
  ...fill(false, 'AttachStdin Tty OpenStdin StdinOnce'),
  ...fill(true, 'AttachStdout AttachStderr'),
  ...fill(null, 'Env Cmd Volumes Entrypoint OnBuild'),
}
const HOST_CONFIG = {
  ...fill(
    '',
    'ContainerIDFile VolumeDriver CgroupnsMode IpcMode Cgroup PidMode UTSMode UsernsMode',
  ),
  ...fill('', 'Isolation CgroupParent CpusetCpus CpusetMems'),
  ...fill(false, 'AutoRemove Privileged PublishAllPorts ReadonlyRootfs OomKillDisable'),
  ...fill(0, 'OomScoreAdj ShmSize CpuShares Memory NanoCpus BlkioWeight CpuPeriod CpuQuota'),
  ...fill(0, 'CpuRealtimePeriod CpuRealtimeRuntime MemoryReservation MemorySwap CpuCount'),
  ...fill(0, 'CpuPercent IOMaximumIOps IOMaximumBandwidth'),
  ...fill(null, 'Binds VolumesFrom CapAdd CapDrop Dns DnsOptions DnsSearch GroupAdd Links Devices'),
  ...fill(null, 'SecurityOpt BlkioWeightDevice BlkioDeviceReadBps BlkioDeviceWriteBps Ulimits'),
  ...fill(null, 'BlkioDeviceReadIOps BlkioDeviceWriteIOps DeviceCgroupRules DeviceRequests'),
  ...fill(null, 'MemorySwappiness PidsLimit MaskedPaths ReadonlyPaths'),
  LogConfig: { Type: '', Config: null },
  PortBindings: {},
  ConsoleSize: [0, 0],
  RestartPolicy: { Name: '', MaximumRetryCount: 0 },
  ExtraHosts: [],
}
const ENDPOINT = {
  ...fill('', 'NetworkID EndpointID Gateway IPAddress MacAddress IPv6Gateway GlobalIPv6Address'),
  ...fill(0, 'GwPriority IPPrefixLen GlobalIPv6PrefixLen'),
  ...fill(null, 'IPAMConfig Links DriverOpts DNSNames'),
}
const NETWORK = {
  Driver: '',
  Scope: '',
  IPAM: null,
  ConfigFrom: null,
  Options: null,
  Labels: PROJECT,
  ...fill(false, 'Internal Attachable Ingress ConfigOnly'),
}

function newService(name: string, hostConfig: object, endpoints: object, oneOff = 'False'): object {
  const own = { service: name, oneoff: oneOff, 'config-hash': '6838b8df', depends_on: '' }
  const labels = Object.entries(own).map(([key, value]) => [`${LABEL}.${key}`, value])
  const [NetworkMode] = Object.keys(endpoints)
  return {
    ...CONFIG,
    Image: 'hello:1',
    Labels: { ...PROJECT, ...Object.fromEntries(labels) },
    HostConfig: { ...HOST_CONFIG, NetworkMode, ...hostConfig },
    NetworkingConfig: { EndpointsConfig: endpoints },
  }
}

const ON_DEFAULT = { shop_default: { ...ENDPOINT, Aliases: ['web'], Links: ['shop-db-1:sql'] } }
const WEB = newService('web', { Links: ['shop-db-1:sql'] }, ON_DEFAULT)
const DB = newService(
  'db',
  {
    Binds: ['shop_data:/data:rw'],
    RestartPolicy: { Name: 'always', MaximumRetryCount: 0 },
    PortBindings: { '3306/tcp': [{ HostIp: '', HostPort: '3306' }] },
  },
  {
    shop_back: { ...ENDPOINT, IPAMConfig: { IPv4Address: ADDRESS }, IPAddress: ADDRESS },
    shop_default: { ...ENDPOINT, IPAMConfig: {}, Aliases: ['shop-db-1', 'db'] },
  },
)

/**
 * Builds a `filters` query parameter in the form that Docker Compose sends, such as
 * `{"label":{"a=b":true}}`.
 */
function filter(name: string, ...values: readonly string[]): string {
  return `filters=${encodeURIComponent(JSON.stringify({ [name]: fill(true, values.join(' ')) }))}`
}

test('Compose starts, scales, changes and removes a project', async () => {
  const client = new ApiClient()
  client.backend.images.known = [newNodeImage('a', ['docker.io/library/hello:1'])]
  const call = async (method: string, path: string, body?: object): Promise<unknown> => {
    const reply = await client.ask(`${method} /v1.50${path}`, body)
    expect(reply.status, `${method} ${path}: ${reply.text}`).toBeLessThan(300)
    return reply.body
  }
  const create = async (name: string, body: object): Promise<string> =>
    String(member(await call('POST', `/containers/create?name=${name}`, body), 'Id'))
  const start = async (name: string, body: object): Promise<string> => {
    const id = await create(name, body)
    await call('POST', `/containers/${id}/start`)
    return id
  }
  const remove = async (id: string): Promise<void> => {
    await call('POST', `/containers/${id}/stop`)
    await call('DELETE', `/containers/${id}?force=1&v=1`)
  }
  const ofProject = filter('label', `${LABEL}.project=shop`)
  const ofServices = filter('label', `${LABEL}.config-hash`, `${LABEL}.oneoff=False`)

  await call('GET', '/images/hello:1/json?manifests=1')
  expect(await call('GET', `/networks?${filter('name', 'shop_default')}`)).toEqual([])
  await call('POST', '/networks/create', { ...NETWORK, Name: 'shop_default' })
  const IPAM = { Driver: '', Options: null, Config: [{ Subnet: '10.77.0.0/24' }] }
  await call('POST', '/networks/create', { ...NETWORK, Name: 'shop_back', IPAM })
  await call('POST', '/volumes/create', { Name: 'shop_data', Labels: PROJECT })
  const old = await start('shop-db-1', DB)
  const webs = [await start('shop-web-1', WEB), await start('shop-web-2', WEB)]

  // When a service changes, Compose creates the new container while the old one is still running.
  const db = await create(`${old.slice(0, 12)}_shop-db-1`, DB)
  await remove(old)
  await call('POST', `/containers/${db}/rename?name=shop-db-1`)
  await call('POST', `/containers/${db}/start`)
  await call('POST', `/containers/${webs[0]}/restart`)
  expect(await call('GET', `/containers/${db}/json`)).toMatchObject({
    NetworkSettings: { Networks: { shop_back: { IPAddress: ADDRESS } } },
  })

  const job = await start(
    'shop-web-run-1',
    newService('web', { AutoRemove: true }, ON_DEFAULT, 'True'),
  )
  expect(await call('GET', `/containers/json?all=1&${ofServices}`)).toHaveLength(3)
  client.backend.standaloneRuntime.end(job, 0)
  await expect.poll(() => call('GET', `/containers/json?all=1&${ofProject}`)).toHaveLength(3)

  for (const id of [...webs, db]) await remove(id)
  expect(await call('GET', `/networks?${ofProject}`)).toHaveLength(2)
  for (const name of ['shop_default', 'shop_back']) await call('DELETE', `/networks/${name}`)
  expect(await call('GET', `/volumes?${ofProject}`)).toMatchObject({ Volumes: { length: 1 } })
  await call('DELETE', '/volumes/shop_data?force=1')
  expect(await call('GET', `/containers/json?all=1&${ofProject}`)).toEqual([])
})
