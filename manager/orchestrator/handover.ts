/**
 * Hands the room of an old task over to its successor, if no node has room for both (`overlap.ts`).
 * The successor is assigned to the node of the old task, which prepares it while the old task is
 * still running. Its field `takesRoomOf` names the old task, and it starts only after that task has
 * ended. So the two tasks never use a port or a resource at the same time. The scheduler counts the
 * reservations of both, so that no third task gets the room in between.
 */
import { defined } from '../../lib/assert.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { GenericResource } from '../../proto/gen/types.ts'
import { claimGeneric } from '../model/generic-resources.ts'
import { getReservations } from '../model/resources.ts'
import { withAssignment } from '../model/task.ts'
import type { Change } from '../store/change.ts'
import type { Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { listClaims, listOthers, needsRoomOf } from './overlap.ts'
import { endTasks, isUnplaced, updateTask } from './slots.ts'
import type { SlotWork } from './update-slot.ts'

/**
 * The cluster version that introduced `Task.takesRoomOf`. An older leader would start the successor
 * too early.
 */
const HANDOVER_SINCE = 3
const MESSAGE = 'assigned to the node of the old task, which has to end first'

/** Returns whether the new task of the slot has no node yet, and needs the room of the old task. */
export function needsHandover({ kind, keep }: SlotWork): boolean {
  return kind === 'prepared' && keep !== undefined && isUnplaced(keep)
}

/** Decides the handovers of one run of the update reconciler. */
export class Handovers {
  /**
   * The nodes that got a task in this run. The view does not show these tasks yet, so a second task
   * could count on the same free resources. It has to wait for the next run.
   */
  readonly #nodeIds: Set<string> = new Set()

  begin(): void {
    this.#nodeIds.clear()
  }

  /**
   * Returns the changes that assign the slot's new task to the node of its old task. Returns
   * undefined if this must be tried again in the next run. As long as some managers are too old for
   * a handover, the old task ends instead, and the scheduler then places the new one.
   */
  handOver({ view, now, wallMs }: Round, { keep, old }: SlotWork): readonly Change[] | undefined {
    const after = { ...defined(keep, 'the slot has a new task'), madeByUpdate: true }
    const before = old.find((task) => needsRoomOf(view, task, after))
    if (before === undefined) return []
    const [cluster] = view.clusters.list()
    if (cluster !== undefined && cluster.clusterVersion < HANDOVER_SINCE)
      return [...endTasks([before], 'shutdown', now), updateTask(after)]
    const { nodeId } = before
    if (this.#nodeIds.has(nodeId)) return undefined
    this.#nodeIds.add(nodeId)
    const generic = chooseGeneric(view, before, after)
    const assigned = withAssignment(after, { nodeId, generic }, { now, wallMs, message: MESSAGE })
    return [updateTask({ ...assigned, takesRoomOf: before.id })]
  }
}

/** Returns the generic resources for the new task. It gets those of the old task if possible. */
function chooseGeneric(view: View, before: Task, after: Task): readonly GenericResource[] {
  const total = view.nodes.get(before.nodeId)?.description?.resources?.generic ?? []
  const isOfOld = ({ kind, name }: GenericResource): boolean =>
    before.assignedGeneric.some((each) => each.kind === kind && each.name === name)
  return claimGeneric(
    getReservations(after).generic,
    [...total.filter(isOfOld), ...total.filter((each) => !isOfOld(each))],
    listClaims(listOthers(view, before)),
  )
}
