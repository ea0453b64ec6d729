/**
 * Pushes one of this node's images to a registry. `push.ts` does the upload, and this file
 * gathers its inputs:
 * - The manifest.
 * - The compressed layers.
 * - Other repositories in the registry that may already have the layers.
 */
import { randomUUID } from 'node:crypto'
import { Readable } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { createGzip } from 'node:zlib'
import {
  formatFamiliar,
  formatReference,
  parseReference,
} from '../../lib/docker/image-reference.ts'
import { parseRegistryAuth } from '../../lib/docker/registry-auth.ts'
import { SwarmError } from '../../lib/errors.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { DOCUMENT_BYTES_MAX } from '../files/document.ts'
import type { LayerUpload, PullRequest, PushEvent } from '../runtime/node-image.ts'
import {
  type Descriptor,
  type Manifest,
  MEDIA_TYPES,
  mixesTypes,
  newManifest,
  parseImageConfig,
} from './format/manifest.ts'
import type { Images } from './images.ts'
import { type Content, PIECE_BYTES } from './pull/content.ts'
import { UNCOMPRESSED_LABEL } from './pull/unpack.ts'
import { type PushedImage, Pusher } from './push.ts'
import type { Registry } from './registry/registry.ts'
import { selectVariants } from './stored-variants.ts'

type Blobs = Pick<Content, 'read' | 'writeUnknown' | 'findReferenced' | 'label'>
type PushContext = { readonly leaseId: string; readonly signal: AbortSignal }

/** How often the progress of a pull or push is reported, in milliseconds. */
export const PROGRESS_MS = 200
/**
 * A push can skip layers that the registry already has in another repository. To find such layers,
 * the node examines its local images from the same registry. This is the maximum number of images
 * to examine.
 */
const OTHERS_MAX = 100
/** This label keeps the compressed form of a layer for the next push, as long as the layer exists. */
const GZIP_LABEL = 'containerd.io/gc.ref.content.gzip'

export async function* pushImage(
  {
    client,
    images,
    registry,
  }: {
    readonly client: ContainerdClient
    readonly images: Images
    readonly registry: Registry
  },
  { image, registryAuth, platform }: PullRequest,
  signal: AbortSignal,
): AsyncGenerator<PushEvent, void> {
  const reference = parseReference(image)
  const left = new AbortController()
  const both = AbortSignal.any([signal, left.signal])
  const leaseId = await images.openLease(`push-${randomUUID()}`)
  const states = new Map<string, LayerUpload>()
  const push = async (): Promise<PushedImage> => {
    const pushed = await readImage(images, { image, platform }, { leaseId, signal: both })
    const mounts = await listMounts(client, images, image)
    const credentials = parseRegistryAuth(registryAuth)
    await new Pusher(registry, images.content).push(
      pushed,
      { reference, credentials, signal: both },
      { mounts, onLayer: (layer) => states.set(layer.id, layer) },
    )
    await images.notePushed(image)
    return pushed
  }
  const pushing = push()
  // If the client disconnects, nothing awaits `pushing` anymore. This empty handler prevents an
  // unhandled rejection in that case. A connected client gets the error from the loop below.
  pushing.catch(() => undefined)
  try {
    for (;;) {
      const pushed = await Promise.race([pushing, delay(PROGRESS_MS, undefined)])
      if (states.size > 0) yield { kind: 'layers', layers: [...states.values()] }
      if (pushed === undefined) continue
      yield { kind: 'done', digest: pushed.digest, sizeBytes: pushed.bytes.length }
      return
    }
  } finally {
    left.abort()
    await pushing.catch(() => undefined)
    await images.closeLease(leaseId)
  }
}

async function readImage(
  images: Images,
  { image, platform }: Omit<PullRequest, 'registryAuth'>,
  work: PushContext,
): Promise<PushedImage> {
  const name = formatFamiliar(parseReference(image))
  const variants = await images.listVariants(formatReference(parseReference(image)))
  const [found] = selectVariants(name, variants, platform ? [platform] : [])
  if (found === undefined) throw new SwarmError('not-found', `tag does not exist: ${name}`)
  const { manifest } = found
  const bytes = await images.content.find(manifest.config.digest, DOCUMENT_BYTES_MAX)
  if (bytes === undefined) throw new SwarmError('data-loss', `the config of ${name} is missing`)
  const { diffIds } = parseImageConfig(bytes, `the config of ${name}`)
  const packed = await compressLayers(images.content, manifest, work)
  if (packed === manifest && !mixesTypes(found.mediaType, manifest)) return { ...found, diffIds }
  return { ...newManifest(packed), manifest: packed, diffIds }
}

/**
 * Compresses and stores any uncompressed layers, as Docker does, and returns a manifest that refers
 * to the results. If all layers are already compressed, returns the manifest unchanged.
 */
export async function compressLayers(
  content: Blobs,
  manifest: Manifest,
  work: PushContext,
): Promise<Manifest> {
  const plain: readonly string[] = [MEDIA_TYPES.ociLayer, MEDIA_TYPES.dockerLayer]
  if (!manifest.layers.some(({ mediaType }) => plain.includes(mediaType))) return manifest
  const layers: Descriptor[] = []
  for (const layer of manifest.layers)
    layers.push(plain.includes(layer.mediaType) ? await compressLayer(content, layer, work) : layer)
  return { ...manifest, layers }
}

async function compressLayer(
  content: Blobs,
  { digest }: Descriptor,
  work: PushContext,
): Promise<Descriptor> {
  const mediaType = MEDIA_TYPES.ociLayerGzip
  const known = await content.findReferenced(digest, GZIP_LABEL)
  if (known !== undefined) return { ...known, mediaType }
  const source = Readable.from(content.read(digest, work.signal))
  const gzip = createGzip({ chunkSize: PIECE_BYTES })
  source.on('error', (error) => gzip.destroy(error))
  const blob = await content.writeUnknown(`push-${randomUUID()}`, source.pipe(gzip), work)
  await content.label(blob.digest, new Map([[UNCOMPRESSED_LABEL, digest]]))
  await content.label(digest, new Map([[GZIP_LABEL, blob.digest]]))
  return { ...blob, mediaType }
}

/**
 * Finds layers that may not need uploading, because the registry can mount them from another
 * repository. It looks at this node's images that belong to other repositories in the same
 * registry. Returns a map from layer digest to repository name.
 */
async function listMounts(
  client: ContainerdClient,
  images: Images,
  image: string,
): Promise<ReadonlyMap<string, string>> {
  const own = parseReference(image)
  const { images: records } = await client.images.list({ filters: [] }, inNamespace())
  const others = records.flatMap(({ name, target }) => {
    const { registry, repository } = parseReference(name)
    const isOther = registry === own.registry && repository !== own.repository
    return isOther && target !== undefined ? [{ name, target, repository }] : []
  })
  const mounts = new Map<string, string>()
  for (const { name, target, repository } of others.slice(0, OTHERS_MAX))
    for (const digest of await images.findParts(name, target).catch(() => []))
      mounts.set(digest, repository)
  return mounts
}
