/** Pulls the images that a node needs to take over a volume's tasks. */
import { setTimeout as delay } from 'node:timers/promises'
import { MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import { messageOf, refusal, SwarmError } from '../../../lib/errors.ts'
import type { Log } from '../../../lib/log.ts'
import type { VolumeOrder, WantedImage } from '../../../proto/gen/volumes.ts'

export type WantedImagesOptions = {
  /** Pulls the image if the node lacks it, and protects it from pruning for a while. */
  readonly provideImage: (
    image: WantedImage,
    volumeId: string,
    signal: AbortSignal,
  ) => Promise<void>
  readonly log: Log
  /** The pause after a temporary failure. Only tests set it. */
  readonly pauseMs?: number
}

const PULLS_MAX = 4
const PAUSE_MS = 2 * SECOND_MS

export class WantedImages {
  readonly #options: WantedImagesOptions
  readonly #closing = new AbortController()
  /** When each image may be looked for again. */
  readonly #nextMs = new Map<string, number>()

  constructor(options: WantedImagesOptions) {
    this.#options = options
  }

  /** Resolves when the node has the images of an order that needs them. */
  async provide(order: VolumeOrder, signal: AbortSignal): Promise<void> {
    for (const wanted of order.images)
      if (!order.needsImages) this.provideLater(wanted, order)
      else await this.#provideNow(wanted, order, signal)
  }

  close(): void {
    this.#closing.abort()
  }

  /** Repeats a pull after a temporary failure, because the order fails without the image. */
  async #provideNow(wanted: WantedImage, order: VolumeOrder, signal: AbortSignal): Promise<void> {
    const { provideImage, pauseMs = PAUSE_MS } = this.#options
    for (let pulls = 1; ; pulls++) {
      try {
        return await provideImage(wanted, order.volumeId, signal)
      } catch (error) {
        const isTemporary = error instanceof SwarmError && error.retriable && !signal.aborted
        const reason = `the image ${wanted.image} cannot be pulled: ${messageOf(error)}`
        if (!isTemporary || pulls === PULLS_MAX) throw refusal(reason, 'failed-precondition')
      }
      await delay(pauseMs)
    }
  }

  /** A slow or failing pull must not make a standby's copy older. */
  provideLater(
    wanted: WantedImage,
    { volumeId, name: volume }: Pick<VolumeOrder, 'volumeId' | 'name'>,
  ): void {
    const { provideImage, log } = this.#options
    const { image } = wanted
    for (const [each, atMs] of this.#nextMs) if (atMs < performance.now()) this.#nextMs.delete(each)
    if (this.#nextMs.has(image)) return
    this.#nextMs.set(image, Number.POSITIVE_INFINITY)
    void provideImage(wanted, volumeId, this.#closing.signal)
      .catch((error: unknown) =>
        log.warn(
          { volume, image, reason: messageOf(error) },
          'could not pull an image for a standby',
        ),
      )
      .then(() => this.#nextMs.set(image, performance.now() + MINUTE_MS))
  }
}
