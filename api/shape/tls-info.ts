/**
 * Builds the `TLSInfo` of Docker's API, which describes the root certificate that a node or the
 * cluster trusts. During a root rotation, clients compare each node's `TLSInfo` with the cluster's
 * to find nodes that still need a new certificate. `TLSInfo` includes the certificate's DER-encoded
 * subject. Node.js does not expose that, so this file extracts it.
 */
import { X509Certificate } from 'node:crypto'

const SEQUENCE = 0x30
const VERSION = 0xa0
/**
 * The number of fields between the version and the subject in a certificate: serial number,
 * algorithm, issuer and validity.
 */
const FIELDS_BEFORE_SUBJECT = 4

type TlsInfo = { TrustRoot: string; CertIssuerSubject: string; CertIssuerPublicKey: string }

/**
 * A cache of parsed root certificates. It stays small, because all nodes trust the same one or two
 * roots. Without it, listing thousands of nodes would parse a certificate for each node and block
 * the manager for a second.
 */
const known = new Map<string, TlsInfo | undefined>()
const KNOWN_MAX = 8

/**
 * Returns a root certificate's details for Docker's JSON, or undefined if the certificate is
 * missing or cannot be parsed.
 */
export function tlsInfo(rootPem: string): TlsInfo | undefined {
  if (known.has(rootPem)) return known.get(rootPem)
  const info = readInfo(rootPem)
  if (known.size >= KNOWN_MAX) known.clear()
  known.set(rootPem, info)
  return info
}

function readInfo(rootPem: string): TlsInfo | undefined {
  if (rootPem === '') return undefined
  try {
    const certificate = new X509Certificate(rootPem)
    const key = certificate.publicKey.export({ type: 'spki', format: 'der' })
    return {
      TrustRoot: rootPem,
      CertIssuerSubject: subjectOf(certificate.raw).toString('base64'),
      CertIssuerPublicKey: key.toString('base64'),
    }
  } catch {
    // Treat an unparsable root certificate as missing.
    return undefined
  }
}

/**
 * Returns the DER-encoded subject of an X.509 certificate, by skipping the fields that precede it.
 */
function subjectOf(certificate: Buffer): Buffer {
  const signed = enter(certificate, 0)
  let at = enter(certificate, signed)
  if (certificate[at] === VERSION) at = endOf(certificate, at)
  for (let field = 0; field < FIELDS_BEFORE_SUBJECT; field++) at = endOf(certificate, at)
  return certificate.subarray(at, endOf(certificate, at))
}

/** Returns the offset of a DER sequence's contents. `at` is the offset of its header. */
function enter(der: Buffer, at: number): number {
  if (der[at] !== SEQUENCE) throw new RangeError('expected a DER sequence in the certificate')
  return at + headerOf(der, at).length
}

function endOf(der: Buffer, at: number): number {
  const { length, contentLength } = headerOf(der, at)
  return at + length + contentLength
}

function headerOf(
  der: Buffer,
  at: number,
): { readonly length: number; readonly contentLength: number } {
  const first = der.readUInt8(at + 1)
  if (first < 0x80) return { length: 2, contentLength: first }
  const size = first & 0x7f
  return { length: 2 + size, contentLength: der.readUIntBE(at + 2, size) }
}
