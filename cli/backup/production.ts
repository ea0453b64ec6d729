/**
 * The steps with which `init`, `machine add` and `swarm update` set up mirrors and backups: they read
 * the flags, test the destination, store the settings, save the recovery file and wait for a backup.
 */
import { messageOf } from '../../lib/errors.ts'
import type { Input } from '../../rules/api/operations.ts'
import type { ProductionJson, ProductionPlanJson } from '../../rules/api/production.ts'
import { findRepositoryKind } from '../../rules/volume-settings.ts'
import type { Client } from '../client.ts'
import type { Flags, World } from '../command.ts'
import type { Progress } from '../machine/progress.ts'
import { usageError } from '../usage-error.ts'
import { checkRecoveryPlace, type RecoveryPlace, saveRecoveryFile } from './recovery-file.ts'
import { waitForRun } from './schedule.ts'

const POLL_MS = 1_000
export const PLACES = 's3:HOST/BUCKET[/PATH], sftp:USER@HOST:PATH or /PATH'
export const SET_PLACE = "run 'tsswarm swarm update --backup-to s3:HOST/BUCKET'"

type Asker = Pick<Client, 'ask'>

export type Wish = {
  /** Whether volumes get mirrors and checkpoints. Undefined keeps the swarm's setting. */
  readonly isOn: boolean | undefined
  readonly backupTo: string | undefined
  readonly timezone: string | undefined
  readonly file: RecoveryPlace
}

/** `keys` are those of the destination in base64, or an empty text. */
export type Backups = { readonly wish: Wish; readonly keys: string }

/** A manager of the swarm, and where the steps are reported. */
export type Session = { readonly client: Asker; readonly world: World; readonly progress: Progress }

export function readWish(flags: Flags, { env }: World, context: string): Wish {
  const [backupTo, timezone, path] = ['backup-to', 'timezone', 'recovery-file'].map(flags.text)
  if (backupTo !== undefined) checkPlace(backupTo, '--backup-to')
  if (timezone !== undefined && !isTimezone(timezone))
    throw usageError(`--timezone "${timezone}" is unknown: use a name such as Europe/Berlin or UTC`)
  return { isOn: flags.choice('production'), backupTo, timezone, file: { path, env, context } }
}

export function checkPlace(place: string, subject: string): void {
  // The message leaves the value out, because a URL may contain a password.
  if (findRepositoryKind(place) === undefined)
    throw usageError(`${subject} must be ${PLACES}, such as s3:s3.eu-central-1.amazonaws.com/shop`)
}

function isTimezone(timeZone: string): boolean {
  try {
    new Intl.DateTimeFormat('en', { timeZone })
    return /^[a-z]/i.test(timeZone)
  } catch {
    return false
  }
}

/** Returns the request without its keys. Only new settings get this computer's time zone. */
export function toSettings(
  { isOn, backupTo, timezone }: Wish,
  present: ProductionJson,
): Omit<Input<'POST /production'>['body'], 'Credentials'> {
  const isNew = !present.Timezone && !present.BackupTo
  const own = isNew ? new Intl.DateTimeFormat().resolvedOptions().timeZone : undefined
  return {
    // The daemons of the previous version know only the default.
    Production: isOn === undefined ? 'unchanged' : isOn ? undefined : 'off',
    BackupTo: backupTo,
    Timezone: timezone ?? (own && isTimezone(own) ? own : undefined),
  }
}

/** Throws unless the recovery file can be written, if the swarm will have backups. */
export function checkFile({ backupTo, file }: Wish, swarmId: string, hasBackups: boolean): void {
  if (backupTo !== undefined || hasBackups) checkRecoveryPlace(file, swarmId)
  else if (file.path !== undefined)
    throw usageError('--recovery-file needs a repository for backups: add --backup-to')
}

export function listPlanLines({ Changes, Warnings }: ProductionPlanJson): readonly string[] {
  return [...Changes, ...Warnings.map((warning) => `WARNING: ${warning}`)]
}

/** Has one daemon write, read and delete at the destination. */
export async function probe(client: Asker, BackupTo: string, Credentials: string): Promise<void> {
  await client.ask('POST /stored-backups/probe', { body: { BackupTo, Credentials } })
}

/** Stores the settings without a question, so the swarm must have no services that they change. */
export async function applyWish(session: Session, { wish, keys }: Backups): Promise<void> {
  const { client, progress } = session
  const { backupTo, timezone, file } = wish
  const present = await client.ask('GET /production', {})
  // To turn it on again would convert the volumes that an upgrade has left as they were.
  const isOn = wish.isOn === present.Enabled ? undefined : wish.isOn
  if (!isOn && keys === '' && (backupTo ?? timezone ?? file.path) === undefined) {
    if (isOn === false) await client.ask('DELETE /production', {})
    return reportGaps(session)
  }
  const settings = toSettings({ ...wish, isOn }, present)
  const plan = await progress.during('swarm', 'setting up mirrors and backups', () =>
    client.ask('POST /production', { body: { ...settings, Credentials: keys } }),
  )
  for (const line of listPlanLines(plan)) progress.say('swarm', line)
  await secure(session, file)
}

/** Says what the hosts lack, and how the swarm gets backups. A plan has the same warnings. */
async function reportGaps({ client, progress }: Session): Promise<void> {
  const { BackupTo, Warnings = [] } = await client.ask('GET /production', {})
  for (const warning of Warnings) progress.say('swarm', `WARNING: ${warning}`)
  if (BackupTo === undefined) progress.say('swarm', `nothing is backed up yet: ${SET_PLACE}`)
}

/**
 * Saves the recovery file and then waits for a backup, so that a failed backup cannot cost the file.
 * Returns the file's path, or undefined if the swarm has no backups.
 */
export async function secure(session: Session, file: RecoveryPlace): Promise<string | undefined> {
  const { client, progress } = session
  const { Settings, Paused } = await client.ask('GET /backup-schedule', {})
  if (Settings === undefined) return undefined
  const { path, notes } = await saveRecoveryFile(client, file)
  try {
    if (!Paused) await backUp(session)
    else progress.say('swarm', "WARNING: its backups are paused until 'tsswarm backup resume'")
  } catch (error) {
    throw new Error(
      `${messageOf(error)}\nThe settings are stored, and the recovery file is ${path}, but it needs a backup. After the fix, run 'tsswarm backup run'.`,
    )
  }
  for (const note of notes) progress.say('swarm', note)
  return path
}

/** Backs up the swarm, or waits for the backup that an interrupted command has asked for. */
export async function backUp({ client, world, progress }: Session): Promise<void> {
  const run = await progress.during('swarm', 'backing up', async () => {
    const { Running } = await client.ask('GET /backup-schedule', {})
    const { ID: id } =
      Running?.Cause === 'request' ? Running : await client.ask('POST /backup-schedule/run', {})
    const { signal } = new AbortController()
    return waitForRun({ client, world }, { id, signal, pollMs: POLL_MS, show: () => undefined })
  })
  progress.say('swarm', `backup ${run.Backup ?? ''} is stored in ${run.Repository ?? ''}`)
  if (run.MissingImages)
    progress.say('swarm', `WARNING: the backup lacks the images ${run.MissingImages}`)
}
