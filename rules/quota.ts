/** Converts a token's quota, or its usage, to the API's JSON, and to text for people. */
import { formatBytes } from '../lib/amount.ts'
import { type Json, numberAt } from '../lib/json/json.ts'
import type { Quota } from '../proto/gen/access.ts'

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

export function quotaToJson({ tasks, nanoCpus, memoryBytes }: Quota): Json {
  return { Tasks: tasks, NanoCPUs: nanoCpus, MemoryBytes: memoryBytes }
}

export function quotaFromJson(json: Json): Quota {
  return {
    tasks: numberAt(json, 'Tasks'),
    nanoCpus: numberAt(json, 'NanoCPUs'),
    memoryBytes: numberAt(json, 'MemoryBytes'),
  }
}
