/** Identifies the node that calls a service between nodes. A worker has no store to look it up in. */
import { SwarmError } from '../../lib/errors.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import type { CallContext } from '../../proto/rpc.ts'

export type PeerCheck = {
  readonly clusterId: string
  readonly readClaims: (certificate: Uint8Array) => CertificateClaims
}

/** Returns the id of the calling node. Throws if its certificate is not from this swarm. */
export function getPeerId({ certificate }: CallContext, check: PeerCheck): string {
  if (certificate === undefined)
    throw new SwarmError('unauthenticated', 'a node certificate is required')
  const { clusterId, nodeId, notAfterMs } = check.readClaims(certificate)
  if (clusterId !== check.clusterId)
    throw new SwarmError('permission-denied', 'the certificate belongs to another cluster')
  if (Date.now() > notAfterMs)
    throw new SwarmError('unauthenticated', 'the certificate has expired')
  return nodeId
}
