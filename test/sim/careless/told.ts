/**
 * Records what the careless operator has asked for, and what the swarm has said about it. Of the
 * managers' state it reads only what `volume status`, `node ls` and the notifications show.
 * `ledger.ts` compares this with the writes.
 */
import { choosesCopies } from '../../../manager/model/volumes/stated-settings.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Notice } from '../../../proto/gen/notify.ts'
import type { SwarmVolume, VolumeOutcome } from '../../../proto/gen/volumes.ts'
import { formatLoss } from '../../../rules/data/loss.ts'
import { describeVolume } from '../checkers/volume-facts.ts'
import type { History } from '../volumes/writes.ts'
import type { Host } from './host.ts'
import type { Swarm } from './swarm.ts'

/** A goodbye counts if the leader that has received it stays for this long. */
const GOODBYE_MS = 500

/** A reason why the next task may find other data than the last one has left. */
type Reason =
  /** The operator has chosen other data, or has deleted the volume. */
  | { readonly kind: 'choice' }
  | { readonly kind: 'promotion'; readonly lossMs: number; readonly isAfterGoodbye: boolean }
  /** A rewind has begun to overwrite these writes. */
  | { readonly kind: 'rewind'; readonly replaced: History }
  /** The swarm was restored. The hosts that were named as survivors held these data. */
  | { readonly kind: 'restore'; readonly held: Map<Host, readonly History[]> }

export type Statement = Reason & { readonly name: string; readonly atMs: number }

export class Told {
  readonly statements: Statement[] = []
  /** The names under which the operator lets each node have its own data. */
  readonly perNode: Set<string> = new Set()
  /** The names whose settings the operator has replaced, with the time. */
  readonly setMs: Map<string, number> = new Map()
  /** When `volume promote` has warned that the copies are from different moments. */
  readonly mixedMs: number[] = []
  readonly shownSnapshots: Set<string> = new Set()
  readonly #swarm: Swarm
  /** The hosts that have told the managers of their stop, and are not back yet. */
  readonly #excused = new Set<Host>()
  readonly #afterGoodbye = new Set<string>()
  /** Maps a volume and the epoch that a move has given it to the first epoch of the same data. */
  readonly #firstEpochs = new Map<string, number>()
  readonly #notices = new Map<string, Notice & { readonly atMs: number }>()
  #failovers: { readonly name: string; readonly outcome: VolumeOutcome; readonly atMs: number }[] =
    []

  constructor(swarm: Swarm) {
    this.#swarm = swarm
  }

  state(name: string, reason: Reason): void {
    this.statements.push({ ...reason, name, atMs: this.#swarm.schedule.nowMs })
  }

  /** Returns the epoch with which this data began. Only a move keeps the data under a new epoch. */
  getFirstEpoch(volumeId: string, epoch: number): number {
    return this.#firstEpochs.get(`${volumeId} ${epoch}`) ?? epoch
  }

  saysGoodbye(host: Host): void {
    const { group, schedule } = this.#swarm
    const { leader } = group
    schedule.after(GOODBYE_MS, () => {
      if (group.leader === leader && !host.isSteady) this.#excused.add(host)
    })
  }

  /** With `node rm`, the operator gives up the data of a survivor. */
  givesUp(nodeId: string): void {
    const host = this.#swarm.findHost(nodeId)
    for (const each of this.statements)
      if (host && each.kind === 'restore' && !this.#swarm.watcher.hasSwitched(each))
        each.held.delete(host)
  }

  returns(host: Host): void {
    this.#excused.delete(host)
  }

  /** The managers' state is gone, with the goodbyes and the notifications that it still owed. */
  loseState(): void {
    this.#excused.clear()
    this.#failovers = []
  }

  look(before: View, view: View): void {
    this.#swarm.writers.look(before, view)
    for (const { queue } of view.destinations.list())
      for (const notice of queue) {
        if (!this.#notices.has(notice.id)) this.#swarm.trace(`notification: ${notice.title}`)
        const { atMs = this.#swarm.schedule.nowMs } = this.#notices.get(notice.id) ?? {}
        this.#notices.set(notice.id, { ...notice, atMs })
      }
    for (const { id, status } of view.nodes.list())
      if (before.nodes.get(id)?.status?.state !== status?.state)
        this.#swarm.trace(`node ${id} is ${status?.state}`)
    for (const volume of view.volumes.list()) {
      const was = before.volumes.get(volume.id) ?? { ...volume, outcomes: [] }
      if (was !== volume) this.#lookAt(view, was, volume)
    }
  }

  checkNotifications(): void {
    for (const { name, outcome, atMs } of this.#failovers)
      if (!this.#isNotified(name, outcome, atMs))
        this.#swarm.violation(`CO5: no notification states the loss of the failover of ${name}`)
  }

  #isNotified(name: string, { ageMs, usesMirror }: VolumeOutcome, endedMs: number): boolean {
    return [...this.#notices.values()].some(
      ({ title, text, atMs }) =>
        atMs >= endedMs &&
        [name, usesMirror ? 'no synced write' : formatLoss(ageMs)].every((part) =>
          `${title} ${text}`.includes(part),
        ),
    )
  }

  #lookAt(view: View, was: SwarmVolume, volume: SwarmVolume): void {
    const swarm = this.#swarm
    const { name, nodeId, operation, settings } = volume
    if (swarm.isTraced && describeVolume(was) !== describeVolume(volume))
      swarm.trace(describeVolume(volume))
    for (const { snapshot } of volume.standbys) this.shownSnapshots.add(snapshot)
    if (was.operation?.kind === 'move' && was.operation.epoch === volume.epoch)
      this.#firstEpochs.set(`${volume.id} ${volume.epoch}`, this.getFirstEpoch(was.id, was.epoch))
    const isEnded = (['standbys', 'mirrors', 'maxLossMs', 'backup'] as const).find(
      (key) => was.settings?.[key] && !settings?.[key] && !isReplanned(was, volume, key),
    )
    if (isEnded && this.setMs.get(name) !== swarm.schedule.nowMs)
      swarm.violation(`CO3: ${name} loses its setting ${isEnded}, and nobody has asked for that`)
    if (
      operation?.id !== was.operation?.id &&
      operation &&
      isFailover(operation) &&
      !volume.isRestoreDue
    ) {
      const home = swarm.findHost(nodeId)
      if (home !== undefined && this.#excused.has(home)) this.#afterGoodbye.add(operation.id)
      if (operation.ageMs > (settings?.maxLossMs ?? 0))
        swarm.violation(
          `CO5: ${name} fails over with a loss of ${operation.ageMs} ms, beyond its max-loss`,
        )
    }
    for (const outcome of volume.outcomes)
      if (was.outcomes.every(({ id }) => id !== outcome.id)) this.#ended(view, was, outcome)
  }

  #ended(view: View, { name, isRestoreDue }: SwarmVolume, outcome: VolumeOutcome): void {
    const { id, kind, cause, error, ageMs, toNodeId, isBound } = outcome
    this.#swarm.trace(
      `${name}: ${kind} for ${cause} to ${toNodeId}: ${error || `done, loss ${ageMs} ms`}`,
    )
    if (error !== '') return
    this.#swarm.count(`${kind}${outcome.usesMirror ? ' to a mirror' : ''} for ${cause}`)
    if (kind === 'move' || kind === 'backup') return
    // A switch to a mirror states that nothing is lost, so it excuses nothing.
    if (cause === 'request' && !outcome.usesMirror)
      this.state(
        name,
        kind === 'promote' && isBound
          ? { kind: 'promotion', lossMs: ageMs, isAfterGoodbye: false }
          : { kind: 'choice' },
      )
    if (!isFailover(outcome) || isRestoreDue) return
    if (!outcome.usesMirror)
      this.state(name, {
        kind: 'promotion',
        lossMs: ageMs,
        isAfterGoodbye: this.#afterGoodbye.has(id),
      })
    if ([...view.destinations.list()].some(({ isPaused }) => !isPaused))
      this.#failovers.push({ name, outcome, atMs: this.#swarm.schedule.nowMs })
  }
}

function isFailover({ kind, cause }: Pick<VolumeOutcome, 'kind' | 'cause'>): boolean {
  return kind === 'promote' && cause === 'lost-home'
}

/** Production settings may give up a mirror that the volume lacks, and a standby for a mirror. */
function isReplanned(was: SwarmVolume, is: SwarmVolume, key: string): boolean {
  if (!was.production || choosesCopies(was)) return false
  if (key === 'mirrors') return !is.hasBlockFile
  return key === 'standbys' && Boolean(is.settings?.mirrors)
}
