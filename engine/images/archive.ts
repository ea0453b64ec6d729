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
import { SwarmError } from '../../lib/errors.ts'
import { parseJson, textAt, textsAt } from '../../lib/json/json.ts'
import { NO_LABELS } from '../containerd/labels.ts'
import { type DecompressOptions, decompress } from '../files/compression.ts'
import { DOCUMENT_BYTES_MAX } from '../files/document.ts'
import {
  type Descriptor,
  digestOf,
  findManifest,
  type IndexEntry,
  isIndexType,
  MEDIA_TYPES,
  newManifest,
  parseImageConfig,
  parseIndex,
  parseManifest,
} from './format/manifest.ts'
import { indexTar, readAt, type TarIndex, type TarRange } from './format/tar.ts'
import type { Images } from './images.ts'
import { manifestReferences } from './images.ts'

export type ImportOptions = DecompressOptions & {
  readonly leaseId: string
  readonly labels: ReadonlyMap<string, string>
  /** The scratch folder for decompressing archives. */
  readonly directory: string
  /** If set, the image is imported under this full name instead of the names in the archive. */
  readonly name?: string | undefined
}

type Archive = {
  readonly images: Images
  readonly file: FileHandle
  readonly entries: TarIndex
  /** The archive's file name, for use in error messages. */
  readonly what: string
  readonly options: ImportOptions
}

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
    const found = parseIndex(await readDocument(archive, index), archive.what)
    const named = found.map((entry) => ({
      entry,
      name: archive.options.name ?? nameOf(entry, baseName),
    }))
    const isNamed = found.some((entry) => hasName(entry))
    // `docker save` writes both `index.json` and `manifest.json`. Use `index.json` if it contains
    // image names, or if there is no `manifest.json`.
    if (isNamed || !archive.entries.has('manifest.json')) return importLayout(archive, named)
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
  for (const { entry, name } of named) {
    await importTree(archive, entry)
    await archive.images.adopt(name, entry, archive.options)
  }
  return named.map(({ name }) => name)
}

/**
 * Imports a manifest and everything it references. For a multi-platform index, imports only the
 * manifest that matches this node.
 */
async function importTree(archive: Archive, descriptor: Descriptor): Promise<void> {
  const bytes = await readDocument(archive, getBlobRange(archive, descriptor.digest))
  let labels: ReadonlyMap<string, string>
  if (isIndexType(descriptor.mediaType)) {
    const chosen = findManifest(parseIndex(bytes, archive.what), archive.images.platform)
    if (chosen === undefined) {
      throw new SwarmError('not-found', `${archive.what} has no image for this node's platform`)
    }
    await importTree(archive, chosen)
    labels = new Map([['containerd.io/gc.ref.content.m.0', chosen.digest]])
  } else {
    const manifest = parseManifest(bytes, archive.what)
    for (const blob of [manifest.config, ...manifest.layers]) await importBlob(archive, blob)
    labels = manifestReferences(manifest)
  }
  const { leaseId, signal } = archive.options
  const sized = { ...descriptor, sizeBytes: bytes.length }
  await archive.images.content.writeBytes(sized, bytes, { leaseId, signal, labels })
}

async function importBlob(archive: Archive, descriptor: Descriptor): Promise<void> {
  const { leaseId, signal } = archive.options
  const place = getBlobRange(archive, descriptor.digest)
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
  parseImageConfig(bytes, archive.what)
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
  const digest = await archive.images.content.writeUnknown(ref, chunks, { leaseId, signal })
  return { mediaType, digest, sizeBytes: place.sizeBytes }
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

function getBlobRange(archive: Archive, digest: string): TarRange {
  return entry(archive, `blobs/${digest.replace(':', '/')}`)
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
