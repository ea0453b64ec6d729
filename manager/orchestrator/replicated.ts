/**
 * The orchestrator for replicated services. It keeps the number of occupied slots equal to the
 * requested number of replicas. New tasks get the lowest free slot numbers. When scaling down, it
 * first removes slots without a running task, and next those on down nodes, and then those on
 * drained nodes. After that, it removes slots from the nodes that run the most tasks of the
 * service.
 *
 * Other control loops do the rest:
 * - The restart reconciler replaces tasks that failed or lost their node.
 * - The update reconciler replaces outdated tasks.
 * - The canary reconciler runs the extra tasks of a canary.
 * - The reaper deletes the tasks of removed services.
 */

import type { Service, Task } from '../../proto/gen/objects.ts'
import { isWanted } from '../../proto/task-state.ts'
import { getReplicas } from '../model/autoscaling/replicas.ts'
import { hasKeptMounts } from '../model/mounts/kept-volumes.ts'
import { toStable } from '../model/routes/canary.ts'
import { getState } from '../model/task.ts'
import { mustLeaveVolume } from '../model/volumes/homes.ts'
import type { Change } from '../store/change.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { isServing } from './disruption.ts'
import { isLeaving } from './draining-tasks.ts'
import { CHANGES_PER_ROUND, type KeyOutcome, NOTHING, newServiceReconciler } from './reconciler.ts'
import {
  createSuccessor,
  desiredInSlot,
  endTasks,
  isFilled,
  isUp,
  listSlots,
  listSlotTasks,
  listWanted,
  type Slot,
} from './slots.ts'

export function newReplicatedReconciler(): Reconcile {
  return newServiceReconciler(mayNeedTask, reconcileKey)
}

/** Returns whether the task's slot may need a new task. */
function mayNeedTask(view: View, task: Task): boolean {
  // The desired state `remove` means that the replica was removed deliberately.
  if (isWanted(task.desiredState) || task.desiredState === 'remove') return false
  const key = slotKey(task)
  return key !== undefined && listWanted(listSlotTasks(view, key)).length === 0
}

function reconcileKey(round: Round, serviceId: string): KeyOutcome {
  const stored = round.view.services.get(serviceId)
  const service = stored && toStable(stored)
  const mode = service?.spec?.mode
  if (service === undefined || mode?.kind !== 'replicated') return NOTHING
  const replicas = getReplicas(service)
  const slots = listSlots(round.view, service)
  const filled = slots.filter((slot) => isFilled(slot.tasks, round.now))
  const kept =
    filled.length > replicas ? keepSlots(round.view, { service, slots: filled }, replicas) : filled
  const used = new Set(kept.map((slot) => slot.number))
  const created: Change[] = []
  const sibling = kept.find(({ tasks }) => tasks.some(isUp))?.tasks.find(isUp)
  for (let number = 1; used.size < replicas && created.length < CHANGES_PER_ROUND; number++) {
    if (used.has(number)) continue
    used.add(number)
    created.push(createInSlot(round, service, number, sibling))
  }
  const given = slots.filter((slot) => !used.has(slot.number))
  const ended = given.flatMap((slot) => endTasks(slot.tasks, 'remove', round.now))
  return { changes: [...ended, ...created], more: used.size < replicas ? [service.id] : [] }
}

/**
 * Creates a task in a slot. If an old task is still stopping there, the new task waits for it. It is
 * expected to listen where its running `sibling` does.
 */
function createInSlot(
  round: Round,
  service: Service,
  number: number,
  sibling: Task | undefined,
): Change {
  const others = listSlotTasks(round.view, `${service.id}/${number}`)
  const desired = desiredInSlot(round, service, others)
  const after = others.at(-1)
  return createSuccessor(round, service, { slot: number, nodeId: '', desired, after }, sibling)
}

/** Returns the slots to keep when the service is scaled down to `count` replicas. */
function keepSlots(
  view: View,
  { service, slots }: { readonly service: Service; readonly slots: readonly Slot[] },
  count: number,
): readonly Slot[] {
  // The first replica has the files that the service had before it was scaled up.
  if (hasKeptMounts(service.spec)) return slots.slice(0, count)
  const isStaying = (task: Task): boolean =>
    isServing(view, task) && !isLeaving(view, service, task) && !mustLeaveVolume(view, task)
  const perNode = new Map<string, number>()
  const ranked = slots.map((slot) => {
    const running = listWanted(slot.tasks).filter((task) => getState(task) === 'running')
    if (running.length === 0) return { slot, rank: Number.POSITIVE_INFINITY }
    const nodeId = running.find(isStaying)?.nodeId
    if (nodeId === undefined)
      return { slot, rank: slots.length + (running.some((task) => isServing(view, task)) ? 0 : 1) }
    const rank = perNode.get(nodeId) ?? 0
    perNode.set(nodeId, rank + 1)
    return { slot, rank }
  })
  // Order the slots round-robin by node: one slot from every node, then a second from every node,
  // and so on. Keeping the first `count` slots then leaves the tasks spread evenly across the
  // nodes.
  ranked.sort((left, right) => (left.rank === right.rank ? 0 : left.rank < right.rank ? -1 : 1))
  return ranked.slice(0, count).map(({ slot }) => slot)
}
