/**
 * Builds the dashboard's copy of the cluster state from the manager's stream of changes (`GET
 * /tsswarm/v1/overview`).
 */

/** @import * as Rows from '../../rules/api/overview.ts' */
/**
 * @typedef {Rows.NodeRow & { ID: string }} Node
 * @typedef {Rows.ServiceRow & { ID: string }} Service
 * @typedef {Rows.TaskRow & { ID: string }} Task
 * @typedef {Rows.NetworkRow & { ID: string }} Network
 * @typedef {Rows.FileRow & { ID: string }} File
 * @typedef {Rows.VolumeRow & { ID: string }} Volume
 * @typedef {import('../../rules/api/routes.ts').RouteJson & { ID: string }} Route
 *
 * @typedef {object} ClusterState
 * @property {string} manager the ID of the node that serves this page
 * @property {string} history the name of the service whose ended tasks are included
 * @property {ReadonlyMap<string, Node>} nodes
 * @property {ReadonlyMap<string, Service>} services
 * @property {ReadonlyMap<string, Task>} tasks
 * @property {ReadonlyMap<string, Network>} networks
 * @property {ReadonlyMap<string, File>} secrets
 * @property {ReadonlyMap<string, File>} configs
 * @property {ReadonlyMap<string, Volume>} volumes
 * @property {ReadonlyMap<string, Route>} routes
 * @property {ReadonlyMap<string, Rows.ProblemRow & { ID: string }>} problems
 * @property {ReadonlyMap<string, Rows.BackupRow & { ID: string }>} backups
 */

export const STACK_LABEL = 'com.docker.stack.namespace'

export const compareText = new Intl.Collator('en', { numeric: true }).compare

/**
 * Applies one line of the overview stream to the cluster state. If the line changes nothing, the
 * same object is returned.
 * @param {ClusterState | undefined} state
 * @param {import('../../rules/api/cluster.ts').OverviewLine} line
 * @param {string} history
 * @returns {ClusterState}
 */
export function applyLine(state, line, history) {
  const before = line.IsComplete ? undefined : state
  const after = {
    manager: line.Manager,
    history,
    nodes: applyRows(before?.nodes, line.Nodes),
    services: applyRows(before?.services, line.Services),
    tasks: applyRows(before?.tasks, line.Tasks),
    networks: applyRows(before?.networks, line.Networks),
    secrets: applyRows(before?.secrets, line.Secrets),
    configs: applyRows(before?.configs, line.Configs),
    volumes: applyRows(before?.volumes, line.Volumes),
    routes: applyRows(before?.routes, line.Routes),
    problems: applyRows(before?.problems, line.Problems),
    backups: applyRows(before?.backups, line.Backups),
  }
  const old = Object.values(before ?? {})
  return before && Object.values(after).every((part, at) => part === old[at]) ? before : after
}

/**
 * @template {object} T
 * @param {ReadonlyMap<string, T & { ID: string }> | undefined} rows
 * @param {Rows.RowChanges<T>} changes
 * @returns {ReadonlyMap<string, T & { ID: string }>}
 */
function applyRows(rows, changes) {
  const entries = Object.entries(changes)
  if (rows && entries.length === 0) return rows
  const changed = new Map(rows)
  for (const [ID, row] of entries) {
    if (row === null) changed.delete(ID)
    else changed.set(ID, { ...row, ID })
  }
  return changed
}

/**
 * @template {{ Name: string }} T
 * @param {ReadonlyMap<string, T>} rows
 */
export function sortByName(rows) {
  return [...rows.values()].sort((a, b) => compareText(a.Name, b.Name))
}

/** @param {Service} service */
export function isJob({ Mode }) {
  return Mode.endsWith('job')
}

/** @param {Service} service */
export function pathOf(service) {
  return [isJob(service) ? 'jobs' : 'services', service.Name]
}

/** @param {{ Labels: Readonly<Record<string, string>> }} object */
export function stackOf({ Labels }) {
  return Labels[STACK_LABEL] ?? ''
}

/**
 * Finds a node by its ID or name. A reinstalled host shares its name with a node that is down.
 * @param {ClusterState} state
 * @param {string} name
 */
export function findNode({ nodes }, name) {
  const named = [...nodes.values()].filter(({ Name }) => Name === name)
  return nodes.get(name) ?? named.find(({ State }) => State !== 'down') ?? named[0]
}

/** @param {ClusterState} state @param {string} id */
export function nameOfNode({ nodes }, id) {
  return nodes.get(id)?.Name ?? id.slice(0, 12)
}

/**
 * Returns a task name such as `web.2`. Tasks of global services are named after their node.
 * @param {ClusterState} state
 * @param {Task} task
 */
export function nameOfTask(state, { Service, Slot, Node }) {
  return `${state.services.get(Service)?.Name ?? ''}.${Slot || nameOfNode(state, Node)}`
}
