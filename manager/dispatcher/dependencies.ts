/**
 * Dependencies tracks the secrets and configs that a node has received for its tasks. A task needs
 * them from its assignment until its container has started. They are not needed later, because a
 * container is never started twice. So a secret or config is sent together with the first task that
 * needs it. It is removed from the node when no task waits for it any more (see docs/secrets.md).
 */
import type { Dependency } from '../../proto/gen/dispatcher.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { listWaitedFor } from '../model/references.ts'
import type { View } from '../store/view.ts'

export class Dependencies {
  /**
   * The ids of the secrets and configs that each task needs, by task id. Only tasks whose
   * containers have not started yet are included.
   */
  #needs = new Map<string, readonly string[]>()
  /** The ids of the secrets and configs that the node has now. */
  #sent: Set<string> = new Set()

  /**
   * Records which secrets and configs the task needs now. `task` is undefined if the task does not
   * belong to the node any more.
   */
  note(taskId: string, task: Task | undefined): void {
    const needed = task === undefined ? [] : listWaitedFor(task)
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
   * Returns the ids of the secrets and configs that must now be sent to the node or removed from
   * it, and records this as done.
   */
  next(view: View): { readonly added: readonly string[]; readonly removed: readonly string[] } {
    if (this.#needs.size === 0 && this.#sent.size === 0) return NOTHING
    const needed = new Set([...this.#needs.values()].flat())
    const removed = [...this.#sent].filter((id) => !needed.has(id))
    // A secret or config may have been deleted although a task needs it. In this case nothing is
    // sent, and the agent reports that the secret or config is missing.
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
