/**
 * Moves the keeper (the daemon's helper process) and containerd out of the daemon's cgroup. They
 * then survive if all processes in that cgroup are killed. This is skipped on hosts with systemd,
 * because `tsswarm-keeper.service` already has its own cgroup.
 */

import { existsSync, mkdirSync, rmdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { CGROUP_ROOT } from '../../lib/linux-paths.ts'

/**
 * The cgroup v1 hierarchies through which a group of processes can be tracked or killed together.
 */
const HIERARCHIES = ['memory', 'pids', 'freezer', 'systemd']

export function hasSystemd(): boolean {
  return existsSync('/run/systemd/system')
}

/** Whether the host uses only cgroup v2, the unified hierarchy. */
export function isUnified(): boolean {
  return existsSync(join(CGROUP_ROOT, 'cgroup.controllers'))
}

/** Returns how runc creates the cgroups of containers. */
export function findCgroupDriver(): 'cgroupfs' | 'systemd' {
  return hasSystemd() && isUnified() ? 'systemd' : 'cgroupfs'
}

/** Returns the parent of a host's containers, as `HostFacts.cgroupParent` has it. */
export function formatCgroupParent(driver: 'cgroupfs' | 'systemd', hash: string): string {
  return driver === 'systemd' ? `tsswarm.slice:tsswarm-${hash}` : `/tsswarm/${hash}`
}

/** Returns the cgroups of a host's containerd and keeper. */
export function listHelperCgroups(hash: string): readonly string[] {
  return ['containerd', 'keeper'].map((name) => `tsswarm/${name}-${hash}`)
}

/**
 * Moves the process into the cgroup `name` in each hierarchy. Returns false if the host has no
 * cgroups or this user is not allowed to change them.
 */
export function enterCgroup(name: string, pid: number): boolean {
  if (hasSystemd()) return false
  const roots = listHierarchies()
  try {
    for (const root of roots) {
      mkdirSync(join(root, name), { recursive: true })
      writeFileSync(join(root, name, 'cgroup.procs'), String(pid))
    }
    return roots.length > 0
  } catch {
    return false
  }
}

/** Moves the process back to the root cgroup of each hierarchy. */
export function leaveCgroup(pid: number): void {
  enterCgroup('', pid)
}

/** Removes the cgroup from each hierarchy, along with any parents that become empty. */
export function removeCgroup(name: string): void {
  for (const root of listHierarchies()) {
    for (let path = name; path !== '.'; path = dirname(path)) {
      try {
        rmdirSync(join(root, path))
      } catch {
        break
      }
    }
  }
}

function listHierarchies(): readonly string[] {
  const roots = isUnified() ? [CGROUP_ROOT] : HIERARCHIES.map((each) => join(CGROUP_ROOT, each))
  return roots.filter((root) => existsSync(join(root, 'cgroup.procs')))
}
