/**
 * The interfaces between the volumes of a node and the rest of the swarm. The code in `node/volumes`
 * connects both to the network. `proto/volume-streams.proto` describes the messages.
 */
import type { LookAtCopy, UploadToVolume } from '../../proto/gen/container-streams.ts'
import type { VolumePart, VolumeRead } from '../../proto/gen/volume-streams.ts'
import type { VolumeSource } from '../../proto/gen/volumes.ts'

/** Sends a reader's messages, and yields the source's. `signal` ends the exchange. */
export type VolumeExchange = (
  messages: AsyncIterable<VolumeRead>,
  signal: AbortSignal,
) => AsyncIterable<VolumePart>

/** The files of a volume that is `kept` are set aside, and deleted only later. */
export type Removal = 'kept' | undefined

export interface VolumePeers {
  /** The exchange fails soon if the source stops answering. */
  reach(source: VolumeSource): VolumeExchange
  /** Throws a SwarmError unless the managers let this node remove its volume of this name. */
  release(name: string): Promise<Removal>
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
}
