/**
 * Lists the spec fields that older versions of tsswarm do not support. An older manager would store
 * such a field but ignore it. A spec that uses the field is therefore refused until all managers
 * support it.
 *
 * The fields that every manager supports are listed in `test/released-specs.ts`. They make up the
 * base feature level, cluster version 2. A test fails if a field is listed neither here nor there.
 */
import { CLEANER_LABEL } from '../../lib/docker/labels.ts'
import { isGatewayLine } from '../../lib/docker/network-options.ts'
import { SwarmError } from '../../lib/errors.ts'
import { isObject } from '../../lib/json/json.ts'
import type {
  ClusterSpec,
  LogDriver,
  NodeSpec,
  ServiceSpec,
  VolumeSettings,
} from '../../proto/gen/specs.ts'
import { findNewerFeature } from '../../rules/log-driver.ts'
import { listVolumePlugins } from '../../rules/volume-mounts.ts'
import type { View } from '../store/view.ts'
import {
  CHANGING_NETWORKS_SINCE,
  DATA_SAFETY_SINCE,
  SAFE_DEPLOYMENTS_SINCE,
  VOLUMES_SINCE,
} from './cluster-version.ts'
import { HEARTBEAT_MAX_MS } from './heartbeat.ts'

/**
 * A spec field or value that older versions of tsswarm do not know. `since` is the cluster version
 * that introduced it, and `name` is its name in user-facing messages.
 */
export type SpecFeature = { readonly since: number; readonly name: string }

function since(version: number, name: string): SpecFeature {
  return { since: version, name }
}

/**
 * The fields that older managers do not support. Each key is the field's path within the spec,
 * written with the TypeScript property names. If a path passes through a list, the rest of the path
 * applies to every item of the list. A key of the form `path=value` marks a new enum value.
 */
export const NEW_FIELDS: Readonly<Record<string, SpecFeature>> = {
  'ServiceSpec.exactDurations': since(3, 'a duration with a fraction of a millisecond'),
  'ServiceSpec.asGiven': since(5, 'a number of 64 bits'),
  'ServiceSpec.dependencies': since(3, 'Dependencies'),
  'ServiceSpec.networksBesideTask': since(3, 'Networks'),
  'ServiceSpec.task.container.selinux': since(3, 'ContainerSpec.Privileges.SELinuxContext'),
  'ServiceSpec.task.placement.rebalance': since(3, 'Placement.Rebalance'),
  'ServiceSpec.task.container.mounts.tmpfsUid': since(4, 'the uid of a tmpfs'),
  'ServiceSpec.task.container.mounts.tmpfsGid': since(4, 'the gid of a tmpfs'),
  'ServiceSpec.task.container.reach': since(SAFE_DEPLOYMENTS_SINCE, 'ContainerSpec.Reach'),
  'ServiceSpec.volumes': since(VOLUMES_SINCE, 'Volumes'),
  'ServiceSpec.update.order=unset': since(5, 'an update without an order'),
  'ServiceSpec.rollback.order=unset': since(5, 'a rollback without an order'),
  'ServiceSpec.schedule': since(4, 'Schedule'),
  'ClusterSpec.asGiven': since(5, 'a number of 64 bits'),
  'ClusterSpec.waitsForVolumes': since(VOLUMES_SINCE, 'WaitsForVolumes'),
  'ClusterSpec.encryptsNetworks': since(CHANGING_NETWORKS_SINCE, 'EncryptNetworks'),
}

/**
 * All managers must support this feature level before a spec can use remote log drivers, the `none`
 * driver, or log options other than the size limits.
 */
const LOG_DRIVERS_SINCE = 3
const PLUGINS = since(5, 'a volume plugin')
const PORT_ZERO = since(5, 'the target port 0')
const GATEWAY = since(SAFE_DEPLOYMENTS_SINCE, 'host-gateway as the address of an extra host')
const CLEANER = since(SAFE_DEPLOYMENTS_SINCE, 'a service that cleans previews')
const SLOW_HEARTBEAT = since(5, 'a heartbeat period above one minute')

/** A spec that users can change: a service spec, a node spec or the cluster spec. */
export type Spec =
  | { readonly kind: 'ServiceSpec'; readonly spec: ServiceSpec }
  | { readonly kind: 'NodeSpec'; readonly spec: NodeSpec }
  | { readonly kind: 'ClusterSpec'; readonly spec: ClusterSpec }

/**
 * Returns a 'failed-precondition' error if the spec uses a feature that is not yet enabled on all
 * managers. Otherwise returns undefined.
 */
export function findUnsupported(view: View, spec: Spec): SwarmError | undefined {
  const [cluster] = view.clusters.list()
  const found = cluster && findTooNew(spec, cluster.clusterVersion)
  return found && refuseNewFeature(view, found)
}

/**
 * Returns a 'failed-precondition' error if the cluster version does not support this field or
 * value, and undefined otherwise.
 */
export function refuseNewFeature(view: View, { name, since }: SpecFeature): SwarmError | undefined {
  const [cluster] = view.clusters.list()
  if (cluster === undefined || cluster.clusterVersion >= since) return undefined
  const behind = [...view.nodes.list()]
    .filter(({ member, description }) => member && (description?.version ?? 0) < since)
    .map(({ id, description }) => description?.hostname || id)
    .sort()
  const who = behind.length > 0 ? `managers ${behind.join(', ')}` : 'last manager'
  return new SwarmError(
    'failed-precondition',
    `${name} needs cluster version ${since}, and this cluster stays at version ` +
      `${cluster.clusterVersion} until all managers are upgraded: upgrade the ${who} first, or leave it out`,
    { facts: { field: name, since } },
  )
}

/**
 * Returns the spec's first field or value that is too new for this cluster version, or undefined if
 * there is none.
 */
export function findTooNew({ kind, spec }: Spec, version: number): SpecFeature | undefined {
  for (const [key, part] of Object.entries(NEW_FIELDS)) {
    if (part.since <= version) continue
    const [path = '', word] = key.split('=')
    const [root, ...names] = path.split('.')
    if (root !== kind) continue
    const values = names.reduce<readonly unknown[]>(listMembers, [spec])
    if (values.some((value) => (word === undefined ? isUsed(value) : value === word))) return part
  }
  if (kind === 'ServiceSpec' && version < PLUGINS.since && listVolumePlugins(spec.task).length > 0)
    return PLUGINS
  const ports = kind === 'ServiceSpec' ? (spec.endpoint?.ports ?? []) : []
  if (version < PORT_ZERO.since && ports.some(({ targetPort }) => targetPort === 0))
    return PORT_ZERO
  const labels = kind === 'ServiceSpec' ? spec.annotations?.labels : undefined
  if (version < CLEANER.since && labels?.has(CLEANER_LABEL)) return CLEANER
  const hosts = kind === 'ServiceSpec' ? (spec.task?.container?.hosts ?? []) : []
  if (version < GATEWAY.since && hosts.some(isGatewayLine)) return GATEWAY
  if (
    kind === 'ClusterSpec' &&
    version < SLOW_HEARTBEAT.since &&
    spec.heartbeatPeriodMs > HEARTBEAT_MAX_MS
  )
    return SLOW_HEARTBEAT
  for (const { settings } of kind === 'ServiceSpec' ? spec.volumes : []) {
    const setting = findNewSetting(settings)
    if (setting !== undefined && setting.since > version) return setting
  }
  if (version >= LOG_DRIVERS_SINCE || kind === 'NodeSpec') return undefined
  const logDriver: LogDriver | undefined =
    kind === 'ServiceSpec' ? spec.task?.logDriver : spec.logDriver
  const name = logDriver && findNewerFeature(logDriver)
  return name === undefined ? undefined : { name, since: LOG_DRIVERS_SINCE }
}

/** Returns a setting that the first managers with volumes lack. For some, `false` and 0 count too. */
export function findNewSetting({
  singleWriter,
  backup,
  mirrors,
  checkpoints,
}: Partial<VolumeSettings> = {}): SpecFeature | undefined {
  if (checkpoints !== undefined) return since(6, 'the setting for checkpoints')
  if (backup?.keep?.hourly) return since(SAFE_DEPLOYMENTS_SINCE, 'keeping hourly backups')
  const name =
    (mirrors && 'a mirror') ||
    (singleWriter !== undefined && 'single-writer') ||
    (backup?.timezone && 'the time zone of a backup') ||
    (backup?.timeoutMs && 'the timeout of a backup') ||
    (backup?.exclude.length && 'excluding files from a backup') ||
    (backup?.checkEveryMs !== undefined && 'checking backups')
  return name ? since(DATA_SAFETY_SINCE, name) : undefined
}

function listMembers(values: readonly unknown[], name: string): readonly unknown[] {
  return values.flatMap((value) =>
    isObject(value) && Object.hasOwn(value, name) ? (value[name] ?? []) : [],
  )
}

/**
 * Returns whether the field is set to something other than its default. Defaults need no check,
 * because older and newer managers behave the same when a field has its default value.
 */
function isUsed(value: unknown): boolean {
  if (value instanceof Map || value instanceof Uint8Array) return [...value.keys()].length > 0
  return value !== undefined && value !== false && value !== '' && value !== 0
}
