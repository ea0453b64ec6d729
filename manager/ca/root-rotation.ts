/**
 * Completes a rotation of the cluster's root certificate. After a user has requested the rotation,
 * all new node certificates are signed with the new root. When every node has such a certificate,
 * the new root replaces the old one. Join tokens contain the digest of the root certificate, so
 * they are replaced too.
 */
import type { Random } from '../../lib/random.ts'
import { emptyRootCa, type RootCa } from '../../proto/gen/objects.ts'
import { isCertifiedBy } from '../model/keys/root-ca.ts'
import type { Outcome, Round } from '../store/round.ts'
import { newJoinToken } from './join-token.ts'

const NOTHING: Outcome = { changes: [], nextMs: undefined }

/** Finishes a root rotation as soon as every node has a certificate signed by the new root. */
export function reconcileRoot({ view, random }: Round): Outcome {
  const [cluster] = view.clusters.list()
  const next = cluster?.rootCa?.next
  if (cluster === undefined || next === undefined) return NOTHING
  for (const node of view.nodes.list()) if (!isCertifiedBy(node, next)) return NOTHING
  const { certificatePem, keyPem, digest } = next
  const rootCa = newRootCa({ certificatePem, keyPem, digest }, random)
  return {
    changes: [{ kind: 'update', table: 'clusters', object: { ...cluster, rootCa } }],
    nextMs: undefined,
  }
}

/**
 * Returns the cluster's record for a root CA: the certificate, its key, and the worker and manager
 * join tokens. A join token contains the certificate's digest, so new tokens are generated.
 */
export function newRootCa(
  root: Pick<RootCa, 'certificatePem' | 'keyPem' | 'digest'>,
  random: Random,
): RootCa {
  return {
    ...emptyRootCa,
    ...root,
    workerToken: newJoinToken(root.digest, random),
    managerToken: newJoinToken(root.digest, random),
  }
}
