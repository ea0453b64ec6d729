/**
 * Lists and prunes the build cache, which consists of the intermediate images of build steps
 * (docs/builds.md).
 */
import { SwarmError } from '../../lib/errors.ts'
import { isBuildStep } from '../images/image-removal.ts'
import type { NodeImage } from '../runtime/node-image.ts'
import type { LocalImages } from '../runtime/node-stores.ts'

export type CachedStep = {
  readonly image: NodeImage
  /** The total size of the files added by this build step, in bytes. */
  readonly sizeBytes: number
  /** Whether this build step's layer is also used by an image outside the build cache. */
  readonly isShared: boolean
}

export function listCache(images: readonly NodeImage[]): readonly CachedStep[] {
  const steps = images.filter((image) => isBuildStep(images, image))
  const others = new Set(
    images
      .filter((image) => !steps.includes(image))
      .flatMap(({ layers }) => layers.map(({ chainId }) => chainId)),
  )
  const seen = new Set<string>()
  return steps.map((image) => {
    const layer = image.layers.at(-1)
    const isNew = layer !== undefined && !seen.has(layer.chainId)
    if (layer !== undefined) seen.add(layer.chainId)
    const isShared = layer !== undefined && others.has(layer.chainId)
    return { image, sizeBytes: isNew ? layer.sizeBytes : 0, isShared }
  })
}

/**
 * Removes old entries from the build cache, and returns the removed entries. Each entry is the
 * intermediate image of one build step. Images that a container or a service needs are kept.
 */
export async function pruneCache(
  images: LocalImages,
  isOld: (createdMs: number) => boolean,
): Promise<readonly CachedStep[]> {
  const steps = listCache(await images.list()).filter(
    ({ image }) => image.users.length === 0 && isOld(image.createdMs),
  )
  const removed = new Set<string>()
  for (const { image } of steps) {
    try {
      for (const id of (await images.remove(image.id, { force: true, isCleanUp: true })).ids)
        removed.add(id)
    } catch (error) {
      // Skip this image. A container or a service needs it, or it is already gone, because removing
      // an image also removes its unused parent images.
      if (!(error instanceof SwarmError)) throw error
    }
  }
  return steps.filter(({ image }) => removed.has(image.id))
}
