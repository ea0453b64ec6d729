/**
 * The enforcer rejects tasks that no longer fit their node. When an active node changes, the
 * enforcer checks that the node still has enough resources. If not, the longest-running tasks stay.
 * The enforcer also checks the placement constraints of jobs and global services. For other
 * services, `drain.ts` checks the constraints and moves the tasks.
 *
 * The enforcer acts only when the service's disruption budget allows. It sets the task's observed
 * state to `rejected`, and the restart reconciler then stops and replaces the task.
 *
 * Fenced tasks are an exception. A task is fenced if its agent stops it after losing contact with
 * the managers. Only the agent is allowed to report that such a task has ended, so the enforcer
 * tells the task to stop instead of rejecting it.
 */
import { defined } from '../../lib/assert.ts'
import type { Node, Service, Task } from '../../proto/gen/objects.ts'
import { emptyResources } from '../../proto/gen/types.ts'
import { compareTaskState, isTerminal, isWanted } from '../../proto/task-state.ts'
import { isMisplaced } from '../model/dirty.ts'
import { isFenced } from '../model/disconnect.ts'
import { isGlobal } from '../model/mode.ts'
import { fitsResources, subtractResources } from '../model/resources.ts'
import { compareAge, ENFORCED_MESSAGE, getState, withManagerState } from '../model/task.ts'
import type { Change } from '../store/change.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { countDisruptionsLeft, isLastAvailable } from './disruption.ts'
import { isMoved } from './draining-tasks.ts'
import { getNeeds } from './overlap.ts'
import { type Look, NOTHING, newReconciler } from './reconciler.ts'
import { replaceTask } from './restart.ts'
import { endTasks, listSlotTasks, updateTask } from './slots.ts'

export function newEnforcer(): Reconcile {
  /**
   * Maps a service id to the nodes where the service's tasks must be stopped. The tasks are stopped
   * once the disruption budget allows it.
   */
  const waiting = new Map<string, Set<string>>()
  const budgets = new Budgets()
  return newReconciler({
    listTouched: (round) => {
      if (round.changed.all) waiting.clear()
      budgets.begin(round)
      return listTouched(round, waiting)
    },
    lookAt: (round, nodeId) => lookAt(round, nodeId, { budgets, waiting }),
    subjectOf: (id) => ({ table: 'nodes', id }),
    keysPerRound: 3,
  })
}

type Waiting = Map<string, Set<string>>

/**
 * Returns the ids of the nodes to check:
 * - Nodes that changed.
 * - Nodes with a task that must stop but is blocked by its service's disruption budget. They are
 *   rechecked only when that service or one of its tasks changes.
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
 * Tracks how many more tasks each service's disruption budget allows the current run to stop. The
 * counts are shared by all nodes that the run checks.
 */
class Budgets {
  #round: Round | undefined
  readonly #left: Map<string, number> = new Map()
  /**
   * The ids of the tasks that the enforcer decided to stop in this run. The store does not reflect
   * these decisions yet.
   */
  readonly #taken: Set<string> = new Set()

  begin(round: Round): void {
    this.#round = round
    this.#left.clear()
    this.#taken.clear()
  }

  /**
   * Returns whether the disruption budget allows stopping the task, and charges the budget if it
   * does.
   */
  take(service: Service, task: Task): boolean {
    const round = defined(this.#round, 'a round was begun')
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

function lookAt(round: Round, nodeId: string, { budgets, waiting }: Memory): Look {
  const node = round.view.nodes.get(nodeId)
  if (node?.spec?.availability !== 'active' || node.description === undefined) return NOTHING
  let available = node.description.resources ?? emptyResources
  const rejected: Task[] = []
  const allowed: Task[] = []
  for (const task of listHeld(round.view, node)) {
    const reserved = getNeeds(task, allowed)
    const service = round.view.services.get(task.serviceId)
    const isToEnd = service !== undefined && !isMoved(service) && isMisplaced(task, service, node)
    const isAllowed = !isToEnd && fitsResources(reserved, available)
    if (isAllowed) {
      available = subtractResources(available, reserved)
      allowed.push(task)
    } else if (service === undefined || budgets.take(service, task)) rejected.push(task)
    else waiting.set(service.id, (waiting.get(service.id) ?? new Set()).add(nodeId))
  }
  return {
    changes: rejected.flatMap((task) =>
      isFenced(task) ? end(round, task) : [reject(round, task)],
    ),
  }
}

/**
 * Tells a fenced task to stop, and creates a replacement unless the service is global. A task is
 * fenced if its agent stops it after losing contact with the managers. A fenced task cannot simply
 * be marked as rejected, because its replacement must not start until the agent reports that the
 * fenced task has ended.
 */
function end(round: Round, task: Task): readonly Change[] {
  const service = round.view.services.get(task.serviceId)
  const key = slotKey(task)
  if (service === undefined || key === undefined || isGlobal(service))
    return endTasks([task], 'shutdown', round.now)
  const tasks = listSlotTasks(round.view, key)
  return replaceTask(round, { service, tasks }, { task, loss: 'drained' })
}

function reject({ now, wallMs }: Round, task: Task): Change {
  return updateTask(
    withManagerState(task, 'rejected', {
      now,
      wallMs,
      message: ENFORCED_MESSAGE,
      error: 'assigned node no longer meets constraints',
    }),
  )
}

/** Returns the tasks that should run on the node, longest-running first. */
function listHeld(view: View, node: Node): readonly Task[] {
  const startMs = (task: Task): number => task.runningClusterMs || Number.MAX_SAFE_INTEGER
  return [...view.tasks.by('node', node.id)]
    .filter((task) => isWanted(task.desiredState) && isPlaced(task))
    .sort((left, right) => startMs(left) - startMs(right) || compareAge(left, right))
}

function isPlaced(task: Task): boolean {
  const state = getState(task)
  return compareTaskState(state, 'assigned') >= 0 && !isTerminal(state)
}
