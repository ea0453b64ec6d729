/**
 * Describes the properties of this machine that matter for containers: architecture, kernel, CPUs,
 * memory and the kernel's security features.
 */
import { existsSync, readFileSync } from 'node:fs'
import { availableParallelism, machine, release, totalmem } from 'node:os'
import { NANO_CPUS_PER_CPU } from '../../../lib/amount.ts'
import { type ImagePlatform, parseHostPlatform } from '../../../lib/docker/platform.ts'
import { emptyResources, type Platform, type Resources } from '../../../proto/gen/types.ts'
import { listHeldCapabilities } from '../../containerd/spec/capabilities.ts'
import { listRlimits, parseCeilings, type RlimitCeilings } from '../../containerd/spec/rlimits.ts'
import type { SpecHost } from '../../containerd/spec/spec.ts'
import type { Cgroups } from './cgroup.ts'

export type Machine = {
  /**
   * The operating system and architecture as they appear in node descriptions, such as linux and
   * x86_64.
   */
  readonly platform: Platform
  /** The platform as images name it, with the processor's level, such as linux/amd64/v3. */
  readonly imagePlatform: ImagePlatform
  readonly resources: Resources
  readonly specHost: SpecHost
  readonly warnings: readonly string[]
}

/**
 * The highest capability number in kernel 3.16 (CAP_AUDIT_READ). Used as a fallback if the host's
 * kernel does not report its own.
 */
const CAPABILITY_LAST = 37
const NO_SECCOMP =
  'the kernel does not support seccomp: containers can make any system call; use another kernel'

export function readMachine(cgroups: Cgroups, apparmorProfile: string | undefined): Machine {
  const limits = cgroups.findLimits()
  const hasSeccomp = existsSync('/proc/sys/kernel/seccomp/actions_avail')
  const rlimitCeilings = parseCeilings({
    status: readText('/proc/self/status'),
    limits: readText('/proc/self/limits'),
    openFilesMax: readText('/proc/sys/fs/nr_open'),
  })
  return {
    platform: { os: 'linux', architecture: machine() },
    imagePlatform: parseHostPlatform(process.arch, readText('/proc/cpuinfo')),
    resources: {
      ...emptyResources,
      nanoCpus: Math.min(availableParallelism() * NANO_CPUS_PER_CPU, limits.nanoCpus),
      memoryBytes: Math.min(totalmem(), limits.memoryBytes),
    },
    specHost: {
      architecture: process.arch,
      kernelRelease: release(),
      capabilityLast: readNumber('/proc/sys/kernel/cap_last_cap') ?? CAPABILITY_LAST,
      capabilitiesHeld: listHeldCapabilities(readText('/proc/self/status')),
      cgroupVersion: cgroups.version,
      cgroupFeatures: cgroups.listFeatures(),
      hasSeccomp,
      rlimitCeilings,
      apparmorProfile,
    },
    warnings: [
      ...(hasSeccomp ? [] : [NO_SECCOMP]),
      ...(rlimitCeilings.size > 1 ? [limitWarning(rlimitCeilings)] : []),
    ],
  }
}

function limitWarning(ceilings: RlimitCeilings): string {
  const openFiles = listRlimits(ceilings).find((limit) => limit.type === 'RLIMIT_NOFILE')?.hard
  return `resource limits cannot be raised: containers get ${openFiles} open files; grant CAP_SYS_RESOURCE`
}

function readNumber(path: string): number | undefined {
  const number = Number(readText(path).trim() || Number.NaN)
  return Number.isSafeInteger(number) ? number : undefined
}

function readText(path: string): string {
  return existsSync(path) ? readFileSync(path, 'utf8') : ''
}
