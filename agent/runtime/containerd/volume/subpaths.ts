/**
 * Mounts a volume subpath (`VolumeOptions.Subpath`) without a race. Another process could swap a
 * folder in the volume for a symbolic link after the path is checked but before it is mounted.
 * These steps prevent that:
 * 1. The subpath is opened.
 * 2. The open file descriptor is mounted in a private folder.
 * 3. runc mounts that folder into the container.
 * 4. The private mount is removed.
 *
 * The private mount is also used to copy an image's files into a subpath.
 */
import { mkdir, readdir, rm, rmdir, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { SwarmError } from '../../../../lib/errors.ts'
import type { Host } from '../host.ts'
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
   * Returns the mount point for one of a task's volume subpaths. `at` is the subpath's index, since
   * a task can have several.
   */
  mountPointOf(taskId: string, at: number): string {
    return join(this.#directory, taskId, String(at))
  }

  /**
   * Mounts a volume's `subpath` and returns the mount path. Throws a SwarmError if the subpath does
   * not exist or escapes the volume.
   */
  async open(
    taskId: string,
    part: { readonly at: number; readonly volume: string; readonly subpath: string },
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
   * Unmounts the private subpath mounts that `open` created for the task, and removes the mount
   * points. The container's own mounts are not affected. Idempotent.
   */
  async close(taskId: string): Promise<void> {
    const folder = join(this.#directory, taskId)
    const places = await readdir(folder, { withFileTypes: true }).catch(() => undefined)
    if (places === undefined) return
    for (const point of await listMountPoints(folder)) await this.#host.run(['umount', '-l', point])
    for (const { name } of places) {
      const place = join(folder, name)
      // Removing the mount point is safe even if the volume is still mounted there. `rmdir` refuses
      // a non-empty folder, and `rm` refuses a mounted file.
      if ((await stat(place)).isDirectory()) await rmdir(place)
      else await rm(place)
    }
    await rmdir(folder)
  }
}
