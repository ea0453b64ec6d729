/**
 * Says whose data a volume's backups hold, and which backups its restore may take. A new series
 * begins when the data is replaced, so that retention spares the backups of the former data.
 */
import type { BackupOwner, RestoreTerms } from '../../../proto/gen/backups.ts'
import type { BackupRetention } from '../../../proto/gen/specs.ts'
import { emptyBackupStatus, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import { describeLiveRefusal } from '../../../rules/data/backup-choice.ts'
import type { View } from '../../store/view.ts'
import { getBackupSchedule } from '../backup-schedule.ts'
import { DATA_SAFETY_SINCE, SAFE_DEPLOYMENTS_SINCE, supportsVersion } from '../cluster-version.ts'

type Consent = Pick<RestoreTerms, 'isAutomatic' | 'allowsForeign' | 'allowsLive'> &
  Partial<Pick<RestoreTerms, 'untilWallMs'>>

/** Returns whether the node and all managers know the marks, probes and checks of backups. */
export function knowsBackupMarks(view: View, nodeId: string): boolean {
  const support = view.nodes.get(nodeId)?.description?.volumeSupport
  return support?.listsCopies === true && supportsVersion(view, DATA_SAFETY_SINCE)
}

/** Returns whether the node and all managers know hourly retention, and restores up to a time. */
export function knowsBackupTimes(view: View, nodeId: string): boolean {
  const version = view.nodes.get(nodeId)?.description?.version ?? 0
  return version >= SAFE_DEPLOYMENTS_SINCE && supportsVersion(view, SAFE_DEPLOYMENTS_SINCE)
}

export function getBackupOwner(view: View, volume: SwarmVolume | undefined): BackupOwner {
  const [cluster] = view.clusters.list()
  const { series, isContinued } = volume?.backups ?? emptyBackupStatus
  return { swarmId: cluster?.id ?? '', volumeId: volume?.id ?? '', series, isContinued }
}

/** A swarm whose backups are paused may be a drill, so no other swarm may take its data unasked. */
export function getNewBackupOwner(view: View, volume: SwarmVolume): BackupOwner {
  const owner = getBackupOwner(view, volume)
  return getBackupSchedule(view).isPaused ? { ...owner, isContinued: false } : owner
}

/** Begins a series for a volume that has just got other data. */
export function withNewSeries(view: View, volume: SwarmVolume, isContinued: boolean): SwarmVolume {
  if (!supportsVersion(view, DATA_SAFETY_SINCE)) return volume
  const { backups = emptyBackupStatus, epoch: series } = volume
  return { ...volume, backups: { ...backups, series, isContinued } }
}

/** Returns the retention for the backup under way, unless it could remove the last good backups. */
export function findRetention(view: View, volume: SwarmVolume): BackupRetention | undefined {
  const { series, checkError, checkObstacle, owedWallMs } = volume.backups ?? emptyBackupStatus
  const mixesSeries = series > 0 && !knowsBackupMarks(view, volume.nodeId)
  const isInDoubt = checkError !== '' || checkObstacle !== ''
  const keep = volume.operation?.backup?.keep
  const missesHours = Boolean(keep?.hourly) && !knowsBackupTimes(view, volume.nodeId)
  // A user may have removed the service because its data was damaged.
  return mixesSeries || missesHours || isInDoubt || owedWallMs > 0 ? undefined : keep
}

/** Returns the terms for a restore on the node, none if it would not obey them, or a refusal. */
export function planRestoreTerms(
  view: View,
  source: SwarmVolume | undefined,
  nodeId: string,
  consent: Consent,
): RestoreTerms | string | undefined {
  const assumesLive = readsLiveFiles(source)
  const { untilWallMs = 0 } = consent
  if (untilWallMs > 0 && !(knowsBackupMarks(view, nodeId) && knowsBackupTimes(view, nodeId)))
    return 'a backup is chosen by its time only if the node and all managers are upgraded: upgrade them, or name one with --backup ID'
  if (knowsBackupMarks(view, nodeId))
    return { ...consent, untilWallMs, owner: getBackupOwner(view, source), assumesLive }
  if (source === undefined || !expectsLiveBackup(source) || consent.allowsLive) return undefined
  return describeLiveRefusal('its backup', source.name)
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
