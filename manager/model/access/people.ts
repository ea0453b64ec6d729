/**
 * Checks the tokens that trust people, and matches their rules against what a provider says about a
 * person (docs/sign-in.md). `trust.ts` has what all rules share, and `api/people` asks the provider.
 */
import { refusal } from '../../../lib/errors.ts'
import type { Json, JsonObject } from '../../../lib/json/json.ts'
import type { RequiredClaim, SignInClient, Token, TrustRule } from '../../../proto/gen/access.ts'
import type { View } from '../../store/view.ts'
import { findApiUrl } from '../routes/api-host.ts'

export type PeopleToken = Token & { readonly trust: TrustRule; readonly client: SignInClient }

export type Person = {
  /** The verified email address, or else the subject and the provider's host. */
  readonly name: string
  /** The issuer and the subject, which never pass to another person. */
  readonly id: string
}

const NO_API_HOST =
  'people sign in at the API\'s host, and the swarm has none: run "tsswarm route update --api-host HOST"'
const PEOPLE_TOKENS_MAX = 100
const NAME_LENGTH_MAX = 255
/** All users of a provider share these claims, or may choose their values. */
const ANYBODYS = [
  ...['aud', 'iss', 'exp', 'iat', 'nbf', 'jti', 'azp', 'nonce', 'acr', 'amr', 'email_verified'],
  ...['name', 'given_name', 'family_name', 'nickname', 'preferred_username', 'locale'],
]

export function trustsPeople(token: Token): token is PeopleToken {
  return token.trust !== undefined && token.client !== undefined
}

/** Lists the tokens that trust people: all of them, or those of one issuer. */
export function listPeopleTokens(view: View, issuer?: string): readonly PeopleToken[] {
  return [...view.tokens.by('people', 'people')]
    .filter(trustsPeople)
    .filter(({ trust }) => (issuer ?? trust.issuer) === trust.issuer)
}

/** Returns where a provider sends the browser back to. Throws if the API has no host. */
export function getRedirectUri(view: View): string {
  const url = findApiUrl(view)
  if (url === undefined) throw refusal(NO_API_HOST, 'failed-precondition')
  return `${url}/ui/`
}

/** Throws if the token's client is invalid, or if its rule would admit strangers. */
export function checkPeople(view: View, { id, trust, client }: PeopleToken): void {
  if (view.tokens.get(id) === undefined) {
    getRedirectUri(view)
    if (listPeopleTokens(view).length >= PEOPLE_TOKENS_MAX)
      throw refusal(`${PEOPLE_TOKENS_MAX} tokens trust people, which is the limit: use groups`)
  }
  if (!/^[ -~]+$/.test(client.id))
    throw refusal(
      `the first token for ${trust.issuer} needs the ID that the provider gave this swarm: add --client-id`,
    )
  if (!/^[ -~]*$/.test(client.secret)) throw refusal('the client secret must be one line of ASCII')
  if (!client.scopes.every((scope) => /^[!-~]+$/.test(scope)))
    throw refusal('a scope must be one word: give each one its own --client-scope')
  for (const value of trust.claims.flatMap(({ name, values }) => (name === 'email' ? values : [])))
    if (!/^(?:\*|[^*@]+)@[^*@]+$/.test(value))
      throw refusal(`invalid email address "${value}": use ada@example.com or *@example.com`)
  const limits = ({ name, values }: RequiredClaim): boolean =>
    !ANYBODYS.includes(name) && !values.includes('*')
  if (!trust.claims.some(limits))
    throw refusal(
      `this rule would admit every user of ${trust.issuer}: add --trust-group or --trust-email`,
    )
}

/** A claim may be a list, such as the groups. One of its items must then match. */
export function isTrustingPerson(rule: TrustRule, claims: JsonObject): boolean {
  return (
    claims['iss'] === rule.issuer &&
    rule.claims.every(({ name, values }) =>
      name === 'email'
        ? values.some((value) => matchesEmail(value, findEmail(claims)))
        : listTexts(claims[name]).some((given) => values.some((value) => matches(value, given))),
    )
  )
}

export function matches(value: string, given: string): boolean {
  return (
    given !== '' && (value.endsWith('*') ? given.startsWith(value.slice(0, -1)) : given === value)
  )
}

function matchesEmail(value: string, email: string | undefined): boolean {
  // Unicode has letters whose lower case is in ASCII, so only ASCII is folded.
  const fold = (text: string): string => text.replace(/[A-Z]/g, (letter) => letter.toLowerCase())
  if (email === undefined) return false
  return fold(value) === fold(value.startsWith('*') ? `*${email.slice(email.indexOf('@'))}` : email)
}

/** Many providers let people type in any address, so only a verified one counts. */
function findEmail({ email, email_verified: verified }: JsonObject): string | undefined {
  const isVerified = verified === true || verified === 'true'
  return isVerified && typeof email === 'string' && /^[^@]+@[^@]+$/.test(email) ? email : undefined
}

export function toPerson(issuer: string, claims: JsonObject): Person {
  const subject = String(claims['sub']).slice(0, NAME_LENGTH_MAX)
  const name = findEmail(claims) ?? `${subject} at ${new URL(issuer).host}`
  return { name: name.slice(0, NAME_LENGTH_MAX), id: `${issuer} ${subject}` }
}

/** Says why no rule may have matched. It shows only the person's own claims. */
export function describePerson(issuer: string, claims: JsonObject): string {
  const groups = listTexts(claims['groups']).join(', ').slice(0, NAME_LENGTH_MAX)
  const notes = [
    groups === '' ? 'no groups' : `groups: ${groups}`,
    ...(findEmail(claims) === undefined ? ['no verified email address'] : []),
  ]
  return `${toPerson(issuer, claims).name} (${notes.join('; ')})`
}

function listTexts(claim: Json): readonly string[] {
  const isPlain = (each: Json): boolean => ['string', 'number', 'boolean'].includes(typeof each)
  return [claim].flat().filter(isPlain).map(String)
}
