/**
 * Tests root certificate rotation with real daemons: two managers and a worker. The tests cover:
 * - issuing new certificates while tasks run
 * - a node that joins with an old token
 * - a root certificate that the user provides
 * - a node that was down during a rotation
 */
import { KeyObject, webcrypto } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import 'reflect-metadata'
import * as x509 from '@peculiar/x509'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { newSigner } from '../../node/io/signer.ts'
import { asJson, asList } from './cluster.ts'
import { ProcessCluster, type ProcessHost } from './process-cluster.ts'

const cluster = new ProcessCluster(96, 4)
const [first, second, worker, late] = [1, 2, 3, 4].map((number) => cluster.host(number)) as [
  ProcessHost,
  ProcessHost,
  ProcessHost,
  ProcessHost,
]

beforeAll(async () => {
  await Promise.all([first, second, worker, late].map((host) => cluster.start(host)))
  await cluster.call(first, 'POST', '/swarm/init', {})
  await cluster.join(second, first, 'Manager')
  await cluster.join(worker, first, 'Worker')
  await cluster.untilNodes(first, 'all to be ready', isReady(3))
})

afterAll(() => cluster.close())

function isReady(count: number): (nodes: readonly { readonly state: string }[]) => boolean {
  return (nodes) => nodes.filter(({ state }) => state === 'ready').length === count
}

async function findSwarm(): Promise<Readonly<Record<string, unknown>>> {
  return asJson(await cluster.call(first, 'GET', '/swarm'))
}

async function rotate(config: object): Promise<void> {
  const swarm = await findSwarm()
  const spec = asJson(swarm['Spec'])
  const version = String(asJson(swarm['Version'])['Index'])
  await cluster.call(first, 'POST', `/swarm/update?version=${version}`, {
    ...spec,
    CAConfig: { ...asJson(spec['CAConfig']), ...config },
  })
}

/** Waits until every node has a certificate signed by the new root and trusts only that root. */
async function untilRotated(): Promise<string> {
  const check = async (): Promise<boolean> => {
    const swarm = await findSwarm()
    const nodes = asList(await cluster.call(first, 'GET', '/nodes'))
    const wanted = JSON.stringify(swarm['TLSInfo'])
    return (
      swarm['RootRotationInProgress'] === false &&
      nodes.every((node) => JSON.stringify(asJson(node['Description'])['TLSInfo']) === wanted)
    )
  }
  await expect.poll(check, { timeout: 60_000 }).toBe(true)
  return String(asJson((await findSwarm())['TLSInfo'])['TrustRoot'])
}

function readRoot({ stateDirectory }: ProcessHost): string {
  return readFileSync(join(stateDirectory, 'identity', 'root.crt'), 'utf8')
}

test('all nodes get certificates of a new root, and tokens change', async () => {
  const before = readRoot(first)
  const tokens = (await findSwarm())['JoinTokens']

  await rotate({ ForceRotate: 1 })
  const root = await untilRotated()

  expect(root).not.toBe(before)
  for (const host of [first, second, worker]) expect(readRoot(host)).toBe(root)
  expect((await findSwarm())['JoinTokens']).not.toEqual(tokens)
  for (const host of [second, worker, first]) {
    await cluster.end(host, 'SIGKILL')
    await cluster.start(host)
  }
  await cluster.untilNodes(first, 'all to be back', isReady(3))
})

test('a node can join during a rotation, which waits for a node that is down', async () => {
  await cluster.end(worker, 'SIGKILL')
  await rotate({ ForceRotate: 2 })
  const mine = await findSwarm()
  expect(mine['RootRotationInProgress']).toBe(true)

  await cluster.join(late, first, 'Worker')
  await cluster.untilNodes(first, 'the others to be ready', isReady(3))
  expect((await findSwarm())['RootRotationInProgress']).toBe(true)
  await cluster.start(worker)

  const root = await untilRotated()
  for (const host of [first, second, worker, late]) expect(readRoot(host)).toBe(root)
})

test('the root can be a user’s own, and its key is never shown', async () => {
  const algorithm = { name: 'RSASSA-PKCS1-v1_5', hash: 'SHA-256', modulusLength: 2_048 }
  const publicExponent = Uint8Array.of(1, 0, 1)
  const keys = await webcrypto.subtle.generateKey({ ...algorithm, publicExponent }, true, [
    'sign',
    'verify',
  ])
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: 'CN=own',
    notBefore: new Date(Date.now() - 60_000),
    notAfter: new Date(Date.now() + 900 * 86_400_000),
    signingAlgorithm: algorithm,
    keys,
    extensions: [new x509.BasicConstraintsExtension(true, 1, true)],
  })
  const SigningCACert = `${certificate.toString('pem')}\n`
  const SigningCAKey = String(
    KeyObject.from(keys.privateKey).export({ type: 'pkcs8', format: 'pem' }),
  )

  await expect(rotate({ SigningCACert })).rejects.toThrow(/SigningCAKey/)
  await rotate({ SigningCACert, SigningCAKey })

  expect(await untilRotated()).toBe(SigningCACert)
  expect(JSON.stringify(await findSwarm())).not.toContain('PRIVATE')
})

test('an external CA signs for a root whose key no manager has', async () => {
  const signer = newSigner()
  const root = await signer.createRoot(Date.now())
  const life = { notBeforeMs: Date.now() - 60_000, notAfterMs: Date.now() + 86_400_000 }
  const own = await signer.createRequest()
  const names = { nodeId: 'localhost', clusterId: 'ca', role: 'worker' as const }
  const cert = await signer.sign(own.csrPem, { ...names, ...life }, root)
  const signed: string[] = []
  const authority = createServer({ key: own.keyPem, cert }, async (request, response) => {
    const { certificate_request: csrPem, subject } = JSON.parse(await text(request))
    const [{ OU, O }] = subject.names
    const role = OU === 'swarm-manager' ? ('manager' as const) : ('worker' as const)
    const claims = { nodeId: subject.CN, clusterId: O, role, ...life }
    signed.push(subject.CN)
    const certificate = await signer.sign(csrPem, claims, root)
    response.end(JSON.stringify({ success: true, result: { certificate } }))
  })
  await once(authority.listen(0, '127.0.0.1'), 'listening')
  const address = authority.address()
  const port = typeof address === 'object' ? address?.port : 0

  await rotate({
    SigningCACert: root.certificatePem,
    ExternalCAs: [{ URL: `https://localhost:${port}/sign`, CACert: root.certificatePem }],
  })

  expect((await untilRotated()).trim()).toBe(root.certificatePem.trim())
  expect(new Set(signed).size).toBe(4)
  await expect(rotate({ ForceRotate: 9 })).rejects.toThrow(/do not have the key/)
  await rotate({ SigningCACert: root.certificatePem, SigningCAKey: root.keyPem, ExternalCAs: [] })
  await rotate({ ForceRotate: 10 })
  expect(await untilRotated()).not.toContain(root.certificatePem.trim())
  authority.close()
  authority.closeAllConnections()
})
