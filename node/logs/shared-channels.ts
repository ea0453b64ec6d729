/**
 * Lets log streams to the same manager share a connection. With a TLS handshake for each stream, a
 * thousand readers would keep the node from sending its heartbeats.
 */

/**
 * How many streams share one connection. It is far below the number of calls that a manager accepts
 * on a connection (`node/io/listener.ts`).
 */
const USERS_MAX = 100

type Shared<T> = { readonly addr: string; readonly channel: T; users: number }

export class SharedChannels<T extends { close(): void }> {
  readonly #dial: (addr: string) => T
  readonly #open = new Set<Shared<T>>()

  constructor(dial: (addr: string) => T) {
    this.#dial = dial
  }

  /** Calls `work` with a channel to `addr`. The channel closes when its last user has finished. */
  async use(addr: string, work: (channel: T) => Promise<void>): Promise<void> {
    const shared = [...this.#open].find((each) => each.addr === addr && each.users < USERS_MAX) ?? {
      addr,
      channel: this.#dial(addr),
      users: 0,
    }
    this.#open.add(shared)
    shared.users += 1
    try {
      await work(shared.channel)
    } catch (error) {
      // The connection may be broken, or its certificate outdated, so later streams get a new one.
      this.#open.delete(shared)
      throw error
    } finally {
      shared.users -= 1
      if (shared.users === 0) {
        this.#open.delete(shared)
        shared.channel.close()
      }
    }
  }
}
