/**
 * Provides /dev/shm for standalone containers with `--ipc shareable`. Other containers cannot reach
 * the /dev/shm that runc creates. This file therefore creates a tmpfs on the host, and
 * `standalone.ts` mounts that tmpfs into each container that shares it.
 */
import { existsSync } from 'node:fs'
import { mkdir, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'
import type { OciMount } from '../containerd/spec/oci.ts'
import { SHM } from '../containerd/spec/spec.ts'
import type { Host } from '../runtime/host.ts'

const FLAGS = ['nosuid', 'nodev', 'noexec']
const SIZE_BYTES: number = 64 * 2 ** 20

export class SharedMemory {
  readonly #host: Pick<Host, 'run'>
  readonly #directory: string

  /**
   * `directory` holds one tmpfs for each running container whose /dev/shm can be shared with other
   * containers (`--ipc shareable`).
   */
  constructor(host: Pick<Host, 'run'>, directory: string) {
    this.#host = host
    this.#directory = directory
  }

  /** Mounts an empty tmpfs and returns the container's mount for it. A size of 0 means 64 MiB. */
  async create(id: string, sizeBytes: number): Promise<OciMount> {
    await this.remove(id)
    const source = join(this.#directory, id)
    await mkdir(source, { recursive: true, mode: 0o700 })
    const options = [...FLAGS, 'mode=1777', `size=${sizeBytes || SIZE_BYTES}`].join(',')
    const { exitCode, stderr } = await this.#host.run([
      'mount',
      '-t',
      'tmpfs',
      '-o',
      options,
      'shm',
      source,
    ])
    if (exitCode !== 0)
      throw new SwarmError(
        'internal',
        `cannot mount a tmpfs for shared memory at ${source}: ${stderr.trim()}`,
      )
    return { destination: SHM, type: 'bind', source, options: ['bind', 'rprivate', ...FLAGS] }
  }

  /**
   * Removes the container's tmpfs from the host, if it has one. Other containers that have mounted
   * it keep its contents until they exit.
   */
  async remove(id: string): Promise<void> {
    const folder = join(this.#directory, id)
    if (!existsSync(folder)) return
    // Ignore the result of `umount`, because the folder might not be mounted. If the tmpfs is still
    // mounted afterward, the `rmdir` below fails and reports the problem.
    await this.#host.run(['umount', '-l', folder])
    await rmdir(folder).catch((error: unknown) => {
      if (existsSync(folder)) throw error
    })
  }
}
