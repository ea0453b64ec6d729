/**
 * Builds the initial objects of a new cluster: the root certificate, the cluster object, and the
 * first manager's node object. `node.ts` saves them and starts the manager.
 */

import type { InitRequest } from '../../api/backend.ts'
import { newId } from '../../lib/id.ts'
import { systemRandom } from '../../lib/io/random.ts'
import { newCluster, newNode } from '../../manager/ca/ca.ts'
import { certificateLife } from '../../manager/ca/certificate-life.ts'
import type { Store } from '../../manager/store/store.ts'
import type { Cluster, Node } from '../../proto/gen/objects.ts'
import type { Identity } from '../identity/identity.ts'
import { digestOf } from '../io/certificate.ts'
import type { Signer } from '../io/signing.ts'

export type CreatedCluster = {
  readonly cluster: Cluster
  /** The Node object of the cluster's first manager. */
  readonly node: Node
  readonly certificates: Omit<Identity, 'record'>
}

/** The state from a backup, in which this node is the only manager. */
export type RestoredCluster = Pick<CreatedCluster, 'certificates'> & { readonly store: Store }

export async function createCluster(
  request: InitRequest,
  { signer, wallMs }: { readonly signer: Signer; readonly wallMs: number },
): Promise<CreatedCluster> {
  const root = await signer.createRoot(wallMs)
  const { addressPools, subnetSize, dataPathPort, availability } = request
  const cluster = {
    ...newCluster({ ...root, digest: digestOf(root.certificatePem) }, request.spec, systemRandom),
    addressPools,
    subnetSize,
    dataPathPort,
  }
  const nodeId = newId(systemRandom)
  const { keyPem, csrPem } = await signer.createRequest()
  const life = certificateLife(cluster, wallMs)
  const claims = { nodeId, role: 'manager' as const, clusterId: cluster.id, ...life }
  const certificatePem = await signer.sign(csrPem, claims, root)
  return {
    cluster,
    node: newNode(nodeId, 'manager', { availability, certificatePem, expiresMs: life.notAfterMs }),
    certificates: { keyPem, certificatePem, rootPem: root.certificatePem, claims },
  }
}
