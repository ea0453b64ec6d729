/**
 * The checkpoints of a simulated host, in the place of engine/volumes/checkpoints. A checkpoint is the
 * history of a copy at one instant. `jobs.ts` gives each step its time, and may let it fail.
 */
import type { JobReport } from '../../../agent/volumes.ts'
import type { CheckpointReader, CheckpointResult } from '../../../proto/gen/checkpoints.ts'
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import type { Copy, Point, VolumeDisk } from './disk.ts'
import type { SimLinks } from './links.ts'
import type { Surroundings } from './surroundings.ts'
import { type History, withWrite } from './writes.ts'

/** Held writes go on by themselves after this time. */
const HOLD_MS = 2_000
const FULL = "its checkpoints need more room on the node's disk"
const GONE = 'the checkpoint is gone'
const INTERRUPTED = 'the checkpoint was interrupted'

type Owner = {
  readonly nodeId: string
  readonly disk: VolumeDisk
  readonly links: SimLinks
  isUsed(copy: Copy): boolean
  putInPlace(order: VolumeOrder): Copy | string
}

type World = Pick<Surroundings<unknown>, 'schedule' | 'checkpointWatcher'>
type Begun = { readonly id: string; readonly copy: Copy; point?: Point }

/** Each method that carries out a step returns its error, if it has one. */
export class SimCheckpoints {
  readers: readonly CheckpointReader[] = []
  /** Tells the running daemon's agent what the node has done without an order. */
  report: ((volumeId: string, report: JobReport) => void) | undefined
  readonly #world: World
  readonly #host: Owner
  /** The checkpoints that are being made, by the volume's id. */
  readonly #begun = new Map<string, Begun>()
  readonly #rewriting = new Set<Copy>()

  constructor(world: World, host: Owner) {
    this.#world = world
    this.#host = host
  }

  isHeld(copy: Copy): boolean {
    const begun = this.#begun.get(copy.volumeId)
    return begun?.copy === copy && this.#nowMs < (begun.point?.releasedMs ?? 0)
  }

  isRewriting(copy: Copy): boolean {
    return this.#rewriting.has(copy)
  }

  find(volumeId: string, id: string): Point | undefined {
    return this.#list(volumeId).find((point) => point.id === id)
  }

  describe(volumeId: string): Pick<CheckpointResult, 'held' | 'isListed' | 'storedBytes'> {
    const held = this.#list(volumeId).map(({ id }) => ({ id, sizeBytes: 1 }))
    return { held, isListed: true, storedBytes: held.length }
  }

  /** Each step that needs nothing from an earlier one begins with this. */
  reset({ volumeId, checkpoint }: VolumeOrder): void {
    this.giveUp(volumeId)
    this.#host.disk.pins.set(volumeId, checkpoint?.pinnedIds ?? [])
    this.#host.disk.kept.set(volumeId, checkpoint?.keptIds ?? [])
  }

  giveUp(volumeId: string): void {
    this.release(volumeId)
    this.#begun.delete(volumeId)
  }

  prepare(order: VolumeOrder, id: string): string | undefined {
    const copy = this.#host.putInPlace(order)
    if (typeof copy === 'string') return copy
    if (!copy.hasBlockFile) return 'the volume has no block file'
    this.#begun.set(order.volumeId, { id, copy })
    return undefined
  }

  hold({ volumeId, name, checkpoint }: VolumeOrder, id: string): string | undefined {
    const begun = this.#begun.get(volumeId)
    if (begun?.id !== id || !this.#host.links.isMounted(begun.copy)) return INTERRUPTED
    const heldMs = this.#nowMs
    const releasedMs = checkpoint?.isAlone ? heldMs : heldMs + HOLD_MS
    begun.point = { volumeId, name, id, history: begun.copy.history, heldMs, releasedMs }
    return undefined
  }

  /** Lets the writes go on. Returns whether they were held until now. */
  release(volumeId: string): boolean {
    const { point } = this.#begun.get(volumeId) ?? {}
    if (point === undefined || point.releasedMs <= this.#nowMs) return false
    point.releasedMs = this.#nowMs
    return true
  }

  save({ volumeId }: VolumeOrder, id: string): string | undefined {
    const begun = this.#begun.get(volumeId)
    this.#begun.delete(volumeId)
    if (begun?.point?.id !== id || !this.#host.links.isMounted(begun.copy)) return INTERRUPTED
    return begun.copy.unreadable ? 'the disk cannot read the volume' : this.store(begun.point)
  }

  store(point: Point | undefined): string | undefined {
    if (point === undefined) return GONE
    if (this.#nowMs < this.#host.disk.fullUntilMs) return FULL
    this.#host.disk.points.add(point)
    this.#world.checkpointWatcher?.saved(point)
    return undefined
  }

  drop({ volumeId, checkpoint }: VolumeOrder): void {
    for (const point of this.#list(volumeId).filter(({ id }) => checkpoint?.dropIds.includes(id))) {
      this.#host.disk.points.delete(point)
      this.#world.checkpointWatcher?.dropped(this.#host.nodeId, point)
    }
  }

  /** Deletes checkpoints that no rewind needs, the regular ones first, and returns them. */
  evict(count: number): readonly Point[] {
    const { points, pins, kept } = this.#host.disk
    const rankOf = ({ volumeId, id }: Point): number => kept.get(volumeId)?.indexOf(id) ?? -1
    const evicted = this.#list()
      .filter(({ volumeId, id }) => !pins.get(volumeId)?.includes(id))
      .sort((a, b) => rankOf(a) - rankOf(b))
      .slice(0, count)
    for (const point of evicted) points.delete(point)
    for (const [volumeId, lost] of Map.groupBy(evicted, (point) => point.volumeId)) {
      const finding = { lostCheckpointIds: lost.map(({ id }) => id), copiesDiffer: false }
      this.report?.(volumeId, { finding })
    }
    return evicted
  }

  verify(order: VolumeOrder, id: string): string | undefined {
    if (this.find(order.volumeId, id) === undefined) return GONE
    if (order.checkpoint?.isEarly) return undefined
    const copy = order.epoch === 0 ? undefined : this.#host.putInPlace(order)
    if (typeof copy === 'string') return copy
    return copy && this.#host.isUsed(copy) ? 'a container uses the volume' : undefined
  }

  /** Returns the copy, and the two writes that it still has to make: the note, and the result. */
  beginRewind(order: VolumeOrder, id: string): readonly [Copy, ...History[]] | string {
    const error = this.verify(order, id)
    const [point, copy] = [this.find(order.volumeId, id), this.#host.disk.find(order)]
    if (error !== undefined || point === undefined || copy === undefined) return error ?? GONE
    const result = { ...withWrite(point.history, '', this.#nowMs), rewoundTo: id }
    const note = { ...withWrite(undefined, '', this.#nowMs), pending: result }
    this.#world.checkpointWatcher?.overwrites(copy, point, note)
    this.#rewriting.add(copy)
    return [copy, note, result]
  }

  /** A failure leaves the file unmounted. */
  endRewind(copy: Copy, hasFailed: boolean): void {
    if (this.#rewriting.delete(copy) && hasFailed) this.#host.links.cut(copy)
  }

  /** Finishes a file that is half-way. Returns whether it is whole now. */
  finishRewind(copy: Copy): boolean {
    const { pending } = copy.history ?? {}
    if (pending === undefined) return true
    if (this.isRewriting(copy) || !this.find(copy.volumeId, pending.rewoundTo ?? '')) return false
    copy.history = pending
    copy.synced = pending
    return true
  }

  /** The daemon has died. */
  abandon(): void {
    for (const volumeId of this.#begun.keys()) this.giveUp(volumeId)
    for (const copy of this.#rewriting) this.endRewind(copy, true)
    this.readers = []
    this.report = undefined
  }

  get #nowMs(): number {
    return this.#world.schedule.nowMs
  }

  #list(volumeId?: string): readonly Point[] {
    return [...this.#host.disk.points]
      .filter((point) => (volumeId ?? point.volumeId) === point.volumeId)
      .sort((a, b) => (a.id < b.id ? -1 : 1))
  }
}
