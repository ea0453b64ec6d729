/** Signs a node's certificate with the cluster's root, or has an external authority sign it. */
import { SwarmError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { certificateLife } from '../../manager/ca/certificate-life.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { listSigners, signingRoot } from '../../manager/model/keys/root-ca.ts'
import { type Cluster, emptyRootCa } from '../../proto/gen/objects.ts'
import type { ExternalSigner, Signer } from '../io/signing.ts'

export type Signers = {
  readonly signer: Signer
  readonly externalSigner: ExternalSigner
  readonly log: Log
  readonly wallMs: () => number
}

type Wanted = Pick<CertificateClaims, 'nodeId' | 'role'> & { readonly csrPem: string }

/** Returns the certificate, with the chain that other nodes need to verify it. */
export async function signCertificate(
  host: Signers,
  cluster: Cluster,
  { csrPem, nodeId, role }: Wanted,
): Promise<string> {
  const { notBeforeMs, notAfterMs } = certificateLife(cluster, host.wallMs())
  const claims = { nodeId, role, clusterId: cluster.id, notBeforeMs, notAfterMs }
  const signed = await sign(host, cluster, { csrPem, claims })
  // During a root rotation, some nodes do not trust the new root yet. The cross-signed certificate
  // is appended so that they can still verify the issued certificate.
  return `${signed.trimEnd()}\n${cluster.rootCa?.next?.crossSignedPem ?? ''}`
}

/**
 * Asks each external CA in turn to sign the certificate. If none does, this manager signs the
 * certificate, provided that it has the root key.
 */
async function sign(
  host: Signers,
  { spec, rootCa = emptyRootCa }: Cluster,
  { csrPem, claims }: { readonly csrPem: string; readonly claims: CertificateClaims },
): Promise<string> {
  const root = signingRoot(rootCa)
  const urls = spec === undefined ? [] : listSigners(spec, root)
  for (const url of urls)
    try {
      return await host.externalSigner.sign(url, csrPem, { claims, rootPem: root.certificatePem })
    } catch (error) {
      host.log.warn({ url, node: claims.nodeId, error: String(error) }, 'external CA did not sign')
    }
  if (root.keyPem !== '') return host.signer.sign(csrPem, claims, root)
  throw new SwarmError(
    'unavailable',
    `no external authority of the swarm has signed the certificate: ${urls.join(', ')}`,
    { retriable: true },
  )
}
