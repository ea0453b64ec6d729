/**
 * Manages container cgroups for cgroup v1 and v2, with either the cgroupfs or the systemd driver.
 * This file builds cgroup paths and detects OOM kills. It also kills all processes in a cgroup if
 * the container's containerd shim is gone.
 *
 * The containers of a token with a scope share a parent cgroup. So the kernel gives all of them
 * together the weight of one container, and limits the sum of their processes.
 */
import { hash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { totalmem } from 'node:os'
import { basename, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { MIB } from '../../../lib/amount.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { readText } from '../../../lib/io/read-text.ts'
import { systemCodeOf } from '../../../lib/system-error.ts'
import { SIGKILL } from '../../../rules/signal.ts'
import type { CgroupFeature } from '../../containerd/spec/supported-limits.ts'

export type CgroupOptions = {
  /** The mount point of the cgroup file systems. */
  readonly root: string
  readonly driver: 'cgroupfs' | 'systemd'
  /**
   * The parent cgroup of all containers: a path like `/tsswarm/HASH` with cgroupfs, or
   * `tsswarm.slice:tsswarm-HASH` with systemd.
   */
  readonly parent: string
}

/** With cgroup v1, containers leave this much memory to the host, or a third if that is less. */
const HOST_BYTES: number = 768 * MIB
/** Matches the names that `#nameShare` gives. */
const SHARE = /^(?:tsswarm-)?share_/
const KILL_ROUNDS = 50
const ROUND_MS = 20
/** The paths that show each feature with cgroup v1. */
const FEATURE_PATHS: readonly (readonly [CgroupFeature, string])[] = [
  ['memory', 'memory/memory.limit_in_bytes'],
  ['swap', 'memory/memory.memsw.limit_in_bytes'],
  ['swappiness', 'memory/memory.swappiness'],
  ['oomKillDisable', 'memory/memory.oom_control'],
  ['pids', 'pids/cgroup.procs'],
  ['cpuShares', 'cpu/cpu.shares'],
  ['cpuQuota', 'cpu/cpu.cfs_quota_us'],
  ['cpuset', 'cpuset/cpuset.cpus'],
  // Weights need the BFQ scheduler. The root cgroup has its statistics, but no weight.
  ['ioWeight', 'blkio/blkio.bfq.io_serviced'],
  ['ioLimits', 'blkio/blkio.throttle.read_bps_device'],
]
/** The controllers that provide each feature with cgroup v2. */
const FEATURE_CONTROLLERS: readonly (readonly [CgroupFeature, string])[] = [
  ['memory', 'memory'],
  ['pids', 'pids'],
  ['cpuShares', 'cpu'],
  ['cpuQuota', 'cpu'],
  ['cpuset', 'cpuset'],
  ['ioWeight', 'io'],
  ['ioLimits', 'io'],
]

export class Cgroups {
  readonly version: 1 | 2
  readonly #options: CgroupOptions

  constructor(options: CgroupOptions) {
    this.#options = options
    this.version = existsSync(join(options.root, 'cgroup.controllers')) ? 2 : 1
  }

  /** Returns the container's cgroup path in OCI runtime spec format. */
  specPath(taskId: string, share = ''): string {
    const { driver, parent } = this.#options
    const group = this.#nameShare(share)
    if (driver === 'cgroupfs') return join(parent, group, taskId)
    const [slice, prefix] = parent.split(':')
    return `${group || slice}:${prefix}:${taskId}`
  }

  /**
   * Lets a scope's containers have half of the host's processes and threads. Their cgroup must exist.
   * With systemd, `deploy/systemd/tsswarm-.slice.d` does the same.
   */
  async limitShare(share: string): Promise<void> {
    if (share === '' || this.#options.driver === 'systemd') return
    const file = join(this.rootOf('pids'), this.parentPath, this.#nameShare(share), 'pids.max')
    const limits = ['pid_max', 'threads-max'].map((name) => readText(`/proc/sys/kernel/${name}`))
    if (existsSync(file))
      await writeFile(file, String(Math.floor(Math.min(...limits.map(Number)) / 2)))
  }

  /** A digest stands for the token's name, because systemd nests slices at each dash. */
  #nameShare(share: string): string {
    if (share === '') return ''
    const name = `share_${hash('sha256', share).slice(0, 12)}`
    return this.#options.driver === 'systemd' ? `tsswarm-${name}.slice` : name
  }

  /** The path of the cgroup that holds all containers. */
  get parentPath(): string {
    const { driver, parent } = this.#options
    return driver === 'systemd' ? (parent.split(':')[0] ?? '') : parent
  }

  /** Returns the mount point of the hierarchy that has the controller. */
  rootOf(controller: string): string {
    return join(this.#options.root, this.version === 2 ? '' : controller)
  }

  listRoots(): readonly string[] {
    return this.version === 2 ? [this.#options.root] : listChildren(this.#options.root)
  }

  /**
   * Returns the CPU and memory limits that all containers share. They are set on the parent
   * cgroups, such as `tsswarm.slice`. A value is Infinity if there is no limit.
   */
  findLimits(): { readonly nanoCpus: number; readonly memoryBytes: number } {
    const folders = this.#listAncestors()
    const limits = folders.map((folder) => this.#readMemoryLimit(folder))
    // The node's own ceiling does not count, so that reservations that fitted without it still fit.
    if (this.version === 1 && limits.at(-1) === this.findMemoryCeiling().bytes) limits.pop()
    return {
      nanoCpus: Math.min(...folders.map((folder) => this.#readCpuLimit(folder))),
      memoryBytes: Math.min(...limits),
    }
  }

  /** Returns how much memory all containers together may use with cgroup v1 (`priority.ts`). */
  findMemoryCeiling(): { readonly bytes: number; readonly isInEffect: boolean } {
    const limits = this.#listAncestors().map((folder) => this.#readMemoryLimit(folder))
    const hostBytes = Math.min(totalmem(), ...limits.slice(0, -1))
    // The kernel would round to whole pages.
    const bytes = Math.floor((hostBytes - Math.min(HOST_BYTES, hostBytes / 3)) / MIB) * MIB
    return { bytes, isInEffect: Math.min(...limits) <= bytes }
  }

  /** Returns the cgroups from the root down to the containers' parent. */
  #listAncestors(): readonly string[] {
    const names = this.parentPath.split('/').filter(Boolean)
    return ['', ...names.map((_, at) => names.slice(0, at + 1).join('/'))]
  }

  /**
   * Returns the CPUs that containers can be pinned to, in the kernel's list format, such as `0-3`.
   * Returns undefined if CPU pinning is unavailable.
   */
  findCpus(): string | undefined {
    const isUnified = this.version === 2
    return this.#readWords(isUnified ? 'cpuset.cpus.effective' : 'cpuset/cpuset.effective_cpus')[0]
  }

  #readCpuLimit(folder: string): number {
    const [quota, period] =
      this.version === 2
        ? this.#readWords(`${folder}/cpu.max`)
        : ['quota', 'period'].flatMap((name) => this.#readWords(`cpu/${folder}/cpu.cfs_${name}_us`))
    const limit = (Number(quota) / Number(period)) * 1e9
    return limit > 0 ? Math.round(limit) : Number.POSITIVE_INFINITY
  }

  #readMemoryLimit(folder: string): number {
    const file =
      this.version === 2 ? `${folder}/memory.max` : `memory/${folder}/memory.limit_in_bytes`
    const limit = Number(this.#readWords(file)[0])
    return limit > 0 ? limit : Number.POSITIVE_INFINITY
  }

  /**
   * Reads a cgroup file and splits it at whitespace. Returns an empty list if the file does not
   * exist. Missing files are normal: the root cgroup lacks some, and the containers' parent cgroup
   * does not exist until the first container starts.
   */
  #readWords(file: string): readonly string[] {
    try {
      return readFileSync(join(this.#options.root, file), 'utf8').trim().split(/\s+/)
    } catch {
      return []
    }
  }

  /** Returns the kinds of resource settings that this host supports. */
  listFeatures(): ReadonlySet<CgroupFeature> {
    const { root } = this.#options
    if (this.version === 1)
      return new Set(
        FEATURE_PATHS.filter(([, path]) => existsSync(join(root, path))).map(([name]) => name),
      )
    const controllers = this.#readWords('cgroup.controllers')
    const found = FEATURE_CONTROLLERS.filter(([, controller]) => controllers.includes(controller))
    const features = new Set(found.map(([name]) => name))
    // The root cgroup has no `memory.swap.max`, unless it is the root of a cgroup namespace.
    const folders = [root, ...listChildren(root)]
    if (folders.some((folder) => existsSync(join(folder, 'memory.swap.max')))) features.add('swap')
    return features
  }

  /**
   * Returns how many of the container's processes the kernel killed for lack of memory. Returns
   * undefined if the cgroup is gone.
   */
  findOomKills(taskId: string): number | undefined {
    const file = this.version === 2 ? 'memory.events' : 'memory.oom_control'
    const [, count] = /^oom_kill (\d+)$/m.exec(this.readText(taskId, 'memory', file)) ?? []
    return count === undefined ? undefined : Number(count)
  }

  /**
   * Kills all processes in the container's cgroup. Throws SwarmError `unavailable` if one of them
   * does not exit.
   */
  async killAll(taskId: string): Promise<void> {
    const folders = this.#folders(taskId)
    const [only] = folders
    if (this.version === 2 && only !== undefined) {
      await writeFile(join(only, 'cgroup.kill'), '1').catch(() => undefined)
    }
    for (let round = 0; round < KILL_ROUNDS; round++) {
      const pids = folders.flatMap(listPids)
      if (pids.length === 0) return
      for (const pid of pids) kill(pid)
      await delay(ROUND_MS)
    }
    throw new SwarmError('unavailable', `processes of task ${taskId} cannot be killed`, {
      retriable: true,
    })
  }

  /**
   * Kills all container processes in one session (see `setsid`). `sessionId` is the session
   * leader's PID. Throws SwarmError `internal` if a process does not exit in time.
   */
  async killSession(taskId: string, sessionId: number, timeoutMs: number): Promise<void> {
    for (let waitedMs = 0; waitedMs <= timeoutMs; waitedMs += ROUND_MS) {
      const members = this.listPids(taskId).filter((pid) => sessionOf(pid) === sessionId)
      if (members.length === 0) return
      for (const pid of members) kill(pid)
      await delay(ROUND_MS)
    }
    throw new SwarmError('internal', `a process of task ${taskId} cannot be killed`)
  }

  /**
   * Returns the PIDs of all processes in the container, including health checks and `docker exec`
   * commands.
   */
  listPids(taskId: string): readonly number[] {
    // With cgroup v1, the container has one folder per controller. All of them list the same
    // processes, so reading the first one is enough.
    const [folder] = this.#folders(taskId)
    return folder === undefined ? [] : listPids(folder)
  }

  /**
   * Returns the contents of a file in the container's cgroup, or an empty string if the file is
   * missing. `hierarchy` names the controller, such as `memory`, and matters only with cgroup v1.
   */
  readText(taskId: string, hierarchy: string, file: string): string {
    const [folder] = this.#folders(taskId, hierarchy)
    return folder === undefined ? '' : readText(join(folder, file))
  }

  /** Returns the file that freezes a container, or undefined if it has no processes. */
  findFreezer(taskId: string): string | undefined {
    if (this.listPids(taskId).length === 0) return undefined
    const [folder] = this.#folders(taskId, 'freezer')
    if (folder !== undefined)
      return join(folder, this.version === 2 ? 'cgroup.freeze' : 'freezer.state')
    throw new SwarmError(
      'failed-precondition',
      `container ${taskId} cannot be paused: mount the cgroup controller freezer`,
    )
  }

  /**
   * Returns the existing folders of the container's cgroup. With cgroup v1, there is one per
   * controller.
   */
  #folders(taskId: string, hierarchy?: string): readonly string[] {
    const { root } = this.#options
    const { parentPath } = this
    const name = this.#nameContainer(taskId)
    const roots =
      this.version === 2
        ? [root]
        : readdirSync(root)
            .filter((each) => hierarchy === undefined || each === hierarchy)
            .map((each) => join(root, each))
    return roots.flatMap((each) => findContainer(join(each, parentPath), name) ?? [])
  }

  #nameContainer(taskId: string): string {
    const { driver, parent } = this.#options
    return driver === 'cgroupfs' ? taskId : `${parent.split(':')[1]}-${taskId}.scope`
  }
}

/** Looks for a container's cgroup in `parent`, and then in the cgroups of the scopes. */
function findContainer(parent: string, name: string): string | undefined {
  const findIn = (folders: readonly string[]): string | undefined =>
    folders.map((folder) => join(folder, name)).find((folder) => existsSync(folder))
  return (
    findIn([parent]) ?? findIn(listChildren(parent).filter((each) => SHARE.test(basename(each))))
  )
}

/**
 * Returns the processes of a cgroup and of all cgroups below it. Programs such as systemd and
 * dockerd move their processes into child cgroups, and `cgroup.procs` lists only direct members.
 */
function listPids(folder: string): readonly number[] {
  const own = readText(join(folder, 'cgroup.procs')).split('\n').map(Number)
  // The kernel lists a process outside the daemon's PID namespace as 0.
  return [...own.filter((pid) => pid > 0), ...listChildren(folder).flatMap(listPids)]
}

function listChildren(folder: string): readonly string[] {
  try {
    const entries = readdirSync(folder, { withFileTypes: true })
    return entries.filter((entry) => entry.isDirectory()).map(({ name }) => join(folder, name))
  } catch {
    // A cgroup can be removed at any time.
    return []
  }
}

/**
 * Returns the session ID of the process. Returns undefined if the process is gone or is a zombie.
 */
function sessionOf(pid: number): number | undefined {
  const text = readText(`/proc/${pid}/stat`)
  // In `/proc/PID/stat`, the process name is in parentheses and can itself contain parentheses.
  // So the other fields start after the last `)`.
  const [state, , , session] = text.slice(text.lastIndexOf(')') + 2).split(' ')
  return text === '' || state === 'Z' ? undefined : Number(session)
}

function kill(pid: number): void {
  try {
    process.kill(pid, SIGKILL)
  } catch (error) {
    if (systemCodeOf(error) !== 'ESRCH') throw error
  }
}
