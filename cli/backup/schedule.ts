/** `backup update` changes and shows the swarm's scheduled backups, and `backup run` makes one. */
import { formatBytes } from '../../lib/amount.ts'
import { DAY_MS, MILLISECOND_NS, SECOND_MS } from '../../lib/clock.ts'
import { isCode, messageOf, refusal } from '../../lib/errors.ts'
import { timeAt } from '../../lib/json/json.ts'
import type { BackupRunJson, BackupScheduleJson } from '../../rules/api/backups.ts'
import type { ScheduleSettingsJson } from '../../rules/api/volume-settings.ts'
import { type Client, retryOnConflict } from '../client.ts'
import type { Flags, Invocation, World } from '../command.ts'
import { untilInterrupted } from '../interrupt.ts'
import { formatLines } from '../pretty/lines.ts'
import { listBackupLines } from '../pretty/volume-settings.ts'
import { newDisplay, UNAVAILABLE_MAX_MS } from '../service/wait.ts'
import { formatAgo } from '../text/ago.ts'
import { canRedraw } from '../text/colour.ts'
import { usageError } from '../usage-error.ts'
import { KEEP_NAMES, readDestination, readLimits, withSchedule } from '../volume/backup-flags.ts'
import { formatMinute } from '../volume/phrases.ts'

const SETTING_FLAGS = [
  ...['to', 'password-secret', 'credentials-secret', 'interval', 'at'],
  ...['timezone', 'timeout', 'check-interval', ...KEEP_NAMES],
]
const DAILY = { Every: DAY_MS * MILLISECOND_NS }
const PAUSED = "this swarm was restored: if it replaces the original, run 'tsswarm backup resume'"
const POLL_INTERVAL_MS = 250

export async function schedule(given: Invocation): Promise<void> {
  const { flags, client } = given
  const first = SETTING_FLAGS.find(flags.isGiven)
  if (flags.has('off') && first !== undefined)
    throw usageError(`--off cannot be combined with --${first}`)
  if (flags.has('off') || first !== undefined)
    await retryOnConflict(async () => {
      const stored = await client.ask('GET /backup-schedule', {})
      const version = stored.Version.Index
      if (first === undefined) return client.ask('DELETE /backup-schedule', { version })
      const Settings = editSettings(stored.Settings, flags, first)
      return client.ask('POST /backup-schedule', { version, body: { Settings } })
    })
  await showSchedule(given)
}

export async function resumeBackups(given: Invocation): Promise<void> {
  const { client } = given
  await retryOnConflict(async () => {
    const { Version, Paused, Settings } = await client.ask('GET /backup-schedule', {})
    // The backups of volumes can be paused in a swarm that has none of its own.
    if (Paused)
      await client.ask('POST /backup-schedule', { version: Version.Index, body: { Resume: true } })
    else if (Settings === undefined) throw usageError('there are no backups to resume')
  })
  await showSchedule(given)
}

export async function showSchedule({ flags, world, client }: Invocation): Promise<void> {
  const shown = await client.ask('GET /backup-schedule', {})
  world.print(flags.has('json') ? JSON.stringify(shown) : formatSchedule(shown, world.nowMs()))
}

function editSettings(
  stored: ScheduleSettingsJson | undefined,
  flags: Flags,
  first: string,
): ScheduleSettingsJson {
  const Destination = readDestination(flags, 'to', stored?.Destination)
  if (Destination === undefined)
    throw usageError(`--${first} needs a repository for backups: add --to`)
  const base = stored ?? DAILY
  return {
    ...withSchedule(base, flags, { every: 'interval', at: 'at' }),
    ...readLimits(flags, { timeout: 'timeout' }),
    Destination,
  }
}

function formatSchedule(schedule: BackupScheduleJson, nowMs: number): string {
  if (schedule.Settings === undefined)
    return [
      "The swarm has no scheduled backups of its own state; volumes have their own schedules. Set them up with 'tsswarm backup update --to …'.",
      ...(schedule.Paused ? [`The backups of volumes are paused, because ${PAUSED}.`] : []),
    ].join('\n')
  const { Running: running, Succeeded: succeeded, Failed: failed } = schedule
  const ago = (time?: string): string => formatAgo(timeAt(time), nowMs)
  const next = schedule.Paused
    ? `none, because ${PAUSED}`
    : running !== undefined
      ? describeRunning(running)
      : schedule.NextAt === undefined
        ? "only with 'tsswarm backup run'"
        : formatMinute(schedule.NextAt)
  return formatLines([
    ...listBackupLines(schedule.Settings),
    [
      'Last backup',
      succeeded === undefined
        ? "none yet: test the settings with 'tsswarm backup run'"
        : `${describeSuccess(succeeded)}, ${ago(succeeded.StartedAt)}`,
    ],
    ['Missing images', succeeded?.MissingImages ?? ''],
    ['Failed', failed === undefined ? '' : `${ago(failed.EndedAt)}${describeFailure(failed)}`],
    ['Next backup', next],
  ])
}

function describeRunning(run: BackupRunJson): string {
  const node = run.Node ?? ''
  return node === '' ? 'waiting for the leader to begin' : `under way on ${node}`
}

function describeSuccess(run: BackupRunJson): string {
  return `${run.Backup ?? ''} (${formatBytes(run.Bytes ?? 0)}) by ${run.Node ?? ''}`
}

function describeFailure(run: BackupRunJson): string {
  const node = run.Node ?? ''
  return `${node && ` on ${node}`}: ${run.Error ?? ''}`
}

/** Ctrl-C ends only the waiting. */
export async function backUpNow(given: Invocation): Promise<void> {
  const { flags, world, client } = given
  const asked = flags.has('start-again') ? { startAgain: true } : {}
  const id = (await client.ask('POST /backup-schedule/run', asked)).ID
  const isJson = flags.has('json')
  let last = isJson
    ? JSON.stringify({ ID: id })
    : 'Backup continuing in background.\nUse `tsswarm backup status` to check progress.'
  let missing = ''
  if (!flags.has('detach'))
    await untilInterrupted(world, async (signal) => {
      const show = isJson || flags.has('quiet') ? () => undefined : newDisplay(world)
      const run = await waitForRun(given, { id, signal, show, pollMs: POLL_INTERVAL_MS })
      const summary = `Backup ${describeSuccess(run)} is stored in ${run.Repository ?? ''}.`
      last = isJson ? JSON.stringify(run) : summary
      missing = run.MissingImages ?? ''
    })
  world.print(last)
  if (missing !== '')
    throw new Error(
      `the backup lacks images that no registry has: ${missing}. Start their nodes or build them again, and repeat the backup`,
    )
}

type Wait = {
  readonly id: string
  readonly signal: AbortSignal
  readonly show: (lines: ReadonlyMap<string, string>) => void
  readonly pollMs: number
}

/** Returns the run when it has succeeded, and throws if it fails. */
export async function waitForRun(
  { world, client }: { readonly world: World; readonly client: Pick<Client, 'ask'> },
  { id, signal, show, pollMs }: Wait,
): Promise<BackupRunJson> {
  const fail = (message: string): Error => refusal(message, 'failed-precondition')
  const startMs = world.nowMs()
  for (let seenMs = startMs; ; await world.sleep(pollMs, signal)) {
    signal.throwIfAborted()
    const schedule = await client.ask('GET /backup-schedule', {}).catch((error: unknown) => {
      if (!isCode(error, 'unavailable')) throw error
      if (world.nowMs() - seenMs <= UNAVAILABLE_MAX_MS) return undefined
      throw fail(`cannot follow the backup, see 'tsswarm backup status': ${messageOf(error)}`)
    })
    if (schedule === undefined) continue
    seenMs = world.nowMs()
    if (schedule.Running?.ID === id) {
      const time = canRedraw(world) ? `, ${Math.floor((seenMs - startMs) / SECOND_MS)}s` : ''
      show(new Map([['run', `backup: ${describeRunning(schedule.Running)}${time}`]]))
      continue
    }
    show(new Map())
    if (schedule.Succeeded?.ID === id) return schedule.Succeeded
    throw schedule.Failed?.ID === id
      ? fail(`the backup of the swarm failed${describeFailure(schedule.Failed)}`)
      : fail("another backup has ended meanwhile: see 'tsswarm backup ls'")
  }
}
