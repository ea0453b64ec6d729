/**
 * ImageReader fetches images for this node's tasks from other nodes. A manager says which nodes
 * might have an image. Connections use mutual TLS, and the peer's certificate must match the node
 * that the manager named.
 */

import type {
  ImageLocation,
  ImagePartRequest,
  ImagePartStream,
  ImagePeers,
} from '../../engine/runtime/image-sharing.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import { SingleFlight } from '../../lib/io/single-flight.ts'
import { withTimeout } from '../../lib/io/timeout.ts'
import type { Log } from '../../lib/log.ts'
import {
  type ImagePeer as FoundPeer,
  type ImagePart,
  imageContentService,
  imagePeersService,
} from '../../proto/gen/images.ts'
import { type Channel, newChannel, newClient } from '../../proto/grpc.ts'
import { askManagersPatiently } from '../io/ask-managers.ts'
import { credentialsOf, type TransportIdentity } from '../io/node-tls.ts'
import { toDialAddress } from '../io/own-address.ts'
import { decompressPart } from './compressed-parts.ts'

export type ImageReaderOptions = {
  readonly identity: () => TransportIdentity
  readonly listManagers: () => readonly string[]
  readonly log: Log
  readonly timeouts?: Partial<Timeouts>
}

type Timeouts = {
  /** How long to wait for the peer's first message. */
  readonly answerMs: number
  /** How long to wait for each message from the sending node after its first one. */
  readonly silenceMs: number
  /**
   * The peer may still be downloading the image itself. This node waits for it, but gives up if the
   * peer's download makes no progress for this long.
   */
  readonly stallMs: number
}

const TIMEOUTS: Timeouts = { answerMs: 5_000, silenceMs: 20_000, stallMs: 15_000 }
/**
 * The flow-control window for receiving an image from another node. It is large enough to sustain 1
 * Gbit/s at a latency of 30 ms.
 */
const WINDOW_BYTES: number = 4 * 1024 * 1024
const KEEPALIVE_MS = 10_000
/**
 * How long an unreachable node is skipped as a source of images. Without this, every pull would
 * wait for a timeout if a firewall blocks that node. A skipped node is still tried if pulling from
 * the registry fails.
 */
const AVOID_MS = 300_000

export class ImageReader implements ImagePeers {
  readonly #options: ImageReaderOptions
  readonly #timeouts: Timeouts
  /**
   * The recently unreachable nodes, each mapped to the time when it stops being avoided as an image
   * source.
   */
  readonly #avoidUntilMs = new Map<string, number>()
  /** Tasks that start together share one question to the managers. */
  readonly #finds = new SingleFlight<ImageLocation>()

  constructor(options: ImageReaderOptions) {
    this.#options = options
    this.#timeouts = { ...TIMEOUTS, ...options.timeouts }
  }

  find(image: string, signal: AbortSignal): Promise<ImageLocation> {
    return this.#finds.join(image, signal, (shared) => this.#find(image, shared))
  }

  async #find(image: string, signal: AbortSignal): Promise<ImageLocation> {
    const { identity, listManagers, log } = this.#options
    try {
      const found = await askManagersPatiently(listManagers(), identity(), (channel, deadlineMs) =>
        newClient(channel, imagePeersService).find({ image }, { signal, deadlineMs }),
      )
      return {
        ...found,
        peers: found.peers.map((peer) => ({
          nodeId: peer.nodeId,
          isSilent: performance.now() < (this.#avoidUntilMs.get(peer.nodeId) ?? 0),
          read: (part, each) => this.read(peer, part, each),
        })),
      }
    } catch (error) {
      if (signal.aborted) throw error
      log.debug(
        { image, error: String(error) },
        'could not ask a manager which nodes have the image',
      )
      return { peers: [], isUnknown: true }
    }
  }

  /** Opens a blob on the given node. */
  async read(
    { nodeId, addr, holder }: FoundPeer,
    part: ImagePartRequest,
    signal: AbortSignal,
  ): Promise<ImagePartStream> {
    const channel = openImageChannel(this.#options.identity(), { nodeId, addr })
    try {
      const { isRefused: refused, ...request } = part
      const stream = newClient(channel, imageContentService).read(
        { ...request, refused, holder, acceptsZstd: true },
        { signal },
      )
      const messages = stream[Symbol.asyncIterator]()
      const first = await this.#untilFound(nodeId, messages)
      return {
        digest: first.digest,
        mediaType: first.mediaType,
        isUnpublished: first.unpublished,
        chunks: this.#receive(first, messages, () => channel.close()),
      }
    } catch (error) {
      channel.close()
      throw error
    }
  }

  /**
   * Waits until the other node has the requested part of the image. Throws SwarmError `unavailable`
   * if the other node sends nothing, or if its own download has made no progress for `stallMs`.
   */
  async #untilFound(nodeId: string, messages: AsyncIterator<ImagePart>): Promise<ImagePart> {
    const { answerMs, silenceMs, stallMs } = this.#timeouts
    let message = await next(messages, answerMs).catch((error: unknown) => {
      if (isCode(error, 'unavailable')) this.#avoidUntilMs.set(nodeId, performance.now() + AVOID_MS)
      throw error
    })
    this.#avoidUntilMs.delete(nodeId)
    let changedMs = performance.now()
    while (message !== undefined && message.digest === '') {
      const { progress } = message
      message = await next(messages, silenceMs)
      if (message?.progress !== progress) changedMs = performance.now()
      else if (performance.now() - changedMs > stallMs)
        throw new SwarmError('unavailable', 'the other node is making no progress with the image')
    }
    if (message === undefined) throw new SwarmError('unavailable', 'the other node sent nothing')
    return message
  }

  async *#receive(
    first: ImagePart,
    messages: AsyncIterator<ImagePart>,
    close: () => void,
  ): AsyncGenerator<Uint8Array, void> {
    try {
      for (
        let message: ImagePart | undefined = first;
        message !== undefined;
        message = await next(messages, this.#timeouts.silenceMs)
      )
        if (message.data.length > 0) yield await decompressPart(message)
    } finally {
      close()
    }
  }
}

/** Opens a channel to the port on which a node serves images. The caller closes it. */
export function openImageChannel(
  identity: TransportIdentity,
  { nodeId, addr }: Omit<FoundPeer, 'holder'>,
): Channel {
  return newChannel(toDialAddress(addr), {
    credentials: credentialsOf(identity, nodeId),
    keepaliveTimeMs: KEEPALIVE_MS,
    keepaliveTimeoutMs: KEEPALIVE_MS,
    windowBytes: WINDOW_BYTES,
  })
}

/**
 * Returns the next message, or undefined at the end of the stream. Throws SwarmError `unavailable`
 * if no message arrives in time.
 */
async function next(
  messages: AsyncIterator<ImagePart>,
  withinMs: number,
): Promise<ImagePart | undefined> {
  const { value, done } = await withTimeout(
    messages.next(),
    withinMs,
    () => new SwarmError('unavailable', `no data within ${withinMs / 1_000} s`),
  )
  return done === true ? undefined : value
}
