/**
 * Hands an old task's ports and resources over to its successor when no node has room for both
 * (`overlap.ts`). The successor is assigned to the old task's node and prepared there while the old
 * task is still running.
 *
 * The successor's `takesRoomOf` field names the old task. The successor starts only after that task
 * ends, so the two never use a port or resource at the same time. The scheduler counts the
 * reservations of both tasks, so that no third task can take the resources during the handover.
 */

import { defined } from '../../lib/assert.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { GenericResource } from '../../proto/gen/types.ts'
import { supportsVersion } from '../model/cluster-version.ts'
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
 * The cluster version that introduced `Task.takesRoomOf`. That field makes a new task wait until an
 * old task releases its ports and resources. An older leader would ignore the field and start the
 * new task too early.
 */
const HANDOVER_SINCE = 3
const MESSAGE = 'assigned to the node of the old task, which has to end first'

/**
 * Returns whether the slot's new task has no node yet and can only be placed by taking over the old
 * task's ports or resources.
 */
export function needsHandover({ kind, keep }: SlotWork): boolean {
  return kind === 'prepared' && keep !== undefined && isUnplaced(keep)
}

/**
 * Decides which new tasks take over the ports and resources of old tasks. Its state covers a single
 * run of the update reconciler.
 */
export class Handovers {
  /**
   * The nodes that have been assigned a task in this run. Each node gets at most one task per run,
   * because the store does not show these assignments until the run ends. Two tasks could otherwise
   * claim the same free resources.
   */
  readonly #nodeIds: Set<string> = new Set()

  begin(): void {
    this.#nodeIds.clear()
  }

  /**
   * Returns the changes that assign the slot's new task to the old task's node, so that the new
   * task can take over the old task's resources. Returns undefined if the handover must be retried
   * in the next run. If some managers are too old to support handovers, the old task is stopped
   * instead, and the scheduler places the new one.
   */
  handOver({ view, now, wallMs }: Round, { keep, old }: SlotWork): readonly Change[] | undefined {
    const after = { ...defined(keep, 'the slot has a new task'), madeByUpdate: true }
    const before = old.find((task) => needsRoomOf(view, task, after))
    if (before === undefined) return []
    if (!supportsVersion(view, HANDOVER_SINCE))
      return [...endTasks([before], 'shutdown', now), updateTask(after)]
    const { nodeId } = before
    if (this.#nodeIds.has(nodeId)) return undefined
    this.#nodeIds.add(nodeId)
    const generic = chooseGeneric(view, before, after)
    const assigned = withAssignment(after, { nodeId, generic }, { now, wallMs, message: MESSAGE })
    return [updateTask({ ...assigned, takesRoomOf: before.id })]
  }
}

/** Returns the generic resources for the new task, preferring those of the old task. */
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
