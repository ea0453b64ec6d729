/** Converts a token's quota, or its usage, to the API's JSON, and to text for people. */
import { formatBytes } from '../lib/amount.ts'
import type { Quota } from '../proto/gen/access.ts'
import type { QuotaJson } from './api/access.ts'

/** Returns a text such as `10 tasks, 1.5 CPUs, 2GiB of memory`. Amounts of 0 are left out. */
export function formatQuota({ tasks = 0, nanoCpus = 0, memoryBytes = 0 }: Partial<Quota>): string {
  const plural = (count: number, unit: string): string =>
    `${count} ${unit}${count === 1 ? '' : 's'}`
  return [
    ...(tasks > 0 ? [plural(tasks, 'task')] : []),
    ...(nanoCpus > 0 ? [plural(nanoCpus / 1e9, 'CPU')] : []),
    ...(memoryBytes > 0 ? [`${formatBytes(memoryBytes)} of memory`] : []),
  ].join(', ')
}

export function quotaToJson({ tasks, nanoCpus, memoryBytes }: Quota): QuotaJson {
  return { Tasks: tasks, NanoCPUs: nanoCpus, MemoryBytes: memoryBytes }
}

export function quotaFromJson({ Tasks = 0, NanoCPUs = 0, MemoryBytes = 0 }: QuotaJson = {}): Quota {
  return { tasks: Tasks, nanoCpus: NanoCPUs, memoryBytes: MemoryBytes }
}
