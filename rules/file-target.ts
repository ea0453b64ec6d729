/**
 * Determines where a secret or config is mounted in a container, as in Docker Swarm. Relative paths
 * are resolved against /run/secrets for secrets, and against / for configs. Managers use this to
 * refuse duplicate paths, and agents use it to create the files.
 */

import { cleanPath } from '../lib/compose/host-path.ts'
import type { Task } from '../proto/gen/objects.ts'
import type { FileReference } from '../proto/gen/specs.ts'

export type FileKind = 'secret' | 'config'

const FOLDERS: Readonly<Record<FileKind, string>> = { secret: '/run/secrets', config: '' }

/**
 * Returns a normalized absolute path, with no `.`, `..` or double slashes. It never escapes the
 * container's root.
 */
export function locateFile(kind: FileKind, { target }: Pick<FileReference, 'target'>): string {
  return cleanPath(target.startsWith('/') ? target : `${FOLDERS[kind]}/${target}`)
}

/** Returns all secrets and configs that the task's container uses. */
export function referencesOf({ spec }: Task): readonly FileReference[] {
  const { secrets = [], configs = [] } = spec?.container ?? {}
  return [...secrets, ...configs]
}
