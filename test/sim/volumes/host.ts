/**
 * The volumes of one simulated host, in the place of `VolumeData` (engine/runtime/volume-data.ts).
 * Running containers write to the copies that they mounted at their start. The host tells
 * `checkers/volume-data.ts` about each start and each write.
 */
import type { JobReport, VolumeEffect } from '../../../agent/volumes.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { SeededRandom } from '../../../lib/random.ts'
import type { Task, VolumeSupport } from '../../../proto/gen/objects.ts'
import type { VolumeHome } from '../../../proto/gen/volumes.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import type { RuntimeVolumes } from '../runtime.ts'
import type { World } from '../world.ts'
import { type Copy, type Mark, VolumeDisk } from './disk.ts'
import { SimJob } from './jobs.ts'
import { withWrite } from './writes.ts'

/** A container writes this often. A write is synced when the next one is made. */
export const WRITE_EVERY_MS = 500

export type Mounted = { readonly task: Task; readonly copy: Copy; readonly isWritable: boolean }

export class VolumeHost implements RuntimeVolumes {
  readonly nodeId: string
  readonly random: SeededRandom
  readonly hasBtrfs: boolean
  disk: VolumeDisk = new VolumeDisk()
  /** The volumes whose home the running daemon believes this node to be. */
  homes: readonly VolumeHome[] = []
  /** Whether this is a second host with the identity of another one. It has none of its data. */
  isClone = false
  /** Other nodes cannot read this host's volumes until this simulated time. */
  closedUntilMs = 0
  readonly #world: World
  /** What each running container has mounted, by its task's id. */
  readonly #mounted = new Map<string, readonly Mounted[]>()
  readonly #jobs = new Map<string, SimJob>()

  constructor(world: World, nodeId: string, random: SeededRandom) {
    this.#world = world
    this.nodeId = nodeId
    this.random = random
    this.hasBtrfs = random.integer(6) > 0
  }

  describe(): VolumeSupport {
    const volumes = this.disk.listNames().map((name) => ({ name, hasOptions: false }))
    return { rsync: true, btrfs: this.hasBtrfs, restic: true, volumes, isPartial: false }
  }

  listMounted(): readonly Mounted[] {
    return [...this.#mounted.values()].flat()
  }

  isUsed(copy: Copy): boolean {
    return this.listMounted().some((mounted) => mounted.copy === copy)
  }

  /** Carries out an effect of the agent. `report` gets the progress and the result of a job. */
  apply(effect: VolumeEffect, report: (jobId: string, report: JobReport) => void): void {
    if (effect.kind === 'volume-cancel') this.#jobs.get(effect.jobId)?.cancel()
    else if (effect.kind === 'volume-homes') {
      this.homes = effect.homes
      for (const home of effect.homes) if (home.isClaimed) this.open(home)
    } else {
      const { jobId } = effect.order
      const job = new SimJob(this.#world, this, effect.order, (said) => {
        if (said.state !== undefined) this.#jobs.delete(jobId)
        report(jobId, said)
      })
      this.#jobs.set(jobId, job)
    }
  }

  /** The daemon has died, and its jobs with it. */
  abandon(): void {
    for (const job of this.#jobs.values()) job.abandon()
    this.#jobs.clear()
    this.homes = []
  }

  open({ id, name, epoch }: VolumeHome): SwarmError | undefined {
    const obstacle = this.putInPlace({ volumeId: id, epoch })
    return typeof obstacle === 'string'
      ? new SwarmError('unavailable', `volume ${name}: ${obstacle}`, { retriable: true })
      : undefined
  }

  /** Returns the copy, or why it cannot be in place. */
  putInPlace(mark: Mark): Copy | string {
    const copy = this.disk.find(mark)
    if (copy === undefined) return `the copy with epoch ${mark.epoch} is missing`
    const other = this.disk.findInPlace(copy.name)
    if (other !== undefined && other !== copy && this.isUsed(other))
      return 'a container uses another copy'
    return this.disk.putInPlace(copy)
  }

  /** Like Docker, the runtime creates the volumes that are missing. */
  started(task: Task): void {
    if (this.isClone) return
    const mounted = listVolumeMounts(task)
      .filter(({ isMovable }) => isMovable)
      .map(({ name, isWritable }) => ({
        task,
        copy: this.disk.findInPlace(name) ?? this.create(name, false),
        isWritable,
      }))
    if (mounted.length === 0) return
    for (const each of mounted) this.#world.checkers.volumes.starts(this, each)
    this.#mounted.set(task.id, mounted)
    this.#writeOn(mounted, task.id)
  }

  /** Puts an empty copy without a mark in place. */
  create(name: string, hasSnapshots: boolean): Copy {
    const copy = this.disk.add({ name, volumeId: '', epoch: 0, hasSnapshots, history: undefined })
    return this.disk.putInPlace(copy)
  }

  /** A program writes once more as it ends. */
  ended(taskId: string): void {
    for (const mounted of this.#mounted.get(taskId) ?? []) this.#write(mounted)
    this.#mounted.delete(taskId)
  }

  powerCut(): void {
    this.#mounted.clear()
    for (const copy of this.disk.list()) copy.history = copy.synced
  }

  /** Puts in an empty disk. The host must be off. */
  replaceDisk(): void {
    this.#world.checkers.volumes.destroyed(this)
    this.disk = new VolumeDisk()
  }

  #writeOn(mounted: readonly Mounted[], taskId: string): void {
    if (this.#mounted.get(taskId) !== mounted) return
    for (const each of mounted) this.#write(each)
    this.#world.schedule.after(WRITE_EVERY_MS, () => this.#writeOn(mounted, taskId))
  }

  #write(mounted: Mounted): void {
    const { task, copy, isWritable } = mounted
    if (!isWritable) return
    copy.synced = copy.history
    copy.history = withWrite(copy.history, task.id, this.#world.schedule.nowMs)
    this.#world.checkers.volumes.wrote(this, mounted)
  }
}
