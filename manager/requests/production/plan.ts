/** Checks a change of the production settings, and creates the secrets that their backups need. */
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import { newId } from '../../../lib/id.ts'
import { trimEndOf } from '../../../lib/trim-end.ts'
import type { ProductionUpdate } from '../../../proto/gen/production.ts'
import { type BackupSettings, emptyAnnotations, emptySecretSpec } from '../../../proto/gen/specs.ts'
import { checkBackupSettings, findRepositoryKind } from '../../../rules/volume-settings.ts'
import { getBackupSchedule } from '../../model/backup-schedule.ts'
import { isHeldBack } from '../../model/cluster-version.ts'
import { findNightlyBackup, getProduction } from '../../model/production.ts'
import { listVersions } from '../../model/references.ts'
import { checkTimezone } from '../../model/schedules/cron.ts'
import type { Withheld } from '../../model/volumes/stated-settings.ts'
import type { Change } from '../../store/change.ts'
import type { HandlerContext } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'
import { putVersion } from '../secrets.ts'

const ID_LENGTH = 8
const OF_BACKUPS: readonly string[] = ['backup', 'hourly'] satisfies readonly Withheld[]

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
  if (isHeldBack(view, 'volume-defaults'))
    throw refusal(
      "the settings for mirrors and backups cannot change during an upgrade: finish it with 'tsswarm upgrade'",
      'failed-precondition',
    )
  checkTimezone(request.timezone)
  const was = getProduction(view)
  const production = {
    ...was,
    isOn: request.onlyBackups ? was.isOn : request.isOn,
    id: was.id || newId(context.random).slice(0, ID_LENGTH),
    backupTo: request.backupTo === '' ? was.backupTo : trimPlace(request.backupTo),
    timezone: request.timezone || was.timezone,
  }
  const [volumes, swarm] = (['volumes', 'swarm'] as const).map((subject) =>
    findNightlyBackup(production, subject),
  )
  const secrets = listSecrets(view, request, [volumes, swarm], context)
  const protectsAll = request.isOn && !request.onlyBackups
  const backsUpAll = protectsAll || request.backupTo !== ''
  return {
    changes: [
      ...secrets,
      ...(backsUpAll ? grantWithheld(view, protectsAll) : []),
      { kind: 'update', table: 'clusters', object: { ...cluster, production } },
    ],
    schedule:
      request.isOn || request.onlyBackups || backsUpAll
        ? chooseSchedule(view, swarm, request)
        : undefined,
  }
}

/** Gives existing volumes the backups that an upgrade has not given them, or all such defaults. */
function grantWithheld(view: View, isAll: boolean): readonly Change[] {
  return [...view.volumes.list()].flatMap((volume): readonly Change[] => {
    const withheld = isAll ? [] : volume.withheld.filter((each) => !OF_BACKUPS.includes(each))
    if (withheld.length === volume.withheld.length) return []
    return [{ kind: 'update', table: 'volumes', object: { ...volume, withheld } }]
  })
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
