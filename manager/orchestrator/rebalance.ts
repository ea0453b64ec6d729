/**
 * The rebalance reconciler evens out a service's tasks across the nodes after a node returns or
 * joins (docs/scheduler.md). This is an opt-in extension to Docker Swarm.
 *
 * If one node has at least two more tasks than another, the reconciler marks one task on the busier
 * node to be moved. The drain reconciler then starts a replacement on another node and stops the
 * marked task. The move is canceled if the replacement fails, cannot be scheduled in time, or would
 * not improve the balance.
 */

import type { Node, Service, Task } from '../../proto/gen/objects.ts'
import { getReplicas } from '../model/autoscaling/replicas.ts'
import { findLabel } from '../model/constraint.ts'
import { listTiedFolders } from '../model/mounts/host-folders.ts'
import { isNodeReady } from '../model/node.ts'
import { isTaskDirty } from '../model/outdated-task.ts'
import { couldRunOn } from '../model/room.ts'
import { getState, isDead } from '../model/task.ts'
import { findCurrentStatus, isUnderWay } from '../model/update-status.ts'
import { listTaskVolumes } from '../model/volumes/homes.ts'
import type { Reconcile, Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { isMoving } from './draining-tasks.ts'
import { type KeyOutcome, NOTHING, newReconciler, serviceOfKey } from './reconciler.ts'
import { listSlots, listWanted, type Slot, updateTask } from './slots.ts'
import { earlier } from './timers.ts'

/** Tasks are moved to a node only after it has been ready for this long. */
const STEADY_MS = 30_000
/**
 * The minimum time between the start of a service's task and the next rebalancing move in that
 * service.
 */
const PAUSE_MS = 5_000
/**
 * The time limit for moving a task to another node. It includes pulling the image and starting the
 * new task there.
 */
const MOVE_MS = 300_000
/** The time to wait after a failed attempt to move a task to another node. */
const RETRY_MS = 600_000

export function newRebalanceReconciler(): Reconcile {
  return newReconciler({ listTouched, reconcileKey, subjectOf: serviceOfKey, keysPerRound: 10 })
}

function* listTouched({ view, changed }: Round): Iterable<string> {
  // A node change can affect the balance of any service, so all services are checked.
  if (changed.all || changed.ids.nodes.size > 0) {
    for (const service of view.services.list())
      if (changed.all || isRebalanced(service)) yield service.id
    return
  }
  yield* changed.ids.services
  for (const id of changed.ids.tasks) {
    const task = view.tasks.get(id)
    const service = view.services.get(task?.serviceId ?? '')
    if (task !== undefined && service !== undefined && (isRebalanced(service) || isMoving(task)))
      yield service.id
  }
}

function isRebalanced({ spec }: Service): boolean {
  return spec?.mode?.kind === 'replicated' && spec.task?.placement?.rebalance === true
}

function reconcileKey(round: Round, serviceId: string): KeyOutcome {
  const { view, now } = round
  const service = view.services.get(serviceId)
  if (service === undefined) return NOTHING
  const slots = listSlots(view, service)
  const moving = slots.flatMap((slot) =>
    listWanted(slot.tasks)
      .filter(isMoving)
      .map((task) => ({ slot, task })),
  )
  if (moving.length > 0) {
    const spread = newSpread(view, service, slots)
    const over = moving.filter(({ slot, task }) => isOver(round, { service, slot, task, spread }))
    return {
      changes: over.map(({ task }) => updateTask({ ...task, moveUntilMs: 0 })),
      nextMs: moving.map(({ task }) => task.moveUntilMs).reduce(earlier, undefined),
    }
  }
  if (!isRebalanced(service) || !isSettled(view, service, slots)) return NOTHING
  const spread = newSpread(view, service, slots)
  const [sample] = spread.loads.flatMap(({ tasks }) => tasks)
  // A task stays at the home of its volumes.
  if (sample === undefined || listTaskVolumes(view, sample).length > 0) return NOTHING
  if (listTiedFolders(view, sample).length > 0) return NOTHING
  const isOpen = ({ node }: NodeLoad): boolean => couldRunOn(view, node, sample)
  const task = findMove(spread.loads, spread.levels, isOpen)
  if (task === undefined) return NOTHING
  const quietMs = getCooldownEndMs(slots)
  if (now < quietMs) return { changes: [], nextMs: quietMs }
  // A node that just returned may fail again, so tasks are moved to it only after it has been up
  // for a while.
  const isSteady = (load: NodeLoad): boolean => getSteadyMs(load) <= now && isOpen(load)
  const ready = findMove(spread.loads, spread.levels, isSteady)
  if (ready !== undefined)
    return {
      changes: [updateTask({ ...ready, moveUntilMs: now + MOVE_MS })],
      nextMs: now + MOVE_MS,
    }
  const steadyMs = spread.loads.map(getSteadyMs).filter((atMs) => atMs > now)
  return { changes: [], nextMs: steadyMs.reduce(earlier, undefined) }
}

/**
 * Returns whether the service is stable: no update is in progress, and every slot has exactly one
 * task, which is running and up to date.
 */
function isSettled(view: View, service: Service, slots: readonly Slot[]): boolean {
  const wanted = slots.map(({ tasks }) => listWanted(tasks)).filter(({ length }) => length > 0)
  return (
    !isUnderWay(findCurrentStatus(service)) &&
    wanted.length === getReplicas(service) &&
    wanted.every(([task, ...others]) => {
      const node = view.nodes.get(task?.nodeId ?? '')
      return (
        others.length === 0 &&
        task !== undefined &&
        getState(task) === 'running' &&
        node?.status?.state === 'ready' &&
        node.spec?.availability !== 'drain' &&
        !isTaskDirty(task, service, node)
      )
    })
  )
}

/**
 * Returns the cluster time until which rebalancing of the service is paused. There is a short pause
 * after each task start, and a long pause after a failed move. Moving a task to another node has
 * failed if the replacement ended and the original task kept running.
 */
function getCooldownEndMs(slots: readonly Slot[]): number {
  let quietMs = 0
  for (const { tasks } of slots) {
    const [wanted] = listWanted(tasks)
    if (wanted === undefined) continue
    quietMs = Math.max(quietMs, wanted.runningClusterMs + PAUSE_MS)
    for (const task of tasks)
      if (task.createdClusterMs > wanted.createdClusterMs)
        quietMs = Math.max(quietMs, task.createdClusterMs + RETRY_MS)
  }
  return quietMs
}

function getSteadyMs({ node }: NodeLoad): number {
  return node.stateSinceMs === 0 ? 0 : node.stateSinceMs + STEADY_MS
}

type NodeLoad = { readonly node: Node; readonly tasks: readonly Task[] }

/**
 * Maps a node to its group at one level of the spread hierarchy, such as its zone. At the lowest
 * level, each node is its own group. At higher levels, nodes are grouped by the value of a label.
 */
type Level = (node: Node) => string

type Spread = { readonly loads: readonly NodeLoad[]; readonly levels: readonly Level[] }

/**
 * Returns how the service's tasks are spread across the nodes. A task that is being moved is
 * counted on its current node, and its replacement is ignored. Nodes are grouped by the service's
 * spread preferences, such as zones, just as in the scheduler.
 */
function newSpread(view: View, service: Service, slots: readonly Slot[]): Spread {
  const counted = slots.flatMap(({ tasks }) => {
    const wanted = listWanted(tasks)
    return wanted.find(isMoving) ?? wanted[0] ?? []
  })
  const byNode = Map.groupBy(counted, ({ nodeId }) => nodeId)
  const preferences = service.spec?.task?.placement?.preferences ?? []
  return {
    loads: [...view.nodes.list()].map((node) => ({ node, tasks: byNode.get(node.id) ?? [] })),
    levels: [
      ...preferences.map(
        ({ label }): Level =>
          (node) =>
            findLabel(label, node) ?? '',
      ),
      ({ id }) => id,
    ],
  }
}

/**
 * Returns a task that should move to another node to improve the balance. Task counts are compared
 * first between groups of nodes, such as zones, and then between the nodes in each group. Returns
 * undefined if no two counts differ by more than one.
 */
function findMove(
  loads: readonly NodeLoad[],
  [level, ...below]: readonly Level[],
  isOpen: (load: NodeLoad) => boolean,
): Task | undefined {
  if (level === undefined) return undefined
  const branches = [...Map.groupBy(loads, ({ node }) => level(node)).values()]
    .map((inside) => ({ inside, count: countTasks(inside) }))
    .sort((left, right) => right.count - left.count)
  const [most] = branches
  const least = branches.findLast(({ inside }) => inside.some(isOpen))
  if (most !== undefined && least !== undefined && most.count - least.count >= 2)
    return findNewest(most.inside)
  for (const { inside } of branches) {
    const found = findMove(inside, below, isOpen)
    if (found !== undefined) return found
  }
  return undefined
}

function findNewest(loads: readonly NodeLoad[]): Task | undefined {
  const [fullest] = loads.toSorted((left, right) => right.tasks.length - left.tasks.length)
  return fullest?.tasks.toSorted((left, right) => right.runningClusterMs - left.runningClusterMs)[0]
}

function countTasks(loads: readonly NodeLoad[]): number {
  return loads.reduce((sum, { tasks }) => sum + tasks.length, 0)
}

type Move = {
  readonly service: Service
  readonly slot: Slot
  readonly task: Task
  readonly spread: Spread
}

/**
 * Returns true if the attempt to move this task to another node is over. That covers both a
 * completed move and a move that must be abandoned.
 */
function isOver({ view, now }: Round, { service, slot, task, spread }: Move): boolean {
  if (!isRebalanced(service) || now >= task.moveUntilMs) return true
  const successors = slot.tasks.filter(
    (other) => other !== task && other.createdClusterMs >= task.moveUntilMs - MOVE_MS,
  )
  return successors.some((other) => {
    const node = view.nodes.get(other.nodeId)
    if (isDead(other)) return true
    if (node === undefined) return false
    const from = view.nodes.get(task.nodeId)
    return !isNodeReady(node) || (from !== undefined && !isBetter(spread, from, node))
  })
}

function isBetter({ loads, levels }: Spread, from: Node, to: Node): boolean {
  let inside = loads
  for (const level of levels) {
    const [left, right] = [from, to].map((end) =>
      inside.filter(({ node }) => level(node) === level(end)),
    )
    if (left === undefined || right === undefined) return false
    if (level(from) !== level(to)) return countTasks(left) - countTasks(right) >= 2
    inside = left
  }
  return false
}
