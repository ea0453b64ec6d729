/** Converts a volume that the managers know to its row of the dashboard's overview. */
import { formatBytes, formatMilliseconds } from '../../lib/amount.ts'
import { isHomeLost, nameOfNodeId } from '../../manager/model/volumes/homes.ts'
import { getLossMs } from '../../manager/model/volumes/loss.ts'
import { listVolumeProblems } from '../../manager/model/volumes/problems.ts'
import type { View } from '../../manager/store/view.ts'
import {
  emptyBackupSettings,
  emptyVolumeSettings,
  type VolumeSettings,
} from '../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { formatLoss } from '../../rules/data/loss.ts'
import { describeLoss, describeOrigin } from '../shape/volumes/volume-copies.ts'
import { describeOutlook } from '../shape/volumes/volume-outlook.ts'
import type { VolumeRow } from './overview.ts'

export function volumeToRow(view: View, volume: SwarmVolume, wallMs: number): VolumeRow {
  const { name, nodeId, settings, usage, operation, backups } = volume
  const report = volume.jobs.find(({ isOfOperation }) => isOfOperation)?.report
  const { Protection, AtRisk, IfHomeDies, GoingBack } = describeOutlook(view, volume, wallMs)
  return {
    Name: name,
    Labels: Object.fromEntries(volume.labels),
    Home: nodeId,
    IsPerNode:
      settings?.perNode === true ||
      (volume.users.length === 0 && volume.otherServiceIds.length > 0),
    Users: [
      ...new Set([...volume.users.map(({ serviceId }) => serviceId), ...volume.otherServiceIds]),
    ].filter((id) => view.services.get(id) !== undefined),
    Used: usage?.measuredWallMs ? usage.usedBytes : undefined,
    Capacity: usage?.capacityBytes ?? 0,
    Outlook: { Protection, AtRisk, IfHomeDies, GoingBack },
    Standbys: volume.standbys.map((standby) => ({
      Node: standby.nodeId,
      Taken: standby.snapshot === '' ? 0 : standby.takenWallMs,
      Loss:
        isHomeLost(view, volume) && standby.snapshot !== ''
          ? formatLoss(getLossMs(view, volume, standby, { now: view.timeMs, wallMs }))
          : '',
    })),
    Copies: volume.copies.map((copy) => ({
      Node: copy.nodeId,
      Epoch: copy.epoch,
      Origin: describeOrigin(copy),
      Since: copy.sinceWallMs,
      State: copy.isDiscarded ? 'discarded' : copy.untilMs === undefined ? 'kept' : 'expiring',
      IsComplete: copy.reason !== 'unfinished' && copy.snapshot === '',
    })),
    Settings: listSettings(settings ?? emptyVolumeSettings),
    HasBackupSettings: settings?.backup !== undefined,
    BackupStops: settings?.backup?.stop === true,
    BackedUp: backups?.succeededWallMs ?? 0,
    Checked: backups?.checkedWallMs ?? 0,
    Operation: operation && {
      Kind: operation.kind,
      Phase: operation.phase,
      Node: operation.nodeId,
      Bytes: report?.bytes ?? 0,
      Total: report?.totalBytes ?? 0,
    },
    Outcomes: volume.outcomes.map((outcome) => ({
      ID: outcome.id,
      Kind: outcome.kind,
      Cause: outcome.cause,
      Node: nameOfNodeId(view, outcome.toNodeId),
      Ended: outcome.endedWallMs,
      Err: outcome.error,
      Loss: describeLoss(outcome),
    })),
    Problems: listVolumeProblems(view, volume, wallMs).map((problem) => ({
      IsWarning: problem.severity === 'warning',
      StopsTasks: problem.stopsTasks,
      Message: problem.message,
      Advice: problem.advice,
    })),
  }
}

function listSettings(settings: VolumeSettings): VolumeRow['Settings'] {
  const { sizeBytes, standbys, intervalMs, maxLossMs, singleWriter, backup } = settings
  const { everyMs, atMs, timezone, timeoutMs, exclude, checkEveryMs } =
    backup ?? emptyBackupSettings
  const duration = (ms = 0): string => (ms === 0 ? '' : formatMilliseconds(ms))
  const time = `${new Date(atMs).toISOString().slice(11, 16)} ${timezone || 'UTC'}`
  return Object.entries({
    Size: sizeBytes === 0 ? '' : formatBytes(sizeBytes),
    Standbys: String(standbys || ''),
    Interval: duration(intervalMs),
    'Max loss': duration(maxLossMs),
    'Single writer': String(singleWriter ?? ''),
    'Backup to': backup?.destination?.repository ?? '',
    'Backup every': everyMs === 0 ? '' : `${duration(everyMs)}, from ${time}`,
    'Backup timeout': duration(timeoutMs),
    'Backup excludes': exclude.join(', '),
    'Check every': checkEveryMs === 0 ? 'never' : duration(checkEveryMs),
  }).filter(([, value]) => value !== '')
}
