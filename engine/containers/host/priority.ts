/**
 * Puts the swarm's own processes before containers that use up the host (docs/overload.md). Under
 * systemd, `deploy/systemd/tsswarmd.slice` has the weights and protections. This file adds what a
 * unit cannot do. A write that the kernel refuses is no error: `listWarnings` reads what is in
 * effect, for `tsswarm doctor`.
 */
import { existsSync, mkdirSync, readdirSync, realpathSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { readText } from '../../../lib/io/read-text.ts'
import type { Cgroups } from './cgroup.ts'

export type PriorityHost = {
  readonly cgroups: Cgroups
  /** The text of /proc/self/cgroup. */
  readonly readMemberships: () => string
  /** The folder in sysfs of the device that holds the state directory. */
  readonly device: string
  /** While this file exists, the containers get no common memory limit. */
  readonly exemptionPath: string
}

const SLICE = 'tsswarmd.slice'
const UNITS = ['tsswarm-keeper.service', 'tsswarm.service']
/** With cgroup v1 and without the units, all daemons of a machine share this cgroup. */
const OWN = 'tsswarmd'
/** Ten times the default, as in the slice. */
const OWN_SHARES = 10_240
/** If the containers already use this share of the common limit, the limit could kill one of them. */
const CROWDED = 0.75
const USE_UNITS = "run the daemon with the installer's systemd units, on a host with cgroup v2"

/** The weight is that of `nice -n 10`. The arguments after the folder are the command. */
const JOIN_CONTAINERS = `{
  mkdir -p "$0" && echo $$ >"$0/cgroup.procs"
  echo 10 >"$0/cpu.weight" || echo 102 >"$0/cpu.shares"
} 2>/dev/null
exec "$@"`

export class Priority {
  readonly #host: PriorityHost
  readonly #cgroups: Cgroups

  constructor(host: PriorityHost) {
    this.#host = host
    this.#cgroups = host.cgroups
  }

  /**
   * Runs before the keeper starts, which inherits the cgroup. `helpers` are the cgroups of a keeper
   * and a containerd that run already without systemd.
   */
  claim(pid: number, helpers: readonly string[]): void {
    this.#gatherUnits()
    if (this.#cgroups.version === 2) return
    this.#limitContainers()
    // A daemon that a supervisor has put into a cgroup must not escape from that cgroup's limits.
    if (this.#findOwn('cpu') !== '/') return
    const cpu = this.#cgroups.rootOf('cpu')
    write(join(cpu, OWN), 'cpu.shares', OWN_SHARES)
    // Some kernels admit the keeper's real-time thread only to a cgroup that has time for it.
    write(join(cpu, OWN), 'cpu.rt_runtime_us', readText(join(cpu, 'cpu.rt_runtime_us')))
    write(join(cpu, OWN), 'cgroup.procs', pid)
    for (const name of helpers) moveAll(join(this.#cgroups.rootOf('pids'), name), join(cpu, OWN))
  }

  /** Returns a command prefix that runs a program with a low CPU weight in the containers' cgroup. */
  formatBackground(): readonly string[] {
    const folder = join(this.#cgroups.rootOf('cpu'), this.#cgroups.parentPath, 'background')
    return ['sh', '-c', JOIN_CONTAINERS, folder]
  }

  listWarnings(): readonly string[] {
    const isUnified = this.#cgroups.version === 2
    const hasMemory = isUnified
      ? this.#readTop('memory', this.#findOwn('memory'), 'memory.min') > 0
      : this.#cgroups.findMemoryCeiling().isInEffect
    const { exemptionPath } = this.#host
    const isExempt = !isUnified && !hasMemory && existsSync(exemptionPath)
    const lacking = [
      ...(this.#isAhead('cpu', isUnified ? 'cpu.weight' : 'cpu.shares') ? [] : ['processor time']),
      ...(hasMemory || isExempt ? [] : ['memory']),
    ]
    const disk = this.#findDiskFix()
    return [
      ...(lacking.length > 0 ? [formatWarning(lacking.join(' or '), USE_UNITS)] : []),
      ...(isExempt
        ? [formatWarning('memory', `to limit the containers, delete ${exemptionPath} and reboot`)]
        : []),
      ...(disk === undefined ? [] : [formatWarning('disk bandwidth', disk)]),
    ]
  }

  /** containerd, the shims, HAProxy and QEMU outlive an upgrade from units without the slice. */
  #gatherUnits(): void {
    for (const root of this.#cgroups.listRoots()) {
      // The keeper's unit has no cgroup if the daemon has started the keeper.
      const target = UNITS.map((unit) => join(root, SLICE, unit)).find((path) => existsSync(path))
      if (target === undefined) continue
      for (const unit of UNITS) moveAll(join(root, 'system.slice', unit), target)
    }
  }

  /** cgroup v1 cannot protect memory, so the containers get a common limit instead. */
  #limitContainers(): void {
    const { bytes, isInEffect } = this.#cgroups.findMemoryCeiling()
    const root = this.#cgroups.rootOf('memory')
    if (isInEffect || !existsSync(join(root, 'cgroup.procs'))) return
    const folder = join(root, this.#cgroups.parentPath)
    const { exemptionPath } = this.#host
    const usages = readText(join(folder, 'memory.stat')).matchAll(/^total_(?:rss|shmem) (\d+)$/gm)
    const usedBytes = [...usages].reduce((sum, [, amount]) => sum + Number(amount), 0)
    // The file keeps the limit off after a reboot, when the containers have not started yet.
    if (usedBytes > CROWDED * bytes) write(dirname(exemptionPath), basename(exemptionPath), '')
    if (usedBytes > CROWDED * bytes || existsSync(exemptionPath)) return
    // Before Linux 5.11, a limit may leave the cgroups below out.
    write(folder, 'memory.use_hierarchy', 1)
    write(folder, 'memory.limit_in_bytes', bytes)
  }

  /** Returns undefined if the disk prefers the daemon. */
  #findDiskFix(): string | undefined {
    const controller = this.#cgroups.version === 2 ? 'io' : 'blkio'
    const costs = readText(join(this.#cgroups.rootOf(controller), 'io.cost.qos'))
    for (const disk of listDisks(this.#host.device)) {
      const scheduler = join(disk, 'queue/scheduler')
      const hasCosts = `\n${costs}`.includes(`\n${readText(join(disk, 'dev')).trim()} enable=1`)
      if (!hasCosts && !readText(scheduler).includes('[bfq]'))
        return `select the I/O scheduler bfq in ${scheduler}, and run 'systemctl daemon-reload'`
      if (!this.#isAhead(controller, hasCosts ? 'io.weight' : `${controller}.bfq.weight`))
        return USE_UNITS
    }
    return undefined
  }

  /** Whether the daemon has a higher weight than the containers, which may have no cgroup yet. */
  #isAhead(controller: string, file: string): boolean {
    const usual = file === 'cpu.shares' ? 1_024 : 100
    const theirs = this.#readTop(controller, this.#cgroups.parentPath, file) || usual
    return this.#readTop(controller, this.#findOwn(controller), file) > theirs
  }

  /** Reads a setting of the top-level cgroup above `path`. The kernel compares weights at that level. */
  #readTop(controller: string, path: string, file: string): number {
    const top = path.split('/').find((name) => name !== '') ?? ''
    const text = readText(join(this.#cgroups.rootOf(controller), top, file))
    return Number(/\d+/.exec(text)?.[0] ?? 0)
  }

  /** Returns an empty text if the host lacks the controller. */
  #findOwn(controller: string): string {
    const name = this.#cgroups.version === 2 ? '' : controller
    const lines = this.#host.readMemberships().matchAll(/^\d+:([^:]*):(.*)$/gm)
    return [...lines].find(([, names = '']) => names.split(',').includes(name))?.[2] ?? ''
  }
}

function formatWarning(resource: string, fix: string): string {
  return `containers that use all ${resource} can delay this node, because the kernel does not put it first: ${fix}`
}

/** Returns the disks under a partition, a logical volume or an array. btrfs names no device. */
function listDisks(device: string): readonly string[] {
  if (!existsSync(device)) return []
  const path = realpathSync(device)
  if (existsSync(join(path, 'partition'))) return listDisks(dirname(path))
  const below = join(path, 'slaves')
  const parts = existsSync(below) ? readdirSync(below) : []
  return parts.length === 0 ? [path] : parts.flatMap((name) => listDisks(join(below, name)))
}

function moveAll(from: string, to: string): void {
  for (const pid of readText(join(from, 'cgroup.procs')).match(/^[1-9]\d*$/gm) ?? [])
    write(to, 'cgroup.procs', pid)
}

function write(folder: string, file: string, value: string | number): void {
  try {
    mkdirSync(folder, { recursive: true })
    writeFileSync(join(folder, file), String(value))
  } catch {
    // The host lacks the setting or forbids it, or the process has ended.
  }
}
