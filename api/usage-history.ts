/**
 * Keeps the current usage of nodes and services, and its history of 30 days: the means
 * (`usage-series.ts`) and the marks (`usage-marks.ts`). Each manager has its own, outside of the
 * Raft log. `node/usage/usage-collector.ts` gets the reports from the nodes, and
 * `node/usage/history-shell.ts` saves the history and fills its gaps from the other managers.
 */

import { getRoutingSpec, isRouter, listRoutedServices } from '../manager/model/routes/routes.ts'
import type { View } from '../manager/store/view.ts'
import type { NodeUsage } from '../proto/gen/container-streams.ts'
import type { UsageKind, UsageMark, UsagePage, UsageRecord } from '../proto/gen/usage-history.ts'
import type { RouteFigures } from './route-usage.ts'
import { findMarks, limitMarks, listRunningServices, type Subject } from './usage-marks.ts'
import { type Pair, type Point, UsageSeries } from './usage-series.ts'

/** The maximum number of series of each kind. Each takes 15 kB. */
export const SERIES_MAX = 4_000
/** How long a node's usage report stays valid. After that, the node's usage is unknown. */
export const REPORT_LIFE_MS = 30_000
/** A page is small enough for one gRPC message, and for one turn of the main thread. */
const PAGE_RECORDS = 16

export type Load = {
  /** The number of processor cores in use. */
  readonly cpu: number
  readonly memoryBytes: number
}

export type Sample = {
  readonly monotonicMs: number
  readonly wallMs: number
  /** The nodes that this manager expects reports from. */
  readonly followedIds: readonly string[]
  readonly routes: readonly RouteFigures[]
}

type Key = Pick<UsageRecord, 'kind' | 'id'>
type Report = { readonly usage: NodeUsage; readonly atMs: number }
type Entry = Pick<UsageRecord, 'kind' | 'id' | 'index'> & {
  series: UsageSeries | undefined
  marks: readonly UsageMark[]
}

/** Records the usage of nodes and services. Each `nowMs` is on a monotonic clock. */
export class UsageHistory {
  readonly #reports = new Map<string, Report>()
  readonly #entries = new Map<string, Entry>()
  readonly #seriesCounts = { node: 0, service: 0, requests: 0 }
  readonly #marked = new WeakSet<object>()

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
   * The caller must call this every `SAMPLE_MS`.
   */
  sample(view: View, { monotonicMs, wallMs, followedIds, routes }: Sample): void {
    this.#prune(view)
    const add = (kind: UsageKind, id: string, figures: Pair): void =>
      this.#findSeries(this.#enter({ kind, id }, view.index))?.add(figures, wallMs)
    const nodes = this.listNodes(monotonicMs)
    if (nodes.size === 0) return
    for (const [id, usage] of nodes) add('node', id, toPair(toLoad(usage)))
    // A sum that lacks a node would look like a drop in the load. A gap can be filled later.
    const away = [...view.nodes.list()].filter(({ status }) => status?.state === 'disconnected')
    const silentIds = [...followedIds, ...away.map(({ id }) => id)].filter((id) => !nodes.has(id))
    const partialIds = new Set(silentIds.flatMap((id) => listRunningServices(view, id)))
    for (const [id, load] of this.listServices(view, monotonicMs))
      if (!partialIds.has(id)) add('service', id, toPair(load))
    // One silent router must not blank the charts of all routes.
    const heard = countRouters(
      view,
      followedIds.filter((id) => nodes.has(id)),
    )
    if (heard === 0 || heard < countRouters(view, [...new Set(silentIds)])) return
    for (const [id, rates] of sumRequests(view, routes)) add('requests', id, rates)
  }

  /** Keeps the marks that the stored objects show at present. */
  mark(view: View, wallMs: number): void {
    for (const found of findMarks(view, this.#marked))
      addMarks(this.#enter(found, view.index), found.marks, wallMs)
  }

  /** Returns the points of the last `spanMs`, oldest first. */
  read(key: Key, spanMs: number, wallMs: number): readonly Point[] {
    return (this.#entries.get(formatKey(key))?.series ?? new UsageSeries()).read(spanMs, wallMs)
  }

  listMarks(subject: Subject): readonly UsageMark[] {
    return this.#entries.get(formatKey(subject))?.marks ?? []
  }

  /** Encodes what has happened since `sinceMs`. The history may change between two pages. */
  *listPages(sinceMs: number): Generator<UsagePage> {
    const entries = [...this.#entries.values()]
    for (let at = 0; at < entries.length; at += PAGE_RECORDS)
      yield {
        records: entries.slice(at, at + PAGE_RECORDS).map(({ series, marks, ...rest }) => ({
          ...rest,
          means: series?.encode(sinceMs) ?? [],
          marks: marks.filter(({ wallMs }) => wallMs >= sinceMs),
        })),
      }
  }

  /** Takes in a page from the file or from another manager. */
  merge(view: View, { records }: UsagePage, wallMs: number): void {
    for (const record of records) {
      if (isRemoved(view, record)) continue
      const entry = this.#enter(record, record.index)
      if (record.means.length > 0) this.#findSeries(entry)?.merge(record.means, wallMs)
      addMarks(entry, record.marks, wallMs)
    }
  }

  #prune(view: View): void {
    for (const id of this.#reports.keys())
      if (view.nodes.get(id) === undefined) this.#reports.delete(id)
    for (const [key, entry] of this.#entries) {
      if (!isRemoved(view, entry)) continue
      this.#entries.delete(key)
      if (entry.series !== undefined) this.#seriesCounts[entry.kind] -= 1
    }
  }

  #enter({ kind, id }: Key, index: number): Entry {
    const key = formatKey({ kind, id })
    return this.#entries.getOrInsert(key, { kind, id, index, series: undefined, marks: [] })
  }

  #findSeries(entry: Entry): UsageSeries | undefined {
    if (entry.series === undefined && this.#seriesCounts[entry.kind] < SERIES_MAX) {
      entry.series = new UsageSeries()
      this.#seriesCounts[entry.kind] += 1
    }
    return entry.series
  }
}

export function toLoad(usage: Pick<NodeUsage, 'millicores' | 'memoryBytes'>): Load {
  return { cpu: usage.millicores / 1_000, memoryBytes: usage.memoryBytes }
}

function toPair({ cpu, memoryBytes }: Load): Pair {
  return [cpu, memoryBytes]
}

function formatKey({ kind, id }: Key): string {
  return `${kind} ${id}`
}

/** A manager that starts or catches up has an old state, which lacks the newer objects. */
function isRemoved(view: View, { kind, id, index }: Entry | UsageRecord): boolean {
  return view.index >= index && (kind === 'node' ? view.nodes : view.services).get(id) === undefined
}

function addMarks(entry: Entry, marks: readonly UsageMark[], wallMs: number): void {
  if (marks.length === 0) return
  const distinct = new Map(
    [...entry.marks, ...marks].map((mark) => [`${mark.kind} ${mark.wallMs} ${mark.nodeId}`, mark]),
  )
  entry.marks = limitMarks([...distinct.values()], wallMs)
}

function countRouters(view: View, nodeIds: readonly string[]): number {
  const spec = getRoutingSpec(view)
  return nodeIds.flatMap((id) => view.nodes.get(id) ?? []).filter((node) => isRouter(spec, node))
    .length
}

/** Returns the requests and errors per second of each service that has a route. */
function sumRequests(view: View, routes: readonly RouteFigures[]): ReadonlyMap<string, Pair> {
  const sums = new Map<string, Pair>([...listRoutedServices(view)].map(({ id }) => [id, [0, 0]]))
  for (const { serviceId, recent } of routes) {
    const sum = sums.get(serviceId)
    if (sum !== undefined)
      sums.set(serviceId, [sum[0] + recent.requestsPerSecond, sum[1] + recent.errorsPerSecond])
  }
  return sums
}
