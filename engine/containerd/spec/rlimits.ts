/**
 * Computes the resource limits (rlimits) for a container's processes: the kernel's defaults, plus
 * Docker's default for open files. Every limit is set explicitly, so that none is inherited from
 * containerd. Raising a limit requires CAP_SYS_RESOURCE. A node that runs inside a container may
 * lack this capability. The defaults are then capped at the node's limits.
 */
import { MIB } from '../../../lib/amount.ts'
import { refusal } from '../../../lib/errors.ts'
import type { Ulimit } from '../../../proto/gen/specs.ts'
import { NO_LIMIT } from '../../../rules/ulimit.ts'
import type { OciRlimit } from './oci.ts'

const OPEN_FILES_MAX = 1_048_576
const SYS_RESOURCE = 24

const RLIMITS: readonly OciRlimit[] = [
  { type: 'RLIMIT_AS', soft: Infinity, hard: Infinity },
  { type: 'RLIMIT_CORE', soft: 0, hard: Infinity },
  { type: 'RLIMIT_CPU', soft: Infinity, hard: Infinity },
  { type: 'RLIMIT_DATA', soft: Infinity, hard: Infinity },
  { type: 'RLIMIT_FSIZE', soft: Infinity, hard: Infinity },
  { type: 'RLIMIT_LOCKS', soft: Infinity, hard: Infinity },
  { type: 'RLIMIT_MEMLOCK', soft: 8 * MIB, hard: 8 * MIB },
  { type: 'RLIMIT_MSGQUEUE', soft: 819_200, hard: 819_200 },
  { type: 'RLIMIT_NICE', soft: 0, hard: 0 },
  { type: 'RLIMIT_NOFILE', soft: OPEN_FILES_MAX, hard: OPEN_FILES_MAX },
  { type: 'RLIMIT_NPROC', soft: Infinity, hard: Infinity },
  { type: 'RLIMIT_RSS', soft: Infinity, hard: Infinity },
  { type: 'RLIMIT_RTPRIO', soft: 0, hard: 0 },
  { type: 'RLIMIT_RTTIME', soft: Infinity, hard: Infinity },
  { type: 'RLIMIT_SIGPENDING', soft: Infinity, hard: Infinity },
  { type: 'RLIMIT_STACK', soft: 8 * MIB, hard: Infinity },
]

/**
 * Maps the row titles in /proc/PID/limits to rlimit names. Only limits whose name differs from the
 * title are listed.
 */
const NAMES: Readonly<Record<string, string>> = {
  'cpu time': 'CPU',
  'file size': 'FSIZE',
  'data size': 'DATA',
  'stack size': 'STACK',
  'core file size': 'CORE',
  'resident set': 'RSS',
  processes: 'NPROC',
  'open files': 'NOFILE',
  'locked memory': 'MEMLOCK',
  'address space': 'AS',
  'file locks': 'LOCKS',
  'pending signals': 'SIGPENDING',
  'msgqueue size': 'MSGQUEUE',
  'nice priority': 'NICE',
  'realtime priority': 'RTPRIO',
  'realtime timeout': 'RTTIME',
}

/**
 * The highest value that the host allows for each rlimit type. A type with no entry has no ceiling.
 */
export type RlimitCeilings = ReadonlyMap<string, number>

export type RlimitSources = {
  /**
   * The contents of three files: `status` is /proc/self/status, `limits` is /proc/self/limits, and
   * `openFilesMax` is /proc/sys/fs/nr_open.
   */
  readonly status: string
  readonly limits: string
  readonly openFilesMax: string
}

export function parseCeilings(sources: RlimitSources): RlimitCeilings {
  const openFiles = Number(sources.openFilesMax.trim() || Infinity)
  const held = BigInt(`0x${/^CapEff:\s*([0-9a-f]+)$/m.exec(sources.status)?.[1] ?? '0'}`)
  if ((held >> BigInt(SYS_RESOURCE)) & 1n) return new Map([['RLIMIT_NOFILE', openFiles]])
  const ceilings = new Map<string, number>()
  for (const match of sources.limits.matchAll(/^Max (\S+(?: \S+)*) {2,}\S+ +(\S+)/gm)) {
    const name = NAMES[match[1] ?? '']
    if (name !== undefined && match[2] !== 'unlimited') {
      ceilings.set(`RLIMIT_${name}`, Number(match[2]))
    }
  }
  return ceilings
}

/**
 * Returns a container's resource limits: the defaults, overridden by any that the service sets.
 * Throws SwarmError `invalid-argument` if the host does not allow one of them.
 */
export function listRlimits(
  ceilings: RlimitCeilings,
  asked: readonly Ulimit[] = [],
): readonly OciRlimit[] {
  const byType = new Map(asked.map((ulimit) => [`RLIMIT_${ulimit.name.toUpperCase()}`, ulimit]))
  return RLIMITS.map(({ type, soft, hard }) => {
    const ceiling = ceilings.get(type) ?? Infinity
    const ulimit = byType.get(type)
    if (ulimit === undefined)
      return { type, soft: Math.min(soft, ceiling), hard: Math.min(hard, ceiling) }
    const wanted = { type, soft: toLimit(ulimit.soft), hard: toLimit(ulimit.hard) }
    if (wanted.hard <= ceiling) return wanted
    throw refusal(
      `ulimit ${ulimit.name}=${ulimit.soft}:${ulimit.hard} exceeds the maximum that this host allows, ${ceiling}`,
    )
  })
}

function toLimit(value: number): number {
  return value === NO_LIMIT ? Infinity : value
}
