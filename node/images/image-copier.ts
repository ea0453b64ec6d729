/**
 * ImageCopier runs on the leader, and asks nodes to fetch the images that have only one copy.
 * `manager/model/images/copies.ts` chooses the images and the nodes. Nothing is stored, so a new
 * leader simply looks again.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { formatReference } from '../../lib/docker/image-reference.ts'
import { messageOf } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { listScarceImages } from '../../manager/model/images/copies.ts'
import { nameOfNode } from '../../manager/model/node.ts'
import type { View } from '../../manager/store/view.ts'
import type { Node } from '../../proto/gen/objects.ts'

export type ImageCopierOptions = {
  /** Returns the swarm's state if this node is the leader. */
  readonly findLeaderView: () => View | undefined
  /** Resolves when the node has the image. */
  readonly copyTo: (node: Node, image: string, signal: AbortSignal) => Promise<void>
  readonly log: Log
}

type Attempts = { count: number; nextMs: number }

const LOOK_MS = 2 * SECOND_MS
/** The first pause after an attempt. After a success, it lets the node report its copy. */
const PAUSE_MS = 15 * SECOND_MS
const PAUSE_MAX_MS = 10 * MINUTE_MS
const COPIES_AT_ONCE = 2

export class ImageCopier {
  readonly #options: ImageCopierOptions
  readonly #closed = new AbortController()
  readonly #timer = setInterval(() => this.#look(), LOOK_MS).unref()
  /** Has an entry for each image that needed a copy at the last look. */
  #attempts: ReadonlyMap<string, Attempts> = new Map()
  #running = 0

  constructor(options: ImageCopierOptions) {
    this.#options = options
  }

  close(): void {
    clearInterval(this.#timer)
    this.#closed.abort()
  }

  #look(): void {
    const view = this.#options.findLeaderView()
    const next = new Map<string, Attempts>()
    for (const { reference, takers } of view === undefined ? [] : listScarceImages(view)) {
      const image = formatReference(reference)
      const attempts = this.#attempts.get(image)
      next.set(image, attempts ?? { count: 0, nextMs: 0 })
      // A new image waits for the next look, because its tasks may bring it to a second node.
      if (attempts === undefined || performance.now() < attempts.nextMs) continue
      const taker = takers[attempts.count % takers.length]
      if (taker !== undefined && this.#running < COPIES_AT_ONCE)
        void this.#copy(taker, image, attempts)
    }
    this.#attempts = next
  }

  async #copy(taker: Node, image: string, attempts: Attempts): Promise<void> {
    const { copyTo, log } = this.#options
    const { signal } = this.#closed
    const node = nameOfNode(taker)
    this.#running += 1
    attempts.nextMs = Infinity
    try {
      await copyTo(taker, image, signal)
      log.info({ image, node }, 'image copied to a second node')
    } catch (error) {
      if (!signal.aborted)
        log.warn(
          { image, node, reason: messageOf(error) },
          'could not copy an image to a second node',
        )
    }
    this.#running -= 1
    attempts.nextMs = performance.now() + Math.min(PAUSE_MS * 2 ** attempts.count, PAUSE_MAX_MS)
    attempts.count += 1
  }
}
