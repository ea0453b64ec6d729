/**
 * Parses the options of the `syslog`, `gelf`, `fluentd` and `journald` log drivers. They set the
 * server address, message format, retries and TLS. The defaults match Docker's. Unknown options
 * never get here, because `log-driver.ts` rejects them first.
 */
import { findBytes, findDuration, GO_UNITS } from '../lib/amount.ts'
import { SwarmError } from '../lib/errors.ts'
import { PORT_MAX } from '../lib/port.ts'
import type { LogDriver } from '../proto/gen/specs.ts'

export type LogAddress =
  | { readonly kind: 'tcp' | 'tls' | 'udp'; readonly host: string; readonly port: number }
  /**
   * A log destination on a unix socket: `unix` for a stream socket, `unixgram` for datagrams. An
   * empty `unixgram` path means the node's own syslog.
   */
  | { readonly kind: 'unix' | 'unixgram'; readonly path: string }

export type LogProtocol =
  | {
      readonly kind: 'syslog'
      readonly facility: number
      readonly format: '' | 'rfc3164' | 'rfc5424' | 'rfc5424micro'
    }
  | {
      readonly kind: 'gelf'
      readonly compression: 'gzip' | 'zlib' | 'none'
      readonly compressionLevel: number
    }
  | { readonly kind: 'fluentd'; readonly hasNanoseconds: boolean; readonly wantsAck: boolean }
  | { readonly kind: 'journald' }

export type LogTarget = {
  readonly protocol: LogProtocol
  readonly address: LogAddress
  /** The paths of the certificate files on the node. An empty string means not configured. */
  readonly tls: {
    readonly caPath: string
    readonly certPath: string
    readonly keyPath: string
    readonly isUnchecked: boolean
  }
  readonly retryMs: number
  /**
   * How many send attempts are allowed to fail before the log lines are dropped. If undefined,
   * lines are dropped only when the backlog grows too large.
   */
  readonly retriesMax: number | undefined
  /**
   * Timeouts in milliseconds: `writeMs` for sending log lines, and `ackMs` for receiving the
   * server's acknowledgement.
   */
  readonly writeMs: number
  readonly ackMs: number
  /** How long a connection is used before reconnecting. Undefined if there is no limit. */
  readonly reconnectMs: number | undefined
  /** The maximum number of log lines per batch. */
  readonly linesMax: number
  /**
   * The maximum backlog of unsent log lines on disk, in bytes. If undefined, the backlog is limited
   * only by the size of the log files.
   */
  readonly waitingBytesMax: number | undefined
}

/**
 * The options of each log driver that sends lines to a server. The options for tags and attributes
 * are defined elsewhere.
 */
export const TARGET_OPTIONS: Readonly<Record<string, readonly string[]>> = {
  syslog: [
    ...['syslog-address', 'syslog-facility', 'syslog-format'],
    ...['syslog-tls-ca-cert', 'syslog-tls-cert', 'syslog-tls-key', 'syslog-tls-skip-verify'],
  ],
  gelf: [
    ...['gelf-address', 'gelf-compression-level', 'gelf-compression-type'],
    ...['gelf-tcp-max-reconnect', 'gelf-tcp-reconnect-delay'],
  ],
  fluentd: [
    // Docker Engine versions before 28 also accept this old name for `fluentd-async`.
    'fluentd-async-connect',
    ...['fluentd-address', 'fluentd-async', 'fluentd-async-reconnect-interval'],
    ...['fluentd-buffer-limit', 'fluentd-max-retries', 'fluentd-request-ack'],
    ...['fluentd-retry-wait', 'fluentd-sub-second-precision'],
    ...['fluentd-read-timeout', 'fluentd-write-timeout'],
  ],
  journald: [],
}

const JOURNAL_SOCKET = '/run/systemd/journal/socket'
const FACILITIES =
  'kern user mail daemon auth syslog lpr news uucp cron authpriv ftp - - - - local0 local1 local2 local3 local4 local5 local6 local7'
const SYSLOG_PORT = 514
const FLUENTD_PORT = 24_224
const FACILITY_DEFAULT = 3
const TIMEOUT_MS = 30_000
const LINES_MAX = 1_000
const DEFAULTS = {
  tls: { caPath: '', certPath: '', keyPath: '', isUnchecked: false },
  retryMs: 1_000,
  retriesMax: undefined,
  writeMs: TIMEOUT_MS,
  ackMs: TIMEOUT_MS,
  reconnectMs: undefined,
  linesMax: LINES_MAX,
}

/**
 * Parses the log driver's options. Throws an `invalid-argument` SwarmError that names `field` and
 * the invalid option.
 */
export function parseLogTarget({ name, options }: LogDriver, field: string): LogTarget {
  const reader = new Reader(options, field)
  const waitingBytesMax = reader.size('max-buffer-size')
  switch (name) {
    case 'syslog':
      return { ...DEFAULTS, waitingBytesMax, ...parseSyslog(reader) }
    case 'gelf':
      return { ...DEFAULTS, waitingBytesMax, ...parseGelf(reader) }
    case 'fluentd':
      return { ...DEFAULTS, waitingBytesMax, ...parseFluentd(reader) }
    default:
      return {
        ...DEFAULTS,
        waitingBytesMax,
        protocol: { kind: 'journald' },
        address: { kind: 'unixgram', path: JOURNAL_SOCKET },
      }
  }
}

/** Formats the log server's address the way users write it in the options. */
export function formatLogAddress(address: LogAddress): string {
  if ('path' in address) return `${address.kind}://${address.path || '/dev/log'}`
  const host = address.host.includes(':') ? `[${address.host}]` : address.host
  return `${address.kind === 'tls' ? 'tcp+tls' : address.kind}://${host}:${address.port}`
}

/** Parses a boolean as Go does. Returns undefined if the string is not a boolean. */
export function findFlag(text: string): boolean | undefined {
  if (['1', 't', 'T', 'TRUE', 'true', 'True'].includes(text)) return true
  return ['0', 'f', 'F', 'FALSE', 'false', 'False'].includes(text) ? false : undefined
}

function parseSyslog(options: Reader): Pick<LogTarget, 'protocol' | 'address' | 'tls'> {
  const text = options.text('syslog-address')
  const facilityText = options.text('syslog-facility')
  const named = FACILITIES.split(' ').indexOf(facilityText)
  const facility = /^\d+$/.test(facilityText) ? Number(facilityText) : named
  if (facilityText !== '' && (facility < 0 || facility > 23 || facilityText === '-'))
    throw options.refusal('syslog-facility', 'invalid syslog facility')
  const format = options.choice(
    'syslog-format',
    ['', 'rfc3164', 'rfc5424', 'rfc5424micro'],
    'Invalid syslog format',
  )
  if (text !== '' && !/^(?:tcp|tcp\+tls|udp|unix|unixgram):\/\//.test(text))
    throw options.refusal(
      'syslog-address',
      `syslog-address should be in form proto://address, got ${text}`,
    )
  return {
    protocol: {
      kind: 'syslog',
      facility: facilityText === '' ? FACILITY_DEFAULT : facility,
      format,
    },
    address:
      text === '' ? { kind: 'unixgram', path: '' } : options.address('syslog-address', SYSLOG_PORT),
    tls: {
      caPath: options.text('syslog-tls-ca-cert'),
      certPath: options.text('syslog-tls-cert'),
      keyPath: options.text('syslog-tls-key'),
      // As in Docker, the mere presence of `syslog-tls-skip-verify` disables certificate
      // verification, regardless of its value.
      isUnchecked: options.has('syslog-tls-skip-verify'),
    },
  }
}

function parseGelf(
  options: Reader,
): Pick<LogTarget, 'protocol' | 'address' | 'retryMs' | 'retriesMax'> {
  const text = options.text('gelf-address')
  if (text === '') throw options.refusal('gelf-address', 'gelf-address is a required parameter')
  if (!/^(?:udp|tcp):\/\//.test(text))
    throw options.refusal('gelf-address', 'gelf: endpoint needs to be TCP or UDP')
  const address = options.address('gelf-address', 0)
  if (!('port' in address) || address.port === 0)
    throw options.refusal('gelf-address', 'gelf: please provide gelf-address as proto://host:port')
  for (const option of ['gelf-compression-level', 'gelf-compression-type'])
    if (options.has(option) && address.kind !== 'udp')
      throw options.refusal(option, 'compression is only supported on UDP')
  for (const option of ['gelf-tcp-max-reconnect', 'gelf-tcp-reconnect-delay'])
    if (options.has(option) && address.kind !== 'tcp')
      throw options.refusal(option, `"${option}" is only valid for TCP`)
  const levelText = options.text('gelf-compression-level') || '1'
  const unknown = (option: string): string =>
    `unknown value "${options.text(option)}" for log opt "${option}" for gelf log driver`
  if (!/^(?:-1|\d)$/.test(levelText))
    throw options.refusal('gelf-compression-level', unknown('gelf-compression-level'))
  const compression = options.has('gelf-compression-type')
    ? options.choice(
        'gelf-compression-type',
        ['gzip', 'zlib', 'none'],
        unknown('gelf-compression-type'),
      )
    : 'gzip'
  return {
    protocol: { kind: 'gelf', compression, compressionLevel: Number(levelText) },
    address,
    retryMs: (options.count('gelf-tcp-reconnect-delay') ?? 1) * 1_000,
    retriesMax: options.count('gelf-tcp-max-reconnect'),
  }
}

function parseFluentd(options: Reader): Omit<LogTarget, 'tls' | 'waitingBytesMax'> {
  // In Docker, `fluentd-async` decides whether a container waits for the log server. In tsswarm
  // containers never wait, so the value is validated but has no effect.
  options.flag('fluentd-async')
  options.flag('fluentd-async-connect')
  const interval = options.duration('fluentd-async-reconnect-interval') ?? 0
  if (interval !== 0 && (interval < 100 || interval > 10_000))
    throw options.refusal(
      'fluentd-async-reconnect-interval',
      `invalid value for fluentd-async-reconnect-interval: value (${interval}ms) must be between 100ms and 10s`,
    )
  return {
    protocol: {
      kind: 'fluentd',
      hasNanoseconds: options.flag('fluentd-sub-second-precision'),
      wantsAck: options.flag('fluentd-request-ack'),
    },
    address:
      options.text('fluentd-address') === ''
        ? { kind: 'tcp', host: '127.0.0.1', port: FLUENTD_PORT }
        : options.address('fluentd-address', FLUENTD_PORT),
    retryMs: options.duration('fluentd-retry-wait') ?? DEFAULTS.retryMs,
    retriesMax: options.count('fluentd-max-retries'),
    writeMs: options.duration('fluentd-write-timeout') || TIMEOUT_MS,
    ackMs: options.duration('fluentd-read-timeout') || TIMEOUT_MS,
    reconnectMs: interval === 0 ? undefined : interval,
    linesMax: Math.max(1, Math.min(options.size('fluentd-buffer-limit') ?? LINES_MAX, LINES_MAX)),
  }
}

/** Reads option values by name. If a value is invalid, the error names the option. */
class Reader {
  readonly #options: ReadonlyMap<string, string>
  readonly #field: string

  constructor(options: ReadonlyMap<string, string>, field: string) {
    this.#options = options
    this.#field = field
  }

  has(option: string): boolean {
    return this.#options.has(option)
  }

  text(option: string): string {
    return this.#options.get(option) ?? ''
  }

  refusal(option: string, reason: string): SwarmError {
    return new SwarmError('invalid-argument', `${this.#field}.${option}: ${reason}`)
  }

  choice<T extends string>(option: string, choices: readonly T[], reason: string): T {
    const found = choices.find((each) => each === this.text(option))
    if (found !== undefined) return found
    throw this.refusal(option, reason)
  }

  flag(option: string): boolean {
    const text = this.text(option)
    const found = text === '' ? false : findFlag(text)
    if (found !== undefined) return found
    throw this.refusal(option, `"${text}" is neither true nor false`)
  }

  count(option: string): number | undefined {
    const text = this.text(option)
    if (text === '' && !this.has(option)) return undefined
    if (/^\d{1,15}$/.test(text)) return Number(text)
    throw this.refusal(option, `"${option}" must be a positive integer`)
  }

  /** Parses a Go-style duration, such as `1m30s`, into milliseconds. */
  duration(option: string): number | undefined {
    const text = this.text(option)
    if (text === '') return undefined
    const nanoseconds = findDuration(text, GO_UNITS)
    if (nanoseconds !== undefined) return nanoseconds / 1e6
    throw this.refusal(option, `"${text}" is not a valid duration, use one like 500ms or 1m30s`)
  }

  /**
   * Parses a size option into bytes. Units are binary (1k is 1,024 bytes). Returns undefined if the
   * option is empty.
   */
  size(option: string): number | undefined {
    const text = this.text(option)
    if (text === '') return undefined
    const bytes = findBytes(text)
    if (bytes !== undefined && Number.isSafeInteger(bytes)) return bytes
    throw this.refusal(option, `"${text}" is not a valid size, use one like 1m`)
  }

  /** Parses a server address. The protocol defaults to TCP. */
  address(option: string, defaultPort: number): LogAddress {
    const text = this.text(option)
    const [, scheme = 'tcp', rest = ''] = /^(?:([a-z+]+):\/\/)?(.*)$/.exec(text) ?? []
    if (scheme === 'unix' || scheme === 'unixgram') {
      if (rest.startsWith('/')) return { kind: scheme, path: rest }
      throw this.refusal(
        option,
        `"${text}" needs an absolute path, such as ${scheme}:///run/x.sock`,
      )
    }
    const kind = ({ tcp: 'tcp', udp: 'udp', tls: 'tls', 'tcp+tls': 'tls' } as const)[scheme]
    const found = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:/?#@[\]]+))(?::(\d{1,5}))?\/?$/.exec(rest)
    const host = found?.[1] ?? found?.[2]
    const port = Number(found?.[3] ?? defaultPort)
    if (kind === undefined || host === undefined || port > PORT_MAX)
      throw this.refusal(option, `"${text}" is not a valid address, use one like tcp://HOST:PORT`)
    return { kind, host, port }
  }
}
