/**
 * ImageExchange: sends images of this node to other nodes of the swarm, and gets images from them.
 * It exists as long as the node belongs to the swarm. A manager sends images through its listener
 * for control traffic. A worker has a separate port for them (`image-port.ts`).
 */
import type { ImageSharing } from '../../agent/runtime/image-sharing.ts'
import type { Log } from '../../lib/log.ts'
import { imagePeersService } from '../../proto/gen/images.ts'
import { newClient } from '../../proto/grpc.ts'
import { type Identity, transportOf } from '../identity/identity.ts'
import { readClaims } from '../io/certificate.ts'
import { askManagers } from '../membership/join.ts'
import { ImagePort } from './image-port.ts'
import { ImageReader } from './image-reader.ts'
import { ImageServer } from './image-server.ts'

export type ImageExchangeOptions = {
  readonly sharing: ImageSharing
  readonly identity: () => Identity
  /**
   * Returns the addresses of the managers. This node asks them, in this order, which other nodes
   * have an image.
   */
  readonly listManagers: () => readonly string[]
  readonly log: Log
}

const CHECK_MS = 5_000

export class ImageExchange {
  readonly server: ImageServer
  readonly #options: ImageExchangeOptions
  readonly #port: ImagePort

  constructor(options: ImageExchangeOptions) {
    const { sharing, listManagers, log } = options
    const { claims, record } = options.identity()
    const { nodeId, clusterId } = claims
    const identity = (): ReturnType<typeof transportOf> => transportOf(options.identity())
    this.#options = options
    this.server = new ImageServer({
      ...{ clusterId, sharing, readClaims, log },
      checkReader: (reader, image) =>
        askManagers(listManagers(), identity(), (channel) =>
          newClient(channel, imagePeersService).checkReader(
            { nodeId: reader, image },
            { deadlineMs: CHECK_MS },
          ),
        ),
    })
    this.#port = new ImagePort({
      ...{ nodeId, clusterId, listen: record.listenAddr, identity, readClaims, log },
      server: this.server,
    })
    sharing.connect(new ImageReader({ identity, listManagers, log }))
  }

  /** Whether this node's own port for images is open. A manager does not need it. */
  get isOpen(): boolean {
    return this.#port.isOpen
  }

  /**
   * Opens the port on which a worker sends images to other nodes. Does nothing if the port is
   * already open, or if it is reserved for a manager on this node.
   */
  open(): Promise<void> {
    return this.#port.open()
  }

  /**
   * Closes the port on which this node sends images while it is a worker. A manager on this node
   * can then listen on the port. It stays closed until `reclaimPort` is called.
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
    this.#options.sharing.connect(undefined)
    // Close the port with `yield`, which also keeps a later call of `open` from reopening it.
    await this.#port.yield()
  }
}
