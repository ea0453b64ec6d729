/** Lists the images that a backup of the swarm must hold, because no registry may have them. */
import { formatReference, type ImageReference } from '../../../lib/docker/image-reference.ts'
import type { ImageReader } from '../../../proto/gen/images.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { imageKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { listUsedImages } from './copies.ts'
import { ImageHolders } from './holders.ts'

export type UnpublishedImage = {
  /** The name that a restore gives the image: its tag if that still means it, or else its digest. */
  readonly name: string
  /** The name with the digest. */
  readonly pinned: string
  readonly isBuilt: boolean
  readonly holders: readonly Node[]
}

/** Returns the built and loaded images that services run, or that a rollback would run. */
export function listUnpublishedImages(view: View): readonly UnpublishedImage[] {
  const all = new ImageHolders(view)
  const images = listUsedImages(view).flatMap((reference) => describe(all, reference) ?? [])
  return [...new Map(images.map((image) => [image.name, image])).values()]
}

/** Returns the right of a manager to read such an image. It has every secret of the swarm anyway. */
export function findBackupReader(
  view: View,
  nodeId: string,
  image: string,
): ImageReader | undefined {
  const key = imageKey(image)
  const isAllowed =
    view.nodes.get(nodeId)?.member !== undefined &&
    listUnpublishedImages(view).some(({ pinned }) => imageKey(pinned) === key)
  return isAllowed ? { allowed: true, credentials: true } : undefined
}

function describe(all: ImageHolders, reference: ImageReference): UnpublishedImage | undefined {
  const found = all.find(reference)
  if (found === undefined) return undefined
  const tag = { ...reference, digest: undefined }
  const { digest, origin } = found.image
  const byDigest = { ...reference, tag: undefined, digest }
  const tagged = reference.tag === undefined ? undefined : all.find(tag)
  // The tag of a pushed image belongs to its registry.
  const hasTag = tagged?.image.digest === digest && !tagged.image.origin?.pushed
  return {
    name: formatReference(hasTag ? tag : byDigest),
    pinned: formatReference(byDigest),
    isBuilt: origin?.built === true,
    holders: all.listNodes(byDigest),
  }
}
