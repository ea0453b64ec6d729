/** Judges the backups of a volume, and the swarm's own backup that a restore of them needs. */
import { formatMilliseconds } from '../../../lib/amount.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { emptyBackupStatus, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import { wantsFileSystem } from '../../../rules/volume-settings.ts'
import { getBackupSchedule, isScheduleOverdue } from '../backup-schedule.ts'
import { findDatabaseFlaw } from '../backups/databases.ts'
import { isPassingFailure } from '../backups/hourly.ts'
import { hasBackupAddress } from '../production.ts'
import { findLastingObstacle } from '../volumes/backup-checks.ts'
import { FOLLOW_MS, getKnownWallMs, hasOwnBackup, isBackupOverdue } from '../volumes/backups.ts'
import { formatReach, type Outlook } from '../volumes/outlook.ts'
import { isTurnedOff } from '../volumes/stated-settings.ts'
import { findMissingTool } from '../volumes/targets.ts'
import type { Finding, Weakness } from './finding.ts'
import type { Survey } from './survey.ts'

const SET_DESTINATION = 'tsswarm swarm update --backup-to REPOSITORY'
const PERIODS = new Map([
  [HOUR_MS, 'hourly'],
  [DAY_MS, 'daily'],
])
const FLAWS = { live: 'may be corrupt', 'own-disk': 'on its own disk' } as const
const RESUME = {
  Kind: 'backup',
  Message:
    'all backups are paused since the swarm was restored: resume them unless this is a drill',
  Command: 'tsswarm backup resume',
}

export function judgeBackups(survey: Survey, volume: SwarmVolume, { reachMs }: Outlook): Finding {
  const { isEmpty, checkError, checkObstacle } = volume.backups ?? emptyBackupStatus
  const weakness = findWeakness(survey, volume)
  const pending =
    weakness === undefined && !hasOwnBackup(volume)
      ? `the first backup of volume ${volume.name}`
      : undefined
  const flaw = reachMs === undefined ? undefined : findDatabaseFlaw(survey.view, volume)
  if (flaw !== undefined) return { backups: { ms: -2, text: FLAWS[flaw] }, weakness }
  if (reachMs !== undefined && checkObstacle !== '') {
    const note = `The backups of volume ${volume.name} will be checked again: ${checkObstacle}`
    return {
      backups: { ms: 0, text: 'not checked' },
      weakness,
      pending,
      ...(!weakness && { note }),
    }
  }
  if (reachMs !== undefined) {
    const text = reachMs < 2 * MINUTE_MS ? 'just begun' : `${formatReach(reachMs)} back`
    const everyMs = volume.settings?.backup?.everyMs
    return { backups: { ms: reachMs, text, everyMs }, weakness, pending }
  }
  if (pending !== undefined) return { backups: { ms: -1, text: 'being set up' }, pending }
  // A volume without data loses nothing, so it does not hide the backups of the others.
  if (isEmpty && weakness === undefined) return { backups: { ms: Infinity, text: 'no data yet' } }
  return { backups: { ms: -2, text: checkError === '' ? 'none' : 'damaged' }, weakness }
}

/** Says how far back the backups of all volumes go, and how often the rarest of them are made. */
export function describeBackups(findings: readonly Finding[]): string {
  const all = findings.flatMap((each) => each.backups ?? []).sort((a, b) => a.ms - b.ms || 0)
  const [least] = all
  const periods = all.flatMap(({ everyMs }) => everyMs ?? [])
  if (least?.everyMs === undefined || periods.includes(0)) return least?.text ?? ''
  const everyMs = Math.max(...periods)
  const period = formatMilliseconds(everyMs).replace(/(?<=[hm])(?:0m)?0s$/, '')
  return `${least.text}, ${PERIODS.get(everyMs) ?? `every ${period}`}`
}

function findWeakness({ view, sight }: Survey, volume: SwarmVolume): Weakness | undefined {
  const { name, settings, declared } = volume
  const { error, checkError, place, isOfOtherData } = volume.backups ?? emptyBackupStatus
  const found = (text: string, Command: string): Weakness => ({
    Kind: 'backup',
    Message: `volume ${name} ${text}`,
    Command,
  })
  const update = `tsswarm volume update ${name}`
  const again = `tsswarm volume backup ${name}`
  const stop = wantsFileSystem(settings) ? '' : ' --backup-stop'
  const elsewhere = `${update} --backup-to REPOSITORY --password-secret SECRET`
  if (settings?.backup === undefined) {
    if (!isTurnedOff(volume, 'backup')) return found('has no backups', SET_DESTINATION)
    return {
      ...found('has its backups turned off', `${elsewhere} --backup-interval 24h${stop}`),
      Compose: declared?.off.includes('backup')
        ? `volume ${name}: remove "backup: false" from its x-tsswarm`
        : undefined,
    }
  }
  if (settings.backup.everyMs === 0)
    return found('has no scheduled backups', `${update} --backup-interval 24h`)
  if (getBackupSchedule(view).isPaused) return RESUME
  const home = view.nodes.get(volume.nodeId)
  if (home?.description?.volumeSupport?.restic === false)
    return found(`cannot be backed up, because ${findMissingTool(home, ['restic'])}`, again)
  if (error !== '' && !isPassingFailure(volume))
    return found(`could not be backed up: ${error}`, again)
  if (checkError !== '') return found(`has backups that failed their check: ${checkError}`, again)
  const obstacle = findLastingObstacle(volume)
  if (obstacle !== undefined) return found(`has backups that cannot be checked: ${obstacle}`, again)
  if (isOfOtherData) return found('has no backup of its present data', again)
  if (isBackupOverdue(volume, sight.wallMs)) return found('has an overdue backup', again)
  if (findDatabaseFlaw(view, volume) === 'live')
    return found('holds a database whose files change during its backups', `${update} --snapshots`)
  if (!hasOwnBackup(volume) || place !== 'own-disk') return undefined
  const isGiven = hasBackupAddress(view) && declared?.backup?.destination === undefined
  return found('has its backups on its own disk', isGiven ? SET_DESTINATION : elsewhere)
}

/** The result has `backups` if the swarm has no backup that knows those of the volume. */
export function judgeSwarmBackup({ view, sight }: Survey, volume: SwarmVolume): Finding {
  if (volume.settings?.backup === undefined && !volume.backups?.succeededWallMs) return {}
  if (!sight.seesSwarmBackups)
    return { note: "A restore on new hosts needs the swarm's own backup, which you may not read." }
  const schedule = getBackupSchedule(view)
  const { settings, succeeded, failed, failures, run, isPaused } = schedule
  const sinceWallMs = getKnownWallMs(volume)
  const isMisplaced = succeeded?.result?.place === 'own-disk'
  // Until the volume has a backup, the swarm's has nothing to know.
  const isKnown = (succeeded?.startedWallMs ?? 0) >= sinceWallMs || !volume.backups?.succeededWallMs
  if (succeeded !== undefined && isKnown && !isMisplaced) return {}
  const isDue = succeeded
    ? hasBackupAddress(view) && sight.wallMs < sinceWallMs + FOLLOW_MS
    : !isScheduleOverdue(schedule, sight.wallMs)
  // A change of the leader ends a backup, and the next attempt usually succeeds.
  const isUnderWay = run !== undefined && failures <= 1
  if (settings?.everyMs && (isUnderWay || (isDue && !failed)) && !isPaused && !isMisplaced)
    return { backups: { ms: -1, text: 'being set up' }, pending: "the swarm's own backup" }
  const backups = { ms: -1, text: 'not of the swarm' }
  if (isPaused) return { backups, weakness: RESUME }
  const cause = isMisplaced
    ? "its last one is on a manager's own disk"
    : (failed?.result?.error ?? (succeeded ? 'its last one is older' : 'it has none'))
  return {
    backups,
    weakness: {
      Kind: 'swarm-backup',
      Message: `the backups of volumes need a backup of the swarm, which holds their passwords: ${cause}`,
      Command: settings === undefined || isMisplaced ? SET_DESTINATION : 'tsswarm backup run',
    },
  }
}
