/**
 * Reads the production settings of the swarm (docs/production.md). `volumes/protection.ts` applies
 * them to volumes.
 */
import { DAY_MS, HOUR_MS } from '../../lib/clock.ts'
import { emptyProduction, type Production } from '../../proto/gen/production.ts'
import {
  type BackupDestination,
  type BackupSettings,
  emptyBackupSettings,
} from '../../proto/gen/specs.ts'
import { findRepositoryKind, listSecretNames } from '../../rules/volume-settings.ts'
import type { View } from '../store/view.ts'

/** The swarm's backup comes last, so that it knows those of the volumes. */
const AT_MS = { volumes: 3 * HOUR_MS, swarm: 4 * HOUR_MS } as const

export function getProduction(view: Pick<View, 'clusters'>): Production {
  const [cluster] = view.clusters.list()
  return cluster?.production ?? emptyProduction
}

/** Returns whether volumes get what costs speed or room: a second copy, checkpoints and growth. */
export function isProduction(view: Pick<View, 'clusters'>): boolean {
  return getProduction(view).isOn
}

/** Returns whether the swarm has an address for backups. */
export function hasBackupAddress(view: Pick<View, 'clusters'>): boolean {
  return getProduction(view).backupTo !== ''
}

/**
 * Returns the nightly backups of the volumes or of the swarm. Each has its own repository and
 * password, because workers get those of the volumes, and the swarm's backups hold every key.
 * `backups/hourly.ts` makes those of most volumes hourly.
 */
export function findNightlyBackup(
  { id, backupTo, timezone }: Production,
  subject: keyof typeof AT_MS,
): BackupSettings | undefined {
  if (backupTo === '') return undefined
  const destination = {
    repository: `${backupTo}/tsswarm-${id}/${subject}`,
    passwordSecret: `tsswarm-${id}-${subject}-password`,
    credentialsSecret: findRepositoryKind(backupTo) === 'folder' ? '' : `tsswarm-${id}-keys`,
  }
  const keep = { last: 3, hourly: 0, daily: 7, weekly: 4, monthly: 6 }
  return {
    ...emptyBackupSettings,
    destination,
    everyMs: DAY_MS,
    atMs: AT_MS[subject],
    timezone,
    keep,
  }
}

/** Returns the secrets of a volume's destination that present or earlier production settings made. */
export function listNightlySecrets(destination: BackupDestination | undefined): readonly string[] {
  const prefix = /\/(tsswarm-\w+)\/volumes$/.exec(destination?.repository ?? '')?.[1]
  if (prefix === undefined) return []
  const made = [`${prefix}-volumes-password`, `${prefix}-keys`]
  return listSecretNames(destination).filter((name) => made.includes(name))
}
