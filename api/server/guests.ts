/**
 * Guests limits the connections on which no request has had valid credentials yet. They are closed
 * after a short time. If there are too many, the oldest one is closed, so that a new client always
 * gets its chance to authenticate.
 */

export const GUEST_TIMEOUT_MS = 15_000
export const GUESTS_PER_ADDRESS_MAX = 512
const GUESTS_MAX = 2_048

type Guest = { readonly address: string; readonly timer: NodeJS.Timeout }
type Connection = {
  destroy(): void
  readonly remoteAddress?: string | undefined
  once(event: 'close', listener: () => void): void
}

export class Guests {
  /** The oldest guest comes first, here and in `#byAddress`. */
  readonly #all = new Map<Connection, Guest>()
  readonly #byAddress = new Map<string, Set<Connection>>()

  add(connection: Connection): void {
    const address = connection.remoteAddress ?? ''
    const timer = setTimeout(() => connection.destroy(), GUEST_TIMEOUT_MS).unref()
    const neighbours = this.#byAddress.get(address) ?? new Set()
    this.#byAddress.set(address, neighbours.add(connection))
    this.#all.set(connection, { address, timer })
    connection.once('close', () => this.delete(connection))
    const isCrowded = neighbours.size > GUESTS_PER_ADDRESS_MAX
    const [oldest] = isCrowded ? neighbours : this.#all.size > GUESTS_MAX ? this.#all.keys() : []
    if (oldest === undefined) return
    this.delete(oldest)
    oldest.destroy()
  }

  /** Restarts a guest's timeout. A browser loads several files before it signs in. */
  extend(connection: Connection): void {
    this.#all.get(connection)?.timer.refresh()
  }

  /** Lifts the limits from a connection. Returns whether it was a guest. */
  delete(connection: Connection): boolean {
    const guest = this.#all.get(connection)
    if (guest === undefined) return false
    clearTimeout(guest.timer)
    this.#all.delete(connection)
    const neighbours = this.#byAddress.get(guest.address)
    neighbours?.delete(connection)
    if (neighbours?.size === 0) this.#byAddress.delete(guest.address)
    return true
  }
}
