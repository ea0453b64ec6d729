/**
 * The part of a rewind that concerns one volume. A volume goes back in place, through the link to its
 * mirror, or a `restore` operation gives it a new copy. `rewinds.ts` moves all volumes along.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import type { CheckpointJob, Rewind, RewindSource } from '../../proto/gen/checkpoints.ts'
import { emptyBackupSettings } from '../../proto/gen/specs.ts'
import type { SwarmVolume, VolumeOperation } from '../../proto/gen/volumes.ts'
import { findPointById, hasPoint } from '../model/checkpoints/points.ts'
import { planCheckpointRestore } from '../model/checkpoints/restore-plan.ts'
import { findObstacle, stateOf, wantsCheckpoints, withState } from '../model/checkpoints/sets.ts'
import { planRestoreTerms } from '../model/volumes/backup-series.ts'
import { hasCompleteMirror } from '../model/volumes/mirror-link.ts'
import type { View } from '../store/view.ts'
import { beginOperation } from '../volumes/operations.ts'
import { chooseRestoreNode, listRestoreNodes } from '../volumes/restores.ts'
import type { Moment } from '../volumes/step.ts'

type Job = Pick<CheckpointJob, 'nodeId' | 'step' | 'checkpointId'>
type Plan = Pick<VolumeOperation, 'kind' | 'cause' | 'nodeId'> & Partial<VolumeOperation>

const RETRY_MS = 3 * SECOND_MS

export function withRewind(volume: SwarmVolume, part: Partial<Rewind>): SwarmVolume {
  const { rewind } = stateOf(volume)
  return rewind ? withState(volume, { rewind: { ...rewind, ...part } }) : volume
}

/** Returns the nodes whose block files a rewind in place changes. Either can finish it alone. */
export function listSides({ nodeId, mirror }: SwarmVolume): readonly string[] {
  return mirror?.link ? [nodeId, mirror.nodeId] : [nodeId]
}

/** Both sides need the checkpoint, because the mirror must finish if the home is lost half-way. */
export function goesBackInPlace(
  view: View,
  volume: SwarmVolume,
  { checkpointId }: RewindSource,
): boolean {
  const { nodeId, mirror, usage } = volume
  const { nodeIds = [], sizeBytes = 0 } = findPointById(volume, checkpointId) ?? {}
  const sides = mirror && hasCompleteMirror(volume) ? [nodeId, mirror.nodeId] : [nodeId]
  const newest = volume.checkpoints?.points.findLast((each) => each.nodeIds.includes(nodeId))
  return (
    wantsCheckpoints(view, volume) &&
    findObstacle(view, volume) === undefined &&
    sides.every((id) => nodeIds.includes(id)) &&
    sizeBytes <= Math.max(usage?.capacityBytes ?? 0, newest?.sizeBytes ?? 0)
  )
}

/** Returns whether the volume's home could begin to go back in place now. */
export function isSteady(view: View, volume: SwarmVolume): boolean {
  const { operation, mirror } = volume
  const isLinkWell = !mirror?.link || (mirror.link.isComplete && mirror.link.fault === 'none')
  return operation === undefined && isLinkWell && findObstacle(view, volume) === undefined
}

export function listRewindJobs({ view, now }: Moment, volume: SwarmVolume): readonly Job[] {
  const { rewind, jobs } = stateOf(volume)
  if (!rewind?.isInPlace || rewind.error !== '') return []
  const checkpointId = rewind.source?.checkpointId ?? ''
  const { nodeId } = volume
  // A link that ends meanwhile does not disturb the job.
  const isRunning = jobs.some((job) => job.nodeId === nodeId && job.step === 'rewind')
  if (isRunning ? volume.operation !== undefined : !isSteady(view, volume)) return []
  if (rewind.phase === 'checking')
    return listSides(volume)
      .filter((id) => !rewind.verifiedNodeIds.includes(id) && hasPoint(volume, checkpointId, id))
      .map((id) => ({ nodeId: id, step: 'verify', checkpointId }))
  const isDue = rewind.writtenEpoch !== volume.epoch && now >= rewind.retryMs
  return rewind.phase === 'writing' && isDue && hasPoint(volume, checkpointId, nodeId)
    ? [{ nodeId, step: 'rewind', checkpointId }]
    : []
}

export function withRewindResult(
  { now }: Moment,
  volume: SwarmVolume,
  { nodeId, step }: CheckpointJob,
  error: string,
): SwarmVolume {
  const { verifiedNodeIds = [] } = stateOf(volume).rewind ?? {}
  if (step === 'verify')
    return withRewind(volume, error ? { error } : { verifiedNodeIds: [...verifiedNodeIds, nodeId] })
  if (error !== '') return withRewind(volume, { obstacle: error, retryMs: now + RETRY_MS })
  return nodeId === volume.nodeId
    ? withRewind(volume, { writtenEpoch: volume.epoch, obstacle: '' })
    : volume
}

/** Begins the `restore` operation, and takes in its result. It is repeated only once the services have gone back. */
export function followRestore(moment: Moment, volume: SwarmVolume): SwarmVolume {
  const { view, now } = moment
  const { rewind } = stateOf(volume)
  if (rewind === undefined || rewind.isInPlace || rewind.writtenEpoch > 0 || volume.operation)
    return volume
  const fail = (error: string): SwarmVolume =>
    withRewind(
      volume,
      rewind.phase === 'writing'
        ? { obstacle: error, retryMs: now + 10 * RETRY_MS, operationId: '' }
        : { error },
    )
  if (rewind.operationId !== '') {
    const { error = 'its result is lost' } =
      volume.outcomes.find(({ id }) => id === rewind.operationId) ?? {}
    return error ? fail(error) : withRewind(volume, { writtenEpoch: volume.epoch, obstacle: '' })
  }
  // The stored volume must have ended its last operation before the next one can begin.
  if (now < rewind.retryMs || view.volumes.get(volume.id)?.operation) return volume
  const plan = planRestore(view, volume, rewind)
  if (typeof plan === 'string') return fail(plan)
  const [begun = volume] = beginOperation(moment, [volume], () => plan)
  return withRewind(begun, { operationId: begun.operation?.id ?? '' })
}

/** Returns the operation that gives the volume a copy with the earlier data, or why there is none. */
export function planRestore(
  view: View,
  volume: SwarmVolume,
  { source }: Pick<Rewind, 'source'>,
): Plan | string {
  const { checkpointId = '', backupId = '' } = source ?? {}
  if (checkpointId !== '') {
    const point = findPointById(volume, checkpointId)
    if (!point?.nodeIds.length) return `its checkpoint ${checkpointId} is gone`
    return planCheckpointRestore(view, volume, point, { volume })
  }
  const destination = volume.settings?.backup?.destination
  if (destination === undefined) return 'it has no repository for backups'
  const node = chooseRestoreNode(view, volume, listRestoreNodes(view, volume, volume))
  if (typeof node === 'string') return node
  const consent = { isAutomatic: false, allowsForeign: false, allowsLive: false }
  const terms = planRestoreTerms(view, volume, consent)
  const backup = { ...emptyBackupSettings, destination }
  const restore = { backup, sourceName: volume.name, snapshot: backupId, terms }
  return { kind: 'restore', cause: 'request', nodeId: node.id, ...restore }
}
