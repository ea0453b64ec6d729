/**
 * Unlock keys have the form `SWMKEY-1-<32 bytes in base64>`, as in Docker Swarm. If autolock is
 * enabled, the cluster has an unlock key, and each manager uses it to encrypt its own keys on disk
 * (`node/identity/key-vault.ts`).
 */
import { KEY_BYTES } from '../../../lib/crypto.ts'
import { refusal } from '../../../lib/errors.ts'
import type { Random } from '../../../lib/random.ts'
import type { View } from '../../store/view.ts'

const PREFIX = 'SWMKEY-1-'
/**
 * The number of base64 characters in an unlock key. There is no padding, as in Go's RawStdEncoding.
 */
const TEXT_LENGTH = 43

export function newUnlockKey(random: Random): Uint8Array {
  return random.bytes(KEY_BYTES)
}

/** Returns the text of an unlock key, or '' if there is no key. */
export function formatUnlockKey(key: Uint8Array): string {
  return key.length === 0 ? '' : PREFIX + btoa(String.fromCharCode(...key)).slice(0, TEXT_LENGTH)
}

/**
 * Parses an unlock key. Throws SwarmError 'invalid-argument' if the string is invalid. The error
 * message does not contain the string, because the string is secret.
 */
export function parseUnlockKey(text: string): Uint8Array {
  const encoded = /^SWMKEY-1-([A-Za-z0-9+/]{43})$/.exec(text.trim())?.[1]
  if (encoded === undefined)
    throw refusal(
      'invalid unlock key: print the right one with "tsswarm swarm unlock-key" on a manager that is not locked',
    )
  return Uint8Array.from(atob(encoded), (letter) => letter.charCodeAt(0))
}

/**
 * Returns the key that managers use to encrypt their own keys, or undefined if autolock is
 * disabled.
 */
export function getUnlockKey(view: View): Uint8Array | undefined {
  for (const { unlockKey } of view.clusters.list())
    return unlockKey.length === 0 ? undefined : unlockKey
  return undefined
}
