/**
 * Builds small images from the host's busybox, for tests and the quickstart. An image can be
 * written as an OCI archive, written as a `docker save` archive for the airgap folder, or pushed to
 * a registry. Builds are reproducible: the same input always gives the same digest.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { gzipSync } from 'node:zlib'
import { normalizeArchitecture } from '../../lib/docker/platform.ts'
import { encodeTar } from '../../lib/io/tar.ts'
import { type NewHeader, TAR_TYPES } from '../../lib/io/tar-header.ts'

export type ImageFile = {
  /** The path in the image, without a leading slash. Missing parent folders are created. */
  readonly path: string
  readonly kind: 'file' | 'folder' | 'link' | 'hard link' | 'device'
  readonly mode: number
  readonly uid: number
  readonly gid: number
  /**
   * The meaning depends on `kind`:
   * - For a file, this is the file's data.
   * - For a link, this is the target path.
   * - For a device, these are the major and minor numbers, such as `1:3`.
   */
  readonly content: string | Uint8Array
}

export type ImageDescription = {
  /** The image's name as users write it, such as `web:1`. */
  readonly name: string
  /** The files in each layer, lowest layer first. Each layer is stored as a gzipped archive. */
  readonly layers: readonly (readonly ImageFile[])[]
  readonly config: Readonly<Record<string, unknown>>
  /** The default is this machine's. */
  readonly architecture?: string
}

export type BuiltImage = {
  readonly name: string
  readonly blobs: ReadonlyMap<string, Uint8Array>
  readonly manifest: Blob
  readonly config: Blob
  /** The layers as uncompressed tar archives. */
  readonly layers: readonly Uint8Array[]
}

type Blob = { readonly digest: string; readonly bytes: Uint8Array }

const BUSYBOX = '/bin/busybox'

/** Describes a file in an image. The file is owned by root and has mode 0644 by default. */
export function imageFile(path: string, content: string | Uint8Array, mode = 0o644): ImageFile {
  return { path, kind: 'file', mode, uid: 0, gid: 0, content }
}

export function imageFolder(path: string, mode = 0o755): ImageFile {
  return { path, kind: 'folder', mode, uid: 0, gid: 0, content: '' }
}

export function imageLink(path: string, target: string): ImageFile {
  return { path, kind: 'link', mode: 0o777, uid: 0, gid: 0, content: target }
}

/**
 * Returns the files of an image layer that can run shell scripts:
 * - busybox, with a link for each of its commands
 * - the libraries that busybox needs (none for Debian's `busybox-static`)
 * - a few users, and folders such as /tmp
 */
export function busyboxLayer(path: string = BUSYBOX): readonly ImageFile[] {
  const commands = execFileSync(path, ['--list'], { encoding: 'utf8' }).split('\n')
  return [
    imageFolder('bin'),
    imageFile('bin/busybox', readFileSync(path), 0o755),
    ...listLibraries(path).map((library) =>
      imageFile(library.slice(1), readFileSync(library), 0o755),
    ),
    ...commands
      .filter((name) => name !== '' && name !== 'busybox')
      .map((name) => imageLink(`bin/${name}`, 'busybox')),
    imageFolder('etc'),
    imageFile('etc/passwd', 'root:x:0:0:root:/root:/bin/sh\nweb:x:33:34::/var/www:/bin/sh\n'),
    imageFile('etc/group', 'root:x:0:\nwheel:x:10:root\nwww:x:34:\naudio:x:11:web\n'),
    imageFolder('root', 0o700),
    imageFolder('tmp', 0o1777),
    imageFolder('dev'),
    imageFolder('proc'),
    imageFolder('sys'),
  ]
}

/**
 * Returns the shared libraries that the program needs, including the loader. A static program needs
 * none.
 */
export function listLibraries(path: string): readonly string[] {
  const { status, stdout } = spawnSync('ldd', [path], { encoding: 'utf8' })
  if (status !== 0) return []
  return [...stdout.matchAll(/(?:=> |^\s+)(\/\S+)/gm)].map(([, library = '']) => library)
}

export function buildImage(description: ImageDescription): BuiltImage {
  const layers = description.layers.map(formatTar)
  const packed = layers.map((layer) => toBlob(gzipSync(layer)))
  const config = toBlob(
    json({
      architecture: description.architecture ?? normalizeArchitecture(process.arch),
      os: 'linux',
      created: '2026-01-01T00:00:00Z',
      config: description.config,
      rootfs: { type: 'layers', diff_ids: layers.map((layer) => digest(layer)) },
    }),
  )
  const manifest = toBlob(
    json({
      schemaVersion: 2,
      mediaType: 'application/vnd.oci.image.manifest.v1+json',
      config: descriptor('application/vnd.oci.image.config.v1+json', config),
      layers: packed.map((layer) =>
        descriptor('application/vnd.oci.image.layer.v1.tar+gzip', layer),
      ),
    }),
  )
  const blobs = new Map([config, manifest, ...packed].map((blob) => [blob.digest, blob.bytes]))
  return { name: description.name, blobs, manifest, config, layers }
}

/**
 * Returns a tar archive in the OCI image layout, as written by `docker buildx --output type=oci`
 * and `ctr images export`.
 */
export function formatOciArchive(images: readonly BuiltImage[]): Uint8Array {
  const blobs = new Map(images.flatMap((image) => [...image.blobs]))
  const manifests = images.map((image) => ({
    ...descriptor('application/vnd.oci.image.manifest.v1+json', image.manifest),
    annotations: { 'org.opencontainers.image.ref.name': image.name },
  }))
  return formatTar([
    imageFile('oci-layout', json({ imageLayoutVersion: '1.0.0' })),
    imageFile('index.json', json({ schemaVersion: 2, manifests })),
    ...[...blobs].map(([name, bytes]) => imageFile(`blobs/${name.replace(':', '/')}`, bytes)),
  ])
}

/**
 * Returns a tar archive of the image in the `docker save` format used before Docker 25. The layers
 * are not compressed.
 */
export function formatDockerArchive(image: BuiltImage): Uint8Array {
  const config = `${image.config.digest.slice('sha256:'.length)}.json`
  const layers = image.layers.map((bytes, at) => ({ path: `layer-${at}/layer.tar`, bytes }))
  const manifest = [{ Config: config, RepoTags: [image.name], Layers: layers.map((l) => l.path) }]
  return formatTar([
    imageFile(config, image.config.bytes),
    ...layers.map((layer) => imageFile(layer.path, layer.bytes)),
    imageFile('manifest.json', json(manifest)),
  ])
}

/**
 * Pushes the image under its own name to the registry at `base`, such as `http://127.0.0.1:5000`.
 */
export async function pushImage(
  base: string,
  image: BuiltImage,
  authorization = '',
): Promise<void> {
  const [repository = '', tag = 'latest'] = image.name.split(':')
  const headers = authorization === '' ? {} : { authorization }
  for (const [name, bytes] of image.blobs) {
    if (name === image.manifest.digest) continue
    const begun = await fetch(`${base}/v2/${repository}/blobs/uploads/`, {
      method: 'POST',
      headers,
    })
    const location = new URL(begun.headers.get('location') ?? '', base)
    location.searchParams.set('digest', name)
    await put(location, Buffer.from(bytes), {
      ...headers,
      'content-type': 'application/octet-stream',
    })
  }
  await put(
    new URL(`${base}/v2/${repository}/manifests/${tag}`),
    Buffer.from(image.manifest.bytes),
    {
      ...headers,
      'content-type': 'application/vnd.oci.image.manifest.v1+json',
    },
  )
}

/**
 * Returns a tar archive of the files. Parent folders have no entries, because unpacking creates
 * them.
 */
export function formatTar(files: readonly ImageFile[]): Uint8Array {
  return encodeTar(
    files.map((file) => ({
      header: headerOf(file),
      data: Buffer.from(file.kind === 'file' ? file.content : ''),
    })),
  )
}

function headerOf({ path, kind, mode, uid, gid, content }: ImageFile): NewHeader {
  const name = kind === 'folder' ? `${path}/` : path
  const header = { name, type: TAR_TYPES[kind === 'hard link' ? 'hardLink' : kind], mode, uid, gid }
  if (kind === 'file') return header
  const text = Buffer.from(content).toString()
  if (kind !== 'device') return { ...header, linkName: text }
  const [major = 0, minor = 0] = text.split(':').map(Number)
  return { ...header, major, minor }
}

function descriptor(mediaType: string, blob: Blob): Readonly<Record<string, unknown>> {
  return { mediaType, digest: blob.digest, size: blob.bytes.length }
}

function toBlob(bytes: Uint8Array): Blob {
  return { digest: digest(bytes), bytes }
}

function digest(bytes: Uint8Array): string {
  return `sha256:${hash('sha256', bytes)}`
}

function json(value: unknown): Uint8Array {
  return Buffer.from(JSON.stringify(value))
}

async function put(
  url: URL,
  body: Buffer<ArrayBuffer>,
  headers: Readonly<Record<string, string>>,
): Promise<void> {
  const response = await fetch(url, { method: 'PUT', body, headers })
  if (!response.ok) throw new Error(`PUT ${url.pathname} answered ${response.status}`)
}
