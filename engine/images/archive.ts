/**
 * Imports an image archive into containerd. The archive is a tar file in either OCI layout
 * (`index.json`) or `docker save` format (`manifest.json`). Its entries can be in any order, so a
 * compressed archive is first decompressed to a temporary file. Image names come from the archive,
 * or else from the file name.
 */

import { randomUUID } from 'node:crypto'
import { type FileHandle, open, rm } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { formatReference, parseReference } from '../../lib/docker/image-reference.ts'
import { formatPlatform, type ImagePlatform } from '../../lib/docker/platform.ts'
import { SwarmError } from '../../lib/errors.ts'
import { parseJson, textAt, textsAt } from '../../lib/json/json.ts'
import { BUILT_LABEL, NO_LABELS } from '../containerd/labels.ts'
import { type DecompressOptions, decompress } from '../files/compression.ts'
import { DOCUMENT_BYTES_MAX } from '../files/document.ts'
import {
  type Descriptor,
  digestOf,
  type ImageDocument,
  type IndexEntry,
  isIndexType,
  listImageEntries,
  type Manifest,
  MEDIA_TYPES,
  newIndex,
  newManifest,
  parseImageConfig,
  parseIndex,
  parseManifest,
} from './format/manifest.ts'
import { indexTar, readAt, type TarIndex, type TarRange } from './format/tar.ts'
import type { Images } from './images.ts'
import { indexReferences, labelsOfCopy, manifestReferences } from './images.ts'
import { selectVariants } from './stored-variants.ts'

export type ImportOptions = DecompressOptions & {
  readonly leaseId: string
  readonly labels: ReadonlyMap<string, string>
  /** Set for the archive of a backup. It names the images that were built in the swarm. */
  readonly builtNames?: readonly string[] | undefined
  /** The scratch folder for decompressing archives. */
  readonly directory: string
  /** If set, the image is imported under this full name instead of the names in the archive. */
  readonly name?: string | undefined
  /** The variants to import. By default, all are imported. */
  readonly platforms?: readonly ImagePlatform[] | undefined
}

type Archive = {
  readonly images: Images
  readonly file: FileHandle
  readonly entries: TarIndex
  /** The archive's file name, for use in error messages. */
  readonly what: string
  readonly options: ImportOptions
}

type Variant = ImageDocument & { readonly manifest: Manifest; readonly platform: ImagePlatform }

export const ARCHIVE_EXTENSION: RegExp = /\.(?:tar(?:\.(?:gz|zst|xz|bz2))?|tgz|txz|tbz2?)$/

const READ_BYTES: number = 1024 * 1024
const CONTAINERD_NAME = 'io.containerd.image.name'
const OCI_NAME = 'org.opencontainers.image.ref.name'

/** Imports the archive, unpacks its images and returns their names. */
export async function importArchive(
  images: Images,
  path: string,
  options: ImportOptions,
): Promise<readonly string[]> {
  const unpacked = join(options.directory, `import-${randomUUID()}.tar`)
  try {
    const isPacked = await decompress(path, unpacked, options)
    await using file = await open(isPacked ? unpacked : path, 'r')
    const what = `archive ${basename(path)}`
    const entries = await indexTar(file, what)
    const archive = { images, file, entries, what, options }
    return await importEntries(archive, basename(path).replace(ARCHIVE_EXTENSION, ''))
  } finally {
    await rm(unpacked, { force: true })
  }
}

async function importEntries(archive: Archive, baseName: string): Promise<readonly string[]> {
  const index = archive.entries.get('index.json')
  if (index !== undefined) {
    // Docker 29 also lists the signatures of the images, each with the digest of its subject.
    const found = parseIndex(await readDocument(archive, index), archive.what).filter(
      (entry) => hasName(entry) || !entry.annotations.has('io.containerd.manifest.subject'),
    )
    const named = found.map((entry) => ({
      entry,
      name: archive.options.name ?? nameOf(entry, baseName),
    }))
    const isNamed = found.some((entry) => hasName(entry))
    // `docker save` writes both `index.json` and `manifest.json`. Use `index.json` if it contains
    // image names, or if there is no `manifest.json`.
    // Only `index.json` can list several variants of an image.
    const hasVariants = found.some(({ mediaType }) => isIndexType(mediaType))
    if (isNamed || hasVariants || !archive.entries.has('manifest.json'))
      return importLayout(archive, named)
  }
  const manifest = archive.entries.get('manifest.json')
  if (manifest !== undefined) {
    return importDocker(archive, await readDocument(archive, manifest), baseName)
  }
  throw new SwarmError('invalid-argument', `${archive.what} is neither an OCI nor a docker archive`)
}

async function importLayout(
  archive: Archive,
  named: readonly { readonly entry: IndexEntry; readonly name: string }[],
): Promise<readonly string[]> {
  const byName = Map.groupBy(named, ({ name }) => name)
  for (const [name, same] of byName) {
    const entries = same.map(({ entry }) => entry)
    // Some tools list the variants of an image side by side, without an index of their own.
    const platforms = new Set(entries.map(({ platform }) => platform && formatPlatform(platform)))
    if (platforms.size > 1 && !platforms.has(undefined))
      await importImage(archive, name, newIndex(entries))
    else
      for (const entry of entries) await importImage(archive, name, await readBlob(archive, entry))
  }
  return [...byName.keys()]
}

/** Imports a manifest or an index, and the blobs of the wanted variants. */
async function importImage(archive: Archive, name: string, top: ImageDocument): Promise<void> {
  const { images, options } = archive
  const { leaseId, signal, platforms = [] } = options
  const isIndex = isIndexType(top.mediaType)
  const all = isIndex ? await listVariants(archive, top) : [await readVariant(archive, top)]
  if (all.length === 0)
    throw new SwarmError(
      'not-found',
      `${archive.what} has no complete ${images.platform.os} image for ${name}`,
    )
  const variants = selectVariants(name, all, platforms)
  for (const variant of variants) {
    const { manifest, bytes } = variant
    for (const blob of [manifest.config, ...manifest.layers]) await importBlob(archive, blob)
    const labels = manifestReferences(manifest)
    await images.content.writeBytes(variant, bytes, { leaseId, signal, labels })
  }
  if (isIndex) {
    const labels = indexReferences(variants)
    await images.content.writeBytes(top, top.bytes, { leaseId, signal, labels })
  }
  await images.adopt(name, top, { ...options, labels: chooseLabels(name, options) })
}

/** An image from a backup gets the labels that it had, as a tag or as a copy without one. */
function chooseLabels(
  name: string,
  { labels, builtNames }: ImportOptions,
): ImportOptions['labels'] {
  if (builtNames === undefined) return labels
  const isBuilt = builtNames.includes(name)
  if (name.includes('@')) return labelsOfCopy({ isPublic: true, isUnpublished: true, isBuilt })
  return isBuilt ? new Map([...labels, [BUILT_LABEL, 'yes']]) : labels
}

/** Docker saves a whole index, but only the blobs of the variants that it has pulled. */
async function listVariants(archive: Archive, index: ImageDocument): Promise<readonly Variant[]> {
  const isPresent = ({ digest }: Descriptor): boolean => archive.entries.has(pathOf(digest))
  const entries = listImageEntries(parseIndex(index.bytes, archive.what), archive.images.platform)
  const variants: Variant[] = []
  for (const entry of entries.filter(isPresent)) {
    const document = await readBlob(archive, entry)
    const { config, layers } = parseManifest(document.bytes, archive.what)
    if (![config, ...layers].every(isPresent)) continue
    const variant = await readVariant(archive, document)
    variants.push({ ...variant, platform: entry.platform ?? variant.platform })
  }
  return variants
}

async function readVariant(archive: Archive, document: ImageDocument): Promise<Variant> {
  const manifest = parseManifest(document.bytes, archive.what)
  const { bytes } = await readBlob(archive, manifest.config)
  return { ...document, manifest, platform: parseImageConfig(bytes, archive.what).platform }
}

async function readBlob(
  archive: Archive,
  { mediaType, digest }: Descriptor,
): Promise<ImageDocument> {
  const bytes = await readDocument(archive, entry(archive, pathOf(digest)))
  return { mediaType, digest, sizeBytes: bytes.length, bytes }
}

async function importBlob(archive: Archive, descriptor: Descriptor): Promise<void> {
  const { leaseId, signal } = archive.options
  const place = entry(archive, pathOf(descriptor.digest))
  await archive.images.content.write({
    descriptor,
    leaseId,
    signal,
    labels: NO_LABELS,
    open: async (offset) => ({ offset, chunks: readRange(archive.file, place, offset) }),
  })
}

/**
 * Imports an archive in Docker's legacy format, which has neither layer digests nor an OCI
 * manifest. containerd computes the digests, and a manifest is built from them.
 */
async function importDocker(
  archive: Archive,
  manifest: Uint8Array,
  baseName: string,
): Promise<readonly string[]> {
  const names: string[] = []
  const images = parseJson(Buffer.from(manifest).toString())
  if (!Array.isArray(images))
    throw new SwarmError('data-loss', `${archive.what} is not a JSON array`)
  for (const image of images) {
    const config = await readDocument(archive, entry(archive, textAt(image, 'Config')))
    const descriptor = await writeConfig(archive, config)
    const layers: Descriptor[] = []
    for (const path of textsAt(image, 'Layers')) {
      layers.push(await importLayer(archive, entry(archive, path)))
    }
    const target = await writeManifest(archive, descriptor, layers)
    const { name: given } = archive.options
    const tags = given === undefined ? textsAt(image, 'RepoTags') : [given]
    for (const tag of tags.length === 0 ? [baseName] : tags) {
      const name = formatReference(parseReference(tag))
      await archive.images.adopt(name, target, archive.options)
      names.push(name)
    }
  }
  return names
}

async function writeConfig(archive: Archive, bytes: Uint8Array): Promise<Descriptor> {
  const { platforms = [] } = archive.options
  selectVariants(`in ${archive.what}`, [parseImageConfig(bytes, archive.what)], platforms)
  const { leaseId, signal } = archive.options
  const digest = digestOf(bytes)
  const descriptor = { mediaType: MEDIA_TYPES.ociConfig, digest, sizeBytes: bytes.length }
  const options = { leaseId, signal, labels: NO_LABELS }
  await archive.images.content.writeBytes(descriptor, bytes, options)
  return descriptor
}

async function importLayer(archive: Archive, place: TarRange): Promise<Descriptor> {
  const { leaseId, signal } = archive.options
  const magic = await readAt(archive.file, place.offset, 2)
  const mediaType = isGzip(magic) ? MEDIA_TYPES.ociLayerGzip : MEDIA_TYPES.ociLayer
  const chunks = readRange(archive.file, place, 0)
  const ref = `import-${randomUUID()}`
  const blob = await archive.images.content.writeUnknown(ref, chunks, { leaseId, signal })
  return { mediaType, ...blob }
}

async function writeManifest(
  archive: Archive,
  config: Descriptor,
  layers: readonly Descriptor[],
): Promise<Descriptor> {
  const { bytes, ...target } = newManifest({ config, layers })
  const { leaseId, signal } = archive.options
  const labels = manifestReferences({ config, layers })
  await archive.images.content.writeBytes(target, bytes, { leaseId, signal, labels })
  return target
}

function hasName(entry: IndexEntry): boolean {
  return entry.annotations.has(CONTAINERD_NAME) || entry.annotations.has(OCI_NAME)
}

/**
 * Returns the name for an image in the archive. If the archive gives only a tag such as `1.0`, the
 * archive's file name is used as the repository name.
 */
function nameOf(entry: IndexEntry, baseName: string): string {
  const full = entry.annotations.get(CONTAINERD_NAME)
  if (full !== undefined) return formatReference(parseReference(full))
  const short = entry.annotations.get(OCI_NAME)
  if (short === undefined) return formatReference(parseReference(baseName))
  const isTag = !/[/:]/.test(short)
  return formatReference(parseReference(isTag ? `${baseName}:${short}` : short))
}

function pathOf(digest: string): string {
  return `blobs/${digest.replace(':', '/')}`
}

function entry(archive: Archive, path: string): TarRange {
  const place = archive.entries.get(path)
  if (place !== undefined) return place
  throw new SwarmError('data-loss', `${archive.what} refers to "${path}", but does not contain it`)
}

async function readDocument(archive: Archive, place: TarRange): Promise<Uint8Array> {
  if (place.sizeBytes <= DOCUMENT_BYTES_MAX) {
    return readAt(archive.file, place.offset, place.sizeBytes)
  }
  throw new SwarmError('resource-exhausted', `${archive.what} has a document larger than 4 MiB`)
}

async function* readRange(
  file: FileHandle,
  place: TarRange,
  from: number,
): AsyncGenerator<Uint8Array, void> {
  for (let at = from; at < place.sizeBytes; at += READ_BYTES) {
    yield await readAt(file, place.offset + at, Math.min(READ_BYTES, place.sizeBytes - at))
  }
}

function isGzip(bytes: Uint8Array): boolean {
  return bytes[0] === 0x1f && bytes[1] === 0x8b
}
