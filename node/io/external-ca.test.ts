/**
 * Tests the external certificate authority (CA) client over real TLS: the request it sends and the
 * responses it rejects.
 */
import { once } from 'node:events'
import { createServer, type Server } from 'node:https'
import { text } from 'node:stream/consumers'
import { afterEach, beforeAll, expect, test } from 'vitest'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { readClaims } from './certificate.ts'
import { newExternalSigner } from './external-ca.ts'
import { newSigner } from './signer.ts'
import type { KeyAndCertificate } from './signing.ts'

const NOW_MS = Math.floor(Date.now() / 1_000) * 1_000
const signer = newSigner()
const claims: CertificateClaims = {
  nodeId: 'n1',
  clusterId: 'c1',
  role: 'manager',
  notBeforeMs: NOW_MS - 1_000,
  notAfterMs: NOW_MS + 3_600_000,
}
let root: KeyAndCertificate
let other: KeyAndCertificate
let own: KeyAndCertificate
let csrPem: string
let server: Server | undefined
const asked: unknown[] = []

beforeAll(async () => {
  root = await signer.createRoot(NOW_MS)
  other = await signer.createRoot(NOW_MS)
  const request = await signer.createRequest()
  own = { keyPem: request.keyPem, certificatePem: await signer.sign(request.csrPem, claims, root) }
  csrPem = (await signer.createRequest()).csrPem
})

afterEach(() => {
  server?.close()
  server?.closeAllConnections()
})

/**
 * Starts a loopback server with a manager's certificate. The callback `answer` supplies each
 * response.
 */
async function serve(answer: () => Promise<string>): Promise<string> {
  const request = await signer.createRequest()
  const cert = await signer.sign(request.csrPem, { ...claims, nodeId: 'localhost' }, root)
  server = createServer(
    { key: request.keyPem, cert, ca: root.certificatePem, requestCert: true },
    async (call, response) => {
      asked.push(JSON.parse(await text(call)))
      response.end(await answer())
    },
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const address = server.address()
  return `https://localhost:${typeof address === 'object' ? address?.port : 0}/api/v1/cfssl/sign`
}

function sign(url: string): Promise<string> {
  const identity = { ...own, rootPem: root.certificatePem }
  return newExternalSigner(() => identity).sign(url, csrPem, {
    claims,
    rootPem: root.certificatePem,
  })
}

function signedBy(by: () => KeyAndCertificate, part: Partial<CertificateClaims> = {}) {
  return async (): Promise<string> => {
    const certificate = await signer.sign(csrPem, { ...claims, ...part }, by())
    return JSON.stringify({ success: true, result: { certificate }, errors: [] })
  }
}

test('a certificate is requested in CFSSL’s request format', async () => {
  const certificate = await sign(await serve(signedBy(() => root)))

  expect(readClaims(certificate)).toEqual(claims)
  expect(asked.at(-1)).toEqual({
    certificate_request: csrPem,
    hosts: ['swarm-manager', 'n1', 'swarm-ca'],
    subject: { CN: 'n1', names: [{ OU: 'swarm-manager', O: 'c1' }] },
  })
})

test.each([
  ['of another root', signedBy(() => other), /a different certificate/],
  ['for another node', signedBy(() => root, { nodeId: 'n2' }), /a different certificate/],
  ['with another role', signedBy(() => root, { role: 'worker' }), /a different certificate/],
  ['that it refuses', async () => '{"success":false,"errors":[{"code":1}]}', /\[\{"code":1\}\]/],
  ['that is none', async () => 'nonsense', /it answered "nonsense"/],
  ['without end', async () => 'x'.repeat(200_000), /too long/],
])('a certificate %s is rejected', async (_, answer, message) => {
  await expect(sign(await serve(answer))).rejects.toThrow(message)
})

test('the error names an unreachable server', async () => {
  await expect(sign('https://127.0.0.1:1/')).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('ECONNREFUSED'),
  })
})
