/**
 * ImageExchange sends this node's images to other nodes and fetches images from them. It exists as
 * long as the node is in the swarm. A manager serves images on its cluster management port. A
 * worker opens a separate port for images (`image-port.ts`).
 */
import type { ImageSharing } from '../../engine/runtime/image-sharing.ts'
import type { Log } from '../../lib/log.ts'
import { getPeerAddr } from '../../manager/model/node.ts'
import { imageContentService, imagePeersService } from '../../proto/gen/images.ts'
import { newClient } from '../../proto/grpc.ts'
import { type Identity, transportOf } from '../identity/identity.ts'
import { askManagersPatiently } from '../io/ask-managers.ts'
import { readClaims } from '../io/certificate.ts'
import { ImageCopier, type ImageCopierOptions } from './image-copier.ts'
import { ImagePort } from './image-port.ts'
import { ImageReader, openImageChannel } from './image-reader.ts'
import { ImageServer, type ImageServerOptions } from './image-server.ts'

export type ImageExchangeOptions = {
  readonly sharing: ImageSharing
  readonly identity: () => Identity
  /**
   * Returns the managers' addresses, in the order to try them when asking which nodes have an
   * image.
   */
  readonly listManagers: () => readonly string[]
  readonly findLeaderView: ImageCopierOptions['findLeaderView']
  readonly addOthers?: ImageServerOptions['addOthers']
  readonly log: Log
}

/** A copy that takes longer is tried again later. */
const COPY_MS: number = 2 * 3_600_000

export class ImageExchange {
  readonly server: ImageServer
  readonly #options: ImageExchangeOptions
  readonly #port: ImagePort
  readonly #copier: ImageCopier

  constructor(options: ImageExchangeOptions) {
    const { sharing, listManagers, log } = options
    const { claims, record } = options.identity()
    const { nodeId, clusterId } = claims
    const identity = (): ReturnType<typeof transportOf> => transportOf(options.identity())
    this.#options = options
    this.server = new ImageServer({
      clusterId,
      sharing,
      readClaims,
      log,
      addOthers: options.addOthers,
      checkReader: (reader, image) =>
        askManagersPatiently(listManagers(), identity(), (channel, deadlineMs) =>
          newClient(channel, imagePeersService).checkReader(
            { nodeId: reader, image },
            { deadlineMs },
          ),
        ),
    })
    this.#port = new ImagePort({
      nodeId,
      clusterId,
      listen: record.listenAddr,
      identity,
      readClaims,
      log,
      server: this.server,
    })
    this.#copier = new ImageCopier({
      findLeaderView: options.findLeaderView,
      log,
      copyTo: async (node, image, signal) => {
        const channel = openImageChannel(identity(), { nodeId: node.id, addr: getPeerAddr(node) })
        await newClient(channel, imageContentService)
          .keep({ image }, { signal, deadlineMs: COPY_MS })
          .finally(() => channel.close())
      },
    })
    sharing.connect(new ImageReader({ identity, listManagers, log }))
  }

  /**
   * Whether this node is listening on the port on which workers serve images to other nodes.
   * Managers serve images on their cluster port instead.
   */
  get isOpen(): boolean {
    return this.#port.isOpen
  }

  /**
   * Opens the port on which a worker serves images to other nodes, unless it is already open. Does
   * nothing on a manager, which serves images through its main listener on that port.
   */
  open(): Promise<void> {
    return this.#port.open()
  }

  /**
   * Stops serving images on the worker's own listener until `reclaimPort` is called. Call this on
   * promotion, because the manager's listener needs the same port.
   */
  yieldPort(): Promise<void> {
    return this.#port.yield()
  }

  reclaimPort(): void {
    this.#port.reclaim()
  }

  renewed(): void {
    this.#port.renewed()
  }

  async close(): Promise<void> {
    this.#copier.close()
    this.#options.sharing.connect(undefined)
    // `yield()` closes the image-sharing port and makes it ignore `open()` calls.
    await this.#port.yield()
  }
}
