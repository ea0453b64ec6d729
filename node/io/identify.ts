/**
 * Finds out which manager listens at an address, by connecting to it and reading the node id in its
 * certificate.
 */
import { connect, type TLSSocket } from 'node:tls'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { parseAddress } from './address.ts'
import { readClaims } from './certificate.ts'
import { MANAGER_SERVER_NAME, type TransportIdentity, tlsOptionsOf } from './node-tls.ts'

const ANSWER_MS = 3_000

/**
 * Connects to this address and returns the node id and role from the manager's certificate. Returns
 * undefined if no trusted manager answers there.
 */
export function identify(
  addr: string,
  identity: TransportIdentity,
): Promise<CertificateClaims | undefined> {
  const { promise, resolve } = Promise.withResolvers<CertificateClaims | undefined>()
  const socket = connect({
    ...parseAddress(addr),
    ...tlsOptionsOf(identity),
    servername: MANAGER_SERVER_NAME,
    timeout: ANSWER_MS,
    ALPNProtocols: ['h2'],
  })
  socket.on('secureConnect', () => {
    resolve(findClaims(socket))
    socket.destroy()
  })
  socket.on('timeout', () => socket.destroy())
  socket.on('error', () => undefined)
  socket.on('close', () => resolve(undefined))
  return promise
}

/** Returns what the certificate of the other side says, if it is that of a node. */
export function findClaims(socket: TLSSocket): CertificateClaims | undefined {
  try {
    return readClaims(socket.getPeerX509Certificate()?.raw ?? '')
  } catch {
    // The peer's certificate does not identify a node. That can happen because the cluster's CA
    // might also sign certificates for other purposes.
    return undefined
  }
}
