/**
 * Provides the files of images that a standalone container mounts (`--mount type=image`). Like the
 * subpaths of volumes (`subpaths.ts`), they are mounted on the host only while the container starts.
 */
import { SwarmError } from '../../lib/errors.ts'
import type { ImageMount } from '../../proto/gen/standalone.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { layerLabelOf } from '../containerd/mounted-images.ts'
import type { Rootfs } from '../containerd/rootfs.ts'
import type { Subpaths } from './subpaths.ts'

export type ImageMountHost = {
  readonly client: ContainerdClient
  readonly snapshotter: string
  readonly rootfs: Rootfs
  readonly subpaths: Subpaths
}

/** Returns the name under which `Subpaths` stages an image mount. */
export function nameImageMount(at: number): string {
  return `image-${at}`
}

/** Calls `start` while the container's images are mounted where its runtime spec expects them. */
export async function withImageMounts<T>(
  host: ImageMountHost,
  id: string,
  mounts: readonly ImageMount[],
  start: () => Promise<T>,
): Promise<T> {
  if (mounts.length === 0) return start()
  const { client, snapshotter, rootfs, subpaths } = host
  const { info } = await client.snapshots.stat({ snapshotter, key: id }, inNamespace())
  // A daemon that ended during an earlier start may have left its mounts.
  await subpaths.close(id)
  try {
    for (const [at, { source, subpath }] of mounts.entries()) {
      const chainId = info?.labels.get(layerLabelOf(snapshotter, at))
      if (chainId === undefined)
        throw new SwarmError(
          'data-loss',
          `the mounted image ${source} is lost: replace the container`,
        )
      await rootfs.withImageRoot(chainId, (volume) =>
        subpaths.open(id, { at: nameImageMount(at), volume, subpath }),
      )
    }
    // The start removes the mounts once runc has taken them.
    return await start()
  } catch (error) {
    await subpaths.close(id)
    throw error
  }
}
