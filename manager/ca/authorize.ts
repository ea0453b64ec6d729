/**
 * Decides whether a node may call a method of a manager. The definition of each method in `proto/`
 * lists the roles that may call it. A node counts as a manager only if both its certificate and the
 * replicated state say so. This is checked again for each call.
 */
import { SwarmError } from '../../lib/errors.ts'
import type { Caller } from '../../proto/gen/control.ts'
import type { NodeRole } from '../../proto/gen/types.ts'
import type { View } from '../store/view.ts'
import type { CertificateClaims } from './claims.ts'

const REMOVED = 'was removed from the cluster'

/**
 * Returns whether a manager refused a call because the calling node was removed from the cluster.
 */
export function isRemovalRefusal(error: unknown): boolean {
  if (!(error instanceof SwarmError) || error.code !== 'permission-denied') return false
  return error.message.endsWith(REMOVED)
}

/**
 * Returns the ID and role of the calling node. `claims` holds its certificate's contents, which TLS
 * has already verified. Throws SwarmError 'permission-denied' if the node is not allowed to call
 * the method.
 *
 * Expiry is deliberately not checked here, so that a jump of the manager's clock does not lock out
 * connected nodes. Instead, a timer set at connect time closes the connection at expiry
 * (`node/io/listener.ts`).
 */
export function authorize(
  view: View,
  claims: CertificateClaims,
  { roles, clusterId }: { readonly roles: readonly string[]; readonly clusterId: string },
): Caller {
  if (claims.clusterId !== clusterId)
    throw new SwarmError('permission-denied', 'the certificate belongs to another cluster')
  const role = findRole(view, claims)
  if (role === undefined)
    throw new SwarmError('permission-denied', `node ${claims.nodeId} ${REMOVED}`)
  if (!roles.includes(role))
    throw new SwarmError('permission-denied', `a ${role} may not call this method`, {
      facts: { node: claims.nodeId },
    })
  return { nodeId: claims.nodeId, role }
}

/**
 * Returns a node's effective role: manager if both its certificate and the replicated state say so,
 * and worker otherwise. Returns undefined if the node was removed.
 */
export function findRole(
  view: View,
  claims: Pick<CertificateClaims, 'nodeId' | 'role'>,
): NodeRole | undefined {
  const [cluster] = view.clusters.list()
  if (cluster?.revoked.has(claims.nodeId) === true) return undefined
  const node = view.nodes.get(claims.nodeId)
  // A new node can be missing from this manager's copy of the state. In that case, trust the role
  // in the node's certificate. This is safe for two reasons. Removed nodes were already rejected
  // above. And an unknown worker gains nothing, because a worker can read only the data for its own
  // tasks.
  const stored =
    node === undefined ? claims.role : storedRole(node.spec?.role, node.member !== undefined)
  return claims.role === 'manager' && stored === 'manager' ? 'manager' : 'worker'
}

/**
 * Returns a wall-clock cutoff, in milliseconds. A certificate that gives this node the manager role
 * is refused if it expires at or before the cutoff. The cutoff depends on the node:
 * - Still a manager, or unknown: 0, which refuses none.
 * - Removed: the maximum value, which refuses all.
 * - Demoted: the furthest expiry of its known certificates. A certificate issued later passes, in
 *   case the node was promoted again.
 */
export function barredUntilMs(view: View, nodeId: string): number {
  const [cluster] = view.clusters.list()
  if (cluster?.revoked.has(nodeId) === true) return Number.MAX_SAFE_INTEGER
  const node = view.nodes.get(nodeId)
  if (node === undefined) return 0
  const isManager = storedRole(node.spec?.role, node.member !== undefined) === 'manager'
  return isManager ? 0 : node.certificateExpiresMs
}

/**
 * Returns a node's role according to the replicated state. A manager that is being demoted counts
 * as a manager until it leaves the Raft group.
 */
function storedRole(desired: NodeRole | undefined, isMember: boolean): NodeRole {
  return desired === 'manager' || isMember ? 'manager' : 'worker'
}
