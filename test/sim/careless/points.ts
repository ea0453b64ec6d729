/**
 * Judges the checkpoints and the rewinds in the careless operator's swarm. It compares what the
 * timeline says with the disks. `ledger.ts` learns from here which writes the operator has given up.
 */
import { isEqual } from '../../../lib/equal.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Checkpoint, RewindOutcome, RewindSource } from '../../../proto/gen/checkpoints.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { Copy, Point } from '../volumes/disk.ts'
import type { CheckpointWatcher } from '../volumes/surroundings.ts'
import { type History, listMissing, type Write } from '../volumes/writes.ts'
import { COMMIT_MS, type Group } from './group.ts'
import type { Swarm } from './swarm.ts'

/** In the first hour, at least this many checkpoints of a volume stay. */
const KEPT_MIN = 10
/** An order may be under way while a rewind is cancelled. */
const ORDER_MS = 2_000

/** A rewind of one volume that the managers have accepted. */
type Asked = {
  readonly id: string
  readonly volumeId: string
  readonly source: RewindSource
  /** The time at which the managers have reported its end, or have lost their state. */
  endedMs?: number
  /** The volume's epoch at the reported end. */
  lastEpoch?: number
  /** The managers who were carrying it out when the swarm was restored. */
  lostWith?: Group
  /** The volume had this data just before the rewind first wrote to it. */
  replaced?: { readonly history: History }
}

export class Points implements CheckpointWatcher {
  readonly #swarm: Swarm
  readonly #saved = new Map<string, Point>()
  /** The checkpoints that may be on fewer than two nodes. */
  readonly #expendable = new Set<Point | undefined>()
  readonly #shared = new Map<string, Point>()
  readonly #asked: Asked[] = []
  readonly #tasks = new Map<string, Task & { readonly atMs: number }>()
  /** The changes that have given a service other tasks. */
  readonly #updates: { serviceId: string; specVersion: number; atMs: number }[] = []

  constructor(swarm: Swarm) {
    this.#swarm = swarm
  }

  saved(point: Point): void {
    this.#saved.set(`${point.volumeId} ${point.id}`, point)
    if (point.history?.pending) this.#swarm.violation(`CO12: ${point.name} is saved half-written`)
  }

  listSaved(): readonly Point[] {
    return [...this.#saved.values()]
  }

  /** A node has deleted these for lack of room. */
  evicted(points: readonly Point[]): void {
    for (const point of points) this.#expendable.add(point)
  }

  /** The operator has discarded a copy. If it has the files of a removed volume, their checkpoints go too. */
  discarded(volume: SwarmVolume, epoch: number): void {
    const { points = [] } = volume.removedCheckpoints.find((each) => each.epoch === epoch) ?? {}
    for (const { id } of points) this.#expendable.add(this.#find(volume, id))
  }

  dropped(nodeId: string, point: Point): void {
    const holders = this.#swarm.hosts.filter(({ volumes }) => volumes.disk.points.has(point))
    if (holders.length < 2 && !this.#expendable.has(point))
      this.#swarm.violation(
        `CO10: ${nodeId} deletes checkpoint ${point.id} of ${point.name}, which only ${holders.length} other nodes have`,
      )
  }

  starts(task: Task, { name, history }: Copy): void {
    this.#tasks.getOrInsert(task.id, { ...task, atMs: this.#swarm.schedule.nowMs })
    if (history?.pending) this.#swarm.violation(`CO12: a task starts on a half-written ${name}`)
  }

  overwrites(copy: Copy, point: Point, note: Write): void {
    const { name, volumeId, history } = copy
    const { schedule, hosts, watcher } = this.#swarm
    // After a failover, the former home may still carry out its order on the old copy.
    const isLeft = copy.epoch < (this.#swarm.group.view.volumes.get(volumeId)?.epoch ?? 0)
    const ofVolume = this.#asked.filter((each) => each.volumeId === volumeId)
    const isOfCopy = ({ source, lastEpoch = 0 }: Asked): boolean =>
      isLeft && source.checkpointId === point.id && copy.epoch <= lastEpoch
    const asked = ofVolume.findLast(isOfCopy) ?? ofVolume.at(-1)
    const host = hosts.find(({ volumes }) => volumes.disk.list().includes(copy))
    // A restore cannot take an order back before the host has reconnected.
    const isUnheard = asked?.lostWith === host?.orderedBy
    const isStillOrdered = asked?.lostWith === undefined ? isLeft : isUnheard
    const isOver = !isStillOrdered && schedule.nowMs > (asked?.endedMs ?? Infinity) + ORDER_MS
    if (asked?.source.checkpointId !== point.id || (isOver && !history?.rewoundTo)) {
      this.#swarm.violation(`CO11: ${name} goes back to ${point.id}, and nobody has asked for that`)
      return
    }
    const saved = hosts.flatMap(({ volumes }) => [...volumes.disk.points])
    const isWritten = history?.pending !== undefined || history?.rewoundTo === point.id
    if (!isWritten && !saved.some((each) => listMissing(history, each.history).length === 0))
      this.#swarm.violation(`CO11: ${name} goes back, but no checkpoint has its present data`)
    asked.replaced ??= { history }
    this.#swarm.count('copies that are overwritten')
    watcher.discard([history, note, note.pending].map((each) => ({ name, history: each })))
    this.#swarm.told.state(name, { kind: 'rewind', replaced: history })
  }

  /** The managers' state is gone, and with it the operator's wishes. */
  loseState(): void {
    for (const each of this.#asked.filter(({ endedMs }) => endedMs === undefined)) {
      each.endedMs = this.#swarm.schedule.nowMs
      each.lostWith = this.#swarm.group
    }
    // The restored managers give out the versions of specs again.
    this.#updates.length = 0
    this.#tasks.clear()
    // The restored managers may remember holders that have let go since.
    this.evicted([...this.#saved.values()])
  }

  asks(id: string, sources: readonly RewindSource[]): void {
    for (const source of sources)
      for (const volume of this.#swarm.group.view.volumes.by('name', source.volume))
        if (!volume.isForgotten) this.#asked.push({ id, volumeId: volume.id, source })
  }

  look(before: View, view: View): void {
    // The code that a rewind restores comes before the points that get the time of its end.
    const isRewinding = [...before.volumes.list()].some((each) => each.checkpoints?.rewind?.stack)
    const atMs = this.#swarm.schedule.nowMs - (isRewinding ? 2 * COMMIT_MS : 0)
    for (const { id: serviceId, spec, specVersion } of view.services.list()) {
      const was = before.services.get(serviceId)
      if (was !== undefined && !isEqual(was.spec?.task?.container, spec?.task?.container))
        this.#updates.push({ serviceId, specVersion, atMs })
    }
    for (const volume of view.volumes.list()) {
      const was = before.volumes.get(volume.id)?.checkpoints
      const { points = [], outcomes = [], rewind } = volume.checkpoints ?? {}
      if (was === volume.checkpoints) continue
      if (rewind?.phase !== was?.rewind?.phase || rewind?.obstacle !== was?.rewind?.obstacle)
        this.#swarm.trace(`${volume.name}: rewind ${rewind?.phase} ${rewind?.obstacle}`)
      for (const point of points) {
        const known = was?.points.find(({ id }) => id === point.id)
        if (known === undefined && was?.round?.point?.id === point.id) this.#checkNew(volume, point)
        if (point.isDropped && !known?.isDropped) this.#checkThinned(volume, point)
      }
      for (const outcome of outcomes)
        if (!was?.outcomes.some(({ id }) => id === outcome.id)) this.#checkEnd(volume, outcome)
    }
  }

  #find({ id: volumeId }: SwarmVolume, id: string): Point | undefined {
    return this.#saved.get(`${volumeId} ${id}`)
  }

  #checkNew(volume: SwarmVolume, stored: Checkpoint): void {
    const { id, cause, wallMs, asOfWallMs, isApart, backupId } = stored
    const swarm = this.#swarm
    // Nothing reads the checkpoint whose place a backup has taken.
    const point = backupId === '' ? this.#find(volume, id) : undefined
    swarm.trace(`${volume.name}: checkpoint ${id} for ${cause}, ${point?.history?.count} writes`)
    swarm.count(point ? `checkpoints for ${cause}` : 'backups in the place of a checkpoint')
    if (point === undefined) return
    const wrong = (what: string): void => swarm.violation(`CO10: checkpoint ${id} ${what}`)
    if (swarm.listTimes(wallMs).every((ms) => point.heldMs < ms - 1)) wrong('is older than it says')
    const task = this.#tasks.get(point.history?.taskId ?? '')
    if (task && swarm.listTimes(asOfWallMs).every((ms) => this.#isDeployedSince(task, ms)))
      wrong('has writes of a later deployment')
    if (isApart) return
    const twin = this.#shared.get(id) ?? point
    this.#shared.set(id, point)
    if (Math.max(twin.heldMs, point.heldMs) > Math.min(twin.releasedMs, point.releasedMs))
      wrong('is not from one instant')
  }

  /** A deployment that goes back to the program that is still running brings no new code. */
  #isDeployedSince({ serviceId, specVersion, spec }: Task, ms: number): boolean {
    const running = [...this.#tasks.values()].findLast(
      (each) => each.serviceId === serviceId && each.atMs < ms,
    )
    return (
      !isEqual(running?.spec?.container, spec?.container) &&
      this.#updates.some(
        (each) =>
          each.serviceId === serviceId && each.specVersion <= specVersion && each.atMs >= ms,
      )
    )
  }

  #checkThinned(volume: SwarmVolume, { id }: Checkpoint): void {
    const { isForgotten, nodeId, settings, name } = volume
    const point = this.#find(volume, id)
    const isOff = isForgotten || nodeId === '' || settings?.checkpoints === false
    const standIns = this.#swarm.backups.filter((backup) =>
      volume.checkpoints?.points.some(({ backupId }) => backupId === backup.id),
    )
    const newer = [
      ...[...this.#saved.values()].flatMap((each) => (each.name === name ? each.heldMs : [])),
      ...standIns.map(({ atMs }) => atMs),
    ].filter((ms) => ms > (point?.heldMs ?? 0))
    if (point && !isOff && newer.length < KEPT_MIN && !this.#expendable.has(point))
      this.#swarm.violation(`CO10: checkpoint ${id} of ${name} is given up too early`)
    this.#expendable.add(point)
  }

  #checkEnd(volume: SwarmVolume, { id, error, hasBegun, undoId }: RewindOutcome): void {
    const swarm = this.#swarm
    const { name, nodeId, epoch } = volume
    const asked = this.#asked.find((each) => each.id === id && each.volumeId === volume.id)
    swarm.trace(`${name}: the rewind ends: ${error || 'done'}`)
    if (asked === undefined || asked.endedMs !== undefined) return
    asked.endedMs = swarm.schedule.nowMs
    asked.lastEpoch = epoch
    const { source, replaced } = asked
    swarm.count(`rewinds that ${error ? 'fail' : replaced ? 'succeed in place' : 'succeed'}`)
    if (replaced && !hasBegun) swarm.violation(`CO11: ${name} has changed, but is said not to`)
    if (replaced && listMissing(replaced.history, this.#find(volume, undoId)?.history).length > 0)
      swarm.violation(`CO11: the undo point of ${name} lacks data that was replaced`)
    if (error !== '') return
    const host = swarm.findHost(nodeId)?.volumes
    const copy = host?.disk.find({ volumeId: volume.id, epoch })
    const wanted =
      this.#find(volume, source.checkpointId) ??
      swarm.backups.find((each) => each.id === source.backupId)
    // The operator may have removed the node's volume meanwhile.
    if (host === undefined || copy === undefined) return
    const found = copy.history?.pending ?? copy.history
    if (found !== wanted?.history && !(found?.rewoundTo && found.before === wanted?.history))
      swarm.violation(`CO11: ${name} has gone back, but lacks the data of its point`)
    swarm.watcher.settle(host, copy, found)
  }
}
