/**
 * The schema lists all tables and their indexes. The rest of this folder is generic over tables. An
 * index assigns a key to each object, and `view.TABLE.by(index, key)` returns all objects with that
 * key. Names are indexed in lower case, because they must be unique regardless of case. Composite
 * keys are built only by the functions in this file.
 */

import { FOLLOW_LABEL } from '../../lib/docker/follow-label.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { emptyApiCa, emptyRole, emptyToken } from '../../proto/gen/access.ts'
import { emptyFollowedBranch } from '../../proto/gen/branches.ts'
import { emptyRegistryLogin, type LoginSpec } from '../../proto/gen/logins.ts'
import { emptyDestination, emptyReport } from '../../proto/gen/notify.ts'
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
  type Node,
  type Secret,
  type Task,
} from '../../proto/gen/objects.ts'
import { emptyHostCertificate, emptyRouting } from '../../proto/gen/routes.ts'
import type { Annotations } from '../../proto/gen/specs.ts'
import { emptyStackSettings } from '../../proto/gen/stack-settings.ts'
import type { StoreChange } from '../../proto/gen/store.ts'
import { emptySwarmVolume } from '../../proto/gen/volumes.ts'
import { awaitsAddresses } from '../../proto/task-state.ts'
import { getSetKey } from '../../rules/data/checkpoints.ts'
import { isRouted } from '../../rules/routes/service-routes.ts'
import { listVolumePlugins } from '../../rules/volume-mounts.ts'
import { listClaimKeys, listFormerKeys, listStoredSpecs, listVolumeSecrets } from './claim-keys.ts'

export type Index<T> = {
  readonly name: string
  /**
   * Whether keys in this index must be unique. Request handlers must check uniqueness before they
   * change an object. The store treats a duplicate as a bug.
   */
  readonly unique: boolean
  /** Returns the object's key in this index, or undefined if it has none, or its several keys. */
  readonly key: (object: T) => string | ReadonlySet<string> | undefined
  /**
   * An optional check that avoids computing an expensive index key when an object is updated. It
   * returns true only if the old and the new version of the object are certain to have the same
   * key.
   */
  readonly isSame?: (before: T, after: T) => boolean
  /**
   * Whether the index is updated lazily, on reads (`index-tree.ts`). This suits indexes that change
   * often and are rarely read.
   */
  readonly isLate?: boolean
}

type Declared<T> = {
  readonly empty: T
  /** Converts an object to its form in log entries and snapshots. */
  readonly wrap: (object: T) => NonNullable<StoreChange['object']>
  readonly indexes: readonly Index<T>[]
}

/** A snapshot stores the tables in this order, so a new table goes last. */
const TABLES = {
  clusters: table(emptyCluster, (cluster) => ({ kind: 'cluster', cluster }), [
    unique('name', (cluster) => nameOf(cluster.spec)),
  ]),
  nodes: table(emptyNode, (node) => ({ kind: 'node', node }), [
    index('name', (node) => nameOf(node.spec)),
    index('hostname', (node) => textOf(node.description?.hostname)),
    // An index that contains only the nodes that are managers or are about to become managers.
    index('manager', (node) => (isManager(node) ? 'manager' : undefined)),
  ]),
  services: table(emptyService, (service) => ({ kind: 'service', service }), [
    unique('name', (service) => nameOf(service.spec)),
    // This index contains only the services that restart when one of their dependencies changes.
    index('restarts', ({ spec }) =>
      spec?.dependencies.some(({ restart }) => restart) ? 'restarts' : undefined,
    ),
    index('autoscaled', ({ autoscaling }) => autoscaling && 'autoscaled'),
    index('followed', ({ spec }) =>
      spec?.annotations?.labels.has(FOLLOW_LABEL) ? 'followed' : undefined,
    ),
    index('routed', ({ spec }) => (isRouted(spec?.annotations?.labels) ? 'routed' : undefined)),
    index('verified', ({ verification }) => (verification?.state === 'open' ? 'open' : undefined)),
    index('scheduled', ({ spec }) => spec?.schedule && 'scheduled'),
    index('plugins', ({ spec }) => listVolumePlugins(spec?.task)[0] && 'plugins'),
    index('stack', ({ spec }) => spec?.annotations?.labels.get(STACK_LABEL)?.toLowerCase()),
    index('stack with volumes', ({ spec }) =>
      spec?.task?.container?.mounts.some(({ type }) => type === 'volume')
        ? spec.annotations?.labels.get(STACK_LABEL)
        : undefined,
    ),
    index('claim', (service) => listClaimKeys(service)),
    index('former claim', (service) => listFormerKeys(listStoredSpecs(service))),
  ]),
  tasks: table(emptyTask, (task) => ({ kind: 'task', task }), [
    index('service', (task) => textOf(task.serviceId)),
    { ...index('node', (task: Task) => textOf(task.nodeId)), isLate: true },
    { name: 'slot', unique: false, key: slotKey, isSame: isSameSlot },
    index('desired', (task) => task.desiredState),
    // The tasks of scheduled runs that may not start yet.
    index('run', ({ scheduled, desiredState }) =>
      scheduled && desiredState === 'ready' ? 'held' : undefined,
    ),
    // Index only the tasks that wait for the allocator. Other states change too often to index
    // cheaply.
    index('unallocated', (task) => (awaitsAddresses(task) ? 'new' : undefined)),
    index('replaces', (task) => textOf(task.replaces)),
    {
      ...index('image', (task: Task) => imageKey(task.spec?.container?.image ?? '')),
      isSame: (before, after) => before.spec === after.spec,
      isLate: true,
    },
    // This index contains only tasks that were declared lost when their node went down. Such a
    // task has been replaced, but can be reinstated if the node comes back.
    index('lost', (task) => (task.lostClusterMs > 0 ? 'lost' : undefined)),
  ]),
  secrets: table(emptySecret, (secret) => ({ kind: 'secret', secret }), versionIndexes()),
  configs: table(emptyConfig, (config) => ({ kind: 'config', config }), versionIndexes()),
  networks: table(emptyNetwork, (network) => ({ kind: 'network', network }), [
    unique('name', (network) => nameOf(network.spec)),
  ]),
  stacks: table(emptyStack, (stack) => ({ kind: 'stack', stack }), [
    index('name', ({ name }) => textOf(name)),
    unique('revision', ({ name, revision }) => `${name}/${revision}`),
    index('former claim', ({ services }) => listFormerKeys(services)),
  ]),
  branches: table(emptyFollowedBranch, (branch) => ({ kind: 'branch', branch }), [
    unique('stack', ({ stack }) => stack),
  ]),
  tokens: table(emptyToken, (token) => ({ kind: 'token', token }), [
    unique('name', ({ name }) => nameKey(name)),
    index('certificate', ({ certificateHash }) => textOf(certificateHash)),
    index('people', ({ client }) => client && 'people'),
  ]),
  roles: table(emptyRole, (role) => ({ kind: 'role', role }), [
    unique('name', ({ name }) => nameKey(name)),
  ]),
  apiCas: table(emptyApiCa, (apiCa) => ({ kind: 'apiCa', apiCa }), []),
  logins: table(emptyRegistryLogin, (login) => ({ kind: 'login', login }), [
    unique('place', ({ spec }) => spec && loginKey(spec)),
    index('renewed', ({ spec }) => (spec?.helper ? 'renewed' : undefined)),
  ]),
  volumes: table(emptySwarmVolume, (volume) => ({ kind: 'volume', volume }), [
    // Two volumes may differ only in the case of their names, as on a node.
    unique('name', ({ name, isForgotten }) => (isForgotten ? undefined : name)),
    index('home', ({ nodeId, isForgotten }) => (isForgotten ? undefined : textOf(nodeId))),
    index('operation', ({ operation }) => operation?.id),
    index('phase', ({ operation }) => operation?.phase),
    index('preview', ({ previewId }) => textOf(previewId)),
    index('copied', ({ previewCopy }) => previewCopy && 'copied'),
    index('busy', ({ jobs }) => (jobs.length > 0 ? 'busy' : undefined)),
    index('pruning', ({ backups, isForgotten }) =>
      backups?.prune?.reservedUntilMs && !isForgotten ? backups.repository : undefined,
    ),
    index('set', getSetKey),
    index('rewind', ({ checkpoints }) => checkpoints?.rewind?.stack),
    index('secret', (volume) => new Set(listVolumeSecrets(volume).map(nameKey))),
  ]),
  routings: table(emptyRouting, (routing) => ({ kind: 'routing', routing }), []),
  certificates: table(
    emptyHostCertificate,
    (certificate) => ({ kind: 'certificate', certificate }),
    [index('name', ({ name }) => name)],
  ),
  destinations: table(emptyDestination, (destination) => ({ kind: 'destination', destination }), [
    unique('name', ({ spec }) => spec && nameKey(spec.name)),
  ]),
  reports: table(emptyReport, (report) => ({ kind: 'report', report }), []),
  stackSettings: table(
    emptyStackSettings,
    (stackSettings) => ({ kind: 'stackSettings', stackSettings }),
    [
      unique('stack', ({ stack }) => stack),
      index('name', ({ stack }) => nameKey(stack)),
      index('preview', ({ preview }) => preview && 'preview'),
    ],
  ),
}

export type TableName = keyof typeof TABLES
/** The type of the objects in each table. */
export type Tables = { [K in TableName]: (typeof TABLES)[K]['empty'] }
export type TableSchema<K extends TableName> = Declared<Tables[K]> & { readonly name: K }

export const TABLE_NAMES: readonly TableName[] = Object.keys(TABLES).filter(
  (name): name is TableName => name in TABLES,
)
export const SCHEMA: { readonly [K in TableName]: TableSchema<K> } = mapTables((name) => ({
  ...TABLES[name],
  name,
}))

/** Returns an object with one value for each table. The caller states its type. */
export function mapTables<R extends Record<TableName, unknown>>(
  make: <K extends TableName>(name: K) => unknown,
): R
export function mapTables(make: (name: TableName) => unknown): Record<TableName, unknown> {
  // V8 would turn an empty object that gains this many keys into a slow dictionary.
  const made: Record<TableName, unknown> = { ...TABLES }
  for (const name of TABLE_NAMES) made[name] = make(name)
  return made
}

function table<T>(
  empty: T,
  wrap: Declared<T>['wrap'],
  indexes: readonly Index<NoInfer<T>>[],
): Declared<T> {
  return { empty, wrap, indexes }
}

function isManager({ spec, member }: Node): boolean {
  return spec?.role === 'manager' || member !== undefined
}

/** Returns the lookup key for a name. Name indexes are case-insensitive. */
export function nameKey(name: string): string {
  return name.toLowerCase()
}

/** Returns a login's key in the `place` index. */
export function loginKey({ registry, stack }: Pick<LoginSpec, 'registry' | 'stack'>): string {
  return `${registry}/${stack}`
}

/**
 * Returns an image reference's key in the `image` index: its digest if it has one, or else the
 * whole reference. Returns undefined for an empty reference.
 */
export function imageKey(image: string): string | undefined {
  return textOf(image.slice(image.indexOf('@') + 1))
}

/**
 * Returns the task's key in the `slot` index. The key contains the slot number for a replicated
 * service, or the node for a global service. Returns undefined if the task has neither. The
 * tasks of a canary have slots of their own, and so have those of each run of a scheduled job.
 */
export function slotKey(
  task: Pick<Task, 'serviceId' | 'slot' | 'nodeId' | 'canary' | 'scheduled' | 'jobIteration'>,
): string | undefined {
  if (task.serviceId === '') return undefined
  if (task.scheduled) return `${task.serviceId}/${task.slot || task.nodeId}/${task.jobIteration}`
  if (task.slot > 0) return `${task.serviceId}/${task.slot}${task.canary ? '/canary' : ''}`
  return task.nodeId === '' ? undefined : `${task.serviceId}/${task.nodeId}`
}

function isSameSlot(before: Task, after: Task): boolean {
  return (
    before.serviceId === after.serviceId &&
    before.slot === after.slot &&
    before.canary === after.canary &&
    (after.slot > 0 || before.nodeId === after.nodeId)
  )
}

/**
 * Returns the index definitions for the secrets table or the configs table. Names are not unique in
 * these tables, because all versions of a secret or config have the same name.
 */
function versionIndexes<T extends Secret | Config>(): readonly Index<T>[] {
  return [
    index('name', ({ spec }) => nameOf(spec)),
    unique('version', ({ spec, generation }) => {
      const name = nameOf(spec)
      return name === undefined ? undefined : `${name}/${generation}`
    }),
    // This index holds every version of a rotated secret or config except the first.
    index('newer', ({ generation }) => (generation > 0 ? 'newer' : undefined)),
  ]
}

function index<T>(name: string, key: Index<T>['key']): Index<T> {
  return { name, unique: false, key }
}

function unique<T>(name: string, key: (object: T) => string | undefined): Index<T> {
  return { name, unique: true, key }
}

function nameOf(spec: { readonly annotations: Annotations | undefined } | undefined) {
  const name = spec?.annotations?.name
  return name === undefined || name === '' ? undefined : nameKey(name)
}

function textOf(text: string | undefined): string | undefined {
  return text === '' ? undefined : text
}
