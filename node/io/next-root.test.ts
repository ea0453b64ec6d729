/**
 * Tests CA rotation to root certificates that users made with openssl. Each certificate must work
 * on all nodes or be refused before the rotation starts.
 */
import { beforeAll, expect, test } from 'vitest'
import { type Made, makeRoot, namesOfRoot, OWN_KEY_ID, P384, RSA } from '../../test/make-root.ts'
import { isKeyOf } from './certificate.ts'
import { planNextRoot } from './next-root.ts'
import { newSigner } from './signer.ts'
import type { KeyAndCertificate } from './signing.ts'

const signer = newSigner()
let present: KeyAndCertificate

beforeAll(async () => {
  present = await signer.createRoot(Date.now())
})

const rotate = (given: KeyAndCertificate | undefined, from = present) =>
  planNextRoot(signer, { present: from, given, nowMs: Date.now() })

test.each<[string, Made]>([
  ['no key identifier', {}],
  ['a key identifier of its own', { keyId: OWN_KEY_ID }],
  ['an RSA key and a key identifier of its own', { algorithm: RSA, keyId: OWN_KEY_ID }],
  ['a key on P-384', { algorithm: P384 }],
  ['a path length of 0', { pathLength: 0 }],
  ['the name of the present root', { name: 'CN=swarm-ca', keyId: OWN_KEY_ID }],
  ['a name of several kinds of parts', { name: 'C=DE, O="Müller, Söhne + Co.", E=a@b.example' }],
])('a root with %s works, and another one can take its place', async (_, made) => {
  const given = await makeRoot(made)

  const next = await rotate(given)

  expect(next.certificatePem).toBe(given.certificatePem)
  if (made.pathLength !== 0) expect((await rotate(undefined, next)).digest).not.toBe(next.digest)
})

test('a root that names another issuer is signed again with its own key', async () => {
  // A self-signed root whose authority key identifier differs from its subject key identifier, as
  // produced by `openssl req -x509 -addext subjectKeyIdentifier=…`.
  const given = await makeRoot({ keyId: OWN_KEY_ID, issuerKeyId: 'ff'.repeat(20) })

  const next = await rotate(given)

  expect(isKeyOf(given.keyPem, next.certificatePem)).toBe(true)
  expect(namesOfRoot(next.certificatePem)).toEqual({ subject: 'CN=own', keyId: OWN_KEY_ID })
  await expect(rotate({ ...given, keyPem: '' })).rejects.toThrow(/authorityKeyIdentifier=none/)
})

test.each<[string, Made, RegExp]>([
  [
    'is for signing code',
    { usages: ['1.3.6.1.5.5.7.3.3'] },
    /path length constraints.*Nothing was changed/,
  ],
  ['is for servers only', { usages: ['1.3.6.1.5.5.7.3.1'] }, /path length constraints/],
  [
    'has a critical extension that nobody knows',
    { critical: '1.2.3.4' },
    /unhandled critical extension/,
  ],
  [
    'cannot be told from the present one',
    { name: 'CN=swarm-ca' },
    /another name, or a subject key identifier/,
  ],
])('a root that %s is refused', async (_, made, message) => {
  await expect(rotate(await makeRoot(made))).rejects.toThrow(message)
})

test('a root with a path length of 0 can only be replaced by a new one with the same key', async () => {
  const short = await makeRoot({ pathLength: 0 })

  await expect(rotate(undefined, short)).rejects.toThrow(/reissue it with the same key/)
})

test('the present root is accepted again with its key, without a cross-signature', async () => {
  expect((await rotate(present)).crossSignedPem).toBe('')
})
