/**
 * The interfaces to the backups of volumes and of swarms (docs/backups.md). They know folders and
 * streams, but no homes and no managers.
 */
import type {
  BackupFacts,
  BackupMethod,
  BackupOwner,
  RepositoryPlace,
  RestoreTerms,
  StackMarks,
} from '../../../proto/gen/backups.ts'
import type { StoredBackup } from '../../../proto/gen/container-streams.ts'
import type { BackupRetention } from '../../../proto/gen/specs.ts'
import type { BackupAccess, RepositoryCare } from '../../../proto/gen/volumes.ts'
import type { Blob } from '../../../rules/data/backup-parts.ts'
import type { Contents } from '../../../rules/data/inodes.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'

/** What volumes and swarms both say about a new backup. */
export type BackupOccasion = {
  /** Whether a user has asked for it. The retention then spares it, and the one before, for a while. */
  readonly isRequested?: boolean
  /** Whether a missing repository fails the backup, because there has been one. */
  readonly expectsRepository?: boolean
}

export type BackupRequest = BackupOccasion & {
  readonly access: BackupAccess
  readonly name: string
  readonly owner: BackupOwner
  readonly method: BackupMethod
  /** Patterns of the files to leave out. One that begins with a slash counts from `folder`. */
  readonly exclude: readonly string[]
  /** The files to back up. A path that stays the same lets the next backup skip unchanged files. */
  readonly folder: string
  /** Applies to the owner's series after the new backup has succeeded. Undefined keeps all. */
  readonly keep: BackupRetention | undefined
  /** The ids, or their beginnings, of the backups that `keep` spares. */
  readonly keepBackupIds?: readonly string[]
  /** With `none`, the result only names the backups that `keep` gives up, for a later `prune`. */
  readonly care?: RepositoryCare
  /** Whether a deployment waits for it. */
  readonly isAwaited?: boolean
  readonly stack?: StackMarks | undefined
  /** The names of the volumes that share sets with this one, by their ids. */
  readonly partners?: ReadonlyMap<string, string> | undefined
}

export type RestoreRequest = {
  readonly access: BackupAccess
  /** The name of the volume that was backed up. */
  readonly name: string
  /** The id of a backup or its beginning, or empty for the newest backup. */
  readonly snapshot: string
  /** An empty folder. It gets the files, and the owner and mode of the volume's top folder. */
  readonly folder: string
  /** Returns `folder`, or another one in its place if the backup has too many files for it. */
  readonly provideFolder?: (contents: Contents) => Promise<string>
  /** A folder on a larger disk, if `folder` has a small one. A failure may leave files there. */
  readonly spareFolder?: string | undefined
  readonly terms: RestoreTerms | undefined
}

/** `folder` is for the trial restore. The caller deletes it. */
export type CheckRequest = Pick<RestoreRequest, 'access' | 'name' | 'folder'> & {
  readonly volumeId: string
  /** With `none`, only the trial restore is made. */
  readonly care?: RepositoryCare
}

export type BackupResult = {
  readonly snapshot: string
  readonly bytes: number
  readonly facts?: BackupFacts
}

export type SwarmBackupResult = BackupResult & { readonly place: RepositoryPlace }

export type ListRequest = Pick<RestoreRequest, 'access' | 'name'>

export type ProbeRequest = ListRequest & Pick<BackupOccasion, 'expectsRepository'>

export interface Backups {
  /** Lists the backups of all volumes that had this name, oldest first. */
  list(request: ListRequest, signal: AbortSignal): Promise<readonly StoredBackup[]>
  /** Creates the repository if it is missing and not expected. Throws unless a backup could begin there. */
  probe(request: ProbeRequest, signal: AbortSignal): Promise<void>
  /** Throws unless the repository is whole, and the volume's newest backup can be restored. */
  check(request: CheckRequest, options: JobOptions): Promise<BackupFacts>
  backUp(request: BackupRequest, options: JobOptions): Promise<BackupResult>
  /** Returns the id of the last backup if it may stand for this one. It does not ask the repository. */
  findUnchanged(request: BackupRequest, signal: AbortSignal): Promise<string | undefined>
  /** Removes the backups whose ids begin so, and frees their space. The signal ends only the wait for that. */
  prune(access: BackupAccess, expiredIds: readonly string[], signal: AbortSignal): Promise<void>
  restore(request: RestoreRequest, options: JobOptions): Promise<BackupResult>
  /** Describes the removals of old backups that have failed, and the backups that never expire. */
  listWarnings(): readonly string[]
}

export type SwarmBackupRequest = BackupOccasion & {
  readonly access: BackupAccess
  readonly swarmId: string
  readonly series: string
  /** Is asked after the backup has succeeded. It applies only to the backups of this series. */
  readonly findRetention: () => BackupRetention | undefined
  /** Whether to check the repository and read the file back, before the retention applies. */
  readonly checks: boolean
  /** Reads the swarm's state. It is called once, when the repository is known to be there. */
  readonly open: () => Promise<SwarmFile>
}

/** A backup file is its start, followed by blobs. Each attempt to store a piece reads it anew. */
export type SwarmFile = {
  /** The blobs that the file must have. */
  readonly blobs: readonly Blob[]
  /** Returns the start of a file that goes on with these blobs. They may be more than it must have. */
  readonly readStart: (blobs: readonly Blob[]) => AsyncIterable<Uint8Array>
  readonly readBlobs: (blobs: readonly Blob[]) => AsyncIterable<Uint8Array>
}

export type StoredSwarmBackup = Omit<StoredBackup, 'marks'> & { readonly swarmId: string }

export interface StoredSwarmBackups {
  backUpSwarm(request: SwarmBackupRequest, signal: AbortSignal): Promise<SwarmBackupResult>
  /**
   * Throws unless files can be written, read and deleted below `place`. It leaves an empty repository
   * there, which later tests use too. Two nodes must not make the first test at once.
   */
  probePlace(place: string, credentials: Uint8Array, signal: AbortSignal): Promise<void>
  /** Lists the backups of all swarms in the repository, oldest first. */
  listSwarmBackups(access: BackupAccess, signal: AbortSignal): Promise<readonly StoredSwarmBackup[]>
  /** Returns the file of a listed backup. The stream throws unless the file is complete. */
  readSwarmBackup(access: BackupAccess, id: string, signal: AbortSignal): AsyncIterable<Uint8Array>
}
