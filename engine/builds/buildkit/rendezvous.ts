/**
 * Rendezvous is a map in which a reader can wait for a key to appear. A BuildKit client makes the
 * gRPC calls of one build concurrently, so a call can arrive before the one that it depends on.
 */
import { EventEmitter, once } from 'node:events'
import { SwarmError } from '../../../lib/errors.ts'

const WAIT_MS = 30_000

export class Rendezvous<T> {
  /** What this map holds, such as "build" or "session". The word appears in error messages. */
  readonly #noun: string
  readonly #values = new Map<string, T>()
  readonly #added = new EventEmitter().setMaxListeners(0)

  constructor(noun: string) {
    this.#noun = noun
  }

  /** Keeps `value` in the map under `key` while `work` runs. */
  async offer<Result>(key: string, value: T, work: () => Promise<Result>): Promise<Result> {
    if (this.#values.has(key))
      throw new SwarmError('already-exists', `${this.#noun} ${key} already exists`)
    this.#values.set(key, value)
    this.#added.emit('added')
    try {
      return await work()
    } finally {
      this.#values.delete(key)
    }
  }

  async get(key: string, signal: AbortSignal): Promise<T> {
    const waiting = AbortSignal.any([signal, AbortSignal.timeout(WAIT_MS)])
    for (;;) {
      const value = this.#values.get(key)
      if (value !== undefined) return value
      await once(this.#added, 'added', { signal: waiting }).catch((cause: unknown) => {
        throw new SwarmError('not-found', `no such ${this.#noun}: ${key}`, { cause })
      })
    }
  }
}
