/**
 * Finds the paths that an image declares with `VOLUME`, so that a deployment can warn about them.
 * It reads a stored image, or asks a registry that has just resolved the image's digest. It asks no
 * other registry, because one that does not answer would slow down the deployment.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import { formatReference, parseReference } from '../../lib/docker/image-reference.ts'
import { parseRegistryAuth } from '../../lib/docker/registry-auth.ts'
import { DOCUMENT_BYTES_MAX, readDocument } from '../files/document.ts'
import type { PullRequest } from '../runtime/node-image.ts'
import {
  type Descriptor,
  findManifest,
  isIndexType,
  parseImageConfig,
  parseIndex,
  parseManifest,
} from './format/manifest.ts'
import type { Images } from './images.ts'
import type { Registry } from './registry/registry.ts'

type Paths = readonly string[] | undefined
type Store = Pick<Images, 'findTarget' | 'findManifest' | 'platform'> & {
  readonly content: Pick<Images['content'], 'find'>
}
type Lookup = { readonly request: PullRequest } | { readonly paths: Promise<Paths> }

const FETCH_TIMEOUT_MS = 2 * SECOND_MS
const LOOKUPS_MAX = 500
/** An image can declare megabytes of paths. Lists with more characters than this are not kept. */
const KEPT_LENGTH_MAX = 4_096

export class DeclaredVolumes {
  readonly #images: Store
  readonly #registry: Pick<Registry, 'fetchManifest' | 'openBlob'>
  /** By digest. A failed lookup is kept too, so that it costs its time only once. */
  readonly #lookups = new Map<string, Lookup>()
  /** The paths of stored images, by digest. Reading them takes longer than the rest of a request. */
  readonly #stored = new Map<string, readonly string[]>()

  constructor(images: Store, registry: Pick<Registry, 'fetchManifest' | 'openBlob'>) {
    this.#images = images
    this.#registry = registry
  }

  /** Records that a registry has answered this request with the digest. */
  noteResolved(request: PullRequest, digest: string): void {
    const known = this.#lookups.get(digest)
    if (known !== undefined && 'paths' in known) return
    if (this.#lookups.size >= LOOKUPS_MAX) this.#lookups.clear()
    this.#lookups.set(digest, { request })
  }

  /** Returns undefined if the image is unknown. */
  async find(image: string): Promise<Paths> {
    const reference = parseReference(image)
    const { digest } = reference
    const known = this.#stored.get(digest ?? '')
    if (known !== undefined) return known
    for (const name of new Set(
      [reference, { ...reference, digest: undefined }].map(formatReference),
    )) {
      const target = await this.#images.findTarget(name)
      if (target === undefined || target.digest !== (digest ?? target.digest)) continue
      const paths = this.#stored.get(target.digest) ?? (await this.#read(name, target))
      if (paths !== undefined) return paths
    }
    const lookup = this.#lookups.get(digest ?? '')
    if (digest === undefined || lookup === undefined) return undefined
    if ('paths' in lookup) return lookup.paths
    const paths = this.#fetch(lookup.request, digest).catch(() => undefined)
    this.#lookups.set(digest, { paths })
    if (isTooLong((await paths) ?? [])) this.#lookups.delete(digest)
    return paths
  }

  /** Reads the paths of a stored image. Returns undefined if a part of the image is missing. */
  async #read(name: string, target: Descriptor): Promise<Paths> {
    const manifest = await this.#images.findManifest(name, target)
    const bytes =
      manifest && (await this.#images.content.find(manifest.config.digest, DOCUMENT_BYTES_MAX))
    if (bytes === undefined) return undefined
    const { volumes } = parseImageConfig(bytes, `the config of ${name}`)
    if (isTooLong(volumes)) return volumes
    if (this.#stored.size >= LOOKUPS_MAX) this.#stored.clear()
    this.#stored.set(target.digest, volumes)
    return volumes
  }

  async #fetch({ image, registryAuth }: PullRequest, digest: string): Promise<Paths> {
    const fetch = {
      reference: parseReference(image),
      credentials: parseRegistryAuth(registryAuth),
      signal: AbortSignal.timeout(FETCH_TIMEOUT_MS),
    }
    let { mediaType, bytes } = await this.#registry.fetchManifest(fetch, digest)
    if (isIndexType(mediaType)) {
      const entries = parseIndex(bytes, `the index of ${image}`)
      const chosen = findManifest(entries, this.#images.platform) ?? entries[0]
      if (chosen === undefined) return undefined
      bytes = (await this.#registry.fetchManifest(fetch, chosen.digest)).bytes
    }
    const { config } = parseManifest(bytes, `the manifest of ${image}`)
    const { chunks } = await this.#registry.openBlob(fetch, config.digest, 0)
    const what = `the config of ${image}`
    return parseImageConfig(await readDocument(chunks, what), what).volumes
  }
}

function isTooLong(paths: readonly string[]): boolean {
  return paths.join().length > KEPT_LENGTH_MAX
}
