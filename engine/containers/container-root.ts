/**
 * Reads a container's root file system, excluding volumes and other mounts, for `docker export` and
 * `docker diff`. A running container's root is read from its containerd mount point on the host.
 */
import { constants } from 'node:fs'
import { open } from 'node:fs/promises'
import type { FileChange } from '../../proto/gen/container-streams.ts'
import { type ContainerdClient, inNamespace, NAMESPACE } from '../containerd/client.ts'
import { getRecord } from '../containerd/container-records.ts'
import { findUpperDir, type Rootfs } from '../containerd/rootfs.ts'
import type { LimitedRoots } from '../containerd/size-limited-roots.ts'
import { listChanges } from '../files/changes.ts'
import { O_PATH } from '../files/open-in-root.ts'
import { packContents } from '../files/pack.ts'
import type { Host } from '../runtime/host.ts'
import { readMountTable } from '../volumes/mount-table.ts'
import { isAlive, type Lifecycle } from './lifecycle.ts'

export type ContainerRootOptions = {
  readonly client: ContainerdClient
  readonly host: Host
  readonly lifecycle: Lifecycle
  readonly rootfs: Rootfs
  readonly roots: LimitedRoots
}

export class ContainerRoot {
  readonly #options: ContainerRootOptions

  constructor(options: ContainerRootOptions) {
    this.#options = options
  }

  async export(taskId: string, take: (data: Uint8Array) => Promise<void>): Promise<void> {
    const { snapshotKey } = await getRecord(this.#options.client, taskId)
    await this.#withRoot(taskId, snapshotKey, async (root) => {
      await using folder = await open(root, O_PATH | constants.O_DIRECTORY)
      for await (const data of packContents(folder)) await take(data)
    })
  }

  async listChanges(taskId: string): Promise<readonly FileChange[]> {
    const { client, host, rootfs, roots } = this.#options
    const { snapshotKey: key } = await getRecord(client, taskId)
    const request = { snapshotter: host.facts.snapshotter, key }
    const { info } = await client.snapshots.stat(request, inNamespace())
    const { mounts } = await client.snapshots.mounts(request, inNamespace())
    // To find changed files quickly, scan only the container's writable layer. With a disk quota,
    // that layer is on a separate file system that might be unmounted. So for a container with a
    // quota, compare all of its files with the image instead.
    const written = roots.has(taskId) ? undefined : findUpperDir(mounts)
    return this.#withRoot(taskId, key, (whole) =>
      rootfs.withImageRoot(info?.parent ?? '', (image) => listChanges({ whole, image, written })),
    )
  }

  async #withRoot<T>(taskId: string, key: string, use: (root: string) => Promise<T>): Promise<T> {
    const { lifecycle, rootfs, roots } = this.#options
    const process = await lifecycle.findProcess(taskId)
    const isRunning = process !== undefined && isAlive(process)
    const live = isRunning ? await findLiveRoot(taskId) : undefined
    if (live !== undefined) return use(live)
    await lifecycle.settle(taskId)
    return rootfs.withReadOnlyRoot({ taskId, key, roots }, use)
  }
}

/** Returns the host mount point of a running container's root file system. */
async function findLiveRoot(taskId: string): Promise<string | undefined> {
  const table = await readMountTable()
  return table.find(({ point }) => point.endsWith(`/${NAMESPACE}/${taskId}/rootfs`))?.point
}
