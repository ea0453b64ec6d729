/** Compares each message of success in the careless operator's swarm with the simulated data. */
import { getCode as digestStack, findVolumeStack } from '../../../manager/model/backups/code.ts'
import { getMethod } from '../../../manager/model/checkpoints/sets.ts'
import { awaitsCheckpoint } from '../../../manager/model/start-order.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { RewindPlan } from '../../../rules/api/timeline.ts'
import { findNamed } from '../checkers/volume-facts.ts'
import type { Copy } from '../volumes/disk.ts'
import { type History, listMissing } from '../volumes/writes.ts'
import { type Code, getCode, Instants } from './instants.ts'
import { isDamaging } from './releases.ts'
import { STACK } from './shop.ts'
import type { Swarm } from './swarm.ts'

/** A rewind of the stack that the managers have accepted. */
type Wish = {
  readonly plan: RewindPlan
  /** The volumes that lack the point, and may take another one. */
  readonly accepted: readonly string[]
  /** If a failure has advised it: the migrations of the failed deployments. */
  readonly tries: readonly string[]
}

type Asked = Wish & {
  readonly atMs: number
  /** The code that the managers have restored. */
  code?: Code
}

/** The last deployment of a migration. */
type Deployment = {
  /** A point from this time on is one of this deployment, or of one that was still waiting. */
  readonly fromMs: number
  /** The ids of the volumes that had data, and were to get a point. */
  readonly volumeIds: Set<string>
}

type Run = {
  readonly image: string
  readonly name: string
  readonly volumeId: string
  readonly fromMs: number
  readonly history: History
}

export class Claims {
  readonly #swarm: Swarm
  readonly #instants = new Instants()
  readonly #asked = new Map<string, Asked>()
  /** How often each migration may still run, and has run, by its image. */
  readonly #allowed = new Map<string, number>()
  readonly #done = new Set<string>()
  readonly #deployments = new Map<string, Deployment>()
  readonly #runs: Run[] = []
  #waitingSinceMs = Infinity
  /** When the stack last had each code, by its digest. */
  readonly #codeMs = new Map<string, number>()
  /** The database that has last started on each copy. */
  readonly #lastUses = new WeakMap<Copy, { readonly image: string; readonly atMs: number }>()
  /** The last restore, until the code changes. `volumeIds` lacks the data that the operator has chosen. */
  #restored: { code: string; untilMs: number; atMs: number; volumeIds: Set<string> } | undefined

  constructor(swarm: Swarm) {
    this.#swarm = swarm
  }

  /** Records that the operator has asked for more runs of a migration. */
  allowRuns(image: string, count: number): void {
    this.#allowed.set(image, (this.#allowed.get(image) ?? 0) + count)
  }

  deploys(image: string): void {
    const { group, schedule, hosts } = this.#swarm
    this.allowRuns(image, 1)
    const hasData = ({ id: volumeId, epoch }: SwarmVolume): boolean =>
      hosts.some(({ volumes }) => volumes.disk.find({ volumeId, epoch })?.history)
    const guarded = [...group.view.volumes.list()].filter((each) => isGuarded(group.view, each))
    const volumeIds = new Set(guarded.filter(hasData).map(({ id }) => id))
    const fromMs = Math.min(this.#waitingSinceMs, schedule.nowMs)
    // A deployment of the same file changes nothing while its migration has yet to run.
    if (!this.#deployments.has(image)) this.#deployments.set(image, { fromMs, volumeIds })
  }

  /** The deployments that wait may go on without a point of these volumes. */
  accept(names: readonly string[]): void {
    for (const name of names)
      for (const { volumeIds } of this.#deployments.values())
        volumeIds.delete(findNamed(this.#swarm.group.view, name)?.id ?? '')
  }

  /** Restored managers may not know that a migration has run. */
  loseState(restored: View): void {
    const code = digestStack(restored, STACK)
    const volumes = [...restored.volumes.list()].filter((each) => findVolumeStack(each) === STACK)
    const volumeIds = new Set(volumes.map(({ id }) => id))
    const atMs = this.#swarm.schedule.nowMs
    this.#restored = { code, untilMs: this.#codeMs.get(code) ?? Infinity, atMs, volumeIds }
    for (const [image, count] of this.#allowed) this.#allowed.set(image, count + 1)
    this.#deployments.clear()
    this.#asked.clear()
  }

  asks(id: string, wish: Wish): void {
    this.#asked.set(id, { ...wish, atMs: this.#swarm.schedule.nowMs })
  }

  starts(task: Task): void {
    this.#instants.noteStart(task, this.#swarm.schedule.nowMs)
  }

  /** A task starts on this copy. */
  uses({ serviceAnnotations, spec }: Task, copy: Copy): void {
    if (serviceAnnotations?.name !== `${STACK}_db`) return
    const { group, schedule } = this.#swarm
    const image = spec?.container?.image ?? ''
    const last = this.#lastUses.get(copy)
    const { untilMs = Infinity, atMs = 0, volumeIds } = this.#restored ?? {}
    // The restored swarm knows of the tasks that it has started itself.
    const isLater =
      last !== undefined && last.image !== image && last.atMs > untilMs && last.atMs <= atMs
    const hasHome = findNamed(group.view, copy.name)?.settings?.perNode !== true
    if (isLater && hasHome && volumeIds?.has(copy.volumeId))
      this.#swarm.violation(`CO18: a restore starts ${image} on the later data of ${last.image}`)
    if (hasHome && copy.code) this.#lastUses.set(copy, { image, atMs: schedule.nowMs })
    else this.#lastUses.delete(copy)
  }

  wrote(copy: Copy): void {
    this.#instants.noteData(copy, this.#swarm.schedule.nowMs)
  }

  /** A migration has just written to these copies. */
  migrated(image: string, copies: readonly Copy[]): void {
    const swarm = this.#swarm
    const allowed = this.#allowed.get(image) ?? 0
    swarm.trace(
      `${image} writes to ${copies.map(({ name, history }) => `${name} ${history?.count}`)}`,
    )
    swarm.count('runs of migrations')
    if (allowed === 0 && this.#done.has(image))
      swarm.violation(`CO17: ${image} runs again, and no deployment has asked for that`)
    this.#allowed.set(image, Math.max(0, allowed - 1))
    this.#done.add(image)
    const { fromMs = 0, volumeIds } = this.#deployments.get(image) ?? {}
    this.#deployments.delete(image)
    for (const { name, volumeId, history } of copies)
      if (volumeIds?.has(volumeId)) this.#runs.push({ image, name, volumeId, fromMs, history })
  }

  look(view: View): void {
    const { hosts, schedule } = this.#swarm
    this.#instants.noteCode(view, schedule.nowMs)
    this.#followRestore(view)
    for (const { volumes } of hosts) for (const copy of volumes.disk.list()) this.wrote(copy)
    const isWaiting = [...view.services.list()].some(awaitsCheckpoint)
    this.#waitingSinceMs = isWaiting ? Math.min(this.#waitingSinceMs, schedule.nowMs) : Infinity
    for (const { volumeIds } of this.#deployments.values())
      for (const id of volumeIds) if (!isGuarded(view, view.volumes.get(id))) volumeIds.delete(id)
    for (const [id, asked] of this.#asked) this.#follow(view, id, asked)
  }

  /** Judges at the end, because a backup is still being sent while the migration runs. */
  checkPoints(): void {
    const { points, backups } = this.#swarm
    const saved = [
      ...points.listSaved().map((each) => ({ ...each, atMs: each.releasedMs })),
      ...backups.map((each) => ({ ...each, volumeId: each.owner.volumeId })),
    ]
    for (const { image, name, volumeId, fromMs, history } of this.#runs) {
      // A backup of a volume that has not changed is the one that was stored before.
      const isUnchanged = (data: History): boolean =>
        data !== undefined &&
        listMissing(data, history).length === 0 &&
        listMissing(history, data).every(({ atMs }) => atMs >= fromMs)
      const isBefore = (each: (typeof saved)[number]): boolean =>
        each.volumeId === volumeId &&
        (each.atMs >= fromMs || ('owner' in each && isUnchanged(each.history))) &&
        (each.history?.atMs ?? 0) <= (history?.atMs ?? 0) &&
        listMissing(history, each.history).length > 0
      if (!saved.some(isBefore))
        this.#swarm.violation(`CO14: ${image} has changed ${name} without a point before it`)
    }
  }

  #followRestore(view: View): void {
    const code = digestStack(view, STACK)
    this.#codeMs.set(code, this.#swarm.schedule.nowMs)
    if (code !== this.#restored?.code) this.#restored = undefined
    for (const { id, outcomes } of view.volumes.list())
      if (outcomes.some(({ kind, cause }) => kind === 'adopt' && cause === 'request'))
        this.#restored?.volumeIds.delete(id)
  }

  #follow(view: View, id: string, asked: Asked): void {
    const volumes = asked.plan.Request.Sources.map(({ Volume }) => findNamed(view, Volume))
    const rewind = volumes.map((each) => each?.checkpoints?.rewind).find((each) => each?.id === id)
    if (rewind?.phase === 'writing') asked.code ??= getCode(view)
    if (rewind !== undefined) return
    const outcomes = volumes.map((each) => each?.checkpoints?.outcomes.find((end) => end.id === id))
    if (outcomes.every((each) => each === undefined)) return
    this.#asked.delete(id)
    const copies = volumes.flatMap((volume) => {
      const { id: volumeId = '', epoch = 0, nodeId } = volume ?? {}
      return this.#swarm.findHost(nodeId)?.volumes.disk.find({ volumeId, epoch }) ?? []
    })
    if (outcomes.every((each) => each?.error === '')) this.#checkReturn(asked, copies)
  }

  /** The command says: "Stack shop has revision N and its data again". */
  #checkReturn({ plan, accepted, atMs, tries, code }: Asked, copies: readonly Copy[]): void {
    const swarm = this.#swarm
    const histories = copies.map(({ history }) => history)
    const said = `revision ${plan.Revision} is said to have its data again`
    swarm.count(tries.length === 0 ? 'stacks that go back' : 'stacks that go back as advised')
    // If the message says that the data is mixed, only the first volume has to fit the code.
    const claimed = plan.IsMixed ? histories.slice(0, 1) : histories
    if (!this.#instants.wereTogether(claimed, atMs))
      swarm.violation(`CO15: ${said}, but its volumes are from different instants`)
    else if (!this.#instants.wereTogether(claimed, atMs, code))
      swarm.violation(`CO15: ${said}, but ${[...(code?.values() ?? [])]} never had that data`)
    const damage = copies
      .filter(({ name }) => !accepted.includes(name))
      .flatMap(({ history }) => listMissing(history, undefined))
      .find(({ migration }) => isDamaging(migration) && tries.some((each) => each === migration))
    if (damage !== undefined)
      swarm.violation(`CO16: the advised way back returns the damage of ${damage.migration}`)
  }
}

function isGuarded(view: View, volume: SwarmVolume | undefined): boolean {
  return volume?.name.startsWith(STACK) === true && getMethod(view, volume) !== 'none'
}
