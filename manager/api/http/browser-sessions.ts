/**
 * Keeps the single-use links and the sessions of the web dashboard (docs/dashboard-login.md). A
 * browser exchanges the code of a link for a session, which has the rights of the link's creator.
 * Links and sessions exist only in the memory of this manager, so signing in needs no leader.
 */
import { hash, randomBytes } from 'node:crypto'
import { SwarmError } from '../../../lib/errors.ts'
import type { Identity } from '../../model/access.ts'
import type { Ask } from './route.ts'

export const LINK_LIFE_MS: number = 5 * 60_000
export const SESSION_LIFE_MS: number = 12 * 3_600_000
/** If a token has more links and sessions than this, its oldest one ends. */
export const LOGINS_PER_TOKEN_MAX = 50
const SESSION_PREFIX = 'tsswarm-session.'
const SECRET_BYTES = 24

export type Link = {
  /** Identifies the link for `end`. It does not allow anybody to sign in. */
  readonly id: string
  readonly code: string
  readonly expiresMs: number
}

/** A link, or the session that has replaced it. */
type Login = {
  readonly id: string
  readonly kind: 'link' | 'session'
  readonly identity: Identity
  readonly expiresMs: number
}

export class BrowserSessions {
  readonly #wallMs: () => number
  /** The key is the hash of the secret, so the duration of a lookup reveals nothing about it. */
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

  /** Exchanges the code of a link for the secret of a new session. This works only once. */
  redeem(code: string): string {
    const link = this.#get(code, 'link')
    this.#logins.delete(keyOf(code))
    const secret = SESSION_PREFIX + newSecret()
    const expiresMs = this.#wallMs() + SESSION_LIFE_MS
    this.#logins.set(keyOf(secret), { ...link, kind: 'session', expiresMs })
    return secret
  }

  /** Throws SwarmError `unauthenticated` if the session has ended. */
  getIdentity(secret: string): Identity {
    return this.#get(secret, 'session').identity
  }

  signOut(secret: string): void {
    this.#logins.delete(keyOf(secret))
  }

  /** Ends a link, or the session for which it was exchanged. */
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
 * Returns the secret of the session that a request names. It is a bearer token, or a subprotocol of
 * a WebSocket, because a browser cannot add other headers to a WebSocket.
 */
export function findSessionSecret(headers: Ask['headers']): string | undefined {
  for (const value of [headers['authorization'], headers['sec-websocket-protocol']])
    if (typeof value === 'string' && value.includes(SESSION_PREFIX))
      return value.split(/[ ,]/).find((word) => word.startsWith(SESSION_PREFIX))
  return undefined
}

function newSecret(): string {
  return randomBytes(SECRET_BYTES).toString('base64url')
}

function keyOf(secret: string): string {
  return hash('sha256', secret)
}
