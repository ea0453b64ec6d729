/**
 * ApiSigner issues the TLS certificates of the HTTP API (docs/access.md). They come from a separate
 * CA, which is not trusted for connections between nodes. `node/io/signer.ts` implements the
 * interface.
 */

export type KeyAndCertificate = { readonly keyPem: string; readonly certificatePem: string }

export interface ApiSigner {
  createCa(nowMs: number): Promise<KeyAndCertificate>
  /**
   * Creates a key and its certificate. A client certificate cannot be used as a server certificate.
   */
  issue(wanted: WantedCertificate, ca: KeyAndCertificate): Promise<KeyAndCertificate>
}

export type WantedCertificate = {
  readonly usage: 'server' | 'client'
  readonly commonName: string
  /** The host names and IP addresses for which a server certificate is valid. */
  readonly hosts: readonly string[]
  /** The wall-clock time at which the certificate is issued, in milliseconds. */
  readonly nowMs: number
  /** The time at which the certificate expires. If undefined, it expires together with its CA. */
  readonly notAfterMs: number | undefined
}
