/**
 * Chooses the one task that may write to a volume with a single writer (`databases.ts`). The others
 * get no node. A task that has a node is stopped only for a job that it waits for
 * (`mounts/hook-turns.ts`).
 *
 * The right belongs to a slot. A successor may therefore be prepared beside its predecessor, and
 * `mayRunBeside` keeps it from starting before that one has ended.
 */
import { sortByRank } from '../../../lib/sort-by-rank.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { Mount } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { isWanted } from '../../../proto/task-state.ts'
import { findMountsOf, listVolumeMounts, type Mounter } from '../../../rules/volume-mounts.ts'
import { driverOf } from '../../../rules/volume-options.ts'
import { nameKey, slotKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { isHolding } from '../reservations.ts'
import { isHeldBack } from '../start-order.ts'
import { isHelperPair } from '../succession/helper-tasks.ts'
import { isDead, isJobTask } from '../task.ts'
import {
  DECLARED,
  findDatabaseByPath,
  findUsersDatabase,
  findWriterLimit,
  listMounters,
} from './databases.ts'
import { findNodeVolume, findVolume, isNodeUp, listUserTasks, mounterOf } from './homes.ts'

const UNSEEN = 'has new files that may be a database'

/** The tasks that want to write to one volume. */
type Contest = {
  readonly name: string
  readonly volume: SwarmVolume | undefined
  /** The tasks that have a node. */
  readonly holders: Task[]
  /** The tasks that are bound to the home and wait for their turn, the first one first. */
  readonly queue: readonly Task[]
}

/** Answers for one state of the store, and for the tasks that the caller has placed since. */
export class Writers {
  readonly #view: View
  readonly #databases = new Map<string, string>()
  readonly #contests = new Map<string, Contest>()
  readonly #limits = new Map<string, string | undefined>()
  readonly #placed: Task[] = []

  constructor(view: View) {
    this.#view = view
  }

  concerns(task: Task): boolean {
    return listWritten(task).some((name) => this.#findLimit(task, name) !== undefined)
  }

  /** Returns a function that says why the task must not go to a node. */
  newTest(task: Task): (nodeId: string) => string | undefined {
    const tests = listWritten(task).flatMap((name) => {
      const limit = this.#findLimit(task, name)
      return limit === undefined ? [] : [newTest(this.#view, this.#getContest(name), task, limit)]
    })
    const job = isHeld(this.#view, task) ? undefined : this.findEarlierJob(task)
    if (job !== undefined)
      return () => `${nameOfSlot(job)} writes to its database first, and has not completed`
    const all = [...tests, (nodeId: string) => findReturning(this.#view, task, nodeId)]
    return (nodeId) => all.map((test) => test(nodeId)).find(Boolean)
  }

  /** Returns a task that is due before this one, and that needs the same files for itself. */
  findEarlierJob(task: Task): Task | undefined {
    const view = this.#view
    if (!view.services.get(task.serviceId)?.spec?.dependencies[0]) return undefined
    const isContested = (job: Task, name: string): boolean => {
      const limit = listWritten(job).includes(name) ? this.#findLimit(task, name) : undefined
      const volume = findVolume(view, name)
      return (
        limit !== undefined &&
        ((isBound(volume, task) && isBound(volume, job)) || isOnServer(task, name)) &&
        !isHelperPair(volume, limit, task, job) &&
        (limit === DECLARED || shareFiles(name, task, job))
      )
    }
    return [...listAwaitedServices(view, task.serviceId)]
      .flatMap((id) => [...view.tasks.by('service', id)])
      .find(
        (job) =>
          isWanted(job.desiredState) &&
          !isDead(job) &&
          !isHeld(view, job) &&
          listWritten(task).some((name) => isContested(job, name)),
      )
  }

  place(task: Task, nodeId: string): void {
    const placed = { ...task, nodeId }
    this.#placed.push(placed)
    for (const name of listWritten(task)) this.#contests.get(name)?.holders.push(placed)
  }

  #findLimit(task: Task, name: string): string | undefined {
    const view = this.#view
    const key = `${task.serviceId}/${task.specVersion}/${name}`
    if (!this.#limits.has(key)) {
      // No stored object knows the other users of a volume with driver options.
      const hasOptions = listMounts(task, name).some(({ volumeOptions }) => volumeOptions.size > 0)
      const others = hasOptions ? searchServices(view, name).map((each) => mounterOf(each, 1)) : []
      const findOfUsers = (volume: SwarmVolume): string => {
        return this.#databases.getOrInsertComputed(name, () => findUsersDatabase(view, volume))
      }
      const limit = findWriterLimit(view, name, [task, ...others], undefined, findOfUsers)
      this.#limits.set(key, limit ?? (hasUnseenFiles(findVolume(view, name)) ? UNSEEN : undefined))
    }
    return this.#limits.get(key)
  }

  #getContest(name: string): Contest {
    return this.#contests.getOrInsertComputed(name, () =>
      newContest(this.#view, name, this.#placed),
    )
  }
}

/** A node looks for a database in new files only when they are in place. A move brings no new ones. */
function hasUnseenFiles(volume: SwarmVolume | undefined): boolean {
  const { isOpening, claim, settings, outcomes = [] } = volume ?? {}
  if (!(isOpening || claim) || settings?.singleWriter === false) return false
  return ['restore', 'adopt', 'import'].includes(outcomes.at(-1)?.kind ?? '')
}

/** The task of a node that was down runs on until the managers choose it or its replacement. */
function findReturning(view: View, task: Task, nodeId: string): string | undefined {
  const names = listWritten(task)
  const isWriting = (other: Task): boolean =>
    other.nodeId === nodeId &&
    other.lostClusterMs > 0 &&
    isWanted(other.desiredState) &&
    !isDead(other) &&
    listWritten(other).some((name) => names.includes(name))
  return isNodeUp(view, nodeId) && [...view.tasks.by('slot', slotKey(task) ?? '')].some(isWriting)
    ? 'its earlier task has returned with its node, and may still write to its volumes'
    : undefined
}

function newContest(view: View, name: string, placed: readonly Task[]): Contest {
  const volume = findVolume(view, name)
  const users = volume
    ? listMounters(view, volume)
    : searchServices(view, name).map((service) => ({ service, slot: 0 }))
  const all = new Set([
    ...users.flatMap(({ service, slot }) => [
      ...listUserTasks(view, { serviceId: service.id, slot }),
    ]),
    ...(volume?.nodeId ? view.tasks.by('node', volume.nodeId) : []),
  ])
  const writes = (task: Task): boolean => listWritten(task).includes(name)
  const tasks = [...all].filter(writes)
  const holders = tasks.filter(
    (task) => isHolding(task) && (isWanted(task.desiredState) || isNodeUp(view, task.nodeId)),
  )
  // A task that has just failed keeps the turn of its slot until its successor exists.
  const waiting = tasks.filter(
    (task) =>
      isBound(volume, task) &&
      isWanted(task.desiredState) &&
      !isHolding(task) &&
      !(isJobTask(task) && isDead(task)),
  )
  const ran = new Set(
    tasks.filter((task) => task.runningClusterMs > 0 && !isJobTask(task)).map(slotKey),
  )
  const rankOf = (task: Task): readonly number[] => {
    return [
      Number(isHeld(view, task)),
      Number(!ran.has(slotKey(task))),
      // A job ends, so the others get their turn after it.
      Number(!isJobTask(task)),
      // Two volumes must agree on the order of their tasks, or each task would wait for the other.
      Number(!listWritten(task).some((each) => findDatabaseByPath(task, each))),
      task.createdClusterMs,
      task.slot,
    ]
  }
  const queue = sortByRank(
    waiting.toSorted((a, b) => (a.id < b.id ? -1 : 1)),
    rankOf,
  )
  return { name, volume, holders: [...holders, ...placed.filter(writes)], queue }
}

function newTest(
  view: View,
  { name, volume, holders, queue }: Contest,
  task: Task,
  limit: string,
): (nodeId: string) => string | undefined {
  const isOwn = (other: Task): boolean => slotKey(other) === slotKey(task)
  const isRival = (other: Task): boolean =>
    !isOwn(other) &&
    !startsAfter(view, task, other) &&
    !startsAfter(view, other, task) &&
    !isHelperPair(volume, limit, task, other) &&
    (limit === DECLARED || (shareFiles(name, task, other) && !ranBeside(view, task, other)))
  const isOneCopy = (other: Task): boolean => {
    const node = view.nodes.get(other.nodeId)
    return (
      (isBound(volume, task) && other.serviceId === task.serviceId) ||
      isOnServer(task, name) ||
      (node !== undefined && findNodeVolume(node, name)?.hasPlugin === true) ||
      (limit === DECLARED && node !== undefined && findNodeVolume(node, name)?.hasOptions === true)
    )
  }
  const rivals = holders.filter(isRival)
  // The task of a node that was down keeps running until the managers choose it or its replacement.
  const twins = holders.filter(
    (other) =>
      isOwn(other) &&
      other.id !== task.id &&
      [other, task].every(({ desiredState }) => desiredState === 'running'),
  )
  const byNode = new Map([...twins, ...rivals].map((other) => [other.nodeId, other]))
  const anywhere = rivals.find(isOneCopy)
  // A task that may run beside the present writer does not queue behind those that may not.
  const first = holders.some((other) => isOwn(other) || ranBeside(view, task, other))
    ? undefined
    : queue.find((other) => isOwn(other) || (isRival(other) && !awaits(view, other, task)))
  const ahead = first && !isOwn(first) ? first : undefined
  return (nodeId) => {
    const isAtHome = isBound(volume, task) || nodeId === volume?.nodeId
    const writer = anywhere ?? byNode.get(nodeId) ?? (isAtHome ? ahead : undefined)
    if (writer && limit === UNSEEN) return `volume ${name} ${limit}, and its node has yet to look`
    return (
      writer &&
      `volume ${name} ${limit}, and ${nameOfSlot(writer)} is its one writer: ${adviseOnWriters(name)}`
    )
  }
}

export function adviseOnWriters(name: string): string {
  return `run one task, or mount it read-only in the others. Two database servers would destroy the data; only for other programs, share it with 'tsswarm volume update ${name} --single-writer=false'`
}

/** Returns the names of the volumes that the task can write to. */
export function listWritten(task: Mounter): readonly string[] {
  return [
    ...new Set(
      listVolumeMounts(task).flatMap(({ name, isWritable }) => (isWritable ? [name] : [])),
    ),
  ]
}

/** Returns whether all nodes reach the same files under this name. */
export function isOnServer(task: Mounter, name: string): boolean {
  return listMounts(task, name).some(
    ({ volumeOptions }) =>
      driverOf(volumeOptions) !== 'local' ||
      /^(?:nfs|cifs|smb|ceph|glusterfs)/.test(volumeOptions.get('type') ?? ''),
  )
}

/** Returns false if the tasks write to separate folders of the volume. */
export function shareFiles(name: string, left: Mounter, right: Mounter): boolean {
  const foldersOf = (task: Mounter): readonly string[] =>
    listMounts(task, name).map(({ volumeSubpath }) =>
      `/${volumeSubpath}/`.replace(/\/(?:\.?\/)+/g, '/'),
    )
  const both = [left, right]
  // A project that mounts `./data` beside `./data/db` has always left the database's files alone.
  const mayNest =
    both.every((task) =>
      listVolumeMounts(task).some((each) => each.name === name && each.isFolder),
    ) && !both.every((task) => findDatabaseByPath(task, name))
  return foldersOf(left).some((a) =>
    foldersOf(right).some((b) => (mayNest ? a === b : a.startsWith(b) || b.startsWith(a))),
  )
}

/** Returns whether one task's service starts only after the other has completed, as after a hook. */
export function areOrdered(view: View, left: Mounter, right: Mounter): boolean {
  return awaits(view, left, right) || awaits(view, right, left)
}

/** Returns the ids of the services that must have completed before this one starts. */
export function listAwaitedServices(view: View, serviceId: string): ReadonlySet<string> {
  const ids = new Set([serviceId])
  // The loop also visits the services that it adds.
  for (const id of ids)
    for (const { service, condition } of view.services.get(id)?.spec?.dependencies ?? [])
      if (condition === 'completed')
        for (const each of view.services.by('name', nameKey(service))) ids.add(each.id)
  ids.delete(serviceId)
  return ids
}

function awaits(view: View, from: Mounter, to: Mounter): boolean {
  return listAwaitedServices(view, from.serviceId).has(to.serviceId)
}

/** Such a task may be prepared beside the job, because it cannot start before that has completed. */
function startsAfter(view: View, task: Task, job: Task): boolean {
  return isHeld(view, task) && awaits(view, task, job)
}

function isHeld(view: View, task: Task): boolean {
  const service = view.services.get(task.serviceId)
  return service !== undefined && isHeldBack(service, task)
}

/**
 * A helper may have run beside the database since before the rule applied. It must not keep the
 * database from restarting.
 */
function ranBeside(view: View, task: Task, other: Task): boolean {
  if (task.serviceId === other.serviceId || other.runningClusterMs === 0 || isDead(other))
    return false
  if (areOrdered(view, task, other)) return false
  return [...view.tasks.by('slot', slotKey(task) ?? '')].some(
    (former) =>
      former.nodeId === other.nodeId &&
      former.runningClusterMs > 0 &&
      (isHolding(former) || former.endedClusterMs > other.runningClusterMs) &&
      listWritten(task).every(
        (name) => listWritten(former).includes(name) || !listWritten(other).includes(name),
      ),
  )
}

function searchServices(view: View, name: string): readonly Service[] {
  return [...view.services.list()].filter((each) => listWritten(mounterOf(each, 1)).includes(name))
}

function listMounts(task: Mounter, name: string): readonly Mount[] {
  return findMountsOf(task, name).flatMap(({ written }) => written)
}

function isBound(volume: SwarmVolume | undefined, task: Task): boolean {
  return volume?.users.some(({ serviceId }) => serviceId === task.serviceId) === true
}

export function nameOfSlot({ serviceAnnotations, slot }: Mounter): string {
  return `${serviceAnnotations?.name}${slot === 0 ? '' : `.${slot}`}`
}
