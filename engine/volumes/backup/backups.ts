/**
 * The interfaces to the backups of volumes and of swarms (docs/backups.md). They know folders and
 * streams, but no homes and no managers.
 */
import type { StoredBackup } from '../../../proto/gen/container-streams.ts'
import type { BackupRetention } from '../../../proto/gen/specs.ts'
import type { BackupAccess } from '../../../proto/gen/volumes.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import type { OpenInput } from './whole-input.ts'

export type BackupRequest = {
  readonly access: BackupAccess
  readonly name: string
  readonly volumeId: string
  /** The files to back up. A path that stays the same lets the next backup skip unchanged files. */
  readonly folder: string
  /** Applies to this volume's backups after the new one has succeeded. Undefined keeps all. */
  readonly keep: BackupRetention | undefined
}

export type RestoreRequest = {
  readonly access: BackupAccess
  /** The name of the volume that was backed up. */
  readonly name: string
  /** The id of a backup or its beginning, or empty for the newest backup. */
  readonly snapshot: string
  /** An empty folder. It gets the files, and the owner and mode of the volume's top folder. */
  readonly folder: string
}

export type BackupResult = { readonly snapshot: string; readonly bytes: number }

export type ListRequest = Pick<RestoreRequest, 'access' | 'name'>

export interface Backups {
  /** Lists the backups of all volumes that had this name, oldest first. */
  list(request: ListRequest, signal: AbortSignal): Promise<readonly StoredBackup[]>
  backUp(request: BackupRequest, options: JobOptions): Promise<BackupResult>
  restore(request: RestoreRequest, options: JobOptions): Promise<BackupResult>
  /** Describes the removals of old backups that have failed after their jobs had ended. */
  listWarnings(): readonly string[]
}

export type SwarmBackupRequest = {
  readonly access: BackupAccess
  readonly swarmId: string
  readonly series: string
  /** Is asked after the backup has succeeded. It applies only to the backups of this series. */
  readonly findRetention: () => BackupRetention | undefined
  /** Opens the backup file. Each attempt calls it anew. */
  readonly open: OpenInput
}

export type StoredSwarmBackup = StoredBackup & { readonly swarmId: string }

export interface StoredSwarmBackups {
  backUpSwarm(request: SwarmBackupRequest, signal: AbortSignal): Promise<BackupResult>
  /** Lists the backups of all swarms in the repository, oldest first. */
  listSwarmBackups(access: BackupAccess, signal: AbortSignal): Promise<readonly StoredSwarmBackup[]>
  /** Returns the file of a listed backup. The stream throws unless the file is complete. */
  readSwarmBackup(access: BackupAccess, id: string, signal: AbortSignal): AsyncIterable<Uint8Array>
}
