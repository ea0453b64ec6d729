/**
 * Defines the supported Docker log drivers, their options, and how much container output is
 * retained on the node. Managers refuse settings that agents do not support. All drivers except
 * `none` keep log files on the node, which `service logs` reads. Some drivers also send the lines
 * to a server, and `log-target.ts` parses their options.
 */

import { SIZE_UNITS } from '../lib/amount.ts'
import { refusal, SwarmError } from '../lib/errors.ts'
import type { LogDriver } from '../proto/gen/specs.ts'
import { checkAttributes } from './log-attributes.ts'
import { findFlag, parseLogTarget, TARGET_OPTIONS } from './log-target.ts'

/** The maximum number of log files per container, and the maximum size of each file. */
export type LogLimits = { readonly fileBytes: number; readonly fileCount: number }

export const LOG_LIMITS: LogLimits = { fileBytes: 10 * 1024 * 1024, fileCount: 10 }
/** The limits for the `none` log driver. A file size of 0 tells the log writer to store nothing. */
const NO_LOGS: LogLimits = { fileBytes: 0, fileCount: 1 }

/**
 * The number of log files that each driver keeps if the user sets `max-size` but not `max-file`.
 */
const FILE_COUNT_BY_DRIVER: ReadonlyMap<string, number> = new Map([
  ['', 1],
  ['json-file', 1],
])
const FILE_COUNT_DEFAULT = 5
const ATTRIBUTE_OPTIONS = ['tag', 'labels', 'labels-regex', 'env', 'env-regex']
const FILE_OPTIONS = ['max-size', 'max-file', 'compress']
/** The options shared by all log drivers except `none`. */
const COMMON_OPTIONS = [
  ...['mode', 'max-buffer-size'],
  ...['cache-disabled', 'cache-max-size', 'cache-max-file', 'cache-compress'],
]
const DRIVER_OPTIONS: ReadonlyMap<string, readonly string[]> = new Map([
  ['', [...FILE_OPTIONS, ...ATTRIBUTE_OPTIONS]],
  ['json-file', [...FILE_OPTIONS, ...ATTRIBUTE_OPTIONS]],
  ['local', [...FILE_OPTIONS, ...ATTRIBUTE_OPTIONS]],
  ...Object.entries(TARGET_OPTIONS).map(
    ([name, options]) => [name, [...options, ...ATTRIBUTE_OPTIONS]] as const,
  ),
])
/** The names of all supported drivers. Nodes report them in their description. */
export const LOG_DRIVERS: readonly string[] = [
  ...[...DRIVER_OPTIONS.keys()].filter((name) => name !== ''),
  'none',
].sort()
/**
 * Maps each unsupported Docker log driver to a supported alternative, which the error message
 * suggests.
 */
const ALTERNATIVES: ReadonlyMap<string, string> = new Map([
  ['awslogs', 'use fluentd with a Fluent Bit that sends to CloudWatch'],
  ['gcplogs', 'use fluentd with a Fluent Bit that sends to Google Cloud'],
  ['splunk', 'use fluentd or syslog with a collector that sends to Splunk'],
  ['loki', 'use fluentd or syslog with a Fluent Bit or Alloy that sends to Loki'],
  ['etwlogs', 'it is for Windows, use journald or syslog'],
])

/**
 * The minimum `max-size` in bytes. A lower setting is raised to this value. The size may be split
 * between two log files, and each file must have room for the largest record.
 */
const SIZE_MIN = 150_000
const FILES_MAX = 1_000

/**
 * Returns the limits for a container's log files on the node. If a log driver setting is invalid,
 * throws a SwarmError that names `field` and the invalid value.
 */
export function parseLogDriver(
  driver: LogDriver | undefined,
  field = 'TaskTemplate.LogDriver',
): LogLimits {
  const { name = '', options = new Map<string, string>() } = driver ?? {}
  if (name === 'none') return NO_LOGS
  checkOptions(name, options, field)
  if (isServerDriver(name)) {
    parseLogTarget({ name, options }, `${field}.Options`)
    return readLimits(name, options, `${field}.Options.cache-`)
  }
  return readLimits(name, options, `${field}.Options.`)
}

/**
 * Whether the driver sends lines to a server or another program, in addition to the log files on
 * the node.
 */
export function isServerDriver(name: string): boolean {
  return Object.hasOwn(TARGET_OPTIONS, name)
}

/**
 * Whether the log driver needs the log shipping thread, because it sends lines to a server or
 * compresses log files.
 */
export function isShipped(driver: LogDriver | undefined): boolean {
  return driver !== undefined && (isServerDriver(driver.name) || isCompressed(driver))
}

/**
 * Whether `service logs` is unable to show the container's output. This is the case if the driver
 * is `none`, or if `cache-disabled` turns off the local log files.
 */
export function isUnreadable(driver: LogDriver | undefined): boolean {
  const { name = '', options } = driver ?? {}
  return (
    name === 'none' || (isServerDriver(name) && isTrue(options?.get('cache-disabled') ?? 'false'))
  )
}

export function isCompressed({ name, options }: LogDriver): boolean {
  return isTrue(options.get(isServerDriver(name) ? 'cache-compress' : 'compress') ?? 'false')
}

function checkOptions(name: string, options: ReadonlyMap<string, string>, field: string): void {
  const known = DRIVER_OPTIONS.get(name)
  const alternative = ALTERNATIVES.get(name)
  if (alternative !== undefined)
    throw new SwarmError(
      'unimplemented',
      `${field}.Name: "${name}" is not supported: ${alternative}`,
    )
  if (known === undefined)
    throw refusal(
      `${field}.Name: logger: no log driver named '${name}' is registered, use one of ${LOG_DRIVERS.join(', ')}`,
    )
  for (const option of options.keys())
    if (!known.includes(option) && !COMMON_OPTIONS.includes(option))
      throw refusal(
        `${field}.Options: unknown log opt '${option}' for ${name || 'json-file'} log driver`,
      )
  const mode = options.get('mode') ?? ''
  if (!['', 'blocking', 'non-blocking'].includes(mode))
    throw refusal(`${field}.Options.mode: logger: logging mode not supported: ${mode}`)
  const buffer = options.get('max-buffer-size')
  if (buffer !== undefined && mode !== 'non-blocking')
    throw refusal(
      `${field}.Options: logger: max-buffer-size option is only supported with 'mode=non-blocking'`,
    )
  if (buffer !== undefined) parseSize(buffer, `${field}.Options.max-buffer-size`)
  for (const option of ['compress', 'cache-compress', 'cache-disabled'])
    checkFlag(options.get(option), `${field}.Options.${option}`)
  checkAttributes(options, `${field}.Options`)
}

function readLimits(
  name: string,
  options: ReadonlyMap<string, string>,
  /** The field's path in the API request. Error messages show it before the option name. */
  field: string,
): LogLimits {
  const prefix = isServerDriver(name) ? 'cache-' : ''
  const size = options.get(`${prefix}max-size`)
  const files = options.get(`${prefix}max-file`)
  const fileBytes =
    size === undefined
      ? LOG_LIMITS.fileBytes
      : Math.max(SIZE_MIN, parseSize(size, `${field}max-size`))
  const defaultFiles =
    size === undefined
      ? LOG_LIMITS.fileCount
      : (FILE_COUNT_BY_DRIVER.get(name) ?? FILE_COUNT_DEFAULT)
  const fileCount = files === undefined ? defaultFiles : parseFiles(files, `${field}max-file`)
  if (fileCount === 1 && isTrue(options.get(`${prefix}compress`) ?? 'false'))
    throw refusal(
      `${field}compress: compress cannot be true when max-file is less than 2 or max-size is not set`,
    )
  // If the user allows only one log file, use two files of half the size instead. With a single
  // file, each rotation would discard all output.
  return fileCount === 1
    ? { fileBytes: Math.floor(fileBytes / 2), fileCount: 2 }
    : { fileBytes, fileCount }
}

/**
 * Parses a size into bytes, or returns NaN if the text is invalid. As in Docker, `10m` is
 * 10,000,000.
 */
function readBytes(text: string): number {
  const match = /^(\d+(?:\.\d+)?) ?([kmgtp]?)(?:i?b)?$/.exec(text.toLowerCase())
  return Math.floor(Number(match?.[1]) * 1_000 ** SIZE_UNITS.indexOf(match?.[2] ?? ''))
}

function parseSize(text: string, field: string): number {
  const bytes = readBytes(text)
  if (!Number.isSafeInteger(bytes))
    throw refusal(`${field}: "${text}" is not a valid size, use one like 10m`)
  if (bytes < 1) throw refusal(`${field}: "${text}" is less than 1 byte`)
  return bytes
}

function parseFiles(text: string, field: string): number {
  const files = /^\d+$/.test(text) ? Number(text) : 0
  if (files >= 1 && files <= FILES_MAX) return files
  throw refusal(`${field}: "${text}" is not a number from 1 to ${FILES_MAX}`)
}

function checkFlag(text: string | undefined, field: string): void {
  if (text !== undefined && text !== '' && findFlag(text) === undefined)
    throw refusal(`${field}: "${text}" is neither true nor false`)
}

function isTrue(text: string): boolean {
  return findFlag(text) === true
}

/** Ends the warning of `GET /logs` about a service whose log cannot be read. */
export const STORES_NOTHING = 'stores nothing on the nodes'
