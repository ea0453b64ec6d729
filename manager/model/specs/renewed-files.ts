/** Switches the references of a task's spec to the newest versions of secrets and configs. */
import type { FileReference, TaskSpec } from '../../../proto/gen/specs.ts'
import type { FileKind } from '../../../rules/file-target.ts'
import type { View } from '../../store/view.ts'
import { listVersions } from '../references.ts'

/** `findNewer` returns the id of the version that takes the place of a reference, if there is one. */
export function withRenewedFiles(
  task: TaskSpec,
  findNewer: (reference: FileReference, kind: FileKind) => string | undefined,
): TaskSpec {
  const { container } = task
  if (container === undefined) return task
  const renew = (references: readonly FileReference[], kind: FileKind): readonly FileReference[] =>
    references.map((each) => ({ ...each, id: findNewer(each, kind) ?? each.id }))
  const [secrets, configs] = [
    renew(container.secrets, 'secret'),
    renew(container.configs, 'config'),
  ]
  return { ...task, container: { ...container, secrets, configs } }
}

export function withNewestFiles(view: View, task: TaskSpec): TaskSpec {
  return withRenewedFiles(task, ({ id, name }, kind) => {
    const versions = listVersions(view, kind, name)
    return versions.some((each) => each.id === id) ? versions.at(-1)?.id : undefined
  })
}
