/** Checks a change of the production settings, and creates the secrets that their backups need. */
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import { newId } from '../../../lib/id.ts'
import { trimEndOf } from '../../../lib/trim-end.ts'
import { emptyProduction, type ProductionUpdate } from '../../../proto/gen/production.ts'
import { type BackupSettings, emptyAnnotations, emptySecretSpec } from '../../../proto/gen/specs.ts'
import { checkBackupSettings, findRepositoryKind } from '../../../rules/volume-settings.ts'
import { getBackupSchedule } from '../../model/backup-schedule.ts'
import { findNightlyBackup, getProduction } from '../../model/production.ts'
import { listVersions } from '../../model/references.ts'
import { checkTimezone } from '../../model/schedules/cron.ts'
import type { Change } from '../../store/change.ts'
import type { HandlerContext } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'
import { putVersion } from '../secrets.ts'

const ID_LENGTH = 8

export type ProductionPlan = {
  readonly changes: readonly Change[]
  /** The new settings for the swarm's own backups. A schedule that a user has set stays. */
  readonly schedule: BackupSettings | undefined
}

export function planProduction(
  view: View,
  request: ProductionUpdate,
  context: HandlerContext,
): ProductionPlan {
  const [cluster] = view.clusters.list()
  if (cluster?.spec === undefined) throw refusal('the swarm is not ready yet', 'unavailable')
  const was = getProduction(view)
  if (!request.isOn) {
    const object = { ...cluster, production: { ...was, isOn: false } }
    const changes = was.isOn ? [{ kind: 'update', table: 'clusters', object } as const] : []
    return { changes, schedule: undefined }
  }
  checkTimezone(request.timezone)
  const kept = hasLostPasswords(view) ? { ...emptyProduction, timezone: was.timezone } : was
  const production = {
    isOn: true,
    id: kept.id || newId(context.random).slice(0, ID_LENGTH),
    backupTo: request.backupTo === '' ? kept.backupTo : trimPlace(request.backupTo),
    timezone: request.timezone || kept.timezone,
    statedVersion: 0,
  }
  const [volumes, swarm] = (['volumes', 'swarm'] as const).map((subject) =>
    findNightlyBackup(production, subject),
  )
  const secrets = listSecrets(view, request, [volumes, swarm], context)
  const spec = { ...cluster.spec, waitsForVolumes: true }
  return {
    changes: [
      ...secrets,
      { kind: 'update', table: 'clusters', object: { ...cluster, spec, production } },
    ],
    schedule: chooseSchedule(view, swarm, request),
  }
}

/** Returns the place without a slash at its end. Throws if it cannot hold a repository. */
export function trimPlace(backupTo: string): string {
  const place = trimEndOf(backupTo, '/')
  if (findRepositoryKind(place) === undefined)
    throw refusal(
      'the repository of the backups must be s3:HOST/BUCKET[/PATH], sftp:USER@HOST:PATH or /PATH',
    )
  return place
}

/** The secrets can be removed while the settings are off. New passwords need new repositories. */
function hasLostPasswords(view: View): boolean {
  return (['volumes', 'swarm'] as const).some((subject) => {
    const name = findNightlyBackup(getProduction(view), subject)?.destination?.passwordSecret
    return name !== undefined && listVersions(view, 'secret', name).length === 0
  })
}

function listSecrets(
  view: View,
  { credentials }: ProductionUpdate,
  backups: readonly (BackupSettings | undefined)[],
  context: HandlerContext,
): readonly Change[] {
  const exists = (name: string): boolean => listVersions(view, 'secret', name).length > 0
  const put = (name: string, data: Uint8Array): readonly Change[] => {
    const spec = { ...emptySecretSpec, annotations: { ...emptyAnnotations, name }, data }
    return putVersion(view, 'secret', spec, context).changes
  }
  const keys = backups[0]?.destination?.credentialsSecret ?? ''
  if (keys === '' && credentials.length > 0)
    throw refusal('only a repository on S3 or SFTP takes keys: name one with --backup-to')
  if (keys !== '' && credentials.length === 0 && !exists(keys))
    throw refusal('a destination on S3 or SFTP needs its keys')
  const passwords = backups.flatMap((backup) => {
    if (backup?.destination === undefined) return []
    checkBackupSettings(backup)
    const name = backup.destination.passwordSecret
    // Anybody who may create secrets could have prepared one with the name of a new password.
    if (exists(name) && getProduction(view).backupTo !== '') return []
    return put(name, new TextEncoder().encode(newId(context.random) + newId(context.random)))
  })
  return [...passwords, ...(credentials.length > 0 ? put(keys, credentials) : [])]
}

function chooseSchedule(
  view: View,
  nightly: BackupSettings | undefined,
  { timezone }: ProductionUpdate,
): BackupSettings | undefined {
  const { settings } = getBackupSchedule(view)
  if (settings === undefined || nightly === undefined) return nightly
  const former = findNightlyBackup(getProduction(view), 'swarm')
  if (!isEqual(settings.destination, former?.destination)) return undefined
  const zone = settings.everyMs > 0 ? timezone || settings.timezone : ''
  return { ...settings, destination: nightly.destination, timezone: zone }
}
