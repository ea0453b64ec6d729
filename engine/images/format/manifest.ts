/**
 * Parses image documents in OCI and Docker formats: the index (a list of per-platform manifests),
 * the manifest (a list of blobs) and the config. It also selects the manifest for a platform, and
 * computes the chain IDs that containerd uses to name unpacked layers (image-spec, "Layer
 * ChainID").
 */

import { hash } from 'node:crypto'
import { DIGEST } from '../../../lib/docker/image-reference.ts'
import { HEALTH_RETRIES_MAX } from '../../../lib/docker/limits.ts'
import { type ImagePlatform, listRunnable } from '../../../lib/docker/platform.ts'
import { SwarmError } from '../../../lib/errors.ts'
import {
  integerAt,
  type JsonObject,
  labelsAt,
  objectAt,
  objectsAt,
  parseJsonObject,
  textAt,
  textsAt,
} from '../../../lib/json/json.ts'
import type { Healthcheck } from '../../../proto/gen/specs.ts'
import { findImageStack } from '../../../rules/builds/image-stack.ts'
import { IMAGE_VARIANTS_MAX } from '../../../rules/node-reports.ts'
import type { ImageConfig } from '../../runtime/node-image.ts'

export const MEDIA_TYPES = {
  ociIndex: 'application/vnd.oci.image.index.v1+json',
  ociManifest: 'application/vnd.oci.image.manifest.v1+json',
  ociConfig: 'application/vnd.oci.image.config.v1+json',
  ociLayer: 'application/vnd.oci.image.layer.v1.tar',
  ociLayerGzip: 'application/vnd.oci.image.layer.v1.tar+gzip',
  dockerLayer: 'application/vnd.docker.image.rootfs.diff.tar',
  dockerList: 'application/vnd.docker.distribution.manifest.list.v2+json',
  dockerManifest: 'application/vnd.docker.distribution.manifest.v2+json',
} as const

/** Docker's media types for blobs, and OCI's names for the same formats. */
const OCI_TYPES: ReadonlyMap<string, string> = new Map([
  ['application/vnd.docker.container.image.v1+json', MEDIA_TYPES.ociConfig],
  [MEDIA_TYPES.dockerLayer, MEDIA_TYPES.ociLayer],
  [`${MEDIA_TYPES.dockerLayer}.gzip`, MEDIA_TYPES.ociLayerGzip],
  [`${MEDIA_TYPES.dockerLayer}.zstd`, `${MEDIA_TYPES.ociLayer}+zstd`],
  ['application/vnd.docker.image.rootfs.foreign.diff.tar.gzip', MEDIA_TYPES.ociLayerGzip],
])

/** The manifest media types that the client accepts from a registry, in order of preference. */
export const MANIFEST_TYPES: readonly string[] = [
  MEDIA_TYPES.ociIndex,
  MEDIA_TYPES.dockerList,
  MEDIA_TYPES.ociManifest,
  MEDIA_TYPES.dockerManifest,
]

export type Descriptor = {
  readonly mediaType: string
  readonly digest: string
  readonly sizeBytes: number
}

/** A manifest or an index, with its content. */
export type ImageDocument = Descriptor & { readonly bytes: Uint8Array }

export type IndexEntry = Descriptor & {
  readonly platform: ImagePlatform | undefined
  readonly annotations: ReadonlyMap<string, string>
}

export type Manifest = { readonly config: Descriptor; readonly layers: readonly Descriptor[] }

/** The maximum number of layers that overlayfs supports. */
const LAYERS_MAX = 500

export function isIndexType(mediaType: string): boolean {
  return mediaType === MEDIA_TYPES.ociIndex || mediaType === MEDIA_TYPES.dockerList
}

/** Returns the SHA-256 digest of an in-memory buffer, in the form `sha256:…`. */
export function digestOf(bytes: Uint8Array): string {
  return `sha256:${hash('sha256', bytes)}`
}

/** Whether the data has this digest, which can be SHA-256 or SHA-512. */
export function matchesDigest(bytes: Uint8Array, digest: string): boolean {
  const [algorithm = '', expected = ''] = digest.split(':')
  return (algorithm === 'sha256' || algorithm === 'sha512') && hash(algorithm, bytes) === expected
}

export function parseIndex(bytes: Uint8Array, what: string): readonly IndexEntry[] {
  return objectsAt(parseJsonObject(bytes, what), 'manifests').map((entry) => {
    const platform = objectAt(entry, 'platform')
    return {
      ...parseDescriptor(entry, what),
      annotations: labelsAt(entry, 'annotations'),
      platform: Object.keys(platform).length === 0 ? undefined : readPlatform(platform),
    }
  })
}

export function parseManifest(bytes: Uint8Array, what: string): Manifest {
  const document = parseJsonObject(bytes, what)
  const layers = objectsAt(document, 'layers')
  if (layers.length > LAYERS_MAX) {
    throw new SwarmError('resource-exhausted', `${what} has more than ${LAYERS_MAX} layers`)
  }
  return {
    config: parseDescriptor(objectAt(document, 'config'), what),
    layers: layers.map((layer) => parseDescriptor(layer, what)),
  }
}

/**
 * Returns a new OCI manifest. Docker's media types become OCI's, because Podman and Buildah refuse
 * a manifest that mixes them.
 */
export function newManifest({ config, layers }: Manifest): ImageDocument {
  const format = ({ mediaType, digest, sizeBytes: size }: Descriptor): JsonObject => ({
    mediaType: OCI_TYPES.get(mediaType) ?? mediaType,
    digest,
    size,
  })
  return newDocument(MEDIA_TYPES.ociManifest, {
    config: format(config),
    layers: layers.map(format),
  })
}

/** Whether an OCI manifest lists layers with Docker's media types. */
export function mixesTypes(mediaType: string, { layers }: Manifest): boolean {
  return (
    mediaType === MEDIA_TYPES.ociManifest && layers.some((each) => OCI_TYPES.has(each.mediaType))
  )
}

/** Returns a new OCI index of these manifests. */
export function newIndex(entries: readonly Omit<IndexEntry, 'annotations'>[]): ImageDocument {
  const manifests = entries.map(({ mediaType, digest, sizeBytes: size, platform }) => ({
    mediaType,
    digest,
    size,
    platform: platform && { ...platform, variant: platform.variant || undefined },
  }))
  return newDocument(MEDIA_TYPES.ociIndex, { manifests })
}

function newDocument(mediaType: string, fields: JsonObject): ImageDocument {
  const bytes = new TextEncoder().encode(JSON.stringify({ schemaVersion: 2, mediaType, ...fields }))
  return { mediaType, digest: digestOf(bytes), sizeBytes: bytes.length, bytes }
}

/**
 * Returns the media type that a manifest or index declares. If it declares none, the type is
 * inferred from its fields.
 */
export function mediaTypeOf(bytes: Uint8Array, what: string): string {
  const document = parseJsonObject(bytes, what)
  const stated = textAt(document, 'mediaType')
  if (stated !== '') return stated
  return 'manifests' in document ? MEDIA_TYPES.ociIndex : MEDIA_TYPES.ociManifest
}

export function parseImageConfig(bytes: Uint8Array, what: string): ImageConfig {
  const document = parseJsonObject(bytes, what)
  const config = objectAt(document, 'config')
  const diffIds = textsAt(objectAt(document, 'rootfs'), 'diff_ids')
  if (!diffIds.every((digest) => DIGEST.test(digest))) {
    throw new SwarmError('data-loss', `${what} has a layer without a valid digest`)
  }
  return {
    platform: readPlatform(document),
    env: textsAt(config, 'Env'),
    entrypoint: textsAt(config, 'Entrypoint'),
    command: textsAt(config, 'Cmd'),
    directory: textAt(config, 'WorkingDir'),
    user: textAt(config, 'User'),
    volumes: Object.keys(objectAt(config, 'Volumes')).sort(),
    ports: Object.keys(objectAt(config, 'ExposedPorts')).sort(),
    stopSignal: textAt(config, 'StopSignal'),
    shell: textsAt(config, 'Shell'),
    healthcheck: parseHealthcheck(objectAt(config, 'Healthcheck')),
    diffIds,
    stack: findImageStack(labelsAt(config, 'Labels')),
  }
}

/**
 * Parses an image's health check, a Docker extension to the OCI config. Durations are in
 * nanoseconds. Invalid fields are treated as missing.
 */
function parseHealthcheck(json: JsonObject): Healthcheck | undefined {
  const test = textsAt(json, 'Test')
  if (Object.keys(json).length === 0) return undefined
  const msAt = (key: string): number => Math.max(0, Math.ceil(integerAt(json, key) / 1e6))
  return {
    test,
    intervalMs: msAt('Interval'),
    timeoutMs: msAt('Timeout'),
    retries: Math.min(Math.max(0, integerAt(json, 'Retries')), HEALTH_RETRIES_MAX),
    startPeriodMs: msAt('StartPeriod'),
    startIntervalMs: msAt('StartInterval'),
  }
}

/**
 * Returns each layer's chain ID, which identifies the layer together with all layers below it. The
 * last chain ID therefore identifies the image's whole file system.
 */
export function listChainIds(diffIds: readonly string[]): readonly string[] {
  const chain: string[] = []
  for (const diffId of diffIds) {
    const below = chain.at(-1)
    chain.push(
      below === undefined ? diffId : digestOf(new TextEncoder().encode(`${below} ${diffId}`)),
    )
  }
  return chain
}

/**
 * Returns the index's manifest for this host's platform, or undefined if there is none. If several
 * match, the best CPU variant wins.
 */
export function findManifest(
  entries: readonly IndexEntry[],
  host: ImagePlatform,
): IndexEntry | undefined {
  const [best] = listRunnable(entries, host)
  if (best !== undefined) return best
  // An image index with a single entry often declares no platform. Accept that entry here. The
  // platform is checked later, when the image's config is available.
  return entries.length === 1 && entries[0]?.platform === undefined ? entries[0] : undefined
}

/**
 * Returns the index's images for the host's operating system, with the best for the host first.
 * That leaves out attestations, whose system is `unknown`.
 */
export function listImageEntries(
  entries: readonly IndexEntry[],
  host: ImagePlatform,
): readonly IndexEntry[] {
  const images = entries.filter(({ platform }) =>
    platform === undefined ? entries.length === 1 : platform.os === host.os,
  )
  return [...new Set([...listRunnable(entries, host), ...images])].slice(0, IMAGE_VARIANTS_MAX)
}

function readPlatform(object: JsonObject): ImagePlatform {
  return {
    os: textAt(object, 'os'),
    architecture: textAt(object, 'architecture'),
    variant: textAt(object, 'variant'),
  }
}

function parseDescriptor(object: JsonObject, what: string): Descriptor {
  const digest = textAt(object, 'digest')
  const sizeBytes = integerAt(object, 'size')
  if (!DIGEST.test(digest) || sizeBytes < 0) {
    throw new SwarmError('data-loss', `${what} has a descriptor without a valid digest and size`)
  }
  return { mediaType: textAt(object, 'mediaType'), digest, sizeBytes }
}
