/**
 * Reads the file or folder that a relative bind mount names, so that `bind-mounts.ts` can send it
 * along with the stack. A source that cannot be sent yields the reason.
 */
import { readdirSync, readFileSync, realpathSync, type Stats, statSync } from 'node:fs'
import { isAbsolute, join, relative, sep } from 'node:path'
import { SECRET_BYTES_MAX } from '../../../lib/docker/limits.ts'
import { messageOf } from '../../../lib/errors.ts'
import { systemCodeOf } from '../../../lib/system-error.ts'
import { permissionsOf } from '../../local-files.ts'

/** Each entry is a mount of the container. */
export const ENTRIES_MAX = 100
export const BYTES_MAX = 1_000_000

/** `path` is relative to the source. It is empty if the source is the file itself. */
export type SourceFile = {
  readonly path: string
  readonly data: Uint8Array
  readonly stats: Pick<Stats, 'mode' | 'uid' | 'gid'>
}

export type Source = {
  readonly isFolder: boolean
  readonly files: readonly SourceFile[]
  readonly emptyFolders: readonly string[]
}

type Bounds = {
  /** Links in a folder may lead to this folder too. */
  readonly project: string
  /** The paths in the folder that other mounts hide. */
  readonly hidden: ReadonlySet<string>
}

export type Obstacle = { readonly reason: string; readonly kind: 'missing' | 'large' | 'other' }

class Unsendable extends Error {
  readonly kind: Obstacle['kind']

  constructor(reason: string, kind: Obstacle['kind'] = 'other') {
    super(reason)
    this.kind = kind
  }
}

/** Returns whether only the file's owner or group may read it. Such a file becomes a secret. */
export function isPrivate({ stats }: Pick<SourceFile, 'stats'>): boolean {
  return (stats.mode & 0o004) === 0
}

export function readSource(root: string, { project, hidden }: Bounds): Source | Obstacle {
  const files: SourceFile[] = []
  const emptyFolders: string[] = []
  let [entries, bytes] = [0, 0]
  const count = (): void => {
    if (++entries > ENTRIES_MAX) throw new Unsendable(`has more than ${ENTRIES_MAX} files`, 'large')
  }
  const visit = (path: string, above: readonly string[]): boolean => {
    const has = (what: string): Unsendable =>
      new Unsendable(path === '' ? `is ${what}` : `contains ${path}, which is ${what}`)
    const stats = statSync(join(root, path), { throwIfNoEntry: false })
    if (stats === undefined)
      throw path === '' ? new Unsendable('does not exist', 'missing') : has('a broken link')
    const real = realpathSync(join(root, path))
    if (![root, project].some((folder) => isWithin(real, realpathSync(folder))))
      throw has('a link that leaves the project')
    if (above.includes(real)) throw has('a link to a folder above it')
    if (stats.isDirectory()) {
      const names = readdirSync(real).filter((name) => name !== '.git')
      if (names.length === 0) count()
      if (names.length === 0 && path !== '') emptyFolders.push(path)
      for (const inner of names.sort().map((name) => (path === '' ? name : `${path}/${name}`)))
        if (!hidden.has(inner)) visit(inner, [...above, real])
      return true
    }
    if (!stats.isFile()) throw has('neither a file nor a folder')
    count()
    bytes += stats.size
    if (bytes > BYTES_MAX) throw new Unsendable(`is larger than ${BYTES_MAX / 1e6} MB`, 'large')
    if (isPrivate({ stats }) && stats.size >= SECRET_BYTES_MAX) throw has('too large for a secret')
    files.push({
      path,
      data: readFileSync(real),
      stats: { mode: permissionsOf(stats), uid: stats.uid, gid: stats.gid },
    })
    return false
  }
  try {
    return { isFolder: visit('', []), files, emptyFolders }
  } catch (error) {
    if (error instanceof Unsendable) return { reason: error.message, kind: error.kind }
    return { reason: `cannot be read (${messageOf(error)})`, kind: 'other' }
  }
}

/** Returns whether the source is missing, or has nothing but folders. */
export function isHollow(source: string): boolean {
  try {
    return readdirSync(source, { withFileTypes: true }).every(
      (entry) => entry.isDirectory() && isHollow(join(source, entry.name)),
    )
  } catch (error) {
    return systemCodeOf(error) === 'ENOENT'
  }
}

export function isWithin(path: string, folder: string): boolean {
  const way = relative(folder, path)
  // The way to another drive is absolute.
  return way.split(sep)[0] !== '..' && !isAbsolute(way)
}
