/**
 * Says whose data a volume's backups hold, and which backups its restore may take. A new series
 * begins when the data is replaced, so that retention spares the backups of the former data.
 */

import type { BackupOwner, RestoreTerms } from '../../../proto/gen/backups.ts'
import type { BackupRetention } from '../../../proto/gen/specs.ts'
import { emptyBackupStatus, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { getBackupSchedule } from '../backup-schedule.ts'
import { listCopiedFrom } from '../stack-settings/copy-marks.ts'

type Consent = Pick<RestoreTerms, 'isAutomatic' | 'allowsForeign' | 'allowsLive'> &
  Partial<Pick<RestoreTerms, 'untilWallMs'>>

export function getBackupOwner(view: View, volume: SwarmVolume | undefined): BackupOwner {
  const [cluster] = view.clusters.list()
  const { series, isContinued } = volume?.backups ?? emptyBackupStatus
  const copiedFrom = listCopiedFrom(volume)
  return { swarmId: cluster?.id ?? '', volumeId: volume?.id ?? '', series, isContinued, copiedFrom }
}

/** A swarm whose backups are paused may be a drill, so no other swarm may take its data unasked. */
export function getNewBackupOwner(view: View, volume: SwarmVolume): BackupOwner {
  const owner = getBackupOwner(view, volume)
  return getBackupSchedule(view).isPaused ? { ...owner, isContinued: false } : owner
}

/** Begins a series for a volume that has just got other data. */
export function withNewSeries(volume: SwarmVolume, isContinued: boolean): SwarmVolume {
  const { backups = emptyBackupStatus, epoch: series } = volume
  return { ...volume, backups: { ...backups, series, isContinued } }
}

/** Begins a series for a volume whose data was replaced within its copy. The series uses up an epoch. */
export function withSeriesInPlace(volume: SwarmVolume): SwarmVolume {
  const { backups } = volume
  const series = volume.lastEpoch + 1
  if (backups === undefined) return volume
  return { ...volume, lastEpoch: series, backups: { ...backups, series, isContinued: true } }
}

/** Returns the retention for the backup under way, unless it could remove the last good backups. */
export function findRetention(volume: SwarmVolume): BackupRetention | undefined {
  const { checkError, checkObstacle, owedWallMs } = volume.backups ?? emptyBackupStatus
  const isInDoubt = checkError !== '' || checkObstacle !== ''
  // A user may have removed the service because its data was damaged.
  return isInDoubt || owedWallMs > 0 ? undefined : volume.operation?.backup?.keep
}

/** Returns which backups the restore of this volume may take. */
export function planRestoreTerms(
  view: View,
  source: SwarmVolume | undefined,
  consent: Consent,
): RestoreTerms {
  const { untilWallMs = 0 } = consent
  const assumesLive = readsLiveFiles(source)
  return {
    ...consent,
    untilWallMs,
    owner: getBackupOwner(view, source),
    assumesLive,
    stack: undefined,
    allowedSources: [],
  }
}

/** Returns whether the volume's newest backup is likely to need consent. Only a node can be sure. */
export function expectsLiveBackup(volume: SwarmVolume): boolean {
  return readsLiveFiles(volume) || volume.backups?.method === 'live'
}

function readsLiveFiles(volume: SwarmVolume | undefined): boolean {
  return (
    Boolean(volume?.settings?.backup?.command.length) &&
    !volume?.hasSnapshots &&
    !volume?.hasBlockFile
  )
}
