/**
 * The agent's part of volumes that have a home (docs/contributing/volumes.md). It runs the jobs that
 * the managers order, one at a time for each volume, and says whether a task may use its volumes.
 * Without contact to the managers, a standby repeats its last copy by itself.
 * It saves nothing: a restarted agent starts no task before it has its orders again.
 */
import { isEqual } from '../lib/equal.ts'
import type { CheckpointReader } from '../proto/gen/checkpoints.ts'
import type { Assignments } from '../proto/gen/dispatcher.ts'
import type { Task } from '../proto/gen/objects.ts'
import type { LinkFault, MirrorOrder } from '../proto/gen/volumes.ts'
import {
  emptyVolumeOrders,
  emptyVolumeReport,
  type VolumeFollow,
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
  | { readonly kind: 'volume-job'; readonly order: VolumeOrder; readonly round?: number }
  | { readonly kind: 'volume-cancel'; readonly jobId: string }
  /** The volumes whose home or mirror is this node. The lists replace those before them. */
  | {
      readonly kind: 'volume-homes'
      readonly homes: readonly VolumeHome[]
      readonly mirrors: readonly MirrorOrder[]
      readonly readers?: readonly CheckpointReader[]
    }

/** A job's result or progress, without the ids. */
export type JobReport = Partial<Omit<VolumeReport, 'volumeId' | 'jobId'>>

type NameTest = (name: string) => boolean

type Running = {
  readonly order: VolumeOrder
  readonly isRepeat: boolean
  isCancelled: boolean
  reportedMs: number
}

export class Volumes {
  #orders: VolumeOrders = emptyVolumeOrders
  #homes: ReadonlyMap<string, VolumeHome> = new Map()
  #told: VolumeEffect | undefined
  #isDue = false
  /** The job under way for each volume, by `laneOf`. */
  readonly #running = new Map<string, Running>()
  /** The last reports of jobs that are still ordered, by job id. */
  readonly #ended = new Map<string, VolumeReport>()
  /** When the last copy of each followed volume began, by the volume's id. */
  readonly #copiedMs = new Map<string, number>()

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

  /**
   * Takes in a job's progress or result. Returns the report to send, if one is due. A finding comes with
   * the id of its volume in place of a job's.
   */
  report(jobId: string, said: JobReport, nowMs: number): VolumeReport | undefined {
    if (said.finding) return { ...emptyVolumeReport, volumeId: jobId, finding: said.finding }
    if (said.linkFault !== undefined) return this.#reportLink(jobId, said.linkFault)
    const job = [...this.#running.values()].find(({ order }) => order.jobId === jobId)
    if (job === undefined) return undefined
    const report = { ...emptyVolumeReport, ...said, volumeId: job.order.volumeId, jobId }
    const isSilent = job.isCancelled || job.isRepeat
    if (report.state !== 'running') {
      this.#running.delete(laneOf(job.order))
      this.#isDue = true
      if (!isSilent) this.#ended.set(jobId, report)
    } else if (nowMs - job.reportedMs < PROGRESS_MS) return undefined
    job.reportedMs = nowMs
    return isSilent ? undefined : report
  }

  /** Returns the volumes that the task must find in place, or undefined if it has to wait. */
  findHomes(task: Task): readonly VolumeHome[] | undefined {
    if (this.#homes.size + this.#orders.orders.length === 0) return NO_HOMES
    const names = listVolumeMounts(task).map(({ name }) => name)
    // A service that cannot follow the volume would otherwise start on the former home's copy.
    const isSettingAside = ({ kind, epoch, name, jobId }: VolumeOrder): boolean =>
      kind === 'tidy' && epoch === 0 && names.includes(name) && !this.#ended.has(jobId)
    if (this.#orders.orders.some(isSettingAside)) return undefined
    const homes = names.flatMap((name) => this.#homes.get(name) ?? [])
    // A job from before this node became the home could still set the volume aside.
    const isReady = ({ id, isOpen, epoch }: VolumeHome): boolean => {
      const order = this.#running.get(id)?.order
      const isHarmful = order !== undefined && ['tidy', 'claim', 'open'].includes(order.kind)
      return isOpen && !(isHarmful && order.epoch !== epoch)
    }
    return homes.every(isReady) ? homes : undefined
  }

  /**
   * `isCutOff` says that the node has no contact with a leader, and so gets no new jobs. `isWritten`
   * says whether a task that should have ended can still write to a volume.
   */
  pump(
    nowMs: number,
    isCutOff = false,
    isWritten: NameTest = () => false,
  ): readonly VolumeEffect[] {
    const effects = this.#obey(nowMs, isWritten)
    return isCutOff ? [...effects, ...this.#repeat(nowMs)] : effects
  }

  /** The node repeats the state of a link, and this passes it on until the orders show it. */
  #reportLink(jobId: string, linkFault: LinkFault): VolumeReport | undefined {
    const { homes, mirrors } = this.#orders
    const volumeId =
      homes.find(({ link }) => link?.id === jobId && link.fault !== linkFault)?.id ??
      mirrors.find(
        ({ link }) => link?.id === jobId && link.isHomeSilent !== (linkFault === 'silent'),
      )?.volumeId
    return volumeId === undefined ? undefined : { ...emptyVolumeReport, volumeId, jobId, linkFault }
  }

  #obey(nowMs: number, isWritten: NameTest): readonly VolumeEffect[] {
    if (!this.#isDue) return NO_EFFECTS
    this.#isDue = false
    const effects: VolumeEffect[] = []
    const { homes, mirrors, orders, checkpointReaders: readers } = this.#orders
    // Empty lists are news too, because links outlive the daemon.
    const places: VolumeEffect = {
      kind: 'volume-homes',
      homes,
      mirrors,
      ...(readers[0] && { readers }),
    }
    if (!isEqual(places, this.#told)) effects.push(places)
    this.#told = places
    for (const job of this.#running.values()) {
      const { jobId } = job.order
      if (job.isCancelled || this.#isWanted(job)) continue
      job.isCancelled = true
      effects.push({ kind: 'volume-cancel', jobId })
    }
    for (const order of orders) {
      if (this.#running.has(laneOf(order)) || this.#ended.has(order.jobId)) continue
      // A snapshot that arrived between the promotions of two volumes could give them two moments.
      if (order.kind === 'promote' && [...this.#running.values()].some((job) => job.isRepeat))
        continue
      if (order.checkpoint?.awaitsStops && isWritten(order.name)) {
        this.#isDue = true
        continue
      }
      this.#begin(order, false, nowMs)
      effects.push({ kind: 'volume-job', order })
    }
    return effects
  }

  /** The copies from one home with one interval begin together, so that they can share a moment. */
  #repeat(nowMs: number): readonly VolumeEffect[] {
    const isDue = ({ order, intervalMs }: VolumeFollow): boolean =>
      order !== undefined &&
      !this.#running.has(order.volumeId) &&
      nowMs - (this.#copiedMs.get(order.volumeId) ?? Number.NEGATIVE_INFINITY) >= intervalMs
    const groups = Map.groupBy(
      this.#listFollows(),
      ({ order, intervalMs }) => `${order?.source?.nodeId} ${intervalMs}`,
    )
    const due = [...groups.values()].filter((group) => group.every(isDue)).flat()
    const orders = due.flatMap(({ order }) => order ?? [])
    for (const order of orders) this.#begin(order, true, nowMs)
    return orders.map((order) => ({ kind: 'volume-job', order, round: Math.floor(nowMs) + 1 }))
  }

  #listFollows(): readonly VolumeFollow[] {
    const { orders, follows } = this.#orders
    const isPromoting = orders.some(
      ({ kind, jobId }) => kind === 'promote' && !this.#ended.has(jobId),
    )
    // A repeat would change what a promotion or the last pass of a move has built on.
    const taken = orders.filter(({ epoch }) => epoch !== 0).map(({ volumeId }) => volumeId)
    return isPromoting ? [] : follows.filter(({ order }) => !taken.includes(order?.volumeId ?? ''))
  }

  #isWanted({ order: { jobId }, isRepeat }: Running): boolean {
    return isRepeat
      ? this.#listFollows().some(({ order }) => order?.jobId === jobId)
      : this.#orders.orders.some((order) => order.jobId === jobId)
  }

  #begin(order: VolumeOrder, isRepeat: boolean, nowMs: number): void {
    // A deployment waits for the first report of its backup.
    const reportedMs = order.isAwaited ? -Infinity : nowMs
    this.#running.set(laneOf(order), { order, isRepeat, isCancelled: false, reportedMs })
    if (order.kind === 'copy') this.#copiedMs.set(order.volumeId, nowMs)
  }

  #replace(orders: VolumeOrders): void {
    this.#orders = orders
    this.#homes = new Map(orders.homes.map((home) => [home.name, home]))
    this.#isDue = true
    const all = [...orders.orders, ...orders.follows.map(({ order }) => order)]
    const known = new Set(all.map((order) => order?.volumeId))
    for (const id of this.#copiedMs.keys()) if (!known.has(id)) this.#copiedMs.delete(id)
    const ordered = new Set(orders.orders.map(({ jobId }) => jobId))
    for (const jobId of this.#ended.keys()) if (!ordered.has(jobId)) this.#ended.delete(jobId)
  }
}

/** Checkpoints go on during a long job, such as a backup. */
function laneOf({ volumeId, kind }: VolumeOrder): string {
  return kind === 'checkpoint' ? `${volumeId}/checkpoint` : volumeId
}

const NO_HOMES: readonly VolumeHome[] = []
const NO_EFFECTS: readonly VolumeEffect[] = []
