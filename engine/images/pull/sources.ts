/**
 * Downloads image blobs from other nodes in the swarm, falling back to the registry. As a result,
 * the registry usually serves an image only once, and tasks can start while the registry is down.
 * Every digest is verified, so other nodes cannot tamper with an image.
 *
 * The registry is tried first in two cases:
 * - A tag must be resolved. The tag might have moved since other nodes pulled the image.
 * - The pull uses credentials. Only the registry can validate them.
 *
 * If requests to a few nodes hang and then fail, the download turns to the registry early, to avoid
 * more delay. Docker Hub is never asked for an image that was built in the swarm.
 */

import { DOCKER_HUB, formatFamiliar, referenceTarget } from '../../../lib/docker/image-reference.ts'
import { isCode, SwarmError } from '../../../lib/errors.ts'
import type { Log } from '../../../lib/log.ts'
import { readDocument } from '../../files/document.ts'
import type {
  ImageLocation,
  ImagePartStream,
  ImagePeer,
  ImagePeers,
} from '../../runtime/image-sharing.ts'
import { matchesDigest, mediaTypeOf } from '../format/manifest.ts'
import type { BlobStream, Fetch, FetchedManifest, Registry } from '../registry/registry.ts'

/**
 * A request for an image's data. `peers` lets other nodes supply the data in place of the registry.
 */
export type SharedFetch = Fetch & {
  readonly peers?: PeerReader | undefined
  /** Set for a second copy. It comes only from other nodes, and may be for any platform. */
  readonly isCopy?: boolean
}

/** The time in milliseconds after which a request to another node for image data counts as slow. */
const SLOW_MS = 2_000
/**
 * An image download falls back to the registry once slow requests (`SLOW_MS`) to this many nodes
 * have failed.
 */
const SLOW_MAX = 2

export class ImageSources {
  readonly #registry: Pick<Registry, 'fetchManifest' | 'openBlob'>

  constructor(registry: Pick<Registry, 'fetchManifest' | 'openBlob'>) {
    this.#registry = registry
  }

  /**
   * Fetches an image manifest from another node or the registry. Takes the same parameters as
   * `Registry.fetchManifest`.
   */
  async fetchManifest(
    fetch: SharedFetch,
    target: string = referenceTarget(fetch.reference),
  ): Promise<FetchedManifest> {
    const { peers, signal } = fetch
    const digest = target.includes(':') ? target : ''
    const isRegistryFirst = digest === '' || fetch.credentials !== undefined
    const found = isRegistryFirst ? undefined : await peers?.readDocument(digest, signal)
    if (found !== undefined) return found
    try {
      await requireRegistry(fetch)
      return await this.#registry.fetchManifest(fetch, target)
    } catch (error) {
      if (signal.aborted) throw error
      // If the registry fails, retry the other nodes, because one of them may have received the
      // image in the meantime.
      peers?.reset(isCode(error, 'permission-denied'))
      const late = await peers?.readDocument(digest, signal)
      if (late === undefined) throw await withWhereabouts(error, fetch)
      return late
    }
  }

  /**
   * Fetches an image's layer or config from another node or the registry. Takes the same parameters
   * as `Registry.openBlob`.
   */
  async openBlob(fetch: SharedFetch, digest: string, offset: number): Promise<BlobStream> {
    const { peers, signal } = fetch
    const part = await peers?.open(digest, offset, signal)
    if (part !== undefined) return { offset, chunks: part.chunks }
    try {
      await requireRegistry(fetch)
      return await this.#registry.openBlob(fetch, digest, offset)
    } catch (error) {
      if (signal.aborted) throw error
      if (peers?.hasSkipped !== true) throw await withWhereabouts(error, fetch)
      peers.reset(isCode(error, 'permission-denied'))
      const late = await peers.open(digest, offset, signal)
      if (late === undefined) throw await withWhereabouts(error, fetch)
      return { offset, chunks: late.chunks }
    }
  }
}

/** Throws if the image's registry must not be asked for it. */
async function requireRegistry({ reference, peers, isCopy, signal }: SharedFetch): Promise<void> {
  const location = reference.registry === DOCKER_HUB ? await peers?.locate(signal) : undefined
  if (!(isCopy || location?.isPrivate || location?.isUnknown)) return
  const message = location?.isUnknown
    ? `no manager says whether image ${formatFamiliar(reference)} was built in the swarm, so Docker Hub is not asked yet`
    : 'no node sent it: check the nodes with tsswarm doctor, or build and deploy it again'
  throw new SwarmError('unavailable', message, { retriable: true })
}

/** Names the nodes that have a built or loaded image in the error of its download. */
async function withWhereabouts(
  cause: unknown,
  { reference, peers, signal }: SharedFetch,
): Promise<unknown> {
  const whereabouts = (await peers?.locate(signal))?.whereabouts
  if (!whereabouts || !(cause instanceof SwarmError)) return cause
  const { code, retriable, facts } = cause
  const message = `image ${formatFamiliar(reference)} is ${whereabouts}; ${cause.message}`
  return new SwarmError(code, message, { cause, retriable, facts })
}

/** Reads one image's blobs from other nodes. A node that fails is passed over until `reset`. */
export class PeerReader {
  readonly #peers: ImagePeers
  readonly #image: string
  readonly #log: Log
  readonly #failed = new Set<string>()
  #found: Promise<ImageLocation> | undefined
  #isDistrusted = false
  /**
   * Whether any data of this image came from another node, and so might be corrupt. The flag stays
   * set after a switch to the registry, because a partly downloaded layer can still contain such
   * data.
   */
  #isUsed = false
  #isRefused = false
  /**
   * The number of slow nodes so far. A node is slow if a request to it took longer than `SLOW_MS`
   * and then failed.
   */
  #slowCount = 0
  /**
   * Whether to ask every other node for the image, even if that is slow. Set once the download from
   * the registry has failed.
   */
  #triesAllPeers = false
  #hasSkipped = false

  /** `image` is the name of the image as it is written in the task's spec. */
  constructor(peers: ImagePeers, image: string, log: Log) {
    this.#peers = peers
    this.#image = image
    this.#log = log
  }

  /** Whether any of the image's data may have come from other nodes. */
  get isUsed(): boolean {
    return this.#isUsed
  }

  /**
   * True if this download switched to the registry early, without asking every node that might have
   * the image.
   */
  get hasSkipped(): boolean {
    return this.#hasSkipped
  }

  /** Returns the managers' answer about the image. They are asked again only after `reset`. */
  locate(signal: AbortSignal): Promise<ImageLocation> {
    this.#found ??= this.#peers.find(this.#image, signal)
    return this.#found
  }

  /**
   * Returns an image blob from the first node that has it. Returns undefined if none does, and the
   * caller then tries the registry. To save time, the search skips recently unreachable nodes. It
   * also stops once `SLOW_MAX` nodes have failed after a long wait.
   */
  async open(
    digest: string,
    offset: number,
    signal: AbortSignal,
  ): Promise<ImagePartStream | undefined> {
    if (this.#isDistrusted) return undefined
    for (const peer of (await this.locate(signal)).peers) {
      if (this.#failed.has(peer.nodeId)) continue
      if (!this.#triesAllPeers && (peer.isSilent === true || this.#slowCount >= SLOW_MAX)) {
        this.#hasSkipped = true
        continue
      }
      const sinceMs = performance.now()
      try {
        const request = { image: this.#image, digest, offset, isRefused: this.#isRefused }
        const part = await peer.read(request, signal)
        this.#isUsed = true
        return { ...part, chunks: this.#watch(peer, part.chunks, signal) }
      } catch (error) {
        if (signal.aborted) throw error
        // Count a node as slow only once, even if several parallel layer downloads from that node
        // fail.
        const isFirst = !this.#failed.has(peer.nodeId)
        if (isFirst && performance.now() - sinceMs > SLOW_MS) this.#slowCount += 1
        this.#fail(peer, error)
      }
    }
    return undefined
  }

  /**
   * Fetches the manifest or index with this digest from another node. If `digest` is empty, the
   * image's top-level manifest or index is fetched. Returns undefined if no node has it.
   */
  async readDocument(digest: string, signal: AbortSignal): Promise<FetchedManifest | undefined> {
    for (;;) {
      const part = await this.open(digest, 0, signal)
      if (part === undefined) return undefined
      const bytes = await readDocument(part.chunks, 'a manifest').catch((error: unknown) => {
        if (signal.aborted) throw error
        // `resource-exhausted` means that the other node sent an oversized manifest. Treat that as
        // bad data, and stop fetching this image from other nodes. After any other error, such as a
        // lost connection, try the next node.
        if (isCode(error, 'resource-exhausted')) this.distrust()
        return undefined
      })
      if (bytes === undefined) continue
      if (matchesDigest(bytes, part.digest) && (digest === '' || digest === part.digest))
        return {
          bytes,
          digest: part.digest,
          isUnpublished: part.isUnpublished,
          mediaType: part.mediaType || mediaTypeOf(bytes, `the manifest of ${this.#image}`),
        }
      this.distrust()
    }
  }

  /** Stops using other nodes for this image, because one of them sent bad data. */
  distrust(): void {
    this.#log.warn({ image: this.#image }, 'another node sent invalid data for an image')
    this.#isDistrusted = true
    this.#hasSkipped = false
  }

  /**
   * Called after a download from the registry has failed. Makes all peers usable as image sources
   * again, even those that failed or were skipped.
   *
   * `isRefused` means that the registry rejected this node's credentials. To respect that decision,
   * peers then serve only public images.
   */
  reset(isRefused: boolean): void {
    this.#isRefused = isRefused
    this.#found = undefined
    this.#isDistrusted = false
    this.#failed.clear()
    this.#triesAllPeers = true
    this.#hasSkipped = false
  }

  /**
   * Relays image data from another node. If that node fails, the method throws a retriable error, so
   * that the download resumes from a different node or the registry. If neither has the image, the
   * same node is asked again.
   */
  async *#watch(
    peer: ImagePeer,
    chunks: AsyncGenerator<Uint8Array, void>,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array, void> {
    try {
      yield* chunks
    } catch (cause) {
      if (signal.aborted) throw cause
      this.#fail(peer, cause)
      this.#hasSkipped = true
      throw new SwarmError('unavailable', `the transfer from node ${peer.nodeId} was interrupted`, {
        cause,
        retriable: true,
      })
    }
  }

  #fail({ nodeId }: ImagePeer, error: unknown): void {
    this.#failed.add(nodeId)
    this.#log.info(
      { image: this.#image, node: nodeId, error: String(error) },
      'another node did not send the image',
    )
  }
}
