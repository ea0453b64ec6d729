/**
 * Exports images in the archive format that `docker save` has used since version 25: an OCI layout
 * plus a list of names for older Docker versions. Blobs are streamed directly from containerd's
 * store, without temporary files.
 */
import { formatFamiliar, parseReference } from '../../lib/docker/image-reference.ts'
import { type TarEntry, type TarWriter, writeTar } from '../../lib/io/tar.ts'
import { type Descriptor, type ImageDocument, MEDIA_TYPES, newIndex } from './format/manifest.ts'
import type { Content } from './pull/content.ts'
import type { StoredManifest } from './stored-variants.ts'

export type ExportedImage = {
  /** Older Docker versions load only the first variant. */
  readonly variants: readonly StoredManifest[]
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
    for (const image of images) {
      for (const blob of image.variants.flatMap(({ manifest }) => [
        manifest.config,
        ...manifest.layers,
      ])) {
        if (written.has(blob.digest)) continue
        written.add(blob.digest)
        await tar.add(newEntry(pathOf(blob), blob.sizeBytes), content.read(blob.digest, signal))
      }
      for (const document of [...image.variants, targetOf(image)]) {
        if (!written.has(document.digest)) await addFile(tar, pathOf(document), document.bytes)
        written.add(document.digest)
      }
    }
    await addJson(tar, 'index.json', newLayoutIndex(images))
    await addJson(tar, 'manifest.json', images.flatMap(listLegacyImages))
    await addJson(tar, 'oci-layout', { imageLayoutVersion: '1.0.0' })
  })
}

/** Returns what the image's names point to: its only manifest, or an index of its manifests. */
function targetOf({ variants }: ExportedImage): ImageDocument {
  const [first] = variants
  return first !== undefined && variants.length === 1 ? first : newIndex(variants)
}

function newLayoutIndex(images: readonly ExportedImage[]): unknown {
  const manifests = images.flatMap((image) => {
    const { mediaType, digest, sizeBytes: size } = targetOf(image)
    const descriptor = { mediaType, digest, size }
    const named = image.names.map((name) => ({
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

function listLegacyImages({ variants, names }: ExportedImage): readonly unknown[] {
  return variants.slice(0, 1).map(({ manifest }) => ({
    Config: pathOf(manifest.config),
    RepoTags: names.map((name) => formatFamiliar(parseReference(name))),
    Layers: manifest.layers.map(pathOf),
  }))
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
