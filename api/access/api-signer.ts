/**
 * ApiSigner issues the TLS certificates of the HTTP API (docs/api-listeners.md). They come from a separate
 * CA, which is not trusted for connections between nodes. `node/io/signer.ts` implements the
 * interface.
 */

export type KeyAndCertificate = { readonly keyPem: string; readonly certificatePem: string }

export interface ApiSigner {
  createCa(nowMs: number): Promise<KeyAndCertificate>
  /**
   * Creates a private key and a certificate signed by `ca`. The certificate is valid only for the
   * role in `wanted.usage`: server or client.
   */
  issue(wanted: WantedCertificate, ca: KeyAndCertificate): Promise<KeyAndCertificate>
}

export type WantedCertificate = {
  readonly usage: 'server' | 'client'
  readonly commonName: string
  /** The hostnames and IP addresses that a server certificate is valid for. */
  readonly hosts: readonly string[]
  /** The time at which the certificate is issued, in wall-clock milliseconds. */
  readonly nowMs: number
  /** When the certificate becomes valid. Defaults to years before `nowMs`. */
  readonly notBeforeMs?: number
  /** When the certificate expires. Defaults to the expiry of its CA. */
  readonly notAfterMs: number | undefined
}
