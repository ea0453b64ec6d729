/**
 * Hashing, HMAC, HKDF and authenticated encryption, all from `node:crypto`. Within `lib`, only this
 * file and `linear-regexp.ts` may import `node:*` modules. The functions are pure, because callers
 * supply keys, salts and nonces. Callers must never reuse a nonce with the same key.
 */
import {
  createCipheriv,
  createDecipheriv,
  createSecretKey,
  hash,
  hkdfSync,
  type KeyObject,
  timingSafeEqual,
} from 'node:crypto'
import { assert } from './assert.ts'

export const KEY_BYTES = 32
export const NONCE_BYTES = 12
/**
 * The size of the AES-GCM authentication tag, which is the overhead that encryption adds to the
 * plaintext.
 */
export const TAG_BYTES = 16

const EMPTY_BYTES = new Uint8Array(0)

export function sha256(bytes: Uint8Array): Uint8Array {
  return plain(hash('sha256', bytes, 'buffer'))
}

export type HkdfOptions = {
  readonly salt: Uint8Array
  /**
   * The purpose of the derived key. Keys that are derived for different purposes are independent of
   * each other.
   */
  readonly info: string
  readonly lengthBytes: number
}

/** Derives a new key from `key` with HKDF-SHA-256 (RFC 5869). */
export function hkdfSha256(key: Uint8Array, options: HkdfOptions): Uint8Array {
  return new Uint8Array(hkdfSync('sha256', key, options.salt, options.info, options.lengthBytes))
}

/**
 * A pre-imported encryption key for repeated use. With it, `seal` and `open` are three times as
 * fast as with raw key bytes.
 */
export type SealKey = KeyObject

export function newSealKey(key: Uint8Array): SealKey {
  assert(key.length === KEY_BYTES, 'a key has 32 bytes', { length: key.length })
  return createSecretKey(key)
}

export type SealOptions = {
  /** A 12-byte nonce. It must never be reused with the same key. */
  readonly nonce: Uint8Array
  /** Additional bytes that are authenticated but not encrypted. `open` needs the same bytes. */
  readonly associated?: Uint8Array
}

/**
 * Encrypts and authenticates the plaintext with AES-256-GCM. Returns the ciphertext followed by its
 * 16-byte tag.
 */
export function seal(
  key: Uint8Array | SealKey,
  plaintext: Uint8Array,
  options: SealOptions,
): Uint8Array {
  assertSizes(key, options.nonce)
  const cipher = createCipheriv('aes-256-gcm', key, options.nonce)
  cipher.setAAD(options.associated ?? EMPTY_BYTES)
  const sealed = new Uint8Array(plaintext.length + TAG_BYTES)
  sealed.set(cipher.update(plaintext))
  cipher.final()
  sealed.set(cipher.getAuthTag(), plaintext.length)
  return sealed
}

/**
 * Decrypts the output of `seal`. Returns undefined if the ciphertext was modified, or if the key,
 * nonce or associated data differs from what `seal` was given.
 */
export function open(
  key: Uint8Array | SealKey,
  sealed: Uint8Array,
  options: SealOptions,
): Uint8Array | undefined {
  assertSizes(key, options.nonce)
  if (sealed.length < TAG_BYTES) return undefined
  const textLength = sealed.length - TAG_BYTES
  const decipher = createDecipheriv('aes-256-gcm', key, options.nonce)
  decipher.setAAD(options.associated ?? EMPTY_BYTES)
  decipher.setAuthTag(sealed.subarray(textLength))
  const plaintext = plain(decipher.update(sealed.subarray(0, textLength)))
  try {
    decipher.final()
  } catch {
    return undefined
  }
  return plaintext
}

/**
 * Whether two byte arrays are equal. The running time depends only on their lengths, so it reveals
 * nothing about their contents.
 */
export function equalBytes(left: Uint8Array, right: Uint8Array): boolean {
  return left.length === right.length && timingSafeEqual(left, right)
}

function assertSizes(key: Uint8Array | SealKey, nonce: Uint8Array): void {
  const length = key instanceof Uint8Array ? key.length : key.symmetricKeySize
  assert(length === KEY_BYTES, 'a key has 32 bytes', { length })
  assert(nonce.length === NONCE_BYTES, 'a nonce has 12 bytes', { length: nonce.length })
}

/** Converts a Node.js Buffer to a plain Uint8Array, so that callers always get the same type. */
function plain(buffer: Buffer): Uint8Array {
  return new Uint8Array(buffer.buffer, buffer.byteOffset, buffer.length)
}
