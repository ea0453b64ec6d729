/**
 * Imitates the providers at which people sign in, in memory. Each imitation follows its provider's
 * documents, which `rules/sign-in/providers.ts` names, and takes nothing from the product's code.
 * It plays a strict installation: users may not consent at Entra, and tokens rotate where they can.
 */
import { generateKeyPairSync, hash, randomUUID, sign } from 'node:crypto'

export type Account = {
  readonly login: string
  readonly email: string
  readonly groups: readonly string[]
  /** The person has registered the account, and no company manages it. */
  readonly isPrivate?: boolean
}

type Claims = Readonly<Record<string, unknown>>

export type Habits = {
  readonly issuer: string
  /** The scopes that it lists. It refuses all others. */
  readonly scopes: readonly string[]
  /** Returns the error for a request that it refuses for another reason. */
  readonly refuse?: (query: URLSearchParams) => string | undefined
  readonly givesRefreshToken: (query: URLSearchParams) => boolean
  /** What the ID token has. */
  readonly signed: (account: Account, scopes: readonly string[]) => Claims
  /** What only the endpoint for user info has. */
  readonly asked?: (account: Account, scopes: readonly string[]) => Claims
  /** A renewal gives no new refresh token, gives another one, or replaces the one that it has used. */
  readonly renewal: 'keeps' | 'adds' | 'replaces'
  readonly keepsOnlyNewest?: boolean
  readonly unknownTokenError?: string
  /** Whether a revocation ends one refresh token or all of the person's. Absent without an endpoint. */
  readonly revocation?: 'one' | 'all'
}

const hasScope = (query: URLSearchParams, scope: string): boolean =>
  (query.get('scope') ?? '').split(' ').includes(scope)
const isOffline = (query: URLSearchParams): boolean => hasScope(query, 'offline_access')
const forcesConsent = (query: URLSearchParams): boolean => query.get('prompt') === 'consent'

/** Returns the identifier that Entra gives to a group. */
export function toObjectId(group: string): string {
  return hash('md5', group).replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
}

export const GOOGLE: Habits = {
  issuer: 'https://accounts.google.com',
  scopes: ['openid', 'email', 'profile'],
  givesRefreshToken: (query) => query.get('access_type') === 'offline' && forcesConsent(query),
  signed: ({ email, isPrivate }) => ({
    email,
    email_verified: true,
    hd: isPrivate ? undefined : email.split('@')[1],
  }),
  renewal: 'keeps',
  revocation: 'all',
}

export const ENTRA: Habits = {
  issuer: 'https://login.microsoftonline.com/0b1c2d3e-0000-4000-8000-000000000001/v2.0',
  scopes: ['openid', 'profile', 'email', 'offline_access'],
  refuse: (query) => (forcesConsent(query) ? 'consent_required' : undefined),
  givesRefreshToken: isOffline,
  signed: ({ email, groups }, scopes) => ({
    email,
    preferred_username: scopes.includes('profile') ? email : undefined,
    ...(groups.length > 200
      ? { _claim_names: { groups: 'src1' } }
      : { groups: groups.map(toObjectId) }),
  }),
  renewal: 'adds',
}

export const KEYCLOAK: Habits = {
  issuer: 'https://id.example.test/realms/staff',
  scopes: ['openid', 'email', 'profile', 'offline_access', 'roles'],
  givesRefreshToken: () => true,
  signed: ({ login, email, groups }) => ({
    email,
    email_verified: true,
    preferred_username: login,
    groups: groups.map((group) => `/${group}`),
  }),
  renewal: 'replaces',
  revocation: 'all',
}

export const AUTHENTIK: Habits = {
  issuer: 'https://id.example.test/application/o/swarm/',
  scopes: ['openid', 'email', 'profile', 'offline_access'],
  givesRefreshToken: isOffline,
  signed: ({ login, email, groups }, scopes) => ({
    email,
    email_verified: false,
    ...(scopes.includes('profile') && { preferred_username: login, groups }),
  }),
  renewal: 'replaces',
  revocation: 'one',
}

export const DEX: Habits = {
  issuer: 'https://id.example.test/dex',
  scopes: ['openid', 'email', 'groups', 'profile', 'offline_access'],
  givesRefreshToken: isOffline,
  signed: ({ email, groups }, scopes) => ({
    email,
    email_verified: true,
    groups: scopes.includes('groups') ? groups : undefined,
  }),
  renewal: 'replaces',
  keepsOnlyNewest: true,
  unknownTokenError: 'invalid_request',
}

export const GITLAB: Habits = {
  issuer: 'https://gitlab.com',
  scopes: ['api', 'read_user', 'openid', 'profile', 'email'],
  givesRefreshToken: () => true,
  signed: ({ email, groups }) => ({ email, email_verified: true, groups_direct: groups }),
  asked: ({ groups }) => ({ groups }),
  renewal: 'replaces',
  revocation: 'one',
}

export const OKTA: Habits = {
  issuer: 'https://example.okta.com',
  scopes: ['openid', 'email', 'profile', 'address', 'phone', 'offline_access', 'groups'],
  givesRefreshToken: isOffline,
  signed: ({ email }) => ({ email, preferred_username: email }),
  asked: ({ email, groups }, scopes) => ({
    email,
    email_verified: true,
    groups: scopes.includes('groups') ? groups : undefined,
  }),
  renewal: 'keeps',
  revocation: 'one',
}

type Grant = { readonly login: string; readonly query: URLSearchParams }
type Sent = { readonly headers?: Readonly<Record<string, string>>; readonly body?: string }
type Answer = readonly [status: number, body: object]

const CLIENT_ID = 'swarm'
const KEY = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey

export class Imitation {
  readonly accounts: Map<string, Account> = new Map()
  readonly refreshTokens: Map<string, Grant> = new Map()
  readonly #habits: Habits
  readonly #codes = new Map<string, Grant>()
  readonly #accessTokens = new Map<string, Grant>()

  constructor(habits: Habits) {
    this.#habits = habits
  }

  getSettings(): object {
    const { issuer, scopes, revocation } = this.#habits
    const at = (path: string): string => new URL(path, issuer).href
    return {
      issuer,
      authorization_endpoint: at('/authorize'),
      token_endpoint: at('/token'),
      userinfo_endpoint: at('/userinfo'),
      revocation_endpoint: revocation && at('/revoke'),
      scopes_supported: scopes,
      id_token_signing_alg_values_supported: ['ES256'],
    }
  }

  /** Returns the query with which the provider sends the person's browser back. */
  visit(url: string, login: string): string {
    const query = new URL(url).searchParams
    const isListed = listScopes(query).every((scope) => this.#habits.scopes.includes(scope))
    const error = isListed ? this.#habits.refuse?.(query) : 'invalid_scope'
    const result = error ? { error } : { code: issue(this.#codes, { login, query }) }
    return String(new URLSearchParams({ ...result, state: query.get('state') ?? '' }))
  }

  answer({ pathname }: URL, { headers, body }: Sent): Answer {
    const form = new URLSearchParams(body)
    if (pathname === '/revoke') return this.#revoke(form.get('token') ?? '')
    if (pathname === '/userinfo') return this.#describe(headers?.['authorization'] ?? '')
    return form.has('code') ? this.#redeem(form) : this.#renew(form.get('refresh_token') ?? '')
  }

  #redeem(form: URLSearchParams): Answer {
    const grant = this.#codes.get(form.get('code') ?? '')
    const challenge = hash('sha256', form.get('code_verifier') ?? '', 'base64url')
    if (grant?.query.get('code_challenge') !== challenge) return [400, { error: 'invalid_grant' }]
    if (this.#habits.keepsOnlyNewest) this.#endAll(grant.login)
    return this.#grant(grant, this.#habits.givesRefreshToken(grant.query))
  }

  #renew(token: string): Answer {
    const { renewal, unknownTokenError: error = 'invalid_grant' } = this.#habits
    const grant = this.refreshTokens.get(token)
    if (grant === undefined) return [400, { error }]
    if (renewal === 'replaces') this.refreshTokens.delete(token)
    return this.#grant(grant, renewal !== 'keeps')
  }

  #grant(grant: Grant, hasRefreshToken: boolean): Answer {
    const { issuer, signed } = this.#habits
    const account = this.accounts.get(grant.login)
    if (account === undefined) return [400, { error: 'invalid_grant' }]
    const iat = Math.floor(Date.now() / 1_000)
    const id_token = toJwt({
      ...signed(account, listScopes(grant.query)),
      iss: issuer,
      sub: toSubject(account.login),
      aud: CLIENT_ID,
      iat,
      exp: iat + 3_600,
      nonce: grant.query.get('nonce'),
    })
    const access_token = issue(this.#accessTokens, grant)
    const refresh_token = hasRefreshToken ? issue(this.refreshTokens, grant) : undefined
    return [200, { token_type: 'Bearer', id_token, access_token, refresh_token }]
  }

  #describe(authorization: string): Answer {
    const grant = this.#accessTokens.get(authorization.replace('Bearer ', ''))
    const account = grant && this.accounts.get(grant.login)
    if (grant === undefined || account === undefined) return [401, {}]
    const claims = this.#habits.asked?.(account, listScopes(grant.query))
    return [200, { ...claims, sub: toSubject(account.login) }]
  }

  #revoke(token: string): Answer {
    if (this.#habits.revocation === 'all') this.#endAll(this.refreshTokens.get(token)?.login)
    this.refreshTokens.delete(token)
    return [200, {}]
  }

  #endAll(login: string | undefined): void {
    for (const [token, grant] of this.refreshTokens)
      if (grant.login === login) this.refreshTokens.delete(token)
  }
}

/** Returns a subject that tells a reader nothing about the person. */
export function toSubject(login: string): string {
  return hash('sha256', login).slice(0, 20)
}

function listScopes(query: URLSearchParams): readonly string[] {
  return (query.get('scope') ?? '').split(' ')
}

function issue(grants: Map<string, Grant>, grant: Grant): string {
  const token = randomUUID()
  grants.set(token, grant)
  return token
}

function toJwt(claims: Claims): string {
  const encode = (part: object): string => Buffer.from(JSON.stringify(part)).toString('base64url')
  const text = `${encode({ alg: 'ES256' })}.${encode(claims)}`
  const signature = sign('sha256', Buffer.from(text), { key: KEY, dsaEncoding: 'ieee-p1363' })
  return `${text}.${signature.toString('base64url')}`
}
