/**
 * Reads the variants of a stored image. An image has one variant for each platform that this node
 * has pulled or loaded. Containers use the first variant, and only that one is sure to be unpacked.
 */
import { formatPlatform, type ImagePlatform, listRunnable } from '../../lib/docker/platform.ts'
import { SwarmError } from '../../lib/errors.ts'
import { DOCUMENT_BYTES_MAX } from '../files/document.ts'
import type { ImageVariant } from '../runtime/node-image.ts'
import {
  type Descriptor,
  isIndexType,
  listImageEntries,
  type Manifest,
  parseImageConfig,
  parseIndex,
  parseManifest,
} from './format/manifest.ts'
import type { Content } from './pull/content.ts'

export type VariantStore = {
  readonly content: Pick<Content, 'find'>
  readonly platform: ImagePlatform
}
type Target = Pick<Descriptor, 'digest' | 'mediaType'>

export type StoredManifest = Descriptor & {
  readonly bytes: Uint8Array
  readonly manifest: Manifest
  /** The platform that the image's index states, if it has one. */
  readonly platform: ImagePlatform | undefined
}

export type StoredVariant = StoredManifest & ImageVariant

/** Yields the image's manifests that are in the store, with the best for this node first. */
export async function* readManifests(
  store: VariantStore,
  name: string,
  target: Target,
): AsyncGenerator<StoredManifest, void> {
  const top = await store.content.find(target.digest, DOCUMENT_BYTES_MAX)
  if (top === undefined) return
  const entries = isIndexType(target.mediaType)
    ? listImageEntries(parseIndex(top, `the index of ${name}`), store.platform)
    : [{ ...target, platform: undefined }]
  for (const { digest, mediaType, platform } of entries) {
    const bytes =
      digest === target.digest ? top : await store.content.find(digest, DOCUMENT_BYTES_MAX)
    if (bytes === undefined) continue
    const manifest = parseManifest(bytes, `the manifest of ${name}`)
    yield { digest, mediaType, sizeBytes: bytes.length, bytes, manifest, platform }
  }
}

/** Returns the image's variants, with the best for this node first. */
export async function listVariants(
  store: VariantStore,
  name: string,
  target: Target,
): Promise<readonly StoredVariant[]> {
  const variants: StoredVariant[] = []
  for await (const stored of readManifests(store, name, target)) {
    const { config, layers } = stored.manifest
    const bytes = await store.content.find(config.digest, DOCUMENT_BYTES_MAX)
    if (bytes === undefined) continue
    variants.push({
      ...stored,
      id: config.digest,
      platform: stored.platform ?? parseImageConfig(bytes, `the config of ${name}`).platform,
      contentBytes: [stored, config, ...layers].reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
    })
  }
  return variants
}

/**
 * Returns the closest variant for each of the platforms, or all variants if no platform is given.
 * Throws `not-found` if the image lacks a platform.
 */
export function selectVariants<Variant extends { readonly platform: ImagePlatform }>(
  name: string,
  variants: readonly Variant[],
  platforms: readonly ImagePlatform[],
): readonly Variant[] {
  if (platforms.length === 0) return variants
  const selected = platforms.map((wanted) => {
    const [closest] = listRunnable(variants, wanted)
    if (closest !== undefined) return closest
    const present = variants.map(({ platform }) => formatPlatform(platform)).join(', ')
    throw new SwarmError(
      'not-found',
      `image ${name} does not provide the specified platform (${formatPlatform(wanted)}): it has ${present}`,
    )
  })
  return variants.filter((variant) => selected.includes(variant))
}
