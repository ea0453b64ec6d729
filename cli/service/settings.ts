/**
 * Applies the flags that `service create` and `service update` share to a service's spec.
 *
 * If the user gives only some of the restart or update settings, the rest get the defaults of
 * Docker's CLI. The API's own defaults differ: for example, it reads a missing parallelism as "all
 * at once".
 */

import { MILLISECOND_NS } from '../../lib/clock.ts'
import { DEFAULT_MONITOR_MS, RESTART_DELAY_MS } from '../../lib/docker/defaults.ts'
import { CONTAINER, RESOURCES, RESTART } from '../../lib/docker/spec-paths.ts'
import { at, flagAt, type Json, type JsonObject, objectAt, setAt } from '../../lib/json/json.ts'
import { extensionPath } from '../../rules/docker/extensions.ts'
import type { Flags } from '../command.ts'
import { applySchedule } from '../schedule/flags.ts'
import {
  parseBytes,
  parseChoice,
  parseCount,
  parseCpus,
  parseDuration,
  parseRatio,
} from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { splitWords } from './csv.ts'
import { applyHealthcheck } from './healthcheck.ts'
import { applyLogDriver } from './log-driver.ts'
import { applySecurityOptions } from './security-opt.ts'

type Setting = {
  readonly flag: string
  readonly path: readonly string[]
  readonly parse: (text: string, flag: string) => Json
}

const LIMITS = [...RESOURCES, 'Limits']
const RESERVATIONS = [...RESOURCES, 'Reservations']
const DISCONNECT = ['TaskTemplate', 'Disconnect'] as const
const UPDATE = ['UpdateConfig']
const ROLLBACK = ['RollbackConfig']

const UPDATE_DEFAULTS: JsonObject = {
  Parallelism: 1,
  Delay: 0,
  Monitor: DEFAULT_MONITOR_MS * MILLISECOND_NS,
  MaxFailureRatio: 0,
}

const GROUP_DEFAULTS: readonly (readonly [readonly string[], JsonObject])[] = [
  [RESTART, { Condition: 'any', Delay: RESTART_DELAY_MS * MILLISECOND_NS }],
  [UPDATE, UPDATE_DEFAULTS],
  [ROLLBACK, { ...UPDATE_DEFAULTS, FailureAction: 'pause' }],
]

function rolloutSettings(
  prefix: 'update' | 'rollback',
  path: readonly string[],
  failureActions: readonly string[],
): readonly Setting[] {
  return [
    { flag: `${prefix}-parallelism`, path: [...path, 'Parallelism'], parse: parseCount },
    { flag: `${prefix}-delay`, path: [...path, 'Delay'], parse: parseDuration },
    { flag: `${prefix}-monitor`, path: [...path, 'Monitor'], parse: parseDuration },
    {
      flag: `${prefix}-failure-action`,
      path: [...path, 'FailureAction'],
      parse: oneOf(failureActions),
    },
    { flag: `${prefix}-max-failure-ratio`, path: [...path, 'MaxFailureRatio'], parse: parseRatio },
    {
      flag: `${prefix}-order`,
      path: [...path, 'Order'],
      parse: oneOf(['start-first', 'stop-first']),
    },
  ]
}

const SETTINGS: readonly Setting[] = [
  { flag: 'user', path: [...CONTAINER, 'User'], parse: asText },
  { flag: 'workdir', path: [...CONTAINER, 'Dir'], parse: asText },
  { flag: 'hostname', path: [...CONTAINER, 'Hostname'], parse: asText },
  { flag: 'stop-signal', path: [...CONTAINER, 'StopSignal'], parse: asText },
  { flag: 'stop-grace-period', path: [...CONTAINER, 'StopGracePeriod'], parse: parseDuration },
  { flag: 'entrypoint', path: [...CONTAINER, 'Command'], parse: splitWords },
  { flag: 'oom-score-adj', path: [...CONTAINER, 'OomScoreAdj'], parse: parseInteger },
  { flag: 'pid', path: extensionPath(...CONTAINER, 'PidMode'), parse: parseNamespace },
  { flag: 'ipc', path: extensionPath(...CONTAINER, 'IpcMode'), parse: parseNamespace },
  { flag: 'shm-size', path: extensionPath(...CONTAINER, 'ShmSize'), parse: parseBytes },
  {
    flag: 'storage-opt',
    path: extensionPath(...CONTAINER, 'StorageOpt'),
    parse: parseStorageOption,
  },
  { flag: 'cpuset-cpus', path: extensionPath(...RESOURCES, 'CpusetCpus'), parse: asText },
  { flag: 'limit-cpu', path: [...LIMITS, 'NanoCPUs'], parse: parseCpus },
  { flag: 'limit-memory', path: [...LIMITS, 'MemoryBytes'], parse: parseBytes },
  { flag: 'memory-swap', path: [...RESOURCES, 'SwapBytes'], parse: parseSwap },
  { flag: 'memory-swappiness', path: [...RESOURCES, 'MemorySwappiness'], parse: parseSwappiness },
  { flag: 'limit-pids', path: [...LIMITS, 'Pids'], parse: parseCount },
  { flag: 'reserve-cpu', path: [...RESERVATIONS, 'NanoCPUs'], parse: parseCpus },
  { flag: 'reserve-memory', path: [...RESERVATIONS, 'MemoryBytes'], parse: parseBytes },
  {
    flag: 'replicas-max-per-node',
    path: ['TaskTemplate', 'Placement', 'MaxReplicas'],
    parse: parseCount,
  },
  {
    flag: 'restart-condition',
    path: [...RESTART, 'Condition'],
    parse: oneOf(['none', 'on-failure', 'any']),
  },
  { flag: 'restart-delay', path: [...RESTART, 'Delay'], parse: parseDuration },
  { flag: 'restart-max-attempts', path: [...RESTART, 'MaxAttempts'], parse: parseCount },
  { flag: 'restart-max-delay', path: extensionPath(...RESTART, 'MaxDelay'), parse: parseDuration },
  { flag: 'restart-window', path: [...RESTART, 'Window'], parse: parseDuration },
  {
    flag: 'disconnect-lost-after',
    path: extensionPath(...DISCONNECT, 'LostAfter'),
    parse: parseDuration,
  },
  {
    flag: 'disconnect-stop-after',
    path: extensionPath(...DISCONNECT, 'StopAfter'),
    parse: parseDuration,
  },
  {
    flag: 'disconnect-keep',
    path: extensionPath(...DISCONNECT, 'Keep'),
    parse: oneOf(['replacement', 'original']),
  },
  ...rolloutSettings('update', UPDATE, ['pause', 'continue', 'rollback']),
  ...rolloutSettings('rollback', ROLLBACK, ['pause', 'continue']),
]

/**
 * The boolean flags, each with the path of its field in the service's spec. A field is written only
 * if its value changes. For example, `--tty=false` does not add `TTY: false` to a spec that lacks
 * the field.
 */
const SWITCHES: readonly (readonly [string, readonly string[]])[] = [
  ['read-only', [...CONTAINER, 'ReadOnly']],
  ['init', [...CONTAINER, 'Init']],
  ['privileged', extensionPath(...CONTAINER, 'Privileged')],
  ['tty', [...CONTAINER, 'TTY']],
  ['interactive', [...CONTAINER, 'OpenStdin']],
  ['rebalance', extensionPath('TaskTemplate', 'Placement', 'Rebalance')],
]

export function applySettings(spec: Json, flags: Flags): Json {
  let changed = applySchedule(spec, flags)
  for (const { flag, path, parse } of SETTINGS) {
    const text = flags.text(flag)
    if (text === undefined) continue
    changed = setAt(withGroupDefaults(changed, path), path, parse(text, flag))
  }
  changed = applySecurityOptions(applyHealthcheck(changed, flags), flags)
  changed = applyLogDriver(changed, flags, 'TaskTemplate')
  for (const [flag, path] of SWITCHES) {
    const isOn = flags.choice(flag)
    if (isOn !== undefined && isOn !== flagAt(spec, ...path)) changed = setAt(changed, path, isOn)
  }
  return changed
}

/** Whether the service's mode lets the user set a replica count. */
export function hasReplicas(spec: Json): boolean {
  return (
    at(spec, 'Mode', 'Replicated') !== undefined || at(spec, 'Mode', 'ReplicatedJob') !== undefined
  )
}

/**
 * Sets the number of replicas, or, for a job, the number of completions. Throws a usage error for
 * global services and global jobs.
 */
export function setReplicas(spec: Json, replicas: number): Json {
  if (!hasReplicas(spec))
    throw usageError('replicas can only be used with replicated or replicated-job mode')
  const isJob = at(spec, 'Mode', 'ReplicatedJob') !== undefined
  return setAt(
    spec,
    isJob ? ['Mode', 'ReplicatedJob', 'TotalCompletions'] : ['Mode', 'Replicated', 'Replicas'],
    replicas,
  )
}

/**
 * Sets how many tasks of a job run in parallel. Throws a usage error for services that are not
 * replicated jobs.
 */
export function setMaxConcurrent(spec: Json, count: number): Json {
  if (at(spec, 'Mode', 'ReplicatedJob') === undefined)
    throw usageError('max-concurrent can only be used with replicated-job mode')
  return setAt(spec, ['Mode', 'ReplicatedJob', 'MaxConcurrent'], count)
}

function withGroupDefaults(spec: Json, path: readonly string[]): Json {
  for (const [group, defaults] of GROUP_DEFAULTS) {
    const isInGroup = group.every((name, position) => path[position] === name)
    if (isInGroup) return setAt(spec, group, { ...defaults, ...objectAt(spec, ...group) })
  }
  return spec
}

function parseInteger(text: string, flag: string): number {
  if (/^-?\d{1,15}$/.test(text)) return Number(text)
  throw usageError(`invalid argument "${text}" for "--${flag}": must be a whole number`)
}

/**
 * Parses a namespace mode, `host` or `private`. Returns undefined for `private`, the default, so
 * that the spec omits it.
 */
function parseNamespace(text: string, flag: string): Json {
  return parseChoice(text, flag, ['host', 'private']) === 'host' ? 'host' : undefined
}

/** Parses a storage option. An empty value removes the setting. */
function parseStorageOption(text: string, flag: string): Json {
  if (text === '') return undefined
  const size = /^size=(.+)$/.exec(text)?.[1]
  if (size !== undefined) return { size: String(parseBytes(size, flag)) }
  throw usageError(`invalid argument "${text}" for "--${flag}": use size=10G`)
}

/** Parses the amount of swap. An empty value removes the setting. */
function parseSwap(text: string, flag: string): Json {
  if (text === '') return undefined
  return text === '-1' ? -1 : parseBytes(text, flag)
}

/** Parses the swappiness. The value -1 removes the setting. */
function parseSwappiness(text: string, flag: string): Json {
  return text === '-1' ? undefined : parseCount(text, flag)
}

function asText(text: string): string {
  return text
}

function oneOf(choices: readonly string[]): (text: string, flag: string) => string {
  return (text, flag) => parseChoice(text, flag, choices)
}
