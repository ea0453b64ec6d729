/**
 * Tests the node's identity folder. Changes must be atomic, damaged files must be refused, and
 * removal must be complete, no matter when a crash occurs.
 */
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { emptyCertificateReply } from '../../proto/gen/ca.ts'
import { readClaims } from '../io/certificate.ts'
import { newSigner } from '../io/signer.ts'
import type { KeyAndCertificate } from '../io/signing.ts'
import { type Identity, loadIdentity, removeIdentity, saveIdentity } from './identity.ts'
import { KeyVault } from './key-vault.ts'
import { OwnIdentity } from './own-identity.ts'

const signer = newSigner()
let root: KeyAndCertificate
let first: Identity
let renewed: Identity
let state: string

beforeAll(async () => {
  root = await signer.createRoot(Date.now())
  first = await newIdentity(root)
  renewed = await newIdentity(root)
})

beforeEach(() => {
  state = mkdtempSync(join(tmpdir(), 'tsswarm-identity-'))
})

afterEach(() => {
  rmSync(state, { recursive: true, force: true })
})

async function newIdentity(issuer: KeyAndCertificate): Promise<Identity> {
  const { keyPem, csrPem } = await signer.createRequest()
  // Round the time, because certificates have one-second resolution.
  const nowMs = Math.floor(Date.now() / 1000) * 1000
  const claims = {
    nodeId: 'node1',
    role: 'manager' as const,
    clusterId: 'cluster1',
    notBeforeMs: nowMs - 3_600_000,
    notAfterMs: nowMs + 7_776_000_000,
  }
  const certificatePem = await signer.sign(csrPem, claims, issuer)
  return {
    keyPem,
    certificatePem,
    rootPem: issuer.certificatePem,
    claims: readClaims(certificatePem),
    record: {
      raftId: 2 ** 52 + 1,
      epoch: 3,
      shutOutBy: 4,
      listenAddr: '0.0.0.0:2377',
      raftListenAddr: '0.0.0.0:7946',
      advertiseAddr: '[fd00::1]:2377',
      advertiseLink: '',
      dataPathAddr: '192.0.2.7',
      managers: ['10.0.0.1:2377', '[fd00::1]:2377'],
    },
  }
}

function file(name: string): string {
  return join(state, 'identity', name)
}

test('there is no identity before a join', () => {
  expect(loadIdentity(new KeyVault(state))).toBeUndefined()
})

test('an identity is loaded as it was saved, from private files', () => {
  saveIdentity(new KeyVault(state), first)

  const loaded = loadIdentity(new KeyVault(state))
  expect(loaded?.claims).toEqual(first.claims)
  expect(loaded?.record).toEqual(first.record)
  expect(loaded?.keyPem.trim()).toBe(first.keyPem.trim())
  expect(loaded?.certificatePem.trim()).toBe(first.certificatePem.trim())
  for (const name of readdirSync(join(state, 'identity')))
    expect(statSync(file(name)).mode & 0o777).toBe(0o600)
})

test('a crash at any write of a renewal leaves a complete identity', () => {
  saveIdentity(new KeyVault(state), first)
  const before = new Map(
    readdirSync(join(state, 'identity')).map((name) => [name, readFileSync(file(name))]),
  )
  saveIdentity(new KeyVault(state), renewed)

  // Simulate a crash midway through replacing an identity, which leaves a mix of old and new files.
  const written = ['root.crt', 'node.pem', 'node.json']
  for (let count = 0; count <= written.length; count++) {
    for (const name of written.slice(count)) writeFileSync(file(name), before.get(name) ?? '')
    expect([first.certificatePem.trim(), renewed.certificatePem.trim()]).toContain(
      loadIdentity(new KeyVault(state))?.certificatePem.trim(),
    )
    saveIdentity(new KeyVault(state), renewed)
  }
})

test('a crash at any write of a join leaves the node either outside or inside the cluster', () => {
  saveIdentity(new KeyVault(state), first)
  rmSync(file('node.json'))

  expect(loadIdentity(new KeyVault(state))).toBeUndefined()
})

test('a key that does not belong to the certificate is refused', () => {
  saveIdentity(new KeyVault(state), first)
  writeFileSync(file('node.pem'), `${first.certificatePem}\n${renewed.keyPem}`)

  expect(() => loadIdentity(new KeyVault(state))).toThrow(/node\.pem do not match/)
})

test('a certificate of another root is refused', async () => {
  const foreign = await newIdentity(await signer.createRoot(Date.now()))
  saveIdentity(new KeyVault(state), { ...first, rootPem: foreign.rootPem })

  expect(() => loadIdentity(new KeyVault(state))).toThrow(/was not issued by root\.crt/)
})

test.each([
  ['node.pem', ''],
  ['node.pem', 'nonsense'],
  ['node.json', ''],
  ['node.json', '[]'],
  ['node.json', '{"raftId":"1"}'],
  [
    'node.json',
    '{"raftId":1.5,"listenAddr":"","raftListenAddr":"","advertiseAddr":"","managers":[]}',
  ],
  [
    'node.json',
    '{"raftId":1,"listenAddr":"","raftListenAddr":"","advertiseAddr":"","managers":[1]}',
  ],
])('a damaged %s is refused with its path (%j)', (name, content) => {
  saveIdentity(new KeyVault(state), first)
  writeFileSync(file(name), content)

  expect(() => loadIdentity(new KeyVault(state))).toThrow(file(name))
})

test('a missing file is refused with its path', () => {
  saveIdentity(new KeyVault(state), first)
  rmSync(file('root.crt'))

  expect(() => loadIdentity(new KeyVault(state))).toThrow(file('root.crt'))
})

test('removeIdentity() removes everything of the cluster and nothing else', () => {
  saveIdentity(new KeyVault(state), first)
  for (const folder of ['raft', 'agent', 'containerd']) mkdirSync(join(state, folder))
  copyFileSync(file('node.pem'), join(state, 'raft', '1.segment'))

  removeIdentity(state)
  removeIdentity(state)

  expect(readdirSync(state)).toEqual(['containerd'])
  expect(existsSync(join(state, 'identity'))).toBe(false)
})

test('a node.json without the interface of the address can be loaded', () => {
  saveIdentity(new KeyVault(state), first)
  const { advertiseLink: _, ...older } = first.record
  writeFileSync(file('node.json'), JSON.stringify(older))

  expect(loadIdentity(new KeyVault(state))?.record).toEqual({ ...older, advertiseLink: '' })
})

test('a late renewal does not bring back a root that the rotation has retired', async () => {
  const retired = await signer.createRoot(Date.now())
  const bothRoots = root.certificatePem + retired.certificatePem
  const loop = { now: () => ({ monotonicMs: 0, wallMs: Date.now(), isOver: () => false }) }
  const own = new OwnIdentity({
    stateDirectory: state,
    vault: new KeyVault(state),
    signer,
    loop,
    log: silentLog,
    onSaved: () => undefined,
    onRenewed: () => undefined,
  })
  const identity = { ...first, rootPem: bothRoots }
  own.save(identity)

  await own.renew(identity, {
    managers: [],
    renewOwn: async (csrPem) => {
      own.trust(root.certificatePem)
      const certificatePem = await signer.sign(csrPem, first.claims, root)
      return { ...emptyCertificateReply, certificatePem, rootCertificatePem: bothRoots }
    },
  })

  expect(own.present?.keyPem).not.toBe(first.keyPem)
  expect(own.present?.rootPem).toBe(root.certificatePem)
})
