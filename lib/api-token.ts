/**
 * API tokens have the form `TSWTKN-1-<fingerprint>-<id>-<secret>` (docs/access.md). The fingerprint
 * identifies the cluster's API CA, so that a client can verify the server before it sends the
 * token. The id lets the server find the stored hash of the secret.
 */

export const TOKEN_PREFIX = 'TSWTKN-'

/** The issuers of the identities of CI jobs, on which anybody can run a job. */
export const GITHUB_ISSUER = 'https://token.actions.githubusercontent.com'
export const GITLAB_ISSUER = 'https://gitlab.com'
/** A job's pass works for this long. The job can renew it (docs/deploy-from-ci.md). */
export const PASS_LIFE_MS: number = 15 * 60_000

export type ApiToken = {
  /** The SHA-256 hash of the CA's certificate, as 64 hexadecimal digits. */
  readonly fingerprint: string
  readonly id: string
  readonly secret: string
}

export function formatApiToken({ fingerprint, id, secret }: ApiToken): string {
  return `${TOKEN_PREFIX}1-${fingerprint}-${id}-${secret}`
}

/** Returns the parts of a token, or undefined if the text is not a token. */
export function parseApiToken(text: string): ApiToken | undefined {
  const [, fingerprint, id, secret] =
    /^TSWTKN-1-([0-9a-f]{64})-([0-9a-z]{25})-([0-9a-f]{48})$/.exec(text) ?? []
  if (fingerprint === undefined || id === undefined || secret === undefined) return undefined
  return { fingerprint, id, secret }
}
