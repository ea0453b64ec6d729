/**
 * Handles a new task that fits on no node until the old task releases its ports or resources
 * (`overlap.ts`). The new task is assigned to the old task's node anyway. That node pulls the image
 * while the old task is still running.
 *
 * The new task's `takesRoomOf` field names the old task. The new task starts only after the old one
 * ends, so the two never use a port or resource at the same time.
 *
 * In the meantime, the scheduler counts the reservations of both tasks, even if they exceed the
 * node's capacity. This keeps a third task from taking the resources.
 */

import { defined } from '../../lib/assert.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { GenericResource } from '../../proto/gen/types.ts'
import { claimGeneric } from '../model/generic-resources.ts'
import { getReservations } from '../model/resources.ts'
import { listClaims, listOthers } from '../model/room.ts'
import { withAssignment } from '../model/task.ts'
import type { Change } from '../store/change.ts'
import type { Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { needsRoomOf } from './overlap.ts'
import type { SlotWork } from './slot-work.ts'
import { isUnplaced, updateTask } from './slots.ts'

const MESSAGE = 'assigned to the node of the old task, which has to stop first'

/**
 * Returns whether the new task fits on no node until the old task releases its ports or resources.
 */
export function needsHandover({ kind, keep }: SlotWork): boolean {
  return kind === 'prepared' && keep !== undefined && isUnplaced(keep)
}

/**
 * Decides which new tasks take over the ports and resources of old tasks. Call `begin` at the start
 * of each run of the update reconciler.
 */
export class Handovers {
  /**
   * The nodes that have been assigned a task in the current run of the update reconciler. The store
   * does not show these assignments until the run ends, so a second task could claim the same free
   * resources. Each node therefore gets at most one task per run.
   */
  readonly #nodeIds: Set<string> = new Set()

  begin(): void {
    this.#nodeIds.clear()
  }

  /**
   * Lets a new task take over the ports and reserved resources of the old task that it replaces.
   * Returns the store changes that assign the new task to the old task's node.
   *
   * Returns undefined if the node's free resources are unknown because it has just received another
   * task. The caller must retry later.
   */
  handOver({ view, now, wallMs }: Round, { keep, old }: SlotWork): readonly Change[] | undefined {
    const after = { ...defined(keep, 'the slot has a new task'), madeByUpdate: true }
    const before = old.find((task) => needsRoomOf(view, task, after))
    if (before === undefined) return []
    const { nodeId } = before
    if (this.#nodeIds.has(nodeId)) return undefined
    this.#nodeIds.add(nodeId)
    const generic = chooseGeneric(view, before, after)
    const assigned = withAssignment(after, { nodeId, generic }, { now, wallMs, message: MESSAGE })
    return [updateTask({ ...assigned, takesRoomOf: before.id })]
  }
}

/**
 * Picks the generic resources, such as GPUs, for the task `after`, which replaces the task
 * `before`. The units that `before` holds are picked first.
 */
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
