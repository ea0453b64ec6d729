/**
 * Gives a volume the best protection that the hosts allow, if the swarm has production settings.
 * The result is stored as the volume's own settings, so it stays when those settings end. A key that
 * a user changes or turns off is that user's from then on. `size.ts` lets the volume grow.
 */
import { isEqual } from '../../../lib/equal.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { emptyVolumeProduction } from '../../../proto/gen/production.ts'
import {
  type BackupSettings,
  emptyBackupSettings,
  emptyVolumeSettings,
  type VolumeSettings,
} from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { getFirstBytes } from '../../../rules/data/growth.ts'
import { needsSnapshots, wantsFileSystem } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { type GivenBackup, withGivenSchedule } from '../backups/hourly.ts'
import { matchesPlacement } from '../outdated-task.ts'
import { findNightlyBackup, getProduction } from '../production.ts'
import { isPreviewVolume } from '../stack-settings/previews.ts'
import { isInDoubt } from './copies.ts'
import { mergeBackup } from './declared-settings.ts'
import { findClaimError, isHomeLost, listGroup, listUserServices } from './homes.ts'
import { getRoomOf } from './size.ts'
import { findMissingTool } from './targets.ts'

type Form = Pick<VolumeSettings, 'mirrors' | 'standbys' | 'snapshots'>

const PLAIN: Form = { mirrors: 0, standbys: 0, snapshots: false }

/** Returns the volume with the settings that production gives it now. */
export function protect(
  view: View,
  volume: SwarmVolume,
  isUsed: boolean = volume.users.length > 0,
): SwarmVolume {
  const production = getProduction(view)
  const { settings = emptyVolumeSettings, declared = emptyVolumeSettings } = volume
  const { given = emptyVolumeSettings, sizeBytes } = volume.production ?? emptyVolumeProduction
  const nightly = findNightlyBackup(production, 'volumes')
  const applies = production.isOn && isUsed && !isPreviewVolume(view, volume.name)
  if (!applies || isBusy(view, volume)) return withDestination(volume, nightly)
  const chosen = listChosen(volume)
  const hasForm = volume.hasBlockFile || volume.hasSnapshots
  const firstBytes = getFirstBytes(volume.usage?.usedBytes ?? 0)
  const ownBytes = settings.sizeBytes || declared.sizeBytes
  const neededBytes = ownBytes || Math.max(firstBytes, volume.usage?.capacityBytes ?? 0)
  const isEnded = chosen.includes('backup') && settings.backup === undefined
  const best = chooseForm(view, volume, chosen, neededBytes)
  // Snapshots alone serve only backups, and getting them would stop the tasks for nothing.
  const isBackedUp = settings.backup !== undefined || (nightly !== undefined && !isEnded)
  const form = { ...best, snapshots: best.snapshots && (isBackedUp || settings.snapshots) }
  const formed = { ...settings, ...form }
  const completed = chooseBackup(volume, formed, isEnded ? undefined : nightly)
  const backup = withGivenSchedule(view, { ...volume, settings: formed }, completed)
  const next: VolumeSettings = {
    ...formed,
    sizeBytes: wantsFileSystem(formed) ? ownBytes : 0,
    intervalMs: form.standbys && settings.intervalMs,
    maxLossMs: form.standbys && settings.maxLossMs,
    backup: backup.settings,
  }
  return {
    ...volume,
    settings: isEqual(next, emptyVolumeSettings) ? volume.settings : next,
    production: {
      given: { ...given, ...form, backup: backup.given },
      chosen,
      sizeBytes: hasForm ? sizeBytes || getFormerBytes(volume, form, neededBytes) : firstBytes,
    },
  }
}

/** Returns whether a change of any node can give the volume better protection. */
export function lacksMirror({ production, settings }: SwarmVolume): boolean {
  return production !== undefined && !settings?.mirrors && !production.chosen.includes('mirrors')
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

/** A declaration may leave the destination to the production settings, also while they cannot act. */
function withDestination(volume: SwarmVolume, nightly: BackupSettings | undefined): SwarmVolume {
  const { settings } = volume
  if (settings?.backup === undefined || settings.backup.destination !== undefined) return volume
  const backup = nightly && mergeBackup(nightly, settings.backup, volume.declared?.off ?? [])
  return { ...volume, settings: { ...settings, backup } }
}

/** A file system that is there keeps its size, and gives it to the one that replaces it. */
function getFormerBytes({ hasBlockFile }: SwarmVolume, form: Form, neededBytes: number): number {
  return form.mirrors > 0 && !hasBlockFile ? neededBytes : 0
}

function listChosen({ settings, declared, production }: SwarmVolume): readonly string[] {
  const { given = emptyVolumeSettings, chosen = [] } = production ?? {}
  const { mirrors, standbys, snapshots, backup } = settings ?? emptyVolumeSettings
  const isDeclared = Boolean(declared?.mirrors || declared?.standbys)
  const isChanged = {
    mirrors: mirrors !== given.mirrors || standbys !== given.standbys || isDeclared,
    snapshots: snapshots !== given.snapshots || !!declared?.snapshots,
    backup: backup === undefined && given.backup !== undefined,
  }
  return Object.entries(isChanged)
    .filter(([key, is]) => is || chosen.includes(key) || declared?.off.includes(key))
    .map(([key]) => key)
}

/** The form that a volume has is never taken back. One that it still waits for can be. */
function chooseForm(
  view: View,
  volume: SwarmVolume,
  chosen: readonly string[],
  neededBytes: number,
): Form {
  const { mirrors, standbys, snapshots } = volume.settings ?? emptyVolumeSettings
  const present = { mirrors, standbys, snapshots }
  if (mirrors > 0 && (volume.hasBlockFile || chosen.includes('mirrors'))) return present
  if (chosen.includes('mirrors') && (standbys > 0 || chosen.includes('snapshots'))) return present
  const best = findBestForm(view, volume, neededBytes)
  const copies = chosen.includes('mirrors') ? PLAIN : best
  const keepsStandbys = volume.hasSnapshots && standbys > 0 && copies.mirrors === 0
  return {
    mirrors: copies.mirrors,
    standbys: keepsStandbys ? standbys : copies.standbys,
    snapshots: chosen.includes('snapshots')
      ? snapshots
      : (snapshots && volume.hasSnapshots) ||
        (best.snapshots && copies.mirrors + copies.standbys === 0),
  }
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
  { production, declared }: SwarmVolume,
  formed: VolumeSettings,
  nightly: BackupSettings | undefined,
): GivenBackup {
  const given = production?.given?.backup
  const own = formed.backup
  const isOurs = [undefined, given?.destination, nightly?.destination].some((each) =>
    isEqual(each, own?.destination),
  )
  const { destination = own?.destination, timezone = '' } = nightly ?? {}
  const completed = own?.destination ? own : mergeBackup(nightly, own, declared?.off ?? [])
  if (completed === undefined) return { settings: undefined, given: undefined }
  const isZoneOurs = isOurs && completed.everyMs > 0 && completed.timezone === given?.timezone
  const running = {
    ...completed,
    ...(isOurs && { destination }),
    ...(isZoneOurs && nightly && { timezone }),
    stop: completed.stop && (!given?.stop || declared?.backup?.stop === true),
  }
  const stop = needsSnapshots(running) && !wantsFileSystem(formed)
  return {
    settings: running.destination && { ...running, stop: running.stop || stop },
    given: { ...(nightly ?? given ?? emptyBackupSettings), stop },
  }
}
