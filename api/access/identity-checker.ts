/**
 * Verifies the identity tokens of CI jobs, and keeps the keys of their issuers in memory. This is the
 * only file that uses `jose`. It is loaded when the first job signs in.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { createLocalJWKSet, decodeJwt, errors, jwtVerify } from 'jose'
import { HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import type { JsonObject } from '../../lib/json/json.ts'
import { downloadKeys } from './issuer-documents.ts'

/** A key that its issuer has withdrawn works for this long, or for an hour if the issuer is down. */
const FRESH_MS = 5 * MINUTE_MS
const KEPT_MS = HOUR_MS
/** Strangers can cause downloads, so there is a pause between two of them. */
const PAUSE_MS = 3_000
/** The issuer's clock may be ahead by this much. */
const TOLERANCE_SECONDS = 60
const ALGORITHMS = ['RS', 'PS', 'ES']
  .flatMap((kind) => [256, 384, 512].map((bits) => `${kind}${bits}`))
  .concat('EdDSA', 'Ed25519')

type Keys = ReturnType<typeof createLocalJWKSet>
type Issuer = {
  held: { readonly keys: Keys; readonly sinceMs: number } | undefined
  triedMs: number
  loading: Promise<Keys> | undefined
}

export class IdentityChecker {
  readonly #wallMs: () => number
  readonly #issuers = new Map<string, Issuer>()

  constructor(wallMs: () => number) {
    this.#wallMs = wallMs
  }

  /**
   * Returns the claims of a valid identity from one of the `named` issuers. Throws SwarmError
   * `unauthenticated` for any other, and `unavailable` if the keys cannot be had.
   */
  async verify(identity: string, named: ReadonlySet<string>): Promise<JsonObject> {
    for (const url of this.#issuers.keys()) if (!named.has(url)) this.#issuers.delete(url)
    try {
      const { iss: url = '' } = decodeJwt(identity)
      if (!named.has(url)) throw new Error('no token trusts its issuer')
      const issuer = this.#issuers.getOrInsert(url, {
        held: undefined,
        triedMs: 0,
        loading: undefined,
      })
      const { held } = issuer
      return await this.#check(identity, () => this.#getKeys(url, issuer)).catch((error) => {
        const isUnknownKey =
          error instanceof errors.JWKSNoMatchingKey ||
          error instanceof errors.JWSSignatureVerificationFailed
        if (!isUnknownKey) throw error
        // The issuer may have a new key.
        const { held: latest } = issuer
        return this.#check(identity, async () =>
          latest !== held && latest ? latest.keys : this.#load(url, issuer),
        )
      })
    } catch (error) {
      if (error instanceof SwarmError) throw error
      throw refusal(`the identity of the job is not valid: ${explain(error)}`, 'unauthenticated')
    }
  }

  async #check(identity: string, getKeys: () => Promise<Keys>): Promise<JsonObject> {
    const { payload } = await jwtVerify<JsonObject>(
      identity,
      async (header, token) => (await getKeys())(header, token),
      {
        algorithms: ALGORITHMS,
        requiredClaims: ['exp'],
        currentDate: new Date(this.#wallMs()),
        clockTolerance: TOLERANCE_SECONDS,
      },
    )
    if ((payload.exp ?? 0) * 1_000 <= this.#wallMs()) throw new errors.JWTExpired('', payload)
    return payload
  }

  async #getKeys(url: string, issuer: Issuer): Promise<Keys> {
    const { held } = issuer
    const ageMs = Math.abs(this.#wallMs() - (held?.sinceMs ?? 0))
    if (held === undefined || ageMs >= KEPT_MS) return this.#load(url, issuer)
    return ageMs < FRESH_MS ? held.keys : this.#load(url, issuer).catch(() => held.keys)
  }

  #load(url: string, issuer: Issuer): Promise<Keys> {
    const load = async (): Promise<Keys> => {
      await delay(Math.min(PAUSE_MS, Math.max(0, issuer.triedMs + PAUSE_MS - this.#wallMs())))
      try {
        const keys = createLocalJWKSet({ keys: [...(await downloadKeys(url))] })
        issuer.held = { keys, sinceMs: this.#wallMs() }
        return keys
      } catch (cause) {
        const message = `the manager cannot get the keys of ${url}, because ${messageOf(cause)}: try again later, or use a token with a secret`
        throw new SwarmError('unavailable', message, { cause })
      } finally {
        issuer.triedMs = this.#wallMs()
        issuer.loading = undefined
      }
    }
    issuer.loading ??= load()
    return issuer.loading
  }
}

function explain(error: unknown): string {
  if (error instanceof errors.JWTExpired)
    return 'it has expired. On GitLab, give the job a timeout, because its identity lasts that long'
  if (error instanceof errors.JOSEAlgNotAllowed) return 'it is not signed with a public key'
  return messageOf(error).slice(0, 200)
}
