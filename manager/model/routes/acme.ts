/** The defaults of the ACME settings, and the limits that keep a swarm within an authority's own. */
import { HOUR_MS } from '../../../lib/clock.ts'
import { type AcmeAccount, type AcmeSpec, emptyAcmeSpec } from '../../../proto/gen/routes.ts'
import type { View } from '../../store/view.ts'
import { findRouting } from './routes.ts'

export const LETS_ENCRYPT = 'https://acme-v02.api.letsencrypt.org/directory'

/** Let's Encrypt allows an account 300 orders in three hours. */
export const ORDERS_PERIOD_MS: number = 3 * HOUR_MS
const ORDERS_MAX = 300
/** New hosts leave this many orders for renewals. */
const RENEWALS_RESERVED = 50

export function getAcmeSpec(view: View): AcmeSpec {
  const acme = findRouting(view)?.spec?.acme ?? emptyAcmeSpec
  return { ...acme, directory: acme.directory || LETS_ENCRYPT }
}

/** Returns the wall-clock time of the last change of the ACME settings. */
export function getAcmeChangedMs(view: View): number {
  return findRouting(view)?.acmeChangedMs ?? 0
}

/** Returns the account at the directory that the settings name. */
export function findAccount(view: View): AcmeAccount | undefined {
  const account = findRouting(view)?.account
  return account?.directory === getAcmeSpec(view).directory ? account : undefined
}

/**
 * Returns the wall-clock time from which the account may begin another order. Each of the tokens gets
 * half of the orders that others leave, so its own count twice.
 */
export function getNextOrderMs(
  account: AcmeAccount | undefined,
  isRenewal: boolean,
  tokenIds: readonly string[] = [],
): number {
  const { orderedMs = [], tokenOrders = [] } = account ?? {}
  const max = isRenewal ? ORDERS_MAX : ORDERS_MAX - RENEWALS_RESERVED
  const withOwn = tokenIds.map((id) => {
    const own = tokenOrders.filter(({ tokenId }) => tokenId === id).map(({ wallMs }) => wallMs)
    return [...orderedMs, ...own].sort((left, right) => left - right)
  })
  const oldest = [orderedMs, ...withOwn].flatMap((times) => times.at(-max) ?? [])
  return oldest.length === 0 ? 0 : Math.max(...oldest) + ORDERS_PERIOD_MS
}
