/**
 * Says which volumes are backed up together, and what their nodes must know of that
 * (docs/contributing/backup-sets.md). `manager/volumes/backups` takes such a set through its stages.
 */
import { type BackupPart, type BackupStage, emptyBackupPart } from '../../../proto/gen/backups.ts'
import type { BackupSettings } from '../../../proto/gen/specs.ts'
import type { SwarmVolume, VolumeOperation } from '../../../proto/gen/volumes.ts'
import { getSetKey, newCheckpointId } from '../../../rules/data/checkpoints.ts'
import type { Round } from '../../store/round.ts'
import type { View } from '../../store/view.ts'
import { canSnapshot, listSet } from '../checkpoints/sets.ts'
import { isHeldBack } from '../cluster-version.ts'
import { findDueWallMs } from '../volumes/backups.ts'
import { getPresentMarks } from './code.ts'
import { refusesOwnDisk } from './databases.ts'

const WITH_JOB: readonly BackupStage[] = ['sending', 'comparing']
const WITHOUT_SNAPSHOT: readonly BackupStage[] = ['gathering', 'sent', 'complete']

export function getStage(operation: VolumeOperation | undefined): BackupStage {
  return operation?.backupPart?.stage ?? 'sending'
}

/** Returns whether the operation is a backup that has no job now, and cannot end yet. */
export function isBetweenJobs(operation: VolumeOperation | undefined): boolean {
  return ![...WITH_JOB, 'complete'].includes(getStage(operation))
}

/** Returns whether the volume's backup is under way only because another volume of its set needs one. */
export function isForOthers(volume: SwarmVolume): boolean {
  const { backupPart, startedWallMs = 0 } = volume.operation ?? {}
  if (backupPart === undefined || isStandIn(volume)) return false
  return startedWallMs < (findDueWallMs(volume) ?? Infinity)
}

/** Returns the set for which the volume's home must keep a snapshot, or ''. */
export function getHeldSetId({ operation }: SwarmVolume): string {
  const setId = operation?.backupPart?.marks?.setId ?? ''
  return WITHOUT_SNAPSHOT.includes(getStage(operation)) ? '' : setId
}

/**
 * Returns the other volumes of the stack whose backups belong to those of this one. They all read
 * snapshots, and go to one repository at the same times.
 */
export function listPartners(
  view: View,
  volume: SwarmVolume,
  backup: BackupSettings | undefined = volume.settings?.backup,
): readonly SwarmVolume[] {
  const key = findShareKey(volume, volume.settings?.backup)
  const { stop, command = [], destination } = backup ?? {}
  const isOwn = destination?.repository === volume.settings?.backup?.destination?.repository
  if (key === undefined || !isOwn || stop || command.length > 0) return []
  return listSet(view, getSetKey(volume)).filter(
    (each) => each.id !== volume.id && findShareKey(each, each.settings?.backup) === key,
  )
}

/** Returns whether the managers and the homes of these volumes know sets. */
export function canFormSet(view: View, volumes: readonly SwarmVolume[]): boolean {
  const isKnown = ({ nodeId }: SwarmVolume): boolean =>
    view.nodes.get(nodeId)?.description?.volumeSupport?.backupSets === true
  return volumes.length > 1 && !isHeldBack(view, 'backup-sets') && volumes.every(isKnown)
}

/** Returns what each backup of a new set begins with. */
export function newSetPart(
  { view, wallMs, random }: Pick<Round, 'view' | 'wallMs' | 'random'>,
  first: SwarmVolume,
  all: readonly SwarmVolume[],
): BackupPart {
  const members = new Map(all.map(({ id }) => [id, '']))
  const marks = { ...getPresentMarks(view, first), setId: newCheckpointId(wallMs, random), members }
  return { ...emptyBackupPart, stage: 'holding', marks }
}

/** Returns whether the volume's backup takes the place of a checkpoint, so that tasks may wait for it. */
export function isStandIn({ checkpoints }: SwarmVolume): boolean {
  return checkpoints?.round?.step === 'backup'
}

export function namePartners(view: View, volume: SwarmVolume): ReadonlyMap<string, string> {
  return new Map(listPartners(view, volume).map(({ id, name }) => [id, name]))
}

/** Returns what the order of the volume's backup says about its stack and its place. */
export function toOrderedPart(view: View, volume: SwarmVolume): BackupPart {
  const { stage, marks = getPresentMarks(view, volume) } =
    volume.operation?.backupPart ?? emptyBackupPart
  const partners = namePartners(view, volume)
  return { stage, marks, partners, refusesOwnDisk: refusesOwnDisk(view, volume) }
}

function findShareKey(volume: SwarmVolume, backup: BackupSettings | undefined): string | undefined {
  if (backup?.destination === undefined || backup.stop || backup.command.length > 0)
    return undefined
  if (!canSnapshot(volume) || volume.users.length === 0) return undefined
  return JSON.stringify([
    backup.destination.repository,
    backup.everyMs,
    backup.atMs,
    backup.timezone,
  ])
}
