/**
 * Carries out one order about a volume on a simulated host, as `VolumeOrder` in proto/volumes.proto
 * describes it. A job reads first and stores its result some time later. In between it can fail, be
 * cancelled, or die with its daemon. It can also succeed and then report a failure.
 */
import type { JobReport } from '../../../agent/volumes.ts'
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import type { World } from '../world.ts'
import type { Copy } from './disk.ts'
import type { VolumeHost } from './host.ts'
import type { History } from './writes.ts'

/** The longest times of jobs that transfer data. A move copies again after a long round. */
const TRANSFER_MS = [300, 300, 1_500, 6_000] as const
const CHORE_MS = 200
/** The source may get its orders later than the target, so the target asks for this long. */
const ASK_MAX_MS = 5_000
const ASK_EVERY_MS = 250

/** A job's result, or its error. */
type Result = JobReport | string

/** A backup in the one repository that all hosts can reach. */
export type Backup = { readonly id: string; readonly name: string; readonly history: History }

export class SimJob {
  readonly #world: World
  readonly #host: VolumeHost
  readonly #order: VolumeOrder
  readonly #report: (report: JobReport) => void
  #isOver = false

  constructor(
    world: World,
    host: VolumeHost,
    order: VolumeOrder,
    report: (report: JobReport) => void,
  ) {
    this.#world = world
    this.#host = host
    this.#order = order
    this.#report = report
    this.#trace('begins')
    this.#after(CHORE_MS, () => this.#begin())
  }

  /** The job may still succeed before it notices this. */
  cancel(): void {
    this.#after(CHORE_MS, () => this.#end('it was cancelled'))
  }

  abandon(): void {
    this.#isOver = true
  }

  #begin(): void {
    const { kind } = this.#order
    if (this.#host.isClone) this.#end('the disk is broken')
    else if (kind === 'copy') this.#copy(this.#world.schedule.nowMs + ASK_MAX_MS)
    else if (kind === 'backup') this.#backUp()
    else if (kind === 'restore') this.#transfer(() => this.#restore())
    else if (kind === 'claim') this.#finish(() => this.#claim())
    else if (kind === 'open') this.#finish(() => this.#open())
    else if (kind === 'promote') this.#finish(() => this.#promote())
    else if (kind === 'tidy') this.#finish(() => this.#tidy())
    else this.#finish(() => (this.#findOwn() ? { usedBytes: 1 } : 'the copy is missing'))
  }

  #claim(): Result {
    const host = this.#host
    const { name, volumeId, epoch, claim, wantsSnapshots } = this.#order
    const inPlace = host.disk.findInPlace(name)
    const kept = claim?.fromEpoch ? host.disk.find({ volumeId, epoch: claim.fromEpoch }) : inPlace
    const found = this.#findOwn() ?? (claim?.mode === 'empty' ? undefined : kept)
    if (found === undefined && claim?.mode === 'existing') return 'there is no such volume'
    if (inPlace !== undefined && inPlace !== found && host.isUsed(inPlace))
      return 'a container uses another copy'
    const copy = found ?? host.create(name, wantsSnapshots && host.hasBtrfs)
    host.disk.putInPlace(Object.assign(copy, { volumeId, epoch }))
    return { hasSnapshots: copy.hasSnapshots }
  }

  #open(): Result {
    const copy = this.#host.putInPlace(this.#order)
    return typeof copy === 'string' ? copy : {}
  }

  #copy(untilMs: number): void {
    const { jobId, volumeId, epoch, source } = this.#order
    const from = this.#findSource()
    const home = from?.homes.find(({ id }) => id === volumeId)
    const reader = home?.readers.find(
      (each) => each.jobId === jobId && each.nodeId === this.#host.nodeId,
    )
    if (from === undefined || home === undefined || reader === undefined) {
      if (this.#world.schedule.nowMs < untilMs) this.#after(ASK_EVERY_MS, () => this.#copy(untilMs))
      else this.#end('the home does not answer')
      return
    }
    const copy = from.disk.find({ volumeId, epoch: source?.epoch ?? 0 })
    if (copy === undefined || (reader.isFinal && from.isUsed(copy))) {
      this.#end(copy === undefined ? 'the copy is missing at the home' : 'a container uses it')
      return
    }
    const { history, hasSnapshots } = copy
    if (hasSnapshots) {
      copy.synced = history
      from.disk.keepSnapshots(volumeId, home.keepSnapshots)
      from.disk.snapshotsOf(volumeId).set(jobId, history)
    }
    const { disk } = this.#host
    disk.staged.add(volumeId)
    this.#transfer(() => {
      if (this.#findSource() !== from) return 'the connection to the home broke'
      disk.keepSnapshots(volumeId, this.#order.keepSnapshots)
      const isSnapshot = hasSnapshots && this.#order.wantsSnapshots
      if (isSnapshot) disk.snapshotsOf(volumeId).set(jobId, history)
      if (isSnapshot || epoch > 0) disk.staged.delete(volumeId)
      return epoch === 0 ? { bytes: 1 } : this.#store(history, this.#order.wantsSnapshots)
    })
  }

  #findSource(): VolumeHost | undefined {
    const { network, nodes, schedule } = this.#world
    const own = this.#host.nodeId
    const node = nodes.get(this.#order.source?.nodeId ?? '')
    if (node === undefined || !node.isUp || node.isPaused) return undefined
    if (schedule.nowMs < node.volumes.closedUntilMs) return undefined
    return network.isCut(own, node.id) || network.isCut(node.id, own) ? undefined : node.volumes
  }

  #promote(): Result {
    const { volumeId, snapshot } = this.#order
    const snapshots = this.#host.disk.snapshotsOf(volumeId)
    return snapshots.has(snapshot)
      ? this.#store(snapshots.get(snapshot), true)
      : 'the snapshot is missing'
  }

  #backUp(): void {
    const { jobId, name, command } = this.#order
    const copy = this.#findOwn()
    const history = copy?.history
    const readsFiles = copy !== undefined && !copy.hasSnapshots && command.length === 0
    // A clone can report the end of a running task, and only the node's own check helps then. Other
    // hosts lack that check here, so that it cannot hide a mistake of the managers.
    if (readsFiles && this.#world.wereCloned.has(this.#host.nodeId) && this.#host.isUsed(copy)) {
      this.#end('a container uses it')
      return
    }
    this.#transfer(() => {
      if (copy === undefined) return 'the copy is missing'
      const id = Buffer.from(jobId).toString('hex')
      if (readsFiles) this.#world.checkers.volumes.readFiles(id, copy, history)
      this.#world.backups.push({ id, name, history })
      return { snapshot: id }
    })
  }

  #restore(): Result {
    const { sourceName, snapshot, wantsSnapshots } = this.#order
    const backup = this.#world.backups.findLast(
      ({ id, name }) => name === sourceName && id.startsWith(snapshot),
    )
    if (backup === undefined) return 'there is no such backup'
    const stored = this.#store(backup.history, wantsSnapshots)
    return typeof stored === 'string' ? stored : { snapshot: backup.id }
  }

  #tidy(): Result {
    const host = this.#host
    const { name, volumeId, epoch, discardEpochs, keepSnapshots } = this.#order
    const inPlace = host.disk.findInPlace(name)
    if (inPlace?.volumeId === volumeId && inPlace.epoch !== epoch) {
      if (host.isUsed(inPlace)) return 'a container uses the old copy'
      host.disk.setAside(inPlace)
    }
    for (const copy of host.disk.list()) {
      if (copy.volumeId !== volumeId || !discardEpochs.includes(copy.epoch)) continue
      this.#world.checkers.volumes.deletes(host, copy)
      host.disk.delete(copy)
    }
    host.disk.staged.delete(volumeId)
    host.disk.keepSnapshots(volumeId, keepSnapshots)
    return {}
  }

  /** Stores the copy that the order asks for, unless an earlier run of the job has done that. */
  #store(history: History, hasSnapshots: boolean): Result {
    const { name, volumeId, epoch } = this.#order
    if (hasSnapshots && !this.#host.hasBtrfs) return 'this node has no btrfs'
    if (this.#findOwn() !== undefined) return {}
    const copy = this.#host.disk.add({ name, volumeId, epoch, hasSnapshots, history })
    this.#world.checkers.volumes.made(copy)
    return {}
  }

  #findOwn(): Copy | undefined {
    return this.#host.disk.find(this.#order)
  }

  #transfer(work: () => Result): void {
    const longestMs = TRANSFER_MS[this.#host.random.integer(TRANSFER_MS.length)] ?? 0
    this.#after(longestMs, () => {
      this.#report({ bytes: 1, totalBytes: 2 })
      this.#after(CHORE_MS, () => this.#finish(work))
    })
  }

  #finish(work: () => Result): void {
    const { random } = this.#host
    const { isHealed, rates } = this.#world
    const isFailing = !isHealed && random.fraction() < rates.prepareFailure / 2
    const result = isFailing && random.integer(2) === 0 ? {} : work()
    this.#after(CHORE_MS, () => this.#end(isFailing ? 'input/output error' : result))
  }

  #end(result: Result): void {
    this.#isOver = true
    const isFailed = typeof result === 'string'
    this.#trace(isFailed ? `fails: ${result}` : 'is done')
    this.#report(isFailed ? { state: 'failed', error: result } : { ...result, state: 'done' })
  }

  #after(longestMs: number, work: () => void): void {
    this.#world.schedule.after(1 + this.#host.random.fraction() * longestMs, () => {
      if (!this.#isOver) work()
    })
  }

  #trace(what: string): void {
    const { kind, name, volumeId, epoch } = this.#order
    this.#world.trace(`${this.#host.nodeId} ${kind} of ${name} ${volumeId} epoch ${epoch} ${what}`)
  }
}
