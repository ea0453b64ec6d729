/**
 * Finds and reads the blobs of the images that go into a backup. Each blob comes straight from a
 * node that has it, so the manager needs neither memory nor disk space for it.
 */
import type { MissingImage, SavedBlob, SavedImage } from '../../api/backup/swarm-backups.ts'
import { readDocument } from '../../engine/files/document.ts'
import {
  isIndexType,
  listImageEntries,
  parseIndex,
  parseManifest,
} from '../../engine/images/format/manifest.ts'
import type { ImagePartRequest, ImagePartStream } from '../../engine/runtime/image-sharing.ts'
import { defined } from '../../lib/assert.ts'
import { isCode, messageOf, SwarmError } from '../../lib/errors.ts'
import { throwIfAborted } from '../../lib/io/single-flight.ts'
import type { UnpublishedImage } from '../../manager/model/images/unpublished.ts'
import { nameOfNode } from '../../manager/model/node.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { checkBlob } from './contents.ts'

/** Opens a blob on this node or on another one. */
export type OpenPart = (node: Node, part: ImagePartRequest) => Promise<ImagePartStream>

type Source = { readonly image: string; readonly holders: readonly Node[] }
type Document = SavedBlob & { readonly mediaType: string; readonly bytes: Uint8Array }

const ANY_LINUX = { os: 'linux', architecture: '', variant: '' }

export class ImageBlobs {
  readonly images: SavedImage[] = []
  readonly missing: MissingImage[] = []
  readonly #blobs = new Map<string, SavedBlob & Source>()
  readonly #open: OpenPart
  readonly #signal: AbortSignal

  constructor(open: OpenPart, signal: AbortSignal) {
    this.#open = open
    this.#signal = signal
  }

  get blobs(): readonly SavedBlob[] {
    return [...this.#blobs.values()].map(({ digest, sizeBytes }) => ({ digest, sizeBytes }))
  }

  /** Notes the image's blobs, or notes the image as missing if no node sends its manifests. */
  async add({ name, pinned, isBuilt, holders }: UnpublishedImage): Promise<void> {
    try {
      const source = { image: pinned, holders }
      const top = await this.#readDocument(source, '')
      for (const { digest, sizeBytes } of [top, ...(await this.#listParts(source, top))])
        if (!this.#blobs.has(digest)) this.#blobs.set(digest, { digest, sizeBytes, ...source })
      const { digest, sizeBytes, mediaType } = top
      this.images.push({ name, isBuilt, mediaType, digest, sizeBytes })
    } catch (error) {
      throwIfAborted(this.#signal)
      this.missing.push({ name, reason: messageOf(error) })
    }
  }

  /** Yields the bytes of some of `blobs`. */
  async *read(wanted: readonly SavedBlob[]): AsyncGenerator<Uint8Array, void> {
    for (const { digest } of wanted) {
      const blob = defined(this.#blobs.get(digest), 'only the blobs of the images are read')
      const newError = (reason: string): Error =>
        new SwarmError('unavailable', `image ${blob.image} cannot be saved: ${reason}`)
      yield* checkBlob(blob, this.#readBlob(blob, newError), newError)
    }
  }

  async #listParts(source: Source, top: Document): Promise<readonly SavedBlob[]> {
    const listOwn = (manifest: Document): readonly SavedBlob[] => {
      const { config, layers } = parseManifest(manifest.bytes, `the manifest of ${source.image}`)
      return [manifest, config, ...layers]
    }
    if (!isIndexType(top.mediaType)) return listOwn(top)
    const entries = parseIndex(top.bytes, `the index of ${source.image}`)
    const parts: SavedBlob[] = []
    for (const { digest } of listImageEntries(entries, ANY_LINUX))
      try {
        parts.push(...listOwn(await this.#readDocument(source, digest)))
      } catch (error) {
        // An index may list platforms that were never loaded.
        if (!isCode(error, 'not-found')) throw error
      }
    if (parts.length === 0) throw new Error('no node has its files')
    return parts
  }

  async #readDocument({ image, holders }: Source, digest: string): Promise<Document> {
    const failures: string[] = []
    let isNowhere = false
    for (const node of holders)
      try {
        const part = await this.#open(node, newRequest(image, digest, 0))
        const bytes = await readDocument(part.chunks, `a manifest of ${image}`)
        return { digest: part.digest, mediaType: part.mediaType, sizeBytes: bytes.length, bytes }
      } catch (error) {
        isNowhere ||= isCode(error, 'not-found')
        failures.push(`${nameOfNode(node)}: ${messageOf(error)}`)
      }
    throw new SwarmError(isNowhere ? 'not-found' : 'unavailable', failures.join('; '))
  }

  /** If a node breaks off, the next one goes on at the same byte. */
  async *#readBlob(
    { image, holders, digest }: SavedBlob & Source,
    newError: (reason: string) => Error,
  ): AsyncGenerator<Uint8Array, void> {
    const failures: string[] = []
    let offset = 0
    for (const node of holders)
      try {
        for await (const data of (await this.#open(node, newRequest(image, digest, offset)))
          .chunks) {
          offset += data.length
          yield data
        }
        return
      } catch (error) {
        throwIfAborted(this.#signal)
        failures.push(`${nameOfNode(node)}: ${messageOf(error)}`)
      }
    throw newError(failures.join('; '))
  }
}

function newRequest(image: string, digest: string, offset: number): ImagePartRequest {
  return { image, digest, offset, isRefused: false, isHolder: true }
}
