/**
 * Checks the tokens that trust people, and matches their rules against what a provider says about a
 * person (docs/sign-in.md). `trust.ts` has what all rules share, and `api/people` asks the provider.
 * `rules/sign-in/providers.ts` says what each provider vouches for.
 */
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import { at, type Json, type JsonObject } from '../../../lib/json/json.ts'
import type { RequiredClaim, SignInClient, Token, TrustRule } from '../../../proto/gen/access.ts'
import { getProvider, isGmail, LOST_MAILBOX, OMISSIBLE } from '../../../rules/sign-in/providers.ts'
import type { View } from '../../store/view.ts'
import { findApiUrl } from '../routes/api-host.ts'

export type PeopleToken = Token & { readonly trust: TrustRule; readonly client: SignInClient }

export type Person = {
  /** The verified email address, or else the subject, the provider's host and a label. */
  readonly name: string
  /** The issuer and the subject, which never pass to another person. */
  readonly id: string
}

const NO_API_HOST =
  'people sign in at the API\'s host, and the swarm has none: run "tsswarm route update --api-host HOST"'
const PEOPLE_TOKENS_MAX = 100
const NAME_LENGTH_MAX = 255
const LABEL_LENGTH_MAX = 64
const ALL_TENANTS = /^https:\/\/login\.microsoftonline\.com\/(?:common|organizations)(?:\/|$)/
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
  for (const name of client.omitted) {
    if (!OMISSIBLE.includes(name))
      throw refusal(`a client cannot omit "${name}": choose from ${OMISSIBLE.join(', ')}`)
    if (client.scopes.includes(name))
      throw refusal(`the scope ${name} is both asked for and omitted: choose one`)
  }
  for (const value of trust.claims.flatMap(({ name, values }) => (name === 'email' ? values : [])))
    if (!/^(?:\*|[^*@]+)@[^*@]+$/.test(value))
      throw refusal(`invalid email address "${value}": use ada@example.com or *@example.com`)
  // A rule that an earlier version has accepted must not keep its token's rights from changing.
  const fault = isEqual(trust, view.tokens.get(id)?.trust) ? undefined : findRuleFault(trust)
  if (fault !== undefined) throw refusal(fault)
}

/** Says why this rule locks out the people whom it names. An earlier version may have stored such a rule. */
export function findRuleFault(rule: TrustRule): string | undefined {
  const { name, email, groups } = getProvider(rule.issuer)
  const names = rule.claims.map((claim) => claim.name)
  if (ALL_TENANTS.test(rule.issuer))
    return `this URL stands for all tenants of ${name}: put your tenant's ID into it`
  if (groups === 'absent' && names.includes('groups'))
    return `${name} sends no groups: use --trust-email`
  if (email === 'absent' && names.includes('email'))
    return `${name} verifies no address: use --trust-group, or --trust-claim oid=ID for one person`
  const addresses = rule.claims.flatMap((claim) => (claim.name === 'email' ? claim.values : []))
  if (email === 'hosted' && addresses.filter(isDomain).some(isGmail))
    return "Gmail is no company's domain, and anybody can get such an address: name each person"
  return findLeak(rule)
}

function isDomain(address: string): boolean {
  return address.startsWith('*')
}

/** Says why the rule would admit strangers or former staff. One claim without a leak prevents that. */
function findLeak({ issuer, claims }: TrustRule): string | undefined {
  const leaks = claims
    .filter(({ name, values }) => !ANYBODYS.includes(name) && !values.includes('*'))
    .map((claim) => findClaimLeak(issuer, claim))
  if (leaks.includes(undefined)) return undefined
  return (
    leaks[0] ?? `this rule would admit every user of ${issuer}: add --trust-group or --trust-email`
  )
}

function findClaimLeak(issuer: string, { name, values }: RequiredClaim): string | undefined {
  const { email, groups } = getProvider(issuer)
  if (email === 'lasting' && name === 'email' && values.some(isDomain))
    return `a domain would admit former staff at ${issuer}, because ${LOST_MAILBOX}: add --trust-group`
  const isOpen = (value: string): boolean => value.endsWith('*') && !value.includes('/')
  if (groups === 'public' && name.includes('groups') && values.some(isOpen))
    return `anybody can create a group at ${issuer} that this pattern matches: write a whole name, or GROUP/* for its subgroups`
  return undefined
}

/** A claim may be a list, such as the groups. One of its items must then match. */
export function isTrustingPerson(rule: TrustRule, claims: JsonObject): boolean {
  const counts = (value: string): boolean =>
    !isDomain(value) || !isPrivateAccount(rule.issuer, claims)
  return (
    claims['iss'] === rule.issuer &&
    findLeak(rule) === undefined &&
    rule.claims.every(({ name, values }) =>
      name === 'email'
        ? values.some((value) => counts(value) && matchesEmail(value, findEmail(claims)))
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

/** Such an account can have a company's address, and the company cannot close it. */
function isPrivateAccount(issuer: string, claims: JsonObject): boolean {
  return getProvider(issuer).email === 'hosted' && !listTexts(claims['hd']).some(Boolean)
}

export function toPerson(issuer: string, claims: JsonObject): Person {
  const subject = String(claims['sub']).slice(0, NAME_LENGTH_MAX)
  // People may choose this name, so it comes last, and never stands alone.
  const [chosen = ''] = listTexts(claims['preferred_username'])
  const label = [...chosen.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, '')].slice(0, LABEL_LENGTH_MAX).join('')
  const name =
    findEmail(claims) ?? `${subject} at ${new URL(issuer).host}${label && `, alias ${label}`}`
  return { name: name.slice(0, NAME_LENGTH_MAX), id: `${issuer} ${subject}` }
}

/** Says why no rule may have matched. It shows only the person's own claims. */
export function describePerson(issuer: string, claims: JsonObject): string {
  const groups = listTexts(claims['groups']).join(', ').slice(0, NAME_LENGTH_MAX)
  const withoutGroups = at(claims, '_claim_names', 'groups')
    ? 'too many groups, so the provider has sent none: let it send only those that are assigned to the client'
    : 'no groups'
  const notes = [
    groups === '' ? withoutGroups : `groups: ${groups}`,
    ...(isPrivateAccount(issuer, claims) ? ['a private account, which no domain includes'] : []),
    ...(findEmail(claims) === undefined ? ['no verified email address'] : []),
  ]
  return `${toPerson(issuer, claims).name} (${notes.join('; ')})`
}

function listTexts(claim: Json): readonly string[] {
  const isPlain = (each: Json): boolean => ['string', 'number', 'boolean'].includes(typeof each)
  return [claim].flat().filter(isPlain).map(String)
}
