/**
 * `VolumeData` is the agent's interface to the data of volumes that have a home. The managers
 * decide, and `proto/volumes.proto` describes each order. The simulator has its own implementation.
 */
import type { CheckpointReader } from '../../proto/gen/checkpoints.ts'
import type {
  LinkFault,
  MirrorOrder,
  VolumeFinding,
  VolumeHome,
  VolumeOrder,
  VolumeReport,
} from '../../proto/gen/volumes.ts'

export type JobProgress = Pick<VolumeReport, 'bytes' | 'totalBytes'> &
  Partial<Pick<VolumeReport, 'hasInstant'>>
export type JobResult = Partial<Omit<VolumeReport, 'volumeId' | 'jobId' | 'state' | 'error'>>

export type JobOptions = {
  readonly signal: AbortSignal
  /** Present if a standby repeats a `copy` job by itself (`VolumeWish.round`). */
  readonly round?: number | undefined
  readonly onProgress: (progress: JobProgress) => void
}

export type LinkReporter = (linkId: string, fault: LinkFault) => void
export type FindingReporter = (volumeId: string, finding: VolumeFinding) => void

export interface VolumeData {
  /**
   * Names the volumes whose home is this node, and who may read them. The node puts each claimed
   * one in place, and leaves a failure to the next call of `open`.
   */
  setHomes(
    homes: readonly VolumeHome[],
    mirrors?: readonly MirrorOrder[],
    readers?: readonly CheckpointReader[],
  ): void
  /** The node calls `report` about once a second for as long as it has something to say. */
  watchLinks(report: LinkReporter): void
  /** The node calls `report` as soon as it has deleted a checkpoint by itself, or has found damage. */
  watchFindings(report: FindingReporter): void
  /** Syncs and unmounts the mirrored volumes, because the host shuts down and its network will end. */
  shutDown(): Promise<void>
  /**
   * Makes the copy with the home's epoch the node's volume of that name, and sets another one
   * aside. It never creates a volume: if the copy is missing, it throws a retriable SwarmError.
   */
  open(home: VolumeHome): Promise<void>
  /** Carries out a job. It settles only when no program of the job runs any more. */
  run(order: VolumeOrder, options: JobOptions): Promise<JobResult>
}
