/**
 * ImagePort is the listener through which a worker serves images to other nodes. A manager serves
 * images through its cluster listener instead. Both listeners use the same port number, so
 * ImagePort is closed while the node is a manager.
 *
 * If another program is using the port, the worker still runs, and other nodes get their images
 * elsewhere.
 */
import { messageOf } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { Listener } from '../io/listener.ts'
import type { TransportIdentity } from '../io/node-tls.ts'
import type { ImageServer } from './image-server.ts'

export type ImagePortOptions = {
  readonly nodeId: string
  readonly clusterId: string
  readonly listen: string
  readonly identity: () => TransportIdentity
  readonly readClaims: (certificate: Uint8Array) => CertificateClaims
  readonly server: ImageServer
  readonly log: Log
}

/** The minimum time between attempts to open the port while another program is using it. */
const RETRY_MS = 60_000

export class ImagePort {
  readonly #options: ImagePortOptions
  #listener: Listener | undefined
  #retryAtMs = 0
  /**
   * Whether the worker's listener for serving images must stay closed. True on a manager, whose
   * main listener uses the same port and also serves images.
   */
  #isYielded = false

  constructor(options: ImagePortOptions) {
    this.#options = options
  }

  get isOpen(): boolean {
    return this.#listener !== undefined
  }

  /**
   * Starts listening for image requests from other nodes. Does nothing if the listener is already
   * open, or if an attempt has failed recently.
   */
  async open(): Promise<void> {
    const isOpen = this.#isYielded || this.#listener !== undefined
    if (isOpen || performance.now() < this.#retryAtMs) return
    const { nodeId, clusterId, listen, identity, readClaims, server, log } = this.#options
    const listener = new Listener({
      nodeId,
      listen,
      identity,
      readClaims,
      log,
      findRole: (claims) => (claims.clusterId === clusterId ? claims.role : undefined),
    })
    server.addTo(listener.members)
    this.#listener = listener
    try {
      await listener.listen()
    } catch (error) {
      await this.close()
      const isFirst = this.#retryAtMs === 0
      this.#retryAtMs = performance.now() + RETRY_MS
      const reason = messageOf(error)
      if (isFirst) log.warn({ listen, reason }, 'cannot serve images to other nodes')
    }
  }

  /**
   * Closes the listener that serves images, until `reclaim` is called. On promotion, this frees the
   * port for the manager's listener.
   */
  async yield(): Promise<void> {
    this.#isYielded = true
    await this.close()
  }

  reclaim(): void {
    this.#isYielded = false
  }

  /** Switches new connections to the node's renewed certificate. */
  renewed(): void {
    this.#listener?.renewed()
  }

  async close(): Promise<void> {
    const listener = this.#listener
    this.#listener = undefined
    await listener?.close()
  }
}
