/**
 * Simulates certificates without cryptography. In place of signatures, a simulated certificate
 * lists the names of the root CAs that signed it. As with TLS, a node refuses a peer's certificate
 * unless it trusts one of these roots.
 */
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { signingRoot, trustedRoots } from '../../manager/model/keys/root-ca.ts'
import { emptyRootCa, type RootCa } from '../../proto/gen/objects.ts'

export type SimCertificate = CertificateClaims & {
  /** The name of the issuing root CA, then the name of any older root that cross-signed it. */
  readonly signers: readonly string[]
  /** The root certificates that this node trusts, as last received from the managers. */
  readonly roots: string
}

/**
 * Returns the simulated root certificate with this number. Its `certificatePem` is a placeholder
 * such as `<root 1>`. The closing bracket keeps root 1 from being a prefix of root 10.
 */
export function newRoot(number: number): Pick<RootCa, 'certificatePem' | 'keyPem' | 'digest'> {
  const digest = String(number).padStart(50, 'r')
  return { certificatePem: `<root ${number}>`, keyPem: 'key', digest }
}

/** Issues a node certificate that is signed by `rootCa`, as a manager would. */
export function certify(claims: CertificateClaims, rootCa: RootCa = emptyRootCa): SimCertificate {
  const { next, certificatePem } = rootCa
  const signers = next === undefined ? [certificatePem] : [next.certificatePem, certificatePem]
  return { ...claims, signers, roots: trustedRoots(rootCa) }
}

/**
 * Returns the digest of the root certificate that signs new certificates. Each node reports which
 * root signed its certificate, and the leader compares that root with this digest.
 */
export function digestOfSigner(rootCa: RootCa = emptyRootCa): string {
  return signingRoot(rootCa).digest
}

/** Whether a node with the first certificate trusts the `other` certificate. */
export function knows({ roots }: SimCertificate, other: SimCertificate): boolean {
  const names = roots.split('\n')
  return other.signers.some((signer) => names.includes(signer.trimEnd()))
}

/** Returns the names of the root CAs that the node trusts, with its own issuer first. */
export function describeRoots({ roots, signers: [signer = ''] }: SimCertificate): string {
  const others = roots.split('\n').filter((name) => name !== '' && name !== signer.trimEnd())
  return [signer.trimEnd(), ...others].join('\n')
}
