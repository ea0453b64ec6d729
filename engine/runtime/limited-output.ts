/**
 * Keeps the first 4,096 bytes of a health check's output, as Docker does. The rest is read and
 * discarded, so that a verbose check does not block on a full pipe.
 */

const BYTES_MAX = 4_096

export class LimitedOutput {
  readonly #pieces: Uint8Array[] = []
  #sizeBytes = 0
  #isTruncated = false

  push(bytes: Uint8Array): void {
    const kept = bytes.subarray(0, BYTES_MAX - this.#sizeBytes)
    if (kept.length < bytes.length) this.#isTruncated = true
    if (kept.length === 0) return
    // Copy the data, because the caller reuses its buffer.
    this.#pieces.push(kept.slice())
    this.#sizeBytes += kept.length
  }

  text(): string {
    const text = new TextDecoder().decode(Buffer.concat(this.#pieces))
    return this.#isTruncated ? `${text}...` : text
  }
}
