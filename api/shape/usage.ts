/**
 * Converts a container's resource usage to the JSON that `docker stats` expects. CPU times are in
 * nanoseconds, and the previous sample is included.
 */

import { formatTaskName } from '../../manager/model/naming.ts'
import type { ContainerUsage, InterfaceUsage } from '../../proto/gen/container-streams.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { formatTime, ZERO_TIME } from './objects.ts'
import type { JsonObject } from './shape.ts'

const NS_PER_US = 1_000

export function usageToJson(
  task: Task,
  usage: ContainerUsage,
  before: ContainerUsage | undefined,
): JsonObject {
  const { interfaces, processesLimit } = usage
  return {
    id: task.id,
    name: `/${formatTaskName(task)}`,
    os_type: 'linux',
    read: formatTime(usage.atMs),
    preread: before === undefined ? ZERO_TIME : formatTime(before.atMs),
    num_procs: 0,
    pids_stats: {
      current: usage.processes,
      ...(processesLimit === 0 ? {} : { limit: processesLimit }),
    },
    cpu_stats: cpuToJson(usage),
    precpu_stats: before === undefined ? NO_CPU : cpuToJson(before),
    memory_stats: {
      usage: usage.memoryBytes,
      limit: usage.memoryLimitBytes,
      // The container's file cache, which clients subtract from its memory usage. The field name
      // depends on the host's cgroup version.
      stats: { [usage.unified ? 'inactive_file' : 'total_inactive_file']: usage.memoryFileBytes },
    },
    blkio_stats: {
      io_service_bytes_recursive: [
        { major: 0, minor: 0, op: 'read', value: usage.readBytes },
        { major: 0, minor: 0, op: 'write', value: usage.writtenBytes },
      ],
    },
    storage_stats: {},
    ...(interfaces.length === 0
      ? {}
      : {
          networks: Object.fromEntries(interfaces.map((one) => [one.name, interfaceToJson(one)])),
        }),
  }
}

const NO_CPU: JsonObject = {
  cpu_usage: { total_usage: 0, usage_in_kernelmode: 0, usage_in_usermode: 0 },
  throttling_data: { periods: 0, throttled_periods: 0, throttled_time: 0 },
}

function cpuToJson({ cpuUs, cpuUserUs, cpuSystemUs, hostCpuUs, cpus }: ContainerUsage): JsonObject {
  return {
    ...NO_CPU,
    cpu_usage: {
      total_usage: cpuUs * NS_PER_US,
      usage_in_kernelmode: cpuSystemUs * NS_PER_US,
      usage_in_usermode: cpuUserUs * NS_PER_US,
    },
    system_cpu_usage: hostCpuUs * NS_PER_US,
    online_cpus: cpus,
  }
}

function interfaceToJson(one: InterfaceUsage): JsonObject {
  return {
    rx_bytes: one.receivedBytes,
    rx_packets: one.receivedPackets,
    rx_errors: one.receivedErrors,
    rx_dropped: one.receivedDropped,
    tx_bytes: one.sentBytes,
    tx_packets: one.sentPackets,
    tx_errors: one.sentErrors,
    tx_dropped: one.sentDropped,
  }
}
