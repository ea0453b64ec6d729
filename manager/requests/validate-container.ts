/**
 * Validates these container options: extra /etc/hosts entries, DNS servers, groups, sysctls,
 * ulimits, OOM scores and seccomp profiles. The error messages are those of Docker and runc.
 */

import { findAddress } from '../../lib/cidr.ts'
import { isGatewayLine } from '../../lib/docker/network-options.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { ContainerSpec, TaskSpec, Ulimit } from '../../proto/gen/specs.ts'
import { parseSeccompProfile } from '../../rules/seccomp-profile.ts'
import { REACHABLE } from '../../rules/swarm-ports.ts'
import { hasUlimit, NO_LIMIT } from '../../rules/ulimit.ts'
import { HOST_NETWORK } from '../model/networks.ts'

/**
 * The maximum size of a seccomp profile, in bytes. It is limited because every task of the service
 * holds a copy. Docker's default profile is about 13,000 bytes.
 */
const SECCOMP_PROFILE_BYTES_MAX = 65_536
const OOM_SCORE_MAX = 1_000
const KERNEL_SYSCTLS =
  /^(?:kernel\.(?:msgmax|msgmnb|msgmni|sem|shmall|shmmax|shmmni|shm_rmid_forced)|fs\.mqueue\..+)$/

export function checkHostOptions(container: ContainerSpec, { networks }: TaskSpec): void {
  const { hosts, dns, groups, sysctls, ulimits, oomScoreAdj } = container
  for (const line of hosts) checkHost(line)
  for (const server of dns?.nameservers ?? [])
    if (findAddress(server) === undefined)
      throw refusal('DNSConfig.Nameservers', `invalid IP address: ${server}`)
  for (const domain of dns?.search ?? [])
    if (!/^ *\S[\S ]*$/.test(domain))
      throw refusal('DNSConfig.Search', `"${domain}" is not one line of domains`)
  for (const word of [...(dns?.options ?? []), ...groups])
    if (!/^\S+$/.test(word)) throw refusal('DNSConfig, Groups', `"${word}" is not one word`)
  const isOnHost = networks.some(({ target }) => target === HOST_NETWORK)
  const shared = { network: isOnHost, ipc: container.ipcHost }
  for (const [name, value] of sysctls) checkSysctl(name, value, shared)
  for (const ulimit of ulimits) checkUlimit(ulimit, ulimits)
  if (Math.abs(oomScoreAdj) > OOM_SCORE_MAX)
    throw refusal(
      'OomScoreAdj',
      `invalid value ${oomScoreAdj}, range for oom score adj is [-1000, 1000]`,
    )
  for (const name of container.reach)
    if (!REACHABLE.some((each) => each === name))
      throw refusal('Reach', `"${name}" is unknown: use ${REACHABLE.join(' or ')}`)
  if (container.seccompProfile !== '') checkSeccompProfile(container.seccompProfile)
}

function checkHost(line: string): void {
  const [address = '', ...names] = line.split(/[ \t]+/)
  const hasAddress = isGatewayLine(line) || findAddress(address) !== undefined
  if (hasAddress && names.length > 0 && !/[\n\0#]/.test(line)) return
  throw refusal('Hosts', `"${line}" is not an IP address and names`)
}

/**
 * Checks a kernel parameter (sysctl) of a container. `shared` has one flag for the network
 * namespace and one for the IPC namespace. A flag is true if the container shares that namespace
 * with the host. Parameters of a shared namespace are refused, because they would change the host.
 */
function checkSysctl(
  name: string,
  value: string,
  shared: { readonly network: boolean; readonly ipc: boolean },
): void {
  if (/[\n\0]/.test(value)) throw refusal('Sysctls', `the value of ${name} is not one line`)
  if (KERNEL_SYSCTLS.test(name)) {
    if (!shared.ipc) return
    throw refusal('Sysctls', `sysctl "${name}" not allowed in host ipc namespace`)
  }
  if (!/^net\.[^/\0]+$/.test(name))
    throw refusal('Sysctls', `sysctl "${name}" is not in a separate kernel namespace`)
  if (shared.network)
    throw refusal('Sysctls', `sysctl "${name}" not allowed in host network namespace`)
}

function checkSeccompProfile(text: string): void {
  const { length } = new TextEncoder().encode(text)
  if (length > SECCOMP_PROFILE_BYTES_MAX)
    throw refusal(
      'Privileges.Seccomp.Profile',
      `${length} bytes exceed the limit of ${SECCOMP_PROFILE_BYTES_MAX}`,
    )
  parseSeccompProfile(text)
}

function checkUlimit({ name, soft, hard }: Ulimit, all: readonly Ulimit[]): void {
  if (!hasUlimit(name)) throw refusal('Ulimits', `invalid ulimit type: ${name}`)
  if (all.filter((other) => other.name === name).length > 1)
    throw refusal('Ulimits', `${name} is given twice`)
  if (soft < NO_LIMIT || hard < NO_LIMIT)
    throw refusal(
      'Ulimits',
      `${name}: ${Math.min(soft, hard)} is not a valid limit, use -1 for no limit`,
    )
  const isAbove = hard !== NO_LIMIT && (soft === NO_LIMIT || soft > hard)
  if (isAbove)
    throw refusal(
      'Ulimits',
      `${name}: ulimit soft limit must be less than or equal to hard limit: ${soft} > ${hard}`,
    )
}

function refusal(field: string, message: string): SwarmError {
  return new SwarmError('invalid-argument', `ContainerSpec.${field}: ${message}`)
}
