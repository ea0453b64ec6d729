/**
 * The agent's part of volumes that have a home (docs/contributing/volumes.md). It runs the jobs that
 * the managers order, one at a time for each volume, and says whether a task may use its volumes.
 * It saves nothing: a restarted agent starts no task before it has its orders again.
 */
import { isEqual } from '../lib/equal.ts'
import type { Assignments } from '../proto/gen/dispatcher.ts'
import type { Task } from '../proto/gen/objects.ts'
import {
  emptyVolumeOrders,
  emptyVolumeReport,
  type VolumeHome,
  type VolumeOrder,
  type VolumeOrders,
  type VolumeReport,
} from '../proto/gen/volumes.ts'
import { listVolumeMounts } from '../rules/volume-mounts.ts'

/** Each report is a write to the Raft log, so progress is sent at most this often. */
const PROGRESS_MS = 1_000

export type VolumeEffect =
  /** The caller must answer with a report that is not `running`, even for a cancelled job. */
  | { readonly kind: 'volume-job'; readonly order: VolumeOrder }
  | { readonly kind: 'volume-cancel'; readonly jobId: string }
  /** The volumes whose home is this node. The list replaces the one before it. */
  | { readonly kind: 'volume-homes'; readonly homes: readonly VolumeHome[] }

/** A job's result or progress, without the ids. */
export type JobReport = Partial<Omit<VolumeReport, 'volumeId' | 'jobId'>>

type Running = { readonly order: VolumeOrder; isCancelled: boolean; reportedMs: number }

export class Volumes {
  #orders: VolumeOrders = emptyVolumeOrders
  #homes: ReadonlyMap<string, VolumeHome> = new Map()
  #told: readonly VolumeHome[] | undefined
  #isDue = false
  /** The job under way for each volume, by the volume's id. */
  readonly #running = new Map<string, Running>()
  /** The last reports of jobs that are still ordered, by job id. */
  readonly #ended = new Map<string, VolumeReport>()

  /** Takes in the managers' message. Returns the results that they do not seem to have. */
  accept({ volumes, full }: Assignments): readonly VolumeReport[] {
    if (volumes === undefined && !full) return []
    this.#replace(volumes ?? emptyVolumeOrders)
    return full ? [...this.#ended.values()] : []
  }

  /** Cancels all jobs, because the node leaves the swarm. */
  leave(): void {
    this.#replace(emptyVolumeOrders)
  }

  /** Takes in a job's progress or result. Returns the report to send, if one is due. */
  report(jobId: string, said: JobReport, nowMs: number): VolumeReport | undefined {
    const job = [...this.#running.values()].find(({ order }) => order.jobId === jobId)
    if (job === undefined) return undefined
    const report = { ...emptyVolumeReport, ...said, volumeId: job.order.volumeId, jobId }
    if (report.state !== 'running') {
      this.#running.delete(job.order.volumeId)
      this.#isDue = true
      if (!job.isCancelled) this.#ended.set(jobId, report)
    } else if (nowMs - job.reportedMs < PROGRESS_MS) return undefined
    job.reportedMs = nowMs
    return job.isCancelled ? undefined : report
  }

  /** Returns the volumes that the task must find in place, or undefined if it has to wait. */
  findHomes(task: Task): readonly VolumeHome[] | undefined {
    if (this.#homes.size === 0) return NO_HOMES
    const homes = listVolumeMounts(task).flatMap(({ name }) => this.#homes.get(name) ?? [])
    // A job from before this node became the home could still set the volume aside.
    const isReady = ({ id, isOpen, epoch }: VolumeHome): boolean => {
      const order = this.#running.get(id)?.order
      const isHarmful = order !== undefined && ['tidy', 'claim', 'open'].includes(order.kind)
      return isOpen && !(isHarmful && order.epoch !== epoch)
    }
    return homes.every(isReady) ? homes : undefined
  }

  pump(nowMs: number): readonly VolumeEffect[] {
    if (!this.#isDue) return NO_EFFECTS
    this.#isDue = false
    const effects: VolumeEffect[] = []
    const { homes, orders } = this.#orders
    if (!isEqual(homes, this.#told ?? [])) effects.push({ kind: 'volume-homes', homes })
    this.#told = homes
    for (const job of this.#running.values()) {
      const { jobId } = job.order
      if (job.isCancelled || orders.some((order) => order.jobId === jobId)) continue
      job.isCancelled = true
      effects.push({ kind: 'volume-cancel', jobId })
    }
    for (const order of orders) {
      if (this.#running.has(order.volumeId) || this.#ended.has(order.jobId)) continue
      this.#running.set(order.volumeId, { order, isCancelled: false, reportedMs: nowMs })
      effects.push({ kind: 'volume-job', order })
    }
    return effects
  }

  #replace(orders: VolumeOrders): void {
    this.#orders = orders
    this.#homes = new Map(orders.homes.map((home) => [home.name, home]))
    this.#isDue = true
    const ordered = new Set(orders.orders.map(({ jobId }) => jobId))
    for (const jobId of this.#ended.keys()) if (!ordered.has(jobId)) this.#ended.delete(jobId)
  }
}

const NO_HOMES: readonly VolumeHome[] = []
const NO_EFFECTS: readonly VolumeEffect[] = []
