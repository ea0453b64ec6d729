/**
 * Requests this node's certificate from the managers. A joining node does not have the cluster's
 * root certificate yet. It fetches the certificate over an unverified connection, and checks it
 * against the hash in the join token. Only then does it send the token, over a verified connection.
 * This file writes nothing to disk.
 */
import { isCode, refusal, SwarmError } from '../../lib/errors.ts'
import { isValidAt, newClockRefusal, Offers } from '../../manager/ca/certificate-life.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { parseJoinToken } from '../../manager/ca/join-token.ts'
import { bootstrapService, type CertificateReply } from '../../proto/gen/ca.ts'
import type { Availability } from '../../proto/gen/types.ts'
import { newChannel, newClient } from '../../proto/grpc.ts'
import { CALL_MS, firstOf, withCa } from '../io/ask-managers.ts'
import { digestOf, isKeyOf, readClaims } from '../io/certificate.ts'
import { MANAGER_SERVER_NAME, type TransportIdentity } from '../io/node-tls.ts'
import type { Signer } from '../io/signing.ts'

/**
 * The timeout for a certificate signing request, in milliseconds. It leaves time for a leader
 * election.
 */
const ISSUE_MS = 15_000
const LAST_MANAGER_MS = 20_000

export type Certified = { readonly keyPem: string; readonly reply: CertificateReply }

/** Requests a new node's first certificate, trying each manager in turn until one answers. */
export async function requestCertificate(options: {
  readonly remoteAddrs: readonly string[]
  readonly token: string
  readonly availability: Availability
  readonly signer: Signer
  readonly wallMs: () => number
}): Promise<Certified> {
  const { digest } = parseJoinToken(options.token)
  return firstOf(options.remoteAddrs, async (addr) => {
    // A dead manager is skipped soon, but the last one may only be busy.
    const deadlineMs = addr === options.remoteAddrs.at(-1) ? LAST_MANAGER_MS : CALL_MS
    const rootPem = await fetchRoot(addr, digest, deadlineMs)
    const { keyPem, csrPem } = await options.signer.createRequest()
    const channel = newChannel(addr, {
      credentials: {
        kind: 'tls',
        ca: rootPem,
        identity: undefined,
        serverName: MANAGER_SERVER_NAME,
      },
    })
    try {
      const reply = await newClient(channel, bootstrapService).issueCertificate(
        { token: options.token.trim(), csrPem, availability: options.availability },
        { deadlineMs: ISSUE_MS },
      )
      if (!reply.rootCertificatePem.includes(rootPem.trimEnd()))
        throw new SwarmError('aborted', 'the cluster’s root changed during the join, try again', {
          retriable: true,
        })
      refuseForeignKey(keyPem, reply.certificatePem)
      const claims = readClaims(reply.certificatePem)
      const wallMs = options.wallMs()
      if (!isValidAt(claims, wallMs)) throw newClockRefusal(claims, wallMs)
      return { keyPem, reply }
    } finally {
      channel.close()
    }
  })
}

/**
 * Requests a new certificate that carries this node's desired role. A manager with a wrong clock
 * might issue an unusable certificate, so the managers are asked in turn. In order of preference,
 * the result is:
 * - The first issued certificate that is valid and not yet due for renewal.
 * - The valid certificate that expires last. It must have a different role or a later expiry than
 *   the current certificate (`held`).
 * - If this node is a manager, a certificate that it signs itself.
 *
 * Throws if there is none.
 */
export async function renewCertificate(options: {
  readonly managers: readonly string[]
  readonly identity: TransportIdentity
  readonly held: CertificateClaims
  readonly signer: Signer
  readonly wallMs: () => number
  /** Asks the local manager to sign this node's new certificate. Workers omit this callback. */
  readonly renewOwn?: ((csrPem: string) => Promise<CertificateReply>) | undefined
}): Promise<Certified> {
  const { managers, identity, held, signer, wallMs, renewOwn } = options
  const { keyPem, csrPem } = await signer.createRequest()
  const offers = new Offers<CertificateReply>(held)
  const take = (offer: CertificateReply): CertificateReply => {
    refuseForeignKey(keyPem, offer.certificatePem)
    const claims = readClaims(offer.certificatePem)
    const nowMs = wallMs()
    if (!offers.add(offer, claims, nowMs)) throw newClockRefusal(claims, nowMs)
    return offer
  }
  const reply = await withCa(managers, identity, async (ca) =>
    take(await ca.renewCertificate({ csrPem }, { deadlineMs: ISSUE_MS })),
  )
    .catch(async (error: unknown) => {
      if (renewOwn === undefined || offers.best !== undefined) throw error
      return take(await renewOwn(csrPem))
    })
    .catch((error: unknown) => {
      if (offers.best === undefined) throw error
      return offers.best
    })
  return { keyPem, reply }
}

/**
 * Throws if a certificate does not match the node's private key. This can happen if an external CA
 * returns the certificate for someone else's request.
 */
function refuseForeignKey(keyPem: string, certificatePem: string): void {
  if (!isKeyOf(keyPem, certificatePem))
    throw new SwarmError(
      'unavailable',
      'the signed certificate does not match the key of this node',
      {
        retriable: true,
      },
    )
}

async function fetchRoot(addr: string, digest: string, deadlineMs: number): Promise<string> {
  const channel = newChannel(addr, {
    credentials: {
      kind: 'tls',
      ca: undefined,
      identity: undefined,
      serverName: MANAGER_SERVER_NAME,
    },
  })
  try {
    const { certificatePem } = await newClient(channel, bootstrapService)
      .getRootCertificate({}, { deadlineMs })
      .catch((cause: unknown) => {
        if (!isCode(cause, 'unimplemented')) throw cause
        // The remote node does not implement this gRPC call, so it must be a worker. Workers listen
        // on the same port as managers, but only to send images to other nodes.
        throw new SwarmError('unavailable', `${addr} is not a manager`, { cause })
      })
    if (digestOf(certificatePem) !== digest)
      throw refusal(
        `remote CA does not match fingerprint: ${addr} is not a manager of the cluster that the join token belongs to`,
      )
    return certificatePem
  } finally {
    channel.close()
  }
}
