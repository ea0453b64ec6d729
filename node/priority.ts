/** Applies `engine/containers/host/priority.ts` to this daemon and its host. */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { Cgroups } from '../engine/containers/host/cgroup.ts'
import { Priority } from '../engine/containers/host/priority.ts'
import { toDeviceFolder } from '../engine/volumes/blocks/device-stat.ts'
import { readText } from '../lib/io/read-text.ts'
import { CGROUP_ROOT } from '../lib/linux-paths.ts'
import { findCgroupDriver, formatCgroupParent, listHelperCgroups } from './keeper/cgroup.ts'
import type { HostPaths } from './keeper/host-paths.ts'

/** Puts the daemon and its helpers before the containers, as far as the host allows it. */
export function claimPriority({ hash, stateDirectory }: HostPaths): Priority {
  const driver = findCgroupDriver()
  const priority = new Priority({
    cgroups: new Cgroups({ root: CGROUP_ROOT, driver, parent: formatCgroupParent(driver, hash) }),
    readMemberships: () => readText('/proc/self/cgroup'),
    device: toDeviceFolder(statSync(stateDirectory).dev),
    exemptionPath: join(stateDirectory, 'no-memory-limit'),
  })
  priority.claim(process.pid, listHelperCgroups(hash))
  return priority
}
