/**
 * Converts a node's certificate, key and trusted roots to the TLS options for connections between
 * nodes. `identity/identity.ts` stores them on disk.
 */
import type { ChannelCredentials } from '../../proto/grpc.ts'

/**
 * The TLS server name (SNI) that every manager's certificate contains. A client that accepts any
 * manager checks for this name instead of a node id.
 */
export const MANAGER_SERVER_NAME = 'swarm-manager'

/**
 * The protocol (ALPN) with which a router passes a client of the API to a manager. The manager first
 * sends one of the greetings, and then reads the client's bytes.
 */
export const API_PROTOCOL = 'tsswarm-api'
export const API_GREETINGS = { withLeader: 'L', withoutLeader: 'N' } as const

export type TlsCredentials = Extract<ChannelCredentials, { readonly kind: 'tls' }>

/** Returns the gRPC credentials for calling a node whose certificate contains `serverName`. */
export function credentialsOf(
  { certificatePem: cert, keyPem: key, rootPem: ca }: TransportIdentity,
  serverName: string,
): TlsCredentials {
  return { kind: 'tls', ca, identity: { cert, key }, serverName }
}

/** Returns the options for a `node:tls` client or server that presents the node's certificate. */
export function tlsOptionsOf({ certificatePem, keyPem, rootPem }: TransportIdentity): {
  cert: string
  key: string
  ca: string
  minVersion: 'TLSv1.3'
} {
  return { cert: certificatePem, key: keyPem, ca: rootPem, minVersion: 'TLSv1.3' }
}

export type TransportIdentity = {
  readonly certificatePem: string
  readonly keyPem: string
  readonly rootPem: string
}
