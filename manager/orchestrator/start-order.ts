/**
 * The start-order reconciler handles services that are waiting for other services. A service lists
 * its unmet dependencies in `waitsFor`, and this reconciler keeps the list current. Once the list
 * is empty, the service can start its tasks or begin its update. The list is in the store, so a new
 * leader picks up where the old one left off. `model/returning-dependencies.ts` says when later
 * restarts wait.
 */

import type { Service, Task } from '../../proto/gen/objects.ts'
import type { ServiceDependency } from '../../proto/gen/specs.ts'
import { isTerminal, isWanted } from '../../proto/task-state.ts'
import { newMessage } from '../../rules/reasons/codes.ts'
import { getReplicas } from '../model/autoscaling/replicas.ts'
import { findRefusal } from '../model/checkpoints/refusal.ts'
import { isAwaited, listReachable } from '../model/checkpoints/sets.ts'
import { isGlobal, isJob, isScheduled } from '../model/mode.ts'
import { findService } from '../model/named-service.ts'
import { matchesPlacement, newDirtyTest } from '../model/outdated-task.ts'
import { CHECKPOINT_WAIT, isWaiting, listAwaited } from '../model/start-order.ts'
import { getState, isOfOldIteration } from '../model/task.ts'
import { findCurrentStatus, isRollback, isUnderWay } from '../model/update-status.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { mayStart } from './global.ts'
import { type KeyOutcome, NOTHING, newReconciler, serviceOfKey } from './reconciler.ts'
import { findFinished, isMissing, isUnplaced, listSlots, type Slot } from './slots.ts'

export function newStartOrderReconciler(): Reconcile {
  /**
   * The ids of services that are waiting for other services. Each is rechecked when one of its
   * dependencies may have changed.
   */
  const waiting = new Set<string>()
  return newReconciler({
    listTouched: (round) => {
      if (round.changed.all) waiting.clear()
      return listTouched(round, waiting)
    },
    reconcileKey: (round, serviceId) => {
      const service = round.view.services.get(serviceId)
      if (service === undefined || !isWaiting(service)) {
        waiting.delete(serviceId)
        return NOTHING
      }
      waiting.add(serviceId)
      return reconcileKey(round, service)
    },
    subjectOf: serviceOfKey,
    keysPerRound: 50,
  })
}

/**
 * Returns the ids of the services to check for unmet dependencies. These are all changed services,
 * plus the services in `waiting` whose dependencies might have changed.
 */
function listTouched({ view, changed }: Round, waiting: ReadonlySet<string>): Iterable<string> {
  if (changed.all) return [...view.services.list()].map((service) => service.id)
  return new Set([...changed.ids.services, ...listAffected({ view, changed }, waiting)])
}

/**
 * Returns the services in `waiting` that must be rechecked because one of their dependencies may
 * have changed.
 */
export function listAffected(
  { view, changed }: Pick<Round, 'view' | 'changed'>,
  waiting: ReadonlySet<string>,
): Iterable<string> {
  if (waiting.size === 0) return []
  // After any service or node change, recheck every service that has unmet dependencies. A narrower
  // choice is hard. The name of a removed service is no longer known, so its dependents cannot be
  // looked up. A node change can affect any global service.
  const { services, nodes, volumes } = changed.ids
  const isVague = services.size + nodes.size + volumes.size > 0
  const changedIds = new Set([...changed.ids.tasks].map((id) => view.tasks.get(id)?.serviceId))
  const isAffected = (id: string): boolean =>
    (view.services.get(id)?.waitsFor ?? []).some((name) =>
      changedIds.has(findService(view, name)?.id),
    )
  // If a task of any dependency has changed, recheck all of `waiting`, because dependencies can
  // form chains.
  return isVague || [...waiting].some(isAffected) ? waiting : []
}

function reconcileKey(round: Round, service: Service): KeyOutcome {
  const { spec, waitsFor } = service
  // Recheck all of the service's dependencies, even those that were already met. One dependency
  // might fail while the service is waiting for another.
  // A rollback waits for its checkpoint, but for no service.
  const unmet = (
    waitsFor.some((name) => name !== CHECKPOINT_WAIT) ? (spec?.dependencies ?? []) : []
  )
    .filter((dependency) => !isMet(round, dependency, waitsFor))
    .map((dependency) => dependency.service)
  const isSaving =
    waitsFor.includes(CHECKPOINT_WAIT) && listReachable(round.view, service).some(isAwaited)
  const refusal = findRefusal(round.view, service)
  if (refusal !== undefined) return pause(service, refusal)
  const names = isSaving ? [...unmet, CHECKPOINT_WAIT] : unmet
  if (String(names) === String(waitsFor)) return NOTHING
  const object = { ...service, waitsFor: names }
  return { changes: [{ kind: 'update', table: 'services', object }] }
}

/** Docker's clients see no verdict, but they show why an update has paused. */
function pause(service: Service, refusal: string): KeyOutcome {
  const status = findCurrentStatus(service)
  if (status === undefined || !isUnderWay(status)) return NOTHING
  const said = newMessage(`update paused: ${refusal}`, ['awaits-dependencies'])
  const state = isRollback(status) ? 'rollback-paused' : 'paused'
  const object: Service = { ...service, updateStatus: { ...status, state, ...said } }
  return { changes: [{ kind: 'update', table: 'services', object }] }
}

/**
 * Returns whether a dependency is met. A dependency names a target service and a condition that the
 * target must reach. The dependency also counts as met in these cases:
 * - The dependency is optional, and the target was removed or is stuck, for example because a task
 *   has failed.
 * - The target reached the condition and was removed later. Such a target is no longer in
 *   `waitsFor`.
 * - The target is a scheduled job, whose next run may be months away.
 */
function isMet(
  round: Round,
  { service: name, condition, optional }: ServiceDependency,
  waitsFor: readonly string[],
): boolean {
  const service = findService(round.view, name)
  if (service === undefined) return optional || !waitsFor.includes(name)
  if (optional && isStuck(round, service)) return true
  if (isWaiting(service)) return false
  if (isScheduled(service)) return true
  const isCurrent = newCurrentTest(round, service)
  const slots = listSlots(round.view, service)
  const isFine = ({ tasks }: Slot): boolean => {
    const finished = findFinished(tasks, round.now)
    return tasks.filter(isCurrent).some((task) => {
      if (getState(task) === 'complete') return condition === 'completed' || task === finished
      if (condition === 'completed' || !isWanted(task.desiredState) || isMissing(task)) return false
      return getState(task) === 'running' || (condition === 'started' && isAwaitingHealth(task))
    })
  }
  if (!isGlobal(service)) return slots.filter(isFine).length >= countWanted(service)
  const nodeIds = new Set(slots.filter(isFine).map(({ nodeId }) => nodeId))
  const suitable = [...round.view.nodes.list()].filter((node) => mayStart(service, node))
  // A global service whose constraints match no node has no tasks. A dependency on it counts as
  // met, like a dependency on a service with 0 replicas.
  if (suitable.length === 0)
    return ![...round.view.nodes.list()].some((node) => matchesPlacement(service, node))
  return suitable.every(({ id }) => nodeIds.has(id))
}

function countWanted(service: Service): number {
  const { mode } = service.spec ?? {}
  if (mode?.kind === 'replicated') return getReplicas(service)
  return mode?.kind === 'replicatedJob' ? mode.replicatedJob.totalCompletions : 0
}

/**
 * Returns whether the task's container has started but its health checks have not succeeded yet.
 */
function isAwaitingHealth(task: Task): boolean {
  return getState(task) === 'starting' && task.status?.container !== undefined
}

/**
 * Returns a predicate that tests whether a task is up to date. For a job, all tasks of the latest
 * run are up to date. Comparing specs would be wrong, because replacing a secret changes a job's
 * spec without rerunning the job.
 */
export function newCurrentTest({ view }: Round, service: Service): (task: Task) => boolean {
  if (isJob(service)) return (task) => !isOfOldIteration(task, service)
  const isDirty = newDirtyTest(service, (id) => view.nodes.get(id))
  return (task) => !isDirty(task)
}

/**
 * Returns whether the service is stuck. A service that is waiting for dependencies is stuck if a
 * required dependency is stuck or does not exist. Any other service is stuck if one of its current
 * tasks has failed or cannot be scheduled.
 */
function isStuck(round: Round, service: Service): boolean {
  if (isWaiting(service))
    return listAwaited(service).some(({ service: name, optional }) => {
      const other = findService(round.view, name)
      return !optional && (other === undefined || isStuck(round, other))
    })
  const tasks = [...round.view.tasks.by('service', service.id)]
  return tasks.filter(newCurrentTest(round, service)).some(hasTrouble)
}

function hasTrouble(task: Task): boolean {
  const state = getState(task)
  return isUnplaced(task) || (isTerminal(state) && state !== 'complete' && state !== 'shutdown')
}
