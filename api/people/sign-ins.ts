/**
 * Signs people in with OpenID Connect, and checks their passes (docs/sign-in.md). The client keeps all
 * state, so any manager can do any step, and a stranger can make it store nothing. Only the end of a
 * sign-in is written to the store.
 *
 * Each renewal asks the provider, and matches the rule again. So no pass is valid for longer than
 * `PASS_MS` after the provider has last confirmed the person.
 */
import { randomBytes } from 'node:crypto'
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { isEqual } from '../../lib/equal.ts'
import { ignoreRefusal, isCode, messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import { type ApiCaller, getCaller, isExpired } from '../../manager/model/access/access.ts'
import {
  describePerson,
  getRedirectUri,
  isTrustingPerson,
  listPeopleTokens,
  type PeopleToken,
  toPerson,
} from '../../manager/model/access/people.ts'
import { findApiUrl } from '../../manager/model/routes/api-host.ts'
import type { View } from '../../manager/store/view.ts'
import type { Input, Reply } from '../../rules/api/operations.ts'
import type { SignInJson } from '../../rules/api/sign-in.ts'
import { RenewedPasses } from '../access/passes.ts'
import type { Backend } from '../backend.ts'
import { SESSION_LIFE_MS } from '../dashboard/browser-sessions.ts'
import {
  formatPersonPass,
  formatRenewal,
  parsePersonPass,
  parseRenewal,
  type Renewal,
  type SignIn,
} from './credentials.ts'
import type { Provider } from './provider.ts'

/** This leaves five minutes of the promised hour for clocks that differ. */
const PASS_MS = 55 * MINUTE_MS
const RENEW_MS = 10 * MINUTE_MS
/** The requests that may wait for providers at once, for strangers and for renewals. */
export const WAITING_MAX = 32
const SECRET_BYTES = 32
const ID_BYTES = 12

/** The audit log records a sign-in, and its end, under this caller. */
type Named<T> = { readonly reply: T; readonly caller: ApiCaller | undefined }

export class SignIns {
  readonly #backend: Pick<Backend, 'read' | 'write'>
  readonly #wallMs: () => number
  readonly #renewed: RenewedPasses
  readonly #providers = new Map<string, Provider>()
  readonly #waiting = { strangers: 0, people: 0 }

  /** `backend` has all rights, because the person has none yet. */
  constructor(backend: Pick<Backend, 'read' | 'write'>, wallMs: () => number) {
    this.#backend = backend
    this.#wallMs = wallMs
    this.#renewed = new RenewedPasses(wallMs)
  }

  async list(): Promise<Reply<'GET /sign-in'>> {
    const view = await this.#backend.read('stale')
    const Issuers = [...new Set(this.#listTokens(view).map(({ trust }) => trust.issuer))].sort()
    return { Issuers, Address: (Issuers[0] && findApiUrl(view)) ?? '' }
  }

  async start(issuer: string): Promise<Reply<'POST /sign-in/start'>> {
    const view = await this.#backend.read('stale')
    const token = this.#getToken(view, issuer)
    const secret = randomBytes(SECRET_BYTES).toString('base64url')
    const flow = { secret, redirectUri: getRedirectUri(view) }
    const url = await this.#ask('strangers', token, (provider) => provider.start(flow))
    return { URL: url.href, Secret: secret, State: url.searchParams.get('state') ?? '' }
  }

  async finish(body: Input<'POST /sign-in/finish'>['body']): Promise<Named<readonly SignInJson[]>> {
    const { Issuer: issuer, Secret: secret, Answer: answer } = body
    const view = await this.#backend.read('stale')
    const any = this.#getToken(view, issuer)
    const tokens = this.#listTokens(view, issuer)
    const flow = { secret, redirectUri: getRedirectUri(view) }
    const { claims, refreshToken } = await this.#ask('strangers', any, (provider) =>
      provider.finish(flow, answer, listClaims(tokens)),
    )
    const [id, person] = [randomBytes(ID_BYTES).toString('base64url'), toPerson(issuer, claims)]
    const untilMs = this.#wallMs() + SESSION_LIFE_MS
    const signIns = tokens
      .filter(({ trust }) => isTrustingPerson(trust, claims))
      .toSorted((a, b) => (a.name < b.name ? -1 : 1))
      .toSorted((a, b) => Number(a.isPaused) - Number(b.isPaused))
      .map((token) => ({ token, id, person, untilMs, refreshToken }))
    const [first] = signIns
    if (first === undefined)
      throw newRefusal(`no token trusts ${describePerson(issuer, claims)}: ask an administrator`)
    return { reply: signIns.map((each) => this.#issue(each)), caller: this.#toCaller(view, first) }
  }

  async renew(text: string): Promise<SignInJson> {
    const view = await this.#backend.read('stale')
    const known = this.#findRenewal(view, text)
    if (known === undefined) throw newEnded()
    const { token, person } = known
    if (known.refreshToken === '') throw newRefusal('the provider allows no renewal: sign in again')
    try {
      const { claims, refreshToken } = await this.#ask('people', token, (provider) =>
        provider.refresh(known.refreshToken, listClaims([token])),
      ).catch((error: unknown) => {
        // The audit log gets the refusal, and should say whose it is.
        if (!isCode(error, 'unauthenticated')) throw error
        throw newRefusal(`${person.name} is signed out, because ${messageOf(error)}`)
      })
      const now = toPerson(token.trust.issuer, claims)
      if (now.id !== person.id || !isTrustingPerson(token.trust, claims))
        throw newRefusal(
          `token ${token.name} no longer trusts ${describePerson(token.trust.issuer, claims)}: ask an administrator`,
        )
      return this.#issue({ ...known, person: now, refreshToken })
    } catch (error) {
      // Without a leader, the passes still expire by themselves.
      if (isCode(error, 'unauthenticated')) await this.#store(known).catch(ignoreRefusal)
      throw error
    }
  }

  async end(text: string): Promise<ApiCaller | undefined> {
    const view = await this.#backend.read('stale')
    const known = this.#findRenewal(view, text)
    if (known === undefined) return undefined
    const { token, refreshToken } = known
    const caller = this.#toCaller(view, known)
    // The stored end holds even if the provider is down.
    if (refreshToken !== '')
      this.#ask('people', token, (provider) => provider.revoke(refreshToken)).catch(() => undefined)
    await this.#store(known)
    return caller
  }

  /** Throws SwarmError if people cannot sign in at this provider. */
  async probe(issuer: string): Promise<void> {
    const view = await this.#backend.read('stale')
    const redirectUri = getRedirectUri(view)
    await this.#ask('strangers', this.#getToken(view, issuer), (each) => each.probe(redirectUri))
  }

  /** Returns the rights of a pass, or throws SwarmError `unauthenticated`. */
  getCaller(view: View, text: string, request: object): ApiCaller {
    const pass = parsePersonPass(view, text)
    if (pass === undefined || hasEnded(pass)) throw newEnded()
    // Another manager may have renewed the pass.
    this.#renewed.note(keyOf(pass), pass.untilMs)
    if (!this.#renewed.admit(request, keyOf(pass), pass.untilMs)) throw newEnded()
    return this.#toCaller(view, pass)
  }

  /** A person has the limits of a session, and so gets no credential that outlives the sign-in. */
  #toCaller(view: View, { token, person }: SignIn): ApiCaller {
    const caller = getCaller(view, { tokenId: token.id, narrowedTo: '' }, this.#wallMs())
    return { ...caller, name: person.name, person: person.id, isSession: true }
  }

  #issue(renewal: Renewal): SignInJson {
    const untilMs = Math.min(this.#wallMs() + PASS_MS, renewal.untilMs)
    this.#renewed.note(keyOf(renewal), untilMs)
    return {
      Person: renewal.person.name,
      Token: renewal.token.name,
      Role: renewal.token.role,
      Pass: formatPersonPass({ ...renewal, untilMs }),
      ExpiresAt: new Date(untilMs).toISOString(),
      Renewal: formatRenewal(renewal),
      RenewSeconds: renewal.refreshToken === '' ? undefined : RENEW_MS / SECOND_MS,
    }
  }

  #findRenewal(view: View, text: string): Renewal | undefined {
    const [known, nowMs] = [parseRenewal(view, text), this.#wallMs()]
    if (known === undefined || known.untilMs <= nowMs) return undefined
    return hasEnded(known) || isExpired(known.token, nowMs) ? undefined : known
  }

  async #store({ token, id, untilMs }: Renewal): Promise<void> {
    const signInEnd = { tokenId: token.id, ended: { id, untilMs } }
    await this.#backend.write({ kind: 'signInEnd', signInEnd })
  }

  #listTokens(view: View, issuer?: string): readonly PeopleToken[] {
    return listPeopleTokens(view, issuer).filter((token) => !isExpired(token, this.#wallMs()))
  }

  #getToken(view: View, issuer: string): PeopleToken {
    const [token] = this.#listTokens(view, issuer)
    if (token !== undefined) return token
    throw refusal(
      'no token trusts the people of this provider: see --trust-people of "tsswarm token create"',
      'not-found',
    )
  }

  async #ask<T>(
    queue: 'strangers' | 'people',
    { trust: { issuer }, client }: PeopleToken,
    work: (provider: Provider) => Promise<T>,
  ): Promise<T> {
    if (this.#waiting[queue] >= WAITING_MAX)
      throw new SwarmError('unavailable', 'too many sign-ins wait for a provider: try again soon')
    this.#waiting[queue] += 1
    try {
      const { Provider } = await import('./provider.ts')
      const known = this.#providers.get(issuer)
      const provider =
        known && isEqual(known.client, client) ? known : new Provider(issuer, client, this.#wallMs)
      this.#providers.set(issuer, provider)
      return await work(provider)
    } finally {
      this.#waiting[queue] -= 1
    }
  }
}

function listClaims(tokens: readonly PeopleToken[]): readonly string[] {
  return tokens.flatMap(({ trust }) => trust.claims.map(({ name }) => name))
}

function hasEnded({ token, id }: SignIn): boolean {
  return token.endedSignIns.some((ended) => ended.id === id)
}

function keyOf({ token, id }: SignIn): string {
  return `${token.id} ${id}`
}

function newEnded(): SwarmError {
  return newRefusal('the sign-in has ended: sign in again')
}

function newRefusal(message: string): SwarmError {
  return refusal(message, 'unauthenticated')
}
