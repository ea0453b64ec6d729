/**
 * Checks the rules for secrets and configs.
 * - K1: a task starts with all of its secrets and configs that still exist. Their data is the same
 *   as when the task was created.
 * - K2: in a stable cluster, a node holds only the secrets and configs that it needs to start its
 *   tasks.
 * - K3: no service refers to a removed secret or config.
 * - K4: replacing the data of a secret or config creates a new version. The old version is removed
 *   when no service or task needs it, and no earlier.
 */
import type { Contents } from '../../../engine/runtime/runtime.ts'
import { isEqual } from '../../../lib/equal.ts'
import { listMissingReferences, listVersions } from '../../../manager/model/references.ts'
import { getState } from '../../../manager/model/task.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { compareTaskState } from '../../../proto/task-state.ts'
import { referencesOf } from '../../../rules/file-target.ts'
import type { Step, StepChecker } from './step.ts'
import { isWanted } from './task-facts.ts'

const KINDS = { secrets: 'secret', configs: 'config' } as const

/** Returns the secrets and configs that the task needs but did not receive (rule K1). */
export function* findLacking(
  view: View,
  nodeId: string,
  task: Task,
  contents: Contents | undefined,
): Iterable<string> {
  for (const { id, name } of referencesOf(task)) {
    const object = view.secrets.get(id) ?? view.configs.get(id)
    const held = contents?.get(id)
    if (object?.spec === undefined) continue
    const { data, template } = object.spec
    if (!isEqual(held?.data, data) || held?.isTemplate !== template)
      yield `K1: ${nodeId} starts task ${task.id} without ${name} (${id}), which the swarm has`
  }
}

/**
 * Checks that an old version of a secret or config is not removed while a service or task needs it
 * (rule K4).
 */
export class ReplacedChecker implements StepChecker {
  *check({ before, after, changed }: Step): Iterable<string> {
    for (const { table, id } of changed) {
      if (table !== 'secrets' && table !== 'configs') continue
      const was = before[table].get(id)
      if (was === undefined || after[table].get(id) !== undefined) continue
      const name = was.spec?.annotations?.name ?? ''
      const newest = listVersions(after, KINDS[table], name).at(-1)
      // This version of a secret or config was just removed. If no newer version exists, a user
      // removed the whole secret or config, which is allowed. Otherwise, check that nothing still
      // needs the removed version.
      if ((newest?.generation ?? 0) <= was.generation) continue
      const user = findUser(after, id)
      if (user !== undefined)
        yield `K4: ${name} (${id}) was replaced and is gone, and ${user} needs it`
    }
  }
}

/**
 * Returns a service or task that may still need this version of a secret or config to start a
 * container. Returns undefined if there is none.
 */
function findUser(view: View, id: string): string | undefined {
  for (const { id: serviceId, spec, previousSpec } of view.services.list())
    for (const each of [spec, previousSpec]) {
      const { secrets = [], configs = [] } = each?.task?.container ?? {}
      if ([...secrets, ...configs].some((reference) => reference.id === id))
        return `service ${serviceId}`
    }
  for (const task of view.tasks.list())
    if (isWaiting(task) && referencesOf(task).some((reference) => reference.id === id))
      return `task ${task.id}`
  return undefined
}

function isWaiting(task: Task): boolean {
  return isWanted(task) && compareTaskState(getState(task), 'starting') < 0
}

/**
 * Checks that a stable cluster keeps secrets and configs exactly as long as they are needed (rules
 * K2 to K4 in docs/contributing/invariants.md). `held` lists the ids of the secrets and configs that
 * the node's agent holds.
 */
export function findLeft(view: View, nodeId: string, held: readonly string[]): string | undefined {
  const needed = new Set<string>()
  for (const task of view.tasks.by('node', nodeId))
    if (compareTaskState(getState(task), 'starting') < 0)
      for (const { id } of referencesOf(task)) needed.add(id)
  const left = held.find((id) => !needed.has(id))
  if (left !== undefined) return `K2: ${nodeId} has ${left}, and no task there waits for it`
  for (const { id, spec } of view.services.list())
    for (const kind of ['secret', 'config'] as const)
      for (const name of spec === undefined ? [] : listMissingReferences(view, kind, spec))
        return `K3: service ${id} refers to ${kind} ${name}, which is gone`
  for (const table of ['secrets', 'configs'] as const)
    for (const { id, spec, generation } of view[table].list()) {
      const name = spec?.annotations?.name ?? ''
      const isReplaced =
        (listVersions(view, KINDS[table], name).at(-1)?.generation ?? 0) > generation
      if (isReplaced && findUser(view, id) === undefined)
        return `K4: ${name} (${id}) was replaced, and nobody needs it`
    }
  return undefined
}
