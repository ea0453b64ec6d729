/**
 * Safely opens a path in a container, even while the container's processes are modifying that path.
 * Each folder is opened relative to its parent's handle, so swapping a folder for a symbolic link
 * cannot redirect the lookup. Links are resolved as the container sees them, and `..` never leads
 * above the container's root.
 */
import { constants } from 'node:fs'
import { type FileHandle, open, readlink } from 'node:fs/promises'
import { SwarmError } from '../../lib/errors.ts'
import { namesOf, PATH_LENGTH_MAX } from '../../lib/linux-paths.ts'
import { systemCodeOf } from '../../lib/system-error.ts'

/**
 * The O_PATH flag for open(2), which Node.js does not define. This is its value on x86 and ARM. An
 * O_PATH handle only identifies a file, and cannot read or write it.
 */
export const O_PATH = 0o10000000
export const LINKS_MAX = 40

export type OpenedFile = {
  /**
   * An `O_PATH` handle to the file or folder. It cannot be used for reading or writing. If the
   * lookup ended at a symbolic link, the handle refers to the link itself.
   */
  readonly handle: FileHandle
  /** The file's path in the container, with symbolic links resolved. */
  readonly path: string
  /** The link target if the file is a symbolic link, or empty otherwise. */
  readonly target: string
}

/**
 * Returns a handle to the file or folder that is mounted at `place`, a path in the container. The
 * path must not contain symbolic links. Returns undefined if nothing is mounted there.
 */
export type FindMounted = (place: string) => Promise<FileHandle | undefined>

export type LookupOptions = {
  readonly isLastFollowed: boolean
  /**
   * An optional callback that creates the error for a path that tries to escape the container's
   * root. Without the callback, such a path is not rejected. `..` then stops at the root, as it
   * does for the container's own processes.
   */
  readonly leadsOut?: () => SwarmError
  /**
   * A callback that opens the source of a mount on the node. Needed only for an exited container.
   * Its volumes and bind mounts have been unmounted, so their files cannot be reached through its
   * root folder.
   */
  readonly findMounted?: FindMounted
}

/**
 * Opens `path` in a container's root folder. The caller closes the returned handle. With a trailing
 * slash, the path must lead to a folder, and a final symbolic link is always followed. Throws
 * SwarmError `not-found` if the path is missing.
 */
export async function openInRoot(
  root: string,
  path: string,
  rules: LookupOptions,
): Promise<OpenedFile> {
  try {
    return await followPath(root, path, rules)
  } catch (error) {
    throw toRefusal(error, path)
  }
}

/** Like `openInRoot`, but throws operating system errors unchanged. */
export async function followPath(
  root: string,
  path: string,
  { isLastFollowed, leadsOut, findMounted }: LookupOptions,
): Promise<OpenedFile> {
  checkPath(path)
  const isFolder = /\/\.?$/.test(path)
  const way: { readonly handle: FileHandle; readonly name: string }[] = []
  let lastTarget = ''
  try {
    way.push({ handle: await open(root, O_PATH | constants.O_DIRECTORY), name: '' })
    let waiting = namesOf(path)
    for (let links = 0; waiting.length > 0;) {
      const [name = '', ...rest] = waiting
      waiting = rest
      if (name === '..') {
        if (way.length > 1) await way.pop()?.handle.close()
        else if (leadsOut !== undefined) throw leadsOut()
        continue
      }
      const entry = entryOf(way.at(-1)?.handle, name)
      const handle = await open(entry, O_PATH | constants.O_NOFOLLOW).catch(
        async (error: unknown) => {
          // This path component does not exist, but it could still be a volume's mount point. Those
          // are created only when the container first starts. If it is one, continue inside the
          // volume.
          const place = [...way.map((step) => step.name), name].join('/')
          const mounted = await findMounted?.(place)
          if (mounted === undefined) throw error
          return mounted
        },
      )
      way.push({ handle, name })
      if (!(await handle.stat()).isSymbolicLink()) {
        const mounted = await findMounted?.(way.map((step) => step.name).join('/'))
        if (mounted === undefined) continue
        await way.pop()?.handle.close()
        way.push({ handle: mounted, name })
        continue
      }
      const target = await readlink(entry)
      if (waiting.length === 0 && !isLastFollowed && !isFolder) {
        lastTarget = target
        continue
      }
      await way.pop()?.handle.close()
      links += 1
      if (leadsOut !== undefined && (target.startsWith('/') || links > LINKS_MAX)) throw leadsOut()
      if (links > LINKS_MAX) throw new SwarmError('invalid-argument', `${path}: too many links`)
      if (target.startsWith('/')) for (const { handle } of way.splice(1)) await handle.close()
      waiting = [...namesOf(target), ...waiting]
    }
    if (isFolder && !(await way.at(-1)?.handle.stat())?.isDirectory())
      throw new SwarmError('invalid-argument', `${path}: not a directory`)
    const names = way.map(({ name }) => name)
    const found = way.pop()
    if (found === undefined) throw new Error('the path leads outside the root')
    const where = names.length === 1 ? '/' : names.join('/')
    return { handle: found.handle, path: where, target: lastTarget }
  } finally {
    for (const { handle } of way) await handle.close()
  }
}

/** Throws SwarmError `invalid-argument` if no file can have this path. */
export function checkPath(path: string): void {
  if (path.length > PATH_LENGTH_MAX)
    throw new SwarmError('invalid-argument', `${path.slice(0, 100)}…: the name is too long`)
  if (path.includes('\0'))
    throw new SwarmError(
      'invalid-argument',
      `${JSON.stringify(path)}: the name contains a zero byte`,
    )
}

/** Returns the error for a folder that cannot be created, because a link has its name. */
export function newDanglingLink(path: string): SwarmError {
  return new SwarmError(
    'invalid-argument',
    `${path} is a symbolic link that leads to no folder: create its target first, or use another path`,
  )
}

/**
 * Returns a path to the entry `name` in an open folder. The path goes through the folder's file
 * descriptor in /proc, so it stays valid if the folder is moved.
 */
export function entryOf(folder: FileHandle | undefined, name: string): string {
  return `/proc/self/fd/${folder?.fd}/${name}`
}

/**
 * Returns a path that can be used to reopen the file behind an `O_PATH` handle. The handle itself
 * does not allow reading or writing.
 */
export function fdPathOf(handle: FileHandle): string {
  return `/proc/self/fd/${handle.fd}`
}

const REFUSALS: ReadonlyMap<string, readonly [SwarmError['code'], string]> = new Map([
  ['ENOENT', ['not-found', 'no such file or directory']],
  ['ENOTDIR', ['invalid-argument', 'not a directory']],
  // These errors occur if a container process changes the path while it is being opened.
  ['EINVAL', ['aborted', 'the path changed while it was being opened']],
  ['ELOOP', ['aborted', 'the path changed while it was being opened']],
  ['EEXIST', ['aborted', 'the path changed while it was being opened']],
  ['EBUSY', ['failed-precondition', 'something is mounted there']],
  ['EXDEV', ['invalid-argument', 'a hard link must be on the same mount as its target']],
  ['ENAMETOOLONG', ['invalid-argument', 'the name is too long']],
  ['EISDIR', ['invalid-argument', 'is a directory']],
  ['ENOTEMPTY', ['invalid-argument', 'the directory is not empty']],
  ['EMLINK', ['invalid-argument', 'too many links']],
  ['EFBIG', ['invalid-argument', 'the file is too large']],
  // Node.js refuses these values before it calls the kernel.
  ['ERR_INVALID_ARG_VALUE', ['invalid-argument', 'a name contains a zero byte']],
  ['ERR_OUT_OF_RANGE', ['invalid-argument', 'an owner, mode or time is out of range']],
  ['EROFS', ['permission-denied', 'the file system is read-only']],
  ['EPERM', ['permission-denied', 'the file system does not allow it']],
  ['EACCES', ['permission-denied', 'the file system does not allow it']],
  ['ENOSPC', ['resource-exhausted', 'no space left on device']],
  ['EDQUOT', ['resource-exhausted', 'no space left on device']],
])

/** Converts a container file system error into a user-friendly SwarmError. */
export function toRefusal(cause: unknown, path: string): unknown {
  const code = systemCodeOf(cause)
  const refusal = REFUSALS.get(code)
  if (refusal === undefined) return cause
  return new SwarmError(refusal[0], `${path}: ${refusal[1]}`, { cause })
}
