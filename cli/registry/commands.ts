/**
 * `tsswarm registry` stores, lists and removes the swarm's logins (docs/registries.md). `tsswarm
 * login` (`../command/login.ts`) stores credentials only on the user's machine.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { formatDuration } from '../../lib/amount.ts'
import { SECOND_MS } from '../../lib/clock.ts'
import { DOCKER_HUB, parseRegistry } from '../../lib/docker/image-reference.ts'
import type { LoginBody, LoginJson } from '../../rules/api/logins.ts'
import { LOGIN_FLAGS, readLogin } from '../command/login.ts'
import type { CommandSpec, FlagSpec, Invocation } from '../command.ts'
import { formatAgo } from '../text/ago.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, printListing, QUIET_NAMES_FLAG } from '../text/list.ts'
import { parseDuration } from '../text/units.ts'
import { usageError } from '../usage-error.ts'

type Place = { readonly registry: string; readonly stack: string | undefined }

const STACK_FLAG: FlagSpec = {
  flags: '--stack <NAME>',
  help: 'The stack that the login is for (default: the whole swarm)',
}
const PASSWORD_FLAGS = ['password', 'password-stdin']

export const registryCommands: readonly CommandSpec[] = [
  {
    name: 'login',
    summary: 'Check credentials and store them in the swarm (by default for Docker Hub)',
    args: '[server]',
    flags: [
      ...LOGIN_FLAGS,
      { flags: '--password-secret <NAME>', help: 'Copy the password from this secret' },
      {
        flags: '--helper <NAME>',
        help: 'Get tokens from the program docker-credential-NAME on the managers',
      },
      {
        flags: '--renew-interval <DURATION>',
        help: 'Time between runs of the helper (default 4m)',
      },
      STACK_FLAG,
    ],
    examples: [
      'tsswarm registry login -u ci --password-stdin ghcr.io < token.txt',
      'tsswarm registry login --stack shop -u shop registry.example.org',
      'tsswarm registry login --helper ecr-login 123456789012.dkr.ecr.eu-west-1.amazonaws.com',
    ],
    run: logIn,
  },
  {
    name: 'logout',
    summary: 'Remove a login from the swarm (by default for Docker Hub)',
    args: '[server]',
    flags: [STACK_FLAG],
    examples: ['tsswarm registry logout --stack shop registry.example.org'],
    run: async (invocation) => {
      const place = readPlace(invocation)
      await invocation.client.ask('DELETE /registries/:name', {
        name: place.registry,
        stack: place.stack,
      })
      printDone(invocation, place, 'logged out of')
    },
  },
  {
    name: 'ls',
    aliases: ['list'],
    summary: 'List the logins, and the services that use them',
    args: '',
    flags: [FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG],
    examples: ['tsswarm registry ls'],
    run: listLogins,
  },
]

async function logIn(invocation: Invocation): Promise<void> {
  const { client, flags, world } = invocation
  const place = readPlace(invocation)
  const body = await readBody(invocation)
  const answered = new AbortController()
  void delay(SECOND_MS, undefined, { signal: answered.signal }).then(
    () => world.columns === undefined || flags.has('json') || world.warn('checking the login…'),
    () => undefined,
  )
  await client
    .ask('POST /registries/:name', { name: place.registry, stack: place.stack, body })
    .finally(() => answered.abort())
  printDone(invocation, place, 'logged in to')
}

function readPlace({ args, flags }: Invocation): Place {
  const stack = flags.text('stack')
  // An unset variable in a script must not turn a stack's login into one for everybody.
  if (stack === '') throw usageError('--stack is empty: leave it out for the whole swarm')
  return { registry: parseRegistry(args[0] ?? DOCKER_HUB), stack }
}

async function readBody(invocation: Invocation): Promise<LoginBody> {
  const { flags } = invocation
  const refuseBeside = (flag: string, others: readonly string[]): void => {
    const other = others.find(flags.isGiven)
    if (other !== undefined) throw usageError(`--${flag} and --${other} cannot be used together`)
  }
  const [Helper, every] = [flags.text('helper'), flags.text('renew-interval')]
  if (Helper !== undefined) {
    refuseBeside('helper', ['username', 'password-secret', ...PASSWORD_FLAGS])
    const RenewEvery = every === undefined ? undefined : parseDuration(every, 'renew-interval')
    return { Helper, RenewEvery }
  }
  if (every !== undefined) throw usageError('--renew-interval needs --helper')
  const PasswordSecret = flags.text('password-secret')
  if (PasswordSecret === undefined) {
    const { username, password } = await readLogin(invocation)
    return { Username: username, Password: password }
  }
  refuseBeside('password-secret', PASSWORD_FLAGS)
  const Username = flags.text('username')
  if (Username === undefined) throw usageError('--password-secret needs --username')
  return { Username, PasswordSecret }
}

function printDone({ flags, world }: Invocation, { registry, stack }: Place, verb: string): void {
  const owner = stack === undefined ? 'the swarm' : `stack ${stack}`
  const json = JSON.stringify({ Registry: registry, Stack: stack ?? '' })
  world.print(flags.has('json') ? json : `${owner} is ${verb} ${registry}`)
}

async function listLogins({ flags, world, client }: Invocation): Promise<void> {
  const logins = await client.ask('GET /registries', {})
  printListing(world, flags, {
    rows: logins.map((login) => ({
      Registry: login.Registry,
      Stack: login.Stack || '(all)',
      User: login.Username || '(token)',
      Source: describeSource(login),
      Changed: formatAgo(Date.parse(login.ChangedAt), world.nowMs()),
      Services: login.Services.join(', '),
      Error: login.Error ?? '',
    })),
    columns: [
      { cell: '{{.Registry}}', weight: 6 },
      { cell: '{{.Stack}}', weight: 5 },
      { cell: '{{.User}}', weight: 3, widthMin: 8 },
      { cell: '{{.Source}}', weight: 2, widthMin: 8 },
      { cell: '{{.Changed}}', weight: 1 },
      { cell: '{{.Services}}', weight: 2, widthMin: 10 },
      { cell: '{{.Error}}', weight: 4, widthMin: 20, colourOf: () => 'red' },
    ],
    quiet: '{{.Registry}}',
    raw: { registry: 'Registry', stack: 'Stack', user: 'User', source: 'Source', error: 'Error' },
    objects: logins,
  })
}

function describeSource(login: LoginJson): string {
  const [helper, secret] = [login.Helper ?? '', login.PasswordSecret ?? '']
  if (helper !== '') return `${helper} every ${formatDuration(login.RenewEvery ?? 0)}`
  return secret === '' ? 'password' : `secret ${secret}`
}
