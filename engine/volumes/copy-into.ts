/**
 * Copies a folder from an image into a volume that other processes may be changing at the same
 * time. It is used for volume subpaths, and for volumes stored on a device or server.
 *
 * `cp` runs in a sandbox, so that a symbolic link cannot redirect the copy to other files on the
 * host. The sandbox contains only the source, the target and a read-only view of the host's
 * programs.
 */
import { mkdir } from 'node:fs/promises'
import { SwarmError } from '../../lib/errors.ts'
import type { Host } from '../runtime/host.ts'

export const COPY_TIMEOUT_MS: number = 3_600_000

/**
 * The shell script that copies the files. It runs in a private mount namespace, so its mounts
 * disappear when it ends.
 *
 * The C library changes some permissions through /proc/self/fd, so the sandbox has that one folder
 * of /proc. Its links must not lead to the host's files, so even stdin is a folder in the sandbox.
 */
const SCRIPT = `set -e
mount -t tmpfs -o mode=0700 tmpfs "$3"
cd "$3"
mkdir -p from to proc/self/fd
mount --bind /proc/$$/fd proc/self/fd
for each in /bin /sbin /lib* /usr; do
  if [ -L "$each" ]; then cp -P "$each" ".$each"; continue; fi
  [ -d "$each" ] || continue
  mkdir ".$each"
  mount --bind "$each" ".$each"
  mount -o remount,bind,ro ".$each"
done
mount --bind "$1" from
mount -o remount,bind,ro from
mount --bind "$2" to
mount -o remount,bind,nodev,nosuid,noexec to
[ -z "$(ls -A to)" ] || exit 0
exec chroot . cp -a -T /from /to < from`

export type CopyRequest = {
  readonly from: string
  readonly to: string
  /** An empty scratch folder on the node, where the copy script creates its mount points. */
  readonly room: string
}

/**
 * Copies the folder `from` to `to`, including its contents, owner and permissions, but only if `to`
 * is empty. Throws SwarmError `internal` if the copy fails.
 */
export async function copyInto(host: Host, { from, to, room }: CopyRequest): Promise<void> {
  await mkdir(room, { recursive: true, mode: 0o700 })
  const shell = ['sh', '-c', SCRIPT, 'copy', from, to, room]
  const { exitCode, stderr } = await host.run(
    ['unshare', '--mount', '--propagation', 'private', ...shell],
    { timeoutMs: COPY_TIMEOUT_MS },
  )
  if (exitCode === 0) return
  throw new SwarmError('internal', `cannot copy the image's files to ${to}: ${stderr.trim()}`)
}
