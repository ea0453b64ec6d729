/** Lets a few pieces of work run at once, and the others wait in order. */

export class Turns {
  readonly #leaseMs: number
  readonly #waiting = new Set<() => void>()
  #free: number

  /** Work that takes longer than `leaseMs` goes on without its turn, so that it holds nobody up. */
  constructor(count: number, leaseMs: number) {
    this.#free = count
    this.#leaseMs = leaseMs
  }

  /** Throws the signal's reason if it is aborted before the work begins. */
  async run<T>(signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    signal.throwIfAborted()
    if (this.#free > 0) this.#free--
    else await this.#wait(signal)
    let isHeld = true
    const release = (): void => {
      if (isHeld) this.#passOn()
      isHeld = false
    }
    const timer = setTimeout(release, this.#leaseMs).unref()
    try {
      return await work()
    } finally {
      clearTimeout(timer)
      release()
    }
  }

  #wait(signal: AbortSignal): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    const giveUp = (): void => {
      if (this.#waiting.delete(resolve)) reject(signal.reason)
    }
    this.#waiting.add(resolve)
    signal.addEventListener('abort', giveUp)
    return promise.finally(() => signal.removeEventListener('abort', giveUp))
  }

  #passOn(): void {
    const [next] = this.#waiting
    if (next === undefined) this.#free++
    else this.#waiting.delete(next)
    next?.()
  }
}
