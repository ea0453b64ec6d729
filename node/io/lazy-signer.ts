/**
 * Loads the certificate creation library on first use. It is needed only when a node creates or
 * joins a cluster, renews its certificate, or signs certificates as a manager. Loading it at
 * startup would cost memory even on idle nodes.
 */
import type { ApiSigner } from '../../api/access/api-signer.ts'
import type { Signer } from './signing.ts'

export const lazySigner: Signer = {
  createRoot: async (nowMs) => (await load()).createRoot(nowMs),
  readRoot: async (given, nowMs) => (await load()).readRoot(given, nowMs),
  crossSign: async (rootPem, by) => (await load()).crossSign(rootPem, by),
  createRequest: async () => (await load()).createRequest(),
  sign: async (csrPem, claims, root) => (await load()).sign(csrPem, claims, root),
}

export const lazyApiSigner: ApiSigner = {
  createCa: async (nowMs) => (await import('./signer.ts')).newApiSigner().createCa(nowMs),
  issue: async (wanted, ca) => (await import('./signer.ts')).newApiSigner().issue(wanted, ca),
}

let loaded: Promise<Signer> | undefined

function load(): Promise<Signer> {
  loaded ??= import('./signer.ts').then((module) => module.newSigner())
  return loaded
}
