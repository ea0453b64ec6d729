/**
 * Looks up a user in a running container's current /etc/passwd and /etc/group, rather than in the
 * image. Many containers rewrite these files at startup, for example to apply a user ID from the
 * service's settings. Symbolic links are resolved within the container's root, and never lead to
 * the host's files.
 */
import { constants } from 'node:fs'
import { open } from 'node:fs/promises'
import { type ContainerUser, resolveUser, USER_FILE_BYTES_MAX } from '../containerd/spec/user.ts'
import { fdPathOf, openInRoot } from '../files/open-in-root.ts'

/**
 * Returns a user's UID and group IDs in a running container. `root` is a path to the container's
 * root, such as `/proc/PID/root`. Throws SwarmError `invalid-argument` if the user is unknown.
 */
export async function findLiveUser(root: string, user: string): Promise<ContainerUser> {
  const passwd = await readIn(root, '/etc/passwd')
  const group = await readIn(root, '/etc/group')
  return resolveUser(user, { passwd, group })
}

/**
 * Returns the contents of a file in the container. Returns an empty string if it is not a regular
 * file or is too large.
 */
async function readIn(root: string, path: string): Promise<string> {
  const found = await openInRoot(root, path, { isLastFollowed: true }).catch(() => undefined)
  if (found === undefined) return ''
  await using handle = found.handle
  const stat = await handle.stat()
  if (!stat.isFile() || stat.size > USER_FILE_BYTES_MAX) return ''
  await using file = await open(fdPathOf(handle), constants.O_RDONLY)
  return await file.readFile('utf8')
}
