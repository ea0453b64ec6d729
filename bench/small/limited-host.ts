/** Measures the memory of a simulated host whose processes are all under one limit of cgroup v1. */
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { netnsOf } from '../../deploy/quickstart/hosts.ts'
import { defined } from '../../lib/assert.ts'
import { readText } from '../../lib/io/read-text.ts'
import { CGROUP_ROOT } from '../../lib/linux-paths.ts'
import type { BareHosts, Name } from '../../test/e2e/machine-hosts.ts'
import { NET } from '../day/site.ts'

const HIERARCHY = join(CGROUP_ROOT, 'memory')
export const canLimit: boolean = existsSync(join(HIERARCHY, 'memory.limit_in_bytes'))

export const TOTAL = 'all at once'
/** The first pattern that matches a process's command line decides. */
const KINDS: readonly (readonly [string, RegExp])[] = [
  ['restic', /^\S*restic /],
  ['storage daemons', /^\S*qemu-storage-daemon /],
  ['shims and runc', /^\S*(?:containerd-shim|runc)/],
  ['containerd', /^\S*containerd /],
  ['HAProxy', /^\S*haproxy /],
]
const UNITS: Readonly<Record<string, string>> = {
  'tsswarm.service': 'daemon',
  'tsswarm-keeper.service': 'keeper and its helpers',
}

export class LimitedHost {
  readonly name: Name
  /** The most bytes that could not be reclaimed, for each kind of process and for `TOTAL`. */
  readonly peaks = new Map<string, number>()
  readonly #hosts: BareHosts
  #cgroup = ''

  constructor(hosts: BareHosts, name: Name) {
    this.#hosts = hosts
    this.name = name
  }

  /** Completes the limit of `BareHosts` after the host has booted. */
  enclose(bytes: number): void {
    const init = readText(this.#hosts.pathOn(this.name, '/proc/1/cgroup'))
    this.#cgroup = join(
      HIERARCHY,
      defined(/:memory:\/([^/\n]+)/.exec(init)?.[1], 'the host has a limit'),
    )
    // The SSH server has not been started by systemd.
    for (const pid of this.listOutsiders()) writeFileSync(join(this.#cgroup, 'cgroup.procs'), pid)
    // Node.js sizes its heap by this file, and does not see the limit of a parent cgroup.
    const size = `${Math.floor(bytes / 1_024)} kB`
    this.#hosts.runOn(
      this.name,
      `printf '%s: ${size}\\n' MemTotal MemFree MemAvailable >/run/meminfo
      mount --bind /run/meminfo /proc/meminfo`,
    )
  }

  /** Returns the present use, and raises the peaks. */
  measure(): ReadonlyMap<string, number> {
    const used = new Map<string, number>()
    if (this.#cgroup === '') return used
    for (const pid of listPids(this.#cgroup)) {
      const kind = getKind(pid)
      const bytes = 1_024 * readNumber(readText(`/proc/${pid}/status`), 'RssAnon:')
      used.set(kind, (used.get(kind) ?? 0) + bytes)
    }
    const stat = this.#read('memory.stat')
    const shared = readNumber(stat, 'total_shmem')
    // This includes the caches of inodes, which the kernel could free.
    const kernel = Number(this.#read('memory.kmem.usage_in_bytes'))
    used.set('shared memory', shared).set('kernel', kernel)
    used.set(TOTAL, readNumber(stat, 'total_rss') + shared + kernel)
    for (const [kind, bytes] of used)
      this.peaks.set(kind, Math.max(bytes, this.peaks.get(kind) ?? 0))
    return used
  }

  /** Returns the processes in the host's network or in systemd's tree that the limit does not hold. */
  listOutsiders(): readonly string[] {
    const netns = netnsOf(NET, `h-${this.name}`)
    const all = [
      ...toLines(execFileSync('ip', ['netns', 'pids', netns], { encoding: 'utf8' })),
      ...listPids(join(CGROUP_ROOT, 'unified', basename(this.#cgroup))),
    ]
    const own = `:memory:/${basename(this.#cgroup)}`
    // A process that ends loses its command line before it loses its cgroups.
    return all.filter((pid) => !readText(`/proc/${pid}/cgroup`).includes(own) && readCommand(pid))
  }

  #read(file: string): string {
    return readText(join(this.#cgroup, file))
  }
}

/** Counts for the whole machine, because a cgroup's own count ends with that cgroup. */
export function countKills(): number {
  return readNumber(readText('/proc/vmstat'), 'oom_kill')
}

function listPids(cgroup: string): readonly string[] {
  const own = toLines(readText(join(cgroup, 'cgroup.procs')))
  return [...own, ...listChildren(cgroup).flatMap((name) => listPids(join(cgroup, name)))]
}

function listChildren(cgroup: string): readonly string[] {
  try {
    const entries = readdirSync(cgroup, { withFileTypes: true })
    return entries.filter((entry) => entry.isDirectory()).map(({ name }) => name)
  } catch {
    // A cgroup ends with its container.
    return []
  }
}

function getKind(pid: string): string {
  const cgroup = /:memory:.*/.exec(readText(`/proc/${pid}/cgroup`))?.[0] ?? ''
  if (/\/tsswarm(?:\.slice)?\//.test(cgroup)) return 'containers'
  const command = readCommand(pid)
  const [kind] = KINDS.find(([, pattern]) => pattern.test(command)) ?? []
  return kind ?? UNITS[basename(cgroup)] ?? 'systemd and SSH'
}

function readCommand(pid: string): string {
  return readText(`/proc/${pid}/cmdline`).replaceAll('\0', ' ')
}

function readNumber(text: string, key: string): number {
  return Number(new RegExp(`^${key}\\s+(\\d+)`, 'm').exec(text)?.[1] ?? 0)
}

function toLines(text: string): readonly string[] {
  return text.split('\n').filter(Boolean)
}
