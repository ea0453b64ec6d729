/** Hashes a password with SHA-256 crypt, as `openssl passwd -5` does, so that routers can check it. */
import { sha256 } from '../../lib/crypto.ts'

const ALPHABET = './0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz'
const ROUNDS = 5_000
/** The order in which the format writes the bytes of the digest, three at a time. */
const ORDER = [
  20, 10, 0, 11, 1, 21, 2, 22, 12, 23, 13, 3, 14, 4, 24, 5, 25, 15, 26, 16, 6, 17, 7, 27, 8, 28, 18,
  29, 19, 9, 30, 31,
]
const NOTHING = new Uint8Array()

/** Returns the hash for the option `user`. The salt has up to 16 letters and digits. */
export function hashPassword(password: string, salt: string): string {
  const [key, spice] = [new TextEncoder().encode(password), new TextEncoder().encode(salt)]
  const other = hashAll([key, spice, key])
  const start = [key, spice, stretch(other, key.length)]
  for (let bits = key.length; bits > 0; bits >>= 1) start.push(bits & 1 ? other : key)
  let digest = hashAll(start)
  const repeat = (part: Uint8Array, times: number): Uint8Array =>
    stretch(hashAll(Array.from({ length: times }, () => part)), part.length)
  const [p, s] = [repeat(key, key.length), repeat(spice, 16 + (digest[0] ?? 0))]
  for (let round = 0; round < ROUNDS; round++) {
    const [first, last] = round % 2 ? [p, digest] : [digest, p]
    digest = hashAll([first, round % 3 ? s : NOTHING, round % 7 ? p : NOTHING, last])
  }
  const value = ORDER.reduceRight((sum, at) => (sum << 8n) | BigInt(digest[at] ?? 0), 0n)
  const text = Array.from(
    { length: 43 },
    (_, at) => ALPHABET[Number((value >> BigInt(6 * at)) & 63n)],
  )
  return `$5$${salt}$${text.join('')}`
}

function hashAll(parts: readonly Uint8Array[]): Uint8Array {
  const all = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0))
  let at = 0
  for (const part of parts) {
    all.set(part, at)
    at += part.length
  }
  return sha256(all)
}

function stretch(digest: Uint8Array, length: number): Uint8Array {
  return Uint8Array.from({ length }, (_, at) => digest[at % digest.length] ?? 0)
}
