/**
 * Serves HTTP inside a connection that `tsswarm ui` has opened for a browser. The inner connection
 * is a separate object, so it has neither the trust of the local socket nor the client certificate
 * of the outer connection.
 */
import type { Server } from 'node:http'
import { Socket } from 'node:net'
import { type Duplex, duplexPair } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { distrust } from './listen.ts'

/** Resolves when either side has closed the connection. */
export async function serveInside(server: Server, outer: Duplex): Promise<void> {
  const [inner, bridge] = duplexPair()
  distrust(inner)
  // With TLS, the two pipelines and the server add more than the usual ten listeners.
  outer.setMaxListeners(20)
  // The audit log shows the address from which a request came.
  Object.assign(inner, { remoteAddress: outer instanceof Socket ? outer.remoteAddress : undefined })
  const closed = new Promise((resolve) => inner.once('close', resolve))
  server.emit('connection', inner)
  // A browser may close a connection at any moment, which is no problem to report.
  await Promise.race([pipeline(outer, bridge), pipeline(bridge, outer), closed]).catch(
    () => undefined,
  )
  inner.destroy()
  outer.destroy()
}
