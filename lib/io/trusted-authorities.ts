/** Lists the CAs that are trusted for servers outside the swarm: registries and log servers. */
import { getCACertificates } from 'node:tls'

let trusted: readonly string[] | undefined

/** Returns the certificates of Node.js and of the host. They are read once, because that is slow. */
export function listTrustedAuthorities(): readonly string[] {
  trusted ??= [...new Set([...getCACertificates('default'), ...getCACertificates('system')])]
  return trusted
}
