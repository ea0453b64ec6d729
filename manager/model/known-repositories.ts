/**
 * Says where a backup must find a repository. A share that is gone leaves an empty folder behind, and
 * a new repository there would hide that the earlier backups are out of reach.
 */
import type { BackupSchedule } from '../../proto/gen/backup-schedule.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { findRepositoryKind } from '../../rules/volume-settings.ts'
import type { View } from '../store/view.ts'
import { CLAIMS } from './claims/table.ts'
import { SAFE_DEPLOYMENTS_SINCE, supportsVersion } from './cluster-version.ts'

/** Returns whether all managers can store that a user lets a destination start again. */
export function knowsRepositories(view: View): boolean {
  return supportsVersion(view, SAFE_DEPLOYMENTS_SINCE)
}

/** Returns whether the volume's backup under way must not create its repository. */
export function expectsRepository(view: View, volume: SwarmVolume): boolean {
  const { operation, nodeId } = volume
  const destination = operation?.backup?.destination
  if (destination === undefined || operation?.startsAgain || !knowsRepositories(view)) return false
  const { repository, passwordSecret } = destination
  const isServer = findRepositoryKind(repository) !== 'folder'
  // A folder on a node's disk says nothing about other nodes. Older versions reported no place.
  const hasSeen = ({ backups }: SwarmVolume): boolean =>
    backups?.repository === repository &&
    (isServer ||
      backups.nodeId === nodeId ||
      (backups.method !== 'unknown' && backups.place === 'remote'))
  return [volume, ...(CLAIMS.secrets(view, passwordSecret)?.volumes ?? [])].some(hasSeen)
}

/** Returns the same for the backup of the swarm that is under way. */
export function expectsSwarmRepository(view: View, { run, succeeded }: BackupSchedule): boolean {
  if (run === undefined || run.startsAgain || !knowsRepositories(view)) return false
  return (
    succeeded?.repository === run.repository &&
    (succeeded.nodeId === run.nodeId || succeeded.result?.place === 'remote')
  )
}
