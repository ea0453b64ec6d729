/** `volume set` changes the settings that its flags name, and drops those that depend on them. */
import { DAY_UNITS, findDuration } from '../../lib/amount.ts'
import { MILLISECOND_NS, MINUTE_MS } from '../../lib/clock.ts'
import {
  at,
  compact,
  type Json,
  type JsonObject,
  listAt,
  numberAt,
  objectAt,
  textAt,
} from '../../lib/json/json.ts'
import { retryOnConflict } from '../client.ts'
import type { Flags, Invocation } from '../command.ts'
import { parseBytes, parseCount } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { readDestination, withMethod } from './backup-flags.ts'
import { findVolume, sendChange } from './calls.ts'

type Parse = (text: string, flag: string) => Json

const METHOD_FLAGS = { command: 'backup-command', service: 'backup-service', stop: 'backup-stop' }
const BACKUP_FLAGS = [
  ...['backup-to', 'password-secret', 'credentials-secret', 'backup-every', 'backup-at'],
  ...['keep-last', 'keep-daily', 'keep-weekly', 'keep-monthly', ...Object.values(METHOD_FLAGS)],
]
const OTHER_FLAGS = [
  ...['per-node', 'snapshots', 'size', 'standbys', 'interval', 'max-loss', 'keep-old', 'no-backup'],
]

export async function changeSettings(given: Invocation): Promise<void> {
  const { args, flags, world, client } = given
  const name = args[0] ?? ''
  if (![...BACKUP_FLAGS, ...OTHER_FLAGS].some(flags.isGiven))
    throw usageError('name a setting to change')
  const { volume, settings } = await retryOnConflict(async () => {
    const volume = await findVolume(client, name)
    const settings = editSettings(objectAt(volume, 'Settings'), flags)
    const version = String(numberAt(volume, 'Version', 'Index'))
    await sendChange(given, name, 'set', settings, { version })
    return { volume, settings }
  })
  if (volume === undefined)
    world.warn(`WARNING: volume ${name} does not exist yet: the settings apply from its first use`)
  if (at(volume, 'Declared') !== undefined && listAt(volume, 'Users').length > 0)
    world.warn(
      `WARNING: ${describeDeclarer(volume)} declares the settings of volume ${name}: when that declaration changes, it replaces these settings`,
    )
  world.print(flags.has('json') ? JSON.stringify({ Name: name, Settings: settings }) : name)
}

function describeDeclarer(volume: Json): string {
  const stack = textAt(listAt(volume, 'Users')[0], 'Stack')
  return stack === '' ? 'a service' : `stack ${stack}`
}

function editSettings(stored: JsonObject, flags: Flags): JsonObject {
  const named = compact({
    PerNode: flags.choice('per-node'),
    Snapshots: flags.choice('snapshots'),
    Size: read(flags, 'size', parseBytes),
    Standbys: read(flags, 'standbys', parseCount),
    Interval: read(flags, 'interval', parseLongDuration),
    MaxLoss: read(flags, 'max-loss', parseLongDuration),
    KeepOld: read(flags, 'keep-old', parseLongDuration),
  })
  const { Snapshots, Standbys } = { ...stored, ...named }
  return compact({
    ...stored,
    ...(!Standbys && { Interval: undefined, MaxLoss: undefined }),
    ...(!Standbys && !Snapshots && { Size: undefined }),
    ...named,
    Backup: editBackup(objectAt(stored, 'Backup'), flags),
  })
}

function editBackup(stored: JsonObject, flags: Flags): JsonObject | undefined {
  const first = BACKUP_FLAGS.find(flags.isGiven)
  if (flags.has('no-backup') && first !== undefined)
    throw usageError(`--no-backup cannot be combined with --${first}`)
  if (flags.has('no-backup')) return undefined
  const destination = readDestination(flags, 'backup-to', stored['Destination'])
  if (destination === undefined && first !== undefined)
    throw usageError(`--${first} needs a destination for backups: add --backup-to`)
  if (destination === undefined) return undefined
  const keep = {
    ...objectAt(stored, 'Keep'),
    ...compact({
      Last: read(flags, 'keep-last', parseCount),
      Daily: read(flags, 'keep-daily', parseCount),
      Weekly: read(flags, 'keep-weekly', parseCount),
      Monthly: read(flags, 'keep-monthly', parseCount),
    }),
  }
  const every = read(flags, 'backup-every', parseLongDuration) ?? stored['Every']
  return {
    ...withMethod(stored, flags, METHOD_FLAGS),
    Destination: destination,
    Every: every,
    At: read(flags, 'backup-at', parseTimeOfDay) ?? (every ? stored['At'] : undefined),
    Keep: Object.values(keep).some(Boolean) ? keep : undefined,
  }
}

function read(flags: Flags, flag: string, parse: Parse): Json {
  const text = flags.text(flag)
  return text === undefined ? undefined : parse(text, flag)
}

function parseLongDuration(text: string, flag: string): number {
  const nanoseconds = findDuration(text, DAY_UNITS)
  if (nanoseconds !== undefined && Number.isSafeInteger(nanoseconds)) return nanoseconds
  throw usageError(
    `invalid argument "${text}" for "--${flag}": must be a duration like 30s, 12h or 7d, of at most 100 days`,
  )
}

function parseTimeOfDay(text: string, flag: string): number {
  const [, hours, minutes] = /^([01]?\d|2[0-3]):([0-5]\d)$/.exec(text) ?? []
  if (hours === undefined)
    throw usageError(`invalid argument "${text}" for "--${flag}": must be a time like 03:00`)
  return (Number(hours) * 60 + Number(minutes)) * MINUTE_MS * MILLISECOND_NS
}
