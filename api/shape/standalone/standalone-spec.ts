/**
 * Merges a standalone container request with its image's settings, as Docker does. If the request
 * omits a setting, such as the command, the image supplies it. The result holds what the node needs
 * to create the container, plus the client's original settings for `docker inspect`.
 */

import { parseDeviceRule } from '../../../engine/containerd/spec/device-rule.ts'
import { DEFAULT_NETWORK } from '../../../engine/runtime/container-interface.ts'
import type { ImageDetails, NodeImage } from '../../../engine/runtime/node-image.ts'
import type { WantedEndpoint, WantedStandalone } from '../../../engine/standalone/model/requests.ts'
import { PREVIEW_LABEL } from '../../../lib/docker/labels.ts'
import { HOST_GATEWAY } from '../../../lib/docker/network-options.ts'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { isObject } from '../../../lib/json/json.ts'
import { parseExactly } from '../../../lib/json/large-numbers.ts'
import { findPortDatabase } from '../../../manager/model/specs/private-ports.ts'
import { checkTask } from '../../../manager/requests/validate.ts'
import { checkPort } from '../../../manager/requests/validate-port.ts'
import {
  emptyMount,
  emptyTaskSpec,
  type ResourceRequirements,
  type TaskSpec,
} from '../../../proto/gen/specs.ts'
import type {
  InterfaceSettings,
  StandaloneLink,
  StandaloneOptions,
} from '../../../proto/gen/standalone.ts'
import { findVolumeDevice, withDriver } from '../../../rules/volume-options.ts'
import { environmentOf } from '../container.ts'
import { healthcheck } from '../healthcheck.ts'
import { SHM_BYTES } from '../host-config.ts'
import { setOf } from '../image.ts'
import { findMember, isBlank, type JsonObject } from '../shape.ts'
import { type RequestedMount, resolveImageMount } from './standalone-image-mounts.ts'
import {
  findTmpfsOwner,
  joinMounts,
  parseBind,
  parseTmpfs,
  parseVolumesFrom,
} from './standalone-mounts.ts'
import { newPorts, WILDCARDS, withProtocol } from './standalone-ports.ts'
import { type ContainerRequest, type EndpointRequest, NO_ENDPOINT } from './standalone-request.ts'

export type StandaloneSources = {
  readonly name: string
  readonly image: NodeImage
  readonly details: ImageDetails
  readonly imageName: string
  /** The images that the container can mount. */
  readonly mountable?: readonly NodeImage[]
  /**
   * The IP address that containers use to reach this node. It replaces `host-gateway` in the list
   * of extra hosts.
   */
  readonly gateway: string
  readonly hostname: string
  /**
   * Finds another container that the request mentions, for example to use its volumes. Throws
   * SwarmError `not-found` if there is no such container.
   */
  readonly findContainer: (reference: string) => {
    readonly id: string
    readonly hostname: string
    readonly mounts: readonly RequestedMount[]
    readonly isIpcShareable?: boolean
  }
  /** Finds a network that the request mentions. One that may come later has its name as its ID. */
  readonly findNetwork: (reference: string) => NetworkReference
}

/** Docker's clients use these names for the default network of a node. */
const BRIDGE = ['', 'default', 'bridge']
const NO_LIMIT = -1

const CONFIG: JsonObject = {
  Hostname: '',
  Domainname: '',
  User: '',
  AttachStdin: false,
  AttachStdout: false,
  AttachStderr: false,
  Tty: false,
  OpenStdin: false,
  StdinOnce: false,
  Env: null,
  Cmd: null,
  Image: '',
  Volumes: null,
  WorkingDir: '',
  Entrypoint: null,
  OnBuild: null,
  Labels: {},
}
/** Container settings that Docker includes in its JSON only if they are set. */
const CONFIG_OPTIONS = [
  'ExposedPorts',
  'Healthcheck',
  'StopSignal',
  'StopTimeout',
  'Shell',
  'NetworkDisabled',
  'MacAddress',
]

const HOST_CONFIG: JsonObject = {
  Binds: null,
  ContainerIDFile: '',
  LogConfig: { Type: 'json-file', Config: {} },
  NetworkMode: 'bridge',
  PortBindings: {},
  RestartPolicy: { Name: 'no', MaximumRetryCount: 0 },
  AutoRemove: false,
  VolumeDriver: '',
  VolumesFrom: null,
  ConsoleSize: [0, 0],
  CapAdd: null,
  CapDrop: null,
  CgroupnsMode: 'private',
  Dns: [],
  DnsOptions: [],
  DnsSearch: [],
  ExtraHosts: null,
  GroupAdd: null,
  IpcMode: 'private',
  Cgroup: '',
  Links: null,
  OomScoreAdj: 0,
  PidMode: '',
  Privileged: false,
  PublishAllPorts: false,
  ReadonlyRootfs: false,
  SecurityOpt: null,
  UTSMode: '',
  UsernsMode: '',
  ShmSize: SHM_BYTES,
  Runtime: 'runc',
  Isolation: '',
  CpuShares: 0,
  Memory: 0,
  NanoCpus: 0,
  CgroupParent: '',
  BlkioWeight: 0,
  BlkioWeightDevice: [],
  BlkioDeviceReadBps: [],
  BlkioDeviceWriteBps: [],
  BlkioDeviceReadIOps: [],
  BlkioDeviceWriteIOps: [],
  CpuPeriod: 0,
  CpuQuota: 0,
  CpuRealtimePeriod: 0,
  CpuRealtimeRuntime: 0,
  CpusetCpus: '',
  CpusetMems: '',
  Devices: [],
  DeviceCgroupRules: null,
  DeviceRequests: null,
  MemoryReservation: 0,
  MemorySwap: 0,
  OomKillDisable: false,
  PidsLimit: null,
  Ulimits: [],
  CpuCount: 0,
  CpuPercent: 0,
  IOMaximumIOps: 0,
  IOMaximumBandwidth: 0,
}
const HOST_CONFIG_OPTIONS = [
  'Mounts',
  'Tmpfs',
  'Sysctls',
  'StorageOpt',
  'Init',
  'MemorySwappiness',
  'Annotations',
]

export type NetworkReference = Pick<WantedEndpoint, 'ofSwarm'> & { readonly id: string }

/** A container's endpoint on a network, with the settings that the user chose for its interface. */
export type Connection = WantedEndpoint & { readonly settings?: InterfaceSettings }

/**
 * Builds the description of the container to create. `json` is the raw request body, and `given`
 * is its parsed form. If the request is invalid, throws an error that names the offending field.
 */
export function newWantedStandalone(
  json: unknown,
  given: ContainerRequest,
  sources: StandaloneSources,
): WantedStandalone {
  const request: ContainerRequest = given.isNetworkDisabled
    ? { ...given, networkMode: 'none', endpoints: new Map() }
    : given
  const { details, image, name, imageName } = sources
  if (request.options.annotations.has(''))
    throw refusal('HostConfig.Annotations: an annotation needs a name, as in KEY=VALUE')
  const command = newCommand(request, details)
  const network = newNetwork(request, sources)
  const connections = newConnections(request, sources)
  const shared = newSharedNamespaces(request, sources)
  const isOnHost = network.network === 'host'
  const exposed = [...new Set([...request.exposed, ...details.ports].map(withProtocol))]
  const labels = new Map([...image.labels, ...request.container.labels])
  const mounts = newMounts(request, sources)
  const spec: TaskSpec = {
    ...emptyTaskSpec,
    container: {
      ...request.container,
      image: imageName,
      labels,
      command: [...command.entrypoint, ...command.words],
      hostname: request.container.hostname || findSharedHostname(request, network, sources),
      stopSignal: request.container.stopSignal || details.stopSignal,
      mounts: mounts.filter((mount) => mount.type !== 'image'),
      devices: [...request.container.devices, ...request.requestedDevices],
      dns: isBlank(request.dns) ? undefined : request.dns,
      hosts: request.extraHosts.map((line) => newHostLine(line, sources.gateway)),
      stopGraceMs: toGraceMs(request.stopSeconds),
    },
    resources: newRequirements(request),
    logDriver: request.logDriver,
    networks: isOnHost ? [{ ...NO_ATTACHMENT, target: 'host' }] : [],
  }
  const wantedPorts = newPorts(
    request.bound,
    exposed,
    request.isPublishingAll,
    (port) => !isOnHost && findPortDatabase(spec.container, port) !== undefined,
  )
  const ports = wantedPorts.map(({ port }) => port)
  withoutPath(() => {
    checkTask(spec)
    for (const port of ports)
      checkPort(WILDCARDS.includes(port.address) ? { ...port, address: '' } : port)
  })
  const config = {
    ...pick(json, CONFIG, CONFIG_OPTIONS),
    Env: environmentOf(request.container, details),
    Labels: Object.fromEntries(labels),
    Cmd: command.words.length === 0 ? null : command.words,
    Entrypoint: command.entrypoint.length === 0 ? null : command.entrypoint,
    User: request.container.user || details.user,
    WorkingDir: request.container.dir || details.directory,
    Hostname: spec.container?.hostname ?? '',
    ...setOf('ExposedPorts', [
      ...new Set([...request.exposed, ...details.ports.map(withProtocol), ...request.bound.keys()]),
    ]),
    ...setOf('Volumes', [...new Set([...request.volumes, ...details.volumes])]),
    ...(request.container.healthcheck === undefined && details.healthcheck !== undefined
      ? { Healthcheck: healthcheck.write(details.healthcheck) }
      : {}),
    ...(request.container.stopSignal === '' && details.stopSignal !== ''
      ? { StopSignal: details.stopSignal }
      : {}),
  }
  const hostConfig = {
    ...pick(findMember(json, 'HostConfig'), HOST_CONFIG, HOST_CONFIG_OPTIONS),
    NetworkMode: BRIDGE.includes(request.networkMode) ? 'bridge' : request.networkMode,
    ...(shared.pidContainer === '' ? {} : { PidMode: `container:${shared.pidContainer}` }),
    ...(shared.ipcContainer === '' ? {} : { IpcMode: `container:${shared.ipcContainer}` }),
    MaskedPaths: request.options.maskedPaths?.paths,
    ReadonlyPaths: request.options.readonlyPaths?.paths,
    LogConfig: {
      Type: request.logDriver?.name || 'json-file',
      Config: Object.fromEntries(request.logDriver?.options ?? []),
    },
  }
  return {
    name,
    imageId: image.id,
    spec,
    ports,
    options: {
      ...newOptions(request),
      ...network,
      ...shared,
      links: newLinks(request, sources),
      interfaces: new Map(
        connections.flatMap(({ networkId, settings }) =>
          settings === undefined ? [] : [[networkId, settings]],
        ),
      ),
      imageMounts: mounts
        .filter((mount) => mount.type === 'image')
        .map((mount) => resolveImageMount(mount, sources.mountable ?? [])),
      lastHostPorts: wantedPorts.map(({ last }) => last),
      tmpfsOwners: [...request.tmpfs].flatMap(
        ([target, text]) => findTmpfsOwner(target, text) ?? [],
      ),
    },
    endpoints: connections
      .filter(({ networkId }) => networkId !== DEFAULT_NETWORK)
      .map(({ settings: _, ...endpoint }) => endpoint),
    config: JSON.stringify(config),
    hostConfig: JSON.stringify(hostConfig),
  }
}

/**
 * Applies a `docker update` request to the container's JSON settings. Settings that the request
 * omits are unchanged.
 */
export function mergeHostConfig(hostConfig: string, json: unknown): string {
  const before: unknown = parseExactly(hostConfig)
  const known = isObject(before) ? before : {}
  return JSON.stringify({ ...known, ...pick(json, {}, Object.keys(HOST_CONFIG)) })
}

export function newOptions(request: ContainerRequest): StandaloneOptions {
  const [height = 0, width = 0] = request.consoleSize
  const { options, own } = request
  if (options.autoRemove && options.restart !== 'no')
    throw refusal("can't create 'AutoRemove' container with restart policy")
  for (const rule of options.deviceRules) parseDeviceRule(rule)
  if (options.utsHost && (request.container.hostname !== '' || options.domainname !== ''))
    throw refusal('conflicting options: hostname and the UTS mode')
  if (options.restartsMax > 0 && options.restart !== 'on-failure')
    throw refusal(
      `invalid restart policy: maximum retry count can only be used with 'on-failure', not '${options.restart}'`,
    )
  return {
    ...options,
    resources: isBlank(own) ? undefined : own,
    terminal: width > 0 && height > 0 ? { width, height } : undefined,
  }
}

/**
 * The lowest memory limit that a container can have, as in Docker. With less memory, it could not
 * start.
 */
const MEMORY_MIN_BYTES: number = 6 * 1024 ** 2

export function newRequirements(request: ContainerRequest): ResourceRequirements {
  const { requirements, limits, reservations, memorySwap, own } = request
  const { memoryBytes } = limits
  if (memoryBytes > 0 && memoryBytes < MEMORY_MIN_BYTES)
    throw refusal('Minimum memory limit allowed is 6MB')
  if (memorySwap > 0 && memoryBytes === 0)
    throw refusal('You should always set the Memory limit when using Memoryswap limit, see usage')
  if (memorySwap > 0 && memorySwap < memoryBytes)
    throw refusal('Minimum memoryswap limit should be larger than memory limit, see usage')
  if (limits.nanoCpus > 0 && (own.cpuPeriodUs > 0 || own.cpuQuotaUs !== 0))
    throw refusal('Conflicting options: Nano CPUs and CPU Period or Quota cannot both be set')
  // Docker's `MemorySwap` is a limit on memory and swap together. tsswarm stores a limit on swap
  // alone, so subtract the memory part.
  const swapBytes = memorySwap === NO_LIMIT ? NO_LIMIT : memorySwap - memoryBytes
  const hasSwap = memorySwap !== 0 && memoryBytes > 0
  return {
    ...requirements,
    limits,
    reservations: isBlank(reservations) ? undefined : reservations,
    ...(hasSwap ? { swapBytes } : {}),
  }
}

const NO_ATTACHMENT = { aliases: [], addresses: [], driverOptions: new Map<string, string>() }

function newCommand(
  { entrypoint, command = [] }: ContainerRequest,
  image: ImageDetails,
): { readonly entrypoint: readonly string[]; readonly words: readonly string[] } {
  const isOwn = entrypoint !== undefined && entrypoint.length > 0
  const chosen = entrypoint ?? image.entrypoint
  const words = command.length > 0 || isOwn ? command : image.command
  // An empty string clears the entrypoint, including the image's. The Docker client sends this for
  // `--entrypoint ""`.
  const found = { entrypoint: chosen.length === 1 && chosen[0] === '' ? [] : chosen, words }
  if (found.entrypoint.length + words.length > 0) return found
  throw refusal('no command specified')
}

function newNetwork(
  { networkMode, bound, endpoints }: ContainerRequest,
  { findContainer }: StandaloneSources,
): Pick<StandaloneOptions, 'network' | 'networkContainer' | 'onBridge'> {
  const none = { networkContainer: '', onBridge: false }
  if (networkMode === 'host' || networkMode === 'none') return { ...none, network: networkMode }
  const [, other] = /^container:(.+)$/.exec(networkMode) ?? []
  if (other === undefined)
    return {
      ...none,
      network: 'bridge',
      onBridge: [networkMode, ...endpoints.keys()].some((name) => BRIDGE.includes(name)),
    }
  if (bound.size > 0)
    throw refusal('conflicting options: port publishing and the container type network mode')
  return { ...none, network: 'container', networkContainer: findContainer(other).id }
}

/** Returns the IDs of the containers given in `--pid container:NAME` and `--ipc container:NAME`. */
function newSharedNamespaces(
  { options, container }: ContainerRequest,
  { findContainer }: StandaloneSources,
): Pick<StandaloneOptions, 'pidContainer' | 'ipcContainer'> {
  const [pid, ipc] = [options.pidContainer, options.ipcContainer].map((name) =>
    name === '' ? undefined : findContainer(name),
  )
  if (pid !== undefined && container.init)
    throw refusal('conflicting options: init and the container type PID mode')
  // Treat the default /dev/shm size as unset, because some clients always send it.
  if (ipc !== undefined && ![0, SHM_BYTES].includes(container.shmSizeBytes))
    throw refusal('conflicting options: the size of /dev/shm and the container type IPC mode')
  if (options.ipcNone && ![0, SHM_BYTES].includes(container.shmSizeBytes))
    throw refusal('conflicting options: the size of /dev/shm and the IPC mode none')
  if (ipc !== undefined && !ipc.isIpcShareable)
    throw refusal(
      `can't join IPC of container ${options.ipcContainer}: non-shareable IPC (hint: use IpcMode:shareable for the donor container)`,
    )
  return { pidContainer: pid?.id ?? '', ipcContainer: ipc?.id ?? '' }
}

/** Returns the container's endpoints. The network chosen with `--network` comes first. */
function newConnections(
  { networkMode, endpoints, links, macAddress }: ContainerRequest,
  { findNetwork }: StandaloneSources,
): readonly Connection[] {
  const isShared = isSharedMode(networkMode)
  if (isShared && [{ ...NO_ENDPOINT, macAddress }, ...endpoints.values()].some(hasSettings))
    throw refusal('conflicting options: mac-address or link-local-ip and the network mode')
  const find = (name: string): NetworkReference =>
    BRIDGE.includes(name) ? { id: DEFAULT_NETWORK, ofSwarm: false } : findNetwork(name)
  const mainId = isShared ? '' : find(networkMode).id
  const wanted = new Map<string, Connection>()
  const add = (name: string, given: EndpointRequest): void => {
    const all = name === networkMode ? [...links, ...given.links] : given.links
    const network = find(name)
    const endpoint = network.id === mainId ? withMac(given, macAddress) : given
    wanted.set(network.id, newEndpoint(network, { ...endpoint, links: [...new Set(all)] }))
  }
  if (!isShared) add(networkMode, NO_ENDPOINT)
  for (const [name, endpoint] of endpoints) {
    if (BRIDGE.includes(name) || name === networkMode) {
      if (BRIDGE.includes(networkMode) && (endpoint.aliases.length > 0 || endpoint.address !== ''))
        throw refusal(
          'invalid config for network bridge: user specified addresses and aliases are supported on user-defined networks only',
        )
      if (isShared) continue
    }
    if (isShared)
      throw refusal(`conflicting options: network ${name} and network mode ${networkMode}`)
    add(name, endpoint)
  }
  return [...wanted.values()]
}

/**
 * A client can set a MAC address for the container without naming a network. This function applies
 * that address to the endpoint on the container's main network. Throws if the endpoint already has
 * a different MAC address.
 */
function withMac(endpoint: EndpointRequest, macAddress: string): EndpointRequest {
  if (macAddress === '') return endpoint
  if (['', macAddress].includes(endpoint.macAddress)) return { ...endpoint, macAddress }
  throw refusal(
    'the container-wide MAC address must match the endpoint-specific MAC address for the main network, or be left empty',
  )
}

function hasSettings({ macAddress, linkLocalAddresses }: InterfaceSettings): boolean {
  return macAddress !== '' || linkLocalAddresses.length > 0
}

/** Returns a container's endpoint on a network. */
export function newEndpoint(
  { id, ofSwarm }: NetworkReference,
  { macAddress, linkLocalAddresses, ...endpoint }: EndpointRequest,
): Connection {
  const settings = { macAddress, linkLocalAddresses }
  if (ofSwarm && macAddress !== '')
    throw new SwarmError(
      'unimplemented',
      'MacAddress is not supported on a network of the swarm, where it is derived from the IP address',
    )
  if ((ofSwarm || id === DEFAULT_NETWORK) && linkLocalAddresses.length > 0)
    throw new SwarmError(
      'unimplemented',
      'IPAMConfig.LinkLocalIPs is not supported on this network: use a bridge or macvlan network from "docker network create"',
    )
  if (ofSwarm && endpoint.address6 !== '')
    throw refusal('IPAMConfig.IPv6Address: the managers choose it on a network of the swarm')
  const links = endpoint.links.map((link) => parseLink(link).join(':'))
  return { ...endpoint, networkId: id, ofSwarm, links, ...(hasSettings(settings) && { settings }) }
}

/**
 * Returns the container's links (`--link`) on the default network. The linked containers must
 * exist. Links on user-defined networks are not included, because they are only aliases and are
 * stored with the network endpoint.
 */
function newLinks(
  { links, endpoints, networkMode }: ContainerRequest,
  { findContainer }: StandaloneSources,
): readonly StandaloneLink[] {
  const all = [
    ...(BRIDGE.includes(networkMode) || isSharedMode(networkMode) ? links : []),
    ...BRIDGE.flatMap((name) => endpoints.get(name)?.links ?? []),
  ]
  return all.map(parseLink).map(([name, alias]) => ({ containerId: findContainer(name).id, alias }))
}

function parseLink(link: string): readonly [name: string, alias: string] {
  const [name = '', alias = name, ...rest] = link.split(':')
  if (name === '' || alias === '' || rest.length > 0) throw refusal(`bad format for links: ${link}`)
  return [name.replace(/^\//, ''), alias.replace(/^.*\//, '')]
}

/**
 * Returns whether `--network` is `host`, `none` or `container:NAME`. Such a container gets no
 * network interfaces of its own.
 */
function isSharedMode(networkMode: string): boolean {
  return /^(?:host|none|container:.*)$/.test(networkMode)
}

function newMounts(
  request: ContainerRequest,
  { details, findContainer }: StandaloneSources,
): readonly RequestedMount[] {
  const volumeOptions = withDriver(new Map(), request.volumeDriver)
  findVolumeDevice(volumeOptions)
  const own = [
    ...request.binds
      .map(parseBind)
      .map((mount) => (mount.type === 'volume' ? { ...mount, volumeOptions } : mount)),
    ...request.mounts,
    ...[...request.tmpfs].map(([target, options]) => parseTmpfs(target, options)),
  ]
  const inherited = request.volumesFrom.map(parseVolumesFrom).flatMap(({ container, isReadOnly }) =>
    findContainer(container)
      .mounts.filter(({ type }) => type !== 'tmpfs')
      .map(withoutPreview)
      .map((mount) =>
        isReadOnly && mount.type !== 'image' ? { ...mount, readOnly: true } : mount,
      ),
  )
  // These are paths in the container, even if they look like the value of `--volume`.
  const volumes = [...request.volumes, ...details.volumes].map(
    (target): RequestedMount => ({ ...emptyMount, type: 'volume', target, volumeOptions }),
  )
  return joinMounts(own, [...inherited, ...volumes])
}

/** A volume that a container shares with a task must not go with that task's preview. */
function withoutPreview(mount: RequestedMount): RequestedMount {
  if (mount.type !== 'volume') return mount
  return {
    ...mount,
    volumeLabels: new Map([...mount.volumeLabels].filter(([key]) => key !== PREVIEW_LABEL)),
  }
}

/**
 * Converts `name:address` to an /etc/hosts line. The special address `host-gateway` stands for the
 * IP address in the parameter `gateway`.
 */
function newHostLine(given: string, gateway: string): string {
  const [, name = '', address = ''] = /^([^:=]+)[:=](.+)$/.exec(given) ?? []
  if (name === '') throw refusal(`invalid format for add-host: "${given}"`)
  const plain = address.replace(/^\[(.*)\]$/, '$1')
  return `${plain === HOST_GATEWAY ? gateway : plain}\t${name}`
}

/**
 * Converts a container's stop timeout from seconds to milliseconds. A negative value means that the
 * container is never killed.
 */
function toGraceMs(seconds: number | undefined): number | undefined {
  if (seconds === undefined) return undefined
  return Math.min(seconds < 0 ? Infinity : seconds * 1_000, Number.MAX_SAFE_INTEGER)
}

/**
 * Copies selected settings from the client's JSON. Settings in `defaults` are always included, and
 * get their default value if the client left them empty. Settings in `options` are included only if
 * the client set them.
 */
function pick(json: unknown, defaults: JsonObject, options: readonly string[]): JsonObject {
  const always = Object.entries(defaults).map(([name, value]) => {
    const given = findMember(json, name)
    return [name, isUnset(name, given) ? value : given] as const
  })
  const others = options.flatMap((name) => {
    const given = findMember(json, name)
    return isUnset(name, given) ? [] : [[name, given] as const]
  })
  return Object.fromEntries([...always, ...others])
}

/** Some settings mean something although they look empty, such as `Tmpfs: {"/run": ""}`. */
function isUnset(name: string, value: unknown): boolean {
  if (['Tmpfs', 'Annotations', 'Sysctls', 'PortBindings'].includes(name) && isObject(value))
    return Object.keys(value).length === 0
  return isBlank(value) && !(value === 0 && ['StopTimeout', 'MemorySwappiness'].includes(name))
}

/**
 * Standalone containers reuse the validation code for service specs. This function runs such a
 * validation and strips the field path from any error message. A path into a service spec would
 * confuse a user who is creating a container.
 */
function withoutPath(check: () => void): void {
  try {
    check()
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    const message = error.message.replace(
      /^(?:ContainerSpec|TaskTemplate|EndpointSpec\.Ports|Resources|LogDriver\.Name)(?:\.|: )/,
      '',
    )
    throw new SwarmError(error.code, message, { cause: error })
  }
}

/**
 * Returns the hostname that a new container inherits. A container in the host's network or UTS
 * namespace gets the host's name. A container that shares another container's network gets that
 * container's hostname. Otherwise the result is empty.
 */
function findSharedHostname(
  { options }: ContainerRequest,
  { network, networkContainer }: ReturnType<typeof newNetwork>,
  sources: StandaloneSources,
): string {
  if (network === 'host' || options.utsHost) return sources.hostname
  return networkContainer ? sources.findContainer(networkContainer).hostname : ''
}
