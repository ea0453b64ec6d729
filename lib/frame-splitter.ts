/**
 * Splits a byte stream into frames whose header ends with the length of their data, as four bytes
 * in big-endian order. gRPC and Docker's multiplexed output use such frames. The chunks of a frame
 * are joined only once, so the time is linear however small the chunks are.
 */
import { SwarmError } from './errors.ts'

const LENGTH_BYTES = 4

export class FrameSplitter {
  readonly #headerBytes: number
  readonly #dataBytesMax: number
  #chunks: Buffer[] = []
  #sizeBytes = 0
  /** The number of bytes that must be buffered before the next header or frame is complete. */
  #neededBytes = 0

  constructor(headerBytes: number, dataBytesMax: number = Number.POSITIVE_INFINITY) {
    this.#headerBytes = headerBytes
    this.#dataBytesMax = dataBytesMax
  }

  /**
   * Adds a chunk and yields the frames that it completes, with their headers. Throws a SwarmError
   * `resource-exhausted` as soon as a header announces too much data.
   */
  *add(chunk: Buffer): Generator<Buffer, void> {
    this.#chunks.push(chunk)
    this.#sizeBytes += chunk.length
    if (this.#sizeBytes < this.#neededBytes) return
    let rest = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks)
    for (;;) {
      this.#neededBytes = this.#headerBytes + this.#readLength(rest)
      if (rest.length < this.#neededBytes) break
      yield rest.subarray(0, this.#neededBytes)
      rest = rest.subarray(this.#neededBytes)
    }
    this.#chunks = rest.length === 0 ? [] : [rest]
    this.#sizeBytes = rest.length
  }

  #readLength(bytes: Buffer): number {
    if (bytes.length < this.#headerBytes) return 0
    const length = bytes.readUInt32BE(this.#headerBytes - LENGTH_BYTES)
    if (length <= this.#dataBytesMax) return length
    const message = `a message of ${length} bytes is too large: the limit is ${this.#dataBytesMax}`
    throw new SwarmError('resource-exhausted', message)
  }
}
