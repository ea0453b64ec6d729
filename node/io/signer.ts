/**
 * Implements `Signer`, which creates and signs certificates, using @peculiar/x509 and the
 * platform's WebCrypto. Names and lifetimes match Docker Swarm's. The root certificate has the
 * common name (CN) swarm-ca and is valid for 20 years. A node certificate has CN = node id, OU =
 * role and O = cluster id. These values also appear as DNS subject alternative names, so that TLS
 * clients can check the role.
 *
 * The HTTP API uses separate certificates, which `newApiSigner` creates.
 */
import {
  createPrivateKey,
  type KeyObject,
  randomBytes,
  webcrypto,
  X509Certificate,
} from 'node:crypto'
import { isIP } from 'node:net'
import type { ApiSigner, WantedCertificate } from '../../api/access/api-signer.ts'
import { SwarmError } from '../../lib/errors.ts'
import { BACKDATE_MS } from '../../manager/ca/certificate-life.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { isKeyOf, namesOf, splitCertificates, unitOf } from './certificate.ts'
import type { KeyAndCertificate, Signer } from './signing.ts'
import 'reflect-metadata'
import * as x509 from '@peculiar/x509'

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
const ROOT_LIFE_MS = 20 * 365 * 24 * 3_600_000
/** The minimum validity period of a root certificate that a user supplies. */
const ROOT_LIFE_MIN_MS = 365 * 24 * 3_600_000
const RSA_BITS_MIN = 2_048
const CURVES: ReadonlySet<string> = new Set(['prime256v1', 'secp384r1', 'secp521r1'])

x509.cryptoProvider.set(webcrypto)

export function newSigner(): Signer {
  return { createRoot, readRoot, crossSign, createRequest, sign }
}

export function newApiSigner(): ApiSigner {
  return { createCa: (nowMs) => createAuthority('CN=tsswarm-api-ca', nowMs), issue }
}

function createRoot(nowMs: number): Promise<KeyAndCertificate> {
  return createAuthority('CN=swarm-ca', nowMs)
}

/**
 * Creates the CA for local host names. People add it to their browsers, so its name constraints
 * (RFC 5280, 4.2.1.10) allow only these domains, and no address.
 */
export function createLocalCa(
  domains: readonly string[],
  nowMs: number,
): Promise<KeyAndCertificate> {
  // Each value is shorter than 128 bytes, so one byte holds its length.
  const encode = (tag: number, ...parts: readonly Buffer[]): Buffer =>
    Buffer.concat([Buffer.of(tag, Buffer.concat(parts).length), ...parts])
  const permitted = domains.map((domain) => encode(0x30, encode(0x82, Buffer.from(domain))))
  const excluded = [8, 32].map((bytes) => encode(0x30, encode(0x87, Buffer.alloc(bytes))))
  const constraints = encode(0x30, encode(0xa0, ...permitted), encode(0xa1, ...excluded))
  // Browsers confuse two authorities with the same name.
  const name = `CN=tsswarm local CA ${randomBytes(4).toString('hex')}`
  return createAuthority(name, nowMs, [new x509.Extension('2.5.29.30', true, constraints)])
}

/** Returns a certificate's identifier in RFC 9773, or an empty string if it cannot have one. */
export function readAriId(certificatePem: string): string {
  const certificate = new x509.X509Certificate(certificatePem)
  const keyId = certificate.getExtension(x509.AuthorityKeyIdentifierExtension)?.keyId
  if (keyId === undefined) return ''
  // The identifier has the serial number as DER encodes it, with a zero byte before a high bit.
  const serial = certificate.serialNumber.replace(/^(?=[89a-f])/i, '00')
  return [keyId, serial].map((hex) => Buffer.from(hex, 'hex').toString('base64url')).join('.')
}

async function createAuthority(
  name: string,
  nowMs: number,
  more: readonly x509.Extension[] = [],
): Promise<KeyAndCertificate> {
  const keys = await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify'])
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    serialNumber: newSerial(),
    name,
    notBefore: new Date(nowMs - BACKDATE_MS),
    notAfter: new Date(nowMs + ROOT_LIFE_MS),
    signingAlgorithm: ALGORITHM,
    keys,
    extensions: [
      new x509.BasicConstraintsExtension(true, 1, true),
      new x509.KeyUsagesExtension(
        x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign,
        true,
      ),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
      ...more,
    ],
  })
  return { keyPem: await exportKey(keys.privateKey), certificatePem: certificate.toString('pem') }
}

async function readRoot(
  { certificatePem, keyPem }: KeyAndCertificate,
  nowMs: number,
): Promise<KeyAndCertificate> {
  const [pem, ...others] = splitCertificates(certificatePem)
  if (pem === undefined || others.length > 0)
    throw refusal('exactly one certificate in PEM format is required')
  const root = new X509Certificate(pem)
  if (!root.ca || !root.verify(root.publicKey))
    throw refusal(
      'the certificate must be a self-signed CA certificate, not an intermediate or leaf certificate',
    )
  if (keyPem.includes('ENCRYPTED'))
    throw refusal(
      'the key is protected by a passphrase: provide an unencrypted key (openssl pkey -in KEY)',
    )
  // A root certificate may come without its private key, because an external CA may hold the key
  // and do the signing.
  if (keyPem !== '' && !isKeyOf(keyPem, pem))
    throw refusal('the key does not belong to the certificate')
  if (root.validFromDate.getTime() > nowMs || root.validToDate.getTime() < nowMs + ROOT_LIFE_MIN_MS)
    throw refusal('the certificate must be valid now and for another year')
  checkStrength(root.publicKey)
  const kept = {
    certificatePem: `${pem.trimEnd()}\n`,
    keyPem: keyPem === '' ? '' : toPkcs8(keyPem),
  }
  return isOwnIssuer(new x509.X509Certificate(pem)) ? kept : reissueRoot(kept)
}

/**
 * Returns false if the certificate has an authority key identifier and a subject key identifier,
 * and the two differ. OpenSSL rejects such a root certificate.
 */
function isOwnIssuer(root: x509.X509Certificate): boolean {
  const named = root.getExtension(x509.AuthorityKeyIdentifierExtension)?.keyId
  const own = root.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId
  return named === undefined || own === undefined || named === own
}

/**
 * Returns a re-signed copy of a root certificate without its authority key identifier. OpenSSL
 * rejects a root if that identifier differs from the subject key identifier. Users can cause this
 * mismatch with `openssl req -x509 -addext subjectKeyIdentifier=…`.
 */
async function reissueRoot({
  certificatePem,
  keyPem,
}: KeyAndCertificate): Promise<KeyAndCertificate> {
  if (keyPem === '')
    throw refusal(
      'its authority key identifier is not its own subject key identifier: recreate it with "-addext authorityKeyIdentifier=none"',
    )
  const root = new x509.X509Certificate(certificatePem)
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: root.serialNumber,
    subject: root.subject,
    issuer: root.subject,
    notBefore: root.notBefore,
    notAfter: root.notAfter,
    publicKey: root.publicKey,
    ...(await signingParamsOf(root, keyPem)),
    extensions: root.extensions.filter(
      (extension) => !(extension instanceof x509.AuthorityKeyIdentifierExtension),
    ),
  })
  return { certificatePem: `${certificate.toString('pem')}\n`, keyPem }
}

function toPkcs8(keyPem: string): string {
  return String(createPrivateKey(keyPem).export({ type: 'pkcs8', format: 'pem' }))
}

/**
 * Enforces Docker Swarm's key strength rule: RSA with at least 2,048 bits, or a NIST elliptic
 * curve.
 */
function checkStrength({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject): void {
  const isStrongRsa =
    asymmetricKeyType === 'rsa' && (asymmetricKeyDetails?.modulusLength ?? 0) >= RSA_BITS_MIN
  const curve = asymmetricKeyDetails?.namedCurve ?? ''
  if (isStrongRsa || (asymmetricKeyType === 'ec' && CURVES.has(curve))) return
  throw refusal('the key must be RSA with at least 2048 bits, or ECDSA P-256, P-384 or P-521')
}

function refusal(message: string): SwarmError {
  return new SwarmError('invalid-argument', `the root of the swarm: ${message}`)
}

async function crossSign(rootPem: string, by: KeyAndCertificate): Promise<string> {
  const [root, issuer] = [
    new x509.X509Certificate(rootPem),
    new x509.X509Certificate(by.certificatePem),
  ]
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: newSerial(),
    subject: root.subject,
    issuer: issuer.subject,
    notBefore: root.notBefore,
    notAfter: root.notAfter,
    publicKey: root.publicKey,
    ...(await signingParamsOf(issuer, by.keyPem)),
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(
        x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign,
        true,
      ),
      new x509.SubjectKeyIdentifierExtension(await keyIdOf(root)),
      new x509.AuthorityKeyIdentifierExtension(await keyIdOf(issuer)),
    ],
  })
  return certificate.toString('pem')
}

async function createRequest(): Promise<{ keyPem: string; csrPem: string }> {
  const keys = await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify'])
  const request = await x509.Pkcs10CertificateRequestGenerator.create({
    name: 'CN=tsswarm',
    keys,
    signingAlgorithm: ALGORITHM,
  })
  return { keyPem: await exportKey(keys.privateKey), csrPem: request.toString('pem') }
}

async function sign(
  csrPem: string,
  claims: CertificateClaims,
  root: KeyAndCertificate,
): Promise<string> {
  const request = await readRequest(csrPem)
  const issuer = new x509.X509Certificate(root.certificatePem)
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: newSerial(),
    subject: [{ O: [claims.clusterId] }, { OU: [unitOf(claims)] }, { CN: [claims.nodeId] }],
    issuer: issuer.subject,
    notBefore: new Date(claims.notBeforeMs),
    notAfter: new Date(claims.notAfterMs),
    publicKey: request.publicKey,
    ...(await signingParamsOf(issuer, root.keyPem)),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(
        x509.KeyUsageFlags.digitalSignature | x509.KeyUsageFlags.keyEncipherment,
        true,
      ),
      new x509.ExtendedKeyUsageExtension([
        x509.ExtendedKeyUsage.serverAuth,
        x509.ExtendedKeyUsage.clientAuth,
      ]),
      new x509.SubjectAlternativeNameExtension(
        namesOf(claims).map((value) => ({ type: 'dns', value })),
      ),
      new x509.AuthorityKeyIdentifierExtension(await keyIdOf(issuer)),
    ],
  })
  return certificate.toString('pem')
}

async function issue(
  { usage, commonName, hosts, nowMs, notBeforeMs, notAfterMs }: WantedCertificate,
  ca: KeyAndCertificate,
): Promise<KeyAndCertificate> {
  const keys = await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify'])
  const issuer = new x509.X509Certificate(ca.certificatePem)
  const names = hosts.map((value) => ({ type: isIP(value) === 0 ? 'dns' : 'ip', value }) as const)
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: newSerial(),
    subject: [{ CN: [commonName] }],
    issuer: issuer.subject,
    notBefore: new Date(notBeforeMs ?? nowMs - BACKDATE_MS),
    notAfter: notAfterMs === undefined ? issuer.notAfter : new Date(notAfterMs),
    publicKey: keys.publicKey,
    ...(await signingParamsOf(issuer, ca.keyPem)),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage[`${usage}Auth`]]),
      ...(names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names)]),
      new x509.AuthorityKeyIdentifierExtension(await keyIdOf(issuer)),
    ],
  })
  return { keyPem: await exportKey(keys.privateKey), certificatePem: certificate.toString('pem') }
}

/**
 * Returns the authority key identifier for the certificates that this CA signs (RFC 5280, 4.2.1.2).
 * OpenSSL requires it to match the subject key identifier in the CA's certificate, so that value is
 * used. If the CA's certificate has none, the SHA-1 hash of its public key is used.
 */
async function keyIdOf(authority: x509.X509Certificate): Promise<string> {
  const own = authority.getExtension(x509.SubjectKeyIdentifierExtension)
  if (own !== null && own.keyId !== '') return own.keyId
  return Buffer.from(await authority.publicKey.getKeyIdentifier()).toString('hex')
}

async function readRequest(csrPem: string): Promise<x509.Pkcs10CertificateRequest> {
  try {
    const request = new x509.Pkcs10CertificateRequest(csrPem)
    if (await request.verify()) return request
  } catch (cause) {
    throw new SwarmError('invalid-argument', 'the certificate request cannot be read', { cause })
  }
  throw new SwarmError('invalid-argument', 'the certificate request is not signed by its own key')
}

/** Returns a random positive serial number of 16 bytes. */
function newSerial(): string {
  const bytes = randomBytes(16)
  bytes[0] = ((bytes[0] ?? 0) & 0x7f) | 0x40
  return bytes.toString('hex')
}

async function exportKey(key: webcrypto.CryptoKey): Promise<string> {
  const der = await webcrypto.subtle.exportKey('pkcs8', key)
  const lines =
    Buffer.from(der)
      .toString('base64')
      .match(/.{1,64}/g) ?? []
  return `-----BEGIN PRIVATE KEY-----\n${lines.join('\n')}\n-----END PRIVATE KEY-----\n`
}

async function signingParamsOf(
  issuer: x509.X509Certificate,
  keyPem: string,
): Promise<{
  signingAlgorithm: webcrypto.Algorithm & { hash: string }
  signingKey: webcrypto.CryptoKey
}> {
  const signingAlgorithm = { ...issuer.publicKey.algorithm, hash: 'SHA-256' }
  const base64 = keyPem.replaceAll(/-----[^-]+-----|\s/g, '')
  const signingKey = await webcrypto.subtle.importKey(
    'pkcs8',
    Buffer.from(base64, 'base64'),
    signingAlgorithm,
    false,
    ['sign'],
  )
  return { signingAlgorithm, signingKey }
}
