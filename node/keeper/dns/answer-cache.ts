/**
 * A size-limited LRU cache for responses from external name servers. Each response is kept until
 * its TTL expires. Tasks can use different name servers, so a response is reused only for an
 * identical query to the same servers.
 */
import { readLifetime } from './packet.ts'

const SIZE_BYTES_MAX = 1024 * 1024
/** The approximate memory overhead per cached answer. */
const ENTRY_BYTES = 400
/**
 * The longest time that an answer is cached. This limits the damage if a domain's TTL is mistakenly
 * set to weeks.
 */
const LIFETIME_S_MAX = 3_600
const ID_BYTES = 2

type Entry = {
  readonly message: Buffer
  readonly sizeBytes: number
  /** The positions of the TTL fields in the cached message. */
  readonly offsets: readonly number[]
  readonly keptAtMs: number
  readonly endsAtMs: number
}

export class AnswerCache {
  /** The cached answers. The least recently used one comes first. */
  readonly #entries: Map<string, Entry> = new Map()
  #sizeBytes = 0

  /**
   * Returns the cached answer for this query, or undefined if there is no valid one. The answer
   * gets the id of the query, and its TTLs are reduced by the time since it was cached.
   */
  find(key: string, query: Buffer, nowMs: number): Buffer | undefined {
    const entry = this.#entries.get(key)
    if (entry === undefined) return undefined
    this.#delete(key, entry)
    if (nowMs >= entry.endsAtMs) return undefined
    this.#add(key, entry)
    const message = Buffer.from(entry.message)
    query.copy(message, 0, 0, ID_BYTES)
    const ageS = Math.floor((nowMs - entry.keptAtMs) / 1_000)
    for (const at of entry.offsets) message.writeInt32BE(message.readInt32BE(at) - ageS, at)
    return message
  }

  /** Caches the answer, unless the protocol forbids it. */
  put(key: string, answer: Buffer, nowMs: number): void {
    const lifetime = readLifetime(answer)
    if (lifetime === undefined) return
    const before = this.#entries.get(key)
    if (before !== undefined) this.#delete(key, before)
    // Copy the DNS answer before caching it. It may be a slice of a much larger buffer, which the
    // cache would otherwise keep alive.
    const message = Buffer.alloc(answer.length)
    answer.copy(message)
    this.#add(key, {
      message,
      sizeBytes: ENTRY_BYTES + key.length + answer.length + 8 * lifetime.offsets.length,
      offsets: lifetime.offsets,
      keptAtMs: nowMs,
      endsAtMs: nowMs + 1_000 * Math.min(lifetime.seconds, LIFETIME_S_MAX),
    })
    for (const [oldest, entry] of this.#entries) {
      if (this.#sizeBytes <= SIZE_BYTES_MAX) return
      this.#delete(oldest, entry)
    }
  }

  #add(key: string, entry: Entry): void {
    this.#entries.set(key, entry)
    this.#sizeBytes += entry.sizeBytes
  }

  #delete(key: string, entry: Entry): void {
    this.#entries.delete(key)
    this.#sizeBytes -= entry.sizeBytes
  }
}
