/**
 * Implements `Random` with the kernel's secure random numbers, through node:crypto. They are used
 * for ids, tokens, keys and jitter. Only the simulator uses seeded random numbers.
 */
import { randomBytes, randomFillSync, randomInt } from 'node:crypto'
import type { Random } from '../random.ts'

/**
 * The size of the random byte pool. Asking the kernel is slow, so one request fills the pool, which
 * then serves many ids. Cryptographic keys never come from this pool.
 */
const POOL_BYTES = 4_096
const POOLED_MAX = 20

const pool = new Uint8Array(POOL_BYTES)
/** The position of the first unused byte in the pool of random bytes. */
let given = POOL_BYTES

export const systemRandom: Random = {
  bytes: (length) => (length > POOLED_MAX ? Uint8Array.from(randomBytes(length)) : take(length)),
  integer: (below) => randomInt(below),
}

/** Takes random bytes from the pool and erases them from it, so that no byte is returned twice. */
function take(length: number): Uint8Array {
  if (given + length > POOL_BYTES) {
    randomFillSync(pool)
    given = 0
  }
  // The position moves first, so that a caller who is broken off leaves no erased bytes to the next.
  given += length
  const bytes = pool.slice(given - length, given)
  pool.fill(0, given - length, given)
  return bytes
}
