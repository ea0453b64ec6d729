/**
 * Filters the cluster's state for a caller with limited rights. Routes read only the filtered view,
 * so objects that the caller may not read appear not to exist. The view contains no join tokens,
 * keys, API tokens or roles.
 */
import { emptyBackupSchedule } from '../../proto/gen/backup-schedule.ts'
import { type Cluster, emptyCluster, type Secret, type Stack } from '../../proto/gen/objects.ts'
import type { Annotations } from '../../proto/gen/specs.ts'
import { type ApiCaller, isInScope, isScoped, may } from '../model/access/access.ts'
import { hasGrant } from '../model/access/grants.ts'
import { includesStack } from '../model/access/stack-patterns.ts'
import { isBackupSecret } from '../model/backup-schedule.ts'
import { isBranchInScope } from '../model/following/branches.ts'
import { newLoginFilter } from '../model/logins/rights.ts'
import { showDestination } from '../model/notify/destinations.ts'
import { withoutCertificateKeys, withoutRoutingKeys } from '../model/routes/keys.ts'
import { showSettings } from '../model/stack-settings/settings.ts'
import { mapTables } from '../store/schema.ts'
import type { TableName, Tables, TableView, TableViews, View } from '../store/view.ts'
import type { Delivery, StoreEvent } from '../store/watch.ts'

export type Annotated = { readonly annotations: Annotations | undefined }
type Readers = { readonly [K in TableName]: (caller: ApiCaller, object: Tables[K]) => boolean }

const NO_LABELS: ReadonlyMap<string, string> = new Map()

const MAY_READ: Readers = {
  // Let every caller read the cluster object, because the API needs the cluster's version and
  // settings to serve that caller's requests.
  clusters: () => true,
  nodes: (caller) => may(caller, 'node:read'),
  services: (caller, { spec }) => may(caller, 'service:read', labelsOf(spec)),
  tasks: (caller, task) =>
    may(caller, 'service:read', task.serviceAnnotations?.labels ?? NO_LABELS),
  secrets: (caller, { spec }) => mayReadShared(caller, 'secret', spec),
  configs: (caller, { spec }) => mayReadShared(caller, 'config', spec),
  // The ingress network is visible to all callers regardless of scope, because every published port
  // uses it.
  networks: (caller, { spec }) =>
    mayReadShared(caller, 'network', spec) ||
    (spec?.ingress === true && may(caller, 'network:read')),
  stacks: (caller, stack) => may(caller, 'stack:read') && isStackInScope(caller, stack),
  branches: (caller, { stack }) => may(caller, 'stack:read') && isBranchInScope(caller, stack),
  stackSettings: () => false,
  tokens: () => false,
  roles: () => false,
  apiCas: () => false,
  destinations: () => false,
  reports: () => false,
  logins: () => false,
  volumes: (caller, { labels }) => may(caller, 'data:read', labels),
  routings: () => false,
  certificates: () => false,
}

/** Returns whether the caller may read this stored object. */
export function mayRead<K extends TableName>(
  caller: ApiCaller,
  table: K,
  object: Tables[K],
): boolean {
  return caller.isAdmin || MAY_READ[table](caller, object)
}

/**
 * Returns whether the caller is allowed to read a secret, config or network. A caller's token can
 * be limited to objects with certain labels or in certain stacks. Such a caller can read an object
 * outside that scope only if the caller was granted access to the object by name.
 */
export function mayReadShared(
  caller: ApiCaller,
  kind: 'secret' | 'config' | 'network',
  spec: Annotated | undefined,
): boolean {
  return (
    may(caller, `${kind}:read`) &&
    (isInScope(caller, labelsOf(spec)) || hasGrant(caller, `${kind}=${spec?.annotations?.name}`))
  )
}

export function isStackInScope(caller: ApiCaller, { name, services }: Stack): boolean {
  if (!isScoped(caller) || includesStack(caller.stacks, name)) return true
  return caller.labels.size > 0 && services.every((spec) => isInScope(caller, labelsOf(spec)))
}

export function labelsOf(spec: Annotated | undefined): ReadonlyMap<string, string> {
  return spec?.annotations?.labels ?? NO_LABELS
}

/**
 * Returns the part of the cluster state that the caller is allowed to read. Objects are filtered
 * when they are accessed, not in advance.
 */
export function scopeView(view: View, caller: ApiCaller): View {
  if (caller.isAdmin) return view
  const tables: TableViews = view
  const scope = <K extends TableName>(name: K): TableView<Tables[K]> =>
    new FilteredTable(tables[name], (object) =>
      mayRead(caller, name, object) ? object : undefined,
    )
  // To save time, a table is not filtered if the caller may read all of its objects.
  const isWhole = !isScoped(caller) && may(caller, 'service:read')
  return {
    index: view.index,
    timeMs: view.timeMs,
    ...mapTables<TableViews>(scope),
    clusters: new FilteredTable(view.clusters, (cluster) => showCluster(caller, cluster)),
    nodes: may(caller, 'node:read') ? view.nodes : scope('nodes'),
    services: isWhole ? view.services : scope('services'),
    tasks: isWhole ? view.tasks : scope('tasks'),
    secrets: new FilteredTable(view.secrets, (secret) => showSecret(view, caller, secret)),
    destinations: new FilteredTable(view.destinations, (each) => showDestination(caller, each)),
    stackSettings: new FilteredTable(view.stackSettings, (each) =>
      showSettings(view, caller, each),
    ),
    logins: new FilteredTable(view.logins, newLoginFilter(view, caller)),
    // Whoever sees a route may learn about its middlewares and its certificate, but gets no key.
    routings: new FilteredTable(view.routings, withoutRoutingKeys),
    certificates: new FilteredTable(view.certificates, withoutCertificateKeys),
  }
}

/**
 * Returns the changes that the caller may read. If an object enters or leaves the caller's scope,
 * returns a reset instead, which makes the subscriber reread the whole state.
 */
export function scopeDelivery(delivery: Delivery, caller: ApiCaller): Delivery {
  if (delivery.kind === 'reset') return delivery
  const events: StoreEvent[] = []
  for (const event of delivery.events) {
    const [was, is] = listReadable(event, caller)
    if (event.kind === 'update' && was !== is) return { kind: 'reset', index: delivery.index }
    if (!was && !is) continue
    if (event.table !== 'clusters') events.push(event)
    else if (event.kind === 'update')
      events.push({
        ...event,
        before: showCluster(caller, event.before),
        after: showCluster(caller, event.after),
      })
  }
  return { ...delivery, events }
}

function listReadable<K extends TableName>(
  { table, before, after }: StoreEvent<K>,
  caller: ApiCaller,
): readonly boolean[] {
  return [before, after].map((object) => object !== undefined && mayRead(caller, table, object))
}

/**
 * Returns a secret as the caller may see it. A plan compares the data with the caller's, so only a
 * caller who may replace the data gets it. Others could use plans to test guesses.
 */
function showSecret(view: View, caller: ApiCaller, secret: Secret): Secret | undefined {
  if (!mayRead(caller, 'secrets', secret)) return undefined
  const { spec } = secret
  const mayReplace =
    may(caller, 'secret:update', labelsOf(spec)) &&
    !isBackupSecret(view, spec?.annotations?.name ?? '')
  if (spec === undefined || mayReplace) return secret
  return { ...secret, spec: { ...spec, data: new Uint8Array() } }
}

function showCluster(caller: ApiCaller, { rootCa, ...cluster }: Cluster): Cluster {
  return {
    ...cluster,
    // A pause also stops the backups of the caller's own volumes.
    backupSchedule: may(caller, 'cluster:read', NO_LABELS)
      ? cluster.backupSchedule
      : { ...emptyBackupSchedule, isPaused: cluster.backupSchedule?.isPaused === true },
    production: may(caller, 'cluster:read', NO_LABELS)
      ? cluster.production
      : cluster.production && { ...cluster.production, backupTo: '' },
    unlockKey: emptyCluster.unlockKey,
    dataKeySeed: emptyCluster.dataKeySeed,
    rootCa: rootCa && {
      ...rootCa,
      keyPem: '',
      workerToken: '',
      managerToken: '',
      next: rootCa.next && { ...rootCa.next, keyPem: '' },
    },
  }
}

class FilteredTable<T> implements TableView<T> {
  readonly #table: TableView<T>
  /** Returns the object as the caller may see it, or undefined if it is hidden from the caller. */
  readonly #show: (object: T) => T | undefined

  constructor(table: TableView<T>, show: (object: T) => T | undefined) {
    this.#table = table
    this.#show = show
  }

  get size(): number {
    return this.list().length
  }

  get(id: string): T | undefined {
    const object = this.#table.get(id)
    return object === undefined ? undefined : this.#show(object)
  }

  list(): readonly T[] {
    return this.#filter(this.#table.list())
  }

  by(index: string, key: string): readonly T[] {
    return this.#filter(this.#table.by(index, key))
  }

  #filter(objects: Iterable<T>): readonly T[] {
    return Array.from(objects, (each) => this.#show(each)).filter((each) => each !== undefined)
  }
}
