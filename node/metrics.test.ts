/** Tests the metrics of nodes, services, volumes and routes. */
import { expect, test } from 'vitest'
import { DAY_MS } from '../lib/clock.ts'
import { toRestoredSchedule } from '../manager/model/backup-schedule.ts'
import type { BackupSchedule } from '../proto/gen/backup-schedule.ts'
import { cluster, node, service, storeWith, task } from '../test/build.ts'
import { MEASURED_SCHEDULE, MEASURED_VOLUME, newLeaderMetrics } from '../test/leader-metrics.ts'
import {
  failedCertificate,
  INGRESS,
  issuedCertificate,
  routedService,
  routerNode,
  runningTask,
} from '../test/routed-objects.ts'
import { formatMetrics } from './metrics.ts'

const labels = new Map([['com.docker.stack.namespace', 'shop']])
const view = storeWith({
  nodes: [
    node({ id: 'n1', description: { hostname: 'a"b' } }),
    node({ id: 'n2', description: { hostname: 'lost' }, status: { state: 'down' } }),
  ],
  services: [
    service({
      id: 's1',
      spec: {
        annotations: { name: 'web', labels },
        mode: { kind: 'replicated', replicated: { replicas: 3 } },
      },
      updateStatus: { state: 'rollback-paused' },
    }),
    service({ id: 's2', spec: { annotations: { name: 'migrate' } }, jobStatus: {} }),
  ],
  tasks: [task({ serviceId: 's1', nodeId: 'n1', status: { state: 'running' } })],
  volumes: [MEASURED_VOLUME, { ...MEASURED_VOLUME, id: 'v2', name: 'gone', isForgotten: true }],
}).view()

test('the leader reports managers, nodes and services', () => {
  const web = '{swarm_id="cluster1",service="web",stack="shop"}'

  expect(formatMetrics(newLeaderMetrics(view)).split('\n')).toEqual(
    expect.arrayContaining([
      'tsswarm_managers{swarm_id="cluster1"} 3',
      'tsswarm_managers_reachable{swarm_id="cluster1"} 2',
      'tsswarm_node_up{swarm_id="cluster1",node_id="n1",node="a\\"b"} 1',
      'tsswarm_node_up{swarm_id="cluster1",node_id="n2",node="lost"} 0',
      'tsswarm_node_cpu_cores{swarm_id="cluster1",node_id="n1",node="a\\"b"} 0.5',
      `tsswarm_service_tasks_running${web} 1`,
      `tsswarm_service_tasks_desired${web} 3`,
      `tsswarm_service_update_paused${web} 1`,
      `tsswarm_service_memory_bytes${web} 2000`,
      'tsswarm_certificate_lifetime_seconds 8000',
    ]),
  )
})

test("the leader reports the swarm's backups if they are set up, and paused ones as overdue", () => {
  const list = (backupSchedule: BackupSchedule | undefined): readonly string[] => {
    const clusters = [{ ...cluster(), backupSchedule }]
    const lines = formatMetrics(newLeaderMetrics(storeWith({ clusters }).view())).split('\n')
    return lines.filter((line) => line.startsWith('tsswarm_backup_'))
  }

  expect(list(undefined)).toEqual([])
  expect(list(MEASURED_SCHEDULE)).toEqual([
    'tsswarm_backup_success_timestamp_seconds{swarm_id="cluster1"} 4',
    'tsswarm_backup_failed{swarm_id="cluster1"} 1',
    'tsswarm_backup_overdue{swarm_id="cluster1"} 0',
  ])
  expect(list(toRestoredSchedule(MEASURED_SCHEDULE))).toEqual([
    'tsswarm_backup_failed{swarm_id="cluster1"} 0',
    'tsswarm_backup_overdue{swarm_id="cluster1"} 1',
  ])
})

test('the leader reports volumes', () => {
  const lines = formatMetrics(newLeaderMetrics(view))
    .split('\n')
    .filter((line) => line.startsWith('tsswarm_volume_'))
    .map((line) => line.replace('swarm_id="cluster1",volume="data",stack=""', ''))

  expect(lines).toEqual([
    'tsswarm_volume_home_up{,node="a\\"b"} 1',
    'tsswarm_volume_users{} 0',
    'tsswarm_volume_used_bytes{} 300',
    'tsswarm_volume_capacity_bytes{} 1000',
    'tsswarm_volume_standbys{} 1',
    'tsswarm_volume_standbys_desired{} 2',
    'tsswarm_volume_standby_interval_seconds{} 60',
    'tsswarm_volume_standby_age_seconds{,node="lost"} 2.5',
    'tsswarm_volume_loss_bound_seconds{} 8',
    'tsswarm_volume_backup_success_timestamp_seconds{} 2',
    'tsswarm_volume_backup_failed{} 1',
    'tsswarm_volume_backup_overdue{} 0',
    'tsswarm_volume_operation{,kind="backup"} 1',
  ])
})

test('only the leader reports routers, routes and their certificates', () => {
  const web = routedService('web', 'a.example.com:80', { canary: {} })
  const routed = storeWith({
    nodes: [routerNode('n1'), routerNode('n2', 'port 80 is taken')],
    services: [web, routedService('old', 'b.example.com,redirect=https://example.com')],
    networks: [INGRESS],
    tasks: [runningTask(web)],
    certificates: [
      issuedCertificate('a.example.com', DAY_MS),
      failedCertificate('b.example.com', 'no address'),
    ],
  }).view()
  const list = (isLeading: boolean): readonly string[] =>
    formatMetrics(newLeaderMetrics(routed, isLeading))
      .split('\n')
      .filter((line) => line.startsWith('tsswarm_route'))
      .map((line) => line.replace(/^tsswarm_|swarm_id="cluster1",|,stack=""|\.example\.com/g, ''))

  expect(list(false)).toEqual([])
  expect(list(true)).toEqual([
    'router_up{node_id="n1",node="n1"} 1',
    'router_up{node_id="n2",node="n2"} 0',
    'route_tasks_healthy{route="a",service="web"} 1',
    ...Object.entries({ requests: 20, errors: 4, latency_seconds: 0.6 }).flatMap(
      ([name, value]) => [
        `route_${name}_total{route="a",service="web",version="stable"} ${value}`,
        `route_${name}_total{route="a",service="web",version="canary"} 0`,
        `route_${name}_total{route="b",service="old",version="stable"} ${value}`,
      ],
    ),
    'route_certificate_expiry_timestamp_seconds{host="a"} 86400',
    'route_certificate_expiring{host="a"} 1',
    'route_certificate_expiring{host="b"} 0',
    'route_certificate_order_failed{host="a"} 0',
    'route_certificate_order_failed{host="b"} 1',
  ])
})

test('a job has no desired tasks, so that its end causes no alert', () => {
  const text = formatMetrics(newLeaderMetrics(view))

  expect(text).toMatch(/^tsswarm_service_memory_bytes.*"migrate"/m)
  expect(text).not.toMatch(/^tsswarm_service_tasks_.*"migrate"/m)
})

test('other managers do not repeat the metrics of nodes and services', () => {
  const text = formatMetrics(newLeaderMetrics(view, false))

  expect(text).toContain('\ntsswarm_raft_has_leader 1\n')
  expect(text).not.toMatch(/tsswarm_(?:node|service|volume)_/)
})

test('a state without objects has the value 0', () => {
  expect(formatMetrics(newLeaderMetrics(view)).split('\n')).toEqual(
    expect.arrayContaining([
      'swarm_manager_nodes{state="down"} 1',
      'swarm_manager_nodes{state="disconnected"} 0',
      'swarm_manager_tasks_total{state="running"} 1',
      'swarm_manager_tasks_total{state="failed"} 0',
      'swarm_manager_networks_total 0',
    ]),
  )
})

test('every manager exports the list of problems, causes first', () => {
  expect(formatMetrics(newLeaderMetrics(view, false)).split('\n')).toEqual(
    expect.arrayContaining([
      expect.stringMatching(/^tsswarm_problems\{swarm_id="cluster1",severity="problem"\} [1-9]/),
      'tsswarm_problem_rank{swarm_id="cluster1",key="node n2",check="node",severity="problem",kind="node",name="lost"} 1',
    ]),
  )
})
