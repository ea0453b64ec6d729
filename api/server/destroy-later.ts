/** Destroys a connection after a delay, unless the other side closes it first. */
import type { Duplex } from 'node:stream'

/** The timer is cleared on close. Otherwise it would keep the closed connection in memory. */
export function destroyLater(connection: Duplex, ms: number): void {
  if (connection.destroyed) return
  const timer = setTimeout(() => connection.destroy(), ms).unref()
  connection.once('close', () => clearTimeout(timer))
}
