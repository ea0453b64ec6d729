/**
 * Reads files from images and exited containers. The runtime reads an image's files to look up user
 * IDs and to populate new volumes. It mounts the image's containerd snapshot read-only. Paths are
 * resolved one component at a time within the mount. So a symbolic link in an image can never lead
 * to a host file (docs/containers.md).
 */
import { randomUUID } from 'node:crypto'
import { lstat, mkdir, open, rmdir } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { ignoreNotFound, SwarmError } from '../../lib/errors.ts'
import type { Mount } from '../../proto/gen/containerd/types.ts'
import { followPath } from '../files/open-in-root.ts'
import type { Host } from '../runtime/host.ts'
import { type ContainerdClient, inNamespace } from './client.ts'
import type { LimitedRoots } from './size-limited-roots.ts'
import { UPPER } from './size-limited-roots.ts'
import {
  type ContainerUser,
  needsUserFiles,
  resolveUser,
  USER_FILE_BYTES_MAX,
} from './spec/user.ts'

export type RootfsOptions = {
  readonly snapshotter: string
  /** The directory in which images and containers are mounted for reading. */
  readonly directory: string
}

/** The location of an exited container's files. */
export type WrittenFiles = {
  readonly taskId: string
  /** The name of the container's snapshot in containerd. */
  readonly key: string
  readonly roots: LimitedRoots
}

/**
 * Options for mounting an image read-only. They keep the host from running the image's programs or
 * opening its device nodes. Writable mounts omit the first option.
 */
const SAFE_OPTIONS = ['ro', 'nosuid', 'nodev', 'noexec']
const USERS_MAX = 1_000

export class Rootfs {
  readonly #client: ContainerdClient
  readonly #host: Host
  readonly #options: RootfsOptions
  /**
   * A cache of user lookups, by snapshot and user name. The files of an image never change, so the
   * IDs stay valid.
   */
  readonly #users = new Map<string, Promise<ContainerUser>>()

  constructor(client: ContainerdClient, host: Host, options: RootfsOptions) {
    this.#client = client
    this.#host = host
    this.#options = options
  }

  /**
   * Resolves a user and any supplementary groups to the IDs that the image defines. Throws
   * SwarmError `invalid-argument` if the user or a group does not exist.
   */
  async resolveUser(
    chainId: string,
    user: string,
    groups: readonly string[] = [],
  ): Promise<ContainerUser> {
    if (chainId === '' || !needsUserFiles(user, groups))
      return resolveUser(user, { passwd: '', group: '' }, groups)
    const key = [chainId, user, ...groups].join(' ')
    const known = this.#users.get(key)
    if (known !== undefined) return known
    const answer = this.withImageRoot(chainId, async (root) => {
      const passwd = await readFileInRoot(root, '/etc/passwd')
      const group = await readFileInRoot(root, '/etc/group')
      return resolveUser(user, { passwd, group }, groups)
    })
    if (this.#users.size >= USERS_MAX) this.#users.clear()
    this.#users.set(key, answer)
    answer.catch(() => this.#users.delete(key))
    return answer
  }

  /** Mounts an image read-only, calls `use` with the mount path, and unmounts it afterwards. */
  async withImageRoot<T>(chainId: string, use: (root: string) => Promise<T>): Promise<T> {
    const { snapshotter } = this.#options
    const key = `look-${randomUUID()}`
    const labels = new Map([['containerd.io/gc.root', new Date().toISOString()]])
    const request = { snapshotter, key, parent: chainId, labels }
    const { mounts } = await this.#client.snapshots.view(request, inNamespace())
    try {
      return await this.#withMounted(mounts, key, use)
    } finally {
      await this.#client.snapshots.remove({ snapshotter, key }, inNamespace()).catch(ignoreNotFound)
    }
  }

  /**
   * Mounts an exited container's root file system read-only and calls `use` with the mount path.
   * The mount includes both the image's files and the container's changes.
   */
  withReadOnlyRoot<T>(files: WrittenFiles, use: (root: string) => Promise<T>): Promise<T> {
    return this.#withFiles(files, use, (mount, target) => mountCommand(toReadOnly(mount), target))
  }

  /**
   * Mounts an exited container's root file system read-write, calls `use` with the mount path, and
   * unmounts it afterwards.
   */
  withWritableRoot<T>(files: WrittenFiles, use: (root: string) => Promise<T>): Promise<T> {
    return this.#withFiles(files, use, (mount, target) =>
      mountCommand(mount, target, SAFE_OPTIONS.slice(1)),
    )
  }

  /** Exposes a containerd snapshot as a writable folder, and passes its path to `use`. */
  async write<T>(mounts: readonly Mount[], use: (root: string) => Promise<T>): Promise<T> {
    const [mount] = mounts
    if (mount?.type === 'bind') return use(mount.source)
    return this.#withMountPoint(`write-${randomUUID()}`, use, async (target) => {
      for (const each of mounts) await this.#run(mountCommand(each, target, SAFE_OPTIONS.slice(1)))
    })
  }

  async #withFiles<T>(
    { taskId, key, roots }: WrittenFiles,
    use: (root: string) => Promise<T>,
    newCommand: (mount: Mount, target: string) => readonly string[],
  ): Promise<T> {
    const { snapshotter } = this.#options
    const { mounts } = await this.#client.snapshots.mounts({ snapshotter, key }, inNamespace())
    const [first] = mounts
    if (mounts.length === 1 && first?.type === 'bind') return use(first.source)
    return this.#withMountPoint(`look-${randomUUID()}`, use, (target) =>
      roots.withMounted(taskId, mounts, async (given) => {
        for (const mount of given) await this.#run(newCommand(mount, target))
      }),
    )
  }

  async #withMounted<T>(
    mounts: readonly Mount[],
    key: string,
    use: (root: string) => Promise<T>,
  ): Promise<T> {
    const [mount] = mounts
    if (mounts.length !== 1 || mount === undefined) {
      throw new SwarmError('internal', `snapshot ${key} has ${mounts.length} mounts, not one`)
    }
    // For a bind mount, use its source directory without mounting anything. containerd returns a
    // bind mount if the image has a single layer or the host lacks overlayfs.
    if (mount.type === 'bind') return use(mount.source)
    return this.#withMountPoint(key, use, (target) => this.#run(mountCommand(mount, target)))
  }

  async #withMountPoint<T>(
    name: string,
    use: (root: string) => Promise<T>,
    mount: (target: string) => Promise<void>,
  ): Promise<T> {
    const target = join(this.#options.directory, name)
    await mkdir(target, { recursive: true, mode: 0o700 })
    try {
      await mount(target)
      try {
        return await use(target)
      } finally {
        await this.#run(['umount', target])
      }
    } finally {
      await rmdir(target)
    }
  }

  async #run(argv: readonly string[]): Promise<void> {
    const { exitCode, stderr } = await this.#host.run(argv)
    if (exitCode === 0) return
    throw new SwarmError('internal', `${argv.slice(0, 8).join(' ')} failed: ${stderr.trim()}`)
  }
}

/**
 * Returns the container's writable layer (the overlayfs upper directory), or undefined if its root
 * does not use overlayfs.
 */
export function findUpperDir(mounts: readonly Mount[]): string | undefined {
  const upper = mounts[0]?.options.find((option) => option.startsWith(UPPER))
  return upper?.slice(UPPER.length)
}

/** Returns the folders of the image's layers, the topmost first. Only overlayfs has them. */
export function listLowerDirs(mounts: readonly Pick<Mount, 'options'>[]): readonly string[] {
  const lower = mounts[0]?.options.find((option) => option.startsWith('lowerdir='))
  return lower?.slice('lowerdir='.length).split(':') ?? []
}

/**
 * Returns a read-only version of an overlay mount, in which the container's upper directory becomes
 * the topmost lower layer.
 */
export function toReadOnly(mount: Mount): Mount {
  const optionOf = (name: string): string | undefined =>
    mount.options.find((option) => option.startsWith(`${name}=`))?.slice(name.length + 1)
  const upper = optionOf('upperdir')
  if (upper === undefined) return mount
  const others = mount.options.filter((option) => !/^(upper|lower|work)dir=/.test(option))
  return { ...mount, options: [...others, `lowerdir=${upper}:${optionOf('lowerdir')}`] }
}

/**
 * Returns the command that mounts an overlay file system. The kernel limits the length of mount
 * options, so the command shortens the layer paths by making them relative to their common parent.
 */
export function mountCommand(
  mount: Mount,
  target: string,
  safeOptions: readonly string[] = SAFE_OPTIONS,
): readonly string[] {
  const layers = listLowerDirs([mount])
  const snapshots = posix.dirname(posix.dirname(layers.at(-1) ?? '/'))
  // Shorten the layer paths by making them relative to their common parent folder. Consider only
  // layers in containerd's snapshot directory. The writable layer of a container with a disk quota
  // is elsewhere (`size-limited-roots.ts`), and keeps its absolute path.
  const shared = sharedFolder(layers.filter((layer) => layer.startsWith(`${snapshots}/`)))
  const relative = layers
    .map((layer) => (layer.startsWith(`${shared}/`) ? layer.slice(shared.length + 1) : layer))
    .join(':')
  const others = mount.options.filter((option) => !option.startsWith('lowerdir='))
  const options = [...safeOptions, ...others, `lowerdir=${relative}`].join(',')
  return [
    // Set `LIBMOUNT_FORCE_MOUNT2` so that `mount` passes all options to the kernel in one call. By
    // default, newer versions of `mount` pass options one at a time, through an API that limits
    // each option to 256 bytes.
    ...['env', '-C', shared, 'LIBMOUNT_FORCE_MOUNT2=always'],
    ...['mount', '-t', mount.type, '-o', options, 'overlay', target],
  ]
}

/**
 * Converts a path in a container or image to a host path. `root` is the root file system's location
 * on the host, and symbolic links are resolved within it. Returns undefined if the file does not
 * exist.
 */
export async function findInRoot(root: string, path: string): Promise<string | undefined> {
  // Treat every error as a missing file, for example if a component of the path is not a folder.
  const found = await followPath(root, path, { isLastFollowed: true }).catch(() => undefined)
  await found?.handle.close()
  return found && join(root, found.path)
}

/**
 * Returns the contents of a file under `root`, or an empty string if the file is missing or larger
 * than 4 MiB.
 */
export async function readFileInRoot(root: string, path: string): Promise<string> {
  const found = await findInRoot(root, path)
  if (found === undefined) return ''
  const stat = await lstat(found)
  if (!stat.isFile() || stat.size > USER_FILE_BYTES_MAX) return ''
  await using file = await open(found, 'r')
  return await file.readFile('utf8')
}

function sharedFolder(layers: readonly string[]): string {
  let shared = posix.dirname(layers[0] ?? '/')
  while (shared !== '/' && !layers.every((layer) => layer.startsWith(`${shared}/`))) {
    shared = posix.dirname(shared)
  }
  return shared
}
