/**
 * Serves a browser's HTTP requests through the tunnel that `tsswarm ui` opens to the API. The
 * tunnel's contents are handed to the API server as a new, untrusted connection, so that the
 * browser does not inherit the rights of the user who opened the tunnel.
 */
import type { Server } from 'node:http'
import { Socket } from 'node:net'
import { type Duplex, duplexPair } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { distrust } from './listen.ts'

/**
 * Node.js warns about more than ten listeners for one event. A TLS connection or a tunnel gets more
 * from the HTTP server, the budgets and its pipelines.
 */
export const LISTENERS_MAX = 24

/** Resolves when either side closes the connection. */
export async function serveTunnel(server: Server, outer: Duplex): Promise<void> {
  const [inner, bridge] = duplexPair()
  distrust(inner.setMaxListeners(LISTENERS_MAX))
  for (const end of [inner, bridge]) end.on('error', () => outer.destroy())
  outer.setMaxListeners(LISTENERS_MAX)
  // The in-memory socket that carries the tunnelled requests has no address. Give it the address of
  // the tunnel's client, so that the audit log can show where a request came from.
  Object.assign(inner, { remoteAddress: outer instanceof Socket ? outer.remoteAddress : undefined })
  const closed = new Promise((resolve) => inner.once('close', resolve))
  server.emit('connection', inner)
  // Errors are ignored, because a browser may close its connection at any moment.
  await Promise.race([pipeline(outer, bridge), pipeline(bridge, outer), closed]).catch(
    () => undefined,
  )
  inner.destroy()
  outer.destroy()
}
