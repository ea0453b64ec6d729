/**
 * Predicts where a service's new tasks would run, or why they would stay pending. This is part of a
 * plan (a dry run), which previews the effects of a change.
 */

import { nameOfNode } from '../../manager/model/node.ts'
import { PendingTasks } from '../../manager/model/placement/pending-tasks.ts'
import type { View } from '../../manager/store/view.ts'
import { isWanted } from '../../proto/task-state.ts'
import type { ChangeJson } from '../../rules/api/stacks.ts'

/**
 * Describes the predicted placement of a service's new tasks, for a dry run. `Placement` counts the
 * tasks per node, and `Waiting` counts the pending tasks per reason. `before` is the current
 * cluster state, and `forecast` is the predicted state after scheduling.
 */
export function describePlacement(
  before: View,
  forecast: View,
  serviceId: string,
): Pick<ChangeJson, 'Placement' | 'Waiting'> {
  const pending = new PendingTasks(forecast)
  const placed = new Map<string, number>()
  const waiting = new Map<string, number>()
  const count = (counts: Map<string, number>, key: string): void => {
    counts.set(key, (counts.get(key) ?? 0) + 1)
  }
  for (const task of forecast.tasks.by('service', serviceId)) {
    if (before.tasks.get(task.id) !== undefined || !isWanted(task.desiredState)) continue
    const node = forecast.nodes.get(task.nodeId)
    const error = pending.explain(task).status?.error ?? ''
    if (error !== '') count(waiting, error)
    else if (node !== undefined) count(placed, nameOfNode(node))
  }
  return {
    Placement: [...placed].sort().map(([Node, Tasks]) => ({ Node, Tasks })),
    Waiting: [...waiting].map(([Reason, Tasks]) => ({ Reason, Tasks })),
  }
}
