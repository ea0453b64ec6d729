/**
 * Signer is the interface for creating keys, certificate signing requests and certificates. These
 * operations are slow and need random numbers, so they are separate from the code that decides
 * which certificates are issued (`manager/ca/ca.ts`). `node/io/signer.ts` implements the interface,
 * and `node/io/certificate.ts` reads certificates.
 */
import type { CertificateClaims } from '../../manager/ca/claims.ts'

/**
 * An external server that signs node certificates for the managers. `node/io/external-ca.ts`
 * implements this interface.
 */
export interface ExternalSigner {
  /**
   * Requests a certificate with these contents from the external CA at `url`, which chooses the
   * validity period itself. Throws SwarmError 'unavailable' if the CA does not respond within five
   * seconds or returns a certificate with different contents.
   */
  sign(
    url: string,
    csrPem: string,
    wanted: { readonly claims: CertificateClaims; readonly rootPem: string },
  ): Promise<string>
}

export type KeyAndCertificate = { readonly keyPem: string; readonly certificatePem: string }

export interface Signer {
  /**
   * Creates a root certificate that is valid for 20 years. It has an ECDSA P-256 key and the common
   * name (CN) `swarm-ca`.
   */
  createRoot(nowMs: number): Promise<KeyAndCertificate>
  /**
   * Validates a user-supplied root certificate and normalises its key format. Throws SwarmError
   * 'invalid-argument' if the certificate is not a CA certificate, does not match the key, expires
   * within a year, or has a weak key.
   */
  readRoot(given: KeyAndCertificate, nowMs: number): Promise<KeyAndCertificate>
  /**
   * Cross-signs the root certificate `rootPem` with the root certificate `by`. Nodes that trust
   * only `by` then also trust the certificates that were issued under `rootPem`.
   */
  crossSign(rootPem: string, by: KeyAndCertificate): Promise<string>
  /**
   * Creates a key and a certificate signing request for it. The names in the request do not matter,
   * because the signing manager determines the names in the certificate.
   */
  createRequest(): Promise<{ readonly keyPem: string; readonly csrPem: string }>
  /**
   * Signs a certificate for the key in the request `csrPem`. The certificate contains exactly the
   * data in `claims`. Throws SwarmError 'invalid-argument' if the request is invalid or was not
   * signed with the key that it contains.
   */
  sign(csrPem: string, claims: CertificateClaims, root: KeyAndCertificate): Promise<string>
}
