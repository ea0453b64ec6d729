/**
 * Carries out one order about a volume on a simulated host, as `VolumeOrder` in proto/volumes.proto
 * describes it. A job reads first and stores its result some time later. In between it can fail, be
 * cancelled, or die with its daemon. It can also succeed and then report a failure.
 */
import type { JobReport } from '../../../agent/volumes.ts'
import {
  type BackupFacts,
  emptyBackupFacts,
  emptyBackupOwner,
  emptyStackMarks,
} from '../../../proto/gen/backups.ts'
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import { CHANGING, chooseFitting } from '../../../rules/data/backup-sets.ts'
import { NEWEST_SNAPSHOT } from '../../../rules/volume-settings.ts'
import type { Fixed } from './backup-snapshots.ts'
import type { Copy, Snapshot } from './disk.ts'
import type { VolumeHost } from './host.ts'
import type { Backup, Surroundings } from './surroundings.ts'
import type { History } from './writes.ts'

/** The longest times of jobs that transfer data. A move copies again after a long round. */
const TRANSFER_MS = [300, 300, 1_500, 6_000] as const
const CHORE_MS = 200
const REWRITE_MS = 6_000
const HALF_WRITTEN = 'the volume was going back to a checkpoint that this node lacks'
/** The source may get its orders later than the target, so the target asks for this long. */
const ASK_MAX_MS = 5_000
const ASK_EVERY_MS = 250
const UNREADABLE = "the home's disk cannot read the volume"
const NO_REPOSITORY = 'the repository does not answer'

/** A job's result, or its error. */
type Result = JobReport | string

export class SimJob {
  readonly #world: Surroundings<VolumeHost>
  readonly #host: VolumeHost
  readonly #order: VolumeOrder
  readonly #report: (report: JobReport) => void
  /** Numbers the copies that a standby repeats by itself. It is 0 for an ordered job. */
  readonly #round: number
  #isOver = false
  #isCancelled = false
  #isApart = false
  /** A rewind that has begun to write cannot be cancelled. */
  #isRewriting = false

  constructor(
    world: Surroundings<VolumeHost>,
    host: VolumeHost,
    { order, round = 0 }: { readonly order: VolumeOrder; readonly round?: number },
    report: (report: JobReport) => void,
  ) {
    this.#world = world
    this.#host = host
    this.#order = order
    this.#round = round
    this.#report = report
    this.#trace('begins')
    this.#after(CHORE_MS, () => this.#begin())
  }

  /** The job may still succeed before it notices this. */
  cancel(): void {
    this.#isCancelled = true
    if (!this.#isRewriting) this.#after(CHORE_MS, () => this.#end('it was cancelled'))
  }

  abandon(): void {
    this.#isOver = true
  }

  #begin(): void {
    const { kind } = this.#order
    if (this.#host.isClone) this.#end('the disk is broken')
    else if (kind === 'copy') this.#copy(this.#world.schedule.nowMs + ASK_MAX_MS)
    else if (kind === 'checkpoint') this.#runCheckpointStep()
    else if (this.#needsRepository() && this.#world.isRepositoryDown) this.#end(NO_REPOSITORY)
    else if (kind === 'backup') this.#backUp()
    else if (kind === 'restore') this.#transfer(() => this.#restore())
    else if (kind === 'import') this.#transfer(() => this.#import())
    else if (['probe', 'check', 'prune'].includes(kind)) this.#transfer(() => ({}))
    else if (kind === 'claim') this.#finish(() => this.#claim())
    else if (kind === 'open') this.#finish(() => this.#open())
    else if (kind === 'promote') this.#finish(() => this.#promote())
    else if (kind === 'tidy') this.#finish(() => this.#tidy())
    else this.#finish(() => (this.#findOwn() ? { usedBytes: 1 } : 'the copy is missing'))
  }

  #needsRepository(): boolean {
    const { kind, checkpointVolumeId } = this.#order
    return ['backup', 'restore', 'probe', 'check', 'prune'].includes(kind) && !checkpointVolumeId
  }

  #runCheckpointStep(): void {
    const [order, { checkpoints }] = [this.#order, this.#host]
    const { step, checkpointId: id = '', isAlone } = order.checkpoint ?? {}
    const isAloneStep = step !== 'hold' && step !== 'save'
    if (isAloneStep) checkpoints.reset(order)
    if (isAloneStep && this.#isCancelled) return
    if (step === 'prepare') this.#finish(() => checkpoints.prepare(order, id) ?? {})
    else if (step === 'hold') this.#finish(() => checkpoints.hold(order, id) ?? this.#followHold())
    else if (step === 'save') {
      this.#isApart = !checkpoints.release(order.volumeId) && !isAlone
      this.#transfer(() => checkpoints.save(order, id) ?? this.#drop())
    } else if (step === 'fetch') this.#transfer(() => this.#fetch(id) ?? this.#drop())
    else if (step === 'verify') this.#transfer(() => checkpoints.verify(order, id) ?? this.#drop())
    else if (step === 'tidy') this.#finish(() => this.#drop())
    else {
      const begun = checkpoints.beginRewind(order, id)
      this.#isRewriting = typeof begun !== 'string'
      if (typeof begun === 'string') this.#end(begun)
      else this.#rewrite(...begun)
    }
  }

  #followHold(): Result {
    this.#host.backupSnapshots.followHold(this.#order)
    return {}
  }

  #drop(): Result {
    this.#host.checkpoints.drop(this.#order)
    return {}
  }

  #fetch(id: string): string | undefined {
    const from = this.#findSource()?.checkpoints
    if (!from?.readers.some(({ jobId }) => jobId === this.#order.jobId))
      return 'the other node does not answer'
    return this.#host.checkpoints.store(from.find(this.#order.volumeId, id))
  }

  /** Each write reaches the home's own file, and then waits for the link. */
  #rewrite(copy: Copy, ...writes: readonly History[]): void {
    const { links, checkpoints, random } = this.#host
    const [history, ...rest] = writes
    const hasFailed = !links.isMounted(copy) || random.fraction() < this.#world.jobFailure
    if (hasFailed || history === undefined) {
      checkpoints.endRewind(copy, hasFailed)
      this.#end(hasFailed ? 'input/output error' : this.#drop())
      return
    }
    Object.assign(copy, { history, synced: history })
    const left = links.pass(copy, history) ? rest : writes
    // Like any write, the result dates from when it is acknowledged.
    if (left.length === 0) Object.assign(history, { atMs: this.#world.schedule.nowMs })
    this.#after(left === rest && rest[0] ? REWRITE_MS : CHORE_MS, () =>
      this.#rewrite(copy, ...left),
    )
  }

  #claim(): Result {
    const host = this.#host
    const { name, volumeId, epoch, claim, wantsSnapshots } = this.#order
    const inPlace = host.disk.findInPlace(name)
    const found = this.#findOwn() ?? (claim?.mode === 'empty' ? undefined : this.#findClaimed())
    if (found === undefined && claim?.mode === 'existing') return 'there is no such volume'
    if (inPlace !== undefined && inPlace !== found && host.isUsed(inPlace))
      return 'a container uses another copy'
    const copy =
      found ?? host.create(name, wantsSnapshots && host.hasBtrfs, this.#order.wantsBlockFile)
    host.disk.putInPlace(Object.assign(copy, { volumeId, epoch }))
    return { hasSnapshots: copy.hasSnapshots, hasBlockFile: copy.hasBlockFile === true }
  }

  #findClaimed(): Copy | undefined {
    const { disk } = this.#host
    const { name, volumeId, epoch, claim } = this.#order
    if (!claim?.fromKey)
      return claim?.fromEpoch
        ? disk.find({ volumeId, epoch: claim.fromEpoch })
        : disk.findInPlace(name)
    const standby = disk.findStandby(claim.fromKey)
    if (standby === undefined) return disk.list().find(({ key }) => key === claim.fromKey)
    return disk.add({
      name,
      volumeId,
      epoch,
      hasSnapshots: !standby.isMirror,
      hasBlockFile: standby.isMirror === true,
      history: standby.history,
      origin: standby,
    })
  }

  #open(): Result {
    const copy = this.#host.putInPlace(this.#order)
    return typeof copy === 'string' ? copy : {}
  }

  #copy(untilMs: number): void {
    const { jobId, name, volumeId, epoch, source } = this.#order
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
    if (this.#order.linkId) {
      if (reader.isFinal)
        this.#finish(() =>
          from.links.release(copy, this.#order.linkId)
            ? this.#switchSides(from, copy)
            : 'the link has ended',
        )
      else this.#catchUp(from, copy)
      return
    }
    if (!from.checkpoints.finishRewind(copy)) {
      this.#end(HALF_WRITTEN)
      return
    }
    const { hasSnapshots } = copy
    const moment = from.takeMoment(reader, this.#round)
    const history = moment.histories.get(jobId)
    const isRepeat = this.#round > 0
    const snapshot = {
      name,
      volumeId,
      epoch: copy.epoch,
      jobId,
      history,
      moment,
      isRepeat,
      restoreEpoch: this.#order.restoreEpoch,
      code: this.#order.code,
      isReceived: true,
    }
    if (hasSnapshots) {
      from.keepSnapshots(volumeId, home.keepSnapshots)
      from.disk.addSnapshot({ ...snapshot, isReceived: false })
    }
    const { disk } = this.#host
    disk.staged.add(volumeId)
    if (!isRepeat) this.#pruneSnapshots()
    this.#transfer(() => {
      if (this.#findSource() !== from) return 'the connection to the home broke'
      if (copy.unreadable) return UNREADABLE
      const isSnapshot = hasSnapshots && this.#order.wantsSnapshots
      if (isSnapshot) disk.addSnapshot(snapshot)
      if (isSnapshot) this.#giveUpMirror()
      moment.underWay.delete(jobId)
      if (isSnapshot || epoch > 0) disk.staged.delete(volumeId)
      return epoch === 0
        ? { bytes: 1 }
        : this.#store(history, this.#order.wantsSnapshots, isSnapshot ? snapshot : undefined)
    })
  }

  #catchUp(from: VolumeHost, copy: Copy): void {
    const host = this.#host
    const { jobId, name, volumeId, baseEpoch, restoreEpoch } = this.#order
    if (host.disk.findMirror(volumeId)?.jobId === jobId) {
      this.#end({})
      return
    }
    const link = host.links.serve(volumeId, jobId)
    if (!from.links.connect(copy, link)) {
      this.#end('the link has ended')
      return
    }
    this.#transfer(() => {
      const hasEnded = this.#findSource() !== from || link.isDead || copy.linkId !== jobId
      if (hasEnded || copy.unreadable) {
        if (copy.linkId === jobId) copy.linkId = ''
        return hasEnded ? 'the link has ended' : UNREADABLE
      }
      const { epoch, history } = copy
      const moment = { histories: new Map(), underWay: new Set<string>() }
      // A mirror of this home gets only the changed blocks, and any other one gets all that differ.
      const former = host.disk.findMirror(volumeId)
      link.snapshot = {
        isRotten: (former?.epoch === epoch ? former : copy).isRotten,
        name,
        volumeId,
        epoch,
        jobId,
        history,
        moment,
        restoreEpoch,
        code: this.#order.code,
        isMirror: true,
        isRepeat: false,
        isReceived: true,
      }
      host.disk.addSnapshot(link.snapshot)
      const base = host.disk.find({ volumeId, epoch: baseEpoch })
      if (base !== undefined) host.delete(base)
      host.keepSnapshots(volumeId, [jobId])
      return {}
    })
  }

  #switchSides(from: VolumeHost, former: Copy): Result {
    const { jobId, name, volumeId, epoch, restoreEpoch, swapsSides } = this.#order
    const result = this.#promote()
    const copy = this.#findOwn()
    const isSwapping =
      swapsSides && !from.disk.findMirror(volumeId) && this.#host.random.integer(8) > 0
    if (typeof result === 'string' || copy === undefined || !isSwapping) return result
    // A file that is half-written is not mounted, so the home cannot say that both sides are equal.
    if (former.history?.pending) return result
    const link = from.links.serve(volumeId, jobId)
    const moment = { histories: new Map(), underWay: new Set<string>() }
    const mark = { name, volumeId, epoch, jobId, restoreEpoch, history: former.history, moment }
    const { unreadable, isRotten, code } = former
    link.snapshot = {
      ...mark,
      code,
      unreadable,
      isRotten,
      isMirror: true,
      isRepeat: false,
      isReceived: true,
    }
    from.disk.addSnapshot(link.snapshot)
    former.origin = link.snapshot
    this.#host.links.linkBack(copy, link)
    return { ...result, hasSwapped: true }
  }

  #giveUpMirror(): void {
    const mirror = this.#host.disk.findMirror(this.#order.volumeId)
    if (mirror === undefined) return
    this.#world.watcher.deletesSnapshot?.(this.#host, mirror)
    this.#host.disk.deleteSnapshot(mirror)
  }

  #findSource(): VolumeHost | undefined {
    const from = this.#world.reach(this.#host.nodeId, this.#order.source?.nodeId ?? '')
    return from && this.#world.schedule.nowMs >= from.closedUntilMs ? from : undefined
  }

  #promote(): Result {
    const { disk, links } = this.#host
    const { volumeId, linkId } = this.#order
    const made = this.#findOwn()
    if (made !== undefined) return { hasBlockFile: made.hasBlockFile === true }
    const snapshot = disk.findMirror(volumeId) ?? disk.findSnapshot(volumeId, this.#order.snapshot)
    if (snapshot === undefined || (linkId && linkId !== snapshot.jobId))
      return 'the snapshot is missing'
    links.stopServer(volumeId)
    return this.#store(snapshot.history, !snapshot.isMirror, snapshot)
  }

  #backUp(): void {
    const { jobId, name, command, backupPart, owner = emptyBackupOwner } = this.#order
    const wallMs = this.#world.wallMs(this.#host.nodeId)
    const copy = this.#findOwn()
    if (copy && !this.#host.checkpoints.finishRewind(copy)) {
      this.#end(HALF_WRITTEN)
      return
    }
    const hasSnapshots = copy?.hasSnapshots || copy?.hasBlockFile
    const fixed =
      copy && hasSnapshots ? this.#host.backupSnapshots.use(copy, this.#order) : undefined
    const { history, atMs } = fixed ?? { history: copy?.history, atMs: this.#world.schedule.nowMs }
    if (fixed && backupPart?.stage === 'comparing') {
      this.#finish(() => this.#compare(fixed))
      return
    }
    // A restart of the daemon loses the set's snapshot.
    const isAlone = fixed?.setId && !fixed.isKept
    const stack = isAlone ? { ...emptyStackMarks, code: CHANGING } : backupPart?.marks
    const readsFiles = copy !== undefined && !hasSnapshots && command.length === 0
    // A clone can report the end of a running task, and only the node's own check helps then. Other
    // hosts lack that check here, so that it cannot hide a mistake of the managers.
    if (readsFiles && this.#world.wereCloned?.has(this.#host.nodeId) && this.#host.isUsed(copy)) {
      this.#end('a container uses it')
      return
    }
    this.#transfer(() => {
      if (copy === undefined) return 'the copy is missing'
      if (copy.unreadable) return UNREADABLE
      if (this.#world.isRepositoryDown) return NO_REPOSITORY
      const earlierId = stack?.members.get(owner.volumeId)
      const id = earlierId || Buffer.from(jobId).toString('hex')
      if (readsFiles) this.#world.watcher.readFiles?.(id, copy, history)
      const method = hasSnapshots ? 'snapshot' : readsFiles ? 'stopped' : 'live'
      const backup: Backup = {
        id,
        name,
        history,
        owner,
        method,
        wallMs,
        atMs,
        stack,
        isEmpty: !history,
      }
      if (!earlierId) this.#world.backups.push(backup)
      // No backup is ever removed here, but the managers are to order prunes.
      const expiredIds = this.#order.care === 'none' ? ['gone'] : []
      return { snapshot: id, facts: { ...toFacts(backup), expiredIds } }
    })
  }

  /** Names the volume's last backup if that has the same data and code. */
  #compare({ history, pointId }: Fixed): Result {
    const { volumeId, backupPart } = this.#order
    const last = this.#world.backups.findLast(({ owner }) => owner.volumeId === volumeId)
    const isSame = last && last.history === history && last.stack?.code === backupPart?.marks?.code
    const facts = { ...emptyBackupFacts, stack: { ...emptyStackMarks, pointId } }
    return { snapshot: isSame ? last.id : '', facts }
  }

  #restore(): Result {
    const { sourceName: name, snapshot, terms, wantsSnapshots } = this.#order
    if (this.#order.checkpointVolumeId) return this.#extract()
    const backups = this.#world.backups.filter(
      (each) => each.name === name || terms?.stack?.partners.has(each.owner.volumeId),
    )
    const chosen = chooseFitting(backups, { repository: '/backups', name, snapshot, terms })
    if (typeof chosen === 'string') return chosen
    const { backup, marks: stack, newerWallMs } = chosen
    const facts = { ...toFacts(backup), stack, newerWallMs }
    const stored = this.#store(backup.history, wantsSnapshots)
    return typeof stored === 'string' ? stored : { snapshot: backup.id, facts }
  }

  #extract(): Result {
    const { checkpointVolumeId, snapshot, wantsSnapshots } = this.#order
    const point = this.#host.checkpoints.find(checkpointVolumeId, snapshot)
    if (point === undefined) return 'the checkpoint is gone'
    const stored = this.#store(point.history, wantsSnapshots)
    const copy = this.#findOwn()
    if (copy !== undefined) copy.extracted = point.history
    return stored
  }

  /** The files of a folder hold no write of a task. */
  #import(): Result {
    const stored = this.#store(undefined, this.#order.wantsSnapshots)
    return typeof stored === 'string' ? stored : {}
  }

  /** The newest snapshot stays if the managers are behind it, or if a copy would leave none. */
  #pruneSnapshots(): void {
    const { disk, homes } = this.#host
    const { volumeId, keepSnapshots, source, epoch } = this.#order
    const kept = [
      ...keepSnapshots,
      ...(homes.find(({ id }) => id === volumeId)?.keepSnapshots ?? []),
    ]
    const all = disk.listSnapshots(volumeId)
    const mirror = disk.findMirror(volumeId)
    if (mirror && (source || (epoch === 0 && keepSnapshots.length > 0))) kept.push(mirror.jobId)
    const isAhead = all.some((each) => each.epoch > ((source?.epoch ?? epoch) || Infinity))
    const isLast = source !== undefined && !all.some(({ jobId }) => kept.includes(jobId))
    this.#host.keepSnapshots(volumeId, isAhead || isLast ? [...kept, NEWEST_SNAPSHOT] : kept)
  }

  #tidy(): Result {
    const host = this.#host
    const { name, volumeId, epoch, discardEpochs, discardKeys = [], previewId } = this.#order
    const isErased = previewId && this.#world.watcher.erases?.(host, this.#order)
    const erased = isErased ? host.disk.findInPlace(name) : undefined
    if (erased !== undefined && host.isUsed(erased)) return 'a container uses the volume'
    if (erased !== undefined) host.delete(erased)
    const inPlace = host.disk.findInPlace(name)
    if (inPlace?.volumeId === volumeId && (epoch === 0 || inPlace.epoch < epoch)) {
      if (host.isUsed(inPlace)) return 'a container uses the old copy'
      host.disk.setAside(inPlace)
    }
    for (const copy of host.disk.list()) {
      const isMeant = copy.volumeId === volumeId && discardEpochs.includes(copy.epoch)
      const isAside = host.disk.findInPlace(name) !== copy
      if (isAside && (isMeant || discardKeys.includes(copy.key))) host.delete(copy)
    }
    for (const standby of discardKeys.flatMap((key) => host.disk.findStandby(key) ?? []))
      host.keepSnapshots(standby.volumeId, [])
    host.disk.staged.delete(volumeId)
    this.#pruneSnapshots()
    return {}
  }

  /** Stores the copy that the order asks for, unless an earlier run of the job has done that. */
  #store(history: History, hasSnapshots: boolean, origin?: Snapshot): Result {
    const { name, volumeId, epoch } = this.#order
    if (hasSnapshots && !this.#host.hasBtrfs) return 'this node has no btrfs'
    if (this.#findOwn() !== undefined) return {}
    const hasBlockFile = (origin ? origin.isMirror : this.#order.wantsBlockFile) === true
    const copy = this.#host.disk.add({
      name,
      volumeId,
      epoch,
      hasSnapshots,
      hasBlockFile,
      history,
      origin,
      code: this.#order.code,
    })
    this.#world.watcher.made?.(copy)
    return { hasBlockFile }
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
    const isFailing = random.fraction() < this.#world.jobFailure
    const result = isFailing && random.integer(2) === 0 ? {} : work()
    this.#after(CHORE_MS, () => this.#end(isFailing ? 'input/output error' : result))
  }

  #end(result: Result): void {
    this.#isOver = true
    const isFailed = typeof result === 'string'
    this.#trace(isFailed ? `fails: ${result}` : 'is done')
    const report: JobReport = isFailed
      ? { state: 'failed', error: result }
      : { ...result, state: 'done' }
    this.#report(this.#order.kind === 'checkpoint' ? this.#withList(report) : report)
  }

  #withList(report: JobReport): JobReport {
    const [{ volumeId }, { checkpoints }] = [this.#order, this.#host]
    const { error = '' } = report
    if (error !== '') checkpoints.giveUp(volumeId)
    const listed = { ...checkpoints.describe(volumeId), error, isApart: this.#isApart }
    return { ...report, checkpoints: listed }
  }

  #after(longestMs: number, work: () => void): void {
    this.#world.schedule.after(1 + this.#host.random.fraction() * longestMs, () => {
      if (this.#isOver) return
      // Nothing can call a deletion back that waits for the disk, so it counts as done.
      const hangs = this.#world.schedule.nowMs < this.#host.disk.hangsUntilMs
      if (hangs && this.#order.kind !== 'tidy') this.#after(1_000, work)
      else work()
    })
  }

  #trace(what: string): void {
    const { name, volumeId, epoch, checkpoint } = this.#order
    const kind = checkpoint ? `${checkpoint.step} ${checkpoint.checkpointId}` : this.#order.kind
    this.#world.trace(`${this.#host.nodeId} ${kind} of ${name} ${volumeId} epoch ${epoch} ${what}`)
  }
}

function toFacts({ wallMs, method, isEmpty, stack }: Backup): BackupFacts {
  return { ...emptyBackupFacts, wallMs, method, isEmpty, stack }
}
