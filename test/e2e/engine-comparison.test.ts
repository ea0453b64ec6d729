/**
 * Sends generated requests to tsswarm and to the Docker Engine of this machine. What works on the
 * Engine must work here, and must read back as it was sent or as the Engine shows it.
 * `COMPARED_REQUESTS` sets their number for each kind of object.
 */
import { execFileSync } from 'node:child_process'
import { type IncomingMessage, request } from 'node:http'
import { text } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { isObject, type Json, listAt, textAt } from '../../lib/json/json.ts'
import { parseExactly, rawNumber } from '../../lib/json/large-numbers.ts'
import { Engines, newImageArchive } from '../docker/engines.ts'
import { REQUESTS } from '../docker/generated-requests.ts'
import { type Cluster, openCluster } from './cluster.ts'
import { waitFor } from './waits.ts'

const COUNT = Number(process.env['COMPARED_REQUESTS'] ?? 60)
let cluster: Cluster
let engines: Engines

beforeAll(async () => {
  ;[cluster, engines] = await Promise.all([
    openCluster(13, { hosts: 1, managers: 1 }),
    Engines.open(),
  ])
  await call(engines.socket, 'POST /swarm/init', { ListenAddr: 'eth0' })
  execFileSync('docker', ['--host', `unix://${cluster.host(1).socket}`, 'load'], {
    input: newImageArchive(),
  })
})

afterAll(async () => {
  cluster.close()
  await engines.close()
})

async function call(socketPath: string, operation: string, body?: object): Promise<Json> {
  const [method, path] = operation.split(' ')
  const options = {
    socketPath,
    method,
    path: `/v1.41${path}`,
    headers: { 'content-type': 'application/json' },
  }
  const reply = await new Promise<IncomingMessage>((resolve, reject) =>
    request(options, resolve).on('error', reject).end(JSON.stringify(body)),
  )
  const json = Object(parseExactly((await text(reply)) || '{}'))
  if (Number(reply.statusCode) >= 400) throw new Error(json.message)
  return json
}

/** Creates the object, runs it if it can run, and removes it. Returns what it read back, or the error. */
async function attempt(socket: string, kind: string, given: object): Promise<Json> {
  const { Name = 'compared', ...rest } = Object(given)
  const ContainerSpec = { Image: 'web:1', Command: ['true'], ...rest.TaskTemplate?.ContainerSpec }
  const body = {
    containers: { Image: 'web:1', Cmd: ['true'], ...rest },
    services: { Name, ...rest, TaskTemplate: { ...rest.TaskTemplate, ContainerSpec } },
  }[kind] ?? { Name, ...rest }
  const path = `/${kind}/${encodeURIComponent(Name)}`
  try {
    await call(
      socket,
      `POST /${kind}/create${kind === 'containers' ? `?name=${encodeURIComponent(Name)}` : ''}`,
      body,
    )
    const shown = Object(await call(socket, `GET ${path}${kind === 'containers' ? '/json' : ''}`))
    if (kind === 'containers') await call(socket, `POST ${path}/start`)
    if (kind === 'services') await untilRun(socket, shown.ID)
    return {
      ...shown,
      ...shown.Config,
      ...shown.Spec,
      ...(kind === 'containers' && { Name: shown.Name.slice(1) }),
    }
  } catch (error) {
    return String(error)
  } finally {
    await call(socket, `DELETE ${path}?force=1`).catch(() => undefined)
  }
}

async function untilRun(socket: string, id: string): Promise<void> {
  const error = await waitFor('a task', 10_000, async () => {
    const tasks = listAt(
      await call(
        socket,
        `GET /tasks?filters=${encodeURIComponent(JSON.stringify({ service: { [id]: true } }))}`,
      ),
    )
    const ended = tasks.find(
      (task) => textAt(task, 'Status', 'State') === 'complete' || textAt(task, 'Status', 'Err'),
    )
    return ended === undefined ? undefined : textAt(ended, 'Status', 'Err')
  })
  if (error !== '') throw new Error(error)
}

/** Returns the values of `shown` at the places where `given` has one. Go omits empty values. */
function project(given: unknown, shown: unknown): unknown {
  if (typeof given !== 'object' || JSON.isRawJSON(given)) return JSON.stringify(shown || 0)
  const entries = Object.entries(Object(given))
  return entries.length === 0
    ? isObject(shown)
    : entries.map(([key, value]) => project(value, Object(shown)[key]))
}

test.for(Object.entries(REQUESTS))(
  '%s get the results of the Engine',
  { timeout: COUNT * 10_000 },
  async ([kind, requests]) => {
    const differences: string[] = []
    let accepted = 0

    for (const given of await fc.sample(requests, { numRuns: COUNT })) {
      const read = (shown: unknown): string =>
        typeof shown === 'string' ? shown : String(project(given, shown))
      const ours = read(await attempt(cluster.host(1).socket, kind, given))
      if (ours === read(given)) {
        accepted += 1
        continue
      }
      const theirs = await attempt(engines.socket, kind, given)
      if (typeof theirs !== 'string' && read(theirs) !== ours)
        differences.push(`${JSON.stringify(given)}: ${ours}`)
    }

    expect(differences).toEqual([])
    expect(accepted).toBeGreaterThan(COUNT / 4)
  },
)

test('a forced update with the digits of the time reads back, also after scaling', async () => {
  const host = cluster.host(1)
  const TaskTemplate = {
    ContainerSpec: { Image: 'web:1' },
    ForceUpdate: rawNumber('17987294501234567'),
  }
  await call(host.socket, 'POST /services/create', { Name: 'forced', TaskTemplate })

  await mustTsswarm(host, 'service', 'scale', '--detach', 'forced=0')

  expect(JSON.stringify(await call(host.socket, 'GET /services/forced'))).toContain(
    '"ForceUpdate":17987294501234567',
  )
})

test('port 0, a tiny CPU limit and spaces in host names work as on the Engine', async () => {
  const Ports = ['host', 'ingress'].map((PublishMode, at) => ({
    Protocol: 'udp',
    PublishedPort: 20_020 + at,
    PublishMode,
  }))
  const names = { Hostname: 'a x', DNSConfig: { Search: ['s x'] } }
  const service = { TaskTemplate: { ContainerSpec: names }, EndpointSpec: { Ports } }
  const container = {
    Hostname: 'a x',
    ExposedPorts: { '0/udp': {} },
    HostConfig: { PortBindings: { '0/udp': [{ HostPort: '20022' }] }, DnsSearch: ['s x'] },
  }
  const { socket } = cluster.host(1)

  expect(await attempt(socket, 'services', service)).toMatchObject(service)
  for (const given of [container, { HostConfig: { NanoCpus: 1 } }])
    expect(await attempt(socket, 'containers', given)).toMatchObject(given)
})

test('a swarm with the longest durations signs certificates and runs tasks', async () => {
  const host = cluster.host(1)
  const longest = rawNumber('9223372036854775807')
  const spec = { Dispatcher: { HeartbeatPeriod: longest }, CAConfig: { NodeCertExpiry: longest } }
  await call(host.socket, 'POST /swarm/leave?force=1')

  await call(host.socket, 'POST /swarm/init', { ListenAddr: 'eth0', Spec: spec })
  await mustTsswarm(host, 'swarm', 'ca', '--rotate')

  expect(await call(host.socket, 'GET /swarm')).toMatchObject({ Spec: spec })
  expect(await attempt(host.socket, 'services', {})).toMatchObject({ Name: 'compared' })
})

test('the server describes itself as tools expect', async () => {
  const { socket } = cluster.host(1)

  expect(await call(socket, 'GET /networks/')).toEqual(await call(socket, 'GET /networks'))
  expect(await call(socket, 'GET /info')).toMatchObject({
    ServerVersion: expect.stringMatching(/^29\.\d+\.\d+/),
    CgroupDriver: expect.stringMatching(/cgroupfs|systemd/),
    DefaultRuntime: 'runc',
    SecurityOptions: expect.arrayContaining(['name=seccomp,profile=builtin']),
  })
})

test("a container's interfaces and mounts are those of the Engine, and the host reaches it", () => {
  const { socket, netns } = cluster.host(1)
  const script = `{
docker network create --subnet 10.201.0.0/24 four
docker network create --ipv6 --subnet 10.202.0.0/24 --subnet fd00:202::/64 six
docker run -d --name late --tmpfs /x:size=10%,suid,noatime web:1 httpd -f -h /etc
docker network connect --ip 10.201.0.9 four late
docker run -d --name off --network six --mac-address 02:00:00:00:00:0b --sysctl net.ipv6.conf.all.disable_ipv6=1 web:1
} >/dev/null
docker exec late sh -c 'cd /proc/sys/net/ipv6/conf; grep . eth*/disable_ipv6; grep -o "/x .*noatime" /proc/mounts'
docker inspect -f '{{.Config.MacAddress}} [{{.NetworkSettings.Networks.six.GlobalIPv6Address}}]' off
nsenter --net=/run/netns/${netns} curl -sm 10 10.201.0.9/passwd | head -c 4`

  const output = execFileSync('sh', ['-ec', script], {
    env: { ...process.env, DOCKER_HOST: `unix://${socket}` },
  })

  expect(String(output).split('\n')).toEqual([
    'eth0/disable_ipv6:1',
    'eth1/disable_ipv6:1',
    '/x tmpfs rw,nodev,noexec,noatime',
    '02:00:00:00:00:0b []',
    'root',
  ])
})
