/**
 * Defines a step: the effect of one committed log entry on the replicated state. A step holds the
 * states before and after the entry and a list of the changed objects, so that checkers do not have
 * to scan the whole state.
 */
import { changedId, fromStoreChange } from '../../../manager/store/change.ts'
import type { TableName, View } from '../../../manager/store/view.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { StoreEntry } from '../../../proto/gen/store.ts'

export type Step = {
  readonly before: View
  readonly after: View
  /** The changed tasks, in the order that they appear in the log entry. */
  readonly tasks: readonly TaskStep[]
  /** Ids of the changed nodes and services. */
  readonly nodes: readonly string[]
  readonly services: readonly string[]
  readonly changed: readonly { readonly table: TableName; readonly id: string }[]
}

/**
 * A changed task, before and after the log entry was applied. `before` is undefined for a new task,
 * and `after` for a removed one.
 */
export type TaskStep = {
  readonly id: string
  readonly before: Task | undefined
  readonly after: Task | undefined
}

/**
 * A checker that examines each step and returns any problems, each prefixed with the code of the
 * violated rule.
 */
export interface StepChecker {
  check(step: Step): Iterable<string>
  /**
   * Called after `--force-new-cluster`, which resets the cluster state to the copy on one surviving
   * manager. This jump does not obey the rules for ordinary changes, so the checker starts over
   * from `view`.
   */
  restored?(view: View): void
}

export function newStep(before: View, after: View, entry: StoreEntry): Step {
  const tasks: TaskStep[] = []
  const nodes: string[] = []
  const services: string[] = []
  const changed: { readonly table: TableName; readonly id: string }[] = []
  for (const change of entry.changes) {
    const { object } = change
    const named = fromStoreChange(change)
    changed.push({ table: named.table, id: changedId(named) })
    if (object?.kind === 'node') nodes.push(object.node.id)
    if (object?.kind === 'service') services.push(object.service.id)
    if (object?.kind !== 'task') continue
    const { id } = object.task
    tasks.push({ id, before: before.tasks.get(id), after: after.tasks.get(id) })
  }
  return { before, after, tasks, nodes, services, changed }
}
