/**
 * Gives a host with systemd its own part of this machine's cgroups. Without that, a host on a
 * machine with cgroup v1 has no controller: its weights have no effect, and its memory has no end.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { CGROUP_ROOT } from '../../lib/linux-paths.ts'

/** Returns the folders in the hierarchies of cgroup v1 that belong to a cgroup of `newCgroup`. */
export function listV1Folders(cgroup: string): readonly string[] {
  if (existsSync(join(CGROUP_ROOT, 'cgroup.controllers'))) return []
  return readdirSync(CGROUP_ROOT, { withFileTypes: true })
    .filter((entry) => entry.isDirectory() && entry.name !== 'unified')
    .map(({ name }) => join(CGROUP_ROOT, name, basename(cgroup)))
}

/** Limits the host's memory, and returns the value of `V1_CGROUPS` for `SYSTEMD_HOST`. */
export function limitHost(cgroup: string, memoryBytes: number): string {
  const folders = listV1Folders(cgroup)
  for (const folder of folders) {
    mkdirSync(folder)
    // A new cpuset admits no process until it has processors and memory.
    for (const file of ['cpuset.cpus', 'cpuset.mems'])
      if (existsSync(join(folder, file)))
        writeFileSync(join(folder, file), readFileSync(join(folder, '..', file)))
  }
  const limit =
    folders.length === 0
      ? join(cgroup, 'memory.max')
      : join(CGROUP_ROOT, 'memory', basename(cgroup), 'memory.limit_in_bytes')
  writeFileSync(limit, String(memoryBytes))
  return folders.join(' ')
}
