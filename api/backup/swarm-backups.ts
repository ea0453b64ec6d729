/**
 * The interface through which routes make, verify and restore backup files of the whole swarm
 * (docs/backups.md). `node/backup` implements it.
 */

import type { Forecast } from '../../manager/restore/forecast.ts'
import type { Availability } from '../../proto/gen/types.ts'

export interface SwarmBackups {
  /** Reads the swarm's state, and finds its images. Throws unless this node is a manager. */
  create(password: Uint8Array, signal: AbortSignal): Promise<NewBackup>
  /**
   * Reads a whole file, and says what its restore would do. Without `host`, it assumes a new host
   * about which nothing is known. With `host`, it means this one, which must be in no swarm.
   */
  check(upload: BackupUpload, host: HostRequest | undefined): Promise<BackupReport>
  /** Returns whether this node reaches a node of a backup at one of its addresses. */
  isAnswering(node: OldNode): Promise<boolean>
  /** Makes this node the only manager of the swarm in the file. Returns the node's id. */
  restore(upload: BackupUpload, host: HostRequest): Promise<string>
}

export type BackupUpload = {
  readonly file: AsyncIterable<Uint8Array>
  readonly password: Uint8Array
  /** The names or ids of the nodes that still exist, or `*`. */
  readonly survivors: readonly string[]
}

/** The settings of the host that becomes the manager. They mean the same as for `init`. */
export type HostRequest = {
  readonly listenAddr: string
  readonly advertiseAddr: string
  readonly dataPathAddr: string
  readonly availability: Availability
}

export type BackupReport = {
  readonly catalog: BackupCatalog
  readonly clusterId: string
  readonly counts: Readonly<Record<'secrets' | 'configs' | 'tokens' | 'certificates', number>>
  readonly forecast: Forecast
  readonly nodes: readonly OldNode[]
}

/** A node in a backup, with the addresses at which it listened. */
export type OldNode = {
  readonly id: string
  readonly name: string
  readonly addrs: readonly string[]
}

export type NewBackup = {
  readonly catalog: BackupCatalog
  /** The exact size of the file. */
  readonly sizeBytes: number
  /** The bytes of the file, which can be read once. Reading throws if an image breaks off. */
  readonly file: AsyncIterable<Uint8Array>
  /**
   * Return the two halves of a file whose images are not encrypted, for a repository that encrypts
   * them itself and stores each of them once. Their digests in the encrypted catalog still protect
   * them from changes. `readStart` gets all blobs that follow, which may be more than the images need.
   */
  readonly readStart: (blobs: readonly SavedBlob[]) => AsyncIterable<Uint8Array>
  readonly readBlobs: (blobs: readonly SavedBlob[]) => AsyncIterable<Uint8Array>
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
