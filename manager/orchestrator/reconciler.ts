/**
 * Code shared by all orchestrators. An orchestrator first lists the keys (service, slot, node or
 * task ids) of the objects that recent store changes might affect. It then checks these objects one
 * by one, and can schedule a recheck for later.
 *
 * To keep each run short, this file limits how many objects a run checks and how many it changes.
 * The remaining objects are checked in the next run, which is due immediately. Their keys need not
 * be persisted, because a new leader starts by checking everything.
 */
import type { Task } from '../../proto/gen/objects.ts'
import { type Change, changedId } from '../store/change.ts'
import type { Outcome, Reconcile, Round } from '../store/round.ts'
import { isolate, type Subject } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { Timers } from './timers.ts'

export type KeyOutcome = {
  readonly changes: readonly Change[]
  /**
   * The cluster time, in milliseconds, at which this check must be repeated even if nothing
   * changes.
   */
  readonly nextMs?: number | undefined
  /**
   * The keys of further objects for the reconciler to check next, such as the slots of a service.
   */
  readonly more?: Iterable<string>
}

export type Plan = {
  /**
   * Returns the keys of all objects that may be affected by the changes since the last run. If
   * `changed.all` is true, every object must be treated as changed.
   */
  readonly listTouched: (round: Round) => Iterable<string>
  /**
   * Returns the changes needed for the object with this key. The result must depend only on the
   * view and the time, so that every leader computes the same changes.
   */
  readonly reconcileKey: (round: Round, key: string) => KeyOutcome
  /** Returns the object that is set aside if the check of this key throws or stalls. */
  readonly subjectOf: (key: string) => Subject
  /**
   * The maximum number of objects checked per run, chosen so that a run takes only a few
   * milliseconds.
   */
  readonly keysPerRound: number
}

export const NOTHING: KeyOutcome = { changes: [] }

/**
 * The maximum number of changes in one run of a reconciler. With this limit, a run takes only a few
 * milliseconds, including the work of the allocator and the scheduler for these changes.
 */
export const CHANGES_PER_ROUND = 100

/**
 * Creates a control loop from an orchestrator's callbacks. Each run checks the objects that recent
 * changes may affect, and those whose scheduled recheck is due.
 */
export function newReconciler(plan: Plan): Reconcile {
  const timers = new Timers()
  const waiting = new Set<string>()
  return (round: Round): Outcome => {
    if (round.changed.all) {
      timers.clear()
      waiting.clear()
    }
    addAll(waiting, timers.take(round.now))
    addAll(waiting, plan.listTouched(round))
    const changed = new Set<string>()
    const check = (key: string): readonly Change[] => {
      if (changed.size >= CHANGES_PER_ROUND) {
        waiting.add(key)
        return []
      }
      const { changes, nextMs, more } = plan.reconcileKey(round, key)
      const ids = changes.map(changedId)
      // All `reconcileKey` calls in one run read the same state of the store. If two calls changed the
      // same object, the later change would overwrite the earlier one. In that case, discard the
      // later call's result and repeat the call in the next run.
      if (ids.some((id) => changed.has(id))) {
        waiting.add(key)
        return []
      }
      addAll(changed, ids)
      timers.set(key, nextMs)
      if (more !== undefined) addAll(waiting, more)
      return changes
    }
    const changes = take(waiting, plan.keysPerRound).flatMap((key) => {
      const { table, id } = plan.subjectOf(key)
      return isolate(table, id, () => check(key)) ?? []
    })
    return { changes, nextMs: waiting.size > 0 ? round.now : timers.nextMs() }
  }
}

/**
 * Creates a control loop that checks one whole service at a time. It checks a service if the
 * service changed, or if `needsCheck` is true for one of its tasks that changed.
 */
export function newServiceReconciler(
  needsCheck: (view: View, task: Task) => boolean,
  reconcileKey: Plan['reconcileKey'],
): Reconcile {
  const listTouched = ({ view, changed }: Round): Iterable<string> => {
    if (changed.all) return [...view.services.list()].map((service) => service.id)
    const ids = new Set(changed.ids.services)
    for (const taskId of changed.ids.tasks) {
      const task = view.tasks.get(taskId)
      if (task === undefined || ids.has(task.serviceId)) continue
      if (isolate('services', task.serviceId, () => needsCheck(view, task))) ids.add(task.serviceId)
    }
    return ids
  }
  return newReconciler({ listTouched, reconcileKey, subjectOf: serviceOfKey, keysPerRound: 20 })
}

/**
 * Returns a reference to the service that a key belongs to. The key has the form `service` or
 * `service/slot`.
 */
export function serviceOfKey(key: string): Subject {
  return { table: 'services', id: key.split('/', 1)[0] ?? key }
}

/** Returns whether the key identifies a slot, that is, has the form `service/slot`. */
export function isSlotKey(key: string): boolean {
  return key.includes('/')
}

function addAll(keys: Set<string>, added: Iterable<string>): void {
  for (const key of added) keys.add(key)
}

function take(keys: Set<string>, count: number): readonly string[] {
  const taken: string[] = []
  for (const key of keys) {
    if (taken.length === count) break
    taken.push(key)
    keys.delete(key)
  }
  return taken
}
