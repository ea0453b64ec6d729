/**
 * Checks what happens to the data in volumes (rules V2 to V6 in docs/contributing/invariants.md). It
 * compares the committed homes with the copies on the hosts' disks, and with the containers that
 * write to them. A task is judged only by the volumes to which it was bound when it was assigned.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { KeptCopy, SwarmVolume, VolumeOutcome } from '../../../proto/gen/volumes.ts'
import type { Line } from '../coverage.ts'
import type { Copy } from '../volumes/disk.ts'
import type { VolumeHost } from '../volumes/host.ts'
import type { Mounted } from '../volumes/surroundings.ts'
import { type History, listMissing } from '../volumes/writes.ts'
import type { World } from '../world.ts'
import { findSwitch, isAssigned, listVolumeSteps, type VolumeStep } from './homes.ts'
import { SlotWriterChecker } from './slot-writers.ts'
import type { Step, StepChecker } from './step.ts'
import { isFenced, isWanted } from './task-facts.ts'
import { describeVolume, isUp, listBound } from './volume-facts.ts'

/** The clocks of two hosts may differ in speed by this factor. */
const DRIFT = 11 / 9
/** The times between two heartbeats and between two writes blur the start of a loss. */
const BLUR_MS = 3_000
/** A request may be committed this long after it was sent. */
const REQUEST_MAX_MS = 60_000

/** A copy that was the current one until `sinceMs`. The next copy began with `passedOn`. */
type Former = { readonly sinceMs: number; readonly passedOn: History }

const LANDMARKS: Readonly<Record<VolumeOutcome['kind'], Line>> = {
  move: 'volumes moved',
  promote: 'standbys promoted',
  restore: 'volumes restored',
  import: 'volumes restored',
  adopt: 'copies adopted',
  backup: 'volumes backed up',
}

export class VolumeDataChecker implements StepChecker {
  readonly #world: World
  /** The ids of the volumes at whose home each task was assigned. */
  readonly #bound = new Map<string, Set<string>>()
  /** The log indexes at which tasks were told to run, and to end. */
  readonly #letRunAt = new Map<string, number>()
  readonly #endedAt = new Map<string, number>()
  readonly #former = new Map<Copy, Former>()
  /** What each copy that a job has made began with. */
  readonly #madeFrom = new Map<Copy, History>()
  /** The copies that went down with a disk, as `volume/epoch`, and snapshots, as `volume/name`. */
  readonly #destroyed = new Set<string>()
  /** The epochs of claims on unmarked files that were given up, as `volume/epoch`. */
  readonly #unconfirmed = new Set<string>()
  /** The backups whose files were read while they changed. */
  readonly #torn = new Set<string>()
  /** When a user last asked to delete the kept copies of each name. */
  readonly #discardMs = new Map<string, number>()
  /** When the managers last listed a copy that a node had found, by `node/name`. */
  readonly #foundMs = new Map<string, number>()
  /** The volumes whose committed changes `--force-new-cluster` has lost. */
  readonly #setBack = new Set<string>()
  readonly #writers = new SlotWriterChecker()
  #view: View | undefined

  constructor(world: World) {
    this.#world = world
  }

  *check(step: Step): Iterable<string> {
    this.#view = step.after
    this.#writers.look(step.before, step.after)
    for (const volume of listVolumeSteps(step)) {
      const isNew = ({ epoch }: KeptCopy): boolean =>
        !volume.before?.copies.some((each) => each.epoch === epoch)
      for (const copy of volume.after?.copies ?? [])
        if (copy.isFound && isNew(copy))
          this.#foundMs.set(`${copy.nodeId}/${volume.after?.name}`, this.#world.schedule.nowMs)
      yield* this.#checkVolume(step, volume)
    }
    for (const task of step.tasks) {
      const { id, before, after } = task
      const { index } = step.after
      if (after?.desiredState === 'running' && !this.#letRunAt.has(id))
        this.#letRunAt.set(id, index)
      if (before && isWanted(before) && !(after && isWanted(after))) this.#endedAt.set(id, index)
      if (!isAssigned(task)) continue
      const own = listBound(step.after, task.after).filter((v) => v.nodeId === task.after.nodeId)
      if (own.length > 0) this.#bound.set(id, new Set(own.map((volume) => volume.id)))
    }
  }

  restored(view: View): void {
    for (const volume of this.#view?.volumes.list() ?? [])
      if (view.volumes.get(volume.id)?.meta?.version !== volume.meta?.version)
        this.#setBack.add(volume.id)
    for (const [id] of this.#bound) if (view.tasks.get(id) === undefined) this.#bound.delete(id)
    this.#letRunAt.clear()
    this.#endedAt.clear()
    this.#view = view
  }

  /** Whether a fault has destroyed the volume's copy with this epoch, or its snapshot. */
  isDestroyed({ id }: SwarmVolume, what: number | string): boolean {
    return this.#destroyed.has(`${id}/${what}`) || this.#setBack.has(id)
  }

  /** Whether the managers cannot know that a node has marked its own files with this epoch. */
  isUnconfirmed({ volumeId, epoch }: Copy): boolean {
    return this.#unconfirmed.has(`${volumeId}/${epoch}`)
  }

  isSetBack(volumeId: string): boolean {
    return this.#setBack.has(volumeId)
  }

  /** Checks a container that is about to start with a copy (rules V2, V3 and V8). */
  starts(host: VolumeHost, mounted: Mounted): void {
    const { task, copy } = mounted
    for (const problem of this.#writers.checkStart(mounted, host.listMounted()))
      this.#world.violation(problem)
    const volume = this.#findJudged(mounted)
    if (volume === undefined) return
    const isCurrent = copy.volumeId === volume.id && copy.epoch === volume.epoch
    // A node that has just been upgraded uses the files that it is about to mark.
    const isUnmarked = copy.epoch === 0 && volume.epoch === 1 && volume.claim?.isFirstUse === false
    if (host.nodeId !== volume.nodeId || !(isCurrent || isUnmarked))
      this.#world.violation(
        `V2: task ${task.id} starts on ${host.nodeId} with epoch ${copy.epoch} of volume ${volume.id}, which has epoch ${volume.epoch} on ${volume.nodeId}`,
      )
    const letRunAt = this.#letRunAt.get(task.id) ?? 0
    for (const other of host.listMounted()) {
      const isOver = (this.#endedAt.get(other.task.id) ?? Infinity) <= letRunAt
      if (other.copy === copy && other.isWritable && isOver)
        this.#world.violation(
          `V3: task ${task.id} starts while task ${other.task.id}, which should have ended, writes to volume ${volume.id}`,
        )
    }
  }

  /** Checks that a write goes to the current copy (rule V3). */
  wrote(host: VolumeHost, mounted: Mounted): void {
    const { task, copy } = mounted
    if (!this.#former.has(copy)) return
    const volume = this.#findJudged(mounted)
    if (volume !== undefined && volume.epoch !== copy.epoch)
      this.#world.violation(
        `V3: task ${task.id} writes to epoch ${copy.epoch} of volume ${volume.id} on ${host.nodeId}, but ${volume.nodeId} has taken over`,
      )
  }

  made(copy: Copy): void {
    this.#madeFrom.set(copy, copy.history)
  }

  /** Records a backup that read the files themselves. They held `history` at its start. */
  readFiles(backupId: string, copy: Copy, history: History): void {
    const isBound = (taskId: string): boolean => !!this.#bound.get(taskId)?.has(copy.volumeId)
    if (listMissing(copy.history, history).some(({ taskId }) => isBound(taskId)))
      this.#torn.add(backupId)
  }

  asksToDiscard(name: string): void {
    this.#discardMs.set(name, this.#world.schedule.nowMs)
  }

  /** Checks that no writes go with a copy, unless a user has asked for that (rule V5). */
  deletes({ nodeId }: VolumeHost, copy: Copy): void {
    if (this.#setBack.has(copy.volumeId)) return
    this.#world.reached('kept copies deleted')
    const volume = this.#view?.volumes.get(copy.volumeId)
    const former = this.#former.get(copy)
    const askedMs = this.#discardMs.get(copy.name) ?? -Infinity
    // A node's own volume of this name, or that of a forgotten one, counts from the time that it is listed.
    const foundMs = volume === undefined ? this.#foundMs.get(`${nodeId}/${copy.name}`) : undefined
    const sinceMs = former?.sinceMs ?? foundMs
    const isAsked = sinceMs !== undefined && askedMs + REQUEST_MAX_MS >= sinceMs
    const lost = listMissing(copy.history, former ? former.passedOn : this.#madeFrom.get(copy))
    if (volume?.epoch === copy.epoch || (lost.length > 0 && !isAsked))
      this.#world.violation(
        `V5: ${nodeId} deletes epoch ${copy.epoch} of volume ${copy.volumeId}, with ${lost.length} writes that no other copy has`,
      )
  }

  /** Records that the host's disk is about to be replaced. */
  destroyed({ disk }: VolumeHost): void {
    for (const { volumeId, epoch } of disk.list()) this.#destroyed.add(`${volumeId}/${epoch}`)
    for (const { volumeId, jobId } of disk.listSnapshots())
      this.#destroyed.add(`${volumeId}/${jobId}`)
  }

  /** Returns the volume of the mount, if its task has to obey the volume's home. */
  #findJudged({ task, copy }: Mounted): SwarmVolume | undefined {
    const bound = this.#bound.get(task.id)
    if (bound === undefined || this.#view === undefined) return undefined
    const volume = listBound(this.#view, task).find(({ name }) => name === copy.name)
    return volume && bound.has(volume.id) && !this.#setBack.has(volume.id) ? volume : undefined
  }

  *#checkVolume(step: Step, volume: VolumeStep): Iterable<string> {
    const { before, after } = volume
    if (describeVolume(before) !== describeVolume(after)) this.#world.trace(describeVolume(after))
    // A task that was free for a while may have run anywhere.
    const freed = after.otherServiceIds.filter((id) => !before.otherServiceIds.includes(id))
    if (freed.length > 0 || after.settings?.perNode)
      for (const task of step.after.tasks.list())
        if (freed.includes(task.serviceId) || after.settings?.perNode)
          this.#bound.get(task.id)?.delete(after.id)
    if (this.#setBack.has(after.id)) return
    for (const outcome of after.outcomes)
      if (before.outcomes.every(({ id }) => id !== outcome.id))
        yield* this.#checkEnd(after, outcome)
    for (const { nodeId, snapshot } of after.standbys) {
      const disk = this.#findHost(nodeId)?.disk
      const isKept = disk === undefined || disk.findSnapshot(after.id, snapshot) !== undefined
      if (snapshot !== '' && !isKept && !this.isDestroyed(after, snapshot))
        yield `V4: volume ${after.id} counts on a snapshot that its standby ${nodeId} does not have`
    }
    if (before.epoch !== after.epoch && before.nodeId !== '') yield* this.#checkSwitch(step, volume)
  }

  *#checkEnd(volume: SwarmVolume, outcome: VolumeOutcome): Iterable<string> {
    const { kind, cause, fromNodeId, toNodeId, error, snapshot } = outcome
    this.#world.trace(
      `volume ${volume.name} ${volume.id} ${kind} for ${cause} from ${fromNodeId} to ${toNodeId}: ${error || `epoch ${volume.epoch}`}`,
    )
    this.#world.reached(error === '' ? LANDMARKS[kind] : 'volume operations failed')
    if (error !== '') return
    if (cause === 'drain') this.#world.reached('volumes drained')
    if (cause === 'schedule') this.#world.reached('backups on schedule')
    if (cause === 'lost-home') this.#world.reached('volumes failed over')
    if (kind === 'backup' && this.#torn.has(snapshot))
      yield `V6: tasks wrote to volume ${volume.id} while a backup read its files`
  }

  *#checkSwitch(step: Step, volume: VolumeStep): Iterable<string> {
    const { before, after } = volume
    if (before.claim?.fromEpoch === 0 && before.formerEpochs.length === 0)
      this.#unconfirmed.add(`${before.id}/${before.epoch}`)
    const outcome = findSwitch(volume)
    const host = this.#findHost(before.nodeId)
    const old = host?.disk.find({ volumeId: before.id, epoch: before.epoch })
    const next = this.#findHost(after.nodeId)?.disk.find({ volumeId: after.id, epoch: after.epoch })
    const isMove = outcome?.kind === 'move'
    const isFailover = outcome?.kind === 'promote' && outcome.cause === 'lost-home'
    const users = host?.listMounted().filter(({ copy }) => copy === old) ?? []
    this.#release(step, volume, users)
    const passedOn = next?.history
    if (old !== undefined) this.#former.set(old, { sinceMs: this.#world.schedule.nowMs, passedOn })
    if (after.claim !== undefined || outcome === undefined || outcome.kind === 'adopt') return
    if (next === undefined) {
      if (this.#findHost(after.nodeId) !== undefined && !this.isDestroyed(after, after.epoch))
        yield `V4: volume ${after.id} has its home on ${after.nodeId}, which lacks epoch ${after.epoch}`
      return
    }
    const lost = listMissing(old?.history, passedOn)
    const spanMs = Math.round((lost[0]?.atMs ?? 0) - (lost.at(-1)?.atMs ?? 0))
    if (isMove ? lost.length > 0 : isFailover && spanMs > this.#getLossMaxMs(step, before))
      yield `V4: the ${outcome.kind} of volume ${after.id} loses ${lost.length} writes of ${spanMs} ms, the last one by task ${lost[0]?.taskId}`
  }

  /**
   * Stops judging the tasks that a user may leave behind on a node that is not up: those without a
   * fence after a request. A second host with the node's identity can report the end of any task.
   */
  #release(step: Step, volume: VolumeStep, users: readonly Mounted[]): void {
    const { before } = volume
    const outcome = findSwitch(volume)
    if (outcome?.kind === 'move') return
    const isAll = this.#world.wereCloned.has(before.nodeId)
    const tasks: readonly Task[] = [
      ...users.map(({ task }) => task),
      ...step.before.tasks.by('node', before.nodeId),
    ]
    const isAway = !isUp(step.before, before.nodeId) || !isUp(step.after, before.nodeId)
    const isAsked = outcome?.cause === 'request' && isAway
    for (const task of tasks)
      if (isAll || (isAsked && !isFenced(task))) this.#bound.get(task.id)?.delete(before.id)
  }

  /** A task that is cut off writes until its fence has stopped it. */
  #getLossMaxMs({ before }: Step, volume: SwarmVolume): number {
    const fencesMs = [...before.tasks.list()]
      .filter((task) => this.#bound.get(task.id)?.has(volume.id))
      .map(
        ({ spec }) => (spec?.disconnect?.stopAfterMs ?? 0) + (spec?.container?.stopGraceMs ?? 1e4),
      )
    const maxLossMs = volume.settings?.maxLossMs || Infinity
    return (maxLossMs + Math.max(0, ...fencesMs)) * DRIFT + BLUR_MS
  }

  #findHost(nodeId: string): VolumeHost | undefined {
    return this.#world.nodes.get(nodeId)?.volumes
  }
}
