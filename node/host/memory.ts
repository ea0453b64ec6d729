/** Reads how much memory this host has. A host that is a container has only what its cgroup allows. */
import { totalmem } from 'node:os'
import { join } from 'node:path'
import { readText } from '../../lib/io/read-text.ts'
import { CGROUP_ROOT } from '../../lib/linux-paths.ts'
import { LIMIT_FILES } from '../../rules/host/memory.ts'

export function readHostMemoryBytes(cgroupRoot: string = CGROUP_ROOT): number {
  const limits = LIMIT_FILES.map((file) => Number(readText(join(cgroupRoot, file))))
  return Math.min(totalmem(), ...limits.filter((bytes) => bytes > 0))
}
