/**
 * The schema lists all tables with their indexes. All other code in this folder works with any
 * table. An index assigns a key to objects, and `view.TABLE.by(index, key)` returns all objects
 * with this key. Names are indexed in lower case, because two names must not differ only in upper
 * and lower case. Keys that combine several values are created only by the functions in this file.
 */

import {
  emptyApiCa,
  emptyRole,
  emptyToken,
  encodeApiCa,
  encodeRole,
  encodeToken,
} from '../../proto/gen/access.ts'
import {
  type Config,
  emptyCluster,
  emptyConfig,
  emptyNetwork,
  emptyNode,
  emptySecret,
  emptyService,
  emptyStack,
  emptyTask,
  encodeCluster,
  encodeConfig,
  encodeNetwork,
  encodeNode,
  encodeSecret,
  encodeService,
  encodeStack,
  encodeTask,
  type Node,
  type Secret,
  type Task,
} from '../../proto/gen/objects.ts'
import type { Annotations } from '../../proto/gen/specs.ts'
import type { StoreChange } from '../../proto/gen/store.ts'
import type { TableName, Tables } from './view.ts'

export type Index<T> = {
  readonly name: string
  /**
   * Whether two objects must never have the same key in this index. The request handlers must check
   * this before they change an object. If the store finds two such objects, this is a bug.
   */
  readonly unique: boolean
  /**
   * Returns the key under which the index contains the object. Returns undefined if the object does
   * not belong in the index.
   */
  readonly key: (object: T) => string | undefined
  /**
   * An optional shortcut for indexes whose keys are expensive to compute. Returns true if both
   * objects certainly have the same key, without computing it.
   */
  readonly isSame?: (before: T, after: T) => boolean
  /**
   * Whether the index is updated only when somebody reads it (`index-tree.ts`). This is useful for
   * indexes that change often and are read rarely.
   */
  readonly isLate?: boolean
}

export type TableSchema<K extends TableName> = {
  readonly name: K
  readonly indexes: readonly Index<Tables[K]>[]
  readonly empty: Tables[K]
  readonly encode: (object: Tables[K]) => Uint8Array
  /** Converts an object to the form that it has in log entries and snapshots. */
  readonly wrap: (object: Tables[K]) => NonNullable<StoreChange['object']>
}

export type Schema = { readonly [K in TableName]: TableSchema<K> }

export const SCHEMA: Schema = {
  clusters: {
    name: 'clusters',
    indexes: [unique('name', (cluster) => nameOf(cluster.spec))],
    empty: emptyCluster,
    encode: encodeCluster,
    wrap: (cluster) => ({ kind: 'cluster', cluster }),
  },
  nodes: {
    name: 'nodes',
    indexes: [
      index('name', (node) => nameOf(node.spec)),
      index('hostname', (node) => textOf(node.description?.hostname)),
      // A small index of the nodes that are managers or are about to become managers.
      index('manager', (node) => (isManager(node) ? 'manager' : undefined)),
    ],
    empty: emptyNode,
    encode: encodeNode,
    wrap: (node) => ({ kind: 'node', node }),
  },
  services: {
    name: 'services',
    indexes: [unique('name', (service) => nameOf(service.spec))],
    empty: emptyService,
    encode: encodeService,
    wrap: (service) => ({ kind: 'service', service }),
  },
  tasks: {
    name: 'tasks',
    indexes: [
      index('service', (task) => textOf(task.serviceId)),
      { ...index('node', (task: Task) => textOf(task.nodeId)), isLate: true },
      { name: 'slot', unique: false, key: slotKey, isSame: isSameSlot },
      index('desired', (task) => task.desiredState),
      // This index contains only tasks in the state `new`. An index with all states would be
      // expensive, because tasks change their states often.
      index('unallocated', (task) => ((task.status?.state ?? 'new') === 'new' ? 'new' : undefined)),
      index('replaces', (task) => textOf(task.replaces)),
      {
        ...index('image', (task: Task) => imageKey(task.spec?.container?.image ?? '')),
        isSame: (before, after) => before.spec === after.spec,
        isLate: true,
      },
      // This index contains only tasks that were replaced because their node was down, but that can
      // still continue when the node returns.
      index('lost', (task) => (task.lostClusterMs > 0 ? 'lost' : undefined)),
    ],
    empty: emptyTask,
    encode: encodeTask,
    wrap: (task) => ({ kind: 'task', task }),
  },
  secrets: {
    name: 'secrets',
    indexes: versionIndexes(),
    empty: emptySecret,
    encode: encodeSecret,
    wrap: (secret) => ({ kind: 'secret', secret }),
  },
  configs: {
    name: 'configs',
    indexes: versionIndexes(),
    empty: emptyConfig,
    encode: encodeConfig,
    wrap: (config) => ({ kind: 'config', config }),
  },
  networks: {
    name: 'networks',
    indexes: [unique('name', (network) => nameOf(network.spec))],
    empty: emptyNetwork,
    encode: encodeNetwork,
    wrap: (network) => ({ kind: 'network', network }),
  },
  stacks: {
    name: 'stacks',
    indexes: [
      index('name', ({ name }) => textOf(name)),
      unique('revision', ({ name, revision }) => `${name}/${revision}`),
    ],
    empty: emptyStack,
    encode: encodeStack,
    wrap: (stack) => ({ kind: 'stack', stack }),
  },
  tokens: {
    name: 'tokens',
    indexes: [
      unique('name', ({ name }) => nameKey(name)),
      index('certificate', ({ certificateHash }) => textOf(certificateHash)),
    ],
    empty: emptyToken,
    encode: encodeToken,
    wrap: (token) => ({ kind: 'token', token }),
  },
  roles: {
    name: 'roles',
    indexes: [unique('name', ({ name }) => nameKey(name))],
    empty: emptyRole,
    encode: encodeRole,
    wrap: (role) => ({ kind: 'role', role }),
  },
  apiCas: {
    name: 'apiCas',
    indexes: [],
    empty: emptyApiCa,
    encode: encodeApiCa,
    wrap: (apiCa) => ({ kind: 'apiCa', apiCa }),
  },
}

function isManager({ spec, member }: Node): boolean {
  return spec?.role === 'manager' || member !== undefined
}

/** The names of all tables, in the order in which a snapshot contains them. */
export const TABLE_NAMES: readonly TableName[] = [
  'clusters',
  'nodes',
  'services',
  'tasks',
  'secrets',
  'configs',
  'networks',
  'stacks',
  'tokens',
  'roles',
  'apiCas',
]

/** Returns the key for looking up a name in the indexes by name, which are case-insensitive. */
export function nameKey(name: string): string {
  return name.toLowerCase()
}

/**
 * Returns the key under which an image reference is found in the index `image`. If the reference
 * contains a digest, the key is the digest. Otherwise it is the whole reference. Returns undefined
 * for an empty reference.
 */
export function imageKey(image: string): string | undefined {
  return textOf(image.slice(image.indexOf('@') + 1))
}

/**
 * Returns the key of the task's slot in the index `slot`. The key contains the slot number in a
 * replicated service, and the node in a global service. Returns undefined if the task has neither.
 */
export function slotKey(task: Pick<Task, 'serviceId' | 'slot' | 'nodeId'>): string | undefined {
  if (task.serviceId === '') return undefined
  if (task.slot > 0) return `${task.serviceId}/${task.slot}`
  return task.nodeId === '' ? undefined : `${task.serviceId}/${task.nodeId}`
}

function isSameSlot(before: Task, after: Task): boolean {
  return (
    before.serviceId === after.serviceId &&
    before.slot === after.slot &&
    (after.slot > 0 || before.nodeId === after.nodeId)
  )
}

/**
 * Returns the indexes of secrets or configs. Several secrets or configs with the same name are
 * versions of one object.
 */
function versionIndexes<T extends Secret | Config>(): readonly Index<T>[] {
  return [
    index('name', ({ spec }) => nameOf(spec)),
    unique('version', ({ spec, generation }) => {
      const name = nameOf(spec)
      return name === undefined ? undefined : `${name}/${generation}`
    }),
    // This index contains only those versions of secrets and configs that have replaced an older
    // version.
    index('newer', ({ generation }) => (generation > 0 ? 'newer' : undefined)),
  ]
}

function index<T>(name: string, key: Index<T>['key']): Index<T> {
  return { name, unique: false, key }
}

function unique<T>(name: string, key: Index<T>['key']): Index<T> {
  return { name, unique: true, key }
}

function nameOf(spec: { readonly annotations: Annotations | undefined } | undefined) {
  const name = spec?.annotations?.name
  return name === undefined || name === '' ? undefined : nameKey(name)
}

function textOf(text: string | undefined): string | undefined {
  return text === '' ? undefined : text
}
