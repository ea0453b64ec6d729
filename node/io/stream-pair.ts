/**
 * Creates an in-process message stream with two connected ends. Each end behaves like a network
 * stream, so the same code can serve both local and remote callers. The buffer of unread messages
 * is bounded.
 */
import type { ClientStream } from '../../proto/rpc.ts'
import { CALL_ENDED } from '../../proto/rpc-stream.ts'

const WAITING_MAX = 16

/**
 * Returns the two ends of a message stream. `end` closes one direction of the stream, and `cancel`
 * ends the whole stream.
 */
export function newStreamPair<A, B>(): {
  readonly near: ClientStream<A, B>
  readonly far: ClientStream<B, A>
} {
  const over = new AbortController()
  const toNear = new Queue<A>(over.signal)
  const toFar = new Queue<B>(over.signal)
  return { near: newEnd(toNear, toFar, over), far: newEnd(toFar, toNear, over) }
}

function newEnd<In, Out>(
  incoming: Queue<In>,
  outgoing: Queue<Out>,
  over: AbortController,
): ClientStream<In, Out> {
  return {
    signal: over.signal,
    send: (message) => outgoing.push(message),
    trySend: (message) => outgoing.tryPush(message),
    end: () => outgoing.end(),
    cancel: () => over.abort(CALL_ENDED),
    [Symbol.asyncIterator]: () => incoming.read(),
  }
}

class Queue<T> {
  readonly #signal: AbortSignal
  readonly #waiting: T[] = []
  #isEnded = false
  #wake: (() => void)[] = []

  constructor(over: AbortSignal) {
    this.#signal = over
    over.addEventListener('abort', () => this.#changed(), { once: true })
  }

  async push(message: T): Promise<void> {
    if (this.#isEnded || this.#signal.aborted) throw CALL_ENDED
    this.#waiting.push(message)
    this.#changed()
    while (this.#waiting.length >= WAITING_MAX && !this.#signal.aborted) await this.#change()
  }

  tryPush(message: T): boolean {
    if (this.#isEnded || this.#signal.aborted || this.#waiting.length >= WAITING_MAX) return false
    this.#waiting.push(message)
    this.#changed()
    return true
  }

  end(): void {
    this.#isEnded = true
    this.#changed()
  }

  /** Messages that were sent before the stream ended are still delivered. */
  async *read(): AsyncGenerator<T, void> {
    for (;;) {
      const [message] = this.#waiting.splice(0, 1)
      if (message !== undefined) {
        this.#changed()
        yield message
      } else if (this.#isEnded || this.#signal.aborted) return
      else await this.#change()
    }
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#wake.push(resolve))
  }

  #changed(): void {
    const wake = this.#wake
    this.#wake = []
    for (const resolve of wake) resolve()
  }
}
