/**
 * A per-key lock: calls with the same key run one at a time, and calls with different keys run
 * concurrently. A failed call does not stop later ones.
 */
export class KeyedLock {
  /** The latest call for each key. The next call with the same key waits for it to finish. */
  readonly #last = new Map<string, Promise<unknown>>()

  async run<T>(key: string, work: () => Promise<T>): Promise<T> {
    const before = this.#last.get(key) ?? Promise.resolve()
    const run = before.catch(() => undefined).then(work)
    this.#last.set(key, run)
    try {
      return await run
    } finally {
      if (this.#last.get(key) === run) this.#last.delete(key)
    }
  }
}
