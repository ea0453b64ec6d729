/**
 * Follows every acknowledged write in the careless operator's swarm. A write may vanish only if the
 * operator has asked for that, or within a loss that the swarm has stated (`told.ts`). The number
 * in a code is that of the rule in docs/volumes.md.
 */
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import type { Copy, Snapshot } from '../volumes/disk.ts'
import type { VolumeHost } from '../volumes/host.ts'
import type { DataWatcher, Mounted } from '../volumes/surroundings.ts'
import { type History, listMissing, type Write } from '../volumes/writes.ts'
import type { Host } from './host.ts'
import { STACK } from './shop.ts'
import type { Swarm } from './swarm.ts'
import type { Statement } from './told.ts'

/** Nodes look for the files of a database at intervals, so a younger one may be unknown. */
const YOUNG_WRITES = 60
/** An order to delete may be under way while a host is marked as down. */
const ORDER_MS = 2_000

type Data = Pick<Copy, 'name' | 'history' | 'unreadable'>
/** The time during which the tasks of a name found one copy. `last` is their newest write. */
type Tenure = {
  readonly host: VolumeHost
  readonly copy: Copy
  readonly mark: string
  readonly sinceMs: number
  last: History
}
/** A task found `found` where the tasks of `from` had left their writes. */
type Switch = {
  readonly from: Tenure
  readonly found: History
  readonly atMs: number
  readonly taskId: string
  /** The data that the operator had discarded by then. */
  readonly discarded: readonly History[]
}

export class Ledger implements DataWatcher<VolumeHost> {
  readonly #swarm: Swarm
  readonly #current = new Map<string, Tenure>()
  readonly #ofCopy = new Map<Copy, Tenure>()
  readonly #switches: Switch[] = []
  readonly #blocked = new Set<Copy>()
  /** The service that has used each copy as data of its own. */
  readonly #apart = new Map<Copy, string>()
  readonly discarded: Data[] = []

  constructor(swarm: Swarm) {
    this.#swarm = swarm
  }

  /** Records that the operator has asked for the deletion of these data. */
  discard(data: readonly Data[]): void {
    this.discarded.push(...data)
  }

  /** Records that the operator removes a host's volume by its name. */
  remove(copy: Copy): void {
    this.discard([copy])
    const last = this.#current.get(copy.name)?.last
    if (listMissing(last, copy.history).length === 0)
      this.#swarm.told.state(copy.name, { kind: 'choice' })
  }

  starts(host: VolumeHost, mounted: Mounted): void {
    const { task, copy, isWritable } = mounted
    for (const problem of this.#swarm.writers.checkStart(mounted, host.listMounted()))
      this.#swarm.violation(problem)
    const { name, history } = copy
    if (this.#swarm.hasPreviews) this.#swarm.expiries.starts(task)
    this.#swarm.points.starts(task, copy)
    this.#swarm.claims.uses(task, copy)
    const atMs = this.#swarm.schedule.nowMs
    this.#swarm.trace(
      `${host.nodeId} runs ${task.id} on ${name} epoch ${copy.epoch} with ${history?.count ?? 0} writes`,
    )
    // `volume status` shows a service that cannot run beside the database, and has data of its own.
    const [volume] = this.#swarm.group.view.volumes.by('name', name)
    const isApart = volume?.otherServiceIds.includes(task.serviceId) && copy.epoch === 0
    if (isApart && volume?.users[0]) this.#apart.set(copy, task.serviceId)
    // Such a service keeps its own data after the database is removed.
    if (isApart && this.#apart.get(copy) === task.serviceId) return
    if (this.#swarm.told.perNode.has(name)) {
      this.#ofCopy.delete(copy)
      return
    }
    const isSecond = host.listMounted().some((other) => other.copy === copy && other.isWritable)
    if (isWritable && isSecond && (history?.count ?? 0) > YOUNG_WRITES)
      this.#swarm.violation(`CO6: two tasks write to the database in ${name}`)
    const from = this.#current.get(name)
    const mark = `${copy.volumeId}/${copy.epoch}`
    if (from?.copy === copy && from.mark === mark) return
    // An agent may start a task that the managers have given up meanwhile.
    const isLate = this.#swarm.group.view.tasks.get(task.id)?.desiredState !== 'running'
    // A mirror that has taken over should block its writes. If one gets through, it has started.
    if (isLate && isWritable && copy.hasBlockFile && volume?.nodeId !== host.nodeId) {
      this.#blocked.add(copy)
      return
    }
    const discarded = this.discarded.map((each) => each.history)
    if (from !== undefined)
      this.#switches.push({ from, found: history, atMs, taskId: task.id, discarded })
    const sinceMs = isLate ? (from?.sinceMs ?? 0) : atMs
    const tenure = { host, copy, mark, sinceMs, last: history }
    this.#current.set(name, tenure)
    this.#ofCopy.set(copy, tenure)
  }

  /** Records that a rewind has succeeded, so that the next task must find this history. */
  settle(host: VolumeHost, copy: Copy, last: History): void {
    if (this.#swarm.told.perNode.has(copy.name)) return
    const mark = `${copy.volumeId}/${copy.epoch}`
    const tenure = { host, copy, mark, sinceMs: this.#swarm.schedule.nowMs, last }
    this.#current.set(copy.name, tenure)
    this.#ofCopy.set(copy, tenure)
  }

  /** A database syncs each write, and then acknowledges it. */
  wrote(host: VolumeHost, mounted: Mounted): void {
    const { copy } = mounted
    if (this.#blocked.delete(copy) || this.#isWoken(host, copy))
      this.starts(host, { ...mounted, isWritable: false })
    copy.synced = copy.history
    const tenure = this.#ofCopy.get(copy)
    if (tenure !== undefined) tenure.last = copy.history
    if (this.#swarm.checkpointWatcher) this.#swarm.claims.wrote(copy)
    this.#swarm.count('acknowledged writes')
  }

  erases(host: VolumeHost, order: VolumeOrder): boolean {
    return this.#swarm.expiries.erases(host, order)
  }

  deletes(host: VolumeHost, copy: Copy): void {
    // A preview's global service has volumes without a home, which `volume prune` may remove.
    if (copy.epoch === 0 && this.#swarm.hasPreviews && !copy.name.startsWith(STACK)) return
    // A copy of a checkpoint has no write of its own until a task has used it.
    if (copy.extracted === undefined || copy.extracted !== copy.history)
      this.#checkDeletion(host, copy, 'a copy')
  }

  /** A transfer that was never shown as complete is no copy, if the standby before it is kept. */
  deletesSnapshot(host: VolumeHost, snapshot: Snapshot): void {
    const isShown = ({ jobId, moment }: Snapshot): boolean =>
      this.#swarm.told.shownSnapshots.has(jobId) && moment.underWay.size === 0
    const kept = [
      ...host.disk.list().map(({ origin }) => origin),
      ...host.disk.listSnapshots().filter(isShown),
    ]
    const lineOf = (epoch: number): number =>
      this.#swarm.told.getFirstEpoch(snapshot.volumeId, epoch)
    const isKept = kept.some(
      (each) =>
        each?.volumeId === snapshot.volumeId && lineOf(each.epoch) === lineOf(snapshot.epoch),
    )
    if (snapshot.isReceived && (isShown(snapshot) || !isKept))
      this.#checkDeletion(host, snapshot, 'its standby')
  }

  /** Judges the switches at the end, because a task that is cut off can write after its successor. */
  checkSwitches(): void {
    for (const each of this.#switches) {
      const { from, found, atMs } = each
      const lost = listMissing(from.last, found)
      const said = this.#listStatements(each)
      const problem = findWrongLoss(from, lost, said, each.discarded)
      if (problem !== undefined)
        this.#swarm.violation(
          `${problem}: ${from.copy.name} lacks ${describe(lost)} at ${formatSeconds(atMs)}`,
        )
      if (this.#switches.some((other) => this.#areApart(each, other)))
        this.#swarm.violation(
          `CO5: the volumes of a task come back from different moments at ${formatSeconds(atMs)}`,
        )
    }
  }

  /** Returns whether a task has found other data under the name since the statement. */
  hasSwitched({ name, atMs }: Statement): boolean {
    return this.#switches.some((each) => each.from.copy.name === name && each.atMs >= atMs)
  }

  /** Whether a restored swarm has given the volume back to a home that its mirror had cut off. */
  #isWoken({ nodeId }: VolumeHost, copy: Copy): boolean {
    if (!this.#ofCopy.has(copy) || this.#current.get(copy.name)?.copy === copy) return false
    const volume = this.#swarm.group.view.volumes.get(copy.volumeId)
    return (
      volume?.nodeId === nodeId &&
      volume.epoch === copy.epoch &&
      volume.hasBlockFile &&
      !volume.search
    )
  }

  #listStatements({ from, atMs }: Switch): readonly Statement[] {
    return this.#swarm.told.statements.filter(
      (each) => each.name === from.copy.name && each.atMs >= from.sinceMs && each.atMs <= atMs,
    )
  }

  /** Whether one promotion has kept a task's write to one volume, and lost its twin in the other. */
  #areApart(a: Switch, b: Switch): boolean {
    if (a === b || a.taskId !== b.taskId) return false
    if (this.#swarm.told.mixedMs.some((atMs) => atMs >= a.from.sinceMs && atMs <= a.atMs))
      return false
    const said = [...this.#listStatements(a), ...this.#listStatements(b)]
    if (
      said.length !== 2 ||
      said.some(({ kind, atMs }) => kind !== 'promotion' || atMs !== said[0]?.atMs)
    )
      return false
    return listMissing(a.from.last, a.found).some(
      ({ taskId, atMs }) => taskId === b.found?.taskId && atMs === b.found.atMs,
    )
  }

  #checkDeletion({ nodeId }: VolumeHost, deleted: Data, what: string): void {
    const { hosts, backups } = this.#swarm
    const { name, history } = deleted
    // Another copy on the same disk is as reachable as the deleted one.
    const present = hosts
      .filter((host) => host.nodeId === nodeId || !this.#isGone(host))
      .flatMap((host) => listData(host, name))
    const others = [...present.filter((each) => each !== deleted), ...backups, ...this.discarded]
    const lost = listNowhere(
      history,
      others.map((each) => each.history),
    )
    if (lost.length > 0)
      this.#swarm.violation(
        `CO2: ${nodeId} deletes ${what} of ${name}, with ${describe(lost)} that no reachable copy has`,
      )
    // Nobody knows of a bad sector before it is read, and the operator may remove the mirror or the volume.
    const [volume] = this.#swarm.group.view.volumes.by('name', name)
    if (!volume?.settings?.mirrors || volume.nodeId === '') return
    for (const { unreadable } of present)
      if (
        unreadable &&
        canRead(deleted, unreadable) &&
        !others.some((each) => canRead(each, unreadable))
      )
        this.#swarm.violation(
          `CO2: ${nodeId} deletes ${what} of ${name}, with a write that no other disk can read`,
        )
  }

  /** Whether the host is out of reach, and `node ls` shows that. It may never come back. */
  #isGone(host: Host): boolean {
    const { view, leader } = this.#swarm.group
    const node = view.nodes.get(host.nodeId)
    const isDown =
      node === undefined ||
      (node.status?.state === 'down' && node.stateSinceMs + ORDER_MS < view.timeMs)
    return isDown && !leader?.reaches(host)
  }
}

/** Returns the copies and snapshots that the host has of a name. */
export function listData({ volumes: { disk } }: Host, name: string): readonly (Copy | Snapshot)[] {
  return [...disk.list(), ...disk.listSnapshots()].filter((each) => each.name === name)
}

function canRead({ history, unreadable }: Data, write: Write): boolean {
  return unreadable !== write && listMissing(write, history).length === 0
}

function findWrongLoss(
  from: Tenure,
  lost: readonly Write[],
  said: readonly Statement[],
  discarded: readonly History[],
): string | undefined {
  if (lost.length === 0 || said.some(({ kind }) => kind === 'choice')) return undefined
  const restores = said.filter((each) => each.kind === 'restore')
  const promotions = said.filter((each) => each.kind === 'promotion')
  // The operator gives up what it discards, and what no host has that it names as a survivor.
  const isKept = (history: History): boolean => listNowhere(history, discarded).length > 0
  const givenUp = new Set(
    restores.flatMap(({ held }) =>
      isKept(from.last) && [...held.keys()].some(({ volumes }) => volumes === from.host)
        ? []
        : listNowhere(from.last, [...held.values()].flat().filter(isKept)),
    ),
  )
  // The writes that a rewind has brought back go with it, even if a copy that was set aside has them.
  const rewind = [...givenUp].find(({ rewoundTo }) => rewoundTo !== undefined)
  for (const write of listMissing(rewind, undefined)) givenUp.add(write)
  const replaced = said.flatMap((each) => (each.kind === 'rewind' ? [each.replaced] : []))
  const kept = new Set(listNowhere(from.last, replaced))
  const owed = lost.filter((write) => !givenUp.has(write) && kept.has(write))
  if (owed.length === 0) return undefined
  if (promotions.length === 0)
    return restores.length > 0
      ? 'CO1: a restored swarm uses older data than a survivor has'
      : 'CO1: a task starts on older data without a word'
  if (promotions.every(({ isAfterGoodbye }) => isAfterGoodbye))
    return 'CO4: a planned stop loses writes'
  const statedMs = promotions.reduce((sum, { lossMs }) => sum + lossMs, 0)
  return getSpanMs(owed) > statedMs
    ? `CO5: the stated loss is only ${formatSeconds(statedMs)}`
    : undefined
}

/** Returns the writes of `history` that none of the others has. */
export function listNowhere(history: History, others: readonly History[]): readonly Write[] {
  let fewest: readonly Write[] | undefined
  for (const other of others) {
    const missing = listMissing(history, other)
    if (missing.length === 0) return missing
    if (missing.length < (fewest?.length ?? Infinity)) fewest = missing
  }
  return fewest ?? listMissing(history, undefined)
}

/** The writes that a rewind has brought back count as made by it. */
export function getSpanMs(writes: readonly Write[]): number {
  const oldest = writes.find(({ rewoundTo }) => rewoundTo !== undefined) ?? writes.at(-1)
  return (writes[0]?.atMs ?? 0) - (oldest?.atMs ?? 0)
}

function describe(writes: readonly Write[]): string {
  return `${writes.length} writes of ${formatSeconds(getSpanMs(writes))}`
}

function formatSeconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`
}
