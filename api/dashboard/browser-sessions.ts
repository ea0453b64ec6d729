/**
 * Keeps the single-use login links and the sessions of the web dashboard (docs/dashboard-login.md).
 * A browser exchanges the code in a link for a session, which has the rights of the link's creator.
 * Links and sessions exist only in the memory of this manager, so signing in needs no leader.
 */
import { hash, randomBytes } from 'node:crypto'
import { SwarmError } from '../../lib/errors.ts'
import type { Identity } from '../../manager/model/access/access.ts'
import type { ApiRequest } from '../request.ts'

export const LINK_LIFE_MS: number = 5 * 60_000
export const SESSION_LIFE_MS: number = 12 * 3_600_000
/**
 * The maximum number of dashboard logins per API token, counting login links and sessions together.
 * At this limit, a new link revokes the token's oldest link or session.
 */
export const LOGINS_PER_TOKEN_MAX = 50
const SESSION_PREFIX = 'tsswarm-session.'
const LOGIN_SECRET_BYTES = 24

export type Link = {
  /**
   * Identifies this dashboard login link, so that the method `end` can revoke the link. The ID
   * cannot be used to sign in.
   */
  readonly id: string
  readonly code: string
  readonly expiresMs: number
}

type Login = {
  readonly id: string
  readonly kind: 'link' | 'session'
  readonly identity: Identity
  readonly expiresMs: number
}

export class BrowserSessions {
  readonly #wallMs: () => number
  /**
   * The login links and sessions, keyed by the hash of their secret, so that the timing of a lookup
   * reveals nothing about the secret.
   */
  readonly #logins = new Map<string, Login>()

  constructor(wallMs: () => number) {
    this.#wallMs = wallMs
  }

  newLink(identity: Identity): Link {
    const nowMs = this.#wallMs()
    this.#deleteIf(({ expiresMs }) => expiresMs <= nowMs)
    const own = [...this.#logins.values()].filter(
      (login) => login.identity.tokenId === identity.tokenId,
    )
    if (own.length >= LOGINS_PER_TOKEN_MAX) this.#deleteIf((login) => login === own[0])
    const link = { id: newSecret(), code: newSecret(), expiresMs: nowMs + LINK_LIFE_MS }
    const { id, code, expiresMs } = link
    this.#logins.set(keyOf(code), { id, kind: 'link', identity, expiresMs })
    return link
  }

  /**
   * Exchanges the code in a login link for the secret of a new session. Each code works only once.
   */
  redeem(code: string): string {
    const link = this.#get(code, 'link')
    this.#logins.delete(keyOf(code))
    const secret = SESSION_PREFIX + newSecret()
    const expiresMs = this.#wallMs() + SESSION_LIFE_MS
    this.#logins.set(keyOf(secret), { ...link, kind: 'session', expiresMs })
    return secret
  }

  /**
   * Returns the identity of the user who owns this session. Throws SwarmError `unauthenticated` if
   * the session has ended.
   */
  getIdentity(secret: string): Identity {
    return this.#get(secret, 'session').identity
  }

  signOut(secret: string): void {
    this.#logins.delete(keyOf(secret))
  }

  /** Revokes a login link, or the session created from it. */
  end(linkId: string): void {
    this.#deleteIf(({ id }) => id === linkId)
  }

  #get(secret: string, kind: Login['kind']): Login {
    const login = this.#logins.get(keyOf(secret))
    if (login?.kind === kind && this.#wallMs() < login.expiresMs) return login
    const cause = kind === 'link' ? 'was already used or has expired' : 'has ended'
    throw new SwarmError('unauthenticated', `the ${kind} ${cause}: run "tsswarm ui" for a new link`)
  }

  #deleteIf(isObsolete: (login: Login) => boolean): void {
    for (const [key, login] of this.#logins) if (isObsolete(login)) this.#logins.delete(key)
  }
}

/**
 * Returns the session secret from a request's headers. The secret is normally sent as a bearer
 * token. Browsers cannot set that header on a WebSocket, so WebSockets send it as a subprotocol.
 */
export function findSessionSecret(headers: ApiRequest['headers']): string | undefined {
  for (const value of [headers['authorization'], headers['sec-websocket-protocol']])
    if (typeof value === 'string' && value.includes(SESSION_PREFIX))
      return value.split(/[ ,]/).find((word) => word.startsWith(SESSION_PREFIX))
  return undefined
}

function newSecret(): string {
  return randomBytes(LOGIN_SECRET_BYTES).toString('base64url')
}

function keyOf(secret: string): string {
  return hash('sha256', secret)
}
