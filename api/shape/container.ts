/**
 * Converts a task's container to Docker's container JSON. For a container on another node, details
 * that are not available locally, such as the image's command, are left empty.
 */

import type { ImageDetails } from '../../engine/runtime/node-image.ts'
import type { ContainerHostInfo } from '../../engine/runtime/node-stores.ts'
import type { StandaloneContainers } from '../../engine/standalone/local-containers.ts'
import {
  NODE_ID_LABEL,
  SERVICE_ID_LABEL,
  SERVICE_NAME_LABEL,
  TASK_ID_LABEL,
  TASK_LABEL,
  TASK_NAME_LABEL,
} from '../../lib/docker/labels.ts'
import { isLinkless } from '../../lib/docker/network-options.ts'
import { bridgeMacOf, macOf } from '../../lib/mac.ts'
import { formatTaskName } from '../../manager/model/naming.ts'
import type { Health, Task } from '../../proto/gen/objects.ts'
import { type ContainerSpec, emptyContainerSpec, type Mount } from '../../proto/gen/specs.ts'
import { emptyStandaloneOptions, type StandaloneContainer } from '../../proto/gen/standalone.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import { isTerminal } from '../../proto/task-state.ts'
import { hasReason } from '../../rules/reasons/codes.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { expandContainer, getHostname, type TemplateHost } from '../../rules/task-template.ts'
import type { Volume } from '../../rules/volume-options.ts'
import { driverOf } from '../../rules/volume-options.ts'
import { healthcheck, healthToJson } from './healthcheck.ts'
import { hostSettingsToJson } from './host-config.ts'
import { setOf } from './image.ts'
import { formatTime, ZERO_TIME } from './objects.ts'
import type { JsonObject } from './shape.ts'

const STEPS = [
  ['second', 1_000],
  ['minute', 60_000],
  ['hour', 3_600_000],
  ['day', 86_400_000],
  ['week', 604_800_000],
] as const

export type ContainerNetwork = {
  readonly id: string
  readonly name: string
  readonly gateway: string
  /**
   * The IP addresses of the container on this network, with their prefix length, as in 10.0.1.2/24.
   */
  readonly addresses: readonly string[]
}

export type ContainerFacts = {
  /** The ID of the container's image. Empty if it is unknown. */
  readonly imageId: string
  /** The configuration of the container's image. Undefined if the container is on another node. */
  readonly imageConfig: ImageDetails | undefined
  readonly imageLabels: ReadonlyMap<string, string>
  readonly networks: readonly ContainerNetwork[]
  /** Maps each volume name to its directory on this node. */
  readonly volumes: ReadonlyMap<string, Volume>
  /**
   * The standalone container, for example from `docker run`. Undefined if the container belongs to
   * a service.
   */
  readonly standalone?: StandaloneContainer | undefined
  /** The links (`--link`) between this node's standalone containers on the default network. */
  readonly links?: readonly ContainerLink[]
  readonly bridge?: StandaloneContainers['bridge']
  /**
   * Details that only the container's node knows: the container's IP address on its link to the
   * host, and the host paths of files such as the container's /etc/hosts. Undefined if the
   * container is on another node.
   */
  readonly place?: ContainerHostInfo | undefined
}

export type ContainerLink = {
  /** The ID of the container that declared the link with `docker run --link`. */
  readonly ownerId: string
  /** The name of the `docker run --link` link, as `/CONTAINER/ALIAS`, such as `/web/db`. */
  readonly name: string
  readonly targetId: string
  /** The name of the linked container, or its ID if it was removed. */
  readonly targetName: string
}

export type ContainerState = 'created' | 'running' | 'exited'

export function containerState({ status }: Pick<Task, 'status'>): ContainerState {
  const state = status?.state ?? 'new'
  if (isTerminal(state)) return 'exited'
  return (status?.container?.pid ?? 0) > 0 ? 'running' : 'created'
}

/**
 * Returns the container's labels: those from the image, those from the service, and those that
 * Docker Swarm adds to service containers.
 */
export function listContainerLabels(
  task: Task,
  { imageLabels }: Pick<ContainerFacts, 'imageLabels'>,
): ReadonlyMap<string, string> {
  if (isStandaloneId(task.id))
    return new Map([...imageLabels, ...(task.spec?.container?.labels ?? [])])
  return new Map([
    ...imageLabels,
    ...(task.spec?.container?.labels ?? []),
    [NODE_ID_LABEL, task.nodeId],
    [SERVICE_ID_LABEL, task.serviceId],
    [SERVICE_NAME_LABEL, task.serviceAnnotations?.name ?? ''],
    [TASK_LABEL, ''],
    [TASK_ID_LABEL, task.id],
    [TASK_NAME_LABEL, formatTaskName(task)],
  ])
}

/**
 * Returns the ports that the container exposes, such as `80/tcp`. They come from the image and from
 * the service.
 */
export function listExposedPorts(
  { endpoint }: Task,
  { imageConfig }: Pick<ContainerFacts, 'imageConfig'>,
): readonly string[] {
  const own = (endpoint?.ports ?? []).map(({ targetPort, protocol }) => `${targetPort}/${protocol}`)
  return [...new Set([...(imageConfig?.ports ?? []), ...own])]
}

/**
 * Returns the entrypoint and the command of a container. If the service does not set them, those of
 * the image are used.
 */
function programOf(
  spec: ContainerSpec,
  image: ImageDetails | undefined,
): { readonly entrypoint: readonly string[]; readonly command: readonly string[] } {
  const isOwn = spec.command.length > 0
  return {
    entrypoint: isOwn ? spec.command : (image?.entrypoint ?? []),
    command: isOwn || spec.args.length > 0 ? spec.args : (image?.command ?? []),
  }
}

/** Returns the container's environment variables, followed by those that only the image sets. */
export function environmentOf(
  spec: ContainerSpec,
  image: ImageDetails | undefined,
): readonly string[] {
  const nameOf = (entry: string): string => entry.split('=', 1)[0] ?? ''
  const own = new Set(spec.env.map(nameOf))
  return [...spec.env, ...(image?.env ?? []).filter((entry) => !own.has(nameOf(entry)))]
}

export function containerSummaryToJson(
  task: Task,
  { nowMs, ...facts }: ContainerFacts & { readonly nowMs: number },
): JsonObject {
  const spec = task.spec?.container ?? emptyContainerSpec
  const { entrypoint, command } = programOf(spec, facts.imageConfig)
  return {
    Id: task.id,
    Names: [`/${formatTaskName(task)}`],
    Image: spec.image,
    ImageID: facts.imageId,
    Command: [...entrypoint, ...command].map(quote).join(' '),
    Created: Math.floor((task.meta?.createdMs ?? 0) / 1_000),
    Ports: listOpenPorts(task).map(portToJson),
    Labels: Object.fromEntries(listContainerLabels(task, facts)),
    State: containerState(task),
    Status: describe(task, nowMs),
    HostConfig: { NetworkMode: networkMode(task) },
    NetworkSettings: { Networks: networksToJson(task, facts) },
    Mounts: spec.mounts.map((mount) => mountToJson(mount, facts)),
  }
}

export function containerToJson(
  task: Task,
  {
    health,
    host,
    ...facts
  }: ContainerFacts & { readonly health: Health | undefined; readonly host: TemplateHost },
): JsonObject {
  const spec = expandContainer(task.spec?.container ?? emptyContainerSpec, task, host)
  const { imageConfig } = facts
  const { entrypoint, command } = programOf(spec, imageConfig)
  const [path = '', ...args] = [...entrypoint, ...command]
  const exposed = listExposedPorts(task, facts)
  const stopSignal = spec.stopSignal || imageConfig?.stopSignal
  const check = spec.healthcheck ?? imageConfig?.healthcheck
  return {
    Id: task.id,
    Created: formatTime(task.meta?.createdMs ?? 0),
    Path: path,
    Args: args,
    State: stateToJson(task, health),
    Image: facts.imageId,
    ...pathsToJson(facts),
    Name: `/${formatTaskName(task)}`,
    RestartCount: 0,
    Driver: '',
    Platform: 'linux',
    MountLabel: '',
    ProcessLabel: '',
    AppArmorProfile: '',
    ExecIDs: null,
    HostConfig: {
      NetworkMode: networkMode(task),
      PortBindings: bindingsToJson(task.status?.hostPorts ?? []),
      ...hostSettingsToJson(task),
    },
    Mounts: spec.mounts.map((mount) => mountToJson(mount, facts)),
    Config: {
      Hostname: getHostname(task, spec.hostname),
      User: spec.user || (imageConfig?.user ?? ''),
      AttachStdin: false,
      AttachStdout: false,
      AttachStderr: false,
      Tty: spec.tty,
      OpenStdin: spec.openStdin,
      StdinOnce: false,
      Env: environmentOf(spec, imageConfig),
      Cmd: command.length === 0 ? null : command,
      Entrypoint: entrypoint.length === 0 ? null : entrypoint,
      ...setOf('ExposedPorts', exposed),
      ...(stopSignal ? { StopSignal: stopSignal } : {}),
      ...(check === undefined ? {} : { Healthcheck: healthcheck.write(check) }),
      Image: spec.image,
      WorkingDir: spec.dir || (imageConfig?.directory ?? ''),
      Labels: Object.fromEntries(listContainerLabels(task, facts)),
    },
    NetworkSettings: {
      Ports: bindingsToJson(listOpenPorts(task)),
      Networks: networksToJson(task, facts),
    },
  }
}

/**
 * Returns the paths of the container's files on its node. `LogPath` is empty because the log files
 * have a binary format that other programs do not understand. Docker does the same for its `local`
 * log driver.
 */
export function pathsToJson({ place }: Pick<ContainerFacts, 'place'>): JsonObject {
  const { resolvConf = '', hostname = '', hosts = '' } = place?.files ?? {}
  return { ResolvConfPath: resolvConf, HostnamePath: hostname, HostsPath: hosts, LogPath: '' }
}

/** Quotes a word that contains spaces, as Docker does in container lists. */
export function quote(word: string): string {
  return word.includes(' ') ? `'${word}'` : word
}

function stateToJson(task: Task, health: Health | undefined): JsonObject {
  const state = containerState(task)
  const { status } = task
  const at = formatTime(status?.timestampMs ?? 0)
  const startedMs = status?.container?.startedMs ?? 0
  // A stored status may lack the start time. The task's last change of state then stands for it.
  const startedAt = startedMs > 0 ? formatTime(startedMs) : state === 'running' ? at : ZERO_TIME
  return {
    Status: state,
    Running: state === 'running',
    Paused: false,
    Restarting: false,
    OOMKilled: hasReason(status, 'out-of-memory'),
    Dead: false,
    Pid: state === 'running' ? (status?.container?.pid ?? 0) : 0,
    ExitCode: status?.container?.exitCode ?? 0,
    Error: status?.error ?? '',
    StartedAt: startedAt,
    FinishedAt: state === 'exited' ? at : ZERO_TIME,
    Health: health && healthToJson(health),
  }
}

/**
 * Describes the state of a container, such as `Up 5 minutes (healthy)` or `Exited (1) 2 hours ago`.
 */
function describe(task: Task, nowMs: number): string {
  const { status } = task
  const time = formatAge(nowMs - (status?.timestampMs ?? nowMs))
  switch (containerState(task)) {
    case 'created':
      return 'Created'
    case 'exited':
      return `Exited (${status?.container?.exitCode ?? 0}) ${time} ago`
    default:
      return status?.health === undefined
        ? `Up ${time}`
        : `Up ${time} (${status.health.state === 'starting' ? 'health: starting' : status.health.state})`
  }
}

export function formatAge(ms: number): string {
  const [name, unitMs] = STEPS.findLast(([, unit]) => ms >= unit) ?? ['second', 1_000]
  const count = Math.max(0, Math.floor(ms / unitMs))
  return `${count} ${name}${count === 1 ? '' : 's'}`
}

function listOpenPorts(task: Task): readonly PortConfig[] {
  return containerState(task) === 'exited' ? [] : (task.status?.hostPorts ?? [])
}

/**
 * Groups the published ports by container port, as in `{"80/tcp": [{"HostIp": "0.0.0.0",
 * "HostPort": "8080"}]}`.
 */
function bindingsToJson(ports: readonly PortConfig[]): JsonObject {
  const byTarget = new Map<string, JsonObject[]>()
  for (const { address, targetPort, publishedPort, protocol } of ports) {
    const target = `${targetPort}/${protocol}`
    const binding = { HostIp: address || '0.0.0.0', HostPort: String(publishedPort) }
    byTarget.set(target, [...(byTarget.get(target) ?? []), binding])
  }
  return Object.fromEntries(byTarget)
}

/**
 * Returns the networks to display for a container. A container without a swarm network is shown on
 * either `host` or the node's default network, `bridge`. A standalone container may have neither.
 */
export function listShownNetworks(
  task: Task,
  { networks, place, bridge, standalone }: ContainerFacts,
): readonly ContainerNetwork[] {
  if (standalone !== undefined) {
    const { network, onBridge } = standalone.options ?? emptyStandaloneOptions
    if (network === 'container' || (network === 'bridge' && !onBridge)) return networks
    return [{ id: network, name: network, gateway: '', addresses: [] }, ...networks]
  }
  if (networks.length > 0) return networks
  const name = networkMode(task).replace('default', 'bridge')
  if (!place?.address || bridge === undefined)
    return [{ id: name, name, gateway: '', addresses: [] }]
  const [, length] = bridge.subnet.split('/')
  return [{ id: name, name, gateway: bridge.gateway, addresses: [`${place.address}/${length}`] }]
}

function networksToJson(task: Task, facts: ContainerFacts): JsonObject {
  const shown = listShownNetworks(task, facts).map(({ id, name, gateway, addresses }) => {
    const [address = '', length = '0'] =
      addresses.find((each) => !each.includes(':'))?.split('/') ?? []
    const [address6 = '', length6 = '0'] =
      addresses.find((each) => each.includes(':'))?.split('/') ?? []
    const mac = id === 'bridge' ? bridgeMacOf(address) : macOf(address)
    const settings = {
      IPAMConfig: address === '' ? {} : { IPv4Address: address },
      Links: null,
      Aliases: null,
      DriverOpts: null,
      NetworkID: id,
      EndpointID: task.id,
      MacAddress: mac ?? '',
      Gateway: gateway,
      IPAddress: address,
      IPPrefixLen: Number(length),
      IPv6Gateway: '',
      GlobalIPv6Address: address6,
      GlobalIPv6PrefixLen: Number(length6),
    }
    return [name, settings] as const
  })
  return Object.fromEntries(shown)
}

function portToJson({ address, targetPort, publishedPort, protocol }: PortConfig): JsonObject {
  return {
    IP: address || '0.0.0.0',
    PrivatePort: targetPort,
    PublicPort: publishedPort,
    Type: protocol,
  }
}

function networkMode(task: Task): string {
  const target = task.spec?.networks[0]?.target ?? ''
  return target === 'host' || isLinkless(target) ? target : 'default'
}

export function mountToJson(
  { type, source, target, readOnly, propagation, volumeOptions }: Mount,
  { volumes }: ContainerFacts,
): JsonObject {
  const { mountpoint = '', options = volumeOptions } = volumes.get(source) ?? {}
  const own =
    type === 'volume'
      ? { Name: source, Source: mountpoint, Driver: driverOf(options), Mode: 'z' }
      : { Source: type === 'tmpfs' ? '' : source, Mode: '' }
  return {
    Type: type,
    ...own,
    Destination: target,
    RW: !readOnly,
    Propagation: type === 'bind' ? propagation || 'rprivate' : '',
  }
}
