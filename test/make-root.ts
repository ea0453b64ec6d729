/**
 * Creates root certificates with unusual key identifiers, key types and constraints, like those
 * that users might create with openssl. It does not need openssl itself.
 */
import { KeyObject, webcrypto } from 'node:crypto'
import 'reflect-metadata'
import * as x509 from '@peculiar/x509'
import type { KeyAndCertificate } from '../node/io/signing.ts'

const DAY_MS = 86_400_000
type Algorithm = webcrypto.EcKeyGenParams & { readonly hash: string }

export const P256: Algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
export const P384: Algorithm = { name: 'ECDSA', namedCurve: 'P-384', hash: 'SHA-384' }
export const RSA: webcrypto.RsaHashedKeyGenParams = {
  name: 'RSASSA-PKCS1-v1_5',
  hash: 'SHA-256',
  modulusLength: 2_048,
  publicExponent: Uint8Array.of(1, 0, 1),
}
export const OWN_KEY_ID = '0102030405'
export type Made = {
  readonly algorithm?: Algorithm | webcrypto.RsaHashedKeyGenParams
  readonly name?: string
  readonly pathLength?: number
  /** The subject key identifier, in hex. */
  readonly keyId?: string
  /** The authority key identifier. */
  readonly issuerKeyId?: string
  /** The extended key usages, as object identifiers. */
  readonly usages?: readonly string[]
  /**
   * If set, the certificate gets an additional critical extension with this OID and a null value.
   */
  readonly critical?: string
}

export async function makeRoot(made: Made): Promise<KeyAndCertificate> {
  const { algorithm = P256, name = 'CN=own', keyId, issuerKeyId, usages, critical } = made
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name,
    keys,
    signingAlgorithm: algorithm,
    notBefore: new Date(Date.now() - DAY_MS),
    notAfter: new Date(Date.now() + 900 * DAY_MS),
    extensions: [
      new x509.BasicConstraintsExtension(true, made.pathLength, true),
      ...(keyId === undefined ? [] : [new x509.SubjectKeyIdentifierExtension(keyId)]),
      ...(issuerKeyId === undefined ? [] : [new x509.AuthorityKeyIdentifierExtension(issuerKeyId)]),
      ...(usages === undefined ? [] : [new x509.ExtendedKeyUsageExtension([...usages])]),
      ...(critical === undefined ? [] : [new x509.Extension(critical, true, Uint8Array.of(5, 0))]),
    ],
  })
  const keyPem = String(KeyObject.from(keys.privateKey).export({ type: 'pkcs8', format: 'pem' }))
  return { certificatePem: `${certificate.toString('pem')}\n`, keyPem }
}

export type Names = { readonly subject: string; readonly keyId: string | undefined }

export function namesOfRoot(certificatePem: string): Names {
  const certificate = new x509.X509Certificate(certificatePem)
  const keyId = certificate.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId
  return { subject: certificate.subject, keyId }
}
