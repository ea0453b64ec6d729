/**
 * The interface through which routes make backup files of the whole swarm
 * (docs/backup-and-restore.md). `node/backup` implements it.
 */

export interface SwarmBackups {
  /** Reads the swarm's state, and finds its images. Throws unless this node is a manager. */
  create(password: Uint8Array, signal: AbortSignal, form?: BackupForm): Promise<NewBackup>
}

export type BackupForm = {
  /**
   * Leaves the images unencrypted, for a repository that encrypts them itself and can then store
   * each of them once. Their digests in the encrypted catalog still protect them from changes.
   */
  readonly hasPlainImages?: boolean
}

export type NewBackup = {
  readonly catalog: BackupCatalog
  /** The exact size of the file. */
  readonly sizeBytes: number
  /** The bytes of the file, which can be read once. Reading throws if an image breaks off. */
  readonly file: AsyncIterable<Uint8Array>
}

/** The table of contents of a backup. The file holds it as JSON, so its names must not change. */
export type BackupCatalog = {
  /** The version of tsswarm that made the backup. */
  readonly version: string
  readonly clusterVersion: number
  readonly createdMs: number
  readonly storeBytes: number
  readonly images: readonly SavedImage[]
  /** The images that belong into the backup, and that no node could send. */
  readonly missingImages: readonly MissingImage[]
  readonly blobs: readonly SavedBlob[]
}

export type SavedBlob = { readonly digest: string; readonly sizeBytes: number }

/** The name of an image, and the manifest or index that it points to. */
export type SavedImage = SavedBlob & {
  /** A full name with a tag, or with a digest if no tag means this image any more. */
  readonly name: string
  readonly mediaType: string
  readonly isBuilt: boolean
}

export type MissingImage = { readonly name: string; readonly reason: string }
