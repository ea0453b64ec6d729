/**
 * ApiSigner creates the certificates of the API (docs/access.md). They have their own certificate
 * authority, which nodes do not trust. `node/io/signer.ts` implements the interface.
 */

export type KeyAndCertificate = { readonly keyPem: string; readonly certificatePem: string }

export interface ApiSigner {
  createCa(nowMs: number): Promise<KeyAndCertificate>
  /** Creates a key and its certificate. A client's certificate is not valid for a server. */
  issue(wanted: WantedCertificate, ca: KeyAndCertificate): Promise<KeyAndCertificate>
}

export type WantedCertificate = {
  readonly usage: 'server' | 'client'
  readonly commonName: string
  /** The host names and IP addresses of a server. */
  readonly hosts: readonly string[]
  /** The wall-clock time at which the certificate is issued, in milliseconds. */
  readonly nowMs: number
  /** The end of the certificate's validity. If undefined, it is valid as long as the authority. */
  readonly notAfterMs: number | undefined
}
