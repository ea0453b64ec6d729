/**
 * Writes into the volumes of an older release what they had, so that no task restarts and no volume
 * is converted. Those releases mixed their defaults into the settings, and noted the defaults in
 * `production.given`. What differs from them is what users have stated.
 */
import { DAY_MS } from '../../lib/clock.ts'
import { isEqual } from '../../lib/equal.ts'
import { newId } from '../../lib/id.ts'
import type { Random } from '../../lib/random.ts'
import { getReplicas } from '../../manager/model/autoscaling/replicas.ts'
import { isGlobal } from '../../manager/model/mode.ts'
import { findNightlyBackup } from '../../manager/model/production.ts'
import { listVersions } from '../../manager/model/references.ts'
import { isPreviewVolume } from '../../manager/model/stack-settings/previews.ts'
import { findVolume, mounterOf } from '../../manager/model/volumes/homes.ts'
import {
  isStated,
  isWithheld,
  restate,
  type SettingKey,
  type Withheld,
} from '../../manager/model/volumes/stated-settings.ts'
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'
import { type Cluster, emptyCluster, type Task } from '../../proto/gen/objects.ts'
import {
  emptyProduction,
  emptyVolumeProduction,
  type Production,
} from '../../proto/gen/production.ts'
import {
  type BackupSettings,
  emptyVolumeSettings,
  type VolumeSettings,
} from '../../proto/gen/specs.ts'
import { emptySwarmVolume, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { isWanted } from '../../proto/task-state.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import { listSecretNames } from '../../rules/volume-settings.ts'

/** Production settings that were stated at this cluster version gave checkpoints and hourly backups. */
const CHECKPOINTS_VERSION = 6

/** Returns the cluster with its production settings. From now on, its tasks wait for their volumes. */
export function migrateCluster(view: View, cluster: Cluster): Cluster {
  const spec = cluster.spec && { ...cluster.spec, waitsForVolumes: true }
  return { ...cluster, spec, production: migrateProduction(view, cluster) }
}

/** A swarm that never had production settings gets them for its new volumes. */
function migrateProduction(view: View, { production }: Cluster): Production {
  if (production === undefined) return { ...emptyProduction, isOn: true }
  // The secrets could be removed while the settings were off. New passwords need new repositories.
  const hasLostSecrets = (['volumes', 'swarm'] as const)
    .flatMap((subject) => listSecretNames(findNightlyBackup(production, subject)?.destination))
    .some((name) => listVersions(view, 'secret', name).length === 0)
  return { ...production, ...(hasLostSecrets && { id: '', backupTo: '' }), statedVersion: 0 }
}

/** It leaves `production.given` in place, so that a second run finds the same. */
export function migrateVolumes(view: View, random: Random): readonly Change[] {
  const [cluster = emptyCluster] = view.clusters.list()
  const former = cluster.production ?? emptyProduction
  const nightly = findNightlyBackup(migrateProduction(view, cluster), 'volumes')
  const unknown = (former.isOn ? [] : listUnknownNames(view)).map((name) => ({
    ...emptySwarmVolume,
    id: newId(random),
    name,
  }))
  const tasks = cluster.spec?.waitsForVolumes ? undefined : groupRunningTasks(view)
  return [...view.volumes.list(), ...unknown].flatMap((volume): readonly Change[] => {
    const withheld = listWithheld(volume, former, nightly)
    const { settings = emptyVolumeSettings, nodeId } = volume
    const checkpoints = settings.checkpoints ?? false
    const strays = (tasks?.get(volume.name) ?? []).filter((task) => task.nodeId !== nodeId)
    const object: SwarmVolume = {
      ...volume,
      settings: withheld.includes('checkpoints') ? { ...settings, checkpoints } : volume.settings,
      stated: findStated(volume, former, nightly),
      withheld,
      strayTaskIds: strays.map(({ id }) => id),
    }
    const kind = view.volumes.get(volume.id) === undefined ? 'create' : 'update'
    return isEqual(object, volume) ? [] : [{ kind, table: 'volumes', object }]
  })
}

/** The managers knew no volumes before cluster version 4, and later none that replicas shared. */
function listUnknownNames(view: View): readonly string[] {
  const mounts = [...view.services.list()]
    .filter((service) => !isGlobal(service))
    .flatMap((service) => {
      const slots = new Set([
        ...Array.from({ length: getReplicas(service) || 1 }, (_, at) => at + 1),
        ...[...view.tasks.by('service', service.id)].map(({ slot }) => slot),
      ])
      return [...slots].flatMap((slot) => listVolumeMounts(mounterOf(service, slot)))
    })
  const names = new Set(mounts.filter(({ isMovable }) => isMovable).map(({ name }) => name))
  return [...names].filter((name) => !findVolume(view, name) && !isPreviewVolume(view, name))
}

function groupRunningTasks(view: View): ReadonlyMap<string, readonly Task[]> {
  const uses = [...view.tasks.list()]
    .filter(({ nodeId, desiredState }) => nodeId !== '' && isWanted(desiredState))
    .filter((task) => !isGlobal(view.services.get(task.serviceId) ?? { spec: undefined }))
    .flatMap((task) => listVolumeMounts(task).map(({ name }) => ({ name, task })))
  const groups = [...Map.groupBy(uses, ({ name }) => name)]
  return new Map(groups.map(([name, each]) => [name, each.map(({ task }) => task)]))
}

function listWithheld(
  { settings }: SwarmVolume,
  { isOn, statedVersion }: Production,
  nightly: BackupSettings | undefined,
): readonly Withheld[] {
  if (isOn && statedVersion >= CHECKPOINTS_VERSION) return []
  return pick([
    ['form', !isOn],
    ['checkpoints', true],
    ['backup', !isOn && nightly !== undefined && settings?.backup === undefined],
    ['hourly', nightly !== undefined && settings?.backup?.everyMs === DAY_MS],
  ])
}

function findStated(
  volume: SwarmVolume,
  former: Production,
  nightly: BackupSettings | undefined,
): VolumeSettings | undefined {
  const { settings = emptyVolumeSettings, declared = emptyVolumeSettings } = volume
  const { given = emptyVolumeSettings, chosen } = volume.production ?? emptyVolumeProduction
  const isChosen = (key: string): boolean => chosen.includes(key) || declared.off.includes(key)
  const hasOwnCopies =
    isChosen('mirrors') ||
    settings.mirrors !== given.mirrors ||
    settings.standbys !== given.standbys ||
    declared.mirrors + declared.standbys > 0
  const hasOwnSnapshots =
    isChosen('snapshots') || settings.snapshots !== given.snapshots || declared.snapshots
  const keys = pick([
    ['size', true],
    ['checkpoints', !isWithheld(volume, 'checkpoints') || isStated(volume, 'checkpoints')],
    ['mirrors', hasOwnCopies],
    ['standbys', hasOwnCopies && (settings.standbys > 0 || declared.off.includes('standbys'))],
    ['snapshots', hasOwnSnapshots],
    ['backup', isChosen('backup') || given.backup !== undefined],
  ])
  // Production settings gave a declared size to the file system that they made later.
  const sizeBytes = settings.sizeBytes || (volume.production ? declared.sizeBytes : 0)
  const ofBackup = listBackupKeys(volume, former, nightly)
  return restate(undefined, { ...settings, sizeBytes }, [...keys, ...ofBackup])
}

function listBackupKeys(
  { settings, declared, production }: SwarmVolume,
  { isOn }: Production,
  nightly: BackupSettings | undefined,
): readonly SettingKey[] {
  const backup = settings?.backup
  if (backup === undefined) return []
  const given = nightly && (production?.given?.backup ?? nightly)
  // A volume that no service used did not follow a change of the address.
  const isGivenPlace = [nightly, isOn ? given : undefined].some((each) =>
    isEqual(each?.destination, backup.destination),
  )
  const hasOwnTimes =
    backup.everyMs !== given?.everyMs ||
    backup.atMs !== given.atMs ||
    Boolean(declared?.backup?.everyMs || declared?.backup?.atMs)
  return pick([
    ['backup.to', !isGivenPlace],
    ['backup.every', hasOwnTimes],
    ['backup.at', hasOwnTimes],
    ['backup.timezone', backup.timezone !== given?.timezone],
    ['backup.keep', !given?.keep || !isEqual(backup.keep, given.keep) || !!declared?.backup?.keep],
    ['backup.stop', !production?.given?.backup?.stop || declared?.backup?.stop === true],
  ])
}

function pick<T extends SettingKey | Withheld>(
  entries: readonly (readonly [T, boolean])[],
): readonly T[] {
  return entries.filter(([, is]) => is).map(([key]) => key)
}
