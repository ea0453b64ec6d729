/**
 * Gives a CI job a pass in exchange for its identity, and checks passes (docs/deploy-from-ci.md).
 * `passes.ts` signs them.
 *
 * A renewal needs both a valid pass and the identity for which it was issued. It does not ask the
 * issuer, because GitLab gives a job only one identity, which may expire early.
 */
import { hash } from 'node:crypto'
import { PASS_LIFE_MS, TOKEN_PREFIX } from '../../lib/api-token.ts'
import { HOUR_MS } from '../../lib/clock.ts'
import { refusal, type SwarmError } from '../../lib/errors.ts'
import { numberAt, textAt } from '../../lib/json/json.ts'
import {
  type ApiCaller,
  describePause,
  getCaller,
  isExpired,
  newInvalidToken,
} from '../../manager/model/access/access.ts'
import { trustsPeople } from '../../manager/model/access/people.ts'
import { describeClaims, describeJob, isTrusting } from '../../manager/model/access/trust.ts'
import type { View } from '../../manager/store/view.ts'
import type { Token } from '../../proto/gen/access.ts'
import type { Input, Reply } from '../../rules/api/operations.ts'
import type { Backend } from '../backend.ts'
import type { IdentityChecker } from './identity-checker.ts'
import { findPass, RenewedPasses, signPass } from './passes.ts'

/** It begins like a token, so no listener takes its bearer for an administrator. */
export const PASS_PREFIX: string = `${TOKEN_PREFIX}job-`
/** No renewal reaches further than this from the check of the identity. */
const RENEWALS_MS = 6 * HOUR_MS
const IDENTITY_LENGTH_MAX = 16 * 1_024

type Pass = {
  readonly tokenId: string
  readonly job: string
  readonly identityHash: string
  readonly checkedMs: number
  readonly expiresMs: number
}

export class JobPasses {
  readonly #backend: Pick<Backend, 'read'>
  readonly #wallMs: () => number
  #checker: Promise<IdentityChecker> | undefined
  readonly #renewed: RenewedPasses

  /** `backend` has all rights, because the job has none yet. */
  constructor(backend: Pick<Backend, 'read'>, wallMs: () => number) {
    this.#backend = backend
    this.#wallMs = wallMs
    this.#renewed = new RenewedPasses(wallMs)
  }

  async issue(body: Input<'POST /passes'>['body']): Promise<Reply<'POST /passes'>> {
    if (body.Identity.length > IDENTITY_LENGTH_MAX) throw newRefusal('the identity is too long')
    const view = await this.#backend.read('stale')
    const identityHash = hash('sha256', body.Identity, 'base64url')
    const known =
      body.Pass === undefined
        ? { ...(await this.#signIn(view, body)), identityHash, checkedMs: this.#wallMs() }
        : this.#getRenewable(view, body.Pass, identityHash)
    const token = getToken(view, known.tokenId)
    const expiresMs = Math.min(this.#wallMs() + PASS_LIFE_MS, known.checkedMs + RENEWALS_MS)
    const pass: Pass = { ...known, expiresMs }
    if (body.Pass !== undefined) this.#renewed.note(keyOf(pass), expiresMs)
    return { Pass: formatPass(token, pass), ExpiresAt: new Date(expiresMs).toISOString() }
  }

  /**
   * Returns the rights of a pass, or throws SwarmError `unauthenticated`. A request that was admitted
   * earlier, such as a long build, goes on for as long as its job renews the pass on this manager.
   */
  getCaller(view: View, text: string, request: object): ApiCaller {
    const pass = readPass(view, text)
    if (!this.#renewed.admit(request, keyOf(pass), pass.expiresMs)) throw newExpired()
    return this.#getRights(view, pass)
  }

  #getRights(view: View, { tokenId, job }: Pass): ApiCaller {
    return { ...getCaller(view, { tokenId, narrowedTo: '' }, this.#wallMs()), job }
  }

  #getRenewable(view: View, text: string, identityHash: string): Pass {
    const pass = readPass(view, text)
    if (pass.expiresMs <= this.#wallMs()) throw newExpired()
    this.#getRights(view, pass)
    if (pass.identityHash !== identityHash) throw newRefusal('the pass belongs to another identity')
    if (pass.expiresMs < pass.checkedMs + RENEWALS_MS) return pass
    throw newRefusal(`a pass can be renewed for ${RENEWALS_MS / HOUR_MS} hours: sign in again`)
  }

  /** Anybody can get a valid identity, so a refusal repeats only the job's own claims. */
  async #signIn(
    view: View,
    { Identity, Name }: Input<'POST /passes'>['body'],
  ): Promise<Pick<Pass, 'tokenId' | 'job'>> {
    const tokens = [...view.tokens.list()].filter(
      (token) => !trustsPeople(token) && !isExpired(token, this.#wallMs()),
    )
    const issuers = new Set(tokens.flatMap(({ trust }) => trust?.issuer ?? []))
    if (issuers.size === 0)
      throw newRefusal('no token trusts CI jobs: see the --trust flags of "tsswarm token create"')
    this.#checker ??= import('./identity-checker.ts').then(
      ({ IdentityChecker }) => new IdentityChecker(this.#wallMs),
    )
    const claims = await (await this.#checker).verify(Identity, issuers)
    const trusting = tokens.filter(
      ({ trust, name }) => trust && isTrusting(trust, claims) && (Name ?? name) === name,
    )
    const [token, other] = trusting
    if (token === undefined)
      throw newRefusal(
        `no token${Name === undefined ? '' : ' of that name'} trusts the job ${describeJob(claims)} (${describeClaims(claims)}): compare this with "tsswarm token ls"`,
      )
    if (other === undefined && token.isPaused) throw newRefusal(describePause(token.name))
    if (other === undefined) return { tokenId: token.id, job: describeJob(claims) }
    const names = trusting.slice(0, 10).map(({ name }) => name)
    throw refusal(`the tokens ${names.join(', ')} all trust this job: set TSSWARM_TOKEN_NAME`)
  }
}

export function formatPass(token: Token, pass: Pass): string {
  return PASS_PREFIX + signPass(token, pass)
}

function readPass(view: View, bearer: string): Pass {
  const { token, json } = findPass(view, bearer.slice(PASS_PREFIX.length)) ?? {}
  if (token === undefined || trustsPeople(token)) throw newInvalidToken()
  return {
    tokenId: token.id,
    job: textAt(json, 'job'),
    identityHash: textAt(json, 'identityHash'),
    checkedMs: numberAt(json, 'checkedMs'),
    expiresMs: numberAt(json, 'expiresMs'),
  }
}

function getToken(view: View, id: string): Token {
  const token = view.tokens.get(id)
  if (token?.trust === undefined) throw newInvalidToken()
  return token
}

function keyOf({ tokenId, identityHash }: Pass): string {
  return `${tokenId} ${identityHash}`
}

function newExpired(): SwarmError {
  return newRefusal('the pass of the job has expired: sign in again')
}

function newRefusal(message: string): SwarmError {
  return refusal(message, 'unauthenticated')
}
