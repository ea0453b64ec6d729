/** Describes a certificate in a table's cell and in the warnings below the table. */
import { timeAt } from '../../lib/json/json.ts'
import type { CertificateJson } from '../../rules/api/routes.ts'
import { formatElapsed } from '../text/ago.ts'

/** Returns a short text such as `valid for 2 months`, or `none` for a route without a certificate. */
export function formatCertificate(certificate: CertificateJson | undefined, nowMs: number): string {
  const state = certificate?.State || 'none'
  const left = formatElapsed((timeAt(certificate?.ExpiresAt) ?? 0) - nowMs).toLowerCase()
  if (state === 'valid') return `valid for ${left}`
  return state === 'expiring' ? `expires in ${left}` : state
}

export function listCertificateWarnings(
  host: string,
  certificate: CertificateJson | undefined,
  nowMs: number,
): readonly string[] {
  const problem = certificate?.Problem ?? ''
  const waitMs = (timeAt(certificate?.RetryAt) ?? 0) - nowMs
  const retry = waitMs > 0 ? ` (next attempt in ${formatElapsed(waitMs).toLowerCase()})` : ''
  return problem === '' ? [] : [`certificate for ${host}: ${problem}${retry}`]
}
