/**
 * ImageServer sends this node's images to other nodes. The requesting node must have a certificate
 * from this swarm. A manager must also confirm that that node needs the image. Concurrent
 * transfers are limited, because each needs memory. It also takes the leader's requests for copies.
 */
import type { ImagePartEvent, ImageSharing } from '../../engine/runtime/image-sharing.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import {
  emptyImagePart,
  type ImageKept,
  type ImagePart,
  type ImageReader,
  imageContentService,
  type ReadImage,
} from '../../proto/gen/images.ts'
import { addService, type RpcServer } from '../../proto/grpc.ts'
import type { CallContext, ServerStream } from '../../proto/rpc.ts'
import { getPeerId, type PeerCheck } from '../io/peer-caller.ts'
import { compressParts } from './compressed-parts.ts'

export type ImageServerOptions = PeerCheck & {
  readonly sharing: Pick<ImageSharing, 'read' | 'keepCopy'>
  /** Asks a manager whether the node `nodeId` is allowed to download the image from this node. */
  readonly checkReader: (nodeId: string, image: string) => Promise<ImageReader>
  /** Adds the services that share the port with the images. */
  readonly addOthers?: ((server: RpcServer, check: PeerCheck) => void) | undefined
  readonly log: Log
}

/**
 * The maximum number of concurrent image transfers to other nodes. Each needs a few MiB of memory.
 * At the limit, other nodes wait or try a different source.
 */
const TRANSFERS_MAX = 12
/**
 * The manager must approve each image transfer. An image is requested in several parts, so the
 * manager's answer is cached for this many milliseconds.
 */
const PERMISSION_TTL_MS = 10_000
const PERMISSIONS_MAX = 1_000

type CachedPermission = { readonly reader: Promise<ImageReader>; readonly untilMs: number }

export class ImageServer {
  readonly #options: ImageServerOptions
  readonly #permissions = new Map<string, CachedPermission>()
  #transfers = 0

  constructor(options: ImageServerOptions) {
    this.#options = options
  }

  addTo(server: RpcServer): void {
    const { log, addOthers } = this.#options
    addOthers?.(server, this.#options)
    addService(
      server,
      imageContentService,
      {
        read: (request, stream, call) => this.#read(request, stream, call),
        keep: ({ image }, call) => this.#keep(image, call),
      },
      {
        admit: (_, call) => void getPeerId(call, this.#options),
        onError: (error) => log.error({ error }, 'could not send an image because of a bug'),
      },
    )
  }

  async #keep(image: string, { certificate, signal }: CallContext): Promise<ImageKept> {
    const { readClaims, sharing } = this.#options
    if (certificate === undefined || readClaims(certificate).role !== 'manager')
      throw new SwarmError('permission-denied', 'only a manager may ask for a copy of an image')
    await sharing.keepCopy(image, signal)
    return {}
  }

  async #read(
    request: ReadImage,
    stream: ServerStream<ImagePart>,
    call: CallContext,
  ): Promise<void> {
    const nodeId = getPeerId(call, this.#options)
    // Send an empty message right away to show that this node is reachable. On a busy node, the
    // permission check and image lookup can outlast the peer's timeout for the first message.
    await stream.send(emptyImagePart)
    const { allowed, credentials } = await this.#check(nodeId, request.image)
    if (!allowed)
      throw new SwarmError(
        'permission-denied',
        `node ${nodeId} has no task with the image ${request.image}`,
      )
    const { refused: isRefused, holder: isHolder, acceptsZstd: _accepts, ...others } = request
    const part = { ...others, isRefused, isHolder }
    const options = { hasCredentials: credentials && !isRefused, signal: call.signal }
    for await (const event of this.#options.sharing.read(part, options))
      if (event.kind === 'found') await this.#send(event, stream)
      else await stream.send({ ...emptyImagePart, progress: event.progress })
  }

  async #send(
    {
      digest,
      mediaType,
      chunks,
      isUnpublished = false,
    }: Extract<ImagePartEvent, { readonly kind: 'found' }>,
    stream: ServerStream<ImagePart>,
  ): Promise<void> {
    if (this.#transfers >= TRANSFERS_MAX) {
      // Close the `chunks` generator so that it closes the image file.
      await chunks.return()
      throw new SwarmError(
        'resource-exhausted',
        'this node is already sending images to too many nodes',
        {
          retriable: true,
        },
      )
    }
    this.#transfers += 1
    try {
      await stream.send({ ...emptyImagePart, digest, mediaType, unpublished: isUnpublished })
      for await (const part of compressParts(chunks)) await stream.send(part)
    } finally {
      this.#transfers -= 1
      await chunks.return()
    }
  }

  #check(nodeId: string, image: string): Promise<ImageReader> {
    const key = `${nodeId} ${image}`
    const nowMs = performance.now()
    const known = this.#permissions.get(key)
    if (known !== undefined && known.untilMs > nowMs) return known.reader
    const reader = this.#options.checkReader(nodeId, image)
    if (this.#permissions.size >= PERMISSIONS_MAX) this.#permissions.clear()
    this.#permissions.set(key, { reader, untilMs: nowMs + PERMISSION_TTL_MS })
    // Cache only successful permission checks. After a refusal or an error, the next request asks
    // the manager again.
    const forget = (): void => void this.#permissions.delete(key)
    reader.then(({ allowed }) => {
      if (!allowed) forget()
    }, forget)
    return reader
  }
}
