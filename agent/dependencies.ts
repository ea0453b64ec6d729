/**
 * Holds the contents of secrets and configs ("dependencies") for tasks that have not started yet.
 * The manager sends one message per dependency, and then the list of tasks. The agent removes a
 * dependency once the manager stops listing it and no local task is waiting for it
 * (docs/secrets.md). The contents are kept only in memory, so the manager resends them after the
 * daemon restarts.
 */

import type { Content, Contents } from '../engine/runtime/runtime.ts'
import type { Assignments, Dependency } from '../proto/gen/dispatcher.ts'
import type { Task } from '../proto/gen/objects.ts'
import { referencesOf } from '../rules/file-target.ts'

export class Dependencies {
  #held = new Map<string, Content>()
  /**
   * Secrets and configs received in the current manager session. They are buffered here until the
   * tasks that need them arrive.
   */
  #arrived = new Map<string, Content>()
  /**
   * Ids of secrets and configs that the managers no longer assign to this node. Each one is deleted
   * as soon as no local task needs it to start.
   */
  #unwanted: Set<string> = new Set()

  /**
   * Clears the buffer of incoming secrets and configs for a new manager session. The manager
   * resends those that are still needed.
   */
  restart(): void {
    this.#arrived.clear()
  }

  receive({ id, data, template }: Dependency): void {
    this.#arrived.set(id, { data, isTemplate: template })
  }

  /**
   * Whether all secrets and configs that the new tasks need have arrived. The manager sends each
   * one in a separate message before the tasks. So if one is missing now, its message was lost.
   */
  areComplete({ dependencyIds }: Assignments): boolean {
    return dependencyIds.every((id) => this.#arrived.has(id) || this.#held.has(id))
  }

  /**
   * Updates the stored secrets and configs after the agent accepts new task assignments. A secret
   * or config that the managers no longer list is marked for removal. It is kept as long as a local
   * task that needs it has not started.
   */
  accept({ full, dependencyIds, removedDependencyIds }: Assignments): void {
    for (const id of full ? this.#held.keys() : removedDependencyIds) this.#unwanted.add(id)
    for (const id of dependencyIds) {
      const content = this.#arrived.get(id)
      if (content !== undefined) this.#held.set(id, content)
      this.#unwanted.delete(id)
    }
    this.#arrived.clear()
  }

  /**
   * Removes the secrets and configs that the managers have withdrawn, unless a task that is waiting
   * to start still needs them.
   */
  release(waiting: () => Iterable<Task>): void {
    if (this.#unwanted.size === 0) return
    const needed = new Set([...waiting()].flatMap(referencesOf).map(({ id }) => id))
    for (const id of this.#unwanted) {
      if (needed.has(id)) continue
      this.#held.delete(id)
      this.#unwanted.delete(id)
    }
  }

  /**
   * Returns the contents of the task's secrets and configs, omitting any that have not arrived yet.
   * Returns undefined if the task uses no secrets or configs.
   */
  find(task: Task): Contents | undefined {
    const references = referencesOf(task)
    if (references.length === 0) return undefined
    const found = new Map<string, Content>()
    for (const { id } of references) {
      const content = this.#held.get(id)
      if (content !== undefined) found.set(id, content)
    }
    return found
  }

  listIds(): readonly string[] {
    return [...this.#held.keys(), ...this.#arrived.keys()]
  }
}
