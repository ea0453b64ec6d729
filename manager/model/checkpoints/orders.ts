/** Turns the stored jobs about checkpoints into orders, and the nodes' reports into their results. */
import {
  type CheckpointJob,
  type CheckpointReader,
  emptyCheckpointResult,
} from '../../../proto/gen/checkpoints.ts'
import {
  emptyVolumeOrder,
  type SwarmVolume,
  type VolumeOrder,
  type VolumeReport,
} from '../../../proto/gen/volumes.ts'
import { CHECKPOINT_ID, CHECKPOINTS_MAX } from '../../../rules/data/checkpoints.ts'
import type { View } from '../../store/view.ts'
import { getPeerAddr } from '../node.ts'
import { listKept, listPinned } from './points.ts'
import { hasVoidRewind } from './rewinding.ts'
import { stateOf, withState } from './sets.ts'

export function listCheckpointOrders(
  view: View,
  volume: SwarmVolume,
  nodeId: string,
): readonly VolumeOrder[] {
  if (hasVoidRewind(view, volume)) return []
  return stateOf(volume)
    .jobs.filter((job) => job.nodeId === nodeId && job.result === undefined)
    .map((job) => toOrder(view, volume, job))
}

export function listReaders(volume: SwarmVolume, nodeId: string): readonly CheckpointReader[] {
  return stateOf(volume)
    .jobs.filter(({ sourceNodeId }) => sourceNodeId === nodeId)
    .map((job) => ({ volumeId: volume.id, jobId: job.id, nodeId: job.nodeId }))
}

/** Returns the volume unchanged unless the report is about one of the node's jobs. */
export function withCheckpointReport(
  volume: SwarmVolume,
  nodeId: string,
  { jobId, state, error, bytes, totalBytes, checkpoints = emptyCheckpointResult }: VolumeReport,
): SwarmVolume {
  const { jobs } = stateOf(volume)
  const job = jobs.find(({ id }) => id === jobId)
  if (job?.nodeId !== nodeId || job.result !== undefined) return volume
  const held = checkpoints.held.filter(({ id }) => CHECKPOINT_ID.test(id)).slice(-CHECKPOINTS_MAX)
  const result = state === 'running' ? undefined : { ...checkpoints, held, error }
  const next = { ...job, bytes, totalBytes, result }
  return withState(volume, { jobs: jobs.map((each) => (each === job ? next : each)) })
}

function toOrder(view: View, volume: SwarmVolume, job: CheckpointJob): VolumeOrder {
  const { id: volumeId, name, epoch } = volume
  const { round, trial } = stateOf(volume)
  const { step, checkpointId, dropIds } = job
  const from = view.nodes.get(job.sourceNodeId)
  return {
    ...emptyVolumeOrder,
    kind: 'checkpoint',
    jobId: job.id,
    volumeId,
    name,
    epoch: job.nodeId === volume.nodeId ? epoch : 0,
    source: from && { nodeId: from.id, addr: getPeerAddr(from), epoch: 0, hasSnapshots: false },
    checkpoint: {
      step,
      checkpointId,
      dropIds,
      pinnedIds: listPinned(volume),
      keptIds: listKept(volume),
      isEarly: step === 'verify' && trial !== undefined,
      isAlone: round?.isAlone ?? false,
      // After a restore of the managers, a task that they do not know may still be stopping.
      awaitsStops: step === 'prepare' && round?.point?.cause === 'rewind',
    },
  }
}
