/**
 * Plans the files that contain a container's secrets and configs: their paths, owners, permissions
 * and data. The container runtime writes the files and mounts them into the container.
 */

import { refusal, SwarmError, withErrorContext } from '../../lib/errors.ts'
import { decodeLeniently } from '../../lib/text-file.ts'
import { splitVariable } from '../../lib/variable.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { ContainerSpec, FileReference } from '../../proto/gen/specs.ts'
import { type FileKind, locateFile } from '../../rules/file-target.ts'
import { newContentsExpander, type TemplateHost } from '../../rules/task-template.ts'
import type { Contents } from './runtime.ts'

/** The files are held in the node's memory, and count toward no container's memory limit. */
const FILES_BYTES_MAX: number = 256 * 1024 ** 2

export type ContainerFile = {
  /** The absolute path of the file in the container. */
  readonly target: string
  readonly uid: number
  readonly gid: number
  readonly mode: number
  readonly data: Uint8Array
}

/**
 * Returns the paths and modes of the container's secrets and configs, in the same order as `listFiles`.
 */
export function listFileTargets(
  spec: Pick<ContainerSpec, 'secrets' | 'configs'>,
): readonly Pick<ContainerFile, 'target' | 'mode'>[] {
  return listReferences(spec).map(({ target, reference }) => ({ target, mode: reference.mode }))
}

/**
 * Returns the secret and config files for a task's container, with templates expanded. Throws
 * SwarmError `failed-precondition` if a secret or config was removed from the swarm, and
 * `invalid-argument` if a template is invalid or the files are too large.
 */
export function listFiles(
  task: Task,
  container: ContainerSpec,
  host: TemplateHost,
  contents: Contents = new Map(),
): readonly ContainerFile[] {
  const references = listReferences(container)
  const find = (wanted: FileKind): ((target: string) => string | undefined) => {
    const ofKind = references.filter(({ kind }) => kind === wanted)
    const ids = new Map(ofKind.map(({ reference }) => [reference.target, reference.id]))
    const texts = new Map<string, string>()
    return (target) => {
      const id = ids.get(target) ?? ''
      const content = contents.get(id)
      if (content !== undefined && !texts.has(id)) texts.set(id, decodeLeniently(content.data))
      return texts.get(id)
    }
  }
  const variables = new Map(container.env.filter((entry) => entry.includes('=')).map(splitVariable))
  const env = (name: string): string | undefined => variables.get(name)
  const expand = newContentsExpander(task, host, {
    secret: find('secret'),
    config: find('config'),
    env,
  })
  // A template gives the same text at every path, so it is expanded only once.
  const expanded = new Map<string, Uint8Array>()
  let totalBytes = 0
  return references.map(({ kind, target, reference }) => {
    const { id, name, uid, gid, mode } = reference
    const content = contents.get(id)
    if (content === undefined)
      throw new SwarmError('failed-precondition', `${kind} "${name}" no longer exists in the swarm`)
    if (content.isTemplate && !expanded.has(id)) {
      const text = withErrorContext(`${kind} "${name}"`, () =>
        expand(decodeLeniently(content.data)),
      )
      expanded.set(id, new TextEncoder().encode(text))
    }
    const data = expanded.get(id) ?? content.data
    totalBytes += data.length
    if (totalBytes > FILES_BYTES_MAX)
      throw refusal(
        `the secrets and configs of the task are larger than ${FILES_BYTES_MAX} bytes in total: mount fewer of them, or use a volume`,
      )
    return { target, uid, gid, mode, data }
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
    kind,
    reference,
    target: locateFile(kind, reference),
  })
  return [...secrets.map(locate('secret')), ...configs.map(locate('config'))]
}
