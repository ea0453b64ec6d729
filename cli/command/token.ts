/**
 * `tsswarm token` manages the API tokens of people and pipelines (docs/access.md).
 * `token create` prints only the new token on stdout, so that scripts can capture it.
 */

import { findBytes, findDuration, findNanoCpus } from '../../lib/amount.ts'
import { SwarmError } from '../../lib/errors.ts'
import { compact, type Json, timeAt } from '../../lib/json/json.ts'
import type { CallerJson, QuotaJson, TokenChange, TokenJson } from '../../rules/api/access.ts'
import type { Input } from '../../rules/api/operations.ts'
import { formatQuota, quotaFromJson } from '../../rules/quota.ts'
import { RESUME_TOKENS } from '../backup/paused-tokens.ts'
import { formatTrust, parseTrust, TRUST_FLAGS } from '../ci/trust-flags.ts'
import { type CommandSpec, type FlagSpec, forEachArgument, type Invocation } from '../command.ts'
import { confirm, FORCE_FLAG } from '../confirm.ts'
import { listLoginSteps } from '../context/login-steps.ts'
import { checkContextName, writeContext } from '../docker-context.ts'
import { parseLabels } from '../service/label.ts'
import { formatPeople, PEOPLE_FLAGS, parsePeople } from '../sign-in/people-flags.ts'
import { formatAgo, formatElapsed } from '../text/ago.ts'
import {
  FORMAT_FLAG,
  NO_TRUNC_FLAG,
  printListing,
  QUIET_NAMES_FLAG,
  sortByName,
} from '../text/list.ts'
import { parseChoice } from '../text/units.ts'
import { usageError } from '../usage-error.ts'

const QUOTA_COLUMNS = [
  { cell: '{{.Quota}}', weight: 3, widthMin: 12 },
  { cell: '{{.Usage}}', weight: 2, widthMin: 12 },
]
const TRUST_COLUMN = { cell: '{{.Trusts}}', weight: 4, widthMin: 24 }
const LIMIT_FLAGS: readonly FlagSpec[] = [
  {
    flags: '--stack <STACK>',
    help: 'Limit the token to this stack, or to a pattern such as shop-pr-*',
    isList: true,
  },
  {
    flags: '-l, --label <KEY=VALUE>',
    help: 'Limit the token to objects with all of these labels',
    isList: true,
  },
  {
    flags: '--grant <GRANT>',
    help: 'Grant an extra right for services, such as host-path=/srv/data or network=proxy',
    isList: true,
  },
  {
    flags: '--data-from <STACK>',
    help: "Let the token's previews get the data of this stack (the grant data-from=STACK)",
    isList: true,
  },
  {
    flags: '--max-tasks <COUNT>',
    help: "Most tasks that the token's services may have in total",
  },
  {
    flags: '--max-cpu <CPUS>',
    help: 'Most CPUs that these tasks may have as limits, such as 2.5',
  },
  {
    flags: '--max-memory <SIZE>',
    help: 'Most memory that these tasks may have as limits, such as 8g',
  },
  {
    flags: '--domain <DOMAIN>',
    help: 'Limit new routes to this host, or to all below a domain, such as *.pr.example.com',
    isList: true,
  },
  { flags: '--previews-only', help: 'Let the token deploy only stacks that expire' },
  {
    flags: '--expires <DURATION>',
    help: 'Lifetime from now, such as 12h or 90d (a new token is unlimited by default)',
  },
]
/** Maps each flag that `token update --clear` accepts to the request body that clears it. */
const CLEARED: Readonly<Record<string, TokenChange & QuotaJson>> = {
  stack: { Stacks: [] },
  label: { Labels: {} },
  grant: { Grants: [] },
  'data-from': {},
  domain: { Domains: [] },
  'max-tasks': { Tasks: 0 },
  'max-cpu': { NanoCPUs: 0 },
  'max-memory': { MemoryBytes: 0 },
  'previews-only': { PreviewsOnly: false },
  expires: { LifetimeSeconds: 0 },
}

export const tokenCommands: readonly CommandSpec[] = [
  {
    name: 'create',
    summary: 'Create a token and print it (shown only once)',
    args: '<name>',
    flags: [
      {
        flags: '--role <ROLE>',
        help: 'Token role: admin, operator, deploy, view or a custom role (required)',
      },
      ...LIMIT_FLAGS,
      {
        flags: '--docker-context <NAME>',
        help: 'Also create a Docker context with the same permissions',
      },
      {
        flags: '--docker-host <ADDRESS>',
        help: "Address for the Docker context: tcp://HOST:PORT (default: this manager's address)",
      },
      ...TRUST_FLAGS,
      ...PEOPLE_FLAGS,
    ],
    examples: [
      'tsswarm token create ci --role deploy --stack shop --expires 90d',
      'tsswarm token create ci --role deploy --stack shop --max-tasks 20 --max-memory 8g',
      'tsswarm token create ada --role deploy --stack shop --docker-context shop',
      'tsswarm token create shop-main --role deploy --stack shop --trust-github 123456 --trust-branch main',
      'tsswarm token create ops --role operator --trust-people https://id.example.com --trust-group ops --client-id tsswarm',
    ],
    run: createToken,
  },
  {
    name: 'update',
    summary: 'Replace the given settings of a token, which keeps its secret',
    args: '<token>',
    flags: [
      {
        flags: '--role <ROLE>',
        help: 'Token role: admin, operator, deploy, view or a custom role',
      },
      ...LIMIT_FLAGS,
      {
        flags: '--clear <FLAG>',
        help: 'Remove what a flag has set, such as stack or expires',
        isList: true,
      },
      ...TRUST_FLAGS,
      ...PEOPLE_FLAGS,
    ],
    examples: [
      'tsswarm token update ci --stack shop --stack blog --expires 90d',
      'tsswarm token update ci --role view --clear grant',
    ],
    run: updateToken,
  },
  {
    name: 'ls',
    aliases: ['list'],
    summary: 'List tokens',
    args: '',
    flags: [FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG],
    examples: ['tsswarm token ls'],
    run: listTokens,
  },
  {
    name: 'rm',
    aliases: ['remove'],
    summary: 'Remove tokens and cancel their open requests',
    args: '<token...>',
    flags: [],
    examples: ['tsswarm token rm ci'],
    run: ({ args, flags, world, client }) =>
      forEachArgument(args, async (name) => {
        await client.ask('DELETE /tokens/:name', { name })
        world.print(flags.has('json') ? JSON.stringify({ Name: name }) : name)
      }),
  },
  RESUME_TOKENS,
  {
    name: 'whoami',
    summary: 'Show the permissions of the token in TSSWARM_TOKEN, this CI job or your sign-in',
    args: '',
    flags: [],
    examples: ['tsswarm token whoami'],
    run: showCaller,
  },
  {
    name: 'ca',
    summary: "Show or rotate the API's certificate authority",
    args: '',
    flags: [
      { flags: '--rotate', help: 'Replace the certificate authority and remove all tokens' },
      FORCE_FLAG,
    ],
    examples: ['tsswarm token ca > ca.pem', 'tsswarm token ca --rotate'],
    run: showCa,
  },
]

async function createToken(invocation: Invocation): Promise<void> {
  const { args, flags, world, client } = invocation
  const [name = ''] = args
  const role = flags.text('role')
  if (role === undefined) throw usageError('--role is required: see "tsswarm role ls"')
  const wanted = {
    Name: name,
    Role: role,
    Stacks: flags.list('stack'),
    Grants: [...flags.list('grant'), ...listDataGrants(flags)],
    Labels: parseLabels(flags.list('label'), 'label'),
    Quota: parseQuota(invocation),
    Domains: flags.isGiven('domain') ? flags.list('domain') : undefined,
    PreviewsOnly: flags.has('previews-only') || undefined,
    LifetimeSeconds: parseLifetime(flags.text('expires')),
    ...(await parseRule(invocation)),
  }
  if (wanted.Trust || wanted.People) return createTrustingToken(invocation, wanted)
  const context = await planContext(invocation)
  const body = { ...wanted, ClientCertificate: context !== undefined }
  const created = await client.ask('POST /tokens', { body })
  world.print(flags.has('json') ? JSON.stringify(created, undefined, 2) : created.Token)
  if (context !== undefined) {
    const [ca, cert] = [created.CACertificate, created.Certificate ?? '']
    const tls = { ca, cert, key: created.Key ?? '' }
    writeContext(world.env, { ...context, description: `tsswarm token ${name}`, tls })
  }
  if (flags.has('json')) return
  const expiry = wanted.PreviewsOnly ? '--expires 3d ' : ''
  const [stack] = role === 'deploy' ? wanted.Stacks : []
  const deployedStack = stack && expiry + stack.replace('*', '1')
  const token = { name, secret: created.Token, address: created.Address, deployedStack }
  for (const line of await listLoginSteps(invocation, token)) world.warn(line)
  if (context !== undefined) world.warn(`Use the context with "docker --context ${context.name}".`)
}

async function parseRule(invocation: Invocation): Promise<Pick<TokenChange, 'Trust' | 'People'>> {
  const People = await parsePeople(invocation)
  return People ? { People } : { Trust: parseTrust(invocation.flags) }
}

function listDataGrants(flags: Invocation['flags']): readonly string[] {
  return flags.list('data-from').map((stack) => `data-from=${stack}`)
}

async function createTrustingToken(
  { flags, world, client }: Invocation,
  body: Input<'POST /tokens'>['body'],
): Promise<void> {
  if (flags.isGiven('docker-context') || flags.isGiven('docker-host'))
    throw usageError('a token with a trust rule has no secret for a Docker context')
  const created = await client.ask('POST /tokens', { body })
  if (flags.has('json')) return world.print(JSON.stringify(created, undefined, 2))
  world.print(body.Name)
  if (body.People)
    return world.warn(
      `Allow the redirect URI ${created.Address}/ui/ at the provider. People then open it, or run "tsswarm sign-in ${created.Address}".`,
    )
  world.warn(
    created.Address.startsWith('https://')
      ? `The token has no secret. A job that it trusts needs only TSSWARM_HOST=${created.Address}.`
      : 'The token has no secret. Jobs need HTTPS: see "tsswarm route update --api-host HOST".',
  )
}

async function updateToken(invocation: Invocation): Promise<void> {
  const { args, flags, world, client } = invocation
  const [name = ''] = args
  const cleared = flags.list('clear').map((flag) => {
    parseChoice(flag, 'clear', Object.keys(CLEARED))
    if (flags.isGiven(flag)) throw usageError(`--${flag} and --clear ${flag} contradict each other`)
    return CLEARED[flag]
  })
  const given = (flag: string, value: Json): Json => (flags.isGiven(flag) ? value : undefined)
  const { Tasks, NanoCPUs, MemoryBytes, ...body }: TokenChange & QuotaJson = Object.assign(
    compact({
      Role: flags.text('role'),
      Stacks: given('stack', flags.list('stack')),
      Labels: given('label', parseLabels(flags.list('label'), 'label')),
      Grants: given('grant', flags.list('grant')),
      LifetimeSeconds: given('expires', parseLifetime(flags.text('expires'))),
      Domains: given('domain', flags.list('domain')),
      PreviewsOnly: given('previews-only', flags.has('previews-only')),
      ...(await parseRule(invocation)),
      ...parseQuota(invocation),
    }),
    ...cleared,
  )
  const amounts = compact({ Tasks, NanoCPUs, MemoryBytes })
  const readToken = async (): Promise<TokenJson> => {
    const tokens = await client.ask('GET /tokens', {})
    const known = tokens.find((token) => token.Name === name || token.ID === name)
    if (known === undefined) throw new SwarmError('not-found', `token ${name} not found`)
    return known
  }
  if (body.Trust !== undefined && (await readToken()).Trust === undefined)
    throw new Error(
      `token ${name} has a secret or trusts people, so it takes no trust rule: create another one`,
    )
  if (body.People !== undefined && (await readToken()).People === undefined)
    throw new Error(`token ${name} does not trust people: create another one`)
  // The API replaces a quota as a whole, so the amounts without a flag are sent again.
  const Quota =
    Object.keys(amounts).length === 0 ? undefined : { ...(await readToken()).Quota, ...amounts }
  // The API replaces the grants as a whole too.
  const changesData = flags.isGiven('data-from') || flags.list('clear').includes('data-from')
  const Grants = changesData
    ? (body.Grants ?? (await readToken()).Grants)
        .filter((grant) => !grant.startsWith('data-from='))
        .concat(listDataGrants(flags))
    : body.Grants
  if (Quota === undefined && Grants === undefined && Object.keys(body).length === 0)
    throw usageError('nothing would change: give a flag, such as --role or --expires')
  await client.ask('POST /tokens/:name', { name, body: { ...body, Grants, Quota } })
  world.print(flags.has('json') ? JSON.stringify({ Name: name }) : name)
}

/**
 * Validates the flags for creating a Docker context. This runs before the token is created, so that
 * a mistake in the flags leaves no unused token behind.
 */
async function planContext({
  flags,
  world,
  client,
}: Invocation): Promise<{ readonly name: string; readonly host: string } | undefined> {
  const [name, given] = [flags.text('docker-context'), flags.text('docker-host')]
  if (name === undefined && given !== undefined)
    throw usageError('--docker-host needs --docker-context')
  if (name === undefined) return undefined
  if (given !== undefined && !/^tcp:\/\/[^/]+:\d+$/.test(given))
    throw usageError(`invalid argument "${given}" for "--docker-host": use tcp://HOST:PORT`)
  checkContextName(world.env, name)
  const host = given ?? (await client.ask('GET /api-ca', {})).Address
  if (host !== '') return { name, host }
  throw new Error(
    'this manager does not accept tokens over the network: start it with --api tcp://0.0.0.0:2376, or specify another manager with --docker-host',
  )
}

function parseQuota({ flags }: Invocation): QuotaJson | undefined {
  const parse = (flag: string, find: (text: string) => number | undefined, example: string) => {
    const text = flags.text(flag)
    if (text === undefined) return undefined
    const amount = Math.round(find(text) ?? 0)
    if (amount > 0 && Number.isSafeInteger(amount)) return amount
    throw usageError(`invalid argument "${text}" for "--${flag}": must be above 0, like ${example}`)
  }
  const quota = {
    Tasks: parse('max-tasks', (text) => (/^\d+$/.test(text) ? Number(text) : undefined), '20'),
    NanoCPUs: parse('max-cpu', findNanoCpus, '2.5'),
    MemoryBytes: parse('max-memory', findBytes, '8g'),
  }
  return Object.values(quota).some(Boolean) ? quota : undefined
}

function formatAmounts(json: QuotaJson | undefined): string {
  return formatQuota(quotaFromJson(json))
}

function parseLifetime(text: string | undefined): number {
  if (text === undefined) return 0
  const seconds = Math.ceil((findDuration(text) ?? 0) / 1e9)
  if (seconds > 0) return seconds
  throw usageError(`invalid argument "${text}" for "--expires": must be a duration like 12h or 90d`)
}

async function listTokens({ flags, world, client }: Invocation): Promise<void> {
  const tokens = sortByName(await client.ask('GET /tokens', {}), 'Name')
  const nowMs = world.nowMs()
  printListing(world, flags, {
    rows: tokens.map((token) => ({
      ID: token.ID,
      Name: token.Name,
      Role: token.Role,
      Scope: formatScope(token) + (token.PreviewsOnly ? ', only previews' : ''),
      Grants: token.Grants.join(','),
      Quota: formatAmounts(token.Quota),
      Usage: formatAmounts(token.Usage),
      Trusts: token.People ? formatPeople(token.People) : formatTrust(token.Trust),
      CreatedAt: formatAgo(timeAt(token.CreatedAt), nowMs),
      Expires: formatExpiry(timeAt(token.ExpiresAt), nowMs),
      State: token.Paused ? 'paused' : 'ok',
    })),
    headings: {
      ID: 'ID',
      Name: 'NAME',
      Role: 'ROLE',
      Scope: 'SCOPE',
      Grants: 'GRANTS',
      CreatedAt: 'CREATED',
      Expires: 'EXPIRES',
      State: 'STATE',
      Quota: 'QUOTA',
      Usage: 'USAGE',
      Trusts: 'TRUSTS',
    },
    columns: [
      { cell: '{{.Name}}', weight: 6, widthMin: 12, cut: 'middle' },
      { cell: '{{.Role}}', weight: 5 },
      { cell: '{{.Scope}}', weight: 3, widthMin: 12 },
      { cell: '{{.Grants}}', weight: 2, widthMin: 12 },
      { cell: '{{.CreatedAt}}', weight: 1 },
      { cell: '{{.Expires}}', weight: 4 },
      ...(tokens.some((token) => token.Paused) ? [{ cell: '{{.State}}', weight: 6 }] : []),
      ...(tokens.some((token) => token.Quota !== undefined) ? QUOTA_COLUMNS : []),
      ...(tokens.some((token) => token.Trust || token.People) ? [TRUST_COLUMN] : []),
    ],
    quiet: '{{.Name}}',
    raw: { name: 'Name', role: 'Role', scope: 'Scope', expires: 'Expires' },
    configKey: 'tokensFormat',
    objects: tokens,
  })
}

function formatScope(token: TokenJson | CallerJson): string {
  const stacks = token.Stacks.map((stack) => `stack ${stack}`)
  const labels = Object.entries(token.Labels).map(([key, value]) => `${key}=${value}`)
  const scope =
    [...stacks, ...(labels.length > 0 ? [labels.join(' and ')] : [])].join(', ') || 'all'
  return token.Domains ? `${scope}, only ${token.Domains.join(' and ')}` : scope
}

function formatExpiry(expiresMs: number | undefined, nowMs: number): string {
  if (expiresMs === undefined) return 'never'
  return expiresMs <= nowMs ? 'expired' : `in ${formatElapsed(expiresMs - nowMs).toLowerCase()}`
}

async function showCaller({ flags, world, client }: Invocation): Promise<void> {
  const caller = await client.ask('GET /whoami', {})
  if (flags.has('json')) return world.print(JSON.stringify(caller, undefined, 2))
  world.print(`Name:    ${caller.Name}`)
  world.print(`Role:    ${caller.Role}`)
  if (caller.Job !== undefined) world.print(`Job:     ${caller.Job}`)
  if (caller.Person !== undefined) world.print(`Person:  ${caller.Person}`)
  world.print(`Scope:   ${formatScope(caller)}`)
  world.print(`Grants:  ${caller.Grants.join(', ') || 'none'}`)
  world.print(`Quota:   ${formatAmounts(caller.Quota) || 'none'}`)
  if (caller.Usage !== undefined)
    world.print(`Usage:   ${formatAmounts(caller.Usage) || 'nothing'}`)
  world.print('Allowed:')
  for (const [kind, verbs] of Object.entries(caller.Allowed)) {
    if (verbs.length > 0) world.print(`  ${`${kind}:`.padEnd(11)}${verbs.join(', ')}`)
  }
}

async function showCa({ flags, world, client }: Invocation): Promise<void> {
  if (flags.has('rotate'))
    await confirm(world, flags, {
      command: 'token ca --rotate',
      warning: 'This will remove all tokens, and their Docker contexts will stop working.',
    })
  const ca = await client.ask(flags.has('rotate') ? 'POST /api-ca/rotate' : 'GET /api-ca', {})
  world.print(flags.has('json') ? JSON.stringify(ca, undefined, 2) : ca.Certificate.trim())
}
