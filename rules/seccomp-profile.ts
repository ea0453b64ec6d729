/**
 * Parses a seccomp profile in Docker's JSON format, which a service can set to restrict the system
 * calls of its containers. Rules can depend on capabilities, the CPU architecture and the kernel
 * version. Managers refuse malformed profiles, and agents evaluate them for their host.
 * `SCMP_ACT_NOTIFY` is not supported, because it needs a listener process that answers the
 * notifications.
 */
import { SwarmError } from '../lib/errors.ts'
import { Fields } from '../lib/json/json-fields.ts'

export type SeccompProfile = {
  readonly defaultAction: SeccompAction
  readonly defaultErrnoRet: number | undefined
  readonly flags: readonly string[]
  /**
   * The CPU architectures that the profile covers, using libseccomp's names. If the list is empty,
   * the profile's `archMap` is used.
   */
  readonly architectures: readonly string[]
  readonly archMap: readonly {
    readonly architecture: string
    readonly subArchitectures: readonly string[]
  }[]
  readonly syscalls: readonly SeccompCalls[]
}

export type SeccompCalls = {
  readonly names: readonly string[]
  readonly action: SeccompAction
  readonly errnoRet: number | undefined
  readonly args: readonly SeccompArg[]
  /** The rule applies only if all of these conditions are true. */
  readonly includes: SeccompFilter
  /** The rule applies only if none of these conditions is true. */
  readonly excludes: SeccompFilter
}

export type SeccompFilter = {
  readonly caps: readonly string[]
  /** The CPU architectures, using Docker's names, such as amd64. */
  readonly arches: readonly string[]
  readonly minKernel: readonly [number, number] | undefined
}

export type SeccompArg = {
  readonly index: number
  readonly value: number
  readonly valueTwo: number
  readonly op: SeccompOperator
}

export type SeccompAction = (typeof ACTIONS)[number]
export type SeccompOperator = (typeof OPERATORS)[number]

const ACTIONS = [
  'SCMP_ACT_ALLOW',
  'SCMP_ACT_ERRNO',
  'SCMP_ACT_KILL',
  'SCMP_ACT_KILL_PROCESS',
  'SCMP_ACT_KILL_THREAD',
  'SCMP_ACT_LOG',
  'SCMP_ACT_TRACE',
  'SCMP_ACT_TRAP',
] as const
const OPERATORS = [
  'SCMP_CMP_NE',
  'SCMP_CMP_LT',
  'SCMP_CMP_LE',
  'SCMP_CMP_EQ',
  'SCMP_CMP_GE',
  'SCMP_CMP_GT',
  'SCMP_CMP_MASKED_EQ',
] as const
const FLAGS = [
  'SECCOMP_FILTER_FLAG_TSYNC',
  'SECCOMP_FILTER_FLAG_LOG',
  'SECCOMP_FILTER_FLAG_SPEC_ALLOW',
] as const
const PATH = 'ContainerSpec.Privileges.Seccomp.Profile'
/**
 * The highest argument index in a seccomp rule. A system call has six arguments, numbered from 0.
 */
const ARG_INDEX_MAX = 5

/**
 * Parses a seccomp profile. Throws an `invalid-argument` SwarmError that points to the invalid part
 * of the JSON.
 */
export function parseSeccompProfile(text: string): SeccompProfile {
  const fields = new Fields(parseJson(text), PATH)
  fields.allowOnly([
    ...['defaultAction', 'defaultErrnoRet', 'flags', 'architectures', 'archMap', 'syscalls'],
    'comment',
  ])
  const architectures = fields.texts('architectures')
  const archMap = fields.objects('archMap', (entry) => {
    entry.allowOnly(['architecture', 'subArchitectures'])
    const subArchitectures = entry.texts('subArchitectures')
    return { architecture: entry.text('architecture'), subArchitectures }
  })
  if (architectures.length > 0 && archMap.length > 0)
    throw fields.refuse('archMap', 'use either architectures or archMap, not both')
  return {
    defaultAction: fields.choice('defaultAction', ACTIONS),
    defaultErrnoRet: fields.findCount('defaultErrnoRet'),
    flags: fields.items('flags', (flags, flag) => flags.choice(flag, FLAGS)),
    architectures,
    archMap,
    syscalls: fields.objects('syscalls', parseCalls),
  }
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : ''
    throw new SwarmError('invalid-argument', `${PATH}: is not JSON: ${reason}`, { cause })
  }
}

function parseCalls(fields: Fields): SeccompCalls {
  fields.allowOnly([
    ...['names', 'name', 'action', 'errnoRet', 'args', 'includes', 'excludes', 'comment'],
  ])
  // In older profiles, each rule has a single system call in the field `name`.
  const name = fields.text('name')
  const names = [...(name === '' ? [] : [name]), ...fields.texts('names')]
  if (names.length === 0) throw fields.refuse('names', 'must name a system call')
  if (name !== '' && names.length > 1) throw fields.refuse('name', 'use either name or names')
  return {
    names,
    action: fields.choice('action', ACTIONS),
    errnoRet: fields.findCount('errnoRet'),
    args: fields.objects('args', parseArg),
    includes: fields.object('includes', parseFilter),
    excludes: fields.object('excludes', parseFilter),
  }
}

function parseArg(fields: Fields): SeccompArg {
  fields.allowOnly(['index', 'value', 'valueTwo', 'op'])
  const index = fields.findCount('index') ?? 0
  if (index > ARG_INDEX_MAX) throw fields.refuse('index', `${index} is above ${ARG_INDEX_MAX}`)
  return {
    index,
    value: fields.findCount('value') ?? 0,
    valueTwo: fields.findCount('valueTwo') ?? 0,
    op: fields.choice('op', OPERATORS),
  }
}

function parseFilter(fields: Fields): SeccompFilter {
  fields.allowOnly(['caps', 'arches', 'minKernel'])
  const caps = fields.items('caps', (items, item) => {
    const cap = items.text(item)
    if (/^CAP_[A-Z_]+$/.test(cap)) return cap
    throw items.refuse(item, `"${cap}" is not a capability, such as CAP_SYS_ADMIN`)
  })
  const arches = fields.texts('arches')
  const version = fields.text('minKernel')
  if (version === '') return { caps, arches, minKernel: undefined }
  const match = /^(\d+)\.(\d+)$/.exec(version)
  if (match === null) throw fields.refuse('minKernel', `"${version}" is not a version, such as 4.8`)
  return { caps, arches, minKernel: [Number(match[1]), Number(match[2])] }
}
