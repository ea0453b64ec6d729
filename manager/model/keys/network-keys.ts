/**
 * Rotates the keys of encrypted networks (see docs/encryption.md). All encrypted networks share one
 * key generation number. When it increases, the nodes replace their keys.
 */
import type { Network } from '../../../proto/gen/objects.ts'

/** The key rotation interval, the same as in Docker. */
const KEY_AGE_MS = 12 * 3_600_000

/**
 * Returns when the next network key rotation is due, as cluster time in milliseconds. Returns
 * undefined if no network is encrypted.
 */
export function findKeysDueMs(networks: Iterable<Network>): number | undefined {
  for (const { keyGeneration, keySinceMs } of networks)
    if (keyGeneration > 0) return keySinceMs + KEY_AGE_MS
  return undefined
}

/**
 * Returns a copy of each encrypted network with a higher `keyGeneration`, which makes the nodes
 * replace their keys. `now` is the cluster time (the timestamp in the Raft log).
 */
export function rotateKeys(networks: Iterable<Network>, now: number): readonly Network[] {
  const encrypted = [...networks].filter((network) => network.keyGeneration > 0)
  const keyGeneration = Math.max(0, ...encrypted.map((network) => network.keyGeneration)) + 1
  return encrypted.map((network) => ({ ...network, keyGeneration, keySinceMs: now }))
}
