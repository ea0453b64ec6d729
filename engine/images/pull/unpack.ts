/**
 * Unpacks the layers of an image into stacked containerd snapshots. containerd sets no size limit,
 * and a small layer can expand enormously. So this code watches the free disk space and the
 * unpacked size. If a limit is exceeded, it stops and removes the unpacked data.
 *
 * Each uncompressed layer is also verified against its digest in the image's config. Snapshots are
 * named after these digests. Without the check, a malicious image could list another image's
 * digests and gain access to that image's snapshots (docs/images.md).
 */
import { randomUUID } from 'node:crypto'
import { ignoreNotFound, isCode, SwarmError } from '../../../lib/errors.ts'
import { emptyDescriptor, type Mount } from '../../../proto/gen/containerd/types.ts'
import { type ContainerdClient, inNamespace } from '../../containerd/client.ts'
import { findUpperDir } from '../../containerd/rootfs.ts'
import type { ImageConfig } from '../../runtime/node-image.ts'
import type { Descriptor } from '../format/manifest.ts'
import { findDiskFullError, type ImageLimits, runWithLimitCheck } from './limits.ts'

export type UnpackerOptions = { readonly snapshotter: string; readonly limits: ImageLimits }

export type Layers = {
  readonly layers: readonly Descriptor[]
  readonly chainIds: readonly string[]
  readonly config: ImageConfig
}

export type UnpackOptions = {
  readonly leaseId: string
  readonly signal: AbortSignal
  /**
   * Waits until the given layer is downloaded. The caller omits this callback if there is nothing
   * to download.
   */
  readonly whenHere?: (layer: Descriptor) => Promise<void>
}

type Step = {
  readonly image: string
  readonly layer: Descriptor
  readonly diffId: string
  readonly chainId: string
  readonly parent: string
}

type Usage = { readonly bytes: number; readonly files: number }

/**
 * The state of a layer that is being unpacked. It includes the snapshot that receives the layer's
 * files, and the disk usage of all lower layers.
 */
type UnpackState = {
  readonly key: string
  readonly mounts: readonly Mount[]
  readonly below: Usage
  readonly leaseId: string
  readonly signal: AbortSignal
}

/** The containerd content label that holds a layer's uncompressed digest. */
export const UNCOMPRESSED_LABEL = 'containerd.io/uncompressed'

export class Unpacker {
  readonly #client: ContainerdClient
  readonly #options: UnpackerOptions

  constructor(client: ContainerdClient, options: UnpackerOptions) {
    this.#client = client
    this.#options = options
  }

  /**
   * Unpacks all layers. Each layer then has a read-only snapshot in containerd, whose name is the
   * layer's chain ID. The lease with the id `options.leaseId` protects the snapshots from
   * containerd's garbage collector.
   */
  async unpack(
    image: string,
    { layers, chainIds, config }: Layers,
    options: UnpackOptions,
  ): Promise<void> {
    let below: Usage = { bytes: 0, files: 0 }
    for (const [at, layer] of layers.entries()) {
      const step: Step = {
        image,
        layer,
        diffId: config.diffIds[at] ?? '',
        chainId: chainIds[at] ?? '',
        parent: at === 0 ? '' : (chainIds[at - 1] ?? ''),
      }
      await options.whenHere?.(layer)
      const isThere = await this.#addToLease(step.chainId, options.leaseId)
      if (!isThere || !(await this.#isVerified(step))) await this.#unpackLayer(step, below, options)
      below = add(below, await this.#usage(step.chainId))
    }
  }

  async has(chainId: string): Promise<boolean> {
    const { snapshotter } = this.#options
    const request = { snapshotter, key: chainId }
    const found = await this.#client.snapshots.stat(request, inNamespace()).catch(ignoreNotFound)
    return found !== undefined
  }

  async #unpackLayer(step: Step, below: Usage, { leaseId, signal }: UnpackOptions): Promise<void> {
    const { snapshotter } = this.#options
    const key = `unpack-${randomUUID()}`
    const request = { snapshotter, key, parent: step.parent, labels: new Map() }
    const { mounts } = await this.#client.snapshots.prepare(request, inNamespace({ leaseId }))
    try {
      await this.#apply(step, { key, mounts, below, leaseId, signal })
      await this.#client.snapshots.commit(
        { snapshotter, name: step.chainId, key, labels: new Map() },
        inNamespace({ leaseId }),
      )
    } catch (error) {
      await this.#client.snapshots.remove({ snapshotter, key }, inNamespace()).catch(ignoreNotFound)
      // Committing the unpacked layer as a snapshot fails with `already-exists` in two harmless
      // cases:
      // - Another image with the same layers created the snapshot first.
      // - The snapshot existed all along, and the layer was unpacked again only to verify its
      //   digest.
      if (!isCode(error, 'already-exists') || !(await this.#addToLease(step.chainId, leaseId)))
        throw error
    }
  }

  async #apply(step: Step, work: UnpackState): Promise<void> {
    const { mediaType, digest, sizeBytes: size } = step.layer
    const { applied } = await runWithLimitCheck(
      () => this.#findLimitError(step.image, work),
      work.signal,
      (signal) =>
        this.#client.diff
          .apply(
            { diff: { ...emptyDescriptor, mediaType, digest, size }, mounts: work.mounts },
            inNamespace({ leaseId: work.leaseId, signal, deadlineMs: Infinity }),
          )
          .catch((cause: unknown) => {
            throw isCode(cause, 'unknown') ? newUnpackError(step.image, cause) : cause
          }),
    )
    if (applied?.digest !== step.diffId) {
      throw new SwarmError('data-loss', `a layer of ${step.image} does not match its config`)
    }
    const info = { digest, size: 0, labels: new Map([[UNCOMPRESSED_LABEL, step.diffId]]) }
    const updateMask = { paths: [`labels.${UNCOMPRESSED_LABEL}`] }
    await this.#client.content.update({ info, updateMask }, inNamespace())
  }

  /**
   * Returns an error if unpacking must stop because a limit is exceeded. Otherwise returns
   * undefined.
   */
  async #findLimitError(image: string, work: UnpackState): Promise<SwarmError | undefined> {
    const { limits } = this.#options
    const full = await findDiskFullError(image, folderOf(work.mounts), limits)
    if (full !== undefined) return full
    const { bytes, files } = add(work.below, await this.#usage(work.key))
    const { unpackedBytesMax, unpackedFilesMax } = limits
    if (bytes <= unpackedBytesMax && files <= unpackedFilesMax) return undefined
    const most =
      bytes > unpackedBytesMax ? `${unpackedBytesMax} bytes` : `${unpackedFilesMax} files`
    const message = `image ${image} is larger than ${most} when unpacked`
    return new SwarmError('resource-exhausted', message, { facts: { image } })
  }

  /**
   * Whether the layer's uncompressed contents are known to match the digest in the image's config.
   * Only then is it safe to reuse the snapshot that exists for that digest. Without this check, a
   * malicious image could claim a private image's digests and get that image's files.
   */
  async #isVerified({ layer, diffId }: Step): Promise<boolean> {
    if (layer.digest === diffId) return true
    const { info } = await this.#client.content.info({ digest: layer.digest }, inNamespace())
    return info?.labels.get(UNCOMPRESSED_LABEL) === diffId
  }

  /**
   * Adds the snapshot to the lease, which protects it from containerd's garbage collector. Returns
   * false if the snapshot does not exist.
   */
  async #addToLease(chainId: string, leaseId: string): Promise<boolean> {
    const { snapshotter } = this.#options
    const resource = { id: chainId, type: `snapshots/${snapshotter}` }
    await this.#client.leases.addResource({ id: leaseId, resource }, inNamespace())
    return this.has(chainId)
  }

  async #usage(key: string): Promise<Usage> {
    const { snapshotter } = this.#options
    const { size, inodes } = await this.#client.snapshots.usage({ snapshotter, key }, inNamespace())
    return { bytes: size, files: inodes }
  }
}

/**
 * Returns the error for a layer that could not be unpacked. The layer is either invalid or has
 * forbidden content, but containerd does not say which.
 */
function newUnpackError(image: string, cause: SwarmError): SwarmError {
  const message = `a layer of ${image} cannot be unpacked: ${cause.message}`
  return new SwarmError('data-loss', message, { cause, facts: { image } })
}

function add(left: Usage, right: Usage): Usage {
  return { bytes: left.bytes + right.bytes, files: left.files + right.files }
}

/**
 * Returns a folder that is on the same disk as the snapshot. The caller checks the free space
 * there.
 */
function folderOf(mounts: readonly Mount[]): string {
  return findUpperDir(mounts) ?? mounts[0]?.source ?? '/'
}
