/**
 * Writes a container's secrets and configs to a tmpfs, so that they never touch the disk. The tmpfs
 * exists only while the container runs. Each file is mounted into the container separately and
 * read-only, so a container sees only its own files.
 */
import { chmod, chown, mkdir, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'
import type { OciMount } from '../containerd/spec/oci.ts'
import type { ContainerFile } from '../runtime/container-files.ts'
import type { Host } from '../runtime/host.ts'

/** A bind mount can inherit `noexec`, so only the mount of each file has it. */
const OPTIONS = 'mode=0700,nosuid,nodev'

export class SecretFiles {
  readonly #host: Host
  readonly #directory: string

  /** `directory` holds the tmpfs mounts for secrets and configs, in one subfolder per task. */
  constructor(host: Host, directory: string) {
    this.#host = host
    this.#directory = directory
  }

  /** Returns the mounts that give the container access to the files that `write` will create. */
  listMounts(
    taskId: string,
    files: readonly Pick<ContainerFile, 'target' | 'mode'>[],
  ): readonly OciMount[] {
    return files.map(({ target, mode }, at) => ({
      destination: target,
      type: 'bind',
      source: join(this.#directory, taskId, String(at)),
      options: ['bind', 'rprivate', 'ro', 'nosuid', 'nodev', ...(mode & 0o111 ? [] : ['noexec'])],
    }))
  }

  /** Mounts a tmpfs and writes the files to it. Throws SwarmError `internal` if the mount fails. */
  async write(taskId: string, files: readonly ContainerFile[]): Promise<void> {
    if (files.length === 0) return
    const folder = join(this.#directory, taskId)
    await mkdir(folder, { recursive: true, mode: 0o700 })
    const mount = ['mount', '-t', 'tmpfs', '-o', OPTIONS, 'tmpfs', folder]
    const { exitCode, stderr } = await this.#host.run(mount)
    // Verify that the tmpfs is really mounted. Otherwise the secrets would be written to disk.
    const isMounted = exitCode === 0 && (await isMountPoint(folder))
    if (!isMounted)
      throw new SwarmError(
        'internal',
        `cannot mount a tmpfs for secrets at ${folder}: ${stderr.trim()}`,
      )
    for (const [at, { data, uid, gid, mode }] of files.entries()) {
      const path = join(folder, String(at))
      await writeFile(path, data, { mode: 0o600 })
      await chown(path, uid, gid)
      // Set the permissions again, because `writeFile` applies the daemon's umask.
      await chmod(path, mode)
    }
  }

  /**
   * Removes the task's secret and config files and their tmpfs. Does nothing if they are already
   * gone.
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
