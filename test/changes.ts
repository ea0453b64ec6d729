/**
 * Generates random valid changes for property tests of the store. The file also contains a
 * reference model of the store, made of plain maps that are copied on every change.
 *
 * Ids and service names come from small pools. Objects therefore change often, and a new object
 * often gets the name of a removed one. The generator never renames an object: the API does not
 * allow it, and the store cannot move a name between objects within one log entry.
 */
import * as fc from 'fast-check'
import type { Change } from '../manager/store/change.ts'
import type { WatchedTableName } from '../manager/store/round.ts'
import type { TableName, Tables, View } from '../manager/store/view.ts'
import type { TaskState } from '../proto/gen/types.ts'
import { config, network, node, secret, service, stack, task } from './build.ts'

/**
 * A random request to change one object in the store. `changeFor` turns the request into a valid
 * store change.
 */
export type Wish = {
  readonly table: Exclude<WatchedTableName, 'clusters' | 'volumes'>
  readonly id: number
  readonly remove: boolean
  readonly variant: number
}

export const wish: fc.Arbitrary<Wish> = fc.record({
  table: fc.constantFrom(
    ...([
      'nodes',
      'services',
      'tasks',
      'tasks',
      'tasks',
      'secrets',
      'configs',
      'networks',
      'stacks',
    ] as const),
  ),
  id: fc.integer({ min: 0, max: 11 }),
  remove: fc.integer({ min: 0, max: 3 }).map((i) => i === 0),
  variant: fc.integer({ min: 0, max: 11 }),
})

/** A simple model of the store: for each table, a map from ids to objects. */
export type Model = { readonly [K in TableName]: ReadonlyMap<string, Tables[K]> }

export function modelOf(view: View): Model {
  return {
    clusters: byId(view.clusters.list()),
    nodes: byId(view.nodes.list()),
    services: byId(view.services.list()),
    tasks: byId(view.tasks.list()),
    secrets: byId(view.secrets.list()),
    configs: byId(view.configs.list()),
    networks: byId(view.networks.list()),
    stacks: byId(view.stacks.list()),
    branches: byId(view.branches.list()),
    stackSettings: byId(view.stackSettings.list()),
    tokens: byId(view.tokens.list()),
    roles: byId(view.roles.list()),
    apiCas: byId(view.apiCas.list()),
    destinations: byId(view.destinations.list()),
    reports: byId(view.reports.list()),
    logins: byId(view.logins.list()),
    volumes: byId(view.volumes.list()),
    routings: byId(view.routings.list()),
    certificates: byId(view.certificates.list()),
  }
}

/**
 * Turns a random request (`wish`) into a store change: a creation, update or removal. Returns
 * undefined if the change is impossible, for example because another object already has the name.
 */
export function changeFor(view: View, wish: Wish): Change | undefined {
  const id = `${wish.table}${wish.id}`
  const isThere = view[wish.table].get(id) !== undefined
  if (wish.remove) return isThere ? { kind: 'remove', table: wish.table, id } : undefined
  const kind = isThere ? 'update' : 'create'
  const variant = `Name${wish.variant}`
  const name = nameOf(view, wish.table, id) ?? variant
  const annotations = { name, labels: new Map([['variant', variant]]) }
  switch (wish.table) {
    case 'nodes': {
      const role = wish.variant % 2 === 0 ? 'manager' : 'worker'
      const object = node({ id, spec: { role }, description: { hostname: variant } })
      return { kind, table: 'nodes', object }
    }
    case 'services': {
      const object = service({ id, spec: { annotations } })
      return isFree(view, wish.table, id, name) ? { kind, table: 'services', object } : undefined
    }
    case 'tasks':
      return { kind, table: 'tasks', object: taskFor(id, wish.variant) }
    case 'secrets': {
      const object = secret({ id, spec: { annotations } })
      return isFree(view, wish.table, id, name) ? { kind, table: 'secrets', object } : undefined
    }
    case 'configs': {
      const object = config({ id, spec: { annotations } })
      return isFree(view, wish.table, id, name) ? { kind, table: 'configs', object } : undefined
    }
    case 'networks': {
      const object = network({ id, spec: { annotations } })
      return isFree(view, wish.table, id, name) ? { kind, table: 'networks', object } : undefined
    }
    case 'stacks':
      // Treat stack revisions as immutable: create a missing revision, but never update an existing
      // one.
      return isThere
        ? undefined
        : { kind, table: 'stacks', object: stack({ id, revision: wish.id + 1 }) }
    default:
      return wish.table satisfies never
  }
}

const STATES: readonly TaskState[] = ['new', 'pending', 'assigned', 'running', 'failed', 'orphaned']

function taskFor(id: string, variant: number): Tables['tasks'] {
  return task({
    id,
    serviceId: variant === 0 ? '' : `s${variant % 2}`,
    slot: (variant >> 1) % 3,
    nodeId: variant < 6 ? '' : `n${variant % 3}`,
    desiredState: variant < 3 ? 'running' : 'shutdown',
    replaces: variant === 5 ? 'tasks1' : '',
    status: { state: STATES[variant % STATES.length] ?? 'new' },
  })
}

function nameOf(view: View, table: Wish['table'], id: string): string | undefined {
  return table === 'nodes' || table === 'tasks' || table === 'stacks'
    ? undefined
    : view[table].get(id)?.spec?.annotations?.name
}

function isFree(
  view: View,
  table: 'services' | 'secrets' | 'configs' | 'networks',
  id: string,
  name: string,
): boolean {
  for (const owner of view[table].by('name', name.toLowerCase())) if (owner.id !== id) return false
  return true
}

function byId<T extends { readonly id: string }>(objects: Iterable<T>): ReadonlyMap<string, T> {
  return new Map([...objects].map((object) => [object.id, object]))
}
