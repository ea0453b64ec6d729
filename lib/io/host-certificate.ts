/** Reads a server's certificate with its chain and its key, as a user or an authority supplies them. */
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import { refusal } from '../errors.ts'

export type ServerCertificate = {
  readonly chainPem: string
  readonly keyPem: string
  readonly hosts: readonly string[]
  readonly validFromMs: number
  readonly expiresMs: number
  readonly issuer: string
}

const CHAIN_LENGTH_MAX = 16_384
const RSA_BITS_MIN = 2_048
const CURVES = ['prime256v1', 'secp384r1', 'secp521r1']

/**
 * Returns both in the form that a router loads. The certificates may be in any order, and both
 * texts may have other text around them. Throws SwarmError `invalid-argument` if they cannot serve.
 */
export function parseServerCertificate(chainText: string, keyText: string): ServerCertificate {
  const certificates = listBlocks(chainText, 'CERTIFICATE').map(parseCertificate)
  if (certificates.length === 0)
    throw refusal(
      'there is no certificate in PEM format: convert it with "openssl x509 -inform der"',
    )
  const key = parseKey(keyText)
  const leaf = certificates.find((each) => each.checkPrivateKey(key))
  if (leaf === undefined) throw refusal('the key does not belong to the certificate')
  const chain = [leaf]
  // The loop also visits each issuer that it adds.
  for (const issued of chain)
    chain.push(
      ...certificates
        .filter((each) => !chain.includes(each) && issued.checkIssued(each))
        .slice(0, 1),
    )
  const chainPem = chain.map(String).join('')
  if (chainPem.length > CHAIN_LENGTH_MAX)
    throw refusal(`the certificate and its chain may have at most ${CHAIN_LENGTH_MAX} characters`)
  // Node.js puts a name with unusual characters in quotes, and escapes its commas.
  const hosts = (leaf.subjectAltName ?? '')
    .split(', ')
    .flatMap((name) => /^DNS:([\w*.-]+)$/.exec(name)?.[1]?.toLowerCase() ?? [])
  if (hosts.length === 0)
    throw refusal(
      'the certificate has no host in its subject alternative names, so browsers reject it',
    )
  return {
    chainPem,
    keyPem: String(key.export({ type: 'pkcs8', format: 'pem' })),
    hosts: [...new Set(hosts)],
    validFromMs: Math.max(0, leaf.validFromDate.getTime()),
    expiresMs: Math.max(0, leaf.validToDate.getTime()),
    issuer:
      (/^O=(.*)$/m.exec(leaf.issuer) ?? /^CN=(.*)$/m.exec(leaf.issuer))?.[1]?.slice(0, 100) ?? '',
  }
}

function listBlocks(text: string, label: string): readonly string[] {
  const pattern = new RegExp(`-----BEGIN (${label})-----([^-]*)-----END \\1-----`, 'g')
  return [...text.matchAll(pattern)].map(
    ([, name, body = '']) =>
      `-----BEGIN ${name}-----\n${body.trim().replace(/\s+/g, '\n')}\n-----END ${name}-----\n`,
  )
}

function parseCertificate(pem: string): X509Certificate {
  try {
    return new X509Certificate(pem)
  } catch {
    throw refusal('a certificate is damaged: check it with "openssl x509 -noout -text"')
  }
}

function parseKey(text: string): KeyObject {
  if (text.includes('ENCRYPTED'))
    throw refusal('the key is protected by a passphrase: decrypt it with "openssl pkey -in KEY"')
  let key: KeyObject
  try {
    key = createPrivateKey(listBlocks(text, '(?:RSA |EC )?PRIVATE KEY')[0] ?? '')
  } catch {
    throw refusal('there is no readable private key in PEM format')
  }
  const { modulusLength = 0, namedCurve = '' } = key.asymmetricKeyDetails ?? {}
  const isRsa = key.asymmetricKeyType === 'rsa' && modulusLength >= RSA_BITS_MIN
  if (isRsa || CURVES.includes(namedCurve)) return key
  throw refusal('the key must be RSA with at least 2048 bits, or ECDSA P-256, P-384 or P-521')
}
