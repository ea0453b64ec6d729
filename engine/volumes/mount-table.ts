/**
 * Reads the host's mount table, as the daemon sees it. Code that deletes a folder checks the table
 * first, to avoid deleting the files of a mounted file system. The table also shows each mount's
 * propagation mode.
 */
import { readFile, realpath } from 'node:fs/promises'
import { join, relative } from 'node:path'

/**
 * The propagation mode of a mount. `shared`: new submounts propagate from the host to containers
 * and back. `slave`: only from the host to containers. `private`: not at all.
 */
export type MountSharing = 'shared' | 'slave' | 'private'

export type MountPoint = {
  readonly point: string
  readonly sharing: MountSharing
}

export async function readMountTable(): Promise<readonly MountPoint[]> {
  return parseMountTable(await readFile('/proc/self/mountinfo', 'utf8'))
}

/** Returns the mount points at or below `directory`. The deepest ones come first. */
export async function listMountPoints(directory: string): Promise<readonly string[]> {
  const [table, root] = await Promise.all([
    readMountTable(),
    realpath(directory).catch(() => undefined),
  ])
  if (root === undefined) return []
  return table
    .map(({ point }) => point)
    .filter((point) => isWithin(point, root))
    .map((point) => join(directory, relative(root, point)))
    .sort((a, b) => b.length - a.length)
}

/** Returns the mount that contains `path`. Symbolic links in the path are followed. */
export async function readMountOf(path: string): Promise<MountPoint | undefined> {
  return findMountOf(await realpath(path), await readMountTable())
}

/**
 * Returns the deepest mount that contains `path`. If several mounts have the same mount point, the
 * last one is returned, because it hides the others.
 */
export function findMountOf(path: string, mounts: readonly MountPoint[]): MountPoint | undefined {
  return mounts
    .filter(({ point }) => isWithin(path, point))
    .reduce<MountPoint | undefined>(
      (best, mount) => (mount.point.length >= (best?.point.length ?? 0) ? mount : best),
      undefined,
    )
}

/**
 * Parses /proc/PID/mountinfo. The fifth field of each line is the mount point, with spaces and
 * backslashes escaped in octal. The optional fields, from the seventh up to the hyphen, give the
 * propagation mode.
 */
export function parseMountTable(table: string): readonly MountPoint[] {
  return table.split('\n').flatMap((line) => {
    const fields = line.split(' ')
    const point = fields[4]
    if (point === undefined) return []
    const optional = fields.slice(6, fields.indexOf('-', 6))
    return [{ point: decodePoint(point), sharing: sharingOf(optional) }]
  })
}

function sharingOf(optional: readonly string[]): MountSharing {
  if (optional.some((field) => field.startsWith('shared:'))) return 'shared'
  return optional.some((field) => field.startsWith('master:')) ? 'slave' : 'private'
}

function decodePoint(point: string): string {
  return point.replaceAll(/\\([0-7]{3})/g, (_all, code: string) =>
    String.fromCharCode(Number.parseInt(code, 8)),
  )
}

export function isWithin(path: string, folder: string): boolean {
  return path === folder || path.startsWith(folder.endsWith('/') ? folder : `${folder}/`)
}
