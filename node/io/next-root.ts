/**
 * Creates or checks the cluster's next root certificate, before that root is put to use.
 *
 * Even a well-formed root can make nodes reject each other's connections. For example, the root
 * might restrict names, usages or path lengths. It might also have the same name as the current
 * root, which confuses OpenSSL. Nodes that cannot connect cannot be repaired over the network. To
 * catch such roots, this file runs in-memory TLS handshakes. They cover every combination of roots
 * and certificates that occurs during a root rotation.
 */
import { duplexPair } from 'node:stream'
import { connect, createServer } from 'node:tls'
import { SwarmError } from '../../lib/errors.ts'
import { BACKDATE_MS } from '../../manager/ca/certificate-life.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import type { NextRoot } from '../../proto/gen/objects.ts'
import { digestOf, withNewline } from './certificate.ts'
import type { KeyAndCertificate, Signer } from './signing.ts'

const HANDSHAKE_MS = 5_000
const LIFE_MS = 24 * 3_600_000

/** One end of a TLS connection: the certificate that it presents, and the roots that it trusts. */
type Side = { readonly cert: string; readonly ca: string }

type Rotation = {
  readonly present: KeyAndCertificate
  /**
   * The root certificate that the user supplied. If the user gave no private key for it, an
   * external CA does the signing. If this field is undefined, a new root is created.
   */
  readonly given: KeyAndCertificate | undefined
  readonly nowMs: number
}

/**
 * Returns the new root certificate for a CA rotation. Throws if that root would prevent nodes from
 * connecting to each other, during or after the rotation.
 */
export async function planNextRoot(
  signer: Signer,
  { present, given, nowMs }: Rotation,
): Promise<NextRoot> {
  const next = await (given === undefined
    ? signer.createRoot(nowMs)
    : signer.readRoot(given, nowMs))
  const isSame = next.certificatePem.trim() === present.certificatePem.trim()
  if (!isSame && present.keyPem === '')
    throw new SwarmError(
      'failed-precondition',
      'the managers do not have the key of the current root, so they cannot cross-sign a new one: ' +
        'provide the key first (--ca-cert with the current root, and --ca-key)',
    )
  const digest = digestOf(next.certificatePem)
  if (isSame) return { ...next, digest, crossSignedPem: '' }
  try {
    const crossSignedPem = await signer.crossSign(next.certificatePem, present)
    if (next.keyPem !== '')
      await testRotation(signer, { present, next: { ...next, crossSignedPem }, nowMs })
    return { ...next, digest, crossSignedPem }
  } catch (cause) {
    if (cause instanceof SwarmError) throw cause
    throw refusal(`no certificate can be signed with it (${String(cause)})`)
  }
}

type Trial = {
  readonly present: KeyAndCertificate
  readonly next: KeyAndCertificate & { readonly crossSignedPem: string }
  readonly nowMs: number
}

async function testRotation(signer: Signer, { present, next, nowMs }: Trial): Promise<void> {
  const { keyPem, csrPem } = await signer.createRequest()
  const claims: CertificateClaims = {
    nodeId: 'trial',
    clusterId: 'trial',
    role: 'manager',
    notBeforeMs: nowMs - BACKDATE_MS,
    notAfterMs: nowMs + LIFE_MS,
  }
  const certify = async (root: KeyAndCertificate): Promise<string> =>
    withNewline(await signer.sign(csrPem, claims, root))
  const [old, joined] = [await certify(present), await certify(next)]
  const renewed = joined + next.crossSignedPem
  const both = withNewline(next.certificatePem) + withNewline(present.certificatePem)
  const after = next.certificatePem

  const meet = async (outcome: string, one: Side, other: Side): Promise<void> => {
    const reason =
      (await testHandshake(keyPem, one, other)) ?? (await testHandshake(keyPem, other, one))
    if (reason === undefined) return
    throw refusal(`${outcome} (${reason})`)
  }
  await meet(
    'nodes would refuse certificates that it signs: create one without usage, name or path length constraints',
    { cert: joined, ca: after },
    { cert: renewed, ca: after },
  )
  await meet(
    'nodes could not tell it from the current root: give it another name, or a subject key identifier',
    { cert: renewed, ca: both },
    { cert: old, ca: both },
  )
  await meet(
    'the current root cannot cross-sign a new one: first reissue it with the same key and name but no path length limit, and rotate to that',
    { cert: renewed, ca: both },
    { cert: old, ca: present.certificatePem },
  )
}

/**
 * Runs a TLS handshake in memory. Returns why one side rejected the other, or undefined on success.
 */
async function testHandshake(key: string, server: Side, client: Side): Promise<string | undefined> {
  const [near, far] = duplexPair()
  const common = { key, minVersion: 'TLSv1.3' } as const
  const accepting = createServer({ ...common, ...server, requestCert: true })
  const connecting = connect({ ...common, ...client, socket: near, servername: 'swarm-manager' })
  const { promise, resolve } = Promise.withResolvers<string | undefined>()
  const fail = ({ message }: Error): void => resolve(reasonOf(message))
  accepting.on('tlsClientError', fail)
  connecting.on('error', fail)
  // The server sends one byte after accepting the client's certificate. Once the client receives
  // it, both sides have accepted each other.
  accepting.on('secureConnection', (socket) => socket.write('.'))
  connecting.on('data', () => resolve(undefined))
  const timer = setTimeout(() => resolve('no answer in time'), HANDSHAKE_MS)
  accepting.emit('connection', far)
  try {
    return await promise
  } finally {
    clearTimeout(timer)
    connecting.destroy()
    far.destroy()
  }
}

/** Shortens an error message by stripping Node.js's advice and OpenSSL's source locations. */
function reasonOf(message: string): string {
  const [reason = ''] = message.split(';')
  return reason.includes(':error:') ? 'certificate signature failure' : reason
}

function refusal(message: string): SwarmError {
  return new SwarmError(
    'invalid-argument',
    `the root of the swarm: ${message}. Nothing was changed`,
  )
}
