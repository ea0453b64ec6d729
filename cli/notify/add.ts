/**
 * Reads the settings of `tsswarm notify add`. Other users of a machine can see a command line, so
 * passwords, and URLs that serve as passwords, come from the standard input.
 */
import { compact } from '../../lib/json/json.ts'
import type { NotifyBody, NotifyJson } from '../../rules/api/notifications.ts'
import type { FlagSpec, Invocation } from '../command.ts'
import { Prompt } from '../prompt.ts'
import { readPem } from '../text/read-text.ts'
import { usageError } from '../usage-error.ts'

const TYPES = [
  'webhook',
  'slack',
  'discord',
  'teams',
  'telegram',
  'ntfy',
  'email',
  'heartbeat',
] as const
/** A domain stands for its subdomains too. */
const TYPES_BY_DOMAIN: readonly (readonly [string, NotifyJson['Type']])[] = [
  ['hooks.slack.com', 'slack'],
  ['discord.com', 'discord'],
  ['discordapp.com', 'discord'],
  ['api.powerplatform.com', 'teams'],
  ['api.telegram.org', 'telegram'],
  ['ntfy.sh', 'ntfy'],
  ['hc-ping.com', 'heartbeat'],
]

export const ADD_FLAGS: readonly FlagSpec[] = [
  { flags: '--type <TYPE>', help: `${TYPES.join(', ')} (default: by the URL)` },
  {
    flags: '--kind <KIND>',
    help: 'Send only this kind: problem, deployment, job or backup',
    isList: true,
  },
  { flags: '--stack <STACK>', help: 'Send only what concerns this stack', isList: true },
  { flags: '--failures-only', help: 'Send a success only if it ends a failure' },
  {
    flags: '--logs',
    help: "Add a failing site's last log lines, and the output of failed health checks and backup commands",
  },
  { flags: '--user <USER>', help: 'Log in as this user, with a password from the standard input' },
  { flags: '--bearer', help: 'Log in with a token from the standard input' },
  { flags: '--ca <FILE>', help: "Trust this CA for the server's certificate" },
  { flags: '--from <ADDRESS>', help: 'Sender of the e-mails' },
  { flags: '--to <ADDRESS>', help: 'Recipient of the e-mails', isList: true },
]

/** Returns the body of the request. */
export async function readDestination({ args, flags, world }: Invocation): Promise<NotifyBody> {
  const [name = '', given] = args
  const [typed, user, ca] = ['type', 'user', 'ca'].map(flags.text)
  const type = TYPES.find((each) => each === typed)
  if (type !== typed) throw usageError(`invalid --type "${typed}": use ${TYPES.join(', ')}`)
  if (user !== undefined && flags.has('bearer'))
    throw usageError('--user and --bearer cannot be used together')
  if (name.includes('://'))
    throw usageError('the first argument is a name of your choice, not the URL')
  if (given !== undefined && isSecret(given, type ?? guessType(given)))
    throw usageError(
      'this URL contains a secret, which other users could see in the list of processes: leave it out, and type it or pipe it in',
    )
  const caPem = ca === undefined ? undefined : readPem(ca, `--ca ${ca}`)
  const prompt = new Prompt(world)
  const ask = async (what: string): Promise<string> => {
    const answer = await prompt.askSecret(`Enter the ${what}: `)
    if (answer === '')
      throw usageError(`the ${what} is missing: give it as a line on the standard input`)
    return answer
  }
  const url = given ?? (await ask('URL')).trim()
  const login = user ? 'password' : flags.has('bearer') ? 'token' : undefined
  const split = (flag: string): readonly string[] =>
    flags.list(flag).flatMap((each) => each.split(','))
  return compact({
    Name: name,
    Type: type ?? guessType(url),
    URL: url,
    User: user,
    Password: login && (await ask(login)),
    CA: caPem,
    From: flags.text('from'),
    To: split('to'),
    Kinds: split('kind'),
    Stacks: split('stack'),
    FailuresOnly: flags.has('failures-only'),
    Logs: flags.choice('logs'),
  })
}

function guessType(url: string): NotifyJson['Type'] {
  if (url.toLowerCase().startsWith('smtp')) return 'email'
  const { hostname = '', pathname = '' } = URL.parse(url) ?? {}
  // Discord also takes Slack's format, at this path.
  if (hostname.includes('discord') && pathname.endsWith('/slack')) return 'slack'
  return TYPES_BY_DOMAIN.find(([domain]) => `.${hostname}`.endsWith(`.${domain}`))?.[1] ?? 'webhook'
}

function isSecret(url: string, type: string): boolean {
  return (type !== 'webhook' && type !== 'email') || Boolean(URL.parse(url)?.search)
}
