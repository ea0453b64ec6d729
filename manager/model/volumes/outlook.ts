/** Answers for a volume what is lost if its home dies now, and how far back a user can go. */
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import {
  type BackupStatus,
  emptyBackupStatus,
  type Standby,
  type SwarmVolume,
} from '../../../proto/gen/volumes.ts'
import { formatLoss } from '../../../rules/data/loss.ts'
import { formatUnsynced, UNSYNCED_MS } from '../../../rules/data/unsynced.ts'
import type { View } from '../../store/view.ts'
import { findDatabaseFlaw } from '../backups/databases.ts'
import type { Stamp } from '../task.ts'
import { hasOwnBackup } from './backups.ts'
import { isInDoubt } from './copies.ts'
import { isNodeLost, isNodeUp, nameOfNodeId } from './homes.ts'
import { getUnsyncedMs, isWritingBound } from './loss.ts'
import { hasCompleteMirror } from './mirror-link.ts'
import { forecastLossMs, getStandby, keepsQuorumWithout, planFailover } from './promotion.ts'

export type Outlook = {
  /** What brings the data back. Only a `failover` needs no command. */
  readonly rescue: 'failover' | 'standby' | 'backup' | 'none'
  /** The writes of at most this long a time are lost. Undefined if all data is lost. */
  readonly lossMs: number | undefined
  /** Whether a complete mirror has each synced write. A `lossMs` of 0 then means that the others have no bound. */
  readonly isMirrored?: boolean
  /** The age of the oldest known backup. */
  readonly reachMs: number | undefined
  readonly loss: string
  readonly reach: string
}

const FAILED_CHECK = 'the last check of the backups has failed'

export function getOutlook(view: View, volume: SwarmVolume, at: Stamp): Outlook {
  return { ...describeLoss(view, volume, at), ...describeReach(volume, at) }
}

function describeLoss(
  view: View,
  volume: SwarmVolume,
  at: Stamp,
): Pick<Outlook, 'rescue' | 'lossMs' | 'isMirrored' | 'loss'> {
  if (isInDoubt(volume)) return { rescue: 'none', lossMs: undefined, loss: 'an unknown amount' }
  const mirrorId = volume.mirror?.nodeId ?? ''
  if (hasCompleteMirror(volume) && !isNodeLost(view, mirrorId)) {
    const plan = planFailover(view, volume, at)
    const node = nameOfNodeId(view, mirrorId)
    const lossMs = getUnsyncedMs(view, volume)
    const lost = formatUnsynced(lossMs) + explainBound(lossMs, nameOfNodeId(view, volume.nodeId))
    const isHeld = typeof plan === 'string'
    const how = isHeld
      ? `, but ${node} does not take over, because ${plan}`
      : `; ${node} takes over${volume.users.length === 0 ? ' once a service uses it' : ''}`
    return { rescue: isHeld ? 'standby' : 'failover', lossMs, isMirrored: true, loss: lost + how }
  }
  const automatic = findAutomatic(view, volume, at)
  const [newest] = volume.standbys
    .filter(({ nodeId, snapshot }) => snapshot !== '' && isNodeUp(view, nodeId))
    .toSorted((a, b) => b.takenMs - a.takenMs)
  const standby = automatic ?? newest
  if (standby !== undefined) {
    const lossMs = forecastLossMs(view, volume, standby, at)
    const node = nameOfNodeId(view, standby.nodeId)
    const hasQuorum = !isNodeUp(view, volume.nodeId) || keepsQuorumWithout(view, volume.nodeId)
    const first = hasQuorum ? '' : 'recover the managers, and '
    const how = automatic
      ? `${node} takes over`
      : `you must ${first}promote the ${volume.mirror ? 'outdated mirror' : 'standby'} on ${node}`
    const loss = `at most ${formatLoss(lossMs)} of writes; ${how}`
    return { rescue: automatic ? 'failover' : 'standby', lossMs, loss }
  }
  const backups = volume.backups ?? emptyBackupStatus
  // A restore passes over empty backups, and only the oldest of the others has a known time.
  const savedWallMs = backups.isEmpty ? backups.oldestWallMs : backups.succeededWallMs
  if (savedWallMs === 0) return { rescue: 'none', lossMs: undefined, loss: 'all data' }
  const flaw =
    findFlaw(backups) ??
    (findDatabaseFlaw(view, volume) && 'the backups of its database may be corrupt')
  if (flaw) return { rescue: 'none', lossMs: undefined, loss: `all data, because ${flaw}` }
  // The wall clock can go back.
  const lossMs = Math.max(0, at.wallMs - savedWallMs, at.now - (backups.succeededMs || at.now))
  const caveats = [
    backups.method === 'live' ? ', whose files were changing while they were read' : '',
    volume.settings?.backup?.exclude.length ? '; it lacks the excluded files' : '',
    backups.place === 'other-disk' ? '; it is on another disk of the same host' : '',
  ]
  const loss = `at most ${formatLoss(lossMs)} of writes; you must restore the backup${caveats.join('')}`
  return { rescue: 'backup', lossMs, loss }
}

function explainBound(boundMs: number, home: string): string {
  if (boundMs === 0) return ` (until you upgrade ${home})`
  return boundMs > UNSYNCED_MS ? ' (a disk or the link is too slow for the usual 1s)' : ''
}

function findFlaw({ checkError, place, isOfOtherData }: BackupStatus): string | undefined {
  if (checkError !== '') return FAILED_CHECK
  if (isOfOtherData) return 'the present data has no backup yet'
  return place === 'own-disk' ? 'the backups are on the same disk' : undefined
}

function findAutomatic(view: View, volume: SwarmVolume, at: Stamp): Standby | undefined {
  const home = view.nodes.get(volume.nodeId)
  if (!volume.settings?.maxLossMs || home === undefined || home.isAbsencePlanned) return undefined
  const plan = planFailover(view, volume, at)
  if (typeof plan === 'string') return undefined
  const standby = getStandby(volume, plan.target.id)
  const isFenced = plan.volumes.every((each) => isWritingBound(view, each, standby))
  return isFenced ? standby : undefined
}

function describeReach(volume: SwarmVolume, at: Stamp): Pick<Outlook, 'reachMs' | 'reach'> {
  const { succeededWallMs, oldestWallMs, count, checkedWallMs, checkError, isEmpty } =
    volume.backups ?? emptyBackupStatus
  const firstWallMs = oldestWallMs || (isEmpty ? 0 : succeededWallMs)
  if (firstWallMs === 0)
    return { reachMs: undefined, reach: `no backup${isEmpty ? ' with data' : ''}` }
  if (checkError !== '') return { reachMs: undefined, reach: `unknown, because ${FAILED_CHECK}` }
  const reachMs = Math.max(0, at.wallMs - firstWallMs)
  const kept = count > 1 ? `${count} backups, the oldest` : 'a backup'
  const tried = checkedWallMs > 0 ? '' : '; no restore was tried yet'
  const isElsewhere =
    volume.settings?.backup !== undefined && succeededWallMs > 0 && !hasOwnBackup(volume)
  const place = isElsewhere ? ', at the former destination: a restore needs --from' : ''
  return { reachMs, reach: `${kept} from ${formatReach(reachMs)} ago${place}${tried}` }
}

/** Rounds down, so that the text promises no older backup than there is. */
export function formatReach(ms: number): string {
  if (ms >= 2 * DAY_MS) return `${Math.floor(ms / DAY_MS)} days`
  if (ms >= 2 * HOUR_MS) return `${Math.floor(ms / HOUR_MS)} hours`
  if (ms >= 2 * MINUTE_MS) return `${Math.floor(ms / MINUTE_MS)} minutes`
  return ms >= MINUTE_MS ? 'a minute' : 'a moment'
}
