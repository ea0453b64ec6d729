/**
 * Builds valid objects for tests. A test passes only the fields that it cares about, at any depth,
 * and the builder fills in the rest: `task({ id: 't1', nodeId: 'n1', status: { state: 'running' }
 * })`.
 *
 * Lists, maps, byte arrays and tagged unions replace the default instead of being merged with it.
 * Objects are frozen, so modifying one throws. `storeWith` creates a store that contains the given
 * objects.
 *
 * A node, service or task with a well-known message gets the reason codes that its writer would give.
 */

import type { PublishedPort } from '../engine/network/published.ts'
import { CLUSTER_VERSION } from '../manager/model/cluster-version.ts'
import type { Change } from '../manager/store/change.ts'
import { newEntry } from '../manager/store/entry.ts'
import { Store } from '../manager/store/store.ts'
import type { Tables } from '../manager/store/view.ts'
import { toCodedNode, toCodedService, toCodedTask } from '../migrations/store/reasons.ts'
import {
  emptyLoginSpec,
  emptyRegistryLogin,
  type LoginSpec,
  type RegistryLogin,
} from '../proto/gen/logins.ts'
import {
  type Cluster,
  type Config,
  emptyCluster,
  emptyConfig,
  emptyContainerStatus,
  emptyMeta,
  emptyNetwork,
  emptyNode,
  emptyNodeDescription,
  emptyNodeStatus,
  emptyRootCa,
  emptyRouterStatus,
  emptySecret,
  emptyService,
  emptyStack,
  emptyTask,
  emptyTaskStatus,
  emptyUpdateStatus,
  emptyVolumeSupport,
  type Network,
  type Node,
  type Secret,
  type Service,
  type Stack,
  type Task,
} from '../proto/gen/objects.ts'
import {
  emptyAnnotations,
  emptyClusterSpec,
  emptyConfigSpec,
  emptyContainerSpec,
  emptyDisconnect,
  emptyEndpointSpec,
  emptyIpamConfig,
  emptyNetworkSpec,
  emptyNodeSpec,
  emptyPlacement,
  emptyResourceRequirements,
  emptyRestartPolicy,
  emptySecretSpec,
  emptyServiceSpec,
  emptyTaskSpec,
  emptyUpdateConfig,
  type ServiceSpec,
  type TaskSpec,
} from '../proto/gen/specs.ts'
import { emptyMember, emptyPlatform, emptyResources } from '../proto/gen/types.ts'

/**
 * A protobuf message in which every field is optional, at any depth. Setting a nested message to
 * `undefined` leaves it out of the object that is built.
 */
export type Part<T> = T extends
  | string
  | number
  | boolean
  | undefined
  | Uint8Array
  | readonly unknown[]
  | ReadonlyMap<unknown, unknown>
  | { readonly kind: string }
  ? T
  : { readonly [K in keyof T]?: Part<T[K]> }

/**
 * Returns a published TCP port. It listens on port 8080 of every host address, and forwards to port
 * 80 of a task.
 */
export function publishedPort(part: Partial<PublishedPort> = {}): PublishedPort {
  return {
    protocol: 'tcp',
    publishedPort: 8_080,
    targetPort: 80,
    backends: ['172.28.0.2'],
    hostAddress: '',
    hostInterface: '',
    openOn: undefined,
    preserveSource: false,
    ...part,
  }
}

/** Returns a ready worker with 4 CPUs and 8 GiB of memory. The hostname defaults to the id. */
export function node(part: Part<Node> = {}): Node {
  const id = part.id ?? 'node1'
  return frozen(
    toCodedNode(
      build(NODE, NODE_DEFAULT, [
        { id, description: { hostname: id }, certificateRole: part.spec?.role ?? 'worker' },
        part,
      ]),
    ),
  )
}

/** Returns a replicated service with one replica. The name defaults to the id. */
export function service(part: Part<Service> = {}): Service {
  const id = part.id ?? 'service1'
  return frozen(
    toCodedService(
      build(SERVICE, SERVICE_DEFAULT, [{ id, spec: { annotations: { name: id } } }, part]),
    ),
  )
}

/** Returns a new task in slot 1 of `service1`, with desired state running and no node. */
export function task(part: Part<Task> = {}): Task {
  const name = part.serviceId ?? 'service1'
  return frozen(
    toCodedTask(
      build(TASK, TASK_DEFAULT, [{ serviceId: name, serviceAnnotations: { name } }, part]),
    ),
  )
}

/** Returns a cluster named `default`, with default settings and no certificates. */
export function cluster(part: Part<Cluster> = {}): Cluster {
  return build(CLUSTER, CLUSTER_DEFAULT, [part])
}

/**
 * Returns a secret with placeholder data. Unless `part` gives a name, the secret is named after its
 * id.
 */
export function secret(part: Part<Secret> = {}): Secret {
  const id = part.id ?? 'secret1'
  return build(SECRET, SECRET, [
    { id, spec: { annotations: { name: id }, data: new Uint8Array([1]) } },
    part,
  ])
}

/** Returns a Swarm config object whose data is one byte. The name defaults to the id. */
export function config(part: Part<Config> = {}): Config {
  const id = part.id ?? 'config1'
  return build(CONFIG, CONFIG, [
    { id, spec: { annotations: { name: id }, data: new Uint8Array([1]) } },
    part,
  ])
}

/**
 * Returns an overlay network with the fields that the managers would allocate already filled in.
 * The name defaults to the id.
 */
export function network(part: Part<Network> = {}): Network {
  const id = part.id ?? 'net1'
  return build(NETWORK, NETWORK_DEFAULT, [{ id, spec: { annotations: { name: id } } }, part])
}

/** Returns revision 1 of a stack named `shop`, with no services. */
export function stack(part: Partial<Stack> = {}): Stack {
  return Object.freeze({ ...emptyStack, id: 'stack1', name: 'shop', revision: 1, ...part })
}

export type World = {
  readonly [K in keyof Tables]?: readonly Tables[K][]
} & {
  /**
   * The index of the log entry that creates the objects, which also becomes each object's version.
   * Defaults to 1.
   */
  readonly index?: number
  /**
   * The timestamps of the log entry that fills the store: `timeMs` on the replicated clock (default
   * 1,000) and `wallMs` (default 1,700,000,000,000).
   */
  readonly timeMs?: number
  readonly wallMs?: number
}

/** Returns a store that contains exactly these objects. A single log entry creates them. */
export function storeWith(world: World = {}): Store {
  const changes: Change[] = []
  for (const object of world.clusters ?? [])
    changes.push({ kind: 'create', table: 'clusters', object })
  for (const object of world.nodes ?? []) changes.push({ kind: 'create', table: 'nodes', object })
  for (const object of world.services ?? [])
    changes.push({ kind: 'create', table: 'services', object })
  for (const object of world.tasks ?? []) changes.push({ kind: 'create', table: 'tasks', object })
  for (const object of world.secrets ?? [])
    changes.push({ kind: 'create', table: 'secrets', object })
  for (const object of world.configs ?? [])
    changes.push({ kind: 'create', table: 'configs', object })
  for (const object of world.networks ?? [])
    changes.push({ kind: 'create', table: 'networks', object })
  for (const object of world.stacks ?? []) changes.push({ kind: 'create', table: 'stacks', object })
  for (const object of world.branches ?? [])
    changes.push({ kind: 'create', table: 'branches', object })
  for (const object of world.stackSettings ?? [])
    changes.push({ kind: 'create', table: 'stackSettings', object })
  for (const object of world.tokens ?? []) changes.push({ kind: 'create', table: 'tokens', object })
  for (const object of world.roles ?? []) changes.push({ kind: 'create', table: 'roles', object })
  for (const object of world.apiCas ?? []) changes.push({ kind: 'create', table: 'apiCas', object })
  for (const object of world.destinations ?? [])
    changes.push({ kind: 'create', table: 'destinations', object })
  for (const object of world.logins ?? []) changes.push({ kind: 'create', table: 'logins', object })
  for (const object of world.routings ?? [])
    changes.push({ kind: 'create', table: 'routings', object })
  for (const object of world.certificates ?? [])
    changes.push({ kind: 'create', table: 'certificates', object })
  for (const object of world.volumes ?? [])
    changes.push({ kind: 'create', table: 'volumes', object })

  const store = new Store()
  const stamp = { timeMs: world.timeMs ?? 1_000, wallMs: world.wallMs ?? 1_700_000_000_000 }
  store.apply(world.index ?? 1, newEntry(changes, stamp))
  return store
}

/**
 * Commits the changes as the store's next log entry. The cluster time stays the same unless
 * `timeMs` is given.
 */
export function applyTo(store: Store, changes: readonly Change[], timeMs?: number): void {
  const { index, timeMs: lastMs } = store.view()
  store.apply(index + 1, newEntry(changes, { timeMs: timeMs ?? lastMs, wallMs: 1_700_000_000_000 }))
}

// The following templates provide default values for every nested message, so that a test only has
// to specify the fields it cares about.

const TASK_SPEC: TaskSpec = {
  ...emptyTaskSpec,
  container: emptyContainerSpec,
  resources: {
    ...emptyResourceRequirements,
    limits: emptyResources,
    reservations: emptyResources,
  },
  restart: emptyRestartPolicy,
  placement: emptyPlacement,
  disconnect: emptyDisconnect,
}

const SERVICE_SPEC: ServiceSpec = {
  ...emptyServiceSpec,
  annotations: emptyAnnotations,
  task: TASK_SPEC,
  update: emptyUpdateConfig,
  rollback: emptyUpdateConfig,
  endpoint: emptyEndpointSpec,
}

const SERVICE: Service = {
  ...emptyService,
  meta: emptyMeta,
  spec: SERVICE_SPEC,
  previousSpec: SERVICE_SPEC,
  updateStatus: emptyUpdateStatus,
}

const TASK: Task = {
  ...emptyTask,
  meta: emptyMeta,
  spec: TASK_SPEC,
  status: { ...emptyTaskStatus, container: emptyContainerStatus },
  serviceAnnotations: emptyAnnotations,
  endpoint: emptyEndpointSpec,
}

const NODE: Node = {
  ...emptyNode,
  meta: emptyMeta,
  spec: { ...emptyNodeSpec, annotations: emptyAnnotations },
  description: {
    ...emptyNodeDescription,
    platform: emptyPlatform,
    resources: emptyResources,
    router: emptyRouterStatus,
    volumeSupport: emptyVolumeSupport,
  },
  status: emptyNodeStatus,
  member: emptyMember,
}

const CLUSTER: Cluster = {
  ...emptyCluster,
  meta: emptyMeta,
  spec: { ...emptyClusterSpec, annotations: emptyAnnotations },
  rootCa: emptyRootCa,
}

const SECRET: Secret = {
  ...emptySecret,
  spec: { ...emptySecretSpec, annotations: emptyAnnotations },
}

const CONFIG: Config = {
  ...emptyConfig,
  spec: { ...emptyConfigSpec, annotations: emptyAnnotations },
}

const NETWORK: Network = {
  ...emptyNetwork,
  spec: { ...emptyNetworkSpec, annotations: emptyAnnotations },
}

const NETWORK_DEFAULT: Network = {
  ...NETWORK,
  spec: { ...emptyNetworkSpec, annotations: emptyAnnotations, driver: 'overlay' },
  vni: 2 ** 20,
  ipam: [{ ...emptyIpamConfig, subnet: '10.0.1.0/24', gateway: '10.0.1.1' }],
  mtu: 1_450,
}

const TASK_SPEC_DEFAULT: TaskSpec = {
  ...emptyTaskSpec,
  container: { ...emptyContainerSpec, image: 'nginx:1.29' },
}

const SERVICE_DEFAULT: Service = {
  ...emptyService,
  spec: {
    ...emptyServiceSpec,
    annotations: emptyAnnotations,
    task: TASK_SPEC_DEFAULT,
    mode: { kind: 'replicated', replicated: { replicas: 1 } },
  },
}

const TASK_DEFAULT: Task = {
  ...emptyTask,
  id: 'task1',
  slot: 1,
  spec: TASK_SPEC_DEFAULT,
  desiredState: 'running',
  status: { ...emptyTaskStatus, state: 'new', message: 'created' },
  serviceAnnotations: emptyAnnotations,
}

const NODE_DEFAULT: Node = {
  ...emptyNode,
  spec: { ...emptyNodeSpec, annotations: emptyAnnotations },
  description: {
    ...emptyNodeDescription,
    platform: { architecture: 'x86_64', os: 'linux' },
    resources: { ...emptyResources, nanoCpus: 4_000_000_000, memoryBytes: 8 * 2 ** 30 },
    engineVersion: '0.1.0',
    runtime: 'containerd',
    plugins: [{ type: 'Network', name: 'overlay' }],
    dataPathMtu: 1_500,
    version: CLUSTER_VERSION,
  },
  status: { ...emptyNodeStatus, state: 'ready', addr: '10.0.0.1' },
}

const CLUSTER_DEFAULT: Cluster = {
  ...emptyCluster,
  id: 'cluster1',
  spec: {
    ...emptyClusterSpec,
    annotations: { ...emptyAnnotations, name: 'default' },
    taskHistoryLimit: 5,
    snapshotIntervalEntries: 10_000,
    logEntriesForSlowFollowers: 500,
    heartbeatPeriodMs: 2_000,
    nodeCertExpiryMs: 7_776_000_000,
  },
  clusterVersion: CLUSTER_VERSION,
}

function build<T>(template: T, base: NoInfer<T>, parts: readonly Part<NoInfer<T>>[]): T {
  let built: unknown = base
  for (const part of parts) built = merged(template, built, part)
  // The cast is safe, because `merged()` supplies a default for every field that the test omitted.
  return frozen(built as T)
}

function merged(template: unknown, base: unknown, part: unknown): unknown {
  if (!isMessage(part)) return part
  const from = isMessage(base) ? base : template
  if (!isMessage(from)) return part
  const out: Record<string, unknown> = { ...from }
  for (const [key, value] of Object.entries(part))
    out[key] = merged(isMessage(template) ? template[key] : undefined, from[key], value)
  // Remove the template's nested sample messages from the result, except for those that the test
  // asked for.
  if (from === template)
    for (const [key, value] of Object.entries(from))
      if (!(key in part) && isMessage(value)) out[key] = undefined
  return out
}

function isMessage(value: unknown): value is Record<string, unknown> {
  return (
    typeof value === 'object' &&
    value !== null &&
    Object.getPrototypeOf(value) === Object.prototype &&
    !('kind' in value)
  )
}

function frozen<T>(value: T): T {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value
  for (const inner of Object.values(value)) frozen(inner)
  return Object.freeze(value)
}

/** Returns a login. Its user is its stack or `all`, and its password is the user's name with `-key`. */
export function login(registry: string, spec: Partial<LoginSpec> = {}): RegistryLogin {
  const username = spec.stack || 'all'
  return {
    ...emptyRegistryLogin,
    id: `${username}@${registry}`,
    spec: { ...emptyLoginSpec, registry, ...spec },
    credentials: { username, password: `${username}-key`, identityToken: '' },
  }
}
