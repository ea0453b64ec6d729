/**
 * Finds the backups of a volume that have not failed, but would not bring its data back.
 * `problems.ts` reports them, beside the failed and the overdue ones.
 */
import { DAY_MS, HOUR_MS } from '../../../lib/clock.ts'
import type { RepositoryPlace } from '../../../proto/gen/backups.ts'
import { emptyBackupStatus, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { findVolumeStack } from '../backups/code.ts'
import { findPruneError } from '../backups/prune.ts'
import { listRevisions } from '../stacks.ts'
import { findCheckWallMs, findLastingObstacle, getCheckDelayDays } from './backup-checks.ts'
import { hasOwnBackup, isBackupOverdue } from './backups.ts'
import { findUsersDatabase } from './databases.ts'

type Found = {
  readonly severity: 'problem' | 'warning'
  readonly message: string
  readonly advice: string
  readonly stopsTasks: false
}
type Check = (view: View, volume: SwarmVolume, wallMs: number) => readonly Found[]

const CHECK_LATE_DAYS = 2

/** A scheduled backup that hangs is reported as overdue. */
const checkHanging: Check = (_view, volume, wallMs) => {
  const { name, jobs, operation } = volume
  const job = jobs.find(({ kind }) => kind === 'backup' || kind === 'probe')
  if (job === undefined || wallMs < job.startedWallMs + HOUR_MS) return []
  if (isBackupOverdue(volume, wallMs) || (job.report?.bytes && !operation?.stopsTasks)) return []
  return [
    problem(
      `the backup of volume ${name} has ${job.report?.bytes ? 'kept its tasks stopped' : 'read nothing'} for over an hour`,
      `if it hangs, end it with 'tsswarm volume cancel ${name}'`,
    ),
  ]
}

/** A volume for uploads can stay empty for months. A database writes its files when it first starts. */
const checkEmpty: Check = (view, volume) => {
  const { name, backups } = volume
  if (!hasOwnBackup(volume) || !backups?.isEmpty) return []
  const isOld = backups.succeededWallMs >= backups.scheduledWallMs + HOUR_MS
  const database = isOld ? findUsersDatabase(view, volume) : ''
  // Redis is often a cache that saves nothing.
  const lacksDatabase = database !== '' && database !== 'Redis'
  if (backups.count === 0 && !lacksDatabase) return []
  const surprise = backups.count > 0 ? 'earlier ones do' : `it is the folder of ${database}`
  return [
    problem(
      `the last backup of volume ${name} holds no data, although ${surprise}`,
      `check that the volume is mounted where its service writes; when it has data, run 'tsswarm volume backup ${name}'`,
    ),
  ]
}

/** Nothing can repair this, so it is listed for a day. */
const checkVanished: Check = (_view, { name, backups }, wallMs) => {
  if (!backups?.vanishedWallMs || wallMs > backups.vanishedWallMs + DAY_MS) return []
  return [
    problem(
      `the earlier backups of volume ${name} were missing from their repository`,
      'unless you have deleted them, check that every node reaches the same folder or bucket',
    ),
  ]
}

/** Only a user can tell whether the services work with such data, so this is listed for a day, or until a deployment. */
const checkPairing: Check = (view, volume, wallMs) => {
  const { name, outcomes } = volume
  const { facts, endedWallMs = 0 } = outcomes.findLast(({ kind }) => kind === 'restore') ?? {}
  if (!(facts?.misfit || facts?.returnedRevision) || wallMs > endedWallMs + DAY_MS) return []
  const stack = findVolumeStack(volume) ?? ''
  if ((listRevisions(view, stack)[0]?.history[0]?.createdMs ?? 0) > endedWallMs) return []
  if (facts.misfit)
    return [
      problem(
        `volume ${name} may not fit its services since its restore, because ${facts.misfit}`,
        `deploy the Compose file of that time, or choose other data with 'tsswarm volume backups ${name}'`,
      ),
    ]
  const message = `stack ${stack} went back to revision ${facts.returnedRevision}, which has written the restored data of volume ${name}`
  return [{ ...problem(message, 'deploy its newest version again'), severity: 'warning' }]
}

const checkPlace: Check = (_view, volume) => {
  const { repository, place } = volume.backups ?? emptyBackupStatus
  return hasOwnBackup(volume) ? listMisplaced(`volume ${volume.name}`, repository, place) : []
}

const checkTrial: Check = (view, volume, wallMs) => {
  const { name, backups } = volume
  if (findCheckWallMs(view, volume) === undefined) return []
  if (backups?.checkError)
    return [
      problem(
        `the backups of volume ${name} failed their check: ${backups.checkError}`,
        `no old backup is removed meanwhile: remove the cause, and run 'tsswarm volume backup ${name}', after which the check is repeated`,
      ),
    ]
  const obstacle = findLastingObstacle(volume)
  if (obstacle !== undefined)
    return [
      problem(
        `the backups of volume ${name} cannot be checked: ${obstacle}`,
        `no damage was found, and no old backup is removed meanwhile: remove the cause, and run 'tsswarm volume backup ${name}', after which the check is repeated`,
      ),
    ]
  if (getCheckDelayDays(view, volume, wallMs) < CHECK_LATE_DAYS) return []
  const message = `the check of the backups of volume ${name} is overdue`
  return [{ ...problem(message, 'check that its home is up'), severity: 'warning' }]
}

const checkPrune: Check = (view, volume, wallMs) => {
  const error = findPruneError(view, volume, wallMs)
  if (error === undefined) return []
  const found = problem(
    `old backups could not be removed from the repository of volume ${volume.name}: ${error}`,
    'remove the cause, and the swarm tries again within a day; the repository grows meanwhile',
  )
  return [{ ...found, severity: 'warning' }]
}

export const BACKUP_CHECKS: Readonly<Record<string, Check>> = {
  'hanging-backup': checkHanging,
  'empty-backup': checkEmpty,
  'vanished-backups': checkVanished,
  'restored-code': checkPairing,
  'misplaced-backup': checkPlace,
  'backup-check': checkTrial,
  'backup-prune': checkPrune,
}

/** Another disk may outlive its host, or be attached over the network, so it is only a warning. */
export function listMisplaced(
  subject: string,
  repository: string,
  place: RepositoryPlace,
): readonly Found[] {
  if (place === 'remote') return []
  const isOwn = place === 'own-disk'
  const found = problem(
    `the last backup of ${subject} is on ${isOwn ? 'the' : 'another'} disk of the node that made it, in ${repository}, and ${isOwn ? 'would' : 'may'} be lost with that node`,
    'mount a folder of another machine there, or use SFTP or S3, and make a new backup',
  )
  return [isOwn ? found : { ...found, severity: 'warning' }]
}

export function problem(message: string, advice: string): Found {
  return { severity: 'problem', message, advice, stopsTasks: false }
}
