/** Derives the secrets that belong to the swarm itself, for the table of claims (`table.ts`). */
import type { BackupSettings } from '../../../proto/gen/specs.ts'
import { listSecretNames } from '../../../rules/volume-settings.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { findNightlyBackup, getProduction, listNightlySecrets } from '../production.ts'

/**
 * The keys come from `nameKey`. The swarm's settings need an `active` secret. A `former` one still
 * opens the backups that were made with it, and production settings that return use it again.
 */
export type SecretClaims = ReadonlyMap<string, 'active' | 'former'>

export function newSecretClaims(view: View): SecretClaims {
  const [cluster] = view.clusters.list()
  const production = getProduction(view)
  const namesOf = (backup: BackupSettings | undefined) => listSecretNames(backup?.destination)
  const nightly = (['volumes', 'swarm'] as const).flatMap((subject) =>
    namesOf(findNightlyBackup(production, subject)),
  )
  const ofVolumes = [...view.volumes.list()].flatMap(({ settings }) =>
    listNightlySecrets(settings?.backup?.destination),
  )
  const active = [
    ...namesOf(cluster?.backupSchedule?.settings),
    ...(production.isOn ? nightly : []),
  ]
  return new Map([
    ...[...nightly, ...ofVolumes].map((name) => [nameKey(name), 'former'] as const),
    ...active.map((name) => [nameKey(name), 'active'] as const),
  ])
}
