/**
 * Streams the dashboard's overview to one client as JSON lines: all rows first, then only changed
 * rows. Only the rows of changed objects are recomputed, so the cost depends on the number of
 * changes rather than the cluster size.
 */

import {
  findClosedPorts,
  listClosedPorts,
  type PortClosedOn,
} from '../../manager/model/closed-ports.ts'
import { isNewest, REFERENCE_TABLES } from '../../manager/model/references.ts'
import { getRoutingSpec } from '../../manager/model/routes/routes.ts'
import { hasPrivatePort } from '../../manager/model/specs/private-ports.ts'
import { getState } from '../../manager/model/task.ts'
import type { ListedProblem } from '../../manager/problems/problem.ts'
import type { View } from '../../manager/store/view.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { TaskRow } from '../../rules/api/overview.ts'
import type { FileKind } from '../../rules/file-target.ts'
import type { Backend, LocalNode } from '../backend.ts'
import { listBackupRows } from './backup-rows.ts'
import {
  fileToRow,
  isPresent,
  networkToRow,
  newOutdatedTest,
  nodeToRow,
  type RowContext,
  serviceToRow,
  taskToRow,
} from './overview-rows.ts'
import { problemToRow } from './problem-rows.ts'
import { RouteRows } from './route-rows.ts'
import { volumeToRow } from './volume-rows.ts'

type Deliveries = Parameters<Parameters<Backend['watch']>[0]>[0]
type StoreEvent = Extract<Deliveries[number], { readonly kind: 'entry' }>['events'][number]
type Table = (typeof TABLES)[number]

const TABLES = ['nodes', 'services', 'tasks', 'networks', 'secrets', 'configs', 'volumes'] as const

/**
 * The heartbeat interval. The client gets a line at least this often, so that it can detect a dead
 * connection.
 */
const HEARTBEAT_MS = 5_000
/**
 * The dashboard explains why a task is pending. An explanation depends on all nodes and tasks, so
 * it is recomputed at this interval instead of after each change.
 */
const EXPLAIN_MS = 5_000
/**
 * If a dashboard client stops reading, the server collects the IDs of changed tasks to send later.
 * This is the maximum number of such IDs. Above it, the server resends the whole overview instead.
 */
const STALE_TASKS_MAX = 100_000

/**
 * Tracks which rows of a dashboard table were sent to the client, and which of them may be
 * outdated.
 */
class SentRows {
  readonly stale: Set<string> = new Set()
  readonly #texts = new Map<string, string>()

  /**
   * Marks every row of this dashboard table as outdated: one row for each of the current `objects`,
   * and the rows already sent to the client, whose objects might be gone.
   */
  markAll(objects: Iterable<{ readonly id: string }>): void {
    for (const id of this.#texts.keys()) this.stale.add(id)
    for (const { id } of objects) this.stale.add(id)
  }

  /**
   * Recomputes the rows that were marked as outdated, and returns those that differ from the
   * client's copy. The result is a JSON fragment of comma-separated `"id":row` pairs. A removed row
   * is `null`.
   */
  take(findRow: (id: string) => object | undefined): string {
    const members: string[] = []
    for (const id of this.stale) {
      const row = findRow(id)
      const text = row && JSON.stringify(row)
      if (text === this.#texts.get(id)) continue
      if (text === undefined) this.#texts.delete(id)
      else this.#texts.set(id, text)
      members.push(`${JSON.stringify(id)}:${text ?? 'null'}`)
    }
    this.stale.clear()
    return members.join(',')
  }
}

/** A dashboard table whose rows are no stored objects, and are all computed at once. */
class ComputedRows {
  readonly #sent = new SentRows()
  #rows: ReadonlyMap<string, object> = new Map()

  set(rows: ReadonlyMap<string, object>): void {
    this.#rows = rows
    this.#sent.markAll([...rows.keys()].map((id) => ({ id })))
  }

  take(): string {
    return this.#sent.take((id) => this.#rows.get(id))
  }
}

export class OverviewFeed {
  readonly #history: string
  #rows = newTables()
  #routes = new RouteRows()
  #sentRoutes = new SentRows()
  #problems = new ComputedRows()
  #listed: readonly ListedProblem[] = []
  #hasStaleProblems = true
  #backups = new ComputedRows()
  /**
   * The IDs of services that changed. Their task rows must be recomputed, because the tasks may no
   * longer match the spec.
   */
  readonly #changedServices = new Set<string>()
  readonly #pendingTasks = new Set<string>()
  #closedPorts: ReadonlyMap<string, readonly PortClosedOn[]> = new Map()
  #routerLabel = ''
  #isReset = true
  #sentMs = 0
  #explainedMs = 0

  /**
   * `history` names a service whose past tasks the feed should also include. If it is empty, the
   * feed includes no past tasks.
   */
  constructor(history: string) {
    this.#history = history
  }

  note(deliveries: Deliveries): void {
    for (const delivery of deliveries) {
      if (delivery.kind === 'reset') this.#isReset = true
      else if (!this.#isReset) for (const event of delivery.events) this.#noteEvent(event)
    }
    if (this.#rows.tasks.stale.size > STALE_TASKS_MAX) this.#isReset = true
  }

  noteProblems(listed: readonly ListedProblem[]): void {
    this.#hasStaleProblems ||= listed !== this.#listed
    this.#listed = listed
  }

  /** Returns the next JSON line for the client, or undefined if there is nothing to send yet. */
  take(context: RowContext, local: LocalNode, wallMs: number): string | undefined {
    const isComplete = this.#isReset
    this.#isReset = false
    if (isComplete) this.#markEverything(context.view)
    this.#markDependents(context.view, local, wallMs)
    for (const id of this.#routes.update(context.view, this.#rows.services.stale, wallMs))
      this.#sentRoutes.stale.add(id)
    this.#backups.set(listBackupRows(context.view))
    if (this.#hasStaleProblems)
      this.#problems.set(
        new Map(this.#listed.map((each, at) => [each.key, problemToRow(each, at)])),
      )
    this.#hasStaleProblems = false
    const changes = Object.entries(this.#takeChanges(context, local, wallMs))
    const isQuiet = !isComplete && changes.every(([, members]) => members === '')
    if (isQuiet && Math.abs(wallMs - this.#sentMs) < HEARTBEAT_MS) return undefined
    this.#sentMs = wallMs
    const head = `"IsComplete":${isComplete},"Time":${wallMs},"Manager":${JSON.stringify(local.nodeId)}`
    return `{${head},${changes.map(([name, members]) => `"${name}":{${members}}`).join(',')}}\n`
  }

  #noteEvent(event: StoreEvent): void {
    const { table, id } = event
    if (event.table === 'tasks')
      this.#rows.services.stale.add((event.after ?? event.before).serviceId)
    if (table === 'services') this.#changedServices.add(id)
    if (isShown(table)) this.#rows[table].stale.add(id)
  }

  #markEverything(view: View): void {
    this.#rows = newTables()
    for (const table of TABLES) this.#rows[table].markAll(view[table].list())
    this.#routes = new RouteRows()
    this.#sentRoutes = new SentRows()
    this.#problems = new ComputedRows()
    this.#hasStaleProblems = true
    this.#backups = new ComputedRows()
  }

  /**
   * Marks the rows that are indirectly affected by a change as outdated. For example, a service's
   * row changes when one of its nodes goes down.
   */
  #markDependents(view: View, local: LocalNode, wallMs: number): void {
    const { nodes, services, tasks, secrets, configs, volumes } = this.#rows
    // Only an administrator's watch reports a change of the settings.
    const { nodeLabel } = getRoutingSpec(view)
    if (nodeLabel !== this.#routerLabel) nodes.markAll(view.nodes.list())
    this.#routerLabel = nodeLabel
    if (nodes.stale.size + this.#changedServices.size > 0) volumes.markAll(view.volumes.list())
    // A node change affects the rows of all services with tasks on that node, because tasks on a
    // down node do not count as running.
    for (const id of nodes.stale)
      for (const { serviceId } of view.tasks.by('node', id)) services.stale.add(serviceId)
    // A port can also be taken on a node that runs no task of the port's service.
    if (nodes.stale.size > 0) {
      const before = this.#closedPorts
      this.#closedPorts = listClosedPorts(view)
      const affected = new Map([...before, ...this.#closedPorts])
      for (const service of affected.size > 0 ? view.services.list() : [])
        if (hasPrivatePort(service.spec) || findClosedPorts(affected, service).length > 0)
          services.stale.add(service.id)
    }
    // Always recompute the dashboard rows of manager nodes, because leadership and reachability can
    // change without a store update.
    for (const { id } of view.nodes.by('manager', 'manager')) nodes.stale.add(id)
    for (const { nodeId } of local.managers) nodes.stale.add(nodeId)
    for (const id of this.#changedServices)
      for (const task of view.tasks.by('service', id)) tasks.stale.add(task.id)
    this.#changedServices.clear()
    // The dashboard shows only the newest version of a secret or config. A new version therefore
    // also hides the row of the previous version, which did not change itself. To catch this,
    // recompute the rows of all secrets if any secret changed. Do the same for configs.
    if (secrets.stale.size > 0) secrets.markAll(view.secrets.list())
    if (configs.stale.size > 0) configs.markAll(view.configs.list())
    if (Math.abs(wallMs - this.#explainedMs) < EXPLAIN_MS) return
    this.#explainedMs = wallMs
    // The problems of a volume depend on the time and on its tasks.
    volumes.markAll(view.volumes.list())
    for (const id of this.#pendingTasks) {
      tasks.stale.add(id)
      services.stale.add(view.tasks.get(id)?.serviceId ?? '')
    }
  }

  #takeChanges(
    context: RowContext,
    local: LocalNode,
    wallMs: number,
  ): Readonly<Record<string, string>> {
    const { view } = context
    const { nodes, services, tasks, networks, secrets, configs, volumes } = this.#rows
    const findFileRow = (kind: FileKind, id: string): object | undefined => {
      const file = view[REFERENCE_TABLES[kind]].get(id)
      return file !== undefined && isNewest(view, kind, file) ? fileToRow(file) : undefined
    }
    return {
      Nodes: nodes.take((id) => {
        const node = view.nodes.get(id)
        const manager = local.managers.find(({ nodeId }) => nodeId === id)
        return node && nodeToRow(view, node, manager)
      }),
      Services: services.take((id) => {
        const service = view.services.get(id)
        return (
          service && serviceToRow(service, context, findClosedPorts(this.#closedPorts, service))
        )
      }),
      Tasks: tasks.take(this.#newTaskFinder(context)),
      Networks: networks.take((id) => {
        const network = view.networks.get(id)
        return network && networkToRow(network)
      }),
      Secrets: secrets.take((id) => findFileRow('secret', id)),
      Configs: configs.take((id) => findFileRow('config', id)),
      Volumes: volumes.take((id) => {
        const volume = view.volumes.get(id)
        return volume?.isForgotten === false ? volumeToRow(view, volume, wallMs) : undefined
      }),
      Routes: this.#sentRoutes.take((id) => this.#routes.find(id)),
      Problems: this.#problems.take(),
      Backups: this.#backups.take(),
    }
  }

  #newTaskFinder({ view, explain }: RowContext): (id: string) => TaskRow | undefined {
    const oldTests = new Map<string, (task: Task) => boolean>()
    return (id) => {
      const task = view.tasks.get(id)
      const isWaiting =
        task !== undefined && (getState(task) === 'pending' || task.desiredState === 'ready')
      if (isWaiting) this.#pendingTasks.add(id)
      else this.#pendingTasks.delete(id)
      const service = task && view.services.get(task.serviceId)
      if (task === undefined || service === undefined) return undefined
      const hasDetails = service.spec?.annotations?.name === this.#history
      if (!hasDetails && !isPresent(task)) return undefined
      const isOld = oldTests.getOrInsertComputed(service.id, () => newOutdatedTest(view, service))
      return taskToRow(explain(task), { isOld: isOld(task), hasDetails })
    }
  }
}

function newTables(): Readonly<Record<Table, SentRows>> {
  return {
    nodes: new SentRows(),
    services: new SentRows(),
    tasks: new SentRows(),
    networks: new SentRows(),
    secrets: new SentRows(),
    configs: new SentRows(),
    volumes: new SentRows(),
  }
}

function isShown(table: string): table is Table {
  return TABLES.some((shown) => shown === table)
}
