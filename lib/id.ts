/**
 * Creates object IDs in Docker Swarm's format: the last 25 base-36 digits of a random 17-byte
 * number whose highest bit is set. Raft IDs are different: they are numbers below 2^53.
 */
import type { Random } from './random.ts'

export const ID_LENGTH = 25

/** Returns a new id of 25 lower-case letters and digits. */
export function newId(random: Random): string {
  const bytes = random.bytes(17)
  // Split the 17 random bytes into three numbers, then combine those into a BigInt. This is faster
  // than building the BigInt byte by byte. Each number holds at most six bytes, so it is a safe
  // integer.
  const [high, middle, low] = [
    numberOf(bytes, 0, 5),
    numberOf(bytes, 5, 11),
    numberOf(bytes, 11, 17),
  ]
  const value = (1n << 135n) | (BigInt(high) << 96n) | (BigInt(middle) << 48n) | BigInt(low)
  return value.toString(36).slice(-ID_LENGTH)
}

function numberOf(bytes: Uint8Array, from: number, to: number): number {
  let value = 0
  for (let at = from; at < to; at++) value = value * 256 + (bytes[at] ?? 0)
  return value
}
