/**
 * The volumes of one simulated host, in the place of `VolumeData` (engine/runtime/volume-data.ts).
 * Running containers write to the copies that they mounted at their start. The host tells a
 * checker about each start, write and deletion.
 */
import type { JobReport, VolumeEffect } from '../../../agent/volumes.ts'
import { isEqual } from '../../../lib/equal.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { SeededRandom } from '../../../lib/random.ts'
import { emptyVolumeSupport, type Task, type VolumeSupport } from '../../../proto/gen/objects.ts'
import type { VolumeHome, VolumeReader } from '../../../proto/gen/volumes.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import type { RuntimeVolumes } from '../runtime.ts'
import { SimBackupSnapshots } from './backup-snapshots.ts'
import { SimCheckpoints } from './checkpoints.ts'
import { type Copy, type Mark, type Moment, VolumeDisk } from './disk.ts'
import { SimJob } from './jobs.ts'
import { SimLinks } from './links.ts'
import type { Mounted, Surroundings } from './surroundings.ts'
import { type History, withWrite } from './writes.ts'

/** A container writes this often. A write is synced when the next one is made. */
export const WRITE_EVERY_MS = 500

export class VolumeHost implements RuntimeVolumes {
  nodeId: string
  readonly random: SeededRandom
  hasBtrfs: boolean
  disk: VolumeDisk = new VolumeDisk()
  /** The volumes whose home the running daemon believes this node to be. */
  homes: readonly VolumeHome[] = []
  /** Whether this is a second host with the identity of another one. It has none of its data. */
  isClone = false
  /** Other nodes cannot read this host's volumes until this simulated time. */
  closedUntilMs = 0
  /** The database whose files the node finds in each volume that is not empty, or ''. */
  database = ''
  /** Called when the result of `describe` has changed. */
  onChange: (() => void) | undefined
  onKill: ((taskId: string) => void) | undefined
  /** Called for each container that starts, with or without a volume. */
  onStart: ((task: Task) => void) | undefined
  readonly links: SimLinks
  readonly checkpoints: SimCheckpoints
  readonly backupSnapshots: SimBackupSnapshots
  #described: VolumeSupport | undefined
  readonly #world: Surroundings<VolumeHost>
  /** What each running container has mounted, by its task's id. */
  readonly #mounted = new Map<string, readonly Mounted[]>()
  readonly #jobs = new Map<string, SimJob>()

  constructor(world: Surroundings<VolumeHost>, nodeId: string, random: SeededRandom) {
    this.#world = world
    this.nodeId = nodeId
    this.random = random
    this.links = new SimLinks(world, this)
    this.checkpoints = new SimCheckpoints(world, this)
    this.backupSnapshots = new SimBackupSnapshots(world, this)
    this.hasBtrfs = random.integer(6) > 0
  }

  describe(): VolumeSupport {
    const volumes = this.disk.listNames().map((name) => {
      const { history, epoch } = this.disk.findInPlace(name) ?? {}
      const database = history === undefined ? '' : this.database
      const hasUnclaimedFiles = history !== undefined && epoch === 0
      return { name, hasOptions: false, hasPlugin: false, hasUnclaimedFiles, database }
    })
    const copies = this.disk.describeCopies()
    const tools = {
      rsync: true,
      btrfs: this.hasBtrfs,
      restic: true,
      mirrors: this.#world.answers !== undefined,
      checkpoints: this.#world.checkpointWatcher !== undefined,
      backupSets: this.#world.checkpointWatcher !== undefined,
    }
    this.#described = { ...emptyVolumeSupport, ...tools, volumes, listsCopies: true, copies }
    return this.#described
  }

  /** Tells the daemon if the node's list of volumes and copies has changed. */
  noteChange(): void {
    if (!isEqual(this.#described, this.describe())) this.onChange?.()
  }

  /** Deletes the volume's snapshots, except for those that the names stand for. */
  keepSnapshots(volumeId: string, names: readonly string[]): void {
    const kept = names.map((name) => this.disk.findSnapshot(volumeId, name))
    for (const snapshot of this.disk.listSnapshots(volumeId)) {
      if (kept.includes(snapshot) || names.includes(snapshot.jobId)) continue
      this.#world.watcher.deletesSnapshot?.(this, snapshot)
      this.disk.deleteSnapshot(snapshot)
    }
  }

  delete(copy: Copy): void {
    this.#world.watcher.deletes(this, copy)
    this.disk.delete(copy)
  }

  /** Returns what the reader gets. The first reader of a moment fixes that for the others. */
  takeMoment(reader: VolumeReader, round: number): Moment {
    const { momentId, nodeId } = reader
    const key = `${momentId} ${nodeId} ${round}`
    const known = this.disk.moments.get(key)
    if (known?.histories.has(reader.jobId)) return known
    const isPartner = (each: VolumeReader): boolean =>
      momentId ? each.momentId === momentId && each.nodeId === nodeId : each === reader
    const histories = new Map<string, History>()
    for (const { id: volumeId, epoch, readers } of this.homes)
      for (const { jobId } of readers.filter(isPartner)) {
        const copy = this.disk.find({ volumeId, epoch })
        if (copy?.hasSnapshots) copy.synced = copy.history
        histories.set(jobId, copy?.history)
      }
    const moment = { histories, underWay: new Set(histories.keys()) }
    if (histories.size > 1) this.disk.moments.set(key, moment)
    return moment
  }

  listMounted(): readonly Mounted[] {
    return [...this.#mounted.values()].flat()
  }

  /** Whether a container runs with a volume, or may be about to. */
  get isInUse(): boolean {
    return this.#mounted.size > 0 || this.homes.length > 0
  }

  isUsed(copy: Copy): boolean {
    return this.listMounted().some((mounted) => mounted.copy === copy)
  }

  killUsers(copy: Copy): void {
    for (const each of this.listMounted()) if (each.copy === copy) this.onKill?.(each.task.id)
  }

  /** Carries out an effect of the agent. `report` gets the progress and the result of a job. */
  apply(effect: VolumeEffect, report: (jobId: string, report: JobReport) => void): void {
    if (effect.kind === 'volume-cancel') this.#jobs.get(effect.jobId)?.cancel()
    else if (effect.kind === 'volume-homes') {
      this.homes = effect.homes
      this.backupSnapshots.dropUnwanted()
      this.checkpoints.readers = effect.readers ?? []
      this.checkpoints.report = report
      this.links.setOrders({ ...effect, report })
      for (const home of effect.homes) if (home.isClaimed) this.open(home)
      for (const { volumeId, link, code } of effect.mirrors) {
        const mirror = this.disk.findMirror(volumeId)
        if (!mirror || mirror.jobId !== link?.id || code === '' || code === mirror.code) continue
        mirror.code = code
        this.noteChange()
      }
    } else {
      const { jobId } = effect.order
      const job = new SimJob(this.#world, this, effect, (said) => {
        if (said.state !== undefined) this.#jobs.delete(jobId)
        if (said.state !== undefined) this.noteChange()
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
    this.backupSnapshots.dropUnwanted()
    this.checkpoints.abandon()
    this.links.setOrders(undefined)
  }

  open({ id, name, epoch, restoreEpoch, code, requiresCode }: VolumeHome): SwarmError | undefined {
    const copy = this.putInPlace({ volumeId: id, epoch })
    if (typeof copy === 'string')
      return new SwarmError('unavailable', `volume ${name}: ${copy}`, { retriable: true })
    if (code !== '' && code !== copy.code) {
      if (requiresCode && copy.code)
        return new SwarmError('unavailable', `volume ${name} has other code`, { retriable: true })
      copy.code = code
      this.noteChange()
    }
    if (restoreEpoch >= epoch && restoreEpoch > (copy.restoreEpoch ?? 0)) {
      copy.restoreEpoch = restoreEpoch
      this.noteChange()
    }
    return undefined
  }

  /** Returns the copy, or why it cannot be in place. */
  putInPlace(mark: Mark): Copy | string {
    const copy = this.disk.find(mark)
    if (copy === undefined) return `the copy with epoch ${mark.epoch} is missing`
    const other = this.disk.findInPlace(copy.name)
    if (other?.volumeId === mark.volumeId && other.epoch > mark.epoch)
      return 'this node has a newer copy than the managers know'
    if (other !== undefined && other !== copy && this.isUsed(other))
      return 'a container uses another copy'
    if (this.checkpoints.isRewriting(copy)) return 'a rewind has its lock'
    return this.links.attach(this.disk.putInPlace(copy)) ? copy : 'it waits for the managers'
  }

  /** Like Docker, the runtime creates the volumes that are missing. */
  started(task: Task): void {
    this.onStart?.(task)
    if (this.isClone) return
    const count = this.disk.listNames().length
    const mounted = listVolumeMounts(task)
      .filter(({ isMovable }) => isMovable)
      .map(({ name, isWritable }) => ({
        task,
        copy: this.disk.findInPlace(name) ?? this.create(name, false),
        isWritable,
      }))
    if (mounted.length === 0) return
    // A real node lists a volume as soon as it has created it.
    if (this.disk.listNames().length > count) this.noteChange()
    // A real container would not have started without its mount.
    if (!mounted.every(({ copy }) => this.links.attach(copy))) {
      this.#world.schedule.after(0, () => this.onKill?.(task.id))
      return
    }
    for (const each of mounted) this.#world.watcher.starts(this, each)
    this.#mounted.set(task.id, mounted)
    this.#writeOn(mounted, task.id)
  }

  /** Puts an empty copy without a mark in place. */
  create(name: string, hasSnapshots: boolean, hasBlockFile = false): Copy {
    const copy = this.disk.add({
      name,
      volumeId: '',
      epoch: 0,
      hasBlockFile,
      hasSnapshots,
      history: undefined,
    })
    return this.disk.putInPlace(copy)
  }

  /** A program writes once more as it ends. */
  ended(taskId: string): void {
    for (const mounted of this.#mounted.get(taskId) ?? []) this.#write(mounted)
    this.#mounted.delete(taskId)
  }

  /** A migration writes through the running tasks of a service. Returns the copies that have changed. */
  migrate(service: string, migration: string): readonly Copy[] {
    return this.listMounted()
      .filter(({ task }) => task.serviceAnnotations?.name === service)
      .flatMap((mounted) => (this.#write(mounted, migration) ? mounted.copy : []))
  }

  powerCut(): void {
    this.#mounted.clear()
    this.links.kill('server')
    this.links.kill('front')
    for (const copy of this.disk.list()) copy.history = copy.synced
  }

  /** Puts in an empty disk. The host must be off. */
  replaceDisk(): void {
    this.disk = new VolumeDisk()
  }

  #writeOn(mounted: readonly Mounted[], taskId: string): void {
    if (this.#mounted.get(taskId) !== mounted) return
    for (const each of mounted) this.#write(each)
    this.#world.schedule.after(WRITE_EVERY_MS, () => this.#writeOn(mounted, taskId))
  }

  #write(mounted: Mounted, migration?: string): boolean {
    const { task, copy, isWritable } = mounted
    const write = withWrite(copy.history, task.id, this.#world.schedule.nowMs)
    const history = migration === undefined ? write : { ...write, migration }
    if (!isWritable || this.checkpoints.isHeld(copy) || !this.links.pass(copy, history))
      return false
    copy.synced = copy.history
    copy.history = history
    this.#world.watcher.wrote(this, mounted)
    return true
  }
}
