/** Converts a volume that the managers know to its row of the dashboard's overview. */
import { nameOfNodeId } from '../../manager/model/volumes/homes.ts'
import { listVolumeProblems } from '../../manager/model/volumes/problems.ts'
import type { View } from '../../manager/store/view.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { VolumeRow } from './overview.ts'

export function volumeToRow(view: View, volume: SwarmVolume, wallMs: number): VolumeRow {
  const { name, nodeId, settings, usage, operation, backups } = volume
  const report = volume.jobs.find(({ isOfOperation }) => isOfOperation)?.report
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
    Standbys: volume.standbys.map((standby) => ({
      Node: standby.nodeId,
      Taken: standby.snapshot === '' ? 0 : standby.takenWallMs,
    })),
    HasBackupSettings: settings?.backup !== undefined,
    BackupStops: settings?.backup?.stop === true,
    BackedUp: backups?.succeededWallMs ?? 0,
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
    })),
    Problems: listVolumeProblems(view, volume, wallMs).map((problem) => ({
      IsWarning: problem.severity === 'warning',
      StopsTasks: problem.stopsTasks,
      Message: problem.message,
      Advice: problem.advice,
    })),
  }
}
