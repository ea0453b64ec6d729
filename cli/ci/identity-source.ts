/** Finds out from the environment how a CI job gets its identity token (docs/deploy-from-ci.md). */
import { usageError } from '../usage-error.ts'

export type IdentitySource = {
  /** The token to use, if several trust the job. */
  readonly tokenName: string | undefined
} & (
  | { readonly kind: 'given'; readonly identity: string }
  | {
      readonly kind: 'github'
      readonly url: string
      readonly bearer: string
      readonly audience: string
    }
)

/**
 * `host` is the daemon's address if that begins with https://. No other server gets an identity. The
 * address is also the audience, so a server cannot use the identity at another swarm.
 */
export function findIdentitySource(
  env: Readonly<Record<string, string | undefined>>,
  host: string | undefined,
): IdentitySource | undefined {
  const identity = env['TSSWARM_ID_TOKEN']?.trim()
  const tokenName = env['TSSWARM_TOKEN_NAME'] || undefined
  if (identity && host === undefined)
    throw usageError('TSSWARM_ID_TOKEN is sent only over HTTPS: set TSSWARM_HOST=https://HOST')
  if (identity) return { kind: 'given', identity, tokenName }
  const [url, bearer] = [env['ACTIONS_ID_TOKEN_REQUEST_URL'], env['ACTIONS_ID_TOKEN_REQUEST_TOKEN']]
  const audience = URL.parse(host ?? '')?.origin
  return url && bearer && audience
    ? { kind: 'github', url, bearer, audience, tokenName }
    : undefined
}
