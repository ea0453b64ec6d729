/** Validates what a service declares about its volumes. */

import { isEqual } from '../../lib/equal.ts'
import { refusal, withErrorContext } from '../../lib/errors.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import {
  asInProduction,
  checkVolumeSettings,
  listSecretNames,
  needsHome,
  wantsMirror,
} from '../../rules/volume-settings.ts'
import { getMostReplicas } from '../model/autoscaling/replicas.ts'
import { CLAIMS } from '../model/claims/table.ts'
import { findNightlyBackup, getProduction } from '../model/production.ts'
import { listVersions } from '../model/references.ts'
import { checkTimezone } from '../model/schedules/cron.ts'
import { listPasswordUsers } from '../model/volumes/backups.ts'
import { findContradiction, listLeftOut } from '../model/volumes/declared-settings.ts'
import { listMissingVolumes } from '../model/volumes/external.ts'
import { findDeclaration, findVolume, listMounted, mounterOf } from '../model/volumes/homes.ts'
import { findUnfencedVolume, withKeptFence } from '../model/volumes/kept-fence.ts'
import { findMirrorObstacle } from '../model/volumes/targets.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'

/** The managers store an object for each of these volumes. */
const SLOT_VOLUMES_MAX = 2_000

/** Throws if the replicas would have too many volumes of their own. */
export function checkSlotVolumes(spec: ServiceSpec): void {
  const mounts = listVolumeMounts(mounterOf({ id: 'service', spec }, 1))
  const { mode } = spec
  const slots =
    mode?.kind === 'replicatedJob' ? mode.replicatedJob.totalCompletions : getMostReplicas(spec)
  const count = slots * mounts.filter(({ isPerSlot, isMovable }) => isPerSlot && isMovable).length
  if (count > SLOT_VOLUMES_MAX)
    throw refusal(
      `the slots of a service may have at most ${SLOT_VOLUMES_MAX} volumes of their own, not ${count}: use fewer replicas or volumes`,
    )
}

export function checkDeclarations(spec: ServiceSpec): void {
  if (spec.volumes.length === 0) return
  const mounts = listVolumeMounts(mounterOf({ id: 'service', spec }, 1))
  const seen = new Set<string>()
  for (const { source, settings } of spec.volumes)
    withErrorContext(`volume ${source}`, () => {
      const mount = mounts.find((each) => each.source === source)
      if (mount === undefined) throw refusal('the service does not mount it')
      if (seen.has(source)) throw refusal('it is declared twice')
      seen.add(source)
      if (settings !== undefined) checkVolumeSettings(asInProduction(settings))
      checkTimezone(settings?.backup?.timezone)
      if (needsHome(settings) && !mount.isMovable)
        throw refusal(
          'mirrors, snapshots, standbys and backups need a home, and a volume has none if it has driver options or a name per node or task',
        )
      const isGlobal = spec.mode?.kind === 'global' || spec.mode?.kind === 'globalJob'
      if (needsHome(settings) && isGlobal)
        throw refusal(
          'mirrors, snapshots, standbys and backups need a home, which a global service lacks',
        )
      if (settings?.maxLossMs && !spec.task?.disconnect?.stopAfterMs)
        throw refusal('max-loss needs --disconnect-stop-after, or two tasks could write at once')
    })
}

/** Drops the stored declarations whose mounts an update removes. Most clients do not know them. */
export function withoutUnmounted(before: ServiceSpec, spec: ServiceSpec): ServiceSpec {
  const sources = new Set(spec.task?.container?.mounts.map(({ source }) => source))
  const volumes = spec.volumes.filter(
    (each) => sources.has(each.source) || !before.volumes.some((old) => isEqual(old, each)),
  )
  return volumes.length === spec.volumes.length ? spec : { ...spec, volumes }
}

/**
 * Returns the spec with the fence that the kept settings of its volumes need. Throws if it
 * contradicts these settings. `before` is undefined for a new service.
 */
export function keepProtection(
  view: View,
  before: Service | undefined,
  asked: ServiceSpec,
): ServiceSpec {
  const isDeclaredAnew = !isEqual(before?.spec?.volumes ?? [], asked.volumes)
  if (isDeclaredAnew) checkComplete(view, asked)
  for (const { volume, declared } of isDeclaredAnew
    ? listMounted(view, { id: before?.id ?? '', spec: asked })
    : []) {
    const reason = findContradiction(volume, declared)
    if (reason === undefined) continue
    const ends = listLeftOut({ ...volume, declared }).map(({ end }) => `"${end}"`)
    throw refusal(
      `volume ${volume.name}: ${reason}; settings that are left out stay in force until you end them with ${ends.join(', ')} or 'tsswarm volume update'`,
    )
  }
  if (isDeclaredAnew) checkNewMirrors(view, before, asked)
  const spec = withKeptFence(view, before, asked)
  const name = findUnfencedVolume(view, before, spec)?.name
  if (name !== undefined)
    throw refusal(
      `volume ${name}: its max-loss stays in force and needs a fence, which start-first or the service's disconnect settings exclude: change those, or end it with "max_loss: 0" or 'tsswarm volume update ${name} --max-loss 0'`,
    )
  return spec
}

/** A declaration may leave out only what the swarm gives. */
function checkComplete(view: View, spec: ServiceSpec): void {
  const { isOn, backupTo } = getProduction(view)
  for (const { source, settings } of spec.volumes)
    withErrorContext(`volume ${source}`, () => {
      const lacksPlace = settings?.backup !== undefined && !settings.backup.destination
      if (lacksPlace && backupTo === '')
        throw refusal(
          'its backups have no repository: add "to" and "password_secret", or give the swarm one with \'tsswarm swarm update --backup-to REPOSITORY\'',
        )
      if (settings !== undefined && !isOn)
        checkVolumeSettings(lacksPlace ? { ...settings, backup: undefined } : settings)
    })
}

function checkNewMirrors(view: View, before: Service | undefined, spec: ServiceSpec): void {
  for (const mount of listVolumeMounts(mounterOf({ id: before?.id ?? '', spec }, 1))) {
    const volume = findVolume(view, mount.name)
    if (!wantsMirror(findDeclaration({ spec }, mount)?.settings) || wantsMirror(volume?.settings))
      continue
    const obstacle = findMirrorObstacle(view, volume?.nodeId ?? '')
    if (obstacle !== undefined)
      throw refusal(`volume ${mount.name} cannot get a mirror, because ${obstacle}`)
  }
}

/** Returns a volume with data whose backups need the secret, even if no service mounts it now. */
export function findBackedUpVolume(view: View, secretName: string): string | undefined {
  return [...(CLAIMS.secrets(view, secretName)?.volumes ?? [])].find(
    ({ settings, nodeId, copies, isForgotten }) =>
      (nodeId !== '' || copies.length > 0) &&
      !isForgotten &&
      listSecretNames(settings?.backup?.destination).some(
        (each) => each.toLowerCase() === secretName.toLowerCase(),
      ),
  )?.name
}

/** Throws one error for all external volumes of these services that no node has. */
export function checkExternalVolumes(view: View, ...specs: readonly ServiceSpec[]): void {
  const names = listMissingVolumes(view, specs)
  const [name] = names
  if (name === undefined) return
  throw refusal(
    names.length === 1
      ? `volume ${name}: it is external, but no node has it: run "tsswarm volume create ${name}" on the node that is to hold it, restore it from a backup, or remove "external"`
      : `the volumes ${names.join(', ')} are external, but no node has them: run "tsswarm volume create NAME" for each on the node that is to hold it, restore them from backups, or remove "external"`,
  )
}

/** Returns the names of the secrets that the backups of the service's volumes need. */
export function listBackupSecrets(spec: ServiceSpec | undefined): readonly string[] {
  return (spec?.volumes ?? []).flatMap(({ settings }) =>
    listSecretNames(settings?.backup?.destination),
  )
}

export function checkBackupSecrets(view: View, spec: ServiceSpec): void {
  const missing = listBackupSecrets(spec).filter((name) => !listVersions(view, 'secret', name)[0])
  if (missing.length > 0) throw refusal(`secret for backups not found: ${missing.join(', ')}`)
}

/** Throws if the backups of the swarm, or of a volume that a service mounts, need the secret. */
export function checkUnusedByBackups(view: View, secretName: string): void {
  const { ofSwarm, volumes = [] } = CLAIMS.secrets(view, secretName) ?? {}
  if (ofSwarm === 'active')
    throw refusal(`secret '${secretName}' is in use by the backups of the swarm`)
  for (const { name, settings, users } of volumes) {
    const names = listSecretNames(settings?.backup?.destination).map((each) => each.toLowerCase())
    const isMounted = users.some(({ serviceId }) => view.services.get(serviceId) !== undefined)
    if (isMounted && names.includes(secretName.toLowerCase()))
      throw refusal(`secret '${secretName}' is in use by the backups of volume ${name}`)
  }
}

/** Returns what keeps a user from removing the password of a volume that no service mounts. */
export function findPasswordGuard(view: View, secretName: string): string | undefined {
  const volumes = listPasswordUsers(view, secretName)
  const name = volumes.find(({ nodeId, copies }) => nodeId !== '' || copies.length > 0)?.name
  return name && `first end them with 'tsswarm volume update ${name} --no-backup'`
}

/** Throws if no backup of a volume could be read without the secret. */
export function checkRemovablePassword(view: View, secretName: string): void {
  const guard = findPasswordGuard(view, secretName)
  if (guard !== undefined)
    throw refusal(
      `secret '${secretName}' is in use by the backups of a volume, which cannot be read without it: ${guard}`,
    )
}

/** Throws if a new value of the secret would stop the backups of the swarm. */
export function checkReplaceablePassword(view: View, secretName: string): void {
  const nightly = findNightlyBackup(getProduction(view), 'swarm')?.destination?.passwordSecret
  if (nameKey(secretName) === nightly)
    throw refusal(
      `secret '${secretName}' is the password of the swarm's backups, which the recovery file holds: to use another, create a new secret, and run 'tsswarm backup update --to NEW_REPOSITORY --password-secret NEW_SECRET'`,
    )
}
