/** Reads and prints the rule of a token that trusts people (docs/sign-in.md). */
import { parsePassword } from '../../lib/docker/registry-auth.ts'
import type { PeopleJson } from '../../rules/api/access.ts'
import { findRuleWarning, OMISSIBLE } from '../../rules/sign-in/providers.ts'
import { parseClaims, TRUST_FLAGS } from '../ci/trust-flags.ts'
import { type FlagSpec, type Invocation, nameOfFlag } from '../command.ts'
import { readAll } from '../read-all.ts'
import { readBytes } from '../text/read-text.ts'
import { usageError } from '../usage-error.ts'

export const PEOPLE_FLAGS: readonly FlagSpec[] = [
  {
    flags: '--trust-people <URL>',
    help: 'Trust people who sign in at this OpenID Connect provider',
  },
  { flags: '--trust-group <GROUP>', help: 'Trust only the members of this group', isList: true },
  {
    flags: '--trust-email <ADDRESS>',
    help: 'Trust only this verified address, or a domain as in *@example.com',
    isList: true,
  },
  { flags: '--client-id <ID>', help: "The swarm's ID at the provider, shared by all its tokens" },
  { flags: '--client-secret-file <FILE>', help: "File with that client's secret, or - for stdin" },
  { flags: '--client-scope <SCOPE>', help: 'Also ask the provider for this scope', isList: true },
  {
    flags: '--client-omit <WORD>',
    help: `Do not ask the provider for ${OMISSIBLE.join(', ')}, or none`,
    isList: true,
  },
].map((flag) => ({ ...flag, group: 'People instead of a secret' }))

/** Returns undefined if no flag for people is given. */
export async function parsePeople({ flags, world }: Invocation): Promise<PeopleJson | undefined> {
  const findGiven = (specs: readonly FlagSpec[]): string | undefined =>
    specs
      .map((spec) => nameOfFlag(spec.flags))
      .find((name) => name !== 'trust-claim' && flags.isGiven(name))
  const [own, ofJobs] = [findGiven(PEOPLE_FLAGS), findGiven(TRUST_FLAGS)]
  if (own === undefined) return undefined
  const Issuer = flags.text('trust-people')
  if (Issuer === undefined) throw usageError(`--${own} needs the provider: add --trust-people URL`)
  if (ofJobs !== undefined) throw usageError(`--${ofJobs} is for CI jobs, not people: leave it out`)
  const claims = [
    ...flags.list('trust-group').map((group) => `groups=${group}`),
    ...flags.list('trust-email').map((address) => `email=${address}`),
    ...flags.list('trust-claim'),
  ]
  const file = flags.text('client-secret-file')
  const secret =
    file === '-'
      ? await readAll(world.stdin)
      : file && readBytes(file, `--client-secret-file ${file}`)
  const ClientSecret = secret ? parsePassword(secret) : undefined
  if (file !== undefined && !ClientSecret) throw usageError('the client secret is empty')
  const Claims = claims.length === 0 ? undefined : parseClaims(claims)
  const rule = Object.entries(Claims ?? {}).map(([name, values]) => ({ name, values }))
  const warning = findRuleWarning(Issuer, rule)
  if (warning !== undefined) world.warn(`WARNING: ${warning}`)
  const omitted = flags.list('client-omit')
  return {
    Issuer,
    Claims,
    Omitted: omitted.length === 0 ? undefined : omitted.join() === 'none' ? [] : omitted,
    ClientID: flags.text('client-id'),
    ClientSecret,
    Scopes: flags.isGiven('client-scope') ? flags.list('client-scope') : undefined,
  }
}

export function formatPeople({ Issuer, Claims = {}, Omitted = [] }: PeopleJson): string {
  const claims = Object.entries(Claims).map(([name, values]) => `${name}=${values.join('|')}`)
  const without = Omitted.length === 0 ? '' : `, without ${Omitted.join(', ')}`
  return `people with ${claims.join(' ')} at ${Issuer}${without}`
}
