/** `backup update` changes and shows the swarm's scheduled backups, and `backup run` makes one. */
import { formatBytes } from '../../lib/amount.ts'
import { DAY_MS, MILLISECOND_NS, SECOND_MS } from '../../lib/clock.ts'
import { isCode, messageOf, refusal } from '../../lib/errors.ts'
import {
  at,
  flagAt,
  type Json,
  type JsonObject,
  numberAt,
  objectAt,
  textAt,
  timeAt,
} from '../../lib/json/json.ts'
import { retryOnConflict } from '../client.ts'
import type { Flags, Invocation } from '../command.ts'
import { untilInterrupted } from '../interrupt.ts'
import { formatLines } from '../pretty/lines.ts'
import { listBackupLines } from '../pretty/volume-settings.ts'
import { newDisplay, UNAVAILABLE_MAX_MS } from '../service/wait.ts'
import { formatAgo } from '../text/ago.ts'
import { canRedraw } from '../text/colour.ts'
import { usageError } from '../usage-error.ts'
import { KEEP_NAMES, readDestination, readLimits, withSchedule } from '../volume/backup-flags.ts'
import { formatMinute } from '../volume/phrases.ts'

export const SCHEDULE_PATH = '/tsswarm/v1/backup-schedule'
const SETTING_FLAGS = [
  ...['to', 'password-secret', 'credentials-secret', 'interval', 'at'],
  ...['timezone', 'timeout', 'check-interval', ...KEEP_NAMES],
]
const DAILY = { Every: DAY_MS * MILLISECOND_NS }
const PAUSED = "this swarm was restored: if it replaces the original, run 'tsswarm backup resume'"
const POLL_INTERVAL_MS = 250

export async function schedule({ flags, world, client }: Invocation): Promise<void> {
  const first = SETTING_FLAGS.find(flags.isGiven) ?? (flags.has('resume') ? 'resume' : undefined)
  if (flags.has('off') && first !== undefined)
    throw usageError(`--off cannot be combined with --${first}`)
  if (flags.has('off') || first !== undefined)
    await retryOnConflict(async () => {
      const stored = await client.get(SCHEDULE_PATH)
      const query = { version: String(numberAt(stored, 'Version', 'Index')) }
      if (first === undefined) return client.delete(SCHEDULE_PATH, query)
      // The backups of volumes can be paused in a swarm that has none of its own.
      const isBare = first === 'resume' && flagAt(stored, 'Paused')
      const Settings = isBare ? undefined : editSettings(objectAt(stored, 'Settings'), flags, first)
      return client.post(SCHEDULE_PATH, { query, body: { Settings, Resume: flags.has('resume') } })
    })
  const shown = await client.get(SCHEDULE_PATH)
  world.print(flags.has('json') ? JSON.stringify(shown) : formatSchedule(shown, world.nowMs()))
}

function editSettings(stored: JsonObject, flags: Flags, first: string): JsonObject {
  const Destination = readDestination(flags, 'to', stored['Destination'])
  if (Destination === undefined)
    throw usageError(
      first === 'resume'
        ? 'there are no backups to resume'
        : `--${first} needs a destination for backups: add --to`,
    )
  const base = stored['Destination'] === undefined ? DAILY : stored
  return {
    ...withSchedule(base, flags, { every: 'interval', at: 'at' }),
    ...readLimits(flags, { timeout: 'timeout' }),
    Destination,
  }
}

function formatSchedule(schedule: Json, nowMs: number): string {
  if (at(schedule, 'Settings') === undefined)
    return [
      "The swarm has no scheduled backups of its own state; volumes have their own schedules. Set them up with 'tsswarm backup update --to …'.",
      ...(flagAt(schedule, 'Paused')
        ? [`The backups of volumes are paused, because ${PAUSED}.`]
        : []),
    ].join('\n')
  const [running, succeeded, failed] = ['Running', 'Succeeded', 'Failed'].map((key) =>
    at(schedule, key),
  )
  const ago = (run: Json, key: string): string => formatAgo(timeAt(run, key), nowMs)
  const next = flagAt(schedule, 'Paused')
    ? `none, because ${PAUSED}`
    : running !== undefined
      ? describeRunning(running)
      : at(schedule, 'NextAt') === undefined
        ? "only with 'tsswarm backup run'"
        : formatMinute(schedule, 'NextAt')
  return formatLines([
    ...listBackupLines(at(schedule, 'Settings')),
    [
      'Last backup',
      succeeded === undefined
        ? "none yet: test the settings with 'tsswarm backup run'"
        : `${describeSuccess(succeeded)}, ${ago(succeeded, 'StartedAt')}`,
    ],
    ['Missing images', textAt(succeeded, 'MissingImages')],
    ['Failed', failed === undefined ? '' : `${ago(failed, 'EndedAt')}${describeFailure(failed)}`],
    ['Next backup', next],
  ])
}

function describeRunning(run: Json): string {
  const node = textAt(run, 'Node')
  return node === '' ? 'waiting for the leader to begin' : `under way on ${node}`
}

function describeSuccess(run: Json): string {
  return `${textAt(run, 'Backup')} (${formatBytes(numberAt(run, 'Bytes'))}) by ${textAt(run, 'Node')}`
}

function describeFailure(run: Json): string {
  const node = textAt(run, 'Node')
  return `${node && ` on ${node}`}: ${textAt(run, 'Error')}`
}

/** Ctrl-C ends only the waiting. */
export async function backUpNow(given: Invocation): Promise<void> {
  const { flags, world, client } = given
  const id = textAt(await client.post(`${SCHEDULE_PATH}/run`, {}), 'ID')
  const isJson = flags.has('json')
  let last = isJson
    ? JSON.stringify({ ID: id })
    : 'Backup continuing in background.\nUse `tsswarm backup status` to check progress.'
  let missing = ''
  if (!flags.has('detach'))
    await untilInterrupted(world, async (signal) => {
      const run = await waitForRun(given, id, signal)
      const summary = `Backup ${describeSuccess(run)} is stored in ${textAt(run, 'Repository')}.`
      last = isJson ? JSON.stringify(run) : summary
      missing = textAt(run, 'MissingImages')
    })
  world.print(last)
  if (missing !== '')
    throw new Error(
      `the backup lacks images that no registry has: ${missing}. Start their nodes or build them again, and repeat the backup`,
    )
}

async function waitForRun(given: Invocation, id: string, signal: AbortSignal): Promise<Json> {
  const { flags, world, client } = given
  const show = flags.has('json') || flags.has('quiet') ? () => undefined : newDisplay(world)
  const fail = (message: string): Error => refusal(message, 'failed-precondition')
  const startMs = world.nowMs()
  for (let seenMs = startMs; ; await world.sleep(POLL_INTERVAL_MS, signal)) {
    signal.throwIfAborted()
    const schedule = await client.get(SCHEDULE_PATH).catch((error: unknown) => {
      if (!isCode(error, 'unavailable')) throw error
      if (world.nowMs() - seenMs <= UNAVAILABLE_MAX_MS) return undefined
      throw fail(`cannot follow the backup, see 'tsswarm backup status': ${messageOf(error)}`)
    })
    if (schedule === undefined) continue
    seenMs = world.nowMs()
    const isIn = (key: string): boolean => textAt(schedule, key, 'ID') === id
    if (isIn('Running')) {
      const time = canRedraw(world) ? `, ${Math.floor((seenMs - startMs) / SECOND_MS)}s` : ''
      show(new Map([['run', `backup: ${describeRunning(at(schedule, 'Running'))}${time}`]]))
      continue
    }
    show(new Map())
    if (isIn('Succeeded')) return at(schedule, 'Succeeded')
    throw isIn('Failed')
      ? fail(`the backup of the swarm failed${describeFailure(at(schedule, 'Failed'))}`)
      : fail("another backup has ended meanwhile: see 'tsswarm backup ls'")
  }
}
