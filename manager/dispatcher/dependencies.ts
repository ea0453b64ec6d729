/**
 * The `Dependencies` class tracks the secrets and configs that an agent has received for its tasks
 * (docs/secrets.md). A secret or config is sent with the first task that needs it. The agent writes
 * the data into the container's files at the start, and a container never starts twice. Once all
 * tasks that use the data have started, the manager withdraws the data from the agent. The files
 * remain.
 */
import type { Dependency } from '../../proto/gen/dispatcher.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { listWaitedFor } from '../model/references.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'

export class Dependencies {
  /**
   * The ids of the secrets and configs that each task needs, by task id. Only tasks whose
   * containers have not started yet are included.
   */
  #needs = new Map<string, readonly string[]>()
  /** The IDs of the secrets and configs that the node currently has. */
  #sent: Set<string> = new Set()

  /**
   * Records which secrets and configs the task currently needs. `task` is undefined if the task is
   * no longer assigned to the node.
   */
  note(taskId: string, task: Task | undefined): void {
    const needed = (task && isolate('services', task.serviceId, () => listWaitedFor(task))) ?? []
    if (needed.length > 0) this.#needs.set(taskId, needed)
    else this.#needs.delete(taskId)
  }

  /**
   * Forgets which secrets and configs were sent to the node, so that the next message contains all
   * of them again.
   */
  reset(): void {
    this.#needs = new Map()
    this.#sent = new Set()
  }

  /** Returns the total size of the secrets and configs that must be sent now, in bytes. */
  measure(view: View): number {
    if (this.#needs.size === 0) return 0
    return listDependencies(view, this.#listNew()).reduce((sum, { data }) => sum + data.length, 0)
  }

  /**
   * Returns the IDs of the secrets and configs to send to the node or remove from it, and marks
   * those changes as sent.
   */
  next(view: View): { readonly added: readonly string[]; readonly removed: readonly string[] } {
    if (this.#needs.size === 0 && this.#sent.size === 0) return NOTHING
    const needed = new Set([...this.#needs.values()].flat())
    const removed = [...this.#sent].filter((id) => !needed.has(id))
    // A secret or config that a task needs may have been deleted. In that case, nothing is sent and
    // the agent reports it as missing.
    const added = listDependencies(view, this.#listNew()).map(({ id }) => id)
    for (const id of removed) this.#sent.delete(id)
    for (const id of added) this.#sent.add(id)
    return { added, removed }
  }

  #listNew(): readonly string[] {
    const needed = new Set([...this.#needs.values()].flat())
    return [...needed].filter((id) => !this.#sent.has(id))
  }
}

const NOTHING = { added: [], removed: [] } as const

export function listDependencies(view: View, ids: readonly string[]): readonly Dependency[] {
  return ids.flatMap((id) => {
    const spec = (view.secrets.get(id) ?? view.configs.get(id))?.spec
    return spec === undefined ? [] : [{ id, data: spec.data, template: spec.template }]
  })
}
