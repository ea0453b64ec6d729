/**
 * StateSeal encrypts the agent's state on disk, using AES-256-GCM with random nonces. The key is in
 * a separate file of mode 0600. This protects against a leaked copy of the `agent/` folder, but not
 * against theft of the whole disk. A key is used for only a few thousand encryptions, far below the
 * safe limit for random nonces.
 */
import { randomBytes } from 'node:crypto'
import { NONCE_BYTES, newSealKey, open, seal } from '../../lib/crypto.ts'

export type StateSeal = {
  seal(plain: Uint8Array): Uint8Array
  /**
   * Decrypts the bytes. Returns undefined if they are damaged or were encrypted with another key.
   */
  tryOpen(sealed: Uint8Array): Uint8Array | undefined
}

export function newStateSeal(key: Uint8Array): StateSeal {
  const sealKey = newSealKey(key)
  return {
    seal: (plain) => {
      const nonce = randomBytes(NONCE_BYTES)
      return Buffer.concat([nonce, seal(sealKey, plain, { nonce })])
    },
    tryOpen: (sealed) => {
      const nonce = sealed.subarray(0, NONCE_BYTES)
      if (nonce.length < NONCE_BYTES) return undefined
      return open(sealKey, sealed.subarray(NONCE_BYTES), { nonce })
    },
  }
}
