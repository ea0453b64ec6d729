/** Cuts a stream of bytes into parts of given lengths, whatever pieces the stream comes in. */
export class ByteReader {
  readonly #pieces: AsyncIterator<Uint8Array>
  #pending: Uint8Array = new Uint8Array()

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#pieces = source[Symbol.asyncIterator]()
  }

  /** Yields the next `count` bytes, or fewer if the stream ends before. */
  async *stream(count: number): AsyncGenerator<Uint8Array, void> {
    for (let left = count; left > 0;) {
      if (this.#pending.length === 0) {
        const next = await this.#pieces.next()
        if (next.done === true) return
        this.#pending = next.value
      }
      const part = this.#pending.subarray(0, left)
      this.#pending = this.#pending.subarray(part.length)
      left -= part.length
      if (part.length > 0) yield part
    }
  }

  /** Returns the next `count` bytes, or fewer if the stream ends before. */
  async take(count: number): Promise<Buffer> {
    return Buffer.concat(await Array.fromAsync(this.stream(count)))
  }

  async close(): Promise<void> {
    await this.#pieces.return?.()
  }
}
