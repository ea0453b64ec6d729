/**
 * The message stream of one gRPC call, used by both the server and the client. Messages are read as
 * an async iterable. `send` waits under backpressure, and throws once the call has ended. `grpc.ts`
 * encodes the messages and connects the stream to grpc-js.
 */
import { assert } from '../lib/assert.ts'
import { SwarmError } from '../lib/errors.ts'
import type { ClientStream } from './rpc.ts'

/**
 * The high-water mark of a gRPC stream. With more unsent bytes than this, `send` waits and
 * `trySend` returns false.
 */
const WINDOW_BYTES = 262_144

export const CALL_ENDED: SwarmError = new SwarmError('cancelled', 'the call has ended')

/** A Node.js object stream that carries one byte array per gRPC message. */
interface Transport {
  readonly writable: boolean
  write(bytes: Uint8Array, taken: () => void): unknown
  end(): unknown
  iterator(options: { readonly destroyOnReturn: false }): AsyncIterator<unknown>
}

export interface StreamParts<In, Out> {
  readonly transport: Transport
  /** This signal is aborted when the call ends. */
  readonly signal: AbortSignal
  readonly encode: (message: Out) => Uint8Array
  readonly decode: (bytes: Uint8Array) => In
  /**
   * Returns the gRPC call's error, or undefined if it succeeded. Called after the last message has
   * been read.
   */
  readonly failure: () => Promise<SwarmError | undefined>
  readonly cancel: () => void
}

export class RpcStream<In, Out> implements ClientStream<In, Out> {
  readonly signal: AbortSignal
  readonly #parts: StreamParts<In, Out>
  /** The number of bytes that were handed to grpc-js but have not been sent yet. */
  #waitingBytes = 0
  #waiters: { readonly resolve: () => void; readonly reject: (reason: unknown) => void }[] = []

  constructor(parts: StreamParts<In, Out>) {
    this.#parts = parts
    this.signal = parts.signal
    this.signal.addEventListener('abort', () => this.#wake(), { once: true })
  }

  async send(message: Out): Promise<void> {
    if (!this.#isOpen()) throw this.signal.aborted ? this.signal.reason : CALL_ENDED
    this.#write(message)
    if (this.#waitingBytes < WINDOW_BYTES) return
    await new Promise<void>((resolve, reject) => this.#waiters.push({ resolve, reject }))
  }

  trySend(message: Out): boolean {
    if (!this.#isOpen() || this.#waitingBytes >= WINDOW_BYTES || this.#waiters.length > 0)
      return false
    this.#write(message)
    return true
  }

  end(): void {
    this.#parts.transport.end()
  }

  cancel(): void {
    this.#parts.cancel()
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<In, void> {
    const { transport, decode } = this.#parts
    const iterator: AsyncIterator<unknown> = transport.iterator({ destroyOnReturn: false })
    for (;;) {
      const bytes = await iterator.next().then(
        (next) => (next.done === true ? undefined : next.value),
        () => undefined,
      )
      if (bytes === undefined) break
      assert(bytes instanceof Uint8Array, 'the transport gives bytes')
      yield decode(bytes)
    }
    const failure = await this.#parts.failure()
    if (failure !== undefined) throw failure
  }

  #isOpen(): boolean {
    return !this.signal.aborted && this.#parts.transport.writable
  }

  #write(message: Out): void {
    const bytes = this.#parts.encode(message)
    this.#waitingBytes += bytes.length
    this.#parts.transport.write(bytes, () => {
      this.#waitingBytes -= bytes.length
      // Node.js reads nothing from an HTTP/2 connection while it writes. Without a whole turn of the
      // event loop between two batches, pings on a slow link would stay unread and time out.
      if (this.#waitingBytes === 0 && this.#waiters.length > 0)
        setImmediate(() => setImmediate(() => this.#wake()))
    })
  }

  #wake(): void {
    const waiters = this.#waiters
    this.#waiters = []
    for (const { resolve, reject } of waiters) {
      if (this.signal.aborted) reject(this.signal.reason)
      else resolve()
    }
  }
}
