/**
 * The rules of the certificate authority (CA): which role a node's certificate gets, which objects
 * a new cluster starts with, and how join tokens are rotated. Any manager can validate a node's
 * certificate request and sign the certificate. The leader then validates the request again before
 * recording the certificate. This second check rejects a join token that was rotated in the
 * meantime. `certificate-life.ts` determines how long certificates are valid.
 */

import { SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import type { Random } from '../../lib/random.ts'
import type { CertificateIssue } from '../../proto/gen/control.ts'
import {
  type Cluster,
  emptyCluster,
  emptyNode,
  emptyNodeStatus,
  type Node,
  type RootCa,
} from '../../proto/gen/objects.ts'
import { emptyProduction } from '../../proto/gen/production.ts'
import {
  type ClusterSpec,
  emptyAnnotations,
  emptyClusterSpec,
  emptyNodeSpec,
} from '../../proto/gen/specs.ts'
import type { Availability, NodeRole } from '../../proto/gen/types.ts'
import { CLUSTER_VERSION } from '../model/cluster-version.ts'
import { signingRoot } from '../model/keys/root-ca.ts'
import { newUnlockKey } from '../model/keys/unlock-key.ts'
import { hasEnoughRouters } from '../model/routes/default-routers.ts'
import type { Handle } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { NODE_CERT_EXPIRY_MS } from './certificate-life.ts'
import { newJoinToken, roleOfToken } from './join-token.ts'
import { newRootCa } from './root-rotation.ts'

export const CLUSTER_NAME = 'default'
export const NODE_CERT_EXPIRY_MIN_MS: number = 3_600_000

/**
 * The default settings for a new cluster. They match Docker Swarm's, except that nodes send
 * heartbeats more often.
 */
export const defaultClusterSpec: ClusterSpec = {
  ...emptyClusterSpec,
  annotations: { ...emptyAnnotations, name: CLUSTER_NAME },
  taskHistoryLimit: 5,
  snapshotIntervalEntries: 10_000,
  logEntriesForSlowFollowers: 500,
  heartbeatPeriodMs: 2_000,
  nodeCertExpiryMs: NODE_CERT_EXPIRY_MS,
}

/**
 * Returns the initial state of a new cluster: the given root certificate, the worker and manager
 * join tokens, and an unlock key if autolock is enabled.
 */
export function newCluster(
  root: Pick<RootCa, 'certificatePem' | 'keyPem' | 'digest'>,
  spec: ClusterSpec,
  random: Random,
): Cluster {
  return {
    ...emptyCluster,
    id: newId(random),
    spec: { ...spec, waitsForVolumes: true },
    rootCa: newRootCa(root, random),
    epoch: 1,
    clusterVersion: CLUSTER_VERSION,
    production: { ...emptyProduction, isOn: true },
    unlockKey: spec.autolockManagers ? newUnlockKey(random) : emptyCluster.unlockKey,
  }
}

export function newNode(
  id: string,
  role: NodeRole,
  options: {
    readonly availability: Availability
    readonly certificatePem: string
    readonly expiresMs: number
  },
): Node {
  return {
    ...emptyNode,
    id,
    spec: {
      ...emptyNodeSpec,
      annotations: emptyAnnotations,
      role,
      availability: options.availability,
    },
    status: emptyNodeStatus,
    certificateRole: role,
    certificatePem: options.certificatePem,
    certificateExpiresMs: options.expiresMs,
  }
}

/**
 * Replaces the join tokens of the selected roles. Returns the whole root CA object, because the
 * tokens are stored in it.
 */
export function rotateTokens(
  root: RootCa,
  roles: { readonly worker: boolean; readonly manager: boolean },
  random: Random,
): RootCa {
  return {
    ...root,
    workerToken: roles.worker ? newJoinToken(root.digest, random) : root.workerToken,
    managerToken: roles.manager ? newJoinToken(root.digest, random) : root.managerToken,
  }
}

/**
 * Returns the cluster's settings and keys. Throws SwarmError 'unavailable' if this manager has just
 * joined and has not received them yet.
 */
export function getCluster(view: View): Cluster {
  const [cluster] = view.clusters.list()
  if (cluster === undefined)
    throw new SwarmError('unavailable', 'this manager has not caught up with the cluster yet', {
      retriable: true,
    })
  return cluster
}

/**
 * Returns the cluster's root certificate with its key. Throws SwarmError 'unavailable' if the
 * cluster has no root certificate yet.
 */
export function getRootCa(view: View): RootCa {
  const { rootCa } = getCluster(view)
  if (rootCa === undefined)
    throw new SwarmError('unavailable', 'the cluster has no root certificate yet', {
      retriable: true,
    })
  return rootCa
}

/** Returns the role that a node gets if it joins with this token. */
export function planJoin(view: View, token: string, wallMs: number): NodeRole {
  return roleOfToken(token, getRootCa(view), wallMs)
}

/**
 * Returns the role for a node's renewed certificate, which is the role that the user set for the
 * node. A demoted manager gets a worker certificate only after it has left the Raft group.
 */
export function planRenewal(view: View, nodeId: string): NodeRole {
  const node = view.nodes.get(nodeId)
  if (node === undefined)
    throw new SwarmError('permission-denied', `node ${nodeId} is not part of this cluster`)
  const role = node.spec?.role ?? 'worker'
  if (role === 'worker' && node.member !== undefined)
    throw new SwarmError(
      'failed-precondition',
      `node ${nodeId} is still being demoted, try again`,
      {
        retriable: true,
      },
    )
  return role
}

/**
 * Records a signed certificate in the replicated state. If the certificate is for a joining node,
 * the node is created too.
 */
export const handleCertificateIssue: Handle<CertificateIssue> = (view, request, context) => {
  const { nodeId, role, certificatePem, expiresMs } = request
  const isJoin = request.token !== ''
  const allowed = isJoin ? planJoin(view, request.token, context.wallMs) : planRenewal(view, nodeId)
  if (allowed !== role)
    throw new SwarmError(
      'aborted',
      'the role changed while the certificate was being signed, try again',
      {
        retriable: true,
      },
    )
  if (!isJoin && context.caller.nodeId !== nodeId)
    throw new SwarmError('permission-denied', 'a node may renew only its own certificate')
  if (expiresMs <= context.wallMs)
    throw new SwarmError(
      'failed-precondition',
      `the certificate that was signed for node ${nodeId} has already expired by the leader’s clock: ` +
        'compare the clocks of the managers',
      { retriable: true, facts: { node: nodeId, expiresMs } },
    )
  if (request.rootDigest !== '' && !maySign(getRootCa(view), request.rootDigest, isJoin))
    throw new SwarmError(
      'aborted',
      'the root changed while the certificate was being signed, try again',
      {
        retriable: true,
      },
    )
  const node = view.nodes.get(nodeId)
  if (isJoin) {
    if (node !== undefined) throw new SwarmError('already-exists', `node ${nodeId} already exists`)
    // Do not recreate a node that was removed from the cluster. This could happen if its original
    // join request is replayed.
    if (getCluster(view).revoked.has(nodeId))
      throw new SwarmError('already-exists', `node ${nodeId} was already removed from the cluster`)
    const created = newNode(nodeId, role, {
      availability: request.availability,
      certificatePem,
      expiresMs,
    })
    const object = { ...created, isSpareRouter: hasEnoughRouters(view) }
    return { changes: [{ kind: 'create', table: 'nodes', object }], reply: { id: nodeId } }
  }
  if (node === undefined) throw new SwarmError('not-found', `node ${nodeId} not found`)
  const renewed: Node = {
    ...node,
    certificateRole: role,
    certificatePem,
    // Keep the furthest expiry time of all the node's certificates, because the managers do not
    // know which one the node uses. If the node is removed, it must stay on the revocation list
    // until that time.
    certificateExpiresMs: Math.max(node.certificateExpiresMs, expiresMs),
  }
  return { changes: [{ kind: 'update', table: 'nodes', object: renewed }], reply: { id: nodeId } }
}

/**
 * Returns whether the root CA with this digest is allowed to sign a new certificate. During a root
 * rotation, a lagging manager might still sign with the old root.
 *
 * The old root is refused for renewals. A rotation asks each node only once to renew, so such a
 * renewal would stall the rotation. The old root is allowed for a joining node, which will be asked
 * to renew later.
 */
function maySign(root: RootCa, digest: string, isJoin: boolean): boolean {
  return digest === signingRoot(root).digest || (isJoin && digest === root.digest)
}
