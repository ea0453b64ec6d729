/**
 * Keeps each checkpoint on the volume's home and on its mirror, thins them out, and gives each node
 * its next job. Every job's result lists what its node has, so the store follows the disks: a node
 * may delete checkpoints for lack of room, and a restored swarm learns of the later ones.
 */
import { HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { newId } from '../../lib/id.ts'
import {
  type Checkpoint,
  type CheckpointJob,
  type CheckpointResult,
  emptyCheckpoint,
  emptyCheckpointJob,
  emptyPointOrigin,
} from '../../proto/gen/checkpoints.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { getIdWallMs, thinOut } from '../../rules/data/checkpoints.ts'
import { isFinal, listPinned } from '../model/checkpoints/points.ts'
import { keepsCheckpoints, stateOf, withState } from '../model/checkpoints/sets.ts'
import { isNodeUp, nameOfNodeId } from '../model/volumes/homes.ts'
import type { View } from '../store/view.ts'
import { isOfRemovedFiles } from '../volumes/removed/checkpoints.ts'
import type { Moment } from '../volumes/step.ts'
import { listRewindJobs, withRewindResult } from './rewind-steps.ts'
import { withRoundResult } from './rounds.ts'
import { listTrialJobs, withTrialResult } from './trials.ts'

export type Wish = Pick<CheckpointJob, 'nodeId' | 'step'> & Partial<CheckpointJob>

const RETRY_MS = 5 * MINUTE_MS
/** A rewind waits for its copies. */
const URGENT_RETRY_MS = 5 * SECOND_MS
/** The loss of a point is a problem for this long. */
const LOST_MS = HOUR_MS

export function takeResults(moment: Moment, volume: SwarmVolume): SwarmVolume {
  return stateOf(volume).jobs.reduce(
    (each, job) => (job.result ? takeResult(moment, each, job, job.result) : each),
    volume,
  )
}

/** Marks the checkpoints whose time is over, and forgets those that no node has any more. */
export function thin({ view, now }: Moment, volume: SwarmVolume): SwarmVolume {
  const { points, failures, lost } = stateOf(volume)
  if (points.length + failures.length + lost.length === 0) return volume
  const exists = (id: string): boolean => view.nodes.get(id) !== undefined
  const isOff = volume.isForgotten || !volume.nodeId || volume.settings?.checkpoints === false
  const present = points.filter(({ isDropped }) => !isDropped && !isOff)
  const kept = thinOut(present, now)
  const pinned = listPinned(volume)
  const gone = [...kept]
    .filter((point) => isFinal(point) && point.backupId === '' && !point.nodeIds.some(exists))
    .map((point) => ({ ...point, nodeIds: [], takenMs: now }))
  return withState(volume, {
    lost: [...lost.filter(({ takenMs }) => !isOff && now < takenMs + LOST_MS), ...gone],
    failures: failures.filter(({ nodeId }) => exists(nodeId)),
    points: points
      .map((point) => ({
        ...point,
        nodeIds: point.nodeIds.filter(exists),
        isDropped: !kept.has(point) && !pinned.includes(point.id),
      }))
      .filter(({ nodeIds, backupId, isDropped }) => nodeIds.length > 0 || (backupId && !isDropped)),
  })
}

export function issueJobs(moment: Moment, volume: SwarmVolume): SwarmVolume {
  const { view, random } = moment
  const { jobs: present, round } = stateOf(volume)
  const isTaking = round !== undefined && ['prepare', 'hold', 'save'].includes(round.step)
  const checkpointId = round?.point?.id ?? ''
  const own: readonly Wish[] = isTaking
    ? [{ nodeId: volume.nodeId, step: round.step, checkpointId }]
    : [...listRewindJobs(moment, volume), ...listTrialJobs(view, volume)]
  // A round's own jobs delete what is due, which saves a job on each node.
  const wishes = [
    ...own,
    ...listFetches(moment, volume),
    ...(isTaking ? [] : listTidies(moment, volume)),
    // Only the result of a deletion that has begun says what its node still has.
    ...present.filter(({ step }) => step === 'tidy'),
  ]
  const jobs = [...Map.groupBy(wishes, ({ nodeId }) => nodeId)].flatMap(
    ([nodeId, [first, ...rest]]) => {
      if (first === undefined || !keepsCheckpoints(view, nodeId)) return []
      if (!isNodeUp(view, nodeId))
        return present.filter((job) => job.nodeId === nodeId && job.step === 'tidy')
      if (isTaking && own.includes(first) && round.isStepDone) return []
      // A copy that has begun gives way only to a round or a rewind.
      const tolerated = own.includes(first) ? [first] : [first, ...rest]
      const running = present.find((job) => tolerated.some((wish) => isFor(job, wish)))
      const dropIds = ['prepare', 'hold'].includes(first.step)
        ? []
        : listDrops(view, volume, nodeId)
      return [running ?? { ...emptyCheckpointJob, ...first, id: newId(random), dropIds }]
    },
  )
  if (jobs.length + present.length === 0) return volume
  const cut = present.filter((job) => !jobs.includes(job))
  const points = stateOf(volume).points.map((point) => withoutDeleters(point, cut))
  return withState(volume, { jobs, points })
}

/** A job that gives way to another one may have deleted its checkpoints. The node's next list tells. */
function withoutDeleters(point: Checkpoint, cut: readonly CheckpointJob[]): Checkpoint {
  const ids = cut.flatMap(({ nodeId, dropIds }) => (dropIds.includes(point.id) ? nodeId : []))
  if (ids.length === 0 || point.isDropped) return point
  return { ...point, nodeIds: point.nodeIds.filter((id) => !ids.includes(id)) }
}

function isFor(job: CheckpointJob, wish: Wish): boolean {
  const { nodeId, step, checkpointId = '', sourceNodeId = '' } = wish
  const isSame = job.checkpointId === checkpointId && job.sourceNodeId === sourceNodeId
  return isSame && job.nodeId === nodeId && job.step === step
}

/** Returns the nodes that should have all checkpoints. */
function listKeepers(view: View, { nodeId, mirror }: SwarmVolume): readonly string[] {
  return [nodeId, mirror?.nodeId ?? ''].filter((id) => keepsCheckpoints(view, id))
}

/** The checkpoints of a rewind come first, and then the newest. */
function listFetches(moment: Moment, volume: SwarmVolume): readonly Wish[] {
  const { view } = moment
  const { nodeId: homeId, mirror } = volume
  const pinned = listPinned(volume)
  const points = stateOf(volume)
    .points.filter(({ isDropped }) => !isDropped)
    .toReversed()
    .toSorted((a, b) => Number(pinned.includes(b.id)) - Number(pinned.includes(a.id)))
  // A mirror that catches up needs the disks and the network for that.
  const keepers = listKeepers(view, volume).filter(
    (id) => (id === homeId || mirror?.link?.isComplete) && !isResting(moment, volume, id),
  )
  return keepers.flatMap((nodeId) =>
    points
      .filter(({ nodeIds }) => !nodeIds.includes(nodeId))
      .flatMap(({ id: checkpointId, nodeIds }): readonly Wish[] => {
        const sourceNodeId = nodeIds.find((id) => isNodeUp(view, id))
        return sourceNodeId ? [{ nodeId, step: 'fetch', checkpointId, sourceNodeId }] : []
      }),
  )
}

function listTidies(moment: Moment, volume: SwarmVolume): readonly Wish[] {
  const { points } = stateOf(volume)
  const due = [...new Set(points.flatMap(({ nodeIds }) => nodeIds))].filter(
    (id) => !isResting(moment, volume, id) && listDrops(moment.view, volume, id).length > 0,
  )
  return due.map((nodeId) => ({ nodeId, step: 'tidy' }))
}

/** A former home or mirror keeps each checkpoint until two other nodes that are up have it. */
function listDrops(view: View, volume: SwarmVolume, nodeId: string): readonly string[] {
  const { points, jobs } = stateOf(volume)
  const isDeleting = (id: string): boolean =>
    jobs.some((job) => job.nodeId === id && job.step === 'tidy')
  const keepers = listKeepers(view, volume).filter((id) => isNodeUp(view, id) && !isDeleting(id))
  const isSpare = ({ nodeIds }: Checkpoint): boolean =>
    keepers.length > 1 && keepers.every((id) => id !== nodeId && nodeIds.includes(id))
  return points
    .filter((point) => point.nodeIds.includes(nodeId) && (point.isDropped || isSpare(point)))
    .map(({ id }) => id)
}

function isResting({ now }: Moment, volume: SwarmVolume, id: string): boolean {
  return stateOf(volume).failures.some(({ nodeId, retryMs }) => nodeId === id && now < retryMs)
}

function takeResult(
  moment: Moment,
  stored: SwarmVolume,
  job: CheckpointJob,
  said: CheckpointResult,
): SwarmVolume {
  const { jobs, round } = stateOf(stored)
  const { nodeId, step, checkpointId } = job
  const error = said.error && `${nameOfNodeId(moment.view, nodeId)}: ${said.error}`
  const result = { ...said, error }
  const volume = withState(stored, { jobs: jobs.filter(({ id }) => id !== job.id) })
  const listed = (each: SwarmVolume): SwarmVolume =>
    said.isListed ? withHeld(moment, each, nodeId, said) : each
  if (step === 'verify' && stateOf(volume).trial)
    return listed(withTrialResult(volume, nodeId, error))
  if (step === 'verify' || step === 'rewind')
    return listed(withRewindResult(moment, volume, job, error))
  if (step === 'fetch' || step === 'tidy') return listed(withFailure(moment, volume, job, result))
  const isOfRound = round?.point?.id === checkpointId && round.step === step
  return listed(isOfRound ? withRoundResult(moment, volume, result) : volume)
}

/** A job without an effect counts as failed too, so that it is not repeated at once. */
function withFailure(
  { now }: Moment,
  volume: SwarmVolume,
  { nodeId, step, checkpointId, dropIds }: CheckpointJob,
  { error: given, held, isListed }: CheckpointResult,
): SwarmVolume {
  const { failures, rewind } = stateOf(volume)
  const has = (id: string): boolean => held.some((each) => each.id === id)
  const isDone = isListed && (step === 'fetch' ? has(checkpointId) : !dropIds.some(has))
  const error = given || (isDone ? '' : 'its disk is nearly full, or does not work')
  const retryMs = now + (rewind ? URGENT_RETRY_MS : RETRY_MS)
  const others = failures.filter((each) => each.nodeId !== nodeId)
  return withState(volume, { failures: error ? [...others, { nodeId, error, retryMs }] : others })
}

function withHeld(
  { now, wallMs }: Moment,
  volume: SwarmVolume,
  nodeId: string,
  { held, storedBytes }: CheckpointResult,
): SwarmVolume {
  const { points: known, storedBytes: formerBytes } = stateOf(volume)
  const sizes = new Map(held.map(({ id, sizeBytes }) => [id, sizeBytes]))
  const found = held
    .filter(({ id }) => !known.some((point) => point.id === id) && !isOfRemovedFiles(volume, id))
    .map(({ id }): Checkpoint => {
      const idWallMs = getIdWallMs(id)
      const takenMs = Math.max(0, Math.min(now, now - (wallMs - idWallMs)))
      // The node knows neither the code that wrote this data, nor whether other volumes share its instant.
      const unknown = { ...emptyCheckpoint, origin: emptyPointOrigin, isApart: true }
      return { ...unknown, id, wallMs: idWallMs, asOfWallMs: idWallMs, takenMs }
    })
  const points = [...known, ...found]
    .map((point) => {
      const sizeBytes = sizes.get(point.id)
      const others = point.nodeIds.filter((id) => id !== nodeId)
      if (sizeBytes === undefined) return { ...point, nodeIds: others }
      return { ...point, sizeBytes, nodeIds: [...others, nodeId].sort() }
    })
    .sort((a, b) => a.takenMs - b.takenMs)
  return withState(volume, {
    points,
    storedBytes: nodeId === volume.nodeId ? storedBytes : formerBytes,
  })
}
