/**
 * Serves this node's images to other nodes. If an image is still being pulled, its blobs are
 * relayed as they arrive. Only blobs of the requested image are served. The caller must first check
 * that the requesting node needs the image.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { formatReference, parseReference } from '../../lib/docker/image-reference.ts'
import { SwarmError } from '../../lib/errors.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { isPublicImage, isUnpublishedImage } from '../containerd/labels.ts'
import type {
  FindBuiltName,
  HeldImageLists,
  ImagePartEvent,
  ImagePartRequest,
  ImagePeers,
  ImageSharing,
  ListNeeded,
} from '../runtime/image-sharing.ts'
import { HeldImages } from './held-images.ts'
import type { Images } from './images.ts'

type Options = { readonly hasCredentials: boolean; readonly signal: AbortSignal }
type Part = Extract<ImagePartEvent, { readonly kind: 'found' }>
type Stored = {
  readonly name: string
  readonly digest: string
  readonly mediaType: string
  readonly isUnpublished: boolean
}

const POLL_INTERVAL_MS = 100
/**
 * If another node requests an image that this node lacks, this node might be about to pull it: a
 * task with the same image can be assigned here slightly later. This is how long to wait for such a
 * pull to begin, in milliseconds.
 */
const PULL_START_WAIT_MS = 5_000

export class SharedImages implements ImageSharing {
  readonly #client: ContainerdClient
  readonly #images: Images
  readonly #store: string
  readonly #held: HeldImages

  /**
   * `store` is the folder with containerd's blobs. It lets this node serve blobs that are still
   * downloading. If the folder is missing, only complete blobs are served.
   */
  constructor(client: ContainerdClient, images: Images, store: string) {
    this.#client = client
    this.#images = images
    this.#store = store
    this.#held = new HeldImages(images)
  }

  connect(peers: ImagePeers | undefined): void {
    this.#images.connect(peers)
  }

  async *read(request: ImagePartRequest, options: Options): AsyncGenerator<ImagePartEvent, void> {
    const { image, digest, isHolder } = request
    const { signal } = options
    const beginMs = isHolder === true ? 0 : PULL_START_WAIT_MS
    const sinceMs = performance.now()
    let wasOther = false
    for (;;) {
      const result = await this.#find(request, options)
      const found = result === 'other' ? undefined : result
      if (found !== undefined && found.kind === 'found') {
        yield found
        return
      }
      // `#find` returns `other` if the local image lacks the requested blob. A pull might be about
      // to replace that image, so search once more before answering `not-found`.
      const isOther = result === 'other' && wasOther
      wasOther = result === 'other'
      if (isOther || (found === undefined && performance.now() - sinceMs >= beginMs))
        throw new SwarmError(
          'not-found',
          `this node does not have ${digest || 'the image'} of ${image}`,
        )
      yield found ?? { kind: 'waiting', progress: 0 }
      await delay(POLL_INTERVAL_MS, undefined, { signal })
    }
  }

  async listHeld(): Promise<HeldImageLists> {
    return this.#held.list((await this.#client.images.list({ filters: [] }, inNamespace())).images)
  }

  keepCopy(image: string, signal: AbortSignal): Promise<void> {
    return this.#images.keepCopy(image, signal)
  }

  watchLoaded(onChange: () => Promise<void>): void {
    this.#images.watchTags(onChange)
  }

  askBeforeCleanUp(listNeeded: ListNeeded): void {
    this.#images.askBeforeCleanUp(listNeeded)
  }

  askBeforePull(findBuiltName: FindBuiltName): void {
    this.#images.hub.askWith(findBuiltName)
  }

  /**
   * Finds the requested blob of an image. Returns undefined if this node does not have the image at
   * all. Returns `other` if an image with this name exists but lacks the blob. That happens if the
   * local image is older or was built for another platform.
   */
  async #find(
    request: ImagePartRequest,
    options: Options,
  ): Promise<ImagePartEvent | 'other' | undefined> {
    const reference = parseReference(request.image)
    const name = formatReference(reference)
    const stored = await this.#findStored(name, reference.digest, options)
    const part = stored && (await this.#findPart(stored, request, options))
    if (part !== undefined) return part
    for (const pull of this.#images.listPulls(name, reference.digest)) {
      if (pull.isPrivate && !options.hasCredentials) throw refusal(request.image)
      const document = pull.documents.find(
        ({ digest }, at) => digest === request.digest || (request.digest === '' && at === 0),
      )
      if (document !== undefined) {
        const { digest, mediaType, bytes, isUnpublished } = document
        return {
          kind: 'found',
          digest,
          mediaType,
          isUnpublished,
          chunks: once(bytes.subarray(request.offset)),
        }
      }
      if (pull.parts?.has(request.digest) === false) continue
      const isHere = pull.parts !== undefined && (await this.#images.content.has(request.digest))
      if (isHere) return this.#open(request, '', options)
      const chunks = await this.#images
        .findRunningBlob(request.digest)
        ?.follow(this.#store, request.offset, options.signal)
      if (chunks === undefined) return { kind: 'waiting', progress: pull.measure() }
      return { kind: 'found', digest: request.digest, mediaType: '', chunks }
    }
    return stored && 'other'
  }

  /**
   * Finds a stored image by its name. If `digest` is given, the name does not matter, and the image
   * with this digest is returned.
   */
  async #findStored(
    wanted: string,
    digest: string | undefined,
    { hasCredentials }: Options,
  ): Promise<Stored | undefined> {
    const filters = [digest === undefined ? `name=="${wanted}"` : `target.digest=="${digest}"`]
    const { images } = await this.#client.images.list({ filters }, inNamespace())
    const [first] = images
    if (first?.target === undefined) return undefined
    if (!hasCredentials && !images.every(isPublicImage)) throw refusal(wanted)
    const { target, name } = first
    const isUnpublished = images.some(isUnpublishedImage)
    return { name, digest: target.digest, mediaType: target.mediaType, isUnpublished }
  }

  async #findPart(
    { name, digest, mediaType, isUnpublished }: Stored,
    request: ImagePartRequest,
    options: Options,
  ): Promise<Part | undefined> {
    const wanted = request.digest || digest
    const isTarget = wanted === digest
    const manifest = isTarget
      ? undefined
      : await this.#images.findParts(name, { digest, mediaType })
    if (!isTarget && manifest?.has(wanted) !== true) return undefined
    if (!(await this.#images.content.has(wanted))) return undefined
    const part = this.#open({ ...request, digest: wanted }, isTarget ? mediaType : '', options)
    return { ...part, isUnpublished }
  }

  #open({ digest, offset }: ImagePartRequest, mediaType: string, { signal }: Options): Part {
    return {
      kind: 'found',
      digest,
      mediaType,
      chunks: this.#images.content.read(digest, signal, offset),
    }
  }
}

function refusal(image: string): SwarmError {
  return new SwarmError(
    'permission-denied',
    `${image} may have been pulled with credentials, and the task on this node has none`,
  )
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array, void> {
  yield bytes
}
