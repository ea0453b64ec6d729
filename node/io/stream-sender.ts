/**
 * StreamSender sends messages on a gRPC stream in order, and queues them if the receiver is slow. A
 * callback signals when this backpressure begins and ends, so that the caller can slow down. If the
 * stream ends, queued messages are dropped silently. The caller notices that the stream has ended
 * when it reads from the same stream.
 */
import type { ServerStream } from '../../proto/rpc.ts'

export class StreamSender<Out> {
  readonly #stream: ServerStream<Out>
  readonly #onBlocked: (isBlocked: boolean) => void
  #waiting: Out[] = []

  constructor(stream: ServerStream<Out>, onBlocked: (isBlocked: boolean) => void) {
    this.#stream = stream
    this.#onBlocked = onBlocked
  }

  send(message: Out): void {
    if (this.#waiting.length === 0 && this.#stream.trySend(message)) return
    this.#waiting.push(message)
    if (this.#waiting.length > 1) return
    this.#onBlocked(true)
    this.#drain().then(
      () => this.#onBlocked(false),
      () => undefined,
    )
  }

  async #drain(): Promise<void> {
    for (let message = this.#waiting[0]; message !== undefined; message = this.#waiting[0]) {
      await this.#stream.send(message)
      this.#waiting.shift()
    }
  }
}
