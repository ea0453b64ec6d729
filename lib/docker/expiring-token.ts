/**
 * Derives a join token that expires from one that does not. It has the same form: its secret is the
 * time of its end and a signature of that time. No manager stores it, and a rotation ends it too.
 */
import { hkdfSha256 } from '../crypto.ts'

const TIME_LENGTH = 7
const SIGNATURE_LENGTH = 18
const SECRET_LENGTH = TIME_LENGTH + SIGNATURE_LENGTH

export function deriveJoinToken(lasting: string, expiresMs: number): string {
  const time = Math.floor(expiresMs / 1_000)
    .toString(36)
    .padStart(TIME_LENGTH, '0')
  const options = {
    salt: new Uint8Array(),
    info: `join until ${time}`,
    lengthBytes: SIGNATURE_LENGTH,
  }
  const signature = [...hkdfSha256(new TextEncoder().encode(lasting), options)]
  return (
    lasting.slice(0, -SECRET_LENGTH) +
    time +
    signature.map((byte) => (byte % 36).toString(36)).join('')
  )
}

/** The result means nothing until `deriveJoinToken` has given the same token for it. */
export function readClaimedExpiry(token: string): number {
  return (Number.parseInt(token.slice(-SECRET_LENGTH, -SIGNATURE_LENGTH), 36) || 0) * 1_000
}
