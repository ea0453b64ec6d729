/**
 * Lets the nodes check the checkpoints of a rewind while the tasks still run. Only a rewind that has
 * passed this trial begins (`rewinds.ts`), so a lost or damaged checkpoint stops no task.
 */
import { SwarmError } from '../../lib/errors.ts'
import type { CheckpointJob, Rewind } from '../../proto/gen/checkpoints.ts'
import { emptyCaller, type WriteRequest } from '../../proto/gen/control.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { stateOf, withState } from '../model/checkpoints/sets.ts'
import { checksEarly } from '../model/cluster-version.ts'
import { getClusterEpoch } from '../model/volumes/mirror-link.ts'
import type { Handle } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import type { Moment } from '../volumes/step.ts'
import { goesBackInPlace, listSides, planRestore } from './rewind-steps.ts'
import { type Advanced, onBehalfOf, withOutcome } from './rewinds.ts'

type Job = Pick<CheckpointJob, 'nodeId' | 'step' | 'checkpointId'>

export function listTrialJobs(view: View, volume: SwarmVolume): readonly Job[] {
  const { trial } = stateOf(volume)
  const nodeIds = trial && listUnchecked(view, volume, trial)
  const checkpointId = trial?.source?.checkpointId ?? ''
  return Array.isArray(nodeIds)
    ? nodeIds.map((nodeId) => ({ nodeId, step: 'verify', checkpointId }))
    : []
}

export function withTrialResult(volume: SwarmVolume, nodeId: string, error: string): SwarmVolume {
  const { trial } = stateOf(volume)
  if (trial === undefined) return volume
  const part = error === '' ? { verifiedNodeIds: [...trial.verifiedNodeIds, nodeId] } : { error }
  return withState(volume, { trial: { ...trial, ...part } })
}

/** Ends the first trial of a set that has its answer. Returns undefined if there is none. */
export function endTrial(
  moment: Moment,
  volumes: readonly SwarmVolume[],
  handleWrite: Handle<WriteRequest>,
): Advanced | undefined {
  const { view } = moment
  for (const members of Map.groupBy(volumes, (volume) => stateOf(volume).trial?.id).values()) {
    const trials = members.flatMap((volume) => stateOf(volume).trial ?? [])
    const [trial] = trials
    if (trial === undefined) continue
    const open = members.map((volume, at) => listUnchecked(view, volume, trials[at] ?? trial))
    const at = open.findIndex((each) => typeof each === 'string')
    if (at < 0 && open.some(({ length }) => length > 0)) continue
    const begun =
      at < 0 ? begin(moment, trials, handleWrite) : `volume ${members[at]?.name}: ${open[at]}`
    if (typeof begun !== 'string') return { volumes: [], changes: begun }
    const failed = members.map((volume, at) =>
      withOutcome(moment, withState(volume, { trial: undefined }), trials[at] ?? trial, begun),
    )
    return { volumes: failed }
  }
  return undefined
}

/** Returns the nodes that have yet to check the checkpoint, or why the rewind cannot succeed. */
function listUnchecked(view: View, volume: SwarmVolume, trial: Rewind): string[] | string {
  const { source, error, verifiedNodeIds, clusterEpoch } = trial
  if (error !== '') return error
  if (clusterEpoch !== getClusterEpoch(view)) return 'the managers have lost their latest state'
  if (!source?.checkpointId) return []
  const plan = goesBackInPlace(view, volume, source) || planRestore(view, volume, trial)
  if (typeof plan === 'string') return plan
  const nodeIds = plan === true ? listSides(volume) : [plan.nodeId]
  return nodeIds.filter((id) => !verifiedNodeIds.includes(id) && checksEarly(view.nodes.get(id)))
}

/** Much may have changed during the trial, so the request passes all its tests again. */
function begin(
  { view, now, wallMs, random }: Moment,
  trials: readonly Rewind[],
  handleWrite: Handle<WriteRequest>,
): NonNullable<Advanced['changes']> | string {
  const [{ stack = '', revision = 0, identity, author, source } = {}] = trials
  const sources = trials.flatMap((each) => each.source ?? [])
  const rewind = { sources, revision, asOfWallMs: 0, expectedRevision: undefined }
  const volume = stack === '' ? (source?.volume ?? '') : ''
  const checkpointChange = { stack, volume, action: { kind: 'rewind', rewind } } as const
  const request = onBehalfOf(identity, { kind: 'checkpointChange', checkpointChange })
  const context = { now, wallMs, random, caller: emptyCaller, managers: [] }
  try {
    return handleWrite(view, request, { ...context, author: author || undefined, isOfRewind: true })
      .changes
  } catch (error) {
    if (error instanceof SwarmError) return error.message
    throw error
  }
}
