/**
 * Converts a task's container settings to Docker's `HostConfig` JSON, which covers resource limits,
 * mounts, privileges and the log driver. Settings that services do not support get Docker's default
 * values.
 */
import type { Task } from '../../proto/gen/objects.ts'
import {
  type ContainerSpec,
  emptyContainerSpec,
  emptyResourceRequirements,
  type Mount,
} from '../../proto/gen/specs.ts'
import { emptyResources } from '../../proto/gen/types.ts'
import type { JsonObject } from './shape.ts'

export const SHM_BYTES: number = 64 * 1024 * 1024
/** The log driver shown to clients if neither the service nor the swarm sets one (docs/logs.md). */
const LOG_DRIVER = 'json-file'

/**
 * Returns the settings of the task's container in Docker's JSON. The network mode and the ports are
 * not included.
 */
export function hostSettingsToJson(task: Task): JsonObject {
  const spec = task.spec?.container ?? emptyContainerSpec
  const logDriver = task.spec?.logDriver ?? task.logDriver
  return {
    ContainerIDFile: '',
    VolumeDriver: '',
    LogConfig: {
      Type: logDriver?.name || LOG_DRIVER,
      Config: Object.fromEntries(logDriver?.options ?? []),
    },
    // The restart policy is empty because a service container is never restarted. When it exits, a
    // new task replaces it.
    RestartPolicy: { Name: '', MaximumRetryCount: 0 },
    AutoRemove: false,
    CapAdd: unlessEmpty(spec.capabilityAdd),
    CapDrop: unlessEmpty(spec.capabilityDrop),
    CgroupnsMode: 'private',
    Dns: unlessEmpty(spec.dns?.nameservers),
    DnsOptions: unlessEmpty(spec.dns?.options),
    DnsSearch: unlessEmpty(spec.dns?.search),
    ExtraHosts: unlessEmpty(spec.hosts.map(toExtraHost)),
    GroupAdd: unlessEmpty(spec.groups),
    IpcMode: spec.ipcHost ? 'host' : 'private',
    Cgroup: '',
    OomScoreAdj: spec.oomScoreAdj,
    PidMode: spec.pidHost ? 'host' : '',
    Privileged: spec.privileged,
    PublishAllPorts: false,
    ReadonlyRootfs: spec.readOnly,
    SecurityOpt: unlessEmpty(listSecurityOptions(spec)),
    UTSMode: '',
    UsernsMode: '',
    ShmSize: spec.shmSizeBytes || SHM_BYTES,
    ...(spec.sysctls.size === 0 ? {} : { Sysctls: Object.fromEntries(spec.sysctls) }),
    Init: spec.init ?? false,
    Runtime: 'runc',
    ConsoleSize: [0, 0],
    Isolation: 'default',
    ...resourcesToJson(task),
    ...(spec.mounts.length === 0 ? {} : { Mounts: spec.mounts.map(mountPointToJson) }),
  }
}

function resourcesToJson(task: Task): JsonObject {
  const resources = task.spec?.resources ?? emptyResourceRequirements
  const { memoryBytes, nanoCpus } = resources.limits ?? emptyResources
  const { swapBytes } = resources
  const ulimits = task.spec?.container?.ulimits ?? []
  const swap =
    swapBytes === undefined ? 2 * memoryBytes : swapBytes < 0 ? -1 : memoryBytes + swapBytes
  return {
    CpuShares: 0,
    CpuPeriod: 0,
    CpuQuota: 0,
    CpuRealtimePeriod: 0,
    CpuRealtimeRuntime: 0,
    CpusetCpus: resources.cpusetCpus,
    CpusetMems: '',
    CgroupParent: '',
    BlkioWeight: 0,
    Memory: memoryBytes,
    NanoCpus: nanoCpus,
    MemoryReservation: 0,
    MemorySwap: memoryBytes === 0 ? 0 : swap,
    MemorySwappiness: resources.memorySwappiness,
    OomKillDisable: false,
    PidsLimit: resources.pidsLimit === 0 ? undefined : resources.pidsLimit,
    Ulimits: unlessEmpty(
      ulimits.map(({ name, soft, hard }) => ({ Name: name, Soft: soft, Hard: hard })),
    ),
    Devices: unlessEmpty(
      (task.spec?.container?.devices ?? []).map(
        ({ pathOnHost, pathInContainer, cgroupPermissions }) => ({
          PathOnHost: pathOnHost,
          PathInContainer: pathInContainer || pathOnHost,
          CgroupPermissions: cgroupPermissions || 'rwm',
        }),
      ),
    ),
  }
}

function mountPointToJson({ type, source, target, readOnly }: Mount): JsonObject {
  return {
    Type: type,
    ...(source === '' ? {} : { Source: source }),
    Target: target,
    ...(readOnly ? { ReadOnly: true } : {}),
  }
}

function listSecurityOptions(spec: ContainerSpec): readonly string[] {
  const { selinux } = spec
  const labels = ['user', 'role', 'type', 'level'] as const
  return [
    ...(selinux?.disable === true ? ['label=disable'] : []),
    ...labels.flatMap((name) => {
      const value = selinux?.[name] ?? ''
      return value === '' ? [] : [`label=${name}:${value}`]
    }),
    ...(spec.seccompUnconfined ? ['seccomp=unconfined'] : []),
    ...(spec.seccompProfile === '' ? [] : [`seccomp=${spec.seccompProfile}`]),
    ...(spec.apparmorDisabled ? ['apparmor=unconfined'] : []),
    ...(spec.noNewPrivileges ? ['no-new-privileges=true'] : []),
  ]
}

/** Converts an /etc/hosts line to Docker's format: `192.0.2.7 other` becomes `other:192.0.2.7`. */
function toExtraHost(line: string): string {
  const [address = '', name = ''] = line.trim().split(/\s+/)
  return `${name}:${address}`
}

/** Returns undefined for an empty list, so that the field is omitted in JSON. */
function unlessEmpty<T>(list: readonly T[] | undefined): readonly T[] | undefined {
  return list === undefined || list.length === 0 ? undefined : list
}
