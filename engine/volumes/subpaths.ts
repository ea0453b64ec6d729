/**
 * Mounts a volume subpath (`VolumeOptions.Subpath`) without a race. Another process could swap a
 * folder in the volume for a symbolic link between the path check and the mount. These steps
 * prevent that:
 * 1. Open the subpath.
 * 2. Bind-mount the open file descriptor at a staging path.
 * 3. Let runc mount the staging path into the container.
 * 4. Unmount the staging path.
 *
 * Copying an image's files into a subpath also uses a staging path.
 */
import { existsSync } from 'node:fs'
import { mkdir, readdir, rm, rmdir, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'
import type { Host } from '../runtime/host.ts'
import { listMountPoints } from './mount-table.ts'
import { openWithin } from './open-within.ts'

export class Subpaths {
  readonly #host: Host
  readonly #directory: string

  /**
   * `directory` is the private folder in which volume subpaths are mounted, with one subfolder per
   * task.
   */
  constructor(host: Host, directory: string) {
    this.#host = host
    this.#directory = directory
  }

  /**
   * Returns the mount point for a volume subpath. `at` is the position in the task's list of
   * subpath mounts, or the name of an image mount.
   */
  mountPointOf(taskId: string, at: number | string): string {
    return join(this.#directory, taskId, String(at))
  }

  /**
   * Mounts a volume's `subpath` and returns the mount path. Throws a SwarmError if the subpath does
   * not exist or escapes the volume.
   */
  async open(
    taskId: string,
    part: { readonly at: number | string; readonly volume: string; readonly subpath: string },
  ): Promise<string> {
    const place = this.mountPointOf(taskId, part.at)
    await using found = await openWithin(part.volume, part.subpath)
    const wanted = await found.stat()
    await mkdir(join(this.#directory, taskId), { recursive: true, mode: 0o700 })
    if (wanted.isDirectory()) await mkdir(place, { recursive: true })
    else await writeFile(place, '')
    // Mount the open file descriptor, not the path. `--no-canonicalize` keeps `mount` from
    // resolving the descriptor back to a path, which could lead to a different file by now.
    const source = `/proc/${process.pid}/fd/${found.fd}`
    const mount = ['mount', '--no-canonicalize', '--bind', '--make-private', source, place]
    const { exitCode, stderr } = await this.#host.run([
      ...['env', 'LIBMOUNT_FORCE_MOUNT2=always'],
      ...mount,
    ])
    const mounted = await stat(place)
    if (exitCode === 0 && mounted.ino === wanted.ino && mounted.dev === wanted.dev) return place
    throw new SwarmError('internal', `cannot mount ${part.subpath} of a volume: ${stderr.trim()}`)
  }

  /**
   * Removes the temporary mounts and mount points that `open` created for the task's volume
   * subpaths. The container's own mounts are not affected. Idempotent.
   */
  async close(taskId: string): Promise<void> {
    const folder = join(this.#directory, taskId)
    if (!existsSync(folder)) return
    const places = await readdir(folder, { withFileTypes: true }).catch(() => undefined)
    if (places === undefined) return
    for (const point of await listMountPoints(folder)) await this.#host.run(['umount', '-l', point])
    for (const { name } of places) {
      const place = join(folder, name)
      // This cannot delete a volume's data even if the unmount failed, because the kernel refuses
      // to remove an active mount point.
      if ((await stat(place)).isDirectory()) await rmdir(place)
      else await rm(place)
    }
    await rmdir(folder)
  }
}
