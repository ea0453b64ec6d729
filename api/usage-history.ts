/**
 * Keeps the CPU and memory usage of nodes and services for 24 hours, in a fixed amount of memory.
 * Each manager has its own history, which is not replicated and is lost when the daemon stops.
 * `node/usage/usage-collector.ts` gets the reports from the nodes.
 */

import type { View } from '../manager/store/view.ts'
import type { NodeUsage } from '../proto/gen/container-streams.ts'

export const HISTORY_MS: number = 24 * 60 * 60 * 1_000
/**
 * The number of data points in each of the two histories, one for the last hour and one for the
 * last day.
 */
const POINTS = 360
/** The last hour has one point every 10 s, and the last day has one point every 4 minutes. */
const FINE_STEP_MS = 10_000
const COARSE_STEP_MS = HISTORY_MS / POINTS
/** The maximum number of services with a usage history. Each history takes 6 KB. */
export const SERVICE_HISTORIES_MAX = 4_000
/** How long a node's usage report stays valid. After that, the node's usage is unknown. */
export const REPORT_LIFE_MS = 30_000

export type Load = {
  /** The number of processor cores in use. */
  readonly cpu: number
  readonly memoryBytes: number
}

export type Subject = { readonly kind: 'node' | 'service'; readonly id: string }

export type Point = {
  /** The time since the start of the interval that this data point covers, in milliseconds. */
  readonly ageMs: number
  /** The mean usage in the interval. Undefined if nothing was reported. */
  readonly load: Load | undefined
}

type Report = { readonly usage: NodeUsage; readonly atMs: number }

/**
 * Records the CPU and memory usage of nodes and services. All times are in milliseconds on a
 * monotonic clock.
 */
export class UsageHistory {
  readonly #reports = new Map<string, Report>()
  readonly #series = { node: new Map<string, Series>(), service: new Map<string, Series>() }

  /** Stores a node's latest CPU and memory reading. `sample` later adds it to the history. */
  report(nodeId: string, usage: NodeUsage, nowMs: number): void {
    this.#reports.set(nodeId, { usage, atMs: nowMs })
  }

  listNodes(nowMs: number): ReadonlyMap<string, NodeUsage> {
    const current = [...this.#reports].filter(([, { atMs }]) => nowMs - atMs <= REPORT_LIFE_MS)
    return new Map(current.map(([id, { usage }]) => [id, usage]))
  }

  listServices(view: View, nowMs: number): ReadonlyMap<string, Load> {
    const sums = new Map<string, Load>()
    for (const { services } of this.listNodes(nowMs).values())
      for (const usage of services) {
        if (view.services.get(usage.serviceId) === undefined) continue
        const { cpu, memoryBytes } = toLoad(usage)
        const sum = sums.get(usage.serviceId) ?? { cpu: 0, memoryBytes: 0 }
        sums.set(usage.serviceId, {
          cpu: sum.cpu + cpu,
          memoryBytes: sum.memoryBytes + memoryBytes,
        })
      }
    return sums
  }

  /**
   * Adds the current usage to the history, and deletes the history of removed nodes and services.
   * The caller must call this at least every 10 s.
   */
  sample(view: View, nowMs: number): void {
    const { node: nodes, service: services } = this.#series
    for (const known of [this.#reports, nodes])
      for (const id of known.keys()) if (view.nodes.get(id) === undefined) known.delete(id)
    for (const id of services.keys()) if (view.services.get(id) === undefined) services.delete(id)
    for (const [id, usage] of this.listNodes(nowMs)) addTo(nodes, id, toLoad(usage), nowMs)
    for (const [id, load] of this.listServices(view, nowMs))
      if (services.has(id) || services.size < SERVICE_HISTORIES_MAX)
        addTo(services, id, load, nowMs)
  }

  /**
   * Returns the data points for the last `spanMs`, at the finest resolution that covers that span.
   */
  read({ kind, id }: Subject, spanMs: number, nowMs: number): readonly Point[] {
    const { fine, coarse } = this.#series[kind].get(id) ?? newSeries()
    return (spanMs <= FINE_STEP_MS * POINTS ? fine : coarse).read(spanMs, nowMs)
  }
}

export function toLoad(usage: Pick<NodeUsage, 'millicores' | 'memoryBytes'>): Load {
  return { cpu: usage.millicores / 1_000, memoryBytes: usage.memoryBytes }
}

type Series = { readonly fine: RingBuffer; readonly coarse: RingBuffer }

function newSeries(): Series {
  return { fine: new RingBuffer(FINE_STEP_MS), coarse: new RingBuffer(COARSE_STEP_MS) }
}

function addTo(all: Map<string, Series>, id: string, load: Load, nowMs: number): void {
  const series = all.get(id) ?? newSeries()
  all.set(id, series)
  series.fine.add(load, nowMs)
  series.coarse.add(load, nowMs)
}

/**
 * Stores the mean CPU and memory usage for each recent time interval. NaN marks an interval without
 * samples.
 */
class RingBuffer {
  readonly #stepMs: number
  readonly #cpu = new Float32Array(POINTS).fill(Number.NaN)
  readonly #memory = new Float32Array(POINTS).fill(Number.NaN)
  /**
   * The index of the most recent interval that has a usage sample. An interval's index is its start
   * time divided by its length. The next field counts that interval's samples.
   */
  #latest = -1
  #samples = 0

  constructor(stepMs: number) {
    this.#stepMs = stepMs
  }

  add({ cpu, memoryBytes }: Load, nowMs: number): void {
    const interval = Math.floor(nowMs / this.#stepMs)
    for (let each = Math.max(this.#latest + 1, interval - POINTS); each < interval; each++)
      this.#cpu[each % POINTS] = Number.NaN
    this.#samples = interval === this.#latest ? this.#samples + 1 : 1
    this.#latest = interval
    this.#addToMean(this.#cpu, cpu)
    this.#addToMean(this.#memory, memoryBytes)
  }

  /** Returns the data points, oldest first. */
  read(spanMs: number, nowMs: number): readonly Point[] {
    const count = Math.min(POINTS, Math.ceil(spanMs / this.#stepMs))
    const first = Math.floor(nowMs / this.#stepMs) - count + 1
    return Array.from({ length: count }, (_, offset) => ({
      ageMs: nowMs - (first + offset) * this.#stepMs,
      load: this.#find(first + offset),
    }))
  }

  #addToMean(values: Float32Array, value: number): void {
    const at = this.#latest % POINTS
    const mean = this.#samples === 1 ? 0 : (values[at] ?? 0)
    values[at] = mean + (value - mean) / this.#samples
  }

  #find(interval: number): Load | undefined {
    if (interval < 0 || interval > this.#latest) return undefined
    const cpu = this.#cpu[interval % POINTS] ?? Number.NaN
    const memoryBytes = this.#memory[interval % POINTS] ?? 0
    return Number.isNaN(cpu) ? undefined : { cpu, memoryBytes }
  }
}
