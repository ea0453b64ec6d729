/** Reads the flags that say where and when a backup is stored, and how it gets a consistent copy. */
import { findDuration } from '../../lib/amount.ts'
import { MILLISECOND_NS, MINUTE_MS } from '../../lib/clock.ts'
import { compact, parseJson } from '../../lib/json/json.ts'
import type { BackupSettingsJson, DestinationJson } from '../../rules/api/volume-settings.ts'
import type { Flags } from '../command.ts'
import { readFlag } from '../command.ts'
import { parseCount } from '../text/units.ts'
import { usageError } from '../usage-error.ts'

type Edited = Omit<BackupSettingsJson, 'Destination'>

export const KEEP_NAMES: readonly string[] = [
  'keep-last',
  'keep-hourly',
  'keep-daily',
  'keep-weekly',
  'keep-monthly',
]

/**
 * Returns `stored` with the changes that the flags ask for. `flag` names the repository. The result
 * is undefined if neither has a repository.
 */
export function readDestination(
  flags: Flags,
  flag: string,
  stored: DestinationJson | undefined,
): DestinationJson | undefined {
  const repository = flags.text(flag) ?? stored?.Repository ?? ''
  const password = flags.text('password-secret')
  const credentials = flags.text('credentials-secret')
  if (repository === '' && !flags.isGiven(flag)) {
    if (password === undefined && credentials === undefined) return undefined
    throw usageError(`a secret for backups needs a repository: add --${flag}`)
  }
  const secret = password ?? stored?.PasswordSecret ?? ''
  if (secret === '') throw usageError('backups are encrypted: add --password-secret')
  // The keys for one server must not go to another one unasked.
  const isSame = repository === (stored?.Repository ?? '')
  return {
    Repository: repository,
    PasswordSecret: secret,
    CredentialsSecret: credentials ?? (isSame ? (stored?.CredentialsSecret ?? '') : ''),
  }
}

export type MethodFlags = {
  readonly command: string
  readonly service: string
  readonly stop: string
}

/** Returns `stored` with the method that the flags name. A new method replaces the other one. */
export function withMethod(stored: Edited, flags: Flags, names: MethodFlags): Edited {
  const [command, service] = [flags.text(names.command), flags.text(names.service)]
  const stop = flags.choice(names.stop)
  if (stop && command)
    throw usageError(`--${names.command} needs a running task: leave out --${names.stop}`)
  return {
    ...stored,
    ...((stop || command === '') && { Command: undefined, Service: undefined }),
    ...(command && { Command: parseCommand(command), Stop: undefined }),
    ...(service !== undefined && { Service: service }),
    ...(stop !== undefined && { Stop: stop }),
  }
}

/** As in a Dockerfile, a JSON list names a program and its arguments, and a shell runs all else. */
function parseCommand(text: string): readonly string[] {
  const words = parseJson(text)
  return Array.isArray(words) && words.length > 0 ? words : ['/bin/sh', '-c', text]
}

/** Returns `stored` with the times and the retention that the flags name. */
export function withSchedule(
  stored: Edited,
  flags: Flags,
  names: Readonly<Record<'every' | 'at', string>>,
): Edited {
  const keep = {
    ...stored.Keep,
    ...compact({
      Last: readFlag(flags, 'keep-last', parseCount),
      Hourly: readFlag(flags, 'keep-hourly', parseCount),
      Daily: readFlag(flags, 'keep-daily', parseCount),
      Weekly: readFlag(flags, 'keep-weekly', parseCount),
      Monthly: readFlag(flags, 'keep-monthly', parseCount),
    }),
  }
  const every = readFlag(flags, names.every, parseBoundedDuration) ?? stored.Every
  return {
    ...stored,
    Every: every,
    At: readFlag(flags, names.at, parseTimeOfDay) ?? (every ? stored.At : undefined),
    Timezone: (flags.text('timezone') ?? (every ? stored.Timezone : '')) || undefined,
    CheckEvery: readFlag(flags, 'check-interval', parseBoundedDuration) ?? stored.CheckEvery,
    Keep: Object.values(keep).some(Boolean) ? keep : undefined,
  }
}

/** Returns the time limit and the patterns of files to leave out, if the flags name them. */
export function readLimits(
  flags: Flags,
  { timeout, exclude }: { readonly timeout: string; readonly exclude?: string },
): Edited {
  return compact({
    Timeout: readFlag(flags, timeout, parseBoundedDuration),
    Exclude: exclude && flags.isGiven(exclude) ? flags.list(exclude).filter(Boolean) : undefined,
  })
}

export function parseBoundedDuration(text: string, flag: string): number {
  const nanoseconds = findDuration(text)
  if (nanoseconds !== undefined && Number.isSafeInteger(nanoseconds)) return nanoseconds
  throw usageError(
    `invalid argument "${text}" for "--${flag}": must be a duration like 30s, 12h or 7d, of at most 100 days`,
  )
}

function parseTimeOfDay(text: string, flag: string): number {
  const [, hours, minutes] = /^([01]?\d|2[0-3]):([0-5]\d)$/.exec(text) ?? []
  if (hours === undefined)
    throw usageError(
      `invalid argument "${text}" for "--${flag}": must be a time like 03:00${/\d ?[+A-Z-]/.test(text) ? ', with its zone in --timezone' : ''}`,
    )
  return (Number(hours) * 60 + Number(minutes)) * MINUTE_MS * MILLISECOND_NS
}
