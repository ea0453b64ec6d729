/**
 * The daemon's settings. Flags passed to `tsswarm daemon` override `--config FILE`, which overrides
 * the defaults. An invalid value causes an error that names the flag.
 */
import { isIP } from 'node:net'
import { parseArgs } from 'node:util'
import { API_VERSION_MAX, API_VERSION_MIN, formatApiVersion } from '../../api/api-version.ts'
import { PATH_PORT_FIRST, PATH_PORTS } from '../../engine/network/encryption.ts'
import { findBytes, findNanoCpus } from '../../lib/amount.ts'
import { messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import { readNamedFile } from '../../lib/io/named-file.ts'
import { isObject } from '../../lib/json/json.ts'
import { findRepeatedKey, parseJsonText } from '../../lib/json/json-text.ts'
import { decodeText, findHiddenCharacter } from '../../lib/text-file.ts'
import { splitVariable } from '../../lib/variable.ts'
import { parseGenericResources } from '../../manager/model/generic-resources.ts'
import type { GenericResource } from '../../proto/gen/types.ts'
import { API_SOCKET } from '../../rules/api-socket.ts'
import { CONTROL_PORT, RAFT_PORT } from '../../rules/swarm-ports.ts'
import { type AuditSettings, parseAuditSettings } from '../audit/audit-settings.ts'
import { formatAddress, parseAddress } from '../io/address.ts'
import { LOG_LEVELS, type LogLevel } from '../io/log.ts'

export type Config = {
  readonly stateDirectory: string
  /** The HTTP API's listen addresses (at least one): `unix:///path`, `tcp://…` or `https://…`. */
  readonly api: readonly string[]
  /** Additional names for the server certificate of the API's HTTPS listener. */
  readonly apiNames: readonly string[]
  readonly audit: AuditSettings
  /** The disk space for the logs of removed tasks. With 0, none are kept. */
  readonly keptLogsBytesMax: number
  /**
   * The certificate files for mutual TLS on `tcp://` listeners. Without them, these listeners
   * authenticate clients with tokens.
   */
  readonly apiTls: { readonly ca: string; readonly cert: string; readonly key: string } | undefined
  /** The oldest Engine API version that clients may use, multiplied by 100: 144 means 1.44. */
  readonly apiVersionMin: number
  readonly listen: string
  readonly raftListen: string
  /**
   * The address that other nodes use to reach this one. If empty, it is chosen when the node
   * creates or joins a cluster.
   */
  readonly advertiseAddr: string
  /** Fallback manager addresses, tried if no known manager responds. */
  readonly managerAddrs: readonly string[]
  readonly runtime: 'containerd' | 'process'
  /** The address of an external containerd. If undefined, the daemon starts its own. */
  readonly containerd: string | undefined
  readonly imagesDirectory: string | undefined
  readonly labels: ReadonlyMap<string, string>
  readonly genericResources: readonly GenericResource[]
  /** The resources set aside for other programs on this node. Tasks cannot use them. */
  readonly reserved: { readonly nanoCpus: number; readonly memoryBytes: number }
  readonly metrics: string | undefined
  /** The first of ten UDP ports that encrypted networks may use. */
  readonly wireguardPort: number
  readonly logLevel: LogLevel
  readonly registryMirrors: readonly string[]
  readonly insecureRegistries: readonly string[]
  /** Whether this node is allowed to send images to other nodes and fetch images from them. */
  readonly exchangesImages: boolean
  /**
   * The socket of a Docker Engine on this host. The node is allowed to use that engine's images and
   * volumes.
   */
  readonly engineSocket: string | undefined
  /**
   * Whether to replace this manager's Raft log with a copy from the other managers at startup. The
   * configuration file cannot set this, because the log would then be replaced on every start.
   */
  readonly isRebuild: boolean
}

const DEFAULTS = {
  'state-dir': '/var/lib/tsswarm',
  api: [`unix://${API_SOCKET}`],
  listen: `0.0.0.0:${CONTROL_PORT}`,
  'raft-listen': `0.0.0.0:${RAFT_PORT}`,
  'advertise-addr': '',
  'log-level': 'info',
  'kept-logs-max-size': '1g',
}

const OPTIONS = {
  'state-dir': { type: 'string' },
  api: { type: 'string', multiple: true },
  'api-name': { type: 'string', multiple: true },
  'audit-max-size': { type: 'string' },
  'audit-max-age': { type: 'string' },
  'audit-log-driver': { type: 'string' },
  'audit-log-opt': { type: 'string', multiple: true },
  'kept-logs-max-size': { type: 'string' },
  'api-tls-ca': { type: 'string' },
  'api-tls-cert': { type: 'string' },
  'api-tls-key': { type: 'string' },
  'min-api-version': { type: 'string' },
  listen: { type: 'string' },
  'raft-listen': { type: 'string' },
  'advertise-addr': { type: 'string' },
  'manager-addr': { type: 'string', multiple: true },
  runtime: { type: 'string' },
  containerd: { type: 'string' },
  images: { type: 'string' },
  label: { type: 'string', multiple: true },
  'node-generic-resource': { type: 'string', multiple: true },
  'reserve-cpu': { type: 'string' },
  'reserve-memory': { type: 'string' },
  metrics: { type: 'string' },
  'wireguard-port': { type: 'string' },
  'log-level': { type: 'string' },
  'registry-mirror': { type: 'string', multiple: true },
  'insecure-registry': { type: 'string', multiple: true },
  'image-exchange': { type: 'string' },
  'docker-engine': { type: 'string' },
  config: { type: 'string' },
  rebuild: { type: 'boolean' },
} as const

/**
 * Flags that the configuration file must not set: the file's own path, and flags meant for just one
 * daemon start.
 */
const FLAGS_ONLY: readonly string[] = ['config', 'rebuild']

type Values = Readonly<Record<string, string | boolean | readonly string[] | undefined>>

/**
 * Parses the command line and the configuration file. A bad value throws `invalid-argument`, naming
 * the flag and the value.
 */
export function parseConfig(args: readonly string[]): Config {
  const flags = parseFlags(args)
  const path = textOf(flags, 'config')
  const values: Values = {
    ...DEFAULTS,
    ...(path === undefined ? {} : readConfigFile(path)),
    ...flags,
  }
  const isRoot = process.getuid?.() === 0
  return {
    stateDirectory: textOf(values, 'state-dir') ?? DEFAULTS['state-dir'],
    api: listOf(values, 'api').map(checkApi),
    apiNames: listOf(values, 'api-name').map(checkApiName),
    audit: parseAuditSettings({
      maxSize: textOf(values, 'audit-max-size'),
      maxAge: textOf(values, 'audit-max-age'),
      driver: textOf(values, 'audit-log-driver'),
      options: listOf(values, 'audit-log-opt'),
    }),
    keptLogsBytesMax: amountOf(values, 'kept-logs-max-size', findBytes, 'like 500m or 2g, or 0'),
    apiTls: tlsOf(values),
    apiVersionMin: apiVersionOf(values),
    listen: addressOf(values, 'listen', CONTROL_PORT) ?? DEFAULTS.listen,
    raftListen: addressOf(values, 'raft-listen', RAFT_PORT) ?? DEFAULTS['raft-listen'],
    advertiseAddr: textOf(values, 'advertise-addr') ?? '',
    managerAddrs: listOf(values, 'manager-addr').map(checkManager),
    runtime: choiceOf(
      values,
      'runtime',
      ['containerd', 'process'],
      isRoot ? 'containerd' : 'process',
    ),
    containerd: textOf(values, 'containerd'),
    imagesDirectory: textOf(values, 'images'),
    labels: new Map(listOf(values, 'label').map(parseLabel)),
    genericResources: genericResourcesOf(values),
    reserved: {
      nanoCpus: Math.round(amountOf(values, 'reserve-cpu', findNanoCpus, 'like 0.5')),
      memoryBytes: amountOf(values, 'reserve-memory', findBytes, 'like 512m or 2g'),
    },
    metrics: addressOf(values, 'metrics'),
    wireguardPort: wireguardPortOf(values),
    logLevel: choiceOf(values, 'log-level', LOG_LEVELS, 'info'),
    registryMirrors: listOf(values, 'registry-mirror').map(checkMirror),
    insecureRegistries: listOf(values, 'insecure-registry').map(checkRegistry),
    exchangesImages: choiceOf(values, 'image-exchange', ['on', 'off'], 'on') === 'on',
    engineSocket: engineSocketOf(values),
    isRebuild: flags['rebuild'] === true,
  }
}

/** Returns the settings from the command line. If one is invalid, prints the error and exits. */
export function readConfigOrExit(): Config {
  try {
    return parseConfig(process.argv.slice(2))
  } catch (error) {
    process.stderr.write(`${error instanceof SwarmError ? error.message : String(error)}\n`)
    process.exit(125)
  }
}

function parseFlags(args: readonly string[]): Values {
  try {
    return parseArgs({ args: [...args], options: OPTIONS, strict: true }).values
  } catch (cause) {
    throw new SwarmError('invalid-argument', `tsswarm daemon: ${messageOf(cause)}`, { cause })
  }
}

/**
 * Reads the configuration file, a JSON object keyed by flag name. The value of a repeatable flag
 * may be an array.
 */
function readConfigFile(path: string): Values {
  const name = `--config ${path}`
  const text = decodeText(readNamedFile(path, name), name)
  const parsed = parseJsonText(text, name)
  refuseHiddenEdges(text, name)
  const repeated = findRepeatedKey(text)
  if (repeated !== undefined)
    throw refusal(`${name} has "${repeated}" twice: keep one, and write several values as a list`)
  if (!isObject(parsed)) throw refusal(`--config ${path} must hold a JSON object`)
  const values: Record<string, string | readonly string[]> = {}
  for (const [key, value] of Object.entries(parsed)) {
    const option = Object.entries(OPTIONS).find(
      ([name]) => name === key && !FLAGS_ONLY.includes(name),
    )
    if (option === undefined) throw refusal(`--config ${path}: "${key}" is not a known setting`)
    const isList = 'multiple' in option[1]
    if (isList && Array.isArray(value) && value.every((item) => typeof item === 'string'))
      values[key] = value
    else if (typeof value === 'string') values[key] = isList ? [value] : value
    else
      throw refusal(
        `--config ${path}: "${key}" must be ${isList ? 'a list of strings' : 'a string'}`,
      )
  }
  return values
}

/** A hidden character next to a quote would silently make a path or a label another one. */
function refuseHiddenEdges(text: string, name: string): void {
  for (const [at, line] of text.split('\n').entries()) {
    const hidden = findHiddenCharacter(line.match(/.(?=")|(?<=")./g)?.join('') ?? '')
    if (hidden !== undefined)
      throw refusal(`${name}: line ${at + 1}: a string starts or ends with ${hidden}: delete it`)
  }
}

function textOf(values: Values, name: string): string | undefined {
  const value = values[name]
  return typeof value === 'string' && value !== '' ? value : undefined
}

/**
 * Returns the address given in a flag, adding `portDefault` if it has no port. Without
 * `portDefault`, the port is required.
 */
function addressOf(values: Values, name: string, portDefault?: number): string | undefined {
  const text = textOf(values, name)
  if (text === undefined) return undefined
  try {
    return formatAddress(parseAddress(text, portDefault))
  } catch (cause) {
    throw new SwarmError(
      'invalid-argument',
      `--${name} "${text}" is not a valid address: write HOST:PORT`,
      { cause },
    )
  }
}

function checkManager(text: string): string {
  try {
    return formatAddress(parseAddress(text, CONTROL_PORT))
  } catch (cause) {
    throw new SwarmError(
      'invalid-argument',
      `--manager-addr "${text}" is not a valid address: write HOST or HOST:PORT`,
      { cause },
    )
  }
}

function listOf(values: Values, name: string): readonly string[] {
  const value = values[name]
  return typeof value === 'object' ? value : []
}

function choiceOf<T extends string>(
  values: Values,
  name: string,
  choices: readonly T[],
  otherwise: T,
): T {
  const value = textOf(values, name)
  if (value === undefined) return otherwise
  const found = choices.find((choice) => choice === value)
  if (found === undefined)
    throw refusal(`--${name} "${value}" must be one of ${choices.join(', ')}`)
  return found
}

function checkApi(address: string): string {
  if (/^unix:\/\/\/.|^(?:tcp|https):\/\/./.test(address)) return address
  throw refusal(`--api "${address}" is neither unix:///PATH nor tcp://HOST:PORT`)
}

function engineSocketOf(values: Values): string | undefined {
  const address = textOf(values, 'docker-engine')
  if (address === undefined) return undefined
  const path = /^unix:\/\/(\/.+)$/.exec(address)?.[1]
  if (path !== undefined && !listOf(values, 'api').includes(address)) return path
  throw refusal(
    `--docker-engine "${address}" is not the socket of a Docker Engine, such as unix:///var/run/docker.sock`,
  )
}

function checkApiName(name: string): string {
  if (isIP(name) !== 0 || /^[a-z0-9][a-z0-9.-]{0,252}$/i.test(name)) return name
  throw refusal(`--api-name "${name}" is not a valid host name or IP address`)
}

function checkMirror(address: string): string {
  if (/^https?:\/\/[^/]/.test(address)) return address
  throw refusal(
    `--registry-mirror "${address}" is not a valid URL: write https://HOST or http://HOST`,
  )
}

/**
 * Validates a registry name the way Docker does. It must be a host with an optional port, or an IP
 * subnet.
 */
function checkRegistry(text: string): string {
  const [address = '', prefix, ...rest] = text.split('/')
  const bits = isIP(address) === 6 ? 128 : 32
  const isNetwork = isIP(address) !== 0 && /^\d{1,3}$/.test(prefix ?? '') && Number(prefix) <= bits
  if (rest.length === 0 && address !== '' && (prefix === undefined || isNetwork)) return text
  throw refusal(
    `--insecure-registry "${text}" is neither HOST, HOST:PORT nor a network like 10.0.0.0/8`,
  )
}

function tlsOf(values: Values): Config['apiTls'] {
  const ca = textOf(values, 'api-tls-ca')
  const cert = textOf(values, 'api-tls-cert')
  const key = textOf(values, 'api-tls-key')
  if (ca === undefined && cert === undefined && key === undefined) return undefined
  if (ca === undefined || cert === undefined || key === undefined)
    throw refusal('--api-tls-ca, --api-tls-cert and --api-tls-key must be used together')
  return { ca, cert, key }
}

function apiVersionOf(values: Values): number {
  const text = textOf(values, 'min-api-version')
  if (text === undefined) return API_VERSION_MIN
  if (/^1\.\d{2}$/.test(text)) {
    const version = Math.round(Number(text) * 100)
    if (version >= API_VERSION_MIN && version <= API_VERSION_MAX) return version
  }
  const range = `${formatApiVersion(API_VERSION_MIN)} to ${formatApiVersion(API_VERSION_MAX)}`
  throw refusal(`--min-api-version "${text}" must be one of ${range}`)
}

function wireguardPortOf(values: Values): number {
  const text = textOf(values, 'wireguard-port')
  if (text === undefined) return PATH_PORT_FIRST
  const port = Number(text)
  const last = 65_536 - PATH_PORTS
  if (/^\d+$/.test(text) && port > 0 && port <= last) return port
  throw refusal(`--wireguard-port "${text}" is not a UDP port from 1 to ${last}`)
}

function genericResourcesOf(values: Values): readonly GenericResource[] {
  try {
    return parseGenericResources(listOf(values, 'node-generic-resource'))
  } catch (cause) {
    const text = messageOf(cause)
    throw new SwarmError('invalid-argument', `--node-generic-resource: ${text}`, { cause })
  }
}

function amountOf(
  values: Values,
  name: string,
  find: (text: string) => number | undefined,
  example: string,
): number {
  const text = textOf(values, name)
  if (text === undefined) return 0
  const amount = find(text)
  if (amount !== undefined) return amount
  throw refusal(`--${name} "${text}" is not a valid amount: write a number ${example}`)
}

function parseLabel(text: string): [string, string] {
  const [key, value] = splitVariable(text)
  if (key === '') throw refusal(`--label "${text}" has no key`)
  if (/[\0\r\n]/.test(text)) throw refusal(`--label "${key}" has a line break or NUL`)
  return [key, value]
}
