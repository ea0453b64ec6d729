/**
 * Join tokens have the form `SWMTKN-1-<digest of the root certificate>-<secret>`, as in Docker
 * Swarm. A joining node uses the digest to verify that it has reached the right cluster before
 * sending the secret. The secret proves that the node may join, and determines whether it becomes a
 * worker or a manager. Rotating a token changes only its secret.
 */

import { deriveJoinToken, readClaimedExpiry } from '../../lib/docker/expiring-token.ts'
import { refusal } from '../../lib/errors.ts'
import type { Random } from '../../lib/random.ts'
import type { RootCa } from '../../proto/gen/objects.ts'
import type { NodeRole } from '../../proto/gen/types.ts'

const PREFIX = 'SWMTKN-1-'
export const DIGEST_LENGTH = 50
const SECRET_LENGTH = 25

export type JoinToken = { readonly digest: string; readonly secret: string }

/** Returns a new join token. `rootDigest` is the digest of the cluster's root certificate. */
export function newJoinToken(rootDigest: string, random: Random): string {
  let value = 0n
  for (const byte of random.bytes(16)) value = (value << 8n) | BigInt(byte)
  return `${PREFIX}${rootDigest}-${value.toString(36).padStart(SECRET_LENGTH, '0')}`
}

/**
 * Splits a join token into the digest of the root certificate and the secret. Throws SwarmError
 * 'invalid-argument' if the string is not a join token.
 */
export function parseJoinToken(text: string): JoinToken {
  const match = /^SWMTKN-1-([0-9a-z]{50})-([0-9a-z]{25})$/.exec(text.trim())
  if (match?.[1] === undefined || match[2] === undefined)
    throw refusal(
      'invalid join token: print the right one with "tsswarm join-token worker" on a manager',
    )
  return { digest: match[1], secret: match[2] }
}

/**
 * Returns the role of a node that joins with this token. Throws SwarmError 'invalid-argument' if
 * the token is not one of the cluster's current join tokens, or has expired.
 */
export function roleOfToken(token: string, root: RootCa, wallMs: number): NodeRole {
  if (isSameText(token, root.managerToken)) return 'manager'
  if (isSameText(token, root.workerToken)) return 'worker'
  const expiresMs = readClaimedExpiry(token)
  if (root.workerToken !== '' && isSameText(token, deriveJoinToken(root.workerToken, expiresMs))) {
    if (wallMs < expiresMs) return 'worker'
    throw refusal(
      'the join token has expired: print new user data with "tsswarm machine cloud-init"',
    )
  }
  throw refusal(
    'A valid join token is necessary to join this cluster: print it with "tsswarm join-token worker" on a manager',
  )
}

/**
 * Compares two secret strings in constant time, so that the timing does not reveal how many
 * characters match.
 */
function isSameText(a: string, b: string): boolean {
  // While a cluster is being created, its join tokens are still empty. An empty string must not
  // count as a valid token.
  if (a.length !== b.length || a === '') return false
  let difference = 0
  for (let at = 0; at < a.length; at++) difference |= a.charCodeAt(at) ^ b.charCodeAt(at)
  return difference === 0
}
