/** Answers for a volume what is lost if its home dies now, and how far back a user can go. */
import type { Standby, SwarmVolume } from '../../../proto/gen/volumes.ts'
import { formatLoss } from '../../../rules/loss.ts'
import type { View } from '../../store/view.ts'
import type { Stamp } from '../task.ts'
import { isNodeUp, nameOfNodeId } from './homes.ts'
import { findWritingMs } from './loss.ts'
import { forecastLossMs, getStandby, planFailover } from './promotion.ts'

export type Outlook = {
  /** What brings the data back. Only a `failover` needs no command. */
  readonly rescue: 'failover' | 'standby' | 'backup' | 'none'
  /** The writes of at most this long a time are lost. Undefined if all data is lost. */
  readonly lossMs: number | undefined
  /** The age of the oldest known backup. */
  readonly reachMs: number | undefined
  readonly loss: string
  readonly reach: string
}

export function getOutlook(view: View, volume: SwarmVolume, at: Stamp): Outlook {
  return { ...describeLoss(view, volume, at), ...describeReach(volume, at) }
}

function describeLoss(
  view: View,
  volume: SwarmVolume,
  at: Stamp,
): Pick<Outlook, 'rescue' | 'lossMs' | 'loss'> {
  const automatic = findAutomatic(view, volume, at)
  const [newest] = volume.standbys
    .filter(({ nodeId, snapshot }) => snapshot !== '' && isNodeUp(view, nodeId))
    .toSorted((a, b) => b.takenMs - a.takenMs)
  const standby = automatic ?? newest
  if (standby !== undefined) {
    const lossMs = forecastLossMs(view, volume, standby, at)
    const node = nameOfNodeId(view, standby.nodeId)
    const how = automatic ? `${node} takes over` : `you must promote the standby on ${node}`
    const loss = `at most ${formatLoss(lossMs)} of writes; ${how}`
    return { rescue: automatic ? 'failover' : 'standby', lossMs, loss }
  }
  const savedWallMs = volume.backups?.succeededWallMs ?? 0
  if (savedWallMs === 0) return { rescue: 'none', lossMs: undefined, loss: 'all data' }
  const lossMs = Math.max(0, at.wallMs - savedWallMs)
  const loss = `at most ${formatLoss(lossMs)} of writes; you must restore the backup`
  return { rescue: 'backup', lossMs, loss }
}

function findAutomatic(view: View, volume: SwarmVolume, at: Stamp): Standby | undefined {
  const home = view.nodes.get(volume.nodeId)
  if (!volume.settings?.maxLossMs || home === undefined || home.isAbsencePlanned) return undefined
  const plan = planFailover(view, volume, at)
  if (typeof plan === 'string') return undefined
  const standby = getStandby(volume, plan.target.id)
  const isFenced = plan.volumes.every((each) => findWritingMs(view, each, standby) !== undefined)
  return isFenced ? standby : undefined
}

function describeReach({ backups }: SwarmVolume, at: Stamp): Pick<Outlook, 'reachMs' | 'reach'> {
  if (!backups?.succeededWallMs) return { reachMs: undefined, reach: 'no backup' }
  const { succeededWallMs, oldestWallMs, count, checkedWallMs } = backups
  const reachMs = Math.max(0, at.wallMs - (oldestWallMs || succeededWallMs))
  const kept = count > 1 ? `${count} backups, the oldest` : 'a backup'
  const tried = checkedWallMs > 0 ? '' : '; no restore was tried yet'
  return { reachMs, reach: `${kept} from ${formatLoss(reachMs)} ago${tried}` }
}
