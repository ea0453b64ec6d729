/**
 * Reads the request that creates a standalone container (`POST /containers/create`), with every
 * field that the Engine API defines up to version 1.55. Fields that tsswarm does not support are
 * refused with an error that names them. `standalone-spec.ts` then adds the settings of the image.
 */

import { posix } from 'node:path'
import type { WantedEndpoint } from '../../../engine/standalone/model/requests.ts'
import { messageOf, refusal } from '../../../lib/errors.ts'
import { isObject } from '../../../lib/json/json.ts'
import {
  type ContainerSpec,
  type Device,
  type DnsConfig,
  emptyContainerSpec,
  emptyDnsConfig,
  emptyResourceRequirements,
  type LogDriver,
  type ResourceRequirements,
} from '../../../proto/gen/specs.ts'
import {
  type BlockLimit,
  type BlockLimits,
  emptyBlockLimit,
  emptyBlockLimits,
  emptyStandaloneOptions,
  emptyStandaloneResources,
  type InterfaceSettings,
  type PathList,
  type StandaloneOptions,
  type StandaloneResources,
} from '../../../proto/gen/standalone.ts'
import { emptyResources, type Resources } from '../../../proto/gen/types.ts'
import { deviceRequests } from '../device-requests.ts'
import { healthcheck } from '../healthcheck.ts'
import { device, size, swappiness, ulimit } from '../service-spec.ts'
import {
  choice,
  count,
  count32,
  either,
  type Field,
  type Fields,
  fieldsOf,
  findMember,
  flag,
  group,
  ignored,
  integer,
  labels,
  list,
  maybe,
  object,
  refine,
  type Shape,
  text,
  unlessBlank,
  unsupported,
} from '../shape.ts'
import { type RequestedMount, requestedMount } from './standalone-image-mounts.ts'
import { linkLocalAddresses, macAddress } from './standalone-interface.ts'
import { type Binding, bindings } from './standalone-ports.ts'
import { withSecurityOption } from './standalone-security.ts'

/**
 * The client's settings for a new container, before merging in settings from the image or other
 * containers.
 */
export type ContainerRequest = {
  readonly container: ContainerSpec
  readonly requirements: ResourceRequirements
  readonly limits: Resources
  readonly reservations: Resources
  readonly options: StandaloneOptions
  readonly own: StandaloneResources
  readonly logDriver: LogDriver | undefined
  readonly dns: DnsConfig
  /**
   * The entrypoint of the container. If undefined, the entrypoint of the image is used. An empty
   * list means that the container has no entrypoint.
   */
  readonly entrypoint: readonly string[] | undefined
  readonly command: readonly string[] | undefined
  /**
   * The combined memory and swap limit, in bytes. -1 means unlimited, and 0 means twice the memory
   * limit.
   */
  readonly memorySwap: number
  /** The kernel memory limit, in bytes. It has no effect and causes a warning. */
  readonly kernelMemory: number
  readonly networkMode: string
  /**
   * The container's MAC address on its main network (`networkMode`). Older clients send the address
   * in this field instead of in `endpoints`.
   */
  readonly macAddress: string
  /** Whether the container has no network, whatever `networkMode` and `endpoints` say. */
  readonly isNetworkDisabled: boolean
  /** The settings for each network of the container, by the name or ID of the network. */
  readonly endpoints: ReadonlyMap<string, EndpointRequest>
  readonly exposed: readonly string[]
  readonly isPublishingAll: boolean
  readonly bound: ReadonlyMap<string, readonly Binding[]>
  readonly binds: readonly string[]
  readonly mounts: readonly RequestedMount[]
  readonly volumes: readonly string[]
  readonly volumesFrom: readonly string[]
  readonly volumeDriver: string
  readonly tmpfs: ReadonlyMap<string, string>
  readonly extraHosts: readonly string[]
  /** Links to other containers in Docker's format `container:alias`. */
  readonly links: readonly string[]
  readonly requestedDevices: readonly Device[]
  readonly stopSeconds: number | undefined
  readonly consoleSize: readonly number[]
}

const NO_REQUEST: ContainerRequest = {
  container: emptyContainerSpec,
  requirements: emptyResourceRequirements,
  limits: emptyResources,
  reservations: emptyResources,
  options: emptyStandaloneOptions,
  own: emptyStandaloneResources,
  logDriver: undefined,
  dns: emptyDnsConfig,
  entrypoint: undefined,
  command: undefined,
  memorySwap: 0,
  kernelMemory: 0,
  networkMode: '',
  macAddress: '',
  isNetworkDisabled: false,
  endpoints: new Map(),
  exposed: [],
  isPublishingAll: false,
  bound: new Map(),
  binds: [],
  mounts: [],
  volumes: [],
  volumesFrom: [],
  volumeDriver: '',
  tmpfs: new Map(),
  extraHosts: [],
  links: [],
  requestedDevices: [],
  stopSeconds: undefined,
  consoleSize: [],
}

const of = fieldsOf<ContainerRequest>()
const ofContainer = fieldsOf<ContainerSpec>()
const ofOptions = fieldsOf<StandaloneOptions>()
const ofOwn = fieldsOf<StandaloneResources>()
const ofRequirements = fieldsOf<ResourceRequirements>()
const ofAmount = fieldsOf<Resources>()
const ofDns = fieldsOf<DnsConfig>()
const ofLog = fieldsOf<LogDriver>()

/**
 * Wraps a JSON field's parser, so that the parsed value is stored in `request[key]`, such as
 * `request.container`.
 */
function into<
  K extends 'container' | 'requirements' | 'limits' | 'reservations' | 'options' | 'own' | 'dns',
>(key: K, field: Field<ContainerRequest[K]>): Field<ContainerRequest> {
  return {
    read: (value, json, path) => ({ ...value, [key]: field.read(value[key], json, path) }),
    write: () => undefined,
  }
}

/** A set of names. In JSON it is an object whose values are empty, as in `{"80/tcp": {}}`. */
const names: Shape<readonly string[]> = {
  read: (json, path) => {
    if (isObject(json)) return Object.keys(json)
    throw refusal(`${path}: must be an object`)
  },
  write: (value) => Object.fromEntries(value.map((name) => [name, {}])),
  isEmpty: (value) => value.length === 0,
}

/** A command as an argument list. As in Docker, a plain string counts as a single argument. */
const words: Shape<readonly string[]> = {
  ...list(text),
  read: (json, path) => (typeof json === 'string' ? [json] : list(text).read(json, path)),
}

/** Returns the codec for a JSON object as a map. A key without a value is read as `absent`. */
function mapOf<T>(shape: Shape<T>, absent: T): Shape<ReadonlyMap<string, T>> {
  return {
    read: (json, path) =>
      new Map(
        names
          .read(json, path)
          .map((name) => [
            name,
            isObject(json) && json[name] ? shape.read(json[name], `${path}.${name}`) : absent,
          ]),
      ),
    write: (value) => Object.fromEntries(value),
    isEmpty: (value) => value.size === 0,
  }
}

/** A working directory in its shortest form. A relative one is refused later. */
const directory: Shape<string> = refine(text, (given) =>
  given.startsWith('/') ? posix.resolve(given) : given,
)

const configFields: Fields<ContainerRequest> = {
  Hostname: into('container', ofContainer.some('hostname', text)),
  Domainname: into('options', ofOptions.some('domainname', text)),
  User: into('container', ofContainer.some('user', text)),
  AttachStdin: unsupported(true),
  AttachStdout: unsupported(true),
  AttachStderr: unsupported(true),
  ExposedPorts: of.some('exposed', names),
  Tty: into('container', ofContainer.some('tty', flag)),
  OpenStdin: into('container', ofContainer.some('openStdin', flag)),
  StdinOnce: into('options', ofOptions.some('inputOnce', flag)),
  Env: into('container', ofContainer.some('env', list(text))),
  Cmd: of.some('command', maybe(words)),
  Healthcheck: unlessBlank(into('container', ofContainer.some('healthcheck', maybe(healthcheck)))),
  ArgsEscaped: unsupported(),
  Image: into('container', ofContainer.some('image', text)),
  Volumes: of.some('volumes', names),
  WorkingDir: into('container', ofContainer.some('dir', directory)),
  Entrypoint: of.some('entrypoint', maybe(words)),
  NetworkDisabled: of.some('isNetworkDisabled', flag),
  MacAddress: of.some('macAddress', macAddress),
  // `OnBuild` applies only to image builds, so it is accepted only if empty.
  OnBuild: unsupported(),
  Labels: into('container', ofContainer.some('labels', labels)),
  StopSignal: into('container', ofContainer.some('stopSignal', text)),
  StopTimeout: of.some('stopSeconds', maybe(integer)),
  Shell: unsupported(),
}

const restartFields: Fields<ContainerRequest> = {
  Name: into(
    'options',
    ofOptions.some(
      'restart',
      choice(['no', 'always', 'unless-stopped', 'on-failure'], { fallback: 'no' }),
    ),
  ),
  MaximumRetryCount: into('options', ofOptions.some('restartsMax', count)),
}

const WEIGHT_MIN = 10
const WEIGHT_MAX = 1_000

const weight: Shape<number> = refine(count, (value, path) => {
  if (value === 0 || (value >= WEIGHT_MIN && value <= WEIGHT_MAX)) return value
  throw refusal(`${path}: ${value} is not between ${WEIGHT_MIN} and ${WEIGHT_MAX}`)
})

const absolutePath: Shape<string> = refine(text, (value, path) => {
  if (value.startsWith('/')) return value
  throw refusal(`${path}: "${value}" is not an absolute path`)
})

/**
 * Returns the JSON codec for a list of per-device block I/O limits. `key` selects the kind of
 * limit, such as `weights`.
 */
function blockLimits(key: keyof BlockLimits): Field<ContainerRequest> {
  const ofLimit = fieldsOf<BlockLimit>()
  const amount =
    key === 'weights'
      ? { Weight: ofLimit.some('value', weight) }
      : { Rate: ofLimit.some('value', count) }
  const limit = object(
    emptyBlockLimit,
    { Path: ofLimit.some('path', absolutePath), ...amount },
    { required: ['Path'] },
  )
  return unlessBlank(
    into('own', {
      read: (value, json, path) => ({
        ...value,
        blockLimits: {
          ...emptyBlockLimits,
          ...value.blockLimits,
          [key]: list(limit).read(json, path),
        },
      }),
      write: () => undefined,
    }),
  )
}

/**
 * The JSON codec for `MaskedPaths` and `ReadonlyPaths`. A list in the request replaces the default
 * paths. An empty list therefore means no paths, while a missing list means the default ones.
 */
const pathList: Shape<PathList | undefined> = maybe({
  read: (json, path) => ({ paths: list(absolutePath).read(json, path) }),
  write: ({ paths }) => paths,
  isEmpty: () => false,
})

/** The resource limits and other settings that `docker update` can change. */
const resourceFields: Fields<ContainerRequest> = {
  CpuShares: into('own', ofOwn.some('cpuShares', count)),
  Memory: into('limits', ofAmount.some('memoryBytes', count)),
  CgroupParent: unsupported(),
  BlkioWeight: into('own', ofOwn.some('blkioWeight', count32)),
  BlkioWeightDevice: blockLimits('weights'),
  BlkioDeviceReadBps: blockLimits('readBytes'),
  BlkioDeviceWriteBps: blockLimits('writeBytes'),
  BlkioDeviceReadIOps: blockLimits('readOperations'),
  BlkioDeviceWriteIOps: blockLimits('writeOperations'),
  CpuPeriod: into('own', ofOwn.some('cpuPeriodUs', count)),
  CpuQuota: into('own', ofOwn.some('cpuQuotaUs', integer)),
  CpuRealtimePeriod: unsupported(),
  CpuRealtimeRuntime: unsupported(),
  CpusetCpus: into('requirements', ofRequirements.some('cpusetCpus', text)),
  CpusetMems: into('own', ofOwn.some('cpusetMems', text)),
  Devices: into('container', ofContainer.some('devices', list(device))),
  DeviceRequests: of.some('requestedDevices', deviceRequests),
  KernelMemory: of.some('kernelMemory', integer),
  KernelMemoryTCP: unsupported(),
  MemoryReservation: into(
    'reservations',
    ofAmount.some('memoryBytes', {
      ...count,
      read: (json, path) => (json === -1 ? 0 : count.read(json, path)),
    }),
  ),
  MemorySwap: of.some('memorySwap', integer),
  MemorySwappiness: into('requirements', ofRequirements.some('memorySwappiness', swappiness)),
  NanoCpus: into('limits', ofAmount.some('nanoCpus', count)),
  OomKillDisable: into('own', ofOwn.some('oomKillDisable', flag)),
  Init: into('container', ofContainer.some('init', maybe(flag))),
  // The maximum number of processes. Docker's clients send -1 for no limit.
  PidsLimit: into('requirements', {
    ...ofRequirements.some('pidsLimit', integer),
    read: (value, json, path) => ({
      ...value,
      pidsLimit: Math.max(0, integer.read(json, path)),
    }),
  }),
  Ulimits: into('container', ofContainer.some('ulimits', list(ulimit))),
  CpuCount: unsupported(),
  CpuPercent: unsupported(),
  IOMaximumIOps: unsupported(),
  IOMaximumBandwidth: unsupported(),
  RestartPolicy: group(restartFields),
}

const logConfig: Shape<LogDriver> = object<LogDriver>(
  { name: '', options: new Map() },
  { Type: ofLog.some('name', text), Config: ofLog.some('options', labels) },
)

/**
 * Returns the parser for `PidMode` or `IpcMode`. For a value such as `container:db`, the name `db`
 * is stored in the container option that `key` names. `standalone-spec.ts` later resolves the name
 * to an ID. The parameter `others` parses all other values, such as `host`.
 */
function namespaceMode(
  key: 'pidContainer' | 'ipcContainer',
  others: Field<ContainerRequest>,
): Field<ContainerRequest> {
  return {
    read: (value, json, path) => {
      const [, name] = /^container:(.*)$/.exec(text.read(json, path)) ?? []
      try {
        if (name === undefined) return others.read(value, json, path)
      } catch (error) {
        // The message ends with a list of the other values.
        throw refusal(`${messageOf(error)}, container:NAME`)
      }
      if (name === '')
        throw refusal(`${path}: "container:" is missing a container name, use container:NAME`)
      return { ...value, options: { ...value.options, [key]: name } }
    },
    write: () => undefined,
  }
}

const ipcMode: Field<ContainerRequest> = {
  read: (value, json, path) => {
    const modes = choice(['private', 'shareable', 'host', 'none'], { fallback: 'private' })
    const mode = modes.read(json, path)
    return {
      ...value,
      container: { ...value.container, ipcHost: mode === 'host' },
      options: { ...value.options, ipcShareable: mode === 'shareable', ipcNone: mode === 'none' },
    }
  },
  write: () => undefined,
}

const hostFields: Fields<ContainerRequest> = {
  ...resourceFields,
  Binds: of.some('binds', list(text)),
  // The field `ContainerIDFile` has no effect here, because it names a file that the client writes
  // itself.
  ContainerIDFile: ignored(),
  LogConfig: unlessBlank(of.some('logDriver', maybe(logConfig))),
  NetworkMode: of.some('networkMode', text),
  PortBindings: of.some('bound', mapOf(bindings, [])),
  AutoRemove: into('options', ofOptions.some('autoRemove', flag)),
  VolumeDriver: of.some('volumeDriver', text),
  VolumesFrom: of.some('volumesFrom', list(text)),
  Mounts: of.some('mounts', list(requestedMount)),
  ConsoleSize: of.some('consoleSize', list(count32)),
  Annotations: into('options', ofOptions.some('annotations', labels)),
  CapAdd: into('container', ofContainer.some('capabilityAdd', list(text))),
  CapDrop: into('container', ofContainer.some('capabilityDrop', list(text))),
  CgroupnsMode: into('options', ofOptions.some('cgroupnsHost', either('private', 'host', []))),
  Dns: into('dns', ofDns.some('nameservers', list(text))),
  DnsOptions: into('dns', ofDns.some('options', list(text))),
  DnsSearch: into('dns', ofDns.some('search', list(text))),
  ExtraHosts: of.some('extraHosts', list(text)),
  GroupAdd: into('container', ofContainer.some('groups', list(text))),
  IpcMode: namespaceMode('ipcContainer', ipcMode),
  Cgroup: unsupported(),
  DeviceCgroupRules: into('options', ofOptions.some('deviceRules', list(text))),
  Links: of.some('links', list(text)),
  OomScoreAdj: into('container', ofContainer.some('oomScoreAdj', integer)),
  PidMode: namespaceMode(
    'pidContainer',
    into('container', ofContainer.some('pidHost', either('', 'host', []))),
  ),
  Privileged: into('container', ofContainer.some('privileged', flag)),
  PublishAllPorts: of.some('isPublishingAll', flag),
  ReadonlyRootfs: into('container', ofContainer.some('readOnly', flag)),
  SecurityOpt: into('container', {
    read: (value, json, path) => list(text).read(json, path).reduce(withSecurityOption, value),
    write: () => undefined,
  }),
  StorageOpt: into(
    'container',
    group({ size: ofContainer.some('rootSizeBytes', size) }, { isOptions: true }),
  ),
  Tmpfs: of.some('tmpfs', labels),
  UTSMode: into('options', ofOptions.some('utsHost', either('', 'host', []))),
  UsernsMode: unsupported('host'),
  ShmSize: into('container', ofContainer.some('shmSizeBytes', count)),
  Sysctls: into('container', ofContainer.some('sysctls', labels)),
  Runtime: unsupported('runc', 'io.containerd.runc.v2'),
  Isolation: unsupported('default'),
  MaskedPaths: into('options', ofOptions.some('maskedPaths', pathList)),
  ReadonlyPaths: into('options', ofOptions.some('readonlyPaths', pathList)),
}

export type EndpointRequest = Pick<WantedEndpoint, 'aliases' | 'address' | 'address6' | 'links'> &
  InterfaceSettings

export const NO_ENDPOINT: EndpointRequest = {
  aliases: [],
  address: '',
  address6: '',
  links: [],
  macAddress: '',
  linkLocalAddresses: [],
}

const ofEndpoint = fieldsOf<EndpointRequest>()
export const endpointRequest: Shape<EndpointRequest> = object<EndpointRequest>(NO_ENDPOINT, {
  IPAMConfig: group({
    IPv4Address: ofEndpoint.some('address', text),
    IPv6Address: ofEndpoint.some('address6', text),
    LinkLocalIPs: ofEndpoint.some('linkLocalAddresses', linkLocalAddresses),
  }),
  Links: ofEndpoint.some('links', list(text)),
  MacAddress: ofEndpoint.some('macAddress', macAddress),
  Aliases: ofEndpoint.some('aliases', list(text)),
  DriverOpts: unsupported(),
  GwPriority: unsupported(),
})

export const containerRequest: Shape<ContainerRequest> = object(NO_REQUEST, {
  ...configFields,
  HostConfig: group(hostFields),
  NetworkingConfig: group({
    EndpointsConfig: of.some('endpoints', mapOf(endpointRequest, NO_ENDPOINT)),
  }),
})

/** The body of a request that changes a container (`POST /containers/{id}/update`). */
export const updateRequest: Shape<ContainerRequest> = object(NO_REQUEST, {
  ...resourceFields,
  DeviceCgroupRules: unsupported(),
})

const API_VERSION_PRIVATE_IPC = 140

/** Returns the body of a request for a new container, with the defaults of an older API version. */
export function withOldDefaults(body: unknown, version: number): unknown {
  const given = findMember(body, 'HostConfig') ?? {}
  if (version >= API_VERSION_PRIVATE_IPC || !isObject(body) || !isObject(given)) return body
  if (findMember(given, 'IpcMode')) return body
  return withMember(body, 'HostConfig', withMember(given, 'IpcMode', 'shareable'))
}

/** Replaces a member, whatever the case of its name. */
function withMember(json: object, name: string, value: unknown): object {
  const others = Object.entries(json).filter(([key]) => key.toLowerCase() !== name.toLowerCase())
  return Object.fromEntries([...others, [name, value]])
}
