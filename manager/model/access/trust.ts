/**
 * Checks the trust rules of tokens, and matches them against the claims of a CI job's identity
 * (docs/deploy-from-ci.md). `api/access/job-passes.ts` verifies the identity first. `people.ts` has
 * the rules for people.
 */
import { GITHUB_ISSUER, GITLAB_ISSUER } from '../../../lib/api-token.ts'
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import { at, type Json, type JsonObject } from '../../../lib/json/json.ts'
import type { RequiredClaim, Token, TrustRule } from '../../../proto/gen/access.ts'
import type { View } from '../../store/view.ts'
import { checkPeople, matches, trustsPeople } from './people.ts'

const DESCRIPTION_LENGTH_MAX = 200
/** The claims that say what has started a job. */
const OCCASIONS = ['ref', 'ref_path', 'event_name', 'pipeline_source', 'environment']
/** Every user of an issuer can get an identity with any value of these claims. */
const ANYBODYS = [
  ...['aud', 'iss', 'exp', 'iat', 'nbf', 'jti', 'azp', 'scope', 'ref_type', 'ref_protected'],
  ...['base_ref', 'head_ref', 'workflow', 'runner_environment', 'environment_protected'],
  ...['repository_visibility', 'project_visibility', 'deployment_tier', 'user_access_level'],
  ...OCCASIONS,
]
const SHOWN = ['aud', 'repository_id', 'project_id', 'ref', 'event_name', 'pipeline_source']

/** Throws if the token has a rule that is invalid, or that would admit strangers. */
export function checkTrust(view: View, token: Token): void {
  const { id, trust, role, certificateHash } = token
  if (trust === undefined) return
  if (role === 'admin' && !trustsPeople(token))
    throw refusal('a job with the role admin could create lasting tokens: use operator or deploy')
  if (certificateHash !== '')
    throw refusal('a token with a trust rule has no secret, so it takes no client certificate')
  const { issuer, audience, claims } = trust
  if (!/^https:\/\/[!-~]+$/.test(issuer) || /[?#@\\]/.test(issuer) || !URL.canParse(issuer))
    throw refusal(`the issuer must be an https:// URL without a query, such as ${GITLAB_ISSUER}`)
  if (!isText(audience) && !trustsPeople(token))
    throw refusal(
      'a trust rule needs an audience: give the API a host with "tsswarm route update --api-host HOST", or add --trust-audience',
    )
  for (const { name, values } of claims)
    if (!isText(name) || values.length === 0 || !values.every(isText))
      throw refusal('each claim of a trust rule needs a name and a value, in one line')
  if (trustsPeople(token)) checkPeople(view, token)
  // A rule that an earlier version has accepted must not keep its token's rights from changing.
  else if (!isEqual(trust, view.tokens.get(id)?.trust)) checkOwner(issuer, claims)
}

function checkOwner(issuer: string, claims: readonly RequiredClaim[]): void {
  const exact = claims
    .filter(({ values }) => !values.some((value) => value.endsWith('*')))
    .map(({ name }) => name)
  const { origin } = new URL(issuer)
  const id = { [GITHUB_ISSUER]: 'repository_id', [GITLAB_ISSUER]: 'project_id' }[origin]
  if (id === undefined && exact.every((name) => ANYBODYS.includes(name)))
    throw refusal(
      `this rule would admit every user of ${issuer}: add a claim that names your project exactly, such as --trust-claim sub=VALUE`,
    )
  if (id !== undefined && !exact.includes(id))
    throw refusal(
      `a rule for ${issuer} needs an exact ${id}, because anybody can run jobs there, and a name can pass to a stranger`,
    )
  const limits = ({ name, values }: RequiredClaim): boolean =>
    OCCASIONS.includes(name) && !values.some((value) => ['*', 'refs/*'].includes(value))
  if (id !== undefined && !claims.some(limits))
    throw refusal(`a rule for ${issuer} must limit the jobs by one of ${OCCASIONS.join(', ')}`)
}

function isText(text: string): boolean {
  return text !== '' && !/\p{Cc}/u.test(text)
}

export function isTrusting(rule: TrustRule, claims: JsonObject): boolean {
  return (
    claims['iss'] === rule.issuer &&
    [claims['aud']].flat().includes(rule.audience) &&
    rule.claims.every(({ name, values }) =>
      values.some((value) => matches(value, readClaim(claims, name))),
    )
  )
}

/** Names a job for the audit log, such as `acme/shop run 17 on refs/heads/main`. */
export function describeJob(claims: JsonObject): string {
  const first = (...names: readonly string[]): string =>
    names.map((name) => readClaim(claims, name)).find(Boolean) ?? ''
  const [run, ref] = [first('run_id', 'pipeline_id'), first('ref')]
  const project = first('repository', 'project_path', 'sub', 'iss').slice(
    0,
    DESCRIPTION_LENGTH_MAX / 2,
  )
  return `${project}${run && ` run ${run}`}${ref && ` on ${ref}`}`.slice(0, DESCRIPTION_LENGTH_MAX)
}

/** Lists the claims that rules usually name, so that a refused job can be compared with them. */
export function describeClaims(claims: JsonObject): string {
  const text = (value: Json): string =>
    [value]
      .flat()
      .map((each) => (typeof each === 'string' ? each : JSON.stringify(each)))
      .join(' ')
      .slice(0, DESCRIPTION_LENGTH_MAX)
  const shown = [...SHOWN, ...(claims['ref'] === undefined ? ['sub'] : [])]
  return shown.flatMap((name) => (claims[name] ? `${name}=${text(claims[name])}` : [])).join(', ')
}

function readClaim(claims: JsonObject, name: string): string {
  const value = at(claims, name)
  return ['string', 'number', 'boolean'].includes(typeof value) ? String(value) : ''
}
