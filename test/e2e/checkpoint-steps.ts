/** Gives the nodes of `volume-nodes.ts` their orders about checkpoints. */
import type { JobOptions } from '../../engine/runtime/volume-data.ts'
import { defined } from '../../lib/assert.ts'
import {
  type CheckpointOrder,
  type CheckpointResult,
  emptyCheckpointOrder,
} from '../../proto/gen/checkpoints.ts'
import type { VolumeNode } from './volume-nodes.ts'

export async function order(
  node: VolumeNode,
  checkpoint: Partial<CheckpointOrder>,
  options: Partial<JobOptions> = {},
): Promise<CheckpointResult> {
  const { epoch } = node.home
  const whole = { ...emptyCheckpointOrder, ...checkpoint }
  const { checkpoints } = await node.run({ kind: 'checkpoint', epoch, checkpoint: whole }, options)
  return defined(checkpoints, 'the job has a result')
}

/** `meanwhile` runs after the instant, before the checkpoint is stored. */
export async function take(
  node: VolumeNode,
  checkpointId: string,
  meanwhile?: () => Promise<unknown>,
): Promise<CheckpointResult> {
  for (const step of ['prepare', 'hold'] as const) {
    const result = await order(node, { step, checkpointId, isAlone: true })
    if (result.error !== '') return result
  }
  await meanwhile?.()
  return order(node, { step: 'save', checkpointId, isAlone: true })
}

export async function fetch(
  to: VolumeNode,
  from: VolumeNode,
  checkpointId: string,
): Promise<CheckpointResult | undefined> {
  from.data.setHomes([from.home], [], [{ volumeId: 'v1', jobId: 'fetch', nodeId: to.id }])
  to.source = from.data.serve(to.id)
  const checkpoint = { ...emptyCheckpointOrder, step: 'fetch', checkpointId } as const
  const source = { nodeId: from.id, addr: '', epoch: 0, hasSnapshots: false }
  return (await to.run({ kind: 'checkpoint', jobId: 'fetch', source, checkpoint })).checkpoints
}

export function rewind(
  node: VolumeNode,
  checkpointId: string,
  options?: Partial<JobOptions>,
): Promise<CheckpointResult> {
  return order(node, { step: 'rewind', checkpointId }, options)
}
