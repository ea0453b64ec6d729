/**
 * Converts service specs to and from Docker's JSON, covering every Engine API field up to version
 * 1.55. Requests that set an unsupported field are rejected. docs/docker-service-fields.md lists those fields.
 * Omitted settings get Docker Swarm's defaults. `manager/requests/validate.ts` validates the
 * values.
 */

import { findBytes } from '../../lib/amount.ts'
import { DEFAULT_MONITOR_MS, RESTART_DELAY_MS, STOP_GRACE_MS } from '../../lib/docker/defaults.ts'
import { PROPAGATIONS } from '../../lib/docker/propagation.ts'
import { refusal } from '../../lib/errors.ts'
import { isObject } from '../../lib/json/json.ts'
import { PORT_PROTOCOLS } from '../../lib/port.ts'
import {
  type Annotations,
  type ContainerSpec,
  type Device,
  type Disconnect,
  type DisruptionBudget,
  type DnsConfig,
  type EndpointSpec,
  emptyAnnotations,
  emptyContainerSpec,
  emptyDevice,
  emptyDisconnect,
  emptyDisruptionBudget,
  emptyDnsConfig,
  emptyEndpointSpec,
  emptyGlobalJob,
  emptyGlobalService,
  emptyMount,
  emptyNetworkAttachment,
  emptyPlacement,
  emptyReplicatedJob,
  emptyReplicatedService,
  emptyResourceRequirements,
  emptyRestartPolicy,
  emptySelinuxContext,
  emptyServiceDependency,
  emptyServiceSpec,
  emptyTaskSpec,
  emptyUlimit,
  emptyUpdateConfig,
  type GlobalJob,
  type GlobalService,
  type Mount,
  type NetworkAttachment,
  type ReplicatedJob,
  type ReplicatedService,
  type ResourceRequirements,
  type RestartPolicy,
  type SelinuxContext,
  type ServiceDependency,
  type ServiceSpec,
  type TaskSpec,
  type Ulimit,
  type UpdateConfig,
  type UpdateOrder,
} from '../../proto/gen/specs.ts'
import {
  emptyPortConfig,
  emptyResources,
  type PortConfig,
  type Resources,
} from '../../proto/gen/types.ts'
import { DEFAULT_UPDATE } from '../../rules/default-update.ts'
import { readExactDurations, withExactDurations } from './exact-durations.ts'
import { configReference, secretReference } from './file-reference.ts'
import { healthcheck } from './healthcheck.ts'
import { logDriver } from './log-driver.ts'
import { genericResources, placement } from './placement.ts'
import { jobSchedule } from './schedule.ts'
import { seccomp } from './seccomp.ts'
import {
  choice,
  count,
  count32,
  count64,
  counter,
  decimal,
  durationMs,
  either,
  type Field,
  type Fields,
  fieldsOf,
  findMember,
  fixed,
  flag,
  group,
  inAnyCase,
  integer,
  labels,
  list,
  maybe,
  OWN,
  object,
  type Shape,
  since,
  text,
  unlessBlank,
  unsupported,
} from './shape.ts'
import { driverFields } from './volumes/volume-driver.ts'
import { volumeDeclaration } from './volumes/volume-settings.ts'

type Annotated = { readonly annotations: Annotations | undefined }

/** Returns the fields `Name` and `Labels`, which every kind of spec contains. */
export function annotationFields<T extends Annotated>(): {
  readonly Name: Field<T>
  readonly Labels: Field<T>
} {
  return { Name: annotationField('name', text), Labels: labelsField() }
}

function labelsField<T extends Annotated>(): Field<T> {
  const field = annotationField<T, 'labels'>('labels', labels)
  return { ...field, write: ({ annotations }) => labels.write(annotations?.labels ?? new Map()) }
}

function annotationField<T extends Annotated, K extends 'name' | 'labels'>(
  key: K,
  shape: Shape<Annotations[K]>,
): Field<T> {
  return {
    read: (value, json, path) => ({
      ...value,
      annotations: {
        ...(value.annotations ?? emptyAnnotations),
        [key]: shape.read(json, path),
      },
    }),
    write: ({ annotations = emptyAnnotations }) =>
      shape.isEmpty(annotations[key]) ? undefined : shape.write(annotations[key]),
  }
}

/**
 * The options of a tmpfs mount, such as `[["exec"], ["uid", "1000"]]`. The last one of a kind wins.
 * Docker accepts only `exec` and `noexec`.
 */
const tmpfsOptions: Field<Mount> = {
  read: (given, json, path) =>
    list(list(text))
      .read(json, path)
      .reduce((read, words) => withTmpfsOption(read, words.join('='), path), given),
  write: ({ tmpfsExec, tmpfsUid, tmpfsGid }) => {
    const options = [
      ...(tmpfsExec ? [['exec']] : []),
      ...(tmpfsUid > 0 ? [['uid', String(tmpfsUid)]] : []),
      ...(tmpfsGid > 0 ? [['gid', String(tmpfsGid)]] : []),
    ]
    return options.length === 0 ? undefined : options
  },
}

function withTmpfsOption(given: Mount, option: string, path: string): Mount {
  if (/^(?:no)?exec$/.test(option)) return { ...given, tmpfsExec: option === 'exec' }
  if (!/^[ug]id=\d+$/.test(option)) throw refusal(`${path}: invalid option: ${option}`)
  const id = count32.read(Number(option.slice('uid='.length)), path)
  return option.startsWith('uid') ? { ...given, tmpfsUid: id } : { ...given, tmpfsGid: id }
}

const ofMount = fieldsOf<Mount>()
export const mount: Shape<Mount> = object(
  emptyMount,
  {
    Type: ofMount.always(
      'type',
      choice(['bind', 'volume', 'tmpfs'], { unsupported: ['npipe', 'cluster', 'image'] }),
    ),
    Source: ofMount.some('source', text),
    Target: ofMount.some('target', text),
    ReadOnly: ofMount.some('readOnly', flag),
    // The setting `Consistency` is accepted but has no effect, because Docker uses it only on
    // macOS.
    Consistency: unsupported('default', 'consistent', 'cached', 'delegated'),
    BindOptions: group({
      Propagation: ofMount.some('propagation', choice(PROPAGATIONS, { fallback: 'rprivate' })),
      NonRecursive: since(140, ofMount.some('bindNonRecursive', flag)),
      CreateMountpoint: since(142, ofMount.some('bindCreateSource', flag)),
      ReadOnlyNonRecursive: since(144, ofMount.some('readOnlyNonRecursive', flag)),
      ReadOnlyForceRecursive: since(144, ofMount.some('readOnlyForceRecursive', flag)),
    }),
    VolumeOptions: group({
      NoCopy: ofMount.some('volumeNoCopy', flag),
      Labels: ofMount.some('volumeLabels', labels),
      DriverConfig: group(driverFields<'volumeOptions', Mount>('volumeOptions')),
      Subpath: since(145, ofMount.some('volumeSubpath', text)),
    }),
    TmpfsOptions: group({
      SizeBytes: ofMount.some('tmpfsSizeBytes', count),
      Mode: ofMount.some('tmpfsMode', count32),
      Options: since(146, tmpfsOptions),
    }),
    ImageOptions: unsupported(),
    ClusterOptions: unsupported(),
  },
  { required: ['Type', 'Target'] },
)

const ofDns = fieldsOf<DnsConfig>()
const dnsConfig: Shape<DnsConfig> = object(emptyDnsConfig, {
  Nameservers: ofDns.some('nameservers', list(text)),
  Search: ofDns.some('search', list(text)),
  Options: ofDns.some('options', list(text)),
})

const ofUlimit = fieldsOf<Ulimit>()
export const ulimit: Shape<Ulimit> = object(emptyUlimit, {
  Name: ofUlimit.always('name', text),
  Soft: ofUlimit.always('soft', integer),
  Hard: ofUlimit.always('hard', integer),
})

const ofDevice = fieldsOf<Device>()
export const device: Shape<Device> = object(
  emptyDevice,
  {
    PathOnHost: ofDevice.always('pathOnHost', text),
    PathInContainer: ofDevice.some('pathInContainer', text),
    CgroupPermissions: ofDevice.some('cgroupPermissions', text),
  },
  { required: ['PathOnHost'] },
)

/** A size in bytes. In JSON it is a string with an optional unit, such as `10G`. */
export const size: Shape<number> = {
  read: (json, path) => {
    const bytes = findBytes(text.read(json, path))
    if (bytes !== undefined && Number.isSafeInteger(bytes)) return bytes
    throw refusal(`${path}: "${json}" is not a size, such as 10G`)
  },
  write: String,
  isEmpty: (bytes) => bytes === 0,
}

const ofSelinux = fieldsOf<SelinuxContext>()
const selinux: Shape<SelinuxContext> = object(emptySelinuxContext, {
  Disable: ofSelinux.always('disable', flag),
  User: ofSelinux.some('user', text),
  Role: ofSelinux.some('role', text),
  Type: ofSelinux.some('type', text),
  Level: ofSelinux.some('level', text),
})

const ofContainer = fieldsOf<ContainerSpec>()
const container: Shape<ContainerSpec> = object(emptyContainerSpec, {
  Image: ofContainer.some('image', text),
  Labels: ofContainer.some('labels', labels),
  Command: ofContainer.some('command', list(text)),
  Args: ofContainer.some('args', list(text)),
  Hostname: ofContainer.some('hostname', text),
  Env: ofContainer.some('env', list(text)),
  Dir: ofContainer.some('dir', text),
  User: ofContainer.some('user', text),
  Groups: ofContainer.some('groups', list(text)),
  Privileges: group({
    CredentialSpec: unsupported(),
    SELinuxContext: unlessBlank(ofContainer.some('selinux', maybe(selinux))),
    Seccomp: since(144, seccomp),
    AppArmor: since(
      144,
      group({
        Mode: ofContainer.some('apparmorDisabled', either('default', 'disabled', [])),
      }),
    ),
    NoNewPrivileges: since(144, ofContainer.some('noNewPrivileges', flag)),
  }),
  Init: ofContainer.some('init', maybe(flag)),
  StopSignal: ofContainer.some('stopSignal', text),
  TTY: ofContainer.some('tty', flag),
  OpenStdin: ofContainer.some('openStdin', flag),
  ReadOnly: ofContainer.some('readOnly', flag),
  Mounts: ofContainer.some('mounts', list(mount, ['Type', 'Target'])),
  StopGracePeriod: ofContainer.some('stopGraceMs', maybe(durationMs)),
  Healthcheck: unlessBlank(ofContainer.some('healthcheck', maybe(healthcheck))),
  Hosts: ofContainer.some('hosts', list(text)),
  DNSConfig: ofContainer.some('dns', maybe(dnsConfig)),
  Secrets: ofContainer.some('secrets', list(secretReference)),
  Configs: ofContainer.some('configs', list(configReference)),
  Isolation: fixed('default'),
  Sysctls: since(140, ofContainer.some('sysctls', labels)),
  CapabilityAdd: since(141, ofContainer.some('capabilityAdd', list(text))),
  CapabilityDrop: since(141, ofContainer.some('capabilityDrop', list(text))),
  Ulimits: since(141, ofContainer.some('ulimits', list(ulimit))),
  OomScoreAdj: since(146, ofContainer.some('oomScoreAdj', integer)),
  // Docker offers the following options only for standalone containers. tsswarm also offers them
  // for services, under the same names.
  Privileged: since(OWN, ofContainer.some('privileged', flag)),
  Devices: since(OWN, ofContainer.some('devices', list(device))),
  ShmSize: since(OWN, ofContainer.some('shmSizeBytes', count)),
  PidMode: since(OWN, ofContainer.some('pidHost', either('private', 'host', []))),
  IpcMode: since(
    OWN,
    ofContainer.some('ipcHost', either('private', 'host', ['none', 'shareable'])),
  ),
  Reach: since(OWN, ofContainer.some('reach', list(text))),
  StorageOpt: since(
    OWN,
    group({ size: ofContainer.some('rootSizeBytes', size) }, { isOptions: true }),
  ),
})

function amountFields<T extends Resources>(): Fields<T> {
  const { some } = fieldsOf<T & Resources>()
  return { NanoCPUs: some('nanoCpus', integer), MemoryBytes: some('memoryBytes', integer) }
}

const reservations: Shape<Resources> = object(emptyResources, {
  ...amountFields<Resources>(),
  GenericResources: fieldsOf<Resources>().some('generic', genericResources),
})

type Limits = Resources & { readonly pids: number }
const limits: Shape<Limits> = object(
  { ...emptyResources, pids: 0 },
  { ...amountFields<Limits>(), Pids: since(141, fieldsOf<Limits>().some('pids', integer)) },
)

/**
 * The limit on the number of processes. Docker's JSON nests it under `Limits`, but tsswarm stores
 * it separately.
 */
const limitsField: Field<ResourceRequirements> = {
  read: (value, json, path) => {
    const { pids, ...amount } = limits.read(json, path)
    return { ...value, limits: amount, pidsLimit: pids }
  },
  write: ({ limits: amount, pidsLimit }) =>
    amount === undefined && pidsLimit === 0
      ? undefined
      : limits.write({ ...(amount ?? emptyResources), pids: pidsLimit }),
  keep: limits.keep,
  fields: limits.fields,
}

/**
 * The swappiness of a container, which says how readily Linux moves its memory to disk. Docker's
 * clients send -1 for the default.
 */
export const swappiness: Shape<number | undefined> = {
  ...maybe(count),
  read: (json, path) => (json === -1 ? undefined : count.read(json, path)),
}

const ofRequirements = fieldsOf<ResourceRequirements>()
const requirements: Shape<ResourceRequirements> = object(emptyResourceRequirements, {
  Limits: limitsField,
  Reservations: ofRequirements.some('reservations', maybe(reservations)),
  SwapBytes: since(152, ofRequirements.some('swapBytes', maybe(integer))),
  MemorySwappiness: since(152, ofRequirements.some('memorySwappiness', swappiness)),
  CpusetCpus: since(OWN, ofRequirements.some('cpusetCpus', text)),
})

const ofRestart = fieldsOf<RestartPolicy>()
const restart: Shape<RestartPolicy> = object(emptyRestartPolicy, {
  Condition: ofRestart.always(
    'condition',
    choice(['any', 'on-failure', 'none'], { fallback: 'any' }),
  ),
  Delay: ofRestart.some('delayMs', maybe(durationMs)),
  MaxAttempts: ofRestart.always('maxAttempts', count64),
  Window: ofRestart.some('windowMs', durationMs),
  MaxDelay: since(OWN, ofRestart.some('maxDelayMs', durationMs)),
  RestartsServers: since(OWN, ofRestart.some('restartsServers', flag)),
})

/** Docker's client sends no policy for a file without one. The service keeps what tsswarm made of that file. */
function keepRestart(json: unknown, before: unknown, version: number): unknown {
  const { Condition, RestartsServers } = isObject(before) ? before : {}
  const isOfCompose = json === undefined && version < OWN && RestartsServers === true
  return restart.keep?.(isOfCompose ? { Condition } : json, before, version)
}

const ofDisconnect = fieldsOf<Disconnect>()
const disconnect: Shape<Disconnect> = object(emptyDisconnect, {
  LostAfter: ofDisconnect.some('lostAfterMs', durationMs),
  StopAfter: ofDisconnect.some('stopAfterMs', durationMs),
  Keep: ofDisconnect.some('keep', choice(['replacement', 'original'], { fallback: 'replacement' })),
})

const ofNetwork = fieldsOf<NetworkAttachment>()
const network: Shape<NetworkAttachment> = object(emptyNetworkAttachment, {
  Target: ofNetwork.always('target', text),
  Aliases: ofNetwork.some('aliases', list(text)),
  // `Addresses` is a tsswarm extension that Docker clients do not send.
  Addresses: since(OWN, ofNetwork.some('addresses', list(text))),
  DriverOpts: ofNetwork.some('driverOptions', labels),
})

const ofTask = fieldsOf<TaskSpec>()
/** The task spec, which is embedded in both services and tasks. */
export const taskSpec: Shape<TaskSpec> = object(emptyTaskSpec, {
  ContainerSpec: ofTask.some('container', maybe(container)),
  PluginSpec: unsupported(),
  NetworkAttachmentSpec: unsupported(),
  Resources: ofTask.some('resources', maybe(requirements)),
  RestartPolicy: { ...ofTask.some('restart', maybe(restart)), keep: keepRestart },
  Disconnect: since(OWN, ofTask.some('disconnect', maybe(disconnect))),
  Placement: ofTask.some('placement', maybe(placement)),
  Networks: ofTask.some('networks', list(network, ['Target'])),
  LogDriver: ofTask.some('logDriver', maybe(logDriver)),
  ForceUpdate: ofTask.always('forceUpdate', counter),
  Runtime: fixed('container'),
})

const namedOrder = choice(['stop-first', 'start-first'], { fallback: 'stop-first' })
/** An order that is unset is left out, so it stays unset if a client sends the settings back. */
const order: Shape<UpdateOrder> = {
  read: namedOrder.read,
  isEmpty: (value) => value === 'unset',
  write: (value) => (value === 'unset' ? undefined : namedOrder.write(value)),
}

const ofUpdate = fieldsOf<UpdateConfig>()
const update: Shape<UpdateConfig> = object(
  { ...emptyUpdateConfig, monitorMs: DEFAULT_MONITOR_MS },
  {
    Parallelism: ofUpdate.always('parallelism', count64),
    Delay: ofUpdate.some('delayMs', durationMs),
    FailureAction: ofUpdate.always(
      'failureAction',
      choice(['pause', 'continue', 'rollback'], { fallback: 'pause' }),
    ),
    Monitor: unlessBlank(ofUpdate.some('monitorMs', durationMs)),
    MaxFailureRatio: ofUpdate.always('maxFailureRatio', decimal),
    Order: ofUpdate.always('order', order),
  },
)

/** An omitted failure action stays omitted, because a stated `pause` keeps a failed update. */
const updateWithAction: Shape<UpdateConfig> = {
  ...update,
  read: (json, ...rest) => ({
    ...update.read(json, ...rest),
    omitsAction: !findMember(json, 'FailureAction'),
  }),
  write: (value, ...rest) => {
    const json = update.write(value, ...rest)
    return value.omitsAction && isObject(json) ? { ...json, FailureAction: undefined } : json
  },
}

const ofPort = fieldsOf<PortConfig>()
export const portConfig: Shape<PortConfig> = object(emptyPortConfig, {
  Name: ofPort.some('name', text),
  Protocol: ofPort.always('protocol', inAnyCase(choice(PORT_PROTOCOLS, { fallback: 'tcp' }))),
  TargetPort: ofPort.some('targetPort', count32),
  PublishedPort: ofPort.some('publishedPort', count32),
  PublishMode: ofPort.always(
    'publishMode',
    inAnyCase(choice(['ingress', 'host'], { fallback: 'ingress' })),
  ),
  PreserveSource: since(OWN, ofPort.some('preserveSource', flag)),
  Address: since(OWN, ofPort.some('address', text)),
  Interface: since(OWN, ofPort.some('interface', text)),
  Private: since(OWN, ofPort.some('isPrivate', flag)),
})

const ofEndpoint = fieldsOf<EndpointSpec>()
export const endpointSpec: Shape<EndpointSpec> = object(emptyEndpointSpec, {
  Mode: ofEndpoint.always('mode', choice(['vip', 'dnsrr'], { fallback: 'vip' })),
  Ports: ofEndpoint.some('ports', list(portConfig, ['TargetPort', 'PublishedPort'])),
})

type Modes = {
  readonly replicated: ReplicatedService | undefined
  readonly global: GlobalService | undefined
  readonly replicatedJob: ReplicatedJob | undefined
  readonly globalJob: GlobalJob | undefined
}
const NO_MODE: Modes = {
  replicated: undefined,
  global: undefined,
  replicatedJob: undefined,
  globalJob: undefined,
}

const ofJob = fieldsOf<ReplicatedJob>()
/**
 * The settings of a replicated job. The total number of completions defaults to the maximum number
 * of concurrent tasks.
 */
const replicatedJob: Shape<ReplicatedJob> = object<ReplicatedJob>(
  { ...emptyReplicatedJob, maxConcurrent: 1, totalCompletions: -1 },
  {
    MaxConcurrent: ofJob.always('maxConcurrent', count),
    TotalCompletions: ofJob.always('totalCompletions', count64),
  },
)
const withCompletions: Shape<ReplicatedJob> = {
  ...replicatedJob,
  read: (json, path) => {
    const job = replicatedJob.read(json, path)
    return job.totalCompletions < 0 ? { ...job, totalCompletions: job.maxConcurrent } : job
  },
}

const ofModes = fieldsOf<Modes>()
const modes: Shape<Modes> = object<Modes>(NO_MODE, {
  Replicated: ofModes.some(
    'replicated',
    maybe(
      object<ReplicatedService>(
        { ...emptyReplicatedService, replicas: 1 },
        { Replicas: fieldsOf<ReplicatedService>().always('replicas', count) },
      ),
    ),
  ),
  Global: ofModes.some('global', maybe(object<GlobalService>(emptyGlobalService, {}))),
  ReplicatedJob: ofModes.some('replicatedJob', maybe(withCompletions)),
  GlobalJob: ofModes.some('globalJob', maybe(object<GlobalJob>(emptyGlobalJob, {}))),
})

const DEFAULT_MODE: ServiceSpec['mode'] = {
  kind: 'replicated',
  replicated: { ...emptyReplicatedService, replicas: 1 },
}

const modeField: Field<ServiceSpec> = {
  read: (spec, json, path) => {
    const { replicated, global, replicatedJob: job, globalJob } = modes.read(json, path)
    const given: NonNullable<ServiceSpec['mode']>[] = []
    if (replicated !== undefined) given.push({ kind: 'replicated', replicated })
    if (global !== undefined) given.push({ kind: 'global', global })
    if (job !== undefined) given.push({ kind: 'replicatedJob', replicatedJob: job })
    if (globalJob !== undefined) given.push({ kind: 'globalJob', globalJob })
    if (given.length > 1) throw refusal('Mode: must specify only one service mode')
    return given[0] === undefined ? spec : { ...spec, mode: given[0] }
  },
  write: ({ mode }) =>
    modes.write({
      ...NO_MODE,
      ...(mode?.kind === 'replicated' && { replicated: mode.replicated }),
      ...(mode?.kind === 'global' && { global: mode.global }),
      ...(mode?.kind === 'replicatedJob' && { replicatedJob: mode.replicatedJob }),
      ...(mode?.kind === 'globalJob' && { globalJob: mode.globalJob }),
    }),
  fields: modes.fields,
}

/**
 * The disruption budget, which limits how many tasks may be interrupted at once. It is a tsswarm
 * extension that Docker clients do not send.
 */
const budget: Shape<DisruptionBudget> = object(emptyDisruptionBudget, {
  MaxUnavailable: fieldsOf<DisruptionBudget>().always('maxUnavailable', count),
})

/**
 * Older clients send a service's networks at the top level of the spec instead of in
 * `TaskTemplate`. The top-level list is used only if `TaskTemplate` has no networks. In that case,
 * replies show the networks in both places.
 */
const outerNetworks: Field<ServiceSpec> = {
  read: (spec, json, path) => {
    const networks = list(network, ['Target']).read(json, path)
    const task = spec.task ?? emptyTaskSpec
    if (networks.length === 0 || task.networks.length > 0) return spec
    return { ...spec, task: { ...task, networks }, networksBesideTask: true }
  },
  write: ({ task, networksBesideTask }) =>
    networksBesideTask ? list(network, ['Target']).write(task?.networks ?? []) : undefined,
  keep: list(network, ['Target']).keep,
  fields: network.fields,
}

const taskTemplate: Field<ServiceSpec> = {
  read: (spec, json, path) => {
    const task = taskSpec.read(json, path)
    return spec.networksBesideTask && task.networks.length === 0
      ? { ...spec, task: { ...task, networks: spec.task?.networks ?? [] } }
      : { ...spec, task, networksBesideTask: false }
  },
  write: ({ task, networksBesideTask }) =>
    task && taskSpec.write(networksBesideTask ? { ...task, networks: [] } : task),
  keep: taskSpec.keep,
  fields: taskSpec.fields,
}

const ofDependency = fieldsOf<ServiceDependency>()
/** Another service that this service waits for. Dependencies are a tsswarm extension. */
const dependency: Shape<ServiceDependency> = object(
  emptyServiceDependency,
  {
    Service: ofDependency.always('service', text),
    Condition: ofDependency.always(
      'condition',
      choice(['started', 'healthy', 'completed'], { fallback: 'started' }),
    ),
    Restart: ofDependency.some('restart', flag),
    Optional: ofDependency.some('optional', flag),
  },
  { required: ['Service'] },
)

const ofService = fieldsOf<ServiceSpec>()
const inMilliseconds: Shape<ServiceSpec> = object<ServiceSpec>(
  { ...emptyServiceSpec, annotations: emptyAnnotations, mode: DEFAULT_MODE },
  {
    ...annotationFields<ServiceSpec>(),
    TaskTemplate: taskTemplate,
    Mode: modeField,
    UpdateConfig: ofService.some('update', maybe(updateWithAction)),
    RollbackConfig: ofService.some('rollback', maybe(update)),
    Networks: outerNetworks,
    EndpointSpec: ofService.some('endpoint', maybe(endpointSpec)),
    DisruptionBudget: since(OWN, ofService.some('disruptionBudget', maybe(budget))),
    Dependencies: since(OWN, ofService.some('dependencies', list(dependency))),
    Volumes: since(OWN, ofService.some('volumes', list(volumeDeclaration))),
    Schedule: since(OWN, ofService.some('schedule', maybe(jobSchedule))),
  },
)

export const serviceSpec: Shape<ServiceSpec> = {
  ...inMilliseconds,
  read: (json, path) => ({
    ...inMilliseconds.read(json, path),
    exactDurations: readExactDurations(json),
  }),
  write: (spec) => withExactDurations(inMilliseconds.write(spec), spec.exactDurations),
}

/**
 * Returns the spec in JSON with all default values. Clients request this with the query parameter
 * `insertDefaults`.
 */
export function writeWithDefaults(
  spec: ServiceSpec,
  defaultOrder: UpdateOrder = 'stop-first',
): unknown {
  const fill = (config: UpdateConfig | undefined, order = defaultOrder): UpdateConfig =>
    config === undefined || config.order === 'unset'
      ? { ...(config ?? DEFAULT_UPDATE), order }
      : config
  const task = spec.task ?? emptyTaskSpec
  const condition = spec.schedule === undefined ? 'any' : 'none'
  const restartPolicy: RestartPolicy = task.restart ?? { ...emptyRestartPolicy, condition }
  const filled: ServiceSpec = {
    ...spec,
    task: {
      ...task,
      container: task.container && {
        ...task.container,
        stopGraceMs: task.container.stopGraceMs ?? STOP_GRACE_MS,
        dns: task.container.dns ?? emptyDnsConfig,
      },
      resources: task.resources ?? {
        ...emptyResourceRequirements,
        limits: emptyResources,
        reservations: emptyResources,
      },
      restart: { ...restartPolicy, delayMs: restartPolicy.delayMs ?? RESTART_DELAY_MS },
      placement: task.placement ?? emptyPlacement,
    },
    update:
      (spec.update?.omitsAction ?? true)
        ? { ...fill(spec.update), failureAction: 'rollback', omitsAction: false }
        : fill(spec.update),
    rollback: fill(
      spec.rollback,
      spec.update?.order === 'stop-first' ? 'stop-first' : defaultOrder,
    ),
    endpoint: spec.endpoint ?? emptyEndpointSpec,
  }
  return serviceSpec.write(filled)
}
