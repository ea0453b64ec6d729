/**
 * Derives the settings of a volume. What users have stated holds (`stated-settings.ts`). Each other
 * key gets the best default that the swarm and its hosts allow, but a form or a backup that the
 * volume has is never taken back. `size.ts` lets the volume grow.
 */
import { isEqual } from '../../../lib/equal.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { emptyVolumeProduction } from '../../../proto/gen/production.ts'
import {
  type BackupSettings,
  emptyVolumeSettings,
  type VolumeSettings,
} from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { getFirstBytes } from '../../../rules/data/growth.ts'
import { needsSnapshots, wantsFileSystem } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { needsSnapshotForDatabase } from '../backups/databases.ts'
import { withDefaultSchedule } from '../backups/hourly.ts'
import { isHeldBack } from '../cluster-version.ts'
import { matchesPlacement } from '../outdated-task.ts'
import { findNightlyBackup, getProduction } from '../production.ts'
import { isPreviewVolume } from '../stack-settings/previews.ts'
import { isInDoubt } from './copies.ts'
import { mergeBackup } from './declared-settings.ts'
import { findClaimError, isHomeLost, listGroup, listUserServices } from './homes.ts'
import { getRoomOf } from './size.ts'
import { choosesCopies, isStated, isTurnedOff, isWithheld } from './stated-settings.ts'
import { findMissingTool } from './targets.ts'

type Form = Pick<VolumeSettings, 'mirrors' | 'standbys' | 'snapshots'>

const PLAIN: Form = { mirrors: 0, standbys: 0, snapshots: false }

/** Returns the volume with the settings that are in force now, and with the size that they need. */
export function deriveSettings(
  view: View,
  volume: SwarmVolume,
  isUsed: boolean = volume.users.length > 0,
): SwarmVolume {
  const production = getProduction(view)
  const { settings: had = emptyVolumeSettings, stated = emptyVolumeSettings } = volume
  const nightly = findNightlyBackup(production, 'volumes')
  // Only the migration finds out what users have stated about a volume that is stored already.
  const isHeld = isHeldBack(view, 'volume-defaults')
  const isUnread = isHeld && (volume.meta !== undefined || !production.isOn)
  const mayChange = isUsed && !isUnread && !isPreviewVolume(view, volume.name)
  const lacksPoints = isWithheld(volume, 'checkpoints') ? false : undefined
  const checkpoints = isHeld ? had.checkpoints : (stated.checkpoints ?? lacksPoints)
  if (!mayChange || isBusy(view, volume))
    return withSettings(volume, { ...had, checkpoints, backup: completeBackup(volume, nightly) })

  const isOffered = !isTurnedOff(volume, 'backup') && !isWithheld(volume, 'backup')
  const backup = completeBackup(volume, nightly) ?? (isOffered ? nightly : undefined)
  const firstBytes = getFirstBytes(volume.usage?.usedBytes ?? 0)
  const neededBytes = stated.sizeBytes || Math.max(firstBytes, volume.usage?.capacityBytes ?? 0)
  const improves = production.isOn && !isWithheld(volume, 'form')
  const form = improves ? chooseForm(view, volume, neededBytes, backup !== undefined) : getForm(had)
  const snapshots =
    form.snapshots || (!wantsFileSystem({ ...had, ...form }) && guardsDump(view, volume, backup))
  const formed = { ...had, ...form, snapshots }
  const derived = withSettings(volume, {
    ...formed,
    sizeBytes: wantsFileSystem(formed) ? stated.sizeBytes : 0,
    intervalMs: form.standbys && had.intervalMs,
    maxLossMs: form.standbys && had.maxLossMs,
    checkpoints,
    backup: backup && chooseBackup({ ...volume, settings: formed }, backup, nightly),
  })

  const hasForm = volume.hasBlockFile || volume.hasSnapshots
  const getsForm = production.isOn && wantsFileSystem(formed) && !hasForm
  if (!improves && !getsForm && volume.production === undefined) return derived
  const { sizeBytes: grownBytes } = volume.production ?? emptyVolumeProduction
  const sizeBytes = hasForm ? grownBytes || getFormerBytes(volume, form, neededBytes) : firstBytes
  return { ...derived, production: { ...emptyVolumeProduction, sizeBytes } }
}

/** Returns whether the volume gets a mirror as soon as the hosts allow one. */
export function lacksMirror(volume: SwarmVolume): boolean {
  const isOpen = !choosesCopies(volume) && !isWithheld(volume, 'form')
  return volume.production !== undefined && !volume.settings?.mirrors && isOpen
}

/** Returns whether a database gets snapshots, because a command alone would not make its backups whole. */
function guardsDump(view: View, volume: SwarmVolume, backup: BackupSettings | undefined): boolean {
  if (!backup?.everyMs || isStated(volume, 'snapshots')) return false
  if (!needsSnapshotForDatabase(view, volume, backup)) return false
  const neededBytes = getFirstBytes(volume.usage?.usedBytes ?? 0)
  return findBestForm(view, volume, neededBytes).snapshots
}

function withSettings(volume: SwarmVolume, settings: VolumeSettings): SwarmVolume {
  return isEqual(settings, volume.settings ?? emptyVolumeSettings)
    ? volume
    : { ...volume, settings }
}

function isBusy(view: View, volume: SwarmVolume): boolean {
  const { operation, needsRestore, isRestoreDue } = volume
  return (
    (operation !== undefined && operation.kind !== 'backup') ||
    needsRestore ||
    isRestoreDue ||
    isInDoubt(volume) ||
    isHomeLost(view, volume)
  )
}

/** A declaration may leave the destination, and all else that it does not name, to the swarm. */
function completeBackup(
  { settings, stated }: SwarmVolume,
  nightly: BackupSettings | undefined,
): BackupSettings | undefined {
  const backup = settings?.backup
  if (backup === undefined || backup.destination !== undefined) return backup
  return nightly && mergeBackup(nightly, backup, stated?.off ?? [])
}

/** A file system that is there keeps its size, and gives it to the one that replaces it. */
function getFormerBytes({ hasBlockFile }: SwarmVolume, form: Form, neededBytes: number): number {
  return form.mirrors > 0 && !hasBlockFile ? neededBytes : 0
}

function getForm({ mirrors, standbys, snapshots }: VolumeSettings): Form {
  return { mirrors, standbys, snapshots }
}

/** The form that a volume has is never taken back. One that it still waits for can be. */
function chooseForm(
  view: View,
  volume: SwarmVolume,
  neededBytes: number,
  isBackedUp: boolean,
): Form {
  const had = getForm(volume.settings ?? emptyVolumeSettings)
  const hasOwnCopies = choosesCopies(volume)
  if (had.mirrors > 0 && (volume.hasBlockFile || hasOwnCopies)) return had
  if (hasOwnCopies && (had.standbys > 0 || isStated(volume, 'snapshots'))) return had
  const best = findBestForm(view, volume, neededBytes)
  const mirrors = hasOwnCopies ? 0 : best.mirrors
  const keepsStandbys = volume.hasSnapshots && had.standbys > 0 && mirrors === 0
  const newStandbys = hasOwnCopies || isTurnedOff(volume, 'standbys') ? 0 : best.standbys
  const standbys = keepsStandbys ? had.standbys : newStandbys
  if (isStated(volume, 'snapshots')) return { mirrors, standbys, snapshots: had.snapshots }
  // Snapshots alone serve only backups, and getting them would stop the tasks for nothing.
  const needsThem = mirrors + standbys === 0 && best.snapshots && (isBackedUp || had.snapshots)
  return { mirrors, standbys, snapshots: needsThem || (had.snapshots && volume.hasSnapshots) }
}

function findBestForm(view: View, volume: SwarmVolume, neededBytes: number): Form {
  const { nodeId, claim, hasBlockFile, hasSnapshots } = volume
  if (hasBlockFile) return { ...PLAIN, mirrors: 1 }
  // The home may have failed for lack of room, and the first task must not wait for that.
  if (claim?.isFirstUse && findClaimError(volume) !== undefined) return PLAIN
  const group = listGroup(view, volume)
  const services = listUserServices(view, group)
  // A node that is down or drained counts too. Its return would otherwise stop the tasks once more.
  const nodes = [...view.nodes.list()].filter(
    (node) => node.id === nodeId || services.every((each) => matchesPlacement(each, node)),
  )
  const count = (tool: 'mirrors' | 'btrfs'): number => {
    const isMade = (node: Node): boolean => tool === 'btrfs' && hasSnapshots && node.id === nodeId
    const fit = nodes.filter(
      (node) =>
        findMissingTool(node, [tool, 'rsync']) === undefined &&
        (isMade(node) || getRoomOf(node) >= neededBytes),
    )
    return nodeId === '' || fit.some(({ id }) => id === nodeId) ? fit.length : 0
  }
  // The volumes of a task fail over together, which a mirror and a standby cannot do.
  const isBesideStandby = group.some(
    (each) => each.id !== volume.id && each.settings?.standbys && !lacksMirror(each),
  )
  const withBtrfs = count('btrfs')
  const mirrors = Number(!isBesideStandby && count('mirrors') > 1)
  return { mirrors, standbys: Number(mirrors === 0 && withBtrfs > 1), snapshots: withBtrfs > 0 }
}

/** Without a file system of its own, a volume is consistent only while its tasks are stopped. */
function chooseBackup(
  volume: SwarmVolume,
  backup: BackupSettings,
  nightly: BackupSettings | undefined,
): BackupSettings {
  const mustStop = needsSnapshots({ ...backup, stop: false }) && !wantsFileSystem(volume.settings)
  const own = { ...backup, stop: mustStop || isStated(volume, 'backup.stop') }
  if (nightly === undefined) return own
  if (isStated(volume, 'backup.to')) return withDefaultSchedule(volume, own, nightly)
  const hasOwnZone = own.everyMs === 0 || isStated(volume, 'backup.timezone')
  const { timezone } = hasOwnZone ? own : nightly
  return withDefaultSchedule(
    volume,
    { ...own, destination: nightly.destination, timezone },
    nightly,
  )
}
