/**
 * Tests how certificates are created and parsed: names, lifetime, issuer, and their use in TLS. The
 * `@peculiar/x509` library creates them and Node.js parses them, so the two implementations check
 * each other.
 */
import { createPublicKey, X509Certificate } from 'node:crypto'
import { connect, createServer } from 'node:tls'
import { beforeAll, describe, expect, test } from 'vitest'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { digestOf, isIssuedBy, isKeyOf, issuerFirst, readClaims } from './certificate.ts'
import { newSigner } from './signer.ts'
import type { KeyAndCertificate } from './signing.ts'

const NOW_MS = Date.parse('2026-11-21T12:00:00Z')
const claims: CertificateClaims = {
  nodeId: 'n0de0000000000000000000id',
  role: 'manager',
  clusterId: 'c1uster00000000000000000i',
  notBeforeMs: NOW_MS - 3_600_000,
  notAfterMs: NOW_MS + 7_776_000_000,
}
const signer = newSigner()
let root: KeyAndCertificate
let foreignRoot: KeyAndCertificate
let request: { readonly keyPem: string; readonly csrPem: string }
let manager: string
let worker: string

beforeAll(async () => {
  root = await signer.createRoot(NOW_MS)
  foreignRoot = await signer.createRoot(NOW_MS)
  request = await signer.createRequest()
  manager = await signer.sign(request.csrPem, claims, root)
  worker = await signer.sign(request.csrPem, { ...claims, role: 'worker' }, root)
})

describe('root', () => {
  test('is a certificate authority for 20 years under Swarm’s name', () => {
    const certificate = new X509Certificate(root.certificatePem)

    expect(certificate.subject).toBe('CN=swarm-ca')
    expect(certificate.ca).toBe(true)
    expect(certificate.validToDate.getTime() - NOW_MS).toBe(20 * 365 * 24 * 3_600_000)
    expect(isKeyOf(root.keyPem, root.certificatePem)).toBe(true)
  })

  test('has a unique 50-character digest, as used in join tokens', () => {
    expect(digestOf(root.certificatePem)).toMatch(/^[0-9a-z]{50}$/)
    expect(digestOf(root.certificatePem)).toBe(
      digestOf(new X509Certificate(root.certificatePem).raw),
    )
    expect(digestOf(root.certificatePem)).not.toBe(digestOf(foreignRoot.certificatePem))
  })
})

describe('certificate of a node', () => {
  test('contains the given claims, whatever the request contains', () => {
    expect(readClaims(manager)).toEqual(claims)
    expect(readClaims(worker)).toEqual({ ...claims, role: 'worker' })
  })

  test('names its role for TLS, and the CA for managers only', () => {
    const names = (pem: string): string => new X509Certificate(pem).subjectAltName ?? ''

    expect(names(manager)).toBe(`DNS:swarm-manager, DNS:${claims.nodeId}, DNS:swarm-ca`)
    expect(names(worker)).toBe(`DNS:swarm-worker, DNS:${claims.nodeId}`)
  })

  test('is not a CA', () => {
    expect(new X509Certificate(manager).ca).toBe(false)
  })

  test('belongs to the key of the request and to the root that issued it', () => {
    expect(isKeyOf(request.keyPem, manager)).toBe(true)
    expect(isKeyOf(root.keyPem, manager)).toBe(false)
    expect(isKeyOf('nonsense', manager)).toBe(false)
    expect(isIssuedBy(manager, root.certificatePem)).toBe(true)
    expect(isIssuedBy(manager, foreignRoot.certificatePem)).toBe(false)
  })

  test('has a unique, positive 16-byte serial number', () => {
    const numbers = [manager, worker].map((pem) => new X509Certificate(pem).serialNumber)

    expect(new Set(numbers).size).toBe(2)
    for (const number of numbers) expect(number).toMatch(/^[4-7][0-9A-F]{31}$/)
  })
})

describe('refusals', () => {
  test.each([
    ['text', 'nonsense'],
    ['a certificate', () => manager],
    ['an empty text', ''],
  ])('sign() refuses %s as a request', async (_, csr) => {
    const pem = typeof csr === 'string' ? csr : csr()

    await expect(signer.sign(pem, claims, root)).rejects.toMatchObject({ code: 'invalid-argument' })
  })

  test('sign() refuses a request that another key signed', async () => {
    const der = Buffer.from(request.csrPem.replaceAll(/-----[^-]+-----|\s/g, ''), 'base64')
    // Corrupts the certificate's signature, which is at the end of the DER encoding.
    der[der.length - 4] = (der[der.length - 4] ?? 0) ^ 1
    const forged = `-----BEGIN CERTIFICATE REQUEST-----\n${der.toString('base64')}\n-----END CERTIFICATE REQUEST-----\n`

    await expect(signer.sign(forged, claims, root)).rejects.toMatchObject({
      code: 'invalid-argument',
    })
  })

  test('readClaims() refuses certificates that are not for nodes', () => {
    expect(() => readClaims(root.certificatePem)).toThrow(/not a node certificate/)
    expect(() => readClaims('nonsense')).toThrow(/cannot be read/)
  })
})

/**
 * Connects a worker to a manager over TLS. Returns the role that the manager reads from the
 * worker's certificate.
 */
async function speak({
  cert,
  ca,
}: {
  readonly cert: string
  readonly ca: string
}): Promise<string> {
  const server = createServer({
    key: request.keyPem,
    cert,
    ca: root.certificatePem,
    requestCert: true,
    rejectUnauthorized: true,
    minVersion: 'TLSv1.3',
  })
  const seen = new Promise<string>((resolve, reject) => {
    server.on('tlsClientError', reject)
    server.on('secureConnection', (socket) => {
      const certificate = socket.getPeerX509Certificate()
      resolve(certificate === undefined ? '' : readClaims(certificate.raw).role)
      socket.destroy()
    })
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const address = server.address()
  const client = connect({
    host: '127.0.0.1',
    port: typeof address === 'object' ? (address?.port ?? 0) : 0,
    key: request.keyPem,
    cert: worker,
    ca,
    servername: 'swarm-manager',
  })
  client.on('error', () => undefined)
  const role = await seen
  client.destroy()
  server.close()
  return role
}

test('two nodes connect by mutual TLS 1.3, using the role as the server name', async () => {
  expect(await speak({ cert: manager, ca: root.certificatePem })).toBe('worker')
})

describe('the next root', () => {
  test('is trusted by nodes that have only the old root, through the cross-signed certificate', async () => {
    const next = await signer.createRoot(NOW_MS)
    const way = await signer.crossSign(next.certificatePem, root)
    const certificate = `${await signer.sign(request.csrPem, claims, next)}\n`

    expect(isIssuedBy(certificate, root.certificatePem)).toBe(false)
    expect(isIssuedBy(certificate + way, root.certificatePem)).toBe(true)
    expect(isIssuedBy(certificate + way, next.certificatePem)).toBe(true)
    expect(isIssuedBy(certificate + way, foreignRoot.certificatePem)).toBe(false)
    expect(await speak({ cert: certificate + way, ca: root.certificatePem })).toBe('worker')
  })

  test('comes first if it has signed the node’s certificate', async () => {
    const roots = `${foreignRoot.certificatePem}\n${root.certificatePem}\n`

    expect(issuerFirst(manager, roots)).toBe(
      `${root.certificatePem}\n${foreignRoot.certificatePem}\n`,
    )
    expect(issuerFirst(manager, foreignRoot.certificatePem)).toBe(foreignRoot.certificatePem)
  })

  test('may come from a user, with any strong key', async () => {
    const certificatePem = `${root.certificatePem}\n`
    expect(await signer.readRoot(root, NOW_MS)).toEqual({ ...root, certificatePem })
  })

  test.each([
    [
      'a node’s certificate',
      () => ({ ...root, certificatePem: manager }),
      /must be a self-signed CA certificate/,
    ],
    [
      'two certificates',
      () => ({ ...root, certificatePem: `${manager}\n${worker}` }),
      /one certificate/,
    ],
    ['no certificate', () => ({ ...root, certificatePem: 'x' }), /one certificate/],
    ['a key of another one', () => ({ ...root, keyPem: foreignRoot.keyPem }), /does not belong/],
    ['no key', () => ({ ...root, keyPem: 'x' }), /does not belong/],
  ])('is refused with %s', async (_, given, message) => {
    await expect(signer.readRoot(given(), NOW_MS)).rejects.toThrow(message)
  })

  test('must be valid for a year', async () => {
    const inTwentyYears = NOW_MS + 19.5 * 365 * 24 * 3_600_000
    await expect(signer.readRoot(root, inTwentyYears)).rejects.toThrow(
      /valid now and for another year/,
    )
  })
})

test('every created private key yields a public key', () => {
  expect(createPublicKey(request.keyPem).asymmetricKeyDetails?.namedCurve).toBe('prime256v1')
})
