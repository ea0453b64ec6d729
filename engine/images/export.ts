/**
 * Exports images in the archive format that `docker save` has used since version 25: an OCI layout
 * plus a list of names for older Docker versions. Blobs are streamed directly from containerd's
 * store, without temporary files.
 */
import { formatFamiliar, parseReference } from '../../lib/docker/image-reference.ts'
import { type TarEntry, type TarWriter, writeTar } from '../../lib/io/tar.ts'
import { type Descriptor, digestOf, type Manifest, MEDIA_TYPES } from './format/manifest.ts'
import type { Content } from './pull/content.ts'

export type ExportedImage = {
  readonly manifest: Manifest
  /** The content of the image's manifest, exactly as it is stored. */
  readonly bytes: Uint8Array
  readonly mediaType: string
  /** The image's full names with tags. Empty for an image without names. */
  readonly names: readonly string[]
}

export function exportImages(
  content: Content,
  images: readonly ExportedImage[],
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  return writeTar(async (tar) => {
    const written = new Set<string>()
    for (const { manifest, bytes } of images) {
      for (const blob of [manifest.config, ...manifest.layers]) {
        if (written.has(blob.digest)) continue
        written.add(blob.digest)
        await tar.add(newEntry(pathOf(blob), blob.sizeBytes), content.read(blob.digest, signal))
      }
      const digest = digestOf(bytes)
      if (!written.has(digest)) await addFile(tar, pathOf({ digest }), bytes)
      written.add(digest)
    }
    await addJson(tar, 'index.json', newIndex(images))
    await addJson(tar, 'manifest.json', images.map(newLegacyImage))
    await addJson(tar, 'oci-layout', { imageLayoutVersion: '1.0.0' })
  })
}

function newIndex(images: readonly ExportedImage[]): unknown {
  const manifests = images.flatMap(({ bytes, mediaType, names }) => {
    const descriptor = { mediaType, digest: digestOf(bytes), size: bytes.length }
    const named = names.map((name) => ({
      ...descriptor,
      annotations: {
        'io.containerd.image.name': name,
        'org.opencontainers.image.ref.name': parseReference(name).tag,
      },
    }))
    return named.length === 0 ? [descriptor] : named
  })
  return { schemaVersion: 2, mediaType: MEDIA_TYPES.ociIndex, manifests }
}

function newLegacyImage({ manifest, names }: ExportedImage): unknown {
  return {
    Config: pathOf(manifest.config),
    RepoTags: names.map((name) => formatFamiliar(parseReference(name))),
    Layers: manifest.layers.map(pathOf),
  }
}

function pathOf({ digest }: Pick<Descriptor, 'digest'>): string {
  return `blobs/${digest.replace(':', '/')}`
}

function addJson(tar: TarWriter, name: string, value: unknown): Promise<void> {
  return addFile(tar, name, new TextEncoder().encode(JSON.stringify(value)))
}

function addFile(tar: TarWriter, name: string, bytes: Uint8Array): Promise<void> {
  return tar.add(newEntry(name, bytes.length), [bytes])
}

function newEntry(name: string, sizeBytes: number): TarEntry {
  const owner = { mode: 0o644, uid: 0, gid: 0 }
  return { name, kind: 'file', ...owner, sizeBytes, modifiedMs: 0, target: '' }
}
