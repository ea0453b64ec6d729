/**
 * Parses the registry credentials that Docker clients send in the X-Registry-Auth header as
 * base64url-encoded JSON. Credentials must never appear in a log or an error message.
 */
import { refusal } from './errors.ts'
import { isObject, parseJson, textAt } from './json.ts'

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
  // The JSON parser's error is dropped, because its message would quote the credentials.
  const fields = parseJson(Buffer.from(header, 'base64url').toString())
  if (!isObject(fields)) throw refusal('malformed registry credentials: not base64url JSON')
  const pair = Buffer.from(textAt(fields, 'auth'), 'base64').toString()
  const colon = pair.indexOf(':')
  const credentials = {
    username: textAt(fields, 'username') || (colon === -1 ? pair : pair.slice(0, colon)),
    password: textAt(fields, 'password') || (colon === -1 ? '' : pair.slice(colon + 1)),
    identityToken: textAt(fields, 'identitytoken'),
    registryToken: textAt(fields, 'registrytoken'),
  }
  return Object.values(credentials).every((value) => value === '') ? undefined : credentials
}
