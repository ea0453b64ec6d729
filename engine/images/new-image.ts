/**
 * Creates images on this node from a root file system archive (`docker import`) or from a new layer
 * (`docker commit`). `images.ts` unpacks the image and creates its record.
 */
import { randomUUID } from 'node:crypto'
import { createReadStream, createWriteStream } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { baselineOf } from '../../lib/docker/platform.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import type { JsonObject } from '../../lib/json/json.ts'
import { AIRGAP_LABEL, BUILT_LABEL, NO_LABELS } from '../containerd/labels.ts'
import { type DecompressOptions, decompress } from '../files/compression.ts'
import { type ImportRequest, UNNAMED } from '../runtime/node-image.ts'
import { applyChanges } from './format/config-changes.ts'
import { type Descriptor, digestOf, MEDIA_TYPES, newManifest } from './format/manifest.ts'
import { type Images, manifestReferences } from './images.ts'

export type NewLayer = Descriptor & {
  /** The digest of the uncompressed layer. */
  readonly diffId: string
}

/**
 * The lease and abort signal for creating an image. The lease protects the image's blobs from
 * containerd's garbage collector until the image record exists.
 */
export type ImageContext = { readonly leaseId: string; readonly signal: AbortSignal }

/**
 * Creates an image with a single layer from the archive, which may be compressed. Returns the
 * image's ID.
 */
export async function importRoot(
  images: Images,
  archive: AsyncIterable<Uint8Array>,
  { name, comment, changes, platform }: ImportRequest,
  work: ImageContext & DecompressOptions & { readonly directory: string },
): Promise<string> {
  const config = applyChanges({}, changes)
  const layer = await writeArchive(images, archive, work)
  const created = new Date().toISOString()
  const { os, architecture, variant } = platform ?? baselineOf(images.platform)
  const document = {
    created,
    architecture,
    os,
    config,
    comment,
    ...(variant === '' ? {} : { variant }),
    rootfs: { type: 'layers', diff_ids: [layer.diffId] },
    history: [{ created, comment }],
  }
  return storeImage(images, { name, document, layers: [layer] }, work).catch((error: unknown) => {
    if (!isCode(error, 'data-loss')) throw error
    throw new SwarmError('invalid-argument', `the file is not a tar archive: ${error.message}`, {
      cause: error,
    })
  })
}

/**
 * Stores a tar archive as a layer. The archive is first saved to a file in `directory`. A
 * compressed archive is then decompressed, because the image's config identifies a layer by the
 * digest of its uncompressed data.
 */
async function writeArchive(
  images: Images,
  archive: AsyncIterable<Uint8Array>,
  work: ImageContext & DecompressOptions & { readonly directory: string },
): Promise<NewLayer> {
  const path = join(work.directory, `import-${randomUUID()}`)
  const unpacked = `${path}.tar`
  try {
    const { signal } = work
    await pipeline(archive, createWriteStream(path, { mode: 0o600 }), { signal })
    const isPacked = await decompress(path, unpacked, work)
    const file = createReadStream(isPacked ? unpacked : path)
    try {
      return await writeLayer(images, file, work)
    } finally {
      // Close the file explicitly, because an error leaves it partly read and open. A deleted file
      // uses disk space until it is closed.
      file.destroy()
    }
  } finally {
    await rm(path, { force: true })
    await rm(unpacked, { force: true })
  }
}

/**
 * Stores a layer as a plain tar archive. Compressing it would take several times as long, and most
 * layers of a build never leave the node. Pushes and transfers to other nodes compress it.
 */
export async function writeLayer(
  images: Images,
  chunks: AsyncIterable<Uint8Array>,
  work: ImageContext,
): Promise<NewLayer> {
  const blob = await images.content.writeUnknown(`layer-${randomUUID()}`, chunks, work)
  return { ...blob, mediaType: MEDIA_TYPES.ociLayer, diffId: blob.digest }
}

/**
 * Creates an image from layers that are already in the store. The name of the image may be empty.
 * Returns the image's ID.
 */
export async function storeImage(
  images: Images,
  image: {
    readonly name: string
    readonly document: JsonObject
    readonly layers: readonly Descriptor[]
  },
  work: ImageContext,
): Promise<string> {
  const bytes = new TextEncoder().encode(JSON.stringify(image.document))
  const id = digestOf(bytes)
  const config = { mediaType: MEDIA_TYPES.ociConfig, digest: id, sizeBytes: bytes.length }
  await images.content.writeBytes(config, bytes, { ...work, labels: NO_LABELS })
  const manifest = { config, layers: image.layers }
  const { bytes: text, ...target } = newManifest(manifest)
  await images.content.writeBytes(target, text, { ...work, labels: manifestReferences(manifest) })
  const isNamed = image.name !== ''
  await images.adopt(isNamed ? image.name : `${UNNAMED}@${target.digest}`, target, {
    ...work,
    // This image was created locally, so it could not be pulled again. If it has a name, add a
    // label that prevents automatic pruning. Unnamed images are pruned when unused.
    labels: isNamed
      ? new Map([
          [AIRGAP_LABEL, image.name],
          [BUILT_LABEL, 'yes'],
        ])
      : NO_LABELS,
  })
  return id
}
