/** Derives the secrets that backups need, for the table of claims (`table.ts`). */
import type { BackupSettings } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { listSecretNames } from '../../../rules/volume-settings.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { findNightlyBackup, getProduction, listNightlySecrets } from '../production.ts'

export type SecretClaim = {
  /**
   * The swarm's settings need an `active` secret. A `former` one still opens the backups that were
   * made with it. Absent for a secret of a user.
   */
  readonly ofSwarm: 'active' | 'former' | undefined
  /** The volumes whose backups or restores need it. */
  readonly volumes: Iterable<SwarmVolume>
}

export function findSecretClaim(view: View, name: string): SecretClaim | undefined {
  const [cluster] = view.clusters.list()
  const production = getProduction(view)
  const isAmong = (names: readonly string[]) => names.map(nameKey).includes(nameKey(name))
  const isIn = (backup: BackupSettings | undefined) => isAmong(listSecretNames(backup?.destination))
  const volumes = view.volumes.by('secret', nameKey(name))
  const isNightly = (['volumes', 'swarm'] as const).some((subject) =>
    isIn(findNightlyBackup(production, subject)),
  )
  if (isIn(cluster?.backupSchedule?.settings) || isNightly) return { ofSwarm: 'active', volumes }
  const [first] = volumes
  if (first === undefined) return undefined
  const isFormer =
    nameKey(name).startsWith('tsswarm-') &&
    [...volumes].some(({ settings }) => isAmong(listNightlySecrets(settings?.backup?.destination)))
  return { ofSwarm: isFormer ? 'former' : undefined, volumes }
}
