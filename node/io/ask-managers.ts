/** Makes a call that any manager can answer, by trying one manager after the other. */

import { isCode, SwarmError } from '../../lib/errors.ts'
import { caService } from '../../proto/gen/ca.ts'
import { type Channel, newChannel, newClient } from '../../proto/grpc.ts'
import type { Client } from '../../proto/rpc.ts'
import { credentialsOf, MANAGER_SERVER_NAME, type TransportIdentity } from './node-tls.ts'
import { toDialAddress } from './own-address.ts'

/**
 * Calls each manager in turn and returns the first successful response. Throws if no call succeeds.
 */
export function askManagers<T>(
  managers: readonly string[],
  identity: TransportIdentity,
  call: (channel: Channel) => Promise<T>,
): Promise<T> {
  return firstOf(
    managers,
    async (addr) => {
      const channel = newChannel(toDialAddress(addr), {
        credentials: credentialsOf(identity, MANAGER_SERVER_NAME),
      })
      try {
        return await call(channel)
      } finally {
        channel.close()
      }
    },
    neverFinal,
  )
}

/**
 * Like `askManagers`, for work that fails without an answer. Each manager gets a short time, so that
 * a dead one is skipped soon. If time ran out, the first manager may be slow, and gets a longer one.
 */
export async function askManagersPatiently<T>(
  managers: readonly string[],
  identity: TransportIdentity,
  call: (channel: Channel, deadlineMs: number) => Promise<T>,
): Promise<T> {
  try {
    return await askManagers(managers, identity, (channel) => call(channel, CALL_MS))
  } catch (error) {
    if (!(error instanceof SwarmError && isCode(error.cause, 'deadline-exceeded'))) throw error
    return askManagers(managers.slice(0, 1), identity, (channel) => call(channel, SLOW_CALL_MS))
  }
}

export function withCa<T>(
  managers: readonly string[],
  identity: TransportIdentity,
  call: (ca: Client<typeof caService>) => Promise<T>,
): Promise<T> {
  return askManagers(managers, identity, (channel) => call(newClient(channel, caService)))
}

/**
 * Always returns false, so that the caller tries the next manager after any error. One manager can
 * be wrong: it might have stale data, or might not know yet that it was removed.
 */
function neverFinal(): boolean {
  return false
}

function isRefusal(error: unknown): boolean {
  if (error === undefined) return false
  const isUnreachable =
    error instanceof SwarmError &&
    (error.code === 'unavailable' || error.code === 'deadline-exceeded')
  return !isUnreachable
}

/**
 * Calls each manager in turn and returns the first successful response. After an error, `isFinal`
 * decides whether to throw it or to try the next manager.
 */
export async function firstOf<T>(
  addrs: readonly string[],
  ask: (addr: string) => Promise<T>,
  isFinal: (error: unknown) => boolean = isRefusal,
): Promise<T> {
  let last: unknown
  for (const addr of addrs) {
    try {
      return await ask(addr)
    } catch (error) {
      if (isFinal(error)) throw error
      // If every manager fails, only one error is thrown. A manager's explicit refusal is more
      // informative than a connection error, so it takes precedence.
      if (last === undefined || isRefusal(error)) last = error
    }
  }
  if (isRefusal(last)) throw last
  if (last instanceof SwarmError)
    throw new SwarmError(
      'unavailable',
      `no manager could be reached at ${addrs.join(', ')}: ${last.message}`,
      { cause: last, retriable: true },
    )
  throw new SwarmError('invalid-argument', 'a manager address is required')
}

export const CALL_MS = 5_000
const SLOW_CALL_MS = 30_000
