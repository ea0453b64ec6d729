/**
 * Helpers for the cluster's root certificate. During a rotation there is also a new root, which
 * will replace the current one. Nodes trust both roots, and new node certificates are signed by the
 * new root.
 *
 * The current root cross-signs the new one. A node that has not received the new root yet therefore
 * still accepts the new certificates. `manager/ca/root-rotation.ts` completes the rotation.
 */
import { SwarmError } from '../../../lib/errors.ts'
import type { ClusterUpdate } from '../../../proto/gen/control.ts'
import {
  type Cluster,
  emptyRootCa,
  type NextRoot,
  type Node,
  type RootCa,
} from '../../../proto/gen/objects.ts'
import type { ClusterSpec } from '../../../proto/gen/specs.ts'

/**
 * Returns the root certificate that signs new node certificates. During a rotation, this is the new
 * root.
 */
export function signingRoot(root: RootCa): Pick<NextRoot, 'certificatePem' | 'keyPem' | 'digest'> {
  return root.next ?? root
}

/** Returns the root certificates that nodes trust. During a rotation there are two of them. */
export function trustedRoots({ certificatePem, next }: RootCa): string {
  return next === undefined
    ? certificatePem
    : `${next.certificatePem.trimEnd()}\n${certificatePem.trimEnd()}\n`
}

/** Returns whether the node has told the managers that the given root CA signed its certificate. */
export function isCertifiedBy(node: Node, { certificatePem }: { certificatePem: string }): boolean {
  return node.description?.trustRootPem.startsWith(certificatePem.trimEnd()) === true
}

/** Returns the URLs of the external CAs that sign with this root certificate. */
export function listSigners(
  { externalCas }: Pick<ClusterSpec, 'externalCas'>,
  root: { readonly certificatePem: string },
): readonly string[] {
  return externalCas
    .filter(({ rootPem }) => rootPem === '' || rootPem.trim() === root.certificatePem.trim())
    .map(({ url }) => url)
}

/**
 * Returns the cluster's root certificates after a settings update, which may start a root rotation.
 */
export function planRotation(cluster: Cluster, { spec, nextRoot }: ClusterUpdate): RootCa {
  const root = cluster.rootCa ?? emptyRootCa
  if (nextRoot !== undefined) return { ...root, next: nextRoot }
  if (spec?.forceRotate === cluster.spec?.forceRotate) return root
  throw new SwarmError(
    'failed-precondition',
    'the request asks for a rotation and has no new root: run "tsswarm swarm ca --rotate"',
  )
}
