/**
 * The interfaces between the volumes of a node and the rest of the swarm. The code in `node/volumes`
 * connects both to the network. `proto/volume-streams.proto` describes the messages.
 */

import type {
  LookAtCopy,
  MergeIntoVolume,
  UploadToVolume,
} from '../../proto/gen/container-streams.ts'
import type { VolumePart, VolumeRead } from '../../proto/gen/volume-streams.ts'
import type { VolumeSource } from '../../proto/gen/volumes.ts'
import type { MergeReply } from '../../rules/api/volume-merges.ts'

/** Sends a reader's messages, and yields the source's. `signal` ends the exchange. */
export type VolumeExchange = (
  messages: AsyncIterable<VolumeRead>,
  signal: AbortSignal,
) => AsyncIterable<VolumePart>

/** The files of a volume that is `kept` are set aside, and deleted only later. */
export type Removal = 'kept' | undefined

/** The managers may name a backup that must end first. The node then asks again with its id. */
export type Release = Removal | { readonly awaitedId: string }

export type ReleaseWish = {
  /** Whether the user does without the volume's last backup. */
  readonly acceptsLoss?: boolean | undefined
  readonly awaitedId?: string | undefined
}

/** The room that a copy of a volume with a home takes on the disk, or its checkpoints. */
export type StoredData = {
  readonly name: string
  /** Words such as `mirror` or `old copy 3`. They are empty for the node's volume of this name. */
  readonly part: string
  readonly bytes: number
  /** Whether nothing uses it, so that a user could discard it. */
  readonly isOld: boolean
}

export interface VolumePeers {
  /** The exchange fails soon if the source stops answering. */
  reach(source: VolumeSource): VolumeExchange
  /** Throws a SwarmError unless the managers let this node remove its volume of this name. */
  release(name: string, wish: ReleaseWish): Promise<Release>
  /** Names the volume's home if that is another node. Throws if no manager answers soon. */
  findHome(name: string): Promise<string>
}

export interface VolumeSharing {
  connect(peers: VolumePeers): void
  /** Returns the exchange for a node whose certificate has this id. */
  serve(nodeId: string): VolumeExchange
  /** Mounts a copy read-only, and yields what the request's mode asks for. */
  look(wanted: LookAtCopy, signal: AbortSignal): AsyncIterable<Uint8Array>
  /** Gives an `import` job its archive, and resolves when the job has unpacked all of it. */
  upload(wanted: UploadToVolume, archive: AsyncIterable<Uint8Array>): Promise<void>
  merge(wanted: MergeIntoVolume, archive: AsyncIterable<Uint8Array>): Promise<MergeReply>
}
