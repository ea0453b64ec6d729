/**
 * Computes a container's resource usage from the kernel's cgroup and network statistics files. The
 * files differ between cgroup v1 and v2, but the result has the same format.
 */
import type { ContainerUsage, InterfaceUsage } from '../../../proto/gen/container-streams.ts'

export type UsageTexts = {
  readonly version: 1 | 2
  /**
   * Returns the contents of a file in the container's cgroup, or an empty string if the file is
   * missing. `hierarchy` names the controller, such as `memory`, and matters only with cgroup v1.
   */
  readonly cgroup: (hierarchy: string, file: string) => string
  /** The contents of the host's /proc/stat, which gives the host's total CPU time. */
  readonly host: string
  /**
   * The contents of /proc/PID/net/dev for one of the container's processes, with the container's
   * network traffic counters. Empty if the container uses the host's network.
   */
  readonly interfaces: string
  readonly hostMemoryBytes: number
  readonly cpus: number
  /** The current wall-clock time, in milliseconds. */
  readonly nowMs: number
}

/** The kernel reports some CPU times in ticks of 1/100 s. This is one tick in microseconds. */
const TICK_US = 10_000

export function parseUsage(texts: UsageTexts): ContainerUsage {
  const { version, hostMemoryBytes } = texts
  const own = parseCgroup(texts)
  const limit = own.memoryLimitBytes
  return {
    ...own,
    atMs: texts.nowMs,
    hostCpuUs: parseHostTimes(texts.host).totalUs,
    cpus: texts.cpus,
    memoryLimitBytes: limit > 0 ? Math.min(limit, hostMemoryBytes) : hostMemoryBytes,
    interfaces: parseInterfaces(texts.interfaces),
    unified: version === 2,
  }
}

/**
 * Returns a container's CPU time and memory usage. The memory usage excludes the inactive page
 * cache.
 */
export function parseCounters(texts: CgroupTexts): Pick<ContainerUsage, 'cpuUs' | 'memoryBytes'> {
  const { cpuUs, memoryBytes, memoryFileBytes } = parseCgroup(texts)
  return { cpuUs, memoryBytes: Math.max(0, memoryBytes - memoryFileBytes) }
}

/**
 * Parses /proc/stat and returns the total and the busy time of all CPUs. The total is the sum of
 * the first eight columns. The later columns (guest time) are left out, because the first eight
 * already include them.
 */
export function parseHostTimes(stat: string): {
  readonly totalUs: number
  readonly busyUs: number
} {
  const columns = (/^cpu +(\d.*)$/m.exec(stat)?.[1] ?? '').split(/\s+/).slice(0, 8).map(count)
  const [, , , idle = 0, waitingForDisks = 0] = columns
  const ticks = columns.reduce((sum, value) => sum + value, 0)
  return { totalUs: ticks * TICK_US, busyUs: (ticks - idle - waitingForDisks) * TICK_US }
}

type CgroupTexts = Pick<UsageTexts, 'version' | 'cgroup'>
type CgroupUsage = Omit<ContainerUsage, 'atMs' | 'hostCpuUs' | 'cpus' | 'interfaces' | 'unified'>

function parseCgroup({ version, cgroup }: CgroupTexts): CgroupUsage {
  return version === 1 ? parseCgroupV1(cgroup) : parseCgroupV2(cgroup)
}

function parseCgroupV1(cgroup: UsageTexts['cgroup']): CgroupUsage {
  const times = cgroup('cpuacct', 'cpuacct.stat')
  const disks = cgroup('blkio', 'blkio.throttle.io_service_bytes_recursive')
  return {
    // Use `Number` instead of the `count` helper here. `cpuacct.usage` is in nanoseconds and can
    // exceed JavaScript's largest safe integer, in which case `count` would return 0.
    cpuUs: Math.floor(Number(cgroup('cpuacct', 'cpuacct.usage')) / 1_000),
    cpuUserUs: field(times, 'user') * TICK_US,
    cpuSystemUs: field(times, 'system') * TICK_US,
    memoryBytes: count(cgroup('memory', 'memory.usage_in_bytes')),
    memoryFileBytes: field(cgroup('memory', 'memory.stat'), 'total_inactive_file'),
    memoryLimitBytes: count(cgroup('memory', 'memory.limit_in_bytes')),
    processes: count(cgroup('pids', 'pids.current')),
    processesLimit: count(cgroup('pids', 'pids.max')),
    readBytes: total(disks, / Read (\d+)$/gm),
    writtenBytes: total(disks, / Write (\d+)$/gm),
  }
}

function parseCgroupV2(cgroup: UsageTexts['cgroup']): CgroupUsage {
  const times = cgroup('', 'cpu.stat')
  const disks = cgroup('', 'io.stat')
  return {
    cpuUs: field(times, 'usage_usec'),
    cpuUserUs: field(times, 'user_usec'),
    cpuSystemUs: field(times, 'system_usec'),
    memoryBytes: count(cgroup('', 'memory.current')),
    memoryFileBytes: field(cgroup('', 'memory.stat'), 'inactive_file'),
    memoryLimitBytes: count(cgroup('', 'memory.max')),
    processes: count(cgroup('', 'pids.current')),
    processesLimit: count(cgroup('', 'pids.max')),
    readBytes: total(disks, /\brbytes=(\d+)/g),
    writtenBytes: total(disks, /\bwbytes=(\d+)/g),
  }
}

function parseInterfaces(text: string): readonly InterfaceUsage[] {
  return text.split('\n').flatMap((line) => {
    const [, name, rest] = /^\s*([^\s:]+):\s*(\d.*)$/.exec(line) ?? []
    if (name === undefined || name === 'lo') return []
    const values = (rest ?? '').trim().split(/\s+/).map(count)
    const at = (place: number): number => values[place] ?? 0
    return {
      name,
      receivedBytes: at(0),
      receivedPackets: at(1),
      receivedErrors: at(2),
      receivedDropped: at(3),
      sentBytes: at(8),
      sentPackets: at(9),
      sentErrors: at(10),
      sentDropped: at(11),
    }
  })
}

/**
 * Parses a number. Returns 0 for the word `max` and for very large numbers, because both mean "no
 * limit".
 */
function count(text: string): number {
  const value = Number(text.trim() || 0)
  return Number.isSafeInteger(value) ? value : 0
}

function field(text: string, name: string): number {
  return count(new RegExp(`^${name} (\\d+)$`, 'm').exec(text)?.[1] ?? '')
}

function total(text: string, pattern: RegExp): number {
  return [...text.matchAll(pattern)].reduce((sum, [, value = '']) => sum + count(value), 0)
}
