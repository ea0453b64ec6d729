/**
 * Parses the registry credentials that Docker clients send in the X-Registry-Auth header as
 * base64url-encoded JSON. Credentials must never appear in a log or an error message.
 */
import { SwarmError } from './errors.ts'

export type Credentials = {
  readonly username: string
  readonly password: string
  /**
   * An OAuth2 refresh token. If it is set, it is used instead of the user name and the password.
   */
  readonly identityToken: string
  /** A bearer token that is sent to the registry unchanged. */
  readonly registryToken: string
}

/**
 * Parses the header. Returns undefined if it is empty or contains no credentials. Throws SwarmError
 * `invalid-argument` if it is malformed.
 */
export function parseRegistryAuth(header: string): Credentials | undefined {
  if (header === '') return undefined
  const fields = parseFields(header)
  const textAt = (name: string): string => {
    const value = fields.get(name)
    return typeof value === 'string' ? value : ''
  }
  const pair = Buffer.from(textAt('auth'), 'base64').toString()
  const colon = pair.indexOf(':')
  const credentials = {
    username: textAt('username') || (colon === -1 ? pair : pair.slice(0, colon)),
    password: textAt('password') || (colon === -1 ? '' : pair.slice(colon + 1)),
    identityToken: textAt('identitytoken'),
    registryToken: textAt('registrytoken'),
  }
  return Object.values(credentials).every((value) => value === '') ? undefined : credentials
}

function parseFields(header: string): ReadonlyMap<string, unknown> {
  try {
    const value: unknown = JSON.parse(Buffer.from(header, 'base64url').toString())
    if (typeof value === 'object' && value !== null && !Array.isArray(value))
      return new Map(Object.entries(value))
  } catch {
    // The original error is not attached as the cause, because its message would quote the
    // credentials.
  }
  throw new SwarmError('invalid-argument', 'malformed registry credentials: not base64url JSON')
}
