/**
 * Configures the listeners of the HTTP API (docs/api-listeners.md). There are three kinds: a unix socket
 * for a group of users, HTTPS with token authentication, and mutual TLS with the operator's own
 * certificate files.
 */
import type { Server } from 'node:tls'
import type { Issuer } from '../api/access/api-ca.ts'
import type { ApiListener } from '../api/server/server.ts'
import { readNamedFile } from '../lib/io/named-file.ts'
import type { Log } from '../lib/log.ts'
import { decodePem } from '../lib/text-file.ts'
import { watchCertificate } from './api-certificate.ts'
import { isUnspecified, parseAddress } from './io/address.ts'
import { TlsGate } from './io/tls-gate.ts'
import type { Config } from './settings/config.ts'

/**
 * The time after which a slow TLS handshake stops counting toward the limit on concurrent
 * handshakes. The value is generous, because API clients can be slow or far away.
 */
const HANDSHAKE_SLOT_MS = 1_000

export function listenerOf(
  address: string,
  config: Config,
  issuer: Issuer & { readonly log: Log },
): ApiListener {
  if (address.startsWith('unix://')) return { kind: 'unix', path: address.slice('unix://'.length) }
  const { log } = issuer
  const { host, port } = parseAddress(address.slice(address.indexOf('://') + 3), 2376)
  const newGate = (server: Server): TlsGate =>
    new TlsGate({ server, names: undefined, turnMs: HANDSHAKE_SLOT_MS, log })
  const files = config.apiTls
  if (files === undefined || address.startsWith('https://')) {
    const names = [...config.apiNames, ...(isUnspecified(host) ? [] : [host])]
    return {
      kind: 'tokens',
      host,
      port,
      newGate,
      watchTls: (onTls) => watchCertificate({ ...issuer, names }, onTls),
    }
  }
  const read = (path: string): string => decodePem(readNamedFile(path, `TLS file ${path}`))
  const tls = { ca: read(files.ca), cert: read(files.cert), key: read(files.key) }
  return { kind: 'tcp', host, port, tls, newGate }
}
