/**
 * Talks to the OpenID Connect provider at which people sign in. This is the only file that uses
 * `openid-client`. It is loaded when the first person signs in. `rules/sign-in/providers.ts` says how
 * providers differ.
 *
 * Strangers read its errors. They hold the provider's error code, but no other text of its answer.
 */
import { hash } from 'node:crypto'
import * as openid from 'openid-client'
import { isCode, messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import { type JsonObject, objectAt, parseJson } from '../../lib/json/json.ts'
import type { SignInClient } from '../../proto/gen/access.ts'
import { getProvider, type SignInProvider } from '../../rules/sign-in/providers.ts'
import { askIssuer, DOWNLOAD_MS, downloadSettings } from '../access/issuer-documents.ts'

/** What the provider says about a person. The refresh token is empty if it has given none. */
export type Confirmation = { readonly claims: JsonObject; readonly refreshToken: string }
/** One run of the flow. Its state, nonce and PKCE verifier all derive from the secret. */
export type Flow = { readonly secret: string; readonly redirectUri: string }

type Tokens = openid.TokenEndpointResponse & openid.TokenEndpointResponseHelpers

/**
 * Strangers can cause downloads of the settings, so a result is kept for this long. With a longer time,
 * people would be sent to a provider that is down.
 */
const KEPT_MS = 3_000
/** A renewal must fit into the body of a request without credentials. */
const REFRESH_TOKEN_LENGTH_MAX = 8_192
const CLIENT_FAULTS = ['invalid_client', 'unauthorized_client']
const PASSING_FAULTS = ['server_error', 'temporarily_unavailable', 'slow_down']
const TOLERANCE_SECONDS = 60
const ALLOW = 'an administrator must allow the client'
/** A second attempt would meet these errors again. */
const NEXT_STEPS = new Map([
  ['invalid_scope', `${ALLOW} all scopes in the link, or drop one with --client-omit`],
  ['not_allowed', `${ALLOW} offline access, or pass --client-omit offline_access`],
  ['consent_required', `${ALLOW} for all users, and may need --client-omit consent`],
])
const ONLY_NEWEST =
  "If the provider is Dex, a later sign-in may have ended this one, because Dex keeps only a person's newest sign-in"

export class Provider {
  readonly issuer: string
  readonly client: SignInClient
  readonly #habits: SignInProvider
  readonly #wallMs: () => number
  #loaded: { readonly config: Promise<openid.Configuration>; readonly sinceMs?: number } | undefined

  constructor(issuer: string, client: SignInClient, wallMs: () => number) {
    this.issuer = issuer
    this.client = client
    this.#habits = getProvider(issuer)
    this.#wallMs = wallMs
  }

  /** Returns the page at which the person signs in. */
  start(flow: Flow): Promise<URL> {
    return this.#ask(async (config) => {
      const listed = config.serverMetadata().scopes_supported ?? ['email', 'offline_access']
      const isWanted = (name: string): boolean => !this.client.omitted.includes(name)
      // Some providers refuse a scope that they do not list.
      const usual = this.#habits.scopes.filter((scope) => listed.includes(scope) && isWanted(scope))
      const parameters = Object.entries(this.#habits.parameters)
      return openid.buildAuthorizationUrl(config, {
        ...Object.fromEntries(parameters.filter(([, value]) => isWanted(value))),
        redirect_uri: flow.redirectUri,
        scope: [...new Set(['openid', ...usual, ...this.client.scopes])].join(' '),
        state: derive(flow, 'state'),
        nonce: derive(flow, 'nonce'),
        code_challenge: hash('sha256', derive(flow, 'verifier'), 'base64url'),
        code_challenge_method: 'S256',
      })
    })
  }

  /** `needed` names the claims that rules look at. */
  async finish(flow: Flow, answer: string, needed: readonly string[]): Promise<Confirmation> {
    const url = new URL(flow.redirectUri)
    url.search = answer
    const expectedState = derive(flow, 'state')
    if (url.searchParams.get('state') !== expectedState)
      throw newWrongCode('it may belong to another sign-in')
    if (!isWhole(url.searchParams, (await this.#load()).serverMetadata()))
      throw newWrongCode('a part is missing')
    return this.#ask(async (config) => {
      const tokens = await openid
        .authorizationCodeGrant(config, url, {
          expectedState,
          expectedNonce: derive(flow, 'nonce'),
          pkceCodeVerifier: derive(flow, 'verifier'),
        })
        .catch((error: unknown) => {
          const isUnknown =
            error instanceof openid.ResponseBodyError && error.error === 'invalid_grant'
          throw isUnknown
            ? newWrongCode('the provider says invalid_grant, so it may be used or too old')
            : error
        })
      return this.#confirm(config, tokens, needed)
    })
  }

  refresh(refreshToken: string, needed: readonly string[]): Promise<Confirmation> {
    return this.#ask(async (config) => {
      const tokens = await openid.refreshTokenGrant(config, refreshToken)
      const confirmed = await this.#confirm(config, tokens, needed)
      return { ...confirmed, refreshToken: confirmed.refreshToken || refreshToken }
    }).catch((error: unknown) => {
      if (this.#habits.refresh !== 'newest' || !isCode(error, 'unauthenticated')) throw error
      throw refusal(`${messageOf(error)}. ${ONLY_NEWEST}`, 'unauthenticated')
    })
  }

  /** Only managers can read a refresh token, so one that is not revoked helps nobody. */
  async revoke(refreshToken: string): Promise<void> {
    if (!this.#habits.isRevocationSafe) return
    await this.#ask(async (config) => {
      if (config.serverMetadata().revocation_endpoint)
        await openid.tokenRevocation(config, refreshToken)
    })
  }

  /** Throws if the provider is down or refuses the client. It checks the client before the code. */
  async probe(redirectUri: string): Promise<void> {
    const asked = { code: 'probe', redirect_uri: redirectUri, code_verifier: 'probe'.repeat(9) }
    await this.#ask((config) =>
      openid.genericGrantRequest(config, 'authorization_code', asked),
    ).catch((error: unknown) => {
      if (!(error instanceof SwarmError) || error.code !== 'unauthenticated') throw error
    })
  }

  /** A provider may leave claims out of the ID token, and may send none for a refresh token. */
  async #confirm(
    config: openid.Configuration,
    tokens: Tokens,
    needed: readonly string[],
  ): Promise<Confirmation> {
    const signed = toJson(tokens.claims())
    const usual = [
      'sub',
      'email',
      'email_verified',
      ...(this.#habits.email === 'hosted' ? ['hd'] : []),
    ]
    const isComplete = [...usual, ...needed].every((name) => name in signed)
    const subject = tokens.claims()?.sub ?? openid.skipSubjectCheck
    const asked =
      isComplete || config.serverMetadata().userinfo_endpoint === undefined
        ? {}
        : toJson(await openid.fetchUserInfo(config, tokens.access_token, subject))
    // An address and its verification must come from the same answer.
    const { email, email_verified } = 'email_verified' in signed ? signed : asked
    const { refresh_token: given = '' } = tokens
    return {
      claims: { ...asked, ...signed, email, email_verified, iss: this.issuer },
      refreshToken: given.length > REFRESH_TOKEN_LENGTH_MAX ? '' : given,
    }
  }

  /** Throws SwarmError `unauthenticated` only if the provider has refused the person. */
  async #ask<T>(work: (config: openid.Configuration) => Promise<T>): Promise<T> {
    const config = await this.#load()
    try {
      return await work(config)
    } catch (error) {
      throw this.#explain(error)
    }
  }

  #load(): Promise<openid.Configuration> {
    const ageMs = Math.abs(this.#wallMs() - (this.#loaded?.sinceMs ?? this.#wallMs()))
    if (this.#loaded && ageMs < KEPT_MS) return this.#loaded.config
    const config = this.#configure()
      .catch((cause: unknown) => Promise.reject(this.#newOutage(messageOf(cause))))
      .finally(() => {
        this.#loaded = { config, sinceMs: this.#wallMs() }
      })
    this.#loaded = { config }
    return config
  }

  async #configure(): Promise<openid.Configuration> {
    const settings = await downloadSettings(this.issuer, AbortSignal.timeout(DOWNLOAD_MS))
    const server = { ...JSON.parse(JSON.stringify(settings)), issuer: this.issuer }
    const tolerance = { [openid.clockTolerance]: TOLERANCE_SECONDS }
    const config = new openid.Configuration(server, this.client.id, tolerance, (...call) =>
      chooseProof(this.client, call[0])(...call),
    )
    config[openid.customFetch] = async (url, { method, headers, body }) => {
      const request = { method, headers, body: body?.toString() }
      const signal = AbortSignal.timeout(DOWNLOAD_MS)
      const { status, contentType, text } = await askIssuer(new URL(url), signal, request).catch(
        (cause: unknown) => Promise.reject(this.#newOutage(messageOf(cause))),
      )
      if (status >= 500 || status === 429) throw this.#newOutage(`it answers with status ${status}`)
      return new Response(text || undefined, { status, headers: { 'Content-Type': contentType } })
    }
    return config
  }

  #explain(error: unknown): SwarmError {
    if (error instanceof SwarmError) return error
    const cause = error instanceof Error ? error.cause : undefined
    if (cause instanceof SwarmError) return cause
    const isAnswer =
      error instanceof openid.ResponseBodyError ||
      error instanceof openid.AuthorizationResponseError
    // The library's own messages are fixed texts.
    const reason = cause instanceof Error && !(cause instanceof SyntaxError) ? cause : error
    if (!isAnswer) return this.#newOutage(`its answer is not valid (${messageOf(reason)})`)
    const code = /^[a-z_]{1,40}$/.test(error.error) ? error.error : 'an error'
    if (PASSING_FAULTS.includes(code)) return this.#newOutage(`it answers with ${code}`)
    if (CLIENT_FAULTS.includes(code))
      return this.#newOutage(`it refuses the ID or the secret of the client "${this.client.id}"`)
    return refusal(
      `${this.issuer} has refused the sign-in (${code}): ${NEXT_STEPS.get(code) ?? 'sign in again'}`,
      'unauthenticated',
    )
  }

  #newOutage(reason: string): SwarmError {
    return new SwarmError(
      'unavailable',
      `nobody can sign in at ${this.issuer}, because ${reason}. Tokens with a secret still work`,
    )
  }
}

/** The library would refuse an answer that is cut off as if the provider were at fault. */
function isWhole(answer: URLSearchParams, server: openid.ServerMetadata): boolean {
  const needsIssuer = answer.has('iss') || server.authorization_response_iss_parameter_supported
  if (needsIssuer && answer.get('iss') !== server.issuer) return false
  return Boolean(answer.get('code') || answer.get('error'))
}

function newWrongCode(detail: string): SwarmError {
  return refusal(
    `the code is incomplete or wrong (${detail}): copy all of it, or sign in again`,
    'unauthenticated',
  )
}

/** The library's basic authentication escapes `-`, `_` and `.`, which not every provider undoes. */
function chooseProof(
  { id, secret }: SignInClient,
  server: openid.ServerMetadata,
): openid.ClientAuth {
  if (secret === '') return openid.None()
  if (server.token_endpoint_auth_methods_supported?.includes('client_secret_basic') === false)
    return openid.ClientSecretPost(secret)
  const pair = btoa(`${encodeURIComponent(id)}:${encodeURIComponent(secret)}`)
  return (_server, _client, _body, headers) => headers.set('Authorization', `Basic ${pair}`)
}

function derive({ secret }: Flow, purpose: 'state' | 'nonce' | 'verifier'): string {
  return hash('sha256', `${purpose} ${secret}`, 'base64url')
}

function toJson(claims: object = {}): JsonObject {
  return objectAt(parseJson(JSON.stringify(claims)))
}
