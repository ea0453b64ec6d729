/**
 * Builds the seccomp profile for one container on one host. The profile determines which system
 * calls the container may use. The starting point is the default profile (`seccomp-profile.ts`) or
 * the service's custom profile. A rule is kept only if the container and host meet its conditions.
 * With the default profile, a system call that no rule allows fails with EPERM.
 */

import type { SeccompCalls, SeccompProfile } from '../../../rules/seccomp-profile.ts'
import { isAtLeast } from './kernel-release.ts'
import type { OciSeccomp, OciSyscall } from './oci.ts'
import { listAllocationRules, SECCOMP_RULES, type SeccompRule } from './seccomp-profile.ts'

export type SeccompFacts = {
  /** The CPU architecture as Node.js names it, such as x64 or arm64. */
  readonly architecture: string
  /** The kernel's release as uname reports it, such as 6.1.0-18-amd64. */
  readonly kernelRelease: string
  /** The capabilities that the container's processes can have (the bounding set). */
  readonly capabilities: readonly string[]
  /** If this is set, one call of `fallocate` may take no more. */
  readonly allocationBytesMax?: number | undefined
}

const EPERM = 1

/**
 * Maps a host's CPU architecture to the architectures whose programs it can run. For example, a
 * 64-bit host also runs 32-bit programs. A host that is not listed runs only its native
 * architecture.
 */
const ARCHITECTURES: Readonly<Record<string, readonly string[]>> = {
  x64: ['SCMP_ARCH_X86_64', 'SCMP_ARCH_X86', 'SCMP_ARCH_X32'],
  arm64: ['SCMP_ARCH_AARCH64', 'SCMP_ARCH_ARM'],
}

/**
 * The architecture names used in Docker's seccomp profiles, where they differ from the Node.js
 * names.
 */
const DOCKER_ARCHITECTURES: Readonly<Record<string, string>> = {
  x64: 'amd64',
  ia32: 'x86',
  ppc64: 'ppc64le',
}

/**
 * Returns the default seccomp profile in runc's format, with the rules that apply to this container
 * and host.
 */
export function evaluateSeccomp(facts: SeccompFacts): OciSeccomp {
  return {
    defaultAction: 'SCMP_ACT_ERRNO',
    defaultErrnoRet: EPERM,
    architectures: ARCHITECTURES[facts.architecture] ?? [],
    syscalls: [...SECCOMP_RULES, ...listAllocationRules(facts.allocationBytesMax)]
      .filter((rule) => defaultRuleApplies(rule, facts))
      .map(toSyscall),
  }
}

/**
 * Converts a service's own seccomp profile to runc's format. Rules in the profile can have
 * conditions, such as a capability or a kernel version. As in Docker, a rule is left out if this
 * container or host does not meet its conditions.
 */
export function evaluateProfile(profile: SeccompProfile, facts: SeccompFacts): OciSeccomp {
  const { defaultAction, defaultErrnoRet, flags } = profile
  const native = ARCHITECTURES[facts.architecture]?.[0]
  const mapped = profile.archMap.find(({ architecture }) => architecture === native)
  return {
    defaultAction,
    ...(defaultErrnoRet === undefined ? {} : { defaultErrnoRet }),
    architectures:
      mapped === undefined
        ? profile.architectures
        : [mapped.architecture, ...mapped.subArchitectures],
    ...(flags.length === 0 ? {} : { flags }),
    syscalls: profile.syscalls
      .filter((calls) => profileRuleApplies(calls, facts))
      .map(({ names, action, errnoRet, args }) => ({
        names,
        action,
        args,
        ...(errnoRet === undefined ? {} : { errnoRet }),
      })),
  }
}

function profileRuleApplies({ includes, excludes }: SeccompCalls, facts: SeccompFacts): boolean {
  const { capabilities, kernelRelease } = facts
  const architecture = DOCKER_ARCHITECTURES[facts.architecture] ?? facts.architecture
  const isExcluded =
    excludes.arches.includes(architecture) ||
    excludes.caps.some((name) => capabilities.includes(name)) ||
    (excludes.minKernel !== undefined && isAtLeast(kernelRelease, excludes.minKernel))
  return (
    !isExcluded &&
    (includes.arches.length === 0 || includes.arches.includes(architecture)) &&
    includes.caps.every((name) => capabilities.includes(name)) &&
    (includes.minKernel === undefined || isAtLeast(kernelRelease, includes.minKernel))
  )
}

function defaultRuleApplies(rule: SeccompRule, facts: SeccompFacts): boolean {
  const has = (name: string): boolean => facts.capabilities.includes(name)
  if (rule.capabilities !== undefined && !rule.capabilities.some(has)) return false
  if (rule.withoutCapabilities?.some(has) === true) return false
  if (rule.architectures?.includes(facts.architecture) === false) return false
  return rule.kernel === undefined || isAtLeast(facts.kernelRelease, rule.kernel)
}

function toSyscall(rule: SeccompRule): OciSyscall {
  return {
    names: rule.names,
    action: rule.errno === undefined ? 'SCMP_ACT_ALLOW' : 'SCMP_ACT_ERRNO',
    ...(rule.errno === undefined ? {} : { errnoRet: rule.errno }),
    ...(rule.args === undefined ? {} : { args: rule.args }),
  }
}
