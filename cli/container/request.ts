/**
 * Builds the body of `POST /containers/create` from the flags of `tsswarm run` and `tsswarm
 * create`. A setting is omitted if its flag was not given. String values are passed through
 * unchecked, because the daemon validates them.
 */
import { resolve } from 'node:path'
import { at, compact, type Json, type JsonObject } from '../../lib/json/json.ts'
import type { Flags } from '../command.ts'
import { applyHealthcheck } from '../service/healthcheck.ts'
import { parseDevice, parseUlimit } from '../service/host-options.ts'
import { type Environment, parseLabels, readEnv } from '../service/label.ts'
import { parseMount } from '../service/mount.ts'
import { parseShortPorts, type ShortPort } from '../service/publish.ts'
import { readJsonText } from '../text/read-text.ts'
import { parseBytes, parseCount, parseCpus, parseInteger } from '../text/units.ts'
import { usageError } from '../usage-error.ts'

type Parse = (text: string, flag: string) => Json
/** A flag, the name of its field in the request, and the function that converts its value. */
type Field = readonly [flag: string, name: string, parse?: Parse]

const CONFIG_VALUES: readonly Field[] = [
  ['hostname', 'Hostname'],
  ['domainname', 'Domainname'],
  ['user', 'User'],
  ['mac-address', 'MacAddress'],
  ['workdir', 'WorkingDir'],
  ['entrypoint', 'Entrypoint', (text) => [text]],
  ['stop-signal', 'StopSignal'],
  ['stop-timeout', 'StopTimeout', parseInteger],
]
const HOST_VALUES: readonly Field[] = [
  ['restart', 'RestartPolicy', parseRestart],
  ['cpus', 'NanoCpus', parseCpus],
  ['cpu-shares', 'CpuShares', parseCount],
  ['cpu-period', 'CpuPeriod', parseCount],
  ['cpu-quota', 'CpuQuota', parseInteger],
  ['cpuset-cpus', 'CpusetCpus'],
  ['cpuset-mems', 'CpusetMems'],
  ['blkio-weight', 'BlkioWeight', parseCount],
  ['memory', 'Memory', parseBytes],
  ['memory-reservation', 'MemoryReservation', parseBytes],
  ['memory-swap', 'MemorySwap', (text, flag) => (text === '-1' ? -1 : parseBytes(text, flag))],
  ['memory-swappiness', 'MemorySwappiness', parseInteger],
  ['oom-score-adj', 'OomScoreAdj', parseInteger],
  ['pids-limit', 'PidsLimit', parseInteger],
  ['shm-size', 'ShmSize', parseBytes],
  ['gpus', 'DeviceRequests', parseGpus],
  ['pid', 'PidMode'],
  ['ipc', 'IpcMode'],
  ['uts', 'UTSMode'],
  ['volume-driver', 'VolumeDriver'],
  ['cgroupns', 'CgroupnsMode'],
]
const HOST_LISTS: readonly Field[] = [
  ['group-add', 'GroupAdd'],
  ['link', 'Links'],
  ['add-host', 'ExtraHosts', (text) => text.replace(/^([^:=]*)=/, '$1:')],
  ['dns', 'Dns'],
  ['dns-search', 'DnsSearch'],
  ['dns-option', 'DnsOptions'],
  ['volume', 'Binds', withAbsoluteSource],
  ['mount', 'Mounts', parseMount],
  ['volumes-from', 'VolumesFrom'],
  ['ulimit', 'Ulimits', parseUlimit],
  ['device', 'Devices', parseDevice],
  ['device-cgroup-rule', 'DeviceCgroupRules'],
  ['cap-add', 'CapAdd'],
  ['cap-drop', 'CapDrop'],
  ['blkio-weight-device', 'BlkioWeightDevice', newLimitParser('Weight', parseCount)],
  ['device-read-bps', 'BlkioDeviceReadBps', newLimitParser('Rate', parseBytes)],
  ['device-write-bps', 'BlkioDeviceWriteBps', newLimitParser('Rate', parseBytes)],
  ['device-read-iops', 'BlkioDeviceReadIOps', newLimitParser('Rate', parseCount)],
  ['device-write-iops', 'BlkioDeviceWriteIOps', newLimitParser('Rate', parseCount)],
]
const HOST_SWITCHES: readonly Field[] = [
  ['rm', 'AutoRemove'],
  ['init', 'Init'],
  ['oom-kill-disable', 'OomKillDisable'],
  ['publish-all', 'PublishAllPorts'],
  ['read-only', 'ReadonlyRootfs'],
  ['privileged', 'Privileged'],
]

/**
 * The API does not accept `systempaths=unconfined` as a security option. The CLI translates this
 * option to empty `MaskedPaths` and `ReadonlyPaths` lists.
 */
const UNCONFINED_PATHS = 'systempaths=unconfined'

export type ContainerOptions = {
  /** The image, followed by the command and its arguments. */
  readonly args: readonly string[]
  readonly flags: Flags
  readonly environment: Environment
  readonly warn: (line: string) => void
  /** Whether the container starts in the background, without a client attached to its stdin. */
  readonly isDetached: boolean
}

/**
 * Returns the body of the request that creates a container. Throws a usage error if a flag has an
 * invalid value.
 */
export function newContainerRequest({
  args,
  flags,
  environment,
  warn,
  isDetached,
}: ContainerOptions): JsonObject {
  const [image = '', ...command] = args
  const [files, entries] = [flags.list('env-file'), flags.list('env')]
  const env = readEnv({ files, entries, environment, warn })
  const bindings = readBindings(flags)
  const exposed = [...Object.keys(bindings), ...flags.list('expose').flatMap(parseExposed)]
  const networks = [...flags.list('network'), ...flags.list('net')]
  const security = flags.list('security-opt')
  return withoutEmpty({
    Image: image,
    Cmd: command,
    Env: env,
    ...readFields(CONFIG_VALUES, (field) => readValue(flags, field)),
    Tty: flags.choice('tty'),
    OpenStdin: flags.choice('interactive'),
    // `StdinOnce` closes the container's stdin when the first attached client closes its input.
    StdinOnce: (flags.has('interactive') && !isDetached) || undefined,
    Labels: parseLabels(flags.list('label'), 'label'),
    ExposedPorts: Object.fromEntries(exposed.map((port) => [port, {}])),
    Healthcheck: at(applyHealthcheck({}, flags, ['Healthcheck']), 'Healthcheck'),
    HostConfig: {
      ...withoutEmpty({
        ...readFields(HOST_VALUES, (field) => readValue(flags, field)),
        ...readFields(HOST_LISTS, (field) => readList(flags, field)),
        ...readFields(HOST_SWITCHES, ([flag]) => flags.choice(flag)),
        SecurityOpt: security.filter((text) => text !== UNCONFINED_PATHS).map(withSeccompProfile),
        Annotations: parseLabels(flags.list('annotation'), 'annotation'),
        NetworkMode: networks[0],
        PortBindings: bindings,
        Tmpfs: Object.fromEntries(flags.list('tmpfs').map(parseTmpfs)),
        Sysctls: parseLabels(flags.list('sysctl'), 'sysctl'),
        StorageOpt: parseLabels(flags.list('storage-opt'), 'storage-opt'),
        LogConfig: withoutEmpty({
          Type: flags.text('log-driver'),
          Config: parseLabels(flags.list('log-opt'), 'log-opt'),
        }),
      }),
      ...(security.includes(UNCONFINED_PATHS) && { MaskedPaths: [], ReadonlyPaths: [] }),
    },
    NetworkingConfig: withoutEmpty({ EndpointsConfig: readEndpoints(flags, networks) }),
  })
}

function readFields(fields: readonly Field[], read: (field: Field) => Json): JsonObject {
  return Object.fromEntries(fields.map((field) => [field[1], read(field)]))
}

function readValue(flags: Flags, [flag, , parse]: Field): Json {
  const text = flags.text(flag)
  return text === undefined || parse === undefined ? text : parse(text, flag)
}

function readList(flags: Flags, [flag, , parse]: Field): Json {
  return flags.list(flag).map((text) => (parse === undefined ? text : parse(text, flag)))
}

function readBindings(flags: Flags): JsonObject {
  const ports = flags.list('publish').flatMap(parsePublished)
  const groups = Map.groupBy(ports, ({ target, protocol }) => `${target}/${protocol}`)
  return Object.fromEntries(
    [...groups].map(([key, group]) => [
      key,
      group.map(({ address, published }) => ({
        HostIp: address.replace(/^\[(.*)\]$/, '$1'),
        HostPort: String(published ?? ''),
      })),
    ]),
  )
}

/**
 * Parses a value of `--publish`. Unlike a service, a container accepts a range of host ports for
 * one container port, as in `8000-8010:80`.
 */
function parsePublished(
  text: string,
): readonly (Omit<ShortPort, 'published'> & { readonly published: number | string | undefined })[] {
  const [, address = '', first, last, target] =
    /^(.*:)?(\d+)-(\d+):(\d+(?:\/\w+)?)$/.exec(text) ?? []
  if (target === undefined) return parseShortPorts(text, 'publish')
  const ports = parseShortPorts(`${address}${first}:${target}`, 'publish')
  return ports.map((port) => ({ ...port, published: `${first}-${last}` }))
}

function parseExposed(text: string): readonly string[] {
  if (text.includes(':'))
    throw usageError(`invalid argument "${text}" for "--expose": use --publish`)
  return parseShortPorts(text, 'expose').map(({ target, protocol }) => `${target}/${protocol}`)
}

function readEndpoints(flags: Flags, networks: readonly string[]): JsonObject {
  const [first, ...others] = networks
  const settings = withoutEmpty({
    Aliases: flags.list('network-alias'),
    IPAMConfig: withoutEmpty({
      IPv4Address: flags.text('ip'),
      IPv6Address: flags.text('ip6'),
      LinkLocalIPs: flags.list('link-local-ip'),
    }),
  })
  if (Object.keys(settings).length === 0 && others.length === 0) return {}
  if (first === undefined)
    throw usageError('--network-alias, --link-local-ip, --ip6 and --ip need --network')
  return Object.fromEntries([[first, settings], ...others.map((name) => [name, {}])])
}

/**
 * Returns a parser for a per-device I/O limit such as `/dev/sda:10`. `name` is the API field, such
 * as `Rate` or `Weight`, that receives the number after the colon.
 */
function newLimitParser(name: string, parseAmount: Parse): Parse {
  return (text, flag) => {
    const [, path, amount] = /^(\/dev\/.+):([^:]+)$/.exec(text) ?? []
    if (path === undefined || amount === undefined)
      throw usageError(`invalid argument "${text}" for "--${flag}": use a format like /dev/sda:100`)
    return { Path: path, [name]: parseAmount(amount, flag) }
  }
}

function parseRestart(text: string, flag: string): Json {
  if (['no', 'always', 'unless-stopped', 'on-failure'].includes(text)) return { Name: text }
  const count = /^on-failure:(\d{1,9})$/.exec(text)?.[1]
  if (count !== undefined) return { Name: 'on-failure', MaximumRetryCount: Number(count) }
  throw usageError(
    `invalid argument "${text}" for "--${flag}": use no, always, unless-stopped or on-failure[:N]`,
  )
}

function parseGpus(text: string, flag: string): Json {
  const Capabilities = [['gpu']]
  const ids = /^"?device=([^"=]+)"?$/.exec(text)?.[1]
  if (ids !== undefined) return [{ DeviceIDs: ids.split(','), Capabilities }]
  if (/^(?:all|\d{1,3})$/.test(text))
    return [{ Count: text === 'all' ? -1 : Number(text), Capabilities }]
  throw usageError(`invalid argument "${text}" for "--${flag}": use all, a number or device=0,1`)
}

function parseTmpfs(text: string): readonly [string, string] {
  const [target = '', ...options] = text.split(':')
  return [target, options.join(':')]
}

/**
 * Makes a relative mount source such as `./data` absolute. Any source that does not start with a
 * dot is an absolute path or a volume name, and is left unchanged.
 */
function withAbsoluteSource(text: string): string {
  const [source = '', ...rest] = text.split(':')
  return source.startsWith('.') && rest.length > 0 ? [resolve(source), ...rest].join(':') : text
}

/**
 * Replaces the file name in `seccomp=FILE` with the file's contents, which is what the API expects.
 */
function withSeccompProfile(text: string): string {
  const path = /^seccomp[=:](.+)$/.exec(text)?.[1]
  if (path === undefined || path === 'unconfined' || path === 'builtin') return text
  return `seccomp=${readJsonText(path, `seccomp profile ${path}`)}`
}

function withoutEmpty(object: JsonObject): JsonObject {
  const isEmpty = (value: Json): boolean =>
    typeof value === 'object' && value !== null && Object.keys(value).length === 0
  return compact(Object.fromEntries(Object.entries(object).filter(([, value]) => !isEmpty(value))))
}
