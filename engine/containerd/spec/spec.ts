/**
 * Creates the OCI runtime spec for runc from a task, its image and the host. The spec explicitly
 * sets limits, umask, OOM score, masked and read-only paths, devices, capabilities and seccomp.
 * Otherwise these settings would be inherited from containerd or have dangerous defaults
 * (docs/containers.md). The values match Docker's defaults, so images behave the same.
 */

import { NANO_CPUS_PER_CPU } from '../../../lib/amount.ts'
import { DEFAULT_PATH } from '../../../lib/docker/defaults.ts'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { CGROUP_ROOT, RESOLV_CONF } from '../../../lib/linux-paths.ts'
import type { ContainerSpec, ResourceRequirements, TaskSpec } from '../../../proto/gen/specs.ts'
import { emptyStandaloneOptions, type StandaloneOptions } from '../../../proto/gen/standalone.ts'
import { parseSeccompProfile } from '../../../rules/seccomp-profile.ts'
import { NO_LIMIT } from '../../../rules/ulimit.ts'
import type { ImageConfig } from '../../runtime/node-image.ts'
import { listCapabilities, newCapabilitySets } from './capabilities.ts'
import { ALL_ACCESS, type DeviceEdits } from './device-edits.ts'
import { parseDeviceRule } from './device-rule.ts'
import { deferReadOnly, withSourceFlags, withTmpfsOwner } from './mounts.ts'
import type { OciDeviceRule, OciMount, OciResources, OciSpec } from './oci.ts'
import { isPlainAnnotation } from './reserved-names.ts'
import { listRlimits, type RlimitCeilings } from './rlimits.ts'
import { evaluateProfile, evaluateSeccomp, type SeccompFacts } from './seccomp.ts'
import { type CgroupFeature, selectSupported } from './supported-limits.ts'
import type { ContainerUser } from './user.ts'

export type SpecHost = {
  /** The CPU architecture as Node.js names it, such as x64 or arm64. */
  readonly architecture: string
  readonly kernelRelease: string
  /** The highest capability number that the host's kernel supports. */
  readonly capabilityLast: number
  /** The daemon's capability bounding set. */
  readonly capabilitiesHeld: readonly string[]
  readonly cgroupVersion: 1 | 2
  readonly cgroupFeatures: ReadonlySet<CgroupFeature>
  readonly hasSeccomp: boolean
  readonly rlimitCeilings: RlimitCeilings
  /** The name of the AppArmor profile for containers. Undefined if AppArmor is disabled. */
  readonly apparmorProfile: string | undefined
}

export type SpecInput = {
  readonly task: TaskSpec
  readonly container: ContainerSpec
  readonly image: ImageConfig
  readonly host: SpecHost
  readonly user: ContainerUser
  readonly hostname: string
  readonly cgroupsPath: string
  /**
   * The path of the container's network namespace. Undefined if the container uses the host's
   * network. Empty if it gets a new namespace without network links.
   */
  readonly netnsPath: string | undefined
  /** The container's mounts, with parents before nested mounts. */
  readonly mounts: readonly OciMount[]
  readonly rootPropagation: string
  /** The host path of the container's init program. Undefined if the service does not use one. */
  readonly initPath: string | undefined
  /** The container's devices, and the additions to the OCI spec that these devices require. */
  readonly deviceEdits: DeviceEdits
  /**
   * The host paths of the files that are mounted as the container's /etc/hosts, /etc/hostname and
   * /etc/resolv.conf.
   */
  readonly files: { readonly hosts: string; readonly hostname: string; readonly resolvConf: string }
  /** The settings that only standalone containers have. Undefined for the container of a task. */
  readonly standalone?: StandaloneOptions | undefined
  readonly allocationBytesMax?: SeccompFacts['allocationBytesMax']
}

export type LimitsInput = {
  readonly task: TaskSpec
  readonly host: SpecHost
  readonly standalone?: StandaloneOptions | undefined
}

const UMASK = 0o022
/** The init program's path inside the container, the same as in Docker. */
const INIT = '/sbin/docker-init'
/** The AppArmor profile name that means no restrictions. */
export const UNCONFINED = 'unconfined'
/**
 * CPU quota constants, in microseconds: the default period, the longest period that the kernel
 * allows, and the minimum quota per period.
 */
const CPU_PERIOD_US = 100_000
const CPU_PERIOD_MAX_US = 1_000_000
const CPU_QUOTA_MIN_US = 1_000

/** These paths are hidden from containers, because they expose or control the whole host. */
const MASKED_PATHS: readonly string[] = [
  ...['acpi', 'asound', 'interrupts', 'kcore', 'keys', 'latency_stats', 'sched_debug'].map(inProc),
  ...['scsi', 'timer_list', 'timer_stats'].map(inProc),
  '/sys/firmware',
  '/sys/devices/virtual/powercap',
]

const READONLY_PATHS: readonly string[] = ['bus', 'fs', 'irq', 'sys', 'sysrq-trigger'].map(inProc)

/**
 * The device cgroup rules. A container can create any device node, but can open only the devices
 * listed here.
 */
const DEVICE_RULES: readonly OciDeviceRule[] = [
  { allow: false, access: 'rwm' },
  { allow: true, type: 'c', access: 'm' },
  { allow: true, type: 'b', access: 'm' },
  ...[3, 5, 7, 8, 9].map((minor) => characterDevice(1, minor)), // /dev/null, zero, full, random and urandom.
  ...[0, 1, 2].map((minor) => characterDevice(5, minor)), // /dev/tty, console and ptmx.
  { allow: true, type: 'c', major: 136, access: 'rwm' }, // The pseudo-terminals /dev/pts/*.
]

const ALL_DEVICES: OciDeviceRule = { allow: true, access: ALL_ACCESS }

export const SHM = '/dev/shm'

const SYSTEM_MOUNTS: readonly OciMount[] = [
  systemMount('/proc', 'proc', 'nosuid noexec nodev'),
  systemMount('/dev', 'tmpfs', 'nosuid strictatime mode=755 size=65536k'),
  systemMount('/dev/pts', 'devpts', 'nosuid noexec newinstance ptmxmode=0666 mode=0620 gid=5'),
  systemMount('/sys', 'sysfs', 'nosuid noexec nodev ro'),
  systemMount(CGROUP_ROOT, 'cgroup', 'nosuid noexec nodev relatime ro'),
  systemMount('/dev/mqueue', 'mqueue', 'nosuid noexec nodev'),
  systemMount(SHM, 'tmpfs', 'nosuid noexec nodev mode=1777 size=65536k'),
]

/**
 * Sysctls for containers with their own network namespace. They let any user in the container send
 * pings and listen on ports below 1024.
 */
const NETWORK_SYSCTLS: Readonly<Record<string, string>> = {
  'net.ipv4.ip_unprivileged_port_start': '0',
  'net.ipv4.ping_group_range': '0 2147483647',
}

/**
 * Returns a container's OCI runtime spec for runc. Throws SwarmError `invalid-argument` if one of
 * the task's settings is invalid on this host.
 */
export function newSpec(input: SpecInput): OciSpec {
  const { container, host } = input
  const { privileged } = container
  const { annotations, maskedPaths, readonlyPaths } = input.standalone ?? emptyStandaloneOptions
  const reserved = [...annotations.keys()].find((name) => !isPlainAnnotation(name))
  if (reserved !== undefined)
    throw refusal(
      `annotation "${reserved}" is reserved for the container runtime: use another name`,
    )
  const isUnconfined = privileged || container.apparmorDisabled
  const { devices, groups, hooks } = input.deviceEdits
  const capabilities = listCapabilities({
    add: privileged ? ['ALL'] : container.capabilityAdd,
    drop: container.capabilityDrop,
    lastKnown: host.capabilityLast,
    held: host.capabilitiesHeld,
  })
  const { mounts, readonlyPaths: readonlyMounts } = deferReadOnly(listMounts(input))
  return {
    ociVersion: '1.0.2',
    root: { path: 'rootfs', readonly: container.readOnly },
    // runc refuses a hostname for a container that shares the host's UTS namespace.
    hostname: input.standalone?.utsHost ? '' : input.hostname,
    process: {
      terminal: container.tty,
      ...newConsole(input),
      user: {
        ...input.user,
        additionalGids: [...new Set([...input.user.additionalGids, ...groups])],
        umask: UMASK,
      },
      args: [
        ...(input.initPath === undefined ? [] : [INIT, '--']),
        ...listArguments(container, input.image),
      ],
      env: listEnvironment(input),
      cwd: container.dir || input.image.directory || '/',
      capabilities: newCapabilitySets(capabilities, input.user.uid),
      rlimits: listRlimits(host.rlimitCeilings, container.ulimits),
      noNewPrivileges: container.noNewPrivileges,
      oomScoreAdj: container.oomScoreAdj,
      ...(host.apparmorProfile === undefined
        ? {}
        : { apparmorProfile: isUnconfined ? UNCONFINED : host.apparmorProfile }),
    },
    mounts,
    ...(Object.keys(hooks).length === 0 ? {} : { hooks }),
    ...(annotations.size === 0 ? {} : { annotations: Object.fromEntries(annotations) }),
    linux: {
      namespaces: listNamespaces(input),
      cgroupsPath: input.cgroupsPath,
      ...(devices.length === 0 ? {} : { devices }),
      resources: newResources(input),
      sysctl: {
        ...(input.netnsPath === undefined ? {} : NETWORK_SYSCTLS),
        ...(input.standalone?.domainname
          ? { 'kernel.domainname': input.standalone.domainname }
          : {}),
        ...Object.fromEntries(container.sysctls),
      },
      maskedPaths: maskedPaths?.paths ?? (privileged ? [] : MASKED_PATHS),
      readonlyPaths: [
        ...(readonlyPaths?.paths ?? (privileged ? [] : listReadonlyPaths(input))),
        ...readonlyMounts,
      ],
      rootfsPropagation: input.rootPropagation,
      ...newSeccomp(container, {
        ...host,
        capabilities,
        allocationBytesMax: input.allocationBytesMax,
      }),
    },
  }
}

/**
 * Returns the container's command line: the entrypoint followed by the command. As in Docker, if
 * the service replaces the entrypoint, the image's command is not used.
 */
function listArguments(container: ContainerSpec, image: ImageConfig): readonly string[] {
  const replaced = container.command.length > 0
  const entrypoint = replaced ? container.command : image.entrypoint
  const command = container.args.length > 0 || replaced ? container.args : image.command
  const words = [...entrypoint, ...command]
  if (words.length > 0) return words
  throw refusal(
    `no command specified: image "${container.image}" has no default command, specify one`,
  )
}

/**
 * Returns the container's environment variables. If a variable is set more than once, the last
 * value wins. A name without a value unsets the variable.
 */
function listEnvironment(input: SpecInput): readonly string[] {
  const variables = new Map<string, string>()
  const all = [
    ...[
      `PATH=${DEFAULT_PATH}`,
      `HOSTNAME=${input.hostname}`,
      ...(input.container.tty ? ['TERM=xterm'] : []),
    ],
    ...[...input.image.env, ...input.container.env, ...input.deviceEdits.env],
  ]
  for (const entry of all) {
    const name = entry.split('=', 1)[0] ?? ''
    if (entry.includes('=')) variables.set(name, entry)
    else variables.delete(name)
  }
  return [...variables.values()]
}

function listMounts(input: SpecInput): readonly OciMount[] {
  const access = input.container.readOnly ? ['ro'] : []
  const own = [
    bindMount(input.files.resolvConf, RESOLV_CONF, access),
    bindMount(input.files.hostname, '/etc/hostname', access),
    bindMount(input.files.hosts, '/etc/hosts', access),
  ]
  const owners = [
    ...(input.standalone?.tmpfsOwners ?? []),
    ...input.container.mounts
      .filter(({ tmpfsUid, tmpfsGid }) => tmpfsUid + tmpfsGid > 0)
      .map(({ target, tmpfsUid: uid, tmpfsGid: gid }) => ({ target, uid, gid, flags: [] })),
  ]
  const theirs = [
    ...input.mounts.map((mount) => withTmpfsOwner(mount, owners)),
    ...input.deviceEdits.mounts.map(withSourceFlags),
  ]
  const taken = new Set(theirs.map((mount) => mount.destination))
  const system = listSystemMounts(input.container).filter(
    ({ destination }) => destination !== SHM || !input.standalone?.ipcNone,
  )
  const ours = [...system, ...own].filter((mount) => !taken.has(mount.destination))
  const init = input.initPath === undefined ? [] : [bindMount(input.initPath, INIT, ['ro'])]
  return [...ours, ...theirs, ...init]
}

/**
 * Returns the default read-only paths. With cgroup v1, the read-only cgroup mount protects only the
 * controllers' folders, so their parent is listed too. runc applies this list after all mounts, so
 * the entry would also override a mount of the user.
 */
function listReadonlyPaths({ host, mounts }: SpecInput): readonly string[] {
  const isReplaced = mounts.some(({ destination }) =>
    `${CGROUP_ROOT}/`.startsWith(`${destination}/`),
  )
  return host.cgroupVersion === 2 || isReplaced ? READONLY_PATHS : [...READONLY_PATHS, CGROUP_ROOT]
}

function listSystemMounts(container: ContainerSpec): readonly OciMount[] {
  const { privileged, ipcHost, shmSizeBytes } = container
  return SYSTEM_MOUNTS.map((mount) => {
    if (mount.destination === SHM && ipcHost) return bindMount(SHM, SHM, [])
    if (mount.destination === SHM && shmSizeBytes > 0)
      return { ...mount, options: [...mount.options, `size=${shmSizeBytes}`] }
    if (!privileged) return mount
    return { ...mount, options: mount.options.filter((option) => option !== 'ro') }
  })
}

function listNamespaces({
  container,
  netnsPath,
  standalone,
}: SpecInput): OciSpec['linux']['namespaces'] {
  const own = [
    ...(container.pidHost ? [] : ['pid']),
    ...(container.ipcHost ? [] : ['ipc']),
    ...(standalone?.utsHost ? [] : ['uts']),
    'mount',
    ...(standalone?.cgroupnsHost ? [] : ['cgroup']),
    ...(netnsPath === '' ? ['network'] : []),
  ].map((type) => ({ type }))
  return netnsPath ? [...own, { type: 'network', path: netnsPath }] : own
}

function newConsole({ container, standalone }: SpecInput): Pick<OciSpec['process'], 'consoleSize'> {
  const { width = 0, height = 0 } = standalone?.terminal ?? {}
  return container.tty && width > 0 && height > 0 ? { consoleSize: { width, height } } : {}
}

/**
 * Returns the `seccomp` field of the container's OCI spec. If the service has a custom profile,
 * that profile always applies, and the function throws if the kernel does not support seccomp.
 * Without a custom profile, the default profile applies, except in these cases:
 * - The container is privileged.
 * - The service turns seccomp off.
 * - The kernel does not support seccomp.
 */
function newSeccomp(
  { privileged, seccompUnconfined, seccompProfile }: ContainerSpec,
  facts: SeccompFacts & Pick<SpecHost, 'hasSeccomp'>,
): Pick<OciSpec['linux'], 'seccomp'> {
  if (seccompProfile !== '') {
    if (facts.hasSeccomp)
      return { seccomp: evaluateProfile(parseSeccompProfile(seccompProfile), facts) }
    throw new SwarmError(
      'failed-precondition',
      'Privileges.Seccomp.Profile: the kernel of this node does not support seccomp',
    )
  }
  const isConfined = facts.hasSeccomp && !seccompUnconfined && !privileged
  return isConfined ? { seccomp: evaluateSeccomp(facts) } : {}
}

function newResources(input: SpecInput): OciResources {
  const { container, deviceEdits, standalone } = input
  const own = (standalone?.deviceRules ?? []).map((rule) => ({
    allow: true,
    ...parseDeviceRule(rule),
  }))
  return {
    devices: container.privileged ? [ALL_DEVICES] : [...DEVICE_RULES, ...deviceEdits.rules, ...own],
    ...newLimits(input),
  }
}

/**
 * Returns a container's CPU, memory and process limits. They can be changed while the container is
 * running.
 */
export function newLimits({ task, host, standalone }: LimitsInput): Omit<OciResources, 'devices'> {
  const { common, own } = selectSupported(host.cgroupFeatures, task, standalone)
  const { pidsLimit: pids, cpusetCpus: cpus } = common
  const nanoCpus = common.limits?.nanoCpus ?? 0
  const memory = {
    ...newMemoryLimits(common, host),
    ...(own.oomKillDisable ? { disableOOMKiller: true } : {}),
  }
  const cpu = {
    // As in Docker, a quota of less than a microsecond is no limit.
    ...(nanoCpus >= NANO_CPUS_PER_CPU / CPU_PERIOD_US ? newCpuQuota(nanoCpus) : {}),
    ...(cpus === '' ? {} : { cpus }),
    ...(own.cpuShares > 0 ? { shares: own.cpuShares } : {}),
    ...(own.cpuPeriodUs > 0 ? { period: own.cpuPeriodUs } : {}),
    ...(own.cpuQuotaUs === 0 ? {} : { quota: own.cpuQuotaUs }),
    ...(own.cpusetMems === '' ? {} : { mems: own.cpusetMems }),
  }
  return {
    ...(Object.keys(memory).length > 0 ? { memory } : {}),
    ...(Object.keys(cpu).length > 0 ? { cpu } : {}),
    ...(pids > 0 ? { pids: { limit: pids } } : {}),
    ...(own.blkioWeight > 0 ? { blockIO: { weight: own.blkioWeight } } : {}),
  }
}

function newMemoryLimits(
  { limits, reservations, swapBytes, memorySwappiness: swappiness }: ResourceRequirements,
  host: SpecHost,
): NonNullable<OciResources['memory']> {
  const limit = limits?.memoryBytes ?? 0
  const reservation = reservations?.memoryBytes ?? 0
  // As in Docker, the swap allowance defaults to the size of the memory limit.
  const swap = swapBytes === NO_LIMIT ? NO_LIMIT : limit + (swapBytes ?? limit)
  return {
    ...(limit > 0 ? { limit } : {}),
    ...(limit > 0 && host.cgroupFeatures.has('swap') ? { swap } : {}),
    ...(reservation > 0 ? { reservation } : {}),
    ...(swappiness === undefined ? {} : { swappiness }),
  }
}

function newCpuQuota(nanoCpus: number): { readonly quota: number; readonly period: number } {
  const quotaIn = (period: number): number => Math.round((nanoCpus / NANO_CPUS_PER_CPU) * period)
  const usual = quotaIn(CPU_PERIOD_US)
  if (usual >= CPU_QUOTA_MIN_US) return { quota: usual, period: CPU_PERIOD_US }
  const long = Math.max(CPU_QUOTA_MIN_US, quotaIn(CPU_PERIOD_MAX_US))
  return { quota: long, period: CPU_PERIOD_MAX_US }
}

function inProc(name: string): string {
  return `/proc/${name}`
}

function characterDevice(major: number, minor: number): OciDeviceRule {
  return { allow: true, type: 'c', major, minor, access: 'rwm' }
}

function bindMount(source: string, destination: string, access: readonly string[]): OciMount {
  return { destination, type: 'bind', source, options: ['rbind', 'rprivate', ...access] }
}

function systemMount(destination: string, type: string, options: string): OciMount {
  return { destination, type, source: type, options: options.split(' ') }
}

/** A network namespace that a container joins keeps its settings. It may be the host's. */
export function withoutNetworkDefaults(spec: OciSpec): OciSpec {
  const defaults = new Map(Object.entries(NETWORK_SYSCTLS))
  const own = Object.entries(spec.linux.sysctl).filter(
    ([name, value]) => defaults.get(name) !== value,
  )
  return { ...spec, linux: { ...spec.linux, sysctl: Object.fromEntries(own) } }
}
