/** Ends a refused connection whose client does not close it after the reply. */
import type { Duplex } from 'node:stream'

/** The timer ends with the connection, because no budget counts what a closed connection holds. */
export function destroyLater(connection: Duplex, ms: number): void {
  if (connection.destroyed) return
  const timer = setTimeout(() => connection.destroy(), ms).unref()
  connection.once('close', () => clearTimeout(timer))
}
