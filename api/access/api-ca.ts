/**
 * Creates the cluster's certificate authority for the API when it is first needed (docs/api-listeners.md).
 */
import { hash, X509Certificate } from 'node:crypto'
import { defined } from '../../lib/assert.ts'
import type { ApiCa } from '../../proto/gen/access.ts'
import type { Api } from '../route.ts'

export type Issuer = Pick<Api, 'backend' | 'signer' | 'wallMs'>

export async function getApiCa(issuer: Issuer): Promise<ApiCa> {
  const [known] = (await issuer.backend.read('linearizable')).apiCas.list()
  return known ?? putApiCa(issuer, { replaces: false })
}

/**
 * Creates a CA for the API and tries to store it. Returns the CA that is in the store afterward.
 * That may be another manager's CA, if that manager stored one first.
 */
export async function putApiCa(
  { backend, signer, wallMs }: Issuer,
  { replaces }: { readonly replaces: boolean },
): Promise<ApiCa> {
  const keys = await signer.createCa(wallMs())
  await backend.write({ kind: 'apiCaPut', apiCaPut: { ...keys, replaces } })
  const [stored] = (await backend.read('linearizable')).apiCas.list()
  return defined(stored, 'the authority of the API')
}

/** Returns the SHA-256 hash of a certificate in hexadecimal. */
export function fingerprintOf({ certificatePem }: { readonly certificatePem: string }): string {
  return hash('sha256', new X509Certificate(certificatePem).raw)
}
