/**
 * Plans the files that contain a container's secrets and configs: their paths, owners, permissions
 * and data. The container runtime writes the files and mounts them into the container.
 */
import { SwarmError, withErrorContext } from '../../lib/errors.ts'
import { decodeLeniently } from '../../lib/text-file.ts'
import { type FileKind, locateFile } from '../../proto/file-target.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { ContainerSpec, FileReference } from '../../proto/gen/specs.ts'
import { expandContents, type TemplateHost } from '../../proto/task-template.ts'
import type { Contents } from './runtime.ts'

export type ContainerFile = {
  /** The absolute path of the file in the container. */
  readonly target: string
  readonly uid: number
  readonly gid: number
  readonly mode: number
  readonly data: Uint8Array
}

/**
 * Returns the file paths of the container's secrets and configs, in the same order as `listFiles`.
 */
export function listFileTargets(
  spec: Pick<ContainerSpec, 'secrets' | 'configs'>,
): readonly string[] {
  return listReferences(spec).map(({ target }) => target)
}

/**
 * Returns the secret and config files for a task's container, with templates expanded. Throws
 * SwarmError `failed-precondition` if a secret or config was removed from the swarm, and
 * `invalid-argument` if a template is invalid.
 */
export function listFiles(
  task: Task,
  container: ContainerSpec,
  host: TemplateHost,
  contents: Contents = new Map(),
): readonly ContainerFile[] {
  const references = listReferences(container)
  const find =
    (wanted: FileKind) =>
    (target: string): string | undefined => {
      const found = references.find(
        ({ kind, reference }) => kind === wanted && reference.target === target,
      )
      const content = found && contents.get(found.reference.id)
      return content && decodeLeniently(content.data)
    }
  const env = (name: string): string | undefined =>
    container.env.findLast((entry) => entry.startsWith(`${name}=`))?.slice(name.length + 1)
  const lookup = { secret: find('secret'), config: find('config'), env }
  return references.map(({ kind, target, reference }) => {
    const { id, name, uid, gid, mode } = reference
    const content = contents.get(id)
    if (content === undefined)
      throw new SwarmError('failed-precondition', `${kind} "${name}" no longer exists in the swarm`)
    const { data, isTemplate } = content
    if (!isTemplate) return { target, uid, gid, mode, data }
    const text = withErrorContext(`${kind} "${name}"`, () =>
      expandContents(decodeLeniently(data), task, host, lookup),
    )
    return { target, uid, gid, mode, data: new TextEncoder().encode(text) }
  })
}

function listReferences({
  secrets,
  configs,
}: Pick<ContainerSpec, 'secrets' | 'configs'>): readonly {
  readonly kind: FileKind
  readonly target: string
  readonly reference: FileReference
}[] {
  const locate = (kind: FileKind) => (reference: FileReference) => ({
    ...{ kind, reference },
    target: locateFile(kind, reference),
  })
  return [...secrets.map(locate('secret')), ...configs.map(locate('config'))]
}
