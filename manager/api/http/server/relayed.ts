/**
 * Serves a browser's HTTP requests through the tunnel that `tsswarm ui` opens to the API. The
 * browser must not inherit the access rights of the user who opened the tunnel. The server
 * therefore sees the browser's traffic as a separate, untrusted connection.
 */
import type { Server } from 'node:http'
import { Socket } from 'node:net'
import { type Duplex, duplexPair } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { distrust } from './listen.ts'

/** Resolves when either side closes the connection. */
export async function serveTunnel(server: Server, outer: Duplex): Promise<void> {
  const [inner, bridge] = duplexPair()
  distrust(inner)
  // Avoid a Node.js warning about too many event listeners. If `outer` is a TLS socket, the server
  // and the two `pipeline` calls below add more than ten listeners to it.
  outer.setMaxListeners(20)
  // The inner socket has no network address of its own. Give it the address of the client that
  // opened the outer connection, so that the audit log can show where a request came from.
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
