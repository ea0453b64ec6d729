/** Finds objects by name substring or ID prefix. */
import { compareText, isJob, nameOfTask, pathOf } from './cluster-state.js'
import { listStacks } from './stacks.js'

/** @import { ClusterState } from './cluster-state.js' */
/** @typedef {{ kind: string, ID: string, Name: string, path: string[], find?: string }} Found */

const RESULTS_MAX = 12
/** The minimum query length for matching IDs. A shorter prefix would match too many objects. */
const ID_LENGTH_MIN = 4

/**
 * Searches the cluster's objects, and returns the best matches first.
 * @param {ClusterState} state @param {string} text
 */
export function search(state, text) {
  const wanted = text.trim().toLowerCase()
  /** @param {Found} found */
  const rank = ({ kind, ID, Name }) => {
    const name = Name.toLowerCase()
    if (name === wanted || (wanted.length >= ID_LENGTH_MIN && ID.startsWith(wanted))) return 1
    // Tasks match only by their full name or their ID. Partial matches would crowd their service
    // out of the results.
    if (kind === 'task' || !name.includes(wanted)) return 0
    return name.startsWith(wanted) ? 2 : 3
  }
  return listObjects(state)
    .map((found) => ({ found, rank: rank(found) }))
    .filter(({ rank }) => rank > 0)
    .sort((a, b) => a.rank - b.rank || compareText(a.found.Name, b.found.Name))
    .slice(0, RESULTS_MAX)
    .map(({ found }) => found)
}

/** @param {ClusterState} state @returns {Found[]} */
function listObjects(state) {
  const { services, nodes, tasks, secrets, configs, networks } = state
  const volumes = new Set([...services.values()].flatMap(({ Volumes }) => Volumes))
  const homed = [...state.volumes.values()]
  for (const { Name } of homed) volumes.delete(Name)
  /** @type {(kind: string, rows: Iterable<{ ID: string, Name: string }>) => Found[]} */
  const resources = (kind, rows) =>
    [...rows].map(({ ID, Name }) => ({
      kind,
      ID,
      Name,
      path: ['resources', `${kind}s`],
      find: Name,
    }))
  return [
    ...[...services.values()].map((service) => ({
      ...service,
      kind: isJob(service) ? 'job' : 'service',
      path: pathOf(service),
    })),
    ...listStacks(state).map(({ ID }) => ({
      kind: 'stack',
      ID: '',
      Name: ID,
      path: ['stacks', ID],
    })),
    ...[...nodes.values()].map(({ ID, Name }) => ({ kind: 'node', ID, Name, path: ['nodes', ID] })),
    ...[...state.routes.values()].map(({ Name }) => ({
      kind: 'route',
      ID: '',
      Name,
      path: ['routes'],
      find: Name,
    })),
    ...resources('secret', secrets.values()),
    ...resources('config', configs.values()),
    ...resources('network', networks.values()),
    ...homed.map(({ Name }) => ({ kind: 'volume', ID: '', Name, path: ['volumes', Name] })),
    ...resources(
      'volume',
      [...volumes].map((Name) => ({ ID: '', Name })),
    ),
    ...[...tasks.values()].flatMap((task) => {
      const service = services.get(task.Service)
      return service
        ? { kind: 'task', ID: task.ID, Name: nameOfTask(state, task), path: pathOf(service) }
        : []
    }),
  ]
}
