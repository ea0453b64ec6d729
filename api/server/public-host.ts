/**
 * Ends TLS for a connection that a router has passed on for the API's host (docs/api-listeners.md).
 * It uses the host's certificate from the store, so no router reads a token. The connection is never
 * trusted: each request needs credentials.
 */
import { isIP } from 'node:net'
import type { Duplex } from 'node:stream'
import { createServer, type TLSSocket } from 'node:tls'
import { newCertificateFinder } from '../../manager/model/routes/certificates.ts'
import { getRoutingSpec } from '../../manager/model/routes/routes.ts'
import type { Backend } from '../backend.ts'
import type { Guests } from './guests.ts'
import { distrust } from './listen.ts'

const HANDSHAKE_MS = 10_000
const RECHECK_MS = 1_000
/** The longest line of version 1 of the PROXY protocol. */
const PROXY_LINE_BYTES_MAX = 107

/** Calls `onSecure` after the handshake. The connection ends when the swarm gives the host up. */
export async function servePublicHost(
  backend: Pick<Backend, 'read'>,
  guests: Guests,
  outer: Duplex,
  onSecure: (socket: TLSSocket) => void,
): Promise<void> {
  let current: Duplex = outer
  const end = (): void => {
    current.destroy()
    outer.destroy()
  }
  outer.on('error', end)
  const deadline = setTimeout(end, HANDSHAKE_MS)
  outer.once('close', () => clearTimeout(deadline))
  const [remoteAddress, view] = await Promise.all([
    readClientAddress(outer).catch(() => undefined),
    backend.read('stale').catch(() => undefined),
  ])
  const host = view && getRoutingSpec(view).apiHost
  const issued = host ? newCertificateFinder(view)(host)?.issued : undefined
  if (remoteAddress === undefined || issued === undefined || outer.destroyed) return end()
  const handshake = { remoteAddress, destroy: end, once: outer.once.bind(outer) }
  guests.add(handshake)
  const tls = { cert: issued.chainPem, key: issued.keyPem, minVersion: 'TLSv1.2' } as const
  const server = createServer({ ...tls, ALPNProtocols: ['http/1.1'] }, (socket) => {
    clearTimeout(deadline)
    guests.delete(handshake)
    current = socket
    distrust(socket)
    // The audit log and the limits need the client's address, and not the router's.
    Object.defineProperty(socket, 'remoteAddress', { value: remoteAddress })
    const recheck = setInterval(() => {
      backend.read('stale').then((now) => getRoutingSpec(now).apiHost === host || end(), end)
    }, RECHECK_MS).unref()
    socket.once('close', () => clearInterval(recheck))
    onSecure(socket)
  })
  server.on('tlsClientError', end).emit('connection', outer)
}

/** Reads the first line, and leaves the rest in the connection. */
async function readClientAddress(connection: Duplex): Promise<string | undefined> {
  let head = Buffer.alloc(0)
  for await (const chunk of connection.iterator({ destroyOnReturn: false })) {
    head = Buffer.concat([head, chunk])
    if (head.includes('\n') || head.length > PROXY_LINE_BYTES_MAX) break
  }
  const length = head.subarray(0, PROXY_LINE_BYTES_MAX).indexOf('\n') + 1
  const [word, , address = ''] = head.toString('latin1', 0, length).split(' ')
  if (word !== 'PROXY' || isIP(address) === 0) return undefined
  if (head.length > length) connection.unshift(head.subarray(length))
  return address
}
