/**
 * The enforcer evicts tasks that no longer fit their node. If an active node has too few resources,
 * the most recently started tasks are evicted. Tasks of jobs and global services are also evicted
 * if their placement constraints no longer match. Evictions respect the service's limit on
 * unavailable tasks.
 *
 * Usually the enforcer marks the task as `rejected`, and `restart.ts` replaces it. The replacement
 * can start before the old container has exited. If the two must never overlap (fencing), the
 * enforcer stops and replaces the task itself.
 */

import type { Node, Service, Task } from '../../proto/gen/objects.ts'
import { emptyResources } from '../../proto/gen/types.ts'
import { isWanted } from '../../proto/task-state.ts'
import { newError } from '../../rules/reasons/codes.ts'
import { isFenced } from '../model/disconnect.ts'
import { isGlobal } from '../model/mode.ts'
import { isMisplaced } from '../model/outdated-task.ts'
import { isHolding } from '../model/reservations.ts'
import { fitsResources, subtractResources } from '../model/resources.ts'
import { getNeeds } from '../model/room.ts'
import { toVersionOf } from '../model/routes/canary.ts'
import { compareAge, withManagerState } from '../model/task.ts'
import type { Change } from '../store/change.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { countDisruptionsLeft, isLastAvailable } from './disruption.ts'
import { isMovable } from './draining-tasks.ts'
import { type KeyOutcome, NOTHING, newReconciler } from './reconciler.ts'
import { replaceTask } from './restart.ts'
import { endTasks, listSlotTasks, updateTask } from './slots.ts'

export function newEnforcer(): Reconcile {
  /**
   * Maps a service id to the nodes where the service's tasks are waiting to be stopped. They wait
   * because the service has reached its limit on unavailable tasks (the disruption budget).
   */
  const waiting = new Map<string, Set<string>>()
  const budgets = new Budgets()
  return newReconciler({
    listTouched: (round) => {
      if (round.changed.all) waiting.clear()
      budgets.begin()
      return listTouched(round, waiting)
    },
    reconcileKey: (round, nodeId) => reconcileKey(round, nodeId, { budgets, waiting }),
    subjectOf: (id) => ({ table: 'nodes', id }),
    keysPerRound: 3,
  })
}

type Waiting = Map<string, Set<string>>

/**
 * Returns the ids of the nodes to check for tasks that no longer fit. A node is returned in two
 * cases:
 * - The node changed.
 * - A service's disruption budget blocked an eviction on the node, and that service or one of its
 *   tasks has changed since.
 */
function listTouched({ view, changed }: Round, waiting: Waiting): Iterable<string> {
  if (changed.all) return [...view.nodes.list()].map((node) => node.id)
  if (waiting.size === 0) return changed.ids.nodes
  const ids = new Set(changed.ids.nodes)
  const touch = (serviceId: string): void => {
    for (const id of waiting.get(serviceId) ?? []) ids.add(id)
    waiting.delete(serviceId)
  }
  for (const id of changed.ids.services) touch(id)
  for (const id of changed.ids.tasks) touch(view.tasks.get(id)?.serviceId ?? '')
  return ids
}

/**
 * Counts how many more tasks of each service can be evicted without exceeding the service's
 * `maxUnavailable` limit. The counts are reset for each pass over the nodes.
 */
class Budgets {
  readonly #left: Map<string, number> = new Map()
  /**
   * The ids of the tasks that the enforcer decided to stop in this run. The store does not reflect
   * these decisions yet.
   */
  readonly #taken: Set<string> = new Set()

  begin(): void {
    this.#left.clear()
    this.#taken.clear()
  }

  /**
   * Returns whether the task can be stopped without exceeding the service's limit on unavailable
   * tasks (the disruption budget). If so, the task is counted towards that limit.
   */
  take(round: Round, service: Service, task: Task): boolean {
    const others = [...round.view.tasks.by('service', service.id)].filter(
      (other) => !this.#taken.has(other.id),
    )
    if (isLastAvailable(round.view, task, others)) {
      const left = this.#left.get(service.id) ?? countDisruptionsLeft(round, service)
      if (left <= 0) return false
      this.#left.set(service.id, left - 1)
    }
    this.#taken.add(task.id)
    return true
  }
}

type Memory = { readonly budgets: Budgets; readonly waiting: Waiting }

function reconcileKey(round: Round, nodeId: string, { budgets, waiting }: Memory): KeyOutcome {
  const node = round.view.nodes.get(nodeId)
  if (node?.spec?.availability !== 'active' || node.description === undefined) return NOTHING
  let available = node.description.resources ?? emptyResources
  const rejected: Task[] = []
  const allowed: Task[] = []
  for (const task of listWantedOn(round.view, node)) {
    const reserved = getNeeds(task, allowed)
    const service = round.view.services.get(task.serviceId)
    const isToEnd = service !== undefined && !isMovable(service) && isMisplaced(task, service, node)
    const isAllowed = !isToEnd && fitsResources(reserved, available)
    if (isAllowed) {
      available = subtractResources(available, reserved)
      allowed.push(task)
    } else if (service === undefined || budgets.take(round, service, task)) rejected.push(task)
    else waiting.set(service.id, (waiting.get(service.id) ?? new Set()).add(nodeId))
  }
  return {
    changes: rejected.flatMap((task) =>
      isFenced(task) ? end(round, task) : [reject(round, task)],
    ),
  }
}

/**
 * Evicts a task that must never run alongside its replacement (fencing). Tells the task to stop,
 * and creates a replacement unless the service is global. Other evictions mark the task as
 * `rejected`, but that would let the replacement start before the old container exits.
 */
function end(round: Round, task: Task): readonly Change[] {
  const service = round.view.services.get(task.serviceId)
  const key = slotKey(task)
  if (service === undefined || key === undefined || isGlobal(service))
    return endTasks([task], 'shutdown', round.now)
  const tasks = listSlotTasks(round.view, key)
  return replaceTask(
    round,
    { service: toVersionOf(service, task), tasks },
    { task, loss: 'drained' },
  )
}

function reject({ now, wallMs }: Round, task: Task): Change {
  return updateTask(
    withManagerState(task, 'rejected', {
      now,
      wallMs,
      // SwarmKit uses the same words.
      message: 'task rejected by constraint enforcer',
      ...newError('assigned node no longer meets constraints', ['enforced']),
    }),
  )
}

/**
 * Returns the tasks that are assigned to the node and have neither ended nor been told to stop. The
 * longest-running task comes first, and tasks that have not started come last.
 */
function listWantedOn(view: View, node: Node): readonly Task[] {
  const startMs = (task: Task): number => task.runningClusterMs || Number.MAX_SAFE_INTEGER
  return [...view.tasks.by('node', node.id)]
    .filter((task) => isWanted(task.desiredState) && isHolding(task))
    .sort((left, right) => startMs(left) - startMs(right) || compareAge(left, right))
}
