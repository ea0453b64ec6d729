/** The interface to the backups of volumes (docs/backups.md). It knows folders, but no homes. */
import type { StoredBackup } from '../../../proto/gen/container-streams.ts'
import type { BackupRetention } from '../../../proto/gen/specs.ts'
import type { BackupAccess } from '../../../proto/gen/volumes.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'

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
