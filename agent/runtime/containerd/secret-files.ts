/**
 * Writes the secrets and configs of a container to a file system in memory (tmpfs), so that they
 * are never on the disk. It exists from the container's start to its end. Each file is mounted into
 * the container separately and read-only, so a container sees only its own files.
 */
import { chmod, chown, mkdir, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { SwarmError } from '../../../lib/errors.ts'
import type { ContainerFile } from '../container-files.ts'
import type { Host } from './host.ts'
import type { OciMount } from './spec/oci.ts'

const OPTIONS = 'mode=0700,nosuid,nodev,noexec'

export class SecretFiles {
  readonly #host: Host
  readonly #directory: string

  /**
   * `directory` is the folder in which the file systems with secrets and configs are mounted. It
   * contains one folder for each task.
   */
  constructor(host: Host, directory: string) {
    this.#host = host
    this.#directory = directory
  }

  /** Returns the mounts through which the container sees the files that `write` will create. */
  listMounts(taskId: string, targets: readonly string[]): readonly OciMount[] {
    return targets.map((destination, at) => ({
      ...{ destination, type: 'bind', source: join(this.#directory, taskId, String(at)) },
      options: ['bind', 'rprivate', 'ro', 'nosuid', 'nodev', 'noexec'],
    }))
  }

  /**
   * Mounts a file system in memory (tmpfs) and writes the files to it. Throws SwarmError `internal`
   * if it cannot be mounted.
   */
  async write(taskId: string, files: readonly ContainerFile[]): Promise<void> {
    if (files.length === 0) return
    const folder = join(this.#directory, taskId)
    await mkdir(folder, { recursive: true, mode: 0o700 })
    const mount = ['mount', '-t', 'tmpfs', '-o', OPTIONS, 'tmpfs', folder]
    const { exitCode, stderr } = await this.#host.run(mount)
    // Verify that the tmpfs is really mounted. Otherwise the secrets would be written to disk.
    const isMounted = exitCode === 0 && (await isMountPoint(folder))
    if (!isMounted)
      throw new SwarmError('internal', `no tmpfs for secrets at ${folder}: ${stderr.trim()}`)
    for (const [at, { data, uid, gid, mode }] of files.entries()) {
      const path = join(folder, String(at))
      await writeFile(path, data, { mode: 0o600 })
      await chown(path, uid, gid)
      // Set the permissions again, because `writeFile` applies the daemon's umask.
      await chmod(path, mode)
    }
  }

  /**
   * Removes the files with the task's secrets and configs, and the tmpfs in which they are stored.
   * Does nothing if they were already removed.
   */
  async remove(taskId: string): Promise<void> {
    const folder = join(this.#directory, taskId)
    if ((await stat(folder).catch(() => undefined)) === undefined) return
    if (await isMountPoint(folder)) await this.#host.run(['umount', '-l', folder])
    await rm(folder, { recursive: true, force: true })
  }
}

async function isMountPoint(folder: string): Promise<boolean> {
  const [inner, outer] = await Promise.all([stat(folder), stat(join(folder, '..'))])
  return inner.dev !== outer.dev
}
