/**
 * Inspects certificates: their names, lifetime and digest, and whether a private key matches. This
 * file avoids loading the large library that creates certificates, which keeps memory use low on
 * workers and in the consensus thread. `signer.ts` creates certificates.
 */
import { createHash, createPublicKey, X509Certificate } from 'node:crypto'
import { refusal, SwarmError } from '../../lib/errors.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { DIGEST_LENGTH } from '../../manager/ca/join-token.ts'

/**
 * A cache of parsed certificates, keyed by their contents. Every request on a connection presents
 * the same certificate.
 */
const claimsCache = new Map<string, CertificateClaims>()
const CACHED_MAX = 256

/**
 * Returns the node id, role, cluster and lifetime from a node's certificate. Throws
 * `invalid-argument` for other certificates.
 */
export function readClaims(certificate: Uint8Array | string): CertificateClaims {
  const bytes =
    typeof certificate === 'string' ? certificate : Buffer.from(certificate).toString('latin1')
  const before = claimsCache.get(bytes)
  if (before !== undefined) return before
  const claims = claimsOf(parse(certificate))
  if (claimsCache.size >= CACHED_MAX) claimsCache.clear()
  claimsCache.set(bytes, claims)
  return claims
}

function claimsOf(parsed: X509Certificate): CertificateClaims {
  const names = new Map(
    parsed.subject.split('\n').map((line): [string, string] => {
      const at = line.indexOf('=')
      return [line.slice(0, at), line.slice(at + 1)]
    }),
  )
  const nodeId = names.get('CN')
  const clusterId = names.get('O')
  const unit = names.get('OU')
  if (
    nodeId === undefined ||
    clusterId === undefined ||
    (unit !== 'swarm-manager' && unit !== 'swarm-worker')
  )
    throw refusal('the certificate is not a node certificate: CN, O or OU is missing')
  return {
    nodeId,
    clusterId,
    role: unit === 'swarm-manager' ? 'manager' : 'worker',
    notBeforeMs: parsed.validFromDate.getTime(),
    notAfterMs: parsed.validToDate.getTime(),
  }
}

/**
 * Returns the organisational unit (OU) value that represents the node's role in its certificate.
 */
export function unitOf({ role }: Pick<CertificateClaims, 'role'>): string {
  return `swarm-${role}`
}

/**
 * Returns the DNS names that a node's certificate must contain. TLS clients use them to verify the
 * node's id and role.
 */
export function namesOf(claims: CertificateClaims): readonly string[] {
  return [unitOf(claims), claims.nodeId, ...(claims.role === 'manager' ? ['swarm-ca'] : [])]
}

/** Returns a certificate's SHA-256 hash as 50 base-36 characters, the form used in join tokens. */
export function digestOf(certificate: Uint8Array | string): string {
  const hash = createHash('sha256').update(parse(certificate).raw).digest('hex')
  return BigInt(`0x${hash}`).toString(36).padStart(DIGEST_LENGTH, '0')
}

/**
 * Returns whether the private key matches the certificate. This is checked when the files are
 * loaded, because a wrong key would make every TLS handshake fail.
 */
export function isKeyOf(keyPem: string, certificatePem: string): boolean {
  try {
    const key = createPublicKey(keyPem).export({ type: 'spki', format: 'der' })
    return key.equals(parse(certificatePem).publicKey.export({ type: 'spki', format: 'der' }))
  } catch {
    return false
  }
}

export function splitCertificates(pem: string): readonly string[] {
  return pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n?/g) ?? []
}

/**
 * Whether the first certificate in the PEM text chains to one of the roots, either directly or
 * through an intermediate in the same text.
 */
export function isIssuedBy(certificatePem: string, rootsPem: string): boolean {
  const roots = splitCertificates(rootsPem)
  const [certificate = '', ...others] = splitCertificates(certificatePem)
  return [
    ...roots,
    ...others.filter((other) => roots.some((root) => isSignedBy(other, root))),
  ].some((issuer) => isSignedBy(certificate, issuer))
}

/**
 * Reorders the root certificates so that the issuer of the given certificate comes first, if it is
 * among them.
 */
export function issuerFirst(certificatePem: string, rootsPem: string): string {
  const roots = splitCertificates(rootsPem)
  const [certificate = ''] = splitCertificates(certificatePem)
  const issuer = roots.find((root) => isSignedBy(certificate, root))
  if (issuer === undefined || roots.length < 2) return rootsPem
  return [issuer, ...roots.filter((root) => root !== issuer)].map(withNewline).join('')
}

function isSignedBy(certificatePem: string, issuerPem: string): boolean {
  return parse(certificatePem).verify(parse(issuerPem).publicKey)
}

/** Returns the PEM text with exactly one newline at its end. */
export function withNewline(pem: string): string {
  return `${pem.trimEnd()}\n`
}

function parse(certificate: Uint8Array | string): X509Certificate {
  try {
    return new X509Certificate(certificate)
  } catch (cause) {
    throw new SwarmError('invalid-argument', 'the certificate cannot be read', { cause })
  }
}
