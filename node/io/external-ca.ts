/**
 * Implements `ExternalSigner`, which sends signing requests to an external certificate authority.
 * Like Docker Swarm, it uses the CFSSL protocol, over mutual TLS with this manager's certificate.
 * Signed certificates are verified before use.
 */
import { request } from 'node:https'
import { SwarmError } from '../../lib/errors.ts'
import { parseJson } from '../../lib/json/json.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { isIssuedBy, namesOf, readClaims, unitOf } from './certificate.ts'
import type { TransportIdentity } from './node-tls.ts'
import type { ExternalSigner } from './signing.ts'

const ANSWER_MS = 5_000
const ANSWER_BYTES_MAX = 64 * 1024

export function newExternalSigner(identity: () => TransportIdentity): ExternalSigner {
  return {
    sign: async (url, csrPem, { claims, rootPem }) => {
      const { certificatePem: cert, keyPem: key, rootPem: trusted } = identity()
      const answer = await post(
        url,
        { cert, key, ca: [trusted, rootPem] },
        {
          certificate_request: csrPem,
          hosts: namesOf(claims),
          subject: { CN: claims.nodeId, names: [{ OU: unitOf(claims), O: claims.clusterId }] },
        },
      )
      const certificatePem = findCertificate(answer)
      if (!claimsMatch(readClaims(certificatePem), claims) || !isIssuedBy(certificatePem, rootPem))
        throw refusal('it signed a different certificate from the one requested')
      return certificatePem
    },
  }
}

function claimsMatch(has: CertificateClaims, wanted: CertificateClaims): boolean {
  return (
    has.nodeId === wanted.nodeId && has.role === wanted.role && has.clusterId === wanted.clusterId
  )
}

/**
 * Returns the certificate from the CA's answer, which has the form `{"success": true, "result":
 * {"certificate": "…"}}`.
 */
function findCertificate(answer: string): string {
  const { success, result, errors }: Readonly<Record<string, unknown>> = Object(parseJson(answer))
  const { certificate }: { readonly certificate?: unknown } = Object(result)
  if (success === true && typeof certificate === 'string') return certificate
  throw refusal(`it answered ${JSON.stringify(errors ?? answer.slice(0, 200))}`)
}

type TlsFiles = { readonly cert: string; readonly key: string; readonly ca: string[] }

function post(url: string, tls: TlsFiles, body: unknown): Promise<string> {
  return new Promise((resolve, reject) => {
    const fail = (error: Error): void => reject(refusal(error.message))
    const signal = AbortSignal.timeout(ANSWER_MS)
    const headers = { 'content-type': 'application/json' }
    const call = request(url, { ...tls, method: 'POST', headers, signal }, (response) => {
      const chunks: Buffer[] = []
      let bytes = 0
      response.on('data', (chunk: Buffer) => {
        chunks.push(chunk)
        bytes += chunk.length
        if (bytes > ANSWER_BYTES_MAX) call.destroy(new Error('its answer is too long'))
      })
      response.on('error', fail)
      response.on('end', () => resolve(Buffer.concat(chunks).toString()))
    })
    call.on('error', fail)
    call.end(JSON.stringify(body))
  })
}

function refusal(reason: string): SwarmError {
  return new SwarmError('unavailable', `the external authority did not sign: ${reason}`)
}
