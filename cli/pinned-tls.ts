/**
 * Opens a TLS connection to a manager for a client that authenticates with a token. The client has
 * no certificate files, but its token contains the fingerprint of the cluster's API CA. The server
 * is verified against this fingerprint before anything is sent to it. At an https:// address, a
 * certificate from one of the system's authorities counts too.
 */
import { hash, type X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import {
  type ConnectionOptions,
  connect,
  createSecureContext,
  type SecureContext,
  type TLSSocket,
} from 'node:tls'
import { SwarmError } from '../lib/errors.ts'
import { listTrustedAuthorities } from '../lib/io/trusted-authorities.ts'

/** The OID of the "TLS server" extended key usage (RFC 5280). */
const SERVER_USAGE = '1.3.6.1.5.5.7.3.1'

type Server = Pick<ConnectionOptions, 'host' | 'port' | 'servername'>

let secureContext: SecureContext | undefined

/** Accepts a certificate for the host's name from the system's authorities, or a pinned one. */
export async function connectPublic(
  options: Server,
  fingerprint: string | undefined,
  signal?: AbortSignal,
): Promise<TLSSocket> {
  secureContext ??= createSecureContext({ ca: [...listTrustedAuthorities()] })
  const socket = await shakeHands({ ...options, secureContext }, signal)
  if (socket.authorized) return socket
  if (fingerprint && isTrustedServer(socket.getPeerX509Certificate(), fingerprint)) return socket
  socket.destroy()
  throw new SwarmError(
    'unauthenticated',
    `the certificate of ${options.host}:${options.port} is not trusted (${socket.authorizationError}), so nothing was sent: check the address, or name a private authority's file in NODE_EXTRA_CA_CERTS`,
  )
}

export async function connectPinned(
  options: Server,
  fingerprint: string,
  signal?: AbortSignal,
): Promise<TLSSocket> {
  const socket = await shakeHands(options, signal)
  if (isTrustedServer(socket.getPeerX509Certificate(), fingerprint)) return socket
  socket.destroy()
  throw new SwarmError(
    'unauthenticated',
    `the server at ${options.host}:${options.port} is not a manager of the cluster that issued TSSWARM_TOKEN, so the token was not sent: check the address and the token`,
  )
}

/** The caller must judge the certificate. */
async function shakeHands(options: ConnectionOptions, signal?: AbortSignal): Promise<TLSSocket> {
  const socket = connect({ ...options, rejectUnauthorized: false })
  await once(socket, 'secureConnect', { signal }).catch((error: unknown) => {
    socket.destroy()
    throw error
  })
  return socket
}

/**
 * Whether the certificate is a valid server certificate from the CA with this fingerprint. The host
 * name is not checked, because the CA issues server certificates only to managers. The key usage is
 * checked, because the same CA also issues client certificates to users.
 */
function isTrustedServer(certificate: X509Certificate | undefined, fingerprint: string): boolean {
  const ca = certificate?.issuerCertificate
  if (certificate === undefined || ca === undefined) return false
  return (
    hash('sha256', ca.raw) === fingerprint &&
    certificate.verify(ca.publicKey) &&
    certificate.keyUsage?.includes(SERVER_USAGE) === true &&
    certificate.validToDate.getTime() > Date.now()
  )
}
