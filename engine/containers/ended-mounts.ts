/**
 * Gives access to the files in an exited container's mounts. Nothing is remounted: if a path leads
 * into a volume or a bind mount, the source folder on the node is opened directly. The contents of
 * tmpfs mounts and secrets are lost when the container exits. See docs/exec.md.
 */
import { type FileHandle, open, readlink } from 'node:fs/promises'
import { SwarmError } from '../../lib/errors.ts'
import type { OciMount } from '../containerd/spec/oci.ts'
import { fdPathOf, followPath, O_PATH } from '../files/open-in-root.ts'
import { isWithin } from '../volumes/mount-table.ts'
import type { VolumeStore } from '../volumes/volume-store.ts'

export type EndedMountsOptions = {
  readonly store: Pick<VolumeStore, 'open'>
  /**
   * The directory with the files that the node creates for its tasks and mounts into their
   * containers.
   */
  readonly taskDirectory: string
}

export class EndedMounts {
  readonly #options: EndedMountsOptions
  /** The container's mounts, keyed by their path in the container with symbolic links resolved. */
  readonly #mounts = new Map<string, OciMount>()
  /**
   * The mount points whose contents cannot be read now that the container has stopped, such as a
   * tmpfs.
   */
  readonly #lost = new Set<string>()

  constructor(options: EndedMountsOptions) {
    this.#options = options
  }

  /**
   * Registers the container's mounts. If mounts are nested, the outer one must come first in
   * `mounts`. Symbolic links in a mount point's path are resolved to find its real location.
   */
  async register(root: string, mounts: readonly OciMount[]): Promise<void> {
    for (const mount of mounts) {
      const rules = { isLastFollowed: true, findMounted: this.find }
      const found = await followPath(root, mount.destination, rules).catch(() => undefined)
      await found?.handle.close()
      this.#mounts.set(found?.path ?? mount.destination, mount)
    }
  }

  /**
   * Opens the data that a stopped container had mounted at `place`. The caller closes the returned
   * handle. Returns undefined if nothing was mounted there, or if the data is no longer available,
   * as with a tmpfs.
   */
  readonly find = async (place: string): Promise<FileHandle | undefined> => {
    const mount = this.#mounts.get(place)
    if (mount === undefined) return undefined
    const found = await this.#open(mount)
    if (found === undefined) this.#lost.add(place)
    return found
  }

  /**
   * Throws SwarmError `failed-precondition` if the path is in a mount that cannot be read now that
   * the container has stopped, such as a tmpfs.
   */
  requireAvailable(path: string): void {
    const place = [...this.#lost].find((lost) => isWithin(path, lost))
    if (place === undefined) return
    throw new SwarmError(
      'failed-precondition',
      `${path} is on a mount (${place}) that exists only while the container runs`,
    )
  }

  async #open({ type, source, options }: OciMount): Promise<FileHandle | undefined> {
    // Deny access to a non-recursive bind mount. Its source folder on the node could contain
    // submounts that the container was never able to see.
    if (type !== 'bind' || !options.includes('rbind')) return undefined
    const { store, taskDirectory } = this.#options
    const isOwn = isWithin(source, taskDirectory)
    return (await store.open(source)) ?? openSource(source, isOwn)
  }
}

/**
 * Opens the source of a bind mount on the node. Returns undefined if the path goes through a
 * symbolic link, because a container with write access to the parent folder could have planted it.
 * The check is skipped if `isOwn` is true, meaning that the path is in tsswarm's own directory for
 * task files.
 */
async function openSource(path: string, isOwn: boolean): Promise<FileHandle | undefined> {
  const handle = await open(path, O_PATH).catch(() => undefined)
  if (handle === undefined || isOwn || (await readlink(fdPathOf(handle))) === path) return handle
  await handle.close()
  return undefined
}
