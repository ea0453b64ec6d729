/**
 * Limits how much a container can write outside its volumes. containerd has no disk quotas, and the
 * host's own quotas work only with certain file systems and mount options. So each container with a
 * limit gets its own ext4 file system, sized to the limit. The file system is backed by a sparse
 * file in the state directory. It stays mounted until the container exits, and is deleted with the
 * container.
 */
import { existsSync } from 'node:fs'
import { chmod, chown, mkdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import type { Mount } from '../../proto/gen/containerd/types.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import type { Host } from '../runtime/host.ts'

/** The command that formats the file system for a container with a disk quota. */
const FORMAT = ['mkfs.ext4', '-q', '-F', '-m', '0']
/**
 * mkfs options that create the container's ext4 file system without a journal. A task's container
 * does not need a journal, because it is never restarted after a host crash. Standalone containers
 * can be restarted, so they keep the journal.
 */
const NO_JOURNAL = ['-O', '^has_journal']
const OPTIONS = 'loop,discard,noatime,noinit_itable'
export const UPPER = 'upperdir='

type Paths = { readonly folder: string; readonly image: string; readonly mounted: string }

export class LimitedRoots {
  readonly #host: Host
  readonly #directory: string
  /**
   * A per-task lock that serializes calls to `withMounted`, which temporarily mounts a container's
   * file system. Without the lock, one call could unmount the file system while another is still
   * using it.
   */
  readonly #lock = new KeyedLock()

  /**
   * `directory` holds the backing files of the size-limited file systems, in one subfolder per
   * task.
   */
  constructor(host: Host, directory: string) {
    this.#host = host
    this.#directory = directory
  }

  /**
   * Enforces a disk quota: mounts a new file system of `sizeBytes` for the container's writable
   * layer. Throws SwarmError `failed-precondition` if this node cannot do so.
   */
  async prepare(taskId: string, sizeBytes: number): Promise<void> {
    if (this.#host.facts.snapshotter !== 'overlayfs')
      throw refusal(
        'this node does not support overlayfs, which is needed to limit the size of the root file system',
      )
    // An earlier call for this task might have left a file system behind. Remove that file system,
    // because its size might differ from `sizeBytes`.
    await this.remove(taskId)
    const paths = this.#pathsOf(taskId)
    await mkdir(paths.mounted, { recursive: true, mode: 0o700 })
    await this.#run(['truncate', '--size', String(sizeBytes), paths.image])
    await this.#run([...FORMAT, ...(isStandaloneId(taskId) ? [] : NO_JOURNAL), paths.image])
    await this.#mount(paths)
  }

  /** Whether the container's root file system has a size limit. */
  has(taskId: string): boolean {
    return existsSync(this.#pathsOf(taskId).image)
  }

  /**
   * Returns the mounts for the container's root folder. If the container has a size limit, the
   * mounts are rewritten so that writes go to its size-limited file system.
   */
  async apply(taskId: string, mounts: readonly Mount[]): Promise<readonly Mount[]> {
    const paths = this.#pathsOf(taskId)
    if (!this.has(taskId)) return mounts
    await this.#mount(paths)
    const [upper, work] = [join(paths.mounted, 'upper'), join(paths.mounted, 'work')]
    for (const folder of [upper, work]) await mkdir(folder, { recursive: true })
    return Promise.all(
      mounts.map(async (mount) => {
        const before = mount.options.find((option) => option.startsWith(UPPER))
        if (before === undefined) throw refusal('the image has no layers')
        // Give the container's root folder the same owner and permissions as in the image.
        const { uid, gid, mode } = await stat(before.slice(UPPER.length))
        await chown(upper, uid, gid)
        await chmod(upper, mode)
        const others = mount.options.filter((option) => !/^(?:upper|work)dir=/.test(option))
        return { ...mount, options: [...others, `${UPPER}${upper}`, `workdir=${work}`] }
      }),
    )
  }

  /**
   * Keeps an exited container's size-limited file system mounted while the callback runs. The
   * callback can mount an overlay on top. That overlay keeps working afterward, because the kernel
   * holds its own reference to the file system. Calls for the same container run one at a time.
   */
  async withMounted(
    taskId: string,
    mounts: readonly Mount[],
    mount: (mounts: readonly Mount[]) => Promise<void>,
  ): Promise<void> {
    await this.#lock.run(taskId, async () => {
      try {
        await mount(await this.apply(taskId, mounts))
      } finally {
        await this.release(taskId)
      }
    })
  }

  /**
   * Unmounts the container's size-limited file system, but keeps its backing file. Does nothing if
   * it is not mounted.
   */
  async release(taskId: string): Promise<void> {
    const { mounted } = this.#pathsOf(taskId)
    if (await isMountPoint(mounted)) await this.#run(['umount', '-l', mounted])
  }

  /**
   * Unmounts and deletes the container's size-limited file system. Does nothing if it is already
   * gone.
   */
  async remove(taskId: string): Promise<void> {
    await this.release(taskId)
    await rm(this.#pathsOf(taskId).folder, { recursive: true, force: true })
  }

  /**
   * Mounts the container's size-limited file system if it is not mounted, for example after a
   * reboot.
   */
  async #mount({ image, mounted }: Paths): Promise<void> {
    if (await isMountPoint(mounted)) return
    await this.#run(['mount', '-t', 'ext4', '-o', OPTIONS, image, mounted])
  }

  #pathsOf(taskId: string): Paths {
    const folder = join(this.#directory, taskId)
    return { folder, image: join(folder, 'image'), mounted: join(folder, 'mounted') }
  }

  async #run(argv: readonly string[]): Promise<void> {
    const { exitCode, stderr } = await this.#host.run(argv)
    if (exitCode !== 0) throw refusal(`${argv[0]} failed: ${stderr.trim()}`)
  }
}

async function isMountPoint(folder: string): Promise<boolean> {
  if (!existsSync(folder)) return false
  const [inner, outer] = await Promise.all([stat(folder), stat(join(folder, '..'))])
  return inner.dev !== outer.dev
}

function refusal(reason: string): SwarmError {
  return new SwarmError('failed-precondition', `ContainerSpec.StorageOpt.size: ${reason}`)
}
