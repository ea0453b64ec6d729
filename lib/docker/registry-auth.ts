/**
 * Parses the registry credentials that Docker clients send in the X-Registry-Auth header as
 * base64url-encoded JSON. Credentials must never appear in a log or an error message.
 *
 * Managers add the members `fallbacks` and `optional` for the swarm's logins.
 */
import { refusal } from '../errors.ts'
import { isObject, type JsonObject, objectAt, objectsAt, parseJson, textAt } from '../json/json.ts'
import { decodeText } from '../text-file.ts'

export type Credentials = {
  readonly username: string
  readonly password: string
  /**
   * An OAuth2 refresh token. If it is set, it is used instead of the user name and the password.
   */
  readonly identityToken: string
  /** A bearer token that is sent to the registry unchanged. */
  readonly registryToken: string
  /** The host and port that the client named in `serveraddress`, if it named one. */
  readonly serverHost?: string
  /** The client tries these credentials in order if the registry denies access to an image. */
  readonly fallbacks?: readonly Credentials[]
  /** Whether the last try is without credentials, so that an expired login blocks no public image. */
  readonly isOptional?: true
}

const FALLBACKS_MAX = 4

const NO_CREDENTIALS: Credentials = {
  username: '',
  password: '',
  identityToken: '',
  registryToken: '',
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
  const [first, ...fallbacks] = listChoices(fields).flatMap((each) => toCredentials(each) ?? [])
  return first === undefined || fallbacks.length === 0 ? first : { ...first, fallbacks }
}

/** Joins headers into one, whose credentials are tried in this order. It skips unusable ones. */
export function joinRegistryAuths(headers: readonly string[]): string {
  const given = headers.filter((header) => header !== '')
  if (given.length <= 1) return given[0] ?? ''
  const [first, ...others] = given
    .flatMap((header) =>
      listChoices(objectAt(parseJson(Buffer.from(header, 'base64url').toString()))),
    )
    .filter((each) => toCredentials(each) !== undefined)
  const fallbacks = others.slice(0, FALLBACKS_MAX)
  return Buffer.from(JSON.stringify({ ...first, fallbacks })).toString('base64url')
}

function listChoices(fields: JsonObject): readonly JsonObject[] {
  const { fallbacks: _fallbacks, ...first } = fields
  return [first, ...objectsAt(fields, 'fallbacks').slice(0, FALLBACKS_MAX)]
}

function toCredentials(fields: JsonObject): Credentials | undefined {
  const pair = parsePair(textAt(fields, 'auth'))
  const credentials = {
    username: textAt(fields, 'username') || pair.username,
    password: textAt(fields, 'password') || pair.password,
    identityToken: textAt(fields, 'identitytoken'),
    registryToken: textAt(fields, 'registrytoken'),
  }
  if (Object.values(credentials).every((value) => value === '')) return undefined
  const serverHost = textAt(fields, 'serveraddress')
    .replace(/^https?:\/\//, '')
    .split('/', 1)[0]
  return {
    ...credentials,
    ...(serverHost && { serverHost: serverHost.toLowerCase() }),
    ...(fields['optional'] === true && { isOptional: true }),
  }
}

/** Parses an HTTP Authorization header. Returns undefined unless its scheme is Basic or Bearer. */
export function parseAuthorization(header: string): Credentials | undefined {
  const [scheme = '', value = ''] = header.trim().split(/\s+/)
  if (scheme.toLowerCase() === 'basic') return { ...NO_CREDENTIALS, ...parsePair(value) }
  return scheme.toLowerCase() === 'bearer' ? { ...NO_CREDENTIALS, registryToken: value } : undefined
}

/** Parses `user:password` in base64. */
function parsePair(encoded: string): Pick<Credentials, 'username' | 'password'> {
  const [username = '', ...rest] = Buffer.from(encoded, 'base64').toString().split(':')
  return { username, password: rest.join(':') }
}

/** Returns the password in a file or a secret. Editors leave blanks and line breaks at its end. */
export function parsePassword(data: Uint8Array): string {
  return decodeText(data, 'the password').trimEnd()
}
