/**
 * Helpers for services' references to secrets and configs. Each reference has an id and a name. Ids
 * are never reused, and a secret or config cannot be removed while a service refers to it (see
 * `manager/requests/validate-references.ts`).
 *
 * Secrets or configs with the same name are versions of one object. Users see only the newest
 * version, but services can refer to any of them (see docs/secrets.md).
 */

import type { Config, Secret, Task } from '../../proto/gen/objects.ts'
import type { FileReference, ServiceSpec } from '../../proto/gen/specs.ts'
import { compareTaskState, isWanted } from '../../proto/task-state.ts'
import { type FileKind, referencesOf } from '../../rules/file-target.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { getState } from './task.ts'

export const REFERENCE_TABLES = { secret: 'secrets', config: 'configs' } as const

/** Returns all versions of the secret or config with this name, oldest first. */
export function listVersions(
  view: View,
  kind: FileKind,
  name: string,
): readonly (Secret | Config)[] {
  const versions: Iterable<Secret | Config> = view[REFERENCE_TABLES[kind]].by('name', nameKey(name))
  return [...versions].sort((left, right) => left.generation - right.generation)
}

export function isNewest(view: View, kind: FileKind, { id, spec }: Secret | Config): boolean {
  return listVersions(view, kind, spec?.annotations?.name ?? '').at(-1)?.id === id
}

/** Returns all secret or config versions that have been superseded by a newer one. */
export function listReplaced(view: View, kind: FileKind): readonly (Secret | Config)[] {
  const newer: Iterable<Secret | Config> = view[REFERENCE_TABLES[kind]].by('newer', 'newer')
  const names = new Set([...newer].map(({ spec }) => spec?.annotations?.name ?? ''))
  return [...names].flatMap((name) => listVersions(view, kind, name).slice(0, -1))
}

export function listReferences(
  spec: Pick<ServiceSpec, 'task'> | undefined,
  kind: FileKind,
): readonly FileReference[] {
  return spec?.task?.container?.[REFERENCE_TABLES[kind]] ?? []
}

/** Returns the names of secrets or configs that the spec refers to but that do not exist. */
export function listMissingReferences(
  view: View,
  kind: FileKind,
  spec: Pick<ServiceSpec, 'task'>,
): readonly string[] {
  const table = REFERENCE_TABLES[kind]
  return listReferences(spec, kind)
    .filter(({ id, name }) => view[table].get(id)?.spec?.annotations?.name !== name)
    .map(({ name }) => name)
}

/**
 * Returns the ids of the secrets and configs that the agent still needs for this task. The agent
 * needs the data only to set up the container, so the list is empty once the container has started.
 */
export function listWaitedFor(task: Task): readonly string[] {
  const references = referencesOf(task)
  if (references.length === 0) return []
  const isWaiting = isWanted(task.desiredState) && compareTaskState(getState(task), 'starting') < 0
  return isWaiting ? references.map(({ id }) => id) : []
}
