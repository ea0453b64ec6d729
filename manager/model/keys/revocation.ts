/**
 * Revokes the certificates of removed nodes, which would otherwise stay valid until they expire.
 * The cluster object lists the removed nodes, and `manager/ca/authorize.ts` refuses their
 * certificates.
 */
import type { Cluster, Node } from '../../../proto/gen/objects.ts'

/**
 * How long a removed node stays in the cluster's revocation list after its certificate has expired.
 */
export const REVOKED_KEEP_MS: number = 7 * 24 * 3_600_000

/** Returns a copy of the cluster object with this node added to the revocation list. */
export function revoke(cluster: Cluster, node: Node, wallMs: number): Cluster {
  const revoked = new Map([...cluster.revoked].filter(([, untilMs]) => untilMs > wallMs))
  revoked.set(node.id, Math.max(node.certificateExpiresMs, wallMs) + REVOKED_KEEP_MS)
  return { ...cluster, revoked }
}
