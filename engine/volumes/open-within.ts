/**
 * Opens a path in a volume that others may be changing concurrently. The rules match Docker's
 * `Subpath` option: symbolic links are followed within the volume, and a path that escapes it is
 * rejected. `files/open-in-root.ts` does the lookup.
 */
import type { FileHandle } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { followPath } from '../files/open-in-root.ts'

/**
 * Opens a path in the volume and returns an `O_PATH` handle to the file or folder. The handle can
 * be mounted, but not read directly. Throws SwarmError `not-found` if the file does not exist, and
 * `invalid-argument` if the path escapes the volume.
 */
export async function openWithin(root: string, path: string): Promise<FileHandle> {
  const rules = { isLastFollowed: true, leadsOut: () => newEscapeError(root, path) }
  try {
    return (await followPath(root, path, rules)).handle
  } catch (cause) {
    if (cause instanceof SwarmError) throw cause
    throw new SwarmError(
      'not-found',
      `cannot access path "${join(root, path)}": ${reasonOf(cause)}`,
      { cause },
    )
  }
}

function newEscapeError(root: string, path: string): SwarmError {
  return refusal(
    `path concatenation escapes the base directory, base: "${root}", subpath: "${path}"`,
  )
}

function reasonOf(cause: unknown): string {
  const code = systemCodeOf(cause)
  if (code === 'ENOENT') return 'no such file or directory'
  if (code === 'ENOTDIR') return 'not a directory'
  return messageOf(cause)
}
