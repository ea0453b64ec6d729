/**
 * Serves a browser's HTTP requests through the tunnel that `tsswarm ui` opens to the API. The
 * tunnel may have rights of its own, from the local socket or from a client certificate. The
 * browser must not inherit them, so its connection gets a separate socket object.
 */
import type { Server } from 'node:http'
import { Socket } from 'node:net'
import { type Duplex, duplexPair } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { distrust } from './listen.ts'

/** Resolves when either side closes the connection. */
export async function serveInside(server: Server, outer: Duplex): Promise<void> {
  const [inner, bridge] = duplexPair()
  distrust(inner)
  // Raise the listener limit to avoid a Node.js warning. With TLS, the two pipelines and the server
  // add more than ten event listeners.
  outer.setMaxListeners(20)
  // The tunnelled connection gets the tunnel's remote address, so that the audit log can show where
  // a request came from.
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
