/**
 * Renders the daemon's metrics in the Prometheus text format. Metrics that also exist in SwarmKit
 * keep their SwarmKit names. Values are computed on each scrape.
 */

import type { Requests, RouteUsageBook } from '../api/route-usage.ts'
import { describeOutlook } from '../api/shape/volumes/volume-outlook.ts'
import { countTasks } from '../api/swarm/service-status.ts'
import { toLoad, type UsageHistory } from '../api/usage-history.ts'
import { STACK_LABEL } from '../lib/docker/labels.ts'
import { getLifetimeMs, type Validity } from '../manager/ca/certificate-life.ts'
import { getBackupSchedule, isScheduleOverdue } from '../manager/model/backup-schedule.ts'
import { nameOfNode } from '../manager/model/node.ts'
import type { Version } from '../manager/model/routes/canary.ts'
import { getRoutingSpec, isChosenRouter } from '../manager/model/routes/routes.ts'
import { listRouteStatuses, type RouteStatus } from '../manager/model/routes/status.ts'
import { isBackupOverdue } from '../manager/model/volumes/backups.ts'
import { isNodeUp, nameOfNodeId } from '../manager/model/volumes/homes.ts'
import { hasCompleteMirror } from '../manager/model/volumes/mirror-link.ts'
import { hasFailedBackup } from '../manager/model/volumes/problems.ts'
import type { ListedProblem } from '../manager/problems/problem.ts'
import type { View } from '../manager/store/view.ts'
import type { NodeUsage } from '../proto/gen/container-streams.ts'
import type { Node, Service, Task } from '../proto/gen/objects.ts'
import { NodeStateNumber, TaskStateNumber } from '../proto/gen/types.ts'
import type { SwarmVolume } from '../proto/gen/volumes.ts'
import { getIntervalMs, wantsMirror } from '../rules/volume-settings.ts'
import type { AgentShell } from './agent/agent-shell.ts'
import type { ManagerShell } from './manager/manager-shell.ts'

export type MetricsSource = {
  readonly nodeId: string
  readonly clusterId: string
  /** The validity period of the node's certificate. Undefined outside a swarm. */
  readonly certificate: Validity | undefined
  readonly manager:
    | {
        readonly shell: ManagerSource
        readonly problems: { readonly watch: { readonly listed: readonly ListedProblem[] } }
        readonly usage: { readonly history: UsageHistory }
        readonly routeUsage: { readonly book: RouteUsageBook }
      }
    | undefined
  readonly agent: Pick<AgentShell, 'status'> | undefined
  readonly loopDelayMs: number
  readonly monotonicMs: number
  readonly wallMs: number
}

const PROBLEM_SERIES_MAX = 100

type ManagerSource = Pick<ManagerShell, 'view' | 'status' | 'metrics'>

type Sample = { readonly labels?: Readonly<Record<string, string>>; readonly value: number }
type Family = {
  readonly name: string
  readonly help: string
  readonly type: 'gauge' | 'counter'
  readonly samples: readonly Sample[]
}

export function formatMetrics(source: MetricsSource): string {
  const families = [
    ...nodeFamilies(source),
    ...managerFamilies(source.manager?.shell),
    ...problemFamilies(source),
    ...clusterFamilies(source),
    ...agentFamilies(source.agent),
  ]
  return families.map(formatFamily).join('')
}

function nodeFamilies(source: MetricsSource): readonly Family[] {
  const labels = { swarm_id: source.clusterId, node_id: source.nodeId }
  const certificates = source.certificate === undefined ? [] : [source.certificate]
  return [
    gauge('swarm_node_info', 'Information about this node', [{ labels, value: 1 }]),
    gauge('swarm_node_manager', 'Whether this node is a manager', [
      { value: source.manager === undefined ? 0 : 1 },
    ]),
    gauge('tsswarm_loop_delay_seconds', 'How late the main thread’s last round was', [
      { value: source.loopDelayMs / 1_000 },
    ]),
    gauge('process_resident_memory_bytes', 'Resident memory of the daemon', [
      { value: process.memoryUsage.rss() },
    ]),
    gauge(
      'tsswarm_certificate_expiry_timestamp_seconds',
      'Unix time at which the certificate of this node expires',
      certificates.map(({ notAfterMs }) => ({ value: notAfterMs / 1_000 })),
    ),
    gauge(
      'tsswarm_certificate_lifetime_seconds',
      'Time from the signing of the certificate of this node to its expiry',
      certificates.map((life) => ({ value: getLifetimeMs(life) / 1_000 })),
    ),
  ]
}

function managerFamilies(manager: ManagerSource | undefined): readonly Family[] {
  if (manager === undefined) return []
  const view = manager.view()
  const status = manager.status()
  const { snapshotsInstalled, commit } = manager.metrics()
  const nodes = countStates(NodeStateNumber, view.nodes.list(), 'unknown')
  const tasks = countStates(TaskStateNumber, view.tasks.list(), 'new')
  return [
    gauge('swarm_manager_leader', 'Whether this manager is the leader', [
      { value: status.isLeading ? 1 : 0 },
    ]),
    gauge('swarm_manager_nodes', 'Nodes by state', nodes),
    gauge('swarm_manager_tasks_total', 'Tasks by state', tasks),
    gauge('swarm_manager_services_total', 'Services', [{ value: view.services.size }]),
    gauge('swarm_manager_networks_total', 'Networks', [{ value: view.networks.size }]),
    gauge('swarm_manager_secrets_total', 'Secrets', [{ value: view.secrets.size }]),
    gauge('swarm_manager_configs_total', 'Configs', [{ value: view.configs.size }]),
    gauge('tsswarm_raft_has_leader', 'Whether this manager knows of a leader', [
      { value: status.leaderId === 0 ? 0 : 1 },
    ]),
    gauge('tsswarm_raft_term', 'Raft term', [{ value: status.term }]),
    gauge('tsswarm_raft_commit_index', 'Commit index of this member', [{ value: commit }]),
    gauge('tsswarm_raft_applied_index', 'Log index applied to the store', [{ value: view.index }]),
    gauge('tsswarm_sessions', 'Sessions of agents held by this manager', [
      { value: status.sessions },
    ]),
    counter(
      'snapshots_installed',
      'Snapshots of a leader installed since the start',
      snapshotsInstalled,
    ),
  ]
}

/** Every manager exports its list, because the worst problem is that there is no leader. */
function problemFamilies({ manager, clusterId }: MetricsSource): readonly Family[] {
  if (manager === undefined) return []
  const { listed } = manager.problems.watch
  const counts = (['problem', 'warning'] as const).map((severity) => ({
    labels: { swarm_id: clusterId, severity },
    value: listed.filter((each) => each.severity === severity).length,
  }))
  const ranks = listed
    .slice(0, PROBLEM_SERIES_MAX)
    .map(({ key, check, severity, subject }, at) => ({
      labels: { swarm_id: clusterId, key, check, severity, kind: subject.kind, name: subject.name },
      value: at + 1,
    }))
  return [
    gauge('tsswarm_problems', 'Entries in the list of problems', counts),
    gauge(
      'tsswarm_problem_rank',
      'Position of a problem in the list, which has causes first',
      ranks,
    ),
  ]
}

/**
 * Returns the metrics of nodes, services, volumes and routes. Only the leader exports them, so that
 * a sum over all managers counts each object once.
 */
function clusterFamilies({
  manager,
  clusterId,
  monotonicMs,
  wallMs,
}: MetricsSource): readonly Family[] {
  const status = manager?.shell.status()
  if (manager === undefined || status?.isLeading !== true) return []
  const voters = status.members.filter(({ isVoter }) => isVoter)
  const cluster = { view: manager.shell.view(), history: manager.usage.history, monotonicMs }
  const routes = listRouteStatuses(cluster.view, wallMs)
  const families = [
    gauge('tsswarm_managers', 'Managers that vote', [{ value: voters.length }]),
    gauge('tsswarm_managers_reachable', 'Voting managers that the leader can reach', [
      { value: voters.filter(({ isConnected }) => isConnected).length },
    ]),
    ...perNodeFamilies(cluster),
    ...perServiceFamilies(cluster),
    ...perVolumeFamilies(cluster.view, wallMs),
    ...backupFamilies(cluster.view, wallMs),
    ...perRouteFamilies(cluster.view, routes),
    ...requestFamilies(routes, manager.routeUsage.book, monotonicMs),
    ...perHostFamilies(routes),
  ]
  return families.map((family) => ({
    ...family,
    samples: family.samples.map(({ labels, value }) => ({
      labels: { swarm_id: clusterId, ...labels },
      value,
    })),
  }))
}

type Cluster = { readonly view: View; readonly history: UsageHistory; readonly monotonicMs: number }

function perNodeFamilies({ view, history, monotonicMs }: Cluster): readonly Family[] {
  const usage = history.listNodes(monotonicMs)
  const each = newSampler([...view.nodes.list()], labelsOfNode)
  const used = (read: (usage: NodeUsage) => number): readonly Sample[] =>
    each(({ id }) => {
      const found = usage.get(id)
      return found && read(found)
    })
  return [
    gauge(
      'tsswarm_node_up',
      'Whether the node is in contact with the managers',
      each(({ status }) => (status?.state === 'ready' ? 1 : 0)),
    ),
    gauge(
      'tsswarm_node_cpu_cores',
      'Processor cores in use',
      used((each) => toLoad(each).cpu),
    ),
    gauge(
      'tsswarm_node_memory_bytes',
      'Memory in use',
      used((each) => each.memoryBytes),
    ),
    gauge(
      'tsswarm_node_memory_total_bytes',
      'Memory of the host',
      used((each) => each.memoryTotalBytes),
    ),
    gauge(
      'tsswarm_node_disk_free_bytes',
      'Free space for the state directory',
      used((each) => each.diskFreeBytes),
    ),
    gauge(
      'tsswarm_node_disk_total_bytes',
      'Size of the disk of the state directory',
      used((each) => each.diskTotalBytes),
    ),
  ]
}

function perServiceFamilies({ view, history, monotonicMs }: Cluster): readonly Family[] {
  const services = [...view.services.list()]
  const usage = history.listServices(view, monotonicMs)
  // Task counts are not exported for jobs. A job is meant to finish, so its number of running tasks
  // says nothing about its health.
  const lasting = services.filter(({ jobStatus }) => jobStatus === undefined)
  const counts = new Map(lasting.map((service) => [service.id, countTasks(view, service)]))
  const each = newSampler(services, labelsOfService)
  return [
    gauge(
      'tsswarm_service_tasks_running',
      'Running tasks',
      each(({ id }) => counts.get(id)?.running),
    ),
    gauge(
      'tsswarm_service_tasks_desired',
      'Desired tasks',
      each(({ id }) => counts.get(id)?.desired),
    ),
    gauge(
      'tsswarm_service_update_paused',
      'Whether an update or a rollback has failed and is paused',
      each(({ updateStatus }) =>
        updateStatus?.state === 'paused' || updateStatus?.state === 'rollback-paused' ? 1 : 0,
      ),
    ),
    gauge(
      'tsswarm_service_cpu_cores',
      'Processor cores in use',
      each(({ id }) => usage.get(id)?.cpu),
    ),
    gauge(
      'tsswarm_service_memory_bytes',
      'Memory in use',
      each(({ id }) => usage.get(id)?.memoryBytes),
    ),
  ]
}

function perVolumeFamilies(view: View, wallMs: number): readonly Family[] {
  const volumes = [...view.volumes.list()].filter(
    ({ isForgotten, nodeId, operation }) =>
      !isForgotten && (nodeId !== '' || operation !== undefined),
  )
  const labelsOf = ({ name, labels }: SwarmVolume): Readonly<Record<string, string>> => ({
    volume: name,
    stack: labels.get(STACK_LABEL) ?? '',
  })
  const each = newSampler(volumes, labelsOf)
  const eachHome = newSampler(
    volumes.filter(({ nodeId }) => nodeId !== ''),
    (volume) => ({ ...labelsOf(volume), node: nameOfNodeId(view, volume.nodeId) }),
  )
  const copiesOf = ({ standbys, mirror }: SwarmVolume): SwarmVolume['standbys'] =>
    standbys.filter(({ snapshot }) => snapshot !== '' && mirror === undefined)
  return [
    gauge(
      'tsswarm_volume_home_up',
      'Whether the home of the volume is in contact with the managers',
      eachHome(({ nodeId }) => Number(isNodeUp(view, nodeId))),
    ),
    gauge(
      'tsswarm_volume_users',
      'Services that are bound to the home',
      each(({ users }) => users.length),
    ),
    gauge(
      'tsswarm_volume_used_bytes',
      'Size of the volume at its last measurement',
      each(({ usage }) => (usage?.measuredWallMs ? usage.usedBytes : undefined)),
    ),
    gauge(
      'tsswarm_volume_capacity_bytes',
      'Size of the file system of a volume that has its own',
      each(({ usage }) => usage?.capacityBytes || undefined),
    ),
    gauge(
      'tsswarm_volume_mirror_in_sync',
      'Whether the mirror has every acknowledged write',
      each((volume) =>
        wantsMirror(volume.settings) ? Number(hasCompleteMirror(volume)) : undefined,
      ),
    ),
    gauge(
      'tsswarm_volume_standbys',
      'Standbys that have a copy',
      each((volume) => copiesOf(volume).length),
    ),
    gauge(
      'tsswarm_volume_standbys_desired',
      'Desired standbys',
      each(({ settings }) => settings?.standbys ?? 0),
    ),
    gauge(
      'tsswarm_volume_standby_interval_seconds',
      'Desired time between two copies to a standby',
      each(({ settings }) => (settings?.standbys ? getIntervalMs(settings) / 1_000 : undefined)),
    ),
    gauge(
      'tsswarm_volume_standby_age_seconds',
      'Age of the copy on a standby',
      volumes.flatMap((volume) =>
        copiesOf(volume).map(({ nodeId, takenWallMs }) => ({
          labels: { ...labelsOf(volume), node: nameOfNodeId(view, nodeId) },
          value: Math.max(0, wallMs - takenWallMs) / 1_000,
        })),
      ),
    ),
    gauge(
      'tsswarm_volume_loss_bound_seconds',
      'Upper bound of the time whose writes are lost if the home dies now',
      each((volume) => {
        const { Protection, lossMs = Infinity } = describeOutlook(view, volume, wallMs)
        // A home that keeps no bound has 0.
        const isUnknown = ['exempt', 'unknown'].includes(Protection) || lossMs === 0
        return isUnknown ? undefined : Math.ceil(lossMs / 1_000)
      }),
    ),
    gauge(
      'tsswarm_volume_backup_success_timestamp_seconds',
      'Unix time at which the last successful backup began',
      each(({ backups }) =>
        backups?.succeededWallMs ? backups.succeededWallMs / 1_000 : undefined,
      ),
    ),
    gauge(
      'tsswarm_volume_backup_failed',
      'Whether the last backup has failed',
      each((volume) => Number(hasFailedBackup(volume, wallMs))),
    ),
    gauge(
      'tsswarm_volume_backup_overdue',
      'Whether a scheduled backup is overdue',
      each((volume) => Number(isBackupOverdue(volume, wallMs))),
    ),
    gauge(
      'tsswarm_volume_operation',
      'The move, promotion, restore, adoption or backup that is under way',
      volumes.flatMap((volume) =>
        volume.operation === undefined
          ? []
          : [{ labels: { ...labelsOf(volume), kind: volume.operation.kind }, value: 1 }],
      ),
    ),
  ]
}

function backupFamilies(view: View, wallMs: number): readonly Family[] {
  const schedule = getBackupSchedule(view)
  const { settings, succeeded, failed, isPaused } = schedule
  const ifSet = (value: number | undefined): readonly Sample[] =>
    settings === undefined || value === undefined ? [] : [{ value }]
  return [
    gauge(
      'tsswarm_backup_success_timestamp_seconds',
      'Unix time at which the last successful backup of the swarm began',
      ifSet(succeeded && succeeded.startedWallMs / 1_000),
    ),
    gauge(
      'tsswarm_backup_failed',
      'Whether the last backup of the swarm has failed, or lacks images',
      ifSet(Number(failed !== undefined || Boolean(succeeded?.result?.missingImages))),
    ),
    gauge(
      'tsswarm_backup_overdue',
      'Whether a scheduled backup of the swarm is overdue, or a restore has paused the backups',
      ifSet(Number(isPaused || isScheduleOverdue(schedule, wallMs))),
    ),
  ]
}

function perRouteFamilies(view: View, routes: readonly RouteStatus[]): readonly Family[] {
  const spec = getRoutingSpec(view)
  // A node that is down has its own metric, and a swarm without routes needs no router.
  const routers = [...view.nodes.list()].filter(
    (node) => routes.length > 0 && isChosenRouter(spec, node) && node.status?.state !== 'down',
  )
  const eachRouter = newSampler(routers, labelsOfNode)
  const each = newSampler(routes, labelsOfRoute)
  return [
    gauge(
      'tsswarm_router_up',
      'Whether the node serves all routes',
      eachRouter(({ description }) => description && Number(description.router?.error === '')),
    ),
    gauge(
      'tsswarm_route_tasks_healthy',
      'Tasks that get the requests of the route',
      each(({ route, healthy }) => (route.redirect === undefined ? healthy : undefined)),
    ),
  ]
}

/** The counters begin at 0, because Prometheus would miss the first requests of a new series. */
function requestFamilies(
  routes: readonly RouteStatus[],
  book: RouteUsageBook,
  monotonicMs: number,
): readonly Family[] {
  const totals = new Map(
    book.list(monotonicMs).map((each) => [`${each.serviceId} ${each.version} ${each.route}`, each]),
  )
  const series = routes.flatMap((status) =>
    (['stable', 'canary'] satisfies Version[]).flatMap((version) => {
      const total = totals.get(`${status.service.id} ${version} ${status.key}`)?.total
      const exists = version === 'stable' || status.service.canary !== undefined || total
      return exists ? { labels: { ...labelsOfRoute(status), version }, total } : []
    }),
  )
  const count = (name: string, help: string, read: (total: Requests) => number): Family => ({
    name,
    help,
    type: 'counter',
    samples: series.map(({ labels, total }) => ({ labels, value: total ? read(total) : 0 })),
  })
  return [
    count('tsswarm_route_requests_total', 'Requests on all routers', (total) => total.requests),
    count(
      'tsswarm_route_errors_total',
      'Requests that got a status of 500 or more, or no answer',
      (total) => total.errors,
    ),
    count(
      'tsswarm_route_latency_seconds_total',
      'Sum of the times until the responses began',
      (total) => total.latencySumMs / 1_000,
    ),
  ]
}

function perHostFamilies(routes: readonly RouteStatus[]): readonly Family[] {
  const hosts = new Map(
    routes.flatMap(({ route, certificate }) => (certificate ? [[route.host, certificate]] : [])),
  )
  const each = newSampler([...hosts], ([host]) => ({ host }))
  return [
    gauge(
      'tsswarm_route_certificate_expiry_timestamp_seconds',
      'Unix time at which the certificate of the host expires',
      each(([, { certificate }]) => certificate?.issued && certificate.issued.expiresMs / 1_000),
    ),
    gauge(
      'tsswarm_route_certificate_expiring',
      'Whether the certificate of the host should have been replaced by now',
      each(([, { state }]) => Number(state === 'expiring' || state === 'expired')),
    ),
    gauge(
      'tsswarm_route_certificate_order_failed',
      'Whether the last attempt to get or renew the certificate of the host has failed',
      each(([, { state, certificate, retryMs }]) =>
        Number(state === 'failed' || certificate?.failure !== undefined || retryMs > 0),
      ),
    ),
  ]
}

function labelsOfNode(node: Node): Readonly<Record<string, string>> {
  return { node_id: node.id, node: nameOfNode(node) }
}

function labelsOfService({ id, spec }: Service): Readonly<Record<string, string>> {
  return {
    service: spec?.annotations?.name ?? id,
    stack: spec?.annotations?.labels.get(STACK_LABEL) ?? '',
  }
}

function labelsOfRoute({ key, service }: RouteStatus): Readonly<Record<string, string>> {
  return { route: key, ...labelsOfService(service) }
}

/**
 * Returns a function that builds the samples of a Prometheus metric, one per object. Objects
 * without a value for the metric are skipped.
 */
function newSampler<T>(
  objects: readonly T[],
  getLabels: (object: T) => Readonly<Record<string, string>>,
): (findValue: (object: T) => number | undefined) => readonly Sample[] {
  return (findValue) =>
    objects.flatMap((object) => {
      const value = findValue(object)
      return value === undefined ? [] : [{ labels: getLabels(object), value }]
    })
}

function agentFamilies(agent: MetricsSource['agent']): readonly Family[] {
  if (agent === undefined) return []
  const status = agent.status()
  return [
    counter('agent_session_starts_total', 'Sessions started with a manager', status.sessionStarts),
    counter(
      'agent_sets_refused_total',
      'Assignments refused because they were out of date',
      status.setsRefused,
    ),
    gauge('agent_tasks', 'Tasks this node has', [{ value: status.tasks }]),
    gauge(
      'agent_contact_age_seconds',
      'Time since the last heartbeat that the leader answered',
      Number.isFinite(status.contactAgeMs) ? [{ value: status.contactAgeMs / 1_000 }] : [],
    ),
  ]
}

/** Returns a sample for every state, so that a graph shows 0 rather than "no data". */
function countStates(
  states: object,
  objects: Iterable<Node | Task>,
  initial: string,
): readonly Sample[] {
  const counts = new Map(Object.keys(states).map((state) => [state, 0]))
  for (const { status } of objects) {
    const state = status?.state ?? initial
    counts.set(state, (counts.get(state) ?? 0) + 1)
  }
  return [...counts].map(([state, value]) => ({ labels: { state }, value }))
}

function gauge(name: string, help: string, samples: readonly Sample[]): Family {
  return { name, help, type: 'gauge', samples }
}

function counter(name: string, help: string, value: number): Family {
  return { name, help, type: 'counter', samples: [{ value }] }
}

function formatFamily({ name, help, type, samples }: Family): string {
  const lines = samples.map(
    ({ labels, value }) =>
      `${name}${formatLabels(labels)} ${value === Infinity ? '+Inf' : value}\n`,
  )
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${lines.join('')}`
}

function formatLabels(labels: Readonly<Record<string, string>> | undefined): string {
  if (labels === undefined) return ''
  const pairs = Object.entries(labels).map(([key, value]) => `${key}="${escapeValue(value)}"`)
  return `{${pairs.join(',')}}`
}

function escapeValue(value: string): string {
  return value.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n')
}
