/**
 * Tests that a real Prometheus discovers the nodes, services and tasks of tsswarm. Its Docker Swarm
 * service discovery runs against the production API and must find the same labels as with Docker.
 * The file also tests the alert rules and the queries of the Grafana dashboard in
 * `deploy/monitoring`.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer as createHttpServer, type Server } from 'node:http'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type ApiServer, newApi } from '../../api/server/server.ts'
import { callApi } from '../../deploy/quickstart/api.ts'
import { silentLog } from '../../lib/log.ts'
import { formatMetrics } from '../../node/metrics.ts'
import { emptyIpamConfig, emptyVolumeSettings } from '../../proto/gen/specs.ts'
import { SMALL_WORLD, TestBackend } from '../backend.ts'
import { cluster, network, storeWith } from '../build.ts'
import { MEASURED_SCHEDULE, MEASURED_VOLUME, newLeaderMetrics } from '../leader-metrics.ts'
import { issuedCertificate, routedService } from '../routed-objects.ts'
import { asJson, asList } from './cluster.ts'
import { waitFor } from './waits.ts'

const ROLES = ['nodes', 'services', 'tasks'] as const
const WAIT_MS = 60_000
const PREFIX = '__meta_dockerswarm_'

const MONITORING = join(import.meta.dirname, '../../deploy/monitoring')

const INGRESS = network({
  id: 'ingress',
  spec: { annotations: { name: 'ingress' }, ingress: true },
  ipam: [{ ...emptyIpamConfig, subnet: '10.1.0.0/24', gateway: '10.1.0.1' }],
})

type Labels = Readonly<Record<string, unknown>>

let folder = ''
let address = ''
let api: ApiServer
let prometheus: ChildProcess
let metrics: Server

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-prometheus-'))
  const socket = join(folder, 'docker.sock')
  const backend = new TestBackend({ ...SMALL_WORLD, networks: [INGRESS] })
  api = newApi({ backend, log: silentLog })
  await api.listen({ kind: 'unix', path: socket })
  await create(socket, '/networks/create', { Name: 'front', Driver: 'overlay' })
  await create(socket, '/services/create', {
    Name: 'web',
    Labels: { tier: 'front' },
    TaskTemplate: {
      ContainerSpec: { Image: 'web:1', Labels: { team: 'a' } },
      Networks: [{ Target: 'front' }],
      Placement: { Constraints: ['node.hostname==beta'] },
    },
    Mode: { Replicated: { Replicas: 2 } },
    EndpointSpec: { Ports: [{ Name: 'http', TargetPort: 80, PublishedPort: 8080 }] },
  })
  const target = await findPort()
  // The control loops of the backend would drop the volume's standbys, whose nodes it lacks. The
  // routed service is there only for the metrics.
  const { clusters, volumes, services, certificates } = storeWith({
    clusters: [{ ...cluster(), backupSchedule: MEASURED_SCHEDULE }],
    volumes: [
      MEASURED_VOLUME,
      {
        ...MEASURED_VOLUME,
        id: 'mirrored',
        name: 'mirrored',
        settings: { ...emptyVolumeSettings, mirrors: 1 },
      },
    ],
    services: [routedService('shop', 'shop.example.com:80')],
    certificates: [issuedCertificate('shop.example.com', Date.now())],
  }).view()
  metrics = createHttpServer((_request, response) => {
    response.writeHead(200, { 'content-type': 'text/plain; version=0.0.4' })
    response.end(
      formatMetrics(
        newLeaderMetrics({ ...backend.store.view(), clusters, volumes, services, certificates }),
      ),
    )
  }).listen(target, '127.0.0.1')
  await once(metrics, 'listening')
  address = `127.0.0.1:${await findPort()}`
  const jobs = ROLES.map((role) => ({
    job_name: role,
    dockerswarm_sd_configs: [{ host: `unix://${socket}`, role, refresh_interval: '1s' }],
  }))
  const scraped = { job_name: 'tsswarm', static_configs: [{ targets: [`127.0.0.1:${target}`] }] }
  const config = {
    rule_files: [join(MONITORING, 'alerts.yml')],
    scrape_configs: [...jobs, { ...scraped, scrape_interval: '1s' }],
  }
  writeFileSync(join(folder, 'config.json'), JSON.stringify(config))
  prometheus = spawn(
    'prometheus',
    [
      `--config.file=${join(folder, 'config.json')}`,
      `--storage.tsdb.path=${join(folder, 'data')}`,
      `--web.listen-address=${address}`,
    ],
    { stdio: 'ignore' },
  )
})

afterAll(async () => {
  const ended = once(prometheus, 'exit')
  prometheus.kill()
  await ended
  metrics.close()
  await api.close()
  rmSync(folder, { recursive: true })
})

test('nodes are found with their properties', async () => {
  const found = await untilFound('nodes', 2)

  expect(byLabel(found, 'node_hostname')).toMatchObject({
    alpha: {
      node_role: 'manager',
      node_manager_leader: 'true',
      node_manager_address: '10.0.0.1:2377',
    },
    beta: { node_role: 'worker', node_status: 'ready', node_availability: 'active' },
  })
  expect(byLabel(found, 'node_hostname')['beta']?.['__address__']).toBe('10.0.0.2:80')
})

test('services are found on each of their networks, with their ports', async () => {
  const found = await untilFound('services', 2)

  expect(byLabel(found, 'network_name')).toMatchObject({
    front: { network_scope: 'swarm', network_ingress: 'false' },
    ingress: { network_ingress: 'true', service_endpoint_port_name: 'http' },
  })
  for (const labels of found)
    expect(labels).toMatchObject({
      [`${PREFIX}service_name`]: 'web',
      [`${PREFIX}service_mode`]: 'replicated',
      [`${PREFIX}service_label_tier`]: 'front',
      [`${PREFIX}service_task_container_image`]: 'web:1',
      [`${PREFIX}service_endpoint_port_publish_mode`]: 'ingress',
    })
})

test('tasks are found by their addresses, with their node and service', async () => {
  const found = await untilFound('tasks', 4)

  expect(new Set(found.map((labels) => labels['__address__'])).size).toBe(4)
  for (const labels of found)
    expect(labels).toMatchObject({
      __address__: expect.stringMatching(/^10\.\d+\.\d+\.\d+:8080$/),
      [`${PREFIX}task_state`]: 'running',
      [`${PREFIX}task_desired_state`]: 'running',
      [`${PREFIX}service_name`]: 'web',
      [`${PREFIX}node_hostname`]: 'beta',
    })
})

test.each([
  ['check', 'config', 'prometheus.yml'],
  ['test', 'rules', '../../test/e2e/alert-rules.yml'],
])('promtool %s %s %s succeeds', (...args) => {
  const { status, stdout, stderr } = spawnSync('promtool', args, { cwd: MONITORING })

  expect(status, `${stdout}${stderr}`).toBe(0)
})

test('the daemon has every metric that the alert rules use', async () => {
  const rules = readFileSync(join(MONITORING, 'alerts.yml'), 'utf8')
  const names = new Set(rules.match(/\btsswarm_\w+/g))

  expect(names.size).toBeGreaterThan(10)
  for (const name of names) await untilAnswered(name)
})

test('every query of the Grafana dashboard has a result', async () => {
  const text = readFileSync(join(MONITORING, 'grafana-dashboard.json'), 'utf8')
  const targets = asList(asJson(JSON.parse(text))['panels']).flatMap((panel) =>
    asList(panel['targets']),
  )

  expect(targets.length).toBeGreaterThan(10)
  for (const { expr } of targets)
    await untilAnswered(
      String(expr).replaceAll('$cluster', 'cluster1').replaceAll('$__rate_interval', '1m'),
    )
})

/** Waits until a query returns at least one series. */
function untilAnswered(query: string): Promise<unknown> {
  return waitFor(`a result of ${query}`, WAIT_MS, async () => {
    const url = `http://${address}/api/v1/query?${new URLSearchParams({ query })}`
    const answer = await fetch(url).catch(() => undefined)
    if (answer?.ok !== true) return undefined
    return asList(asJson(asJson(await answer.json())['data'])['result'])[0]
  })
}

/** Waits until Prometheus has discovered `count` targets for a role, and returns their labels. */
function untilFound(role: string, count: number): Promise<readonly Labels[]> {
  return waitFor(`${count} ${role}`, WAIT_MS, async () => {
    const answer = await fetch(`http://${address}/api/v1/targets`).catch(() => undefined)
    // Prometheus opens its port before it is ready and returns errors in the meantime, so retry the
    // request.
    if (answer?.ok !== true) return undefined
    const data = asJson(asJson(await answer.json())['data'])
    const found = asList(data['activeTargets'])
      .map((target) => asJson(target['discoveredLabels']))
      .filter((labels) => labels['job'] === role)
    return found.length === count ? found : undefined
  })
}

/** Returns the Prometheus targets, keyed by label `name`. Removes `PREFIX` from label names. */
function byLabel(found: readonly Labels[], name: string): Readonly<Record<string, Labels>> {
  return Object.fromEntries(
    found.map((labels) => [
      String(labels[PREFIX + name]),
      Object.fromEntries(
        Object.entries(labels).map(([key, value]) => [key.replace(PREFIX, ''), value]),
      ),
    ]),
  )
}

async function create(socket: string, path: string, body: unknown): Promise<void> {
  const answer = await callApi({ socket, method: 'POST', path, body })
  if (answer.status !== 201) throw new Error(`${path}: ${JSON.stringify(answer.body)}`)
}

async function findPort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const place = server.address()
  server.close()
  if (typeof place !== 'object' || place === null) throw new Error('no port')
  return place.port
}
