/** Converts a file or folder of the project to configs, secrets and mounts of a service. */
import { createHash } from 'node:crypto'
import { posix } from 'node:path'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { compact, type JsonObject } from '../../../lib/json/json.ts'
import { isPrivate, type Source, type SourceFile } from './read-source.ts'

const NAME_LENGTH_MAX = 64
/** A config cannot be empty, but a template can expand to nothing. */
const EMPTY_TEMPLATE = '{{""}}'

export type SentFile = {
  readonly kind: 'Config' | 'Secret'
  readonly object: JsonObject
  readonly reference: JsonObject
}

type Place = {
  readonly stack: string
  /** The source's path from the project's folder, which is the same in every checkout. */
  readonly path: string
  readonly target: string
}

export function toSentFiles(
  { files }: Source,
  { stack, path, target }: Place,
): readonly SentFile[] {
  return files.map((file) => {
    const kind = isPrivate(file) ? 'Secret' : 'Config'
    const Name = nameOfFile(stack, posix.join(path, file.path))
    const isEmpty = file.data.length === 0
    const object = compact({
      Name,
      Labels: { [STACK_LABEL]: stack },
      Data: Buffer.from(isEmpty ? Buffer.from(EMPTY_TEMPLATE) : file.data).toString('base64'),
      Templating: isEmpty ? { Name: 'golang' } : undefined,
    })
    const File = { Name: posix.join(target, file.path), ...accessOf(file) }
    return { kind, object, reference: { File, [`${kind}Name`]: Name } }
  })
}

/**
 * Returns the tmpfs that hides the image's files at the target of a folder, as a bind mount does,
 * and one for each empty folder. They are read-only, because a write would be lost with the task.
 * `isScratch` says that such a loss does no harm.
 */
export function toFolderMounts(
  source: Source,
  { target }: Place,
  isScratch: boolean,
): readonly JsonObject[] {
  return (source.isFolder ? ['', ...source.emptyFolders] : []).map((path) => ({
    Type: 'tmpfs',
    Target: posix.join(target, path),
    ...(isScratch
      ? { TmpfsOptions: { Mode: 0o777 } }
      : { ReadOnly: true, TmpfsOptions: { Mode: 0o555 } }),
  }))
}

/** The owner and the umask of a checkout must not restart tasks, unless they decide who may read. */
function accessOf(file: SourceFile): JsonObject {
  const { mode, uid, gid } = file.stats
  if (isPrivate(file)) return { UID: String(uid), GID: String(gid), Mode: mode & 0o550 }
  return { UID: '0', GID: '0', Mode: (mode & 0o111) === 0 ? 0o444 : 0o555 }
}

/** The name depends only on the path, so a changed file becomes a new version of its object. */
function nameOfFile(stack: string, path: string): string {
  const hash = createHash('sha256').update(`${stack}/${path}`).digest('hex').slice(0, 8)
  const start = `${stack}_${posix.basename(path).replaceAll(/[^\w.-]/g, '-')}`
  return `${start.slice(0, NAME_LENGTH_MAX - hash.length - 1)}-${hash}`
}
