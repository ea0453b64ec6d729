/**
 * Provides the server certificate for the token-authenticated HTTPS API listener (docs/api-listeners.md).
 * Each manager issues its own certificate from the cluster's API CA and keeps it only in memory.
 * The certificate is reissued when the CA or the node's address changes, and well before it
 * expires.
 */
import { hostname, networkInterfaces } from 'node:os'
import { getApiCa, type Issuer } from '../api/access/api-ca.ts'
import type { ServerTls, TlsWatch } from '../api/server/listen.ts'
import { DAY_MS } from '../lib/clock.ts'
import type { Log } from '../lib/log.ts'

const CHECK_MS = 1_000
const LIFETIME_MS = 90 * DAY_MS

export type CertificateOptions = Issuer & {
  /** Additional host names and addresses for the certificate, besides the host's own. */
  readonly names: readonly string[]
  readonly log: Log
}

/** Issues and renews the HTTPS API's certificate, and passes each one to the callback `onTls`. */
export function watchCertificate(
  { names, log, ...issuer }: CertificateOptions,
  onTls: (tls: ServerTls) => void,
): TlsWatch {
  const { backend, signer, wallMs } = issuer
  let issuedFor = ''
  let lastError = ''
  let running: Promise<void> | undefined
  const renew = async (): Promise<void> => {
    const { isManager, addr } = backend.local()
    if (!isManager) return
    const view = await backend.read('stale')
    if (view.clusters.size === 0) return
    const nowMs = wallMs()
    const ca = [...view.apiCas.list()][0] ?? (await getApiCa(issuer))
    const purpose = [ca.certificatePem, addr, Math.floor(nowMs / DAY_MS)].join()
    if (purpose === issuedFor) return
    const all = [...names, addr, hostname(), 'localhost', ...listAddresses()]
    const hosts = [...new Set(all)].filter((host) => host !== '')
    const { certificatePem, keyPem } = await signer.issue(
      { usage: 'server', commonName: hostname(), hosts, nowMs, notAfterMs: nowMs + LIFETIME_MS },
      ca,
    )
    // Send the CA certificate in the chain, because a client with a token knows only the CA's
    // fingerprint.
    onTls({ ca: ca.certificatePem, cert: `${certificatePem}\n${ca.certificatePem}`, key: keyPem })
    issuedFor = purpose
  }
  const check = (): Promise<void> => {
    running ??= renew()
      .catch((error: unknown) => {
        if (String(error) !== lastError)
          log.warn({ error: String(error) }, 'API has no certificate')
        lastError = String(error)
      })
      .finally(() => {
        running = undefined
      })
    return running
  }
  const timer = setInterval(() => void check(), CHECK_MS).unref()
  void check()
  return {
    refresh: async () => {
      // The CA might have just changed, and a running renewal could still use the old CA. So wait
      // for that renewal, and then start a new one.
      await running
      await check()
    },
    stop: () => clearInterval(timer),
  }
}

function listAddresses(): readonly string[] {
  return Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .map(({ address }) => address)
    .filter((address) => !address.startsWith('fe80:'))
}
