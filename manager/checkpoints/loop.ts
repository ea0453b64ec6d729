/**
 * The control loop for checkpoints and rewinds (docs/contributing/checkpoints.md). It checks one set
 * of volumes at a time, because a set shares its instants.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import { isEqual } from '../../lib/equal.ts'
import type { WriteRequest } from '../../proto/gen/control.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { CHECKPOINT_EVERY_MS, getSetKey } from '../../rules/data/checkpoints.ts'
import { isGoingBack, isRewinding } from '../model/checkpoints/rewinding.ts'
import { isAwaited, listSet, listUncovered, stateOf, withState } from '../model/checkpoints/sets.ts'
import { type KeyOutcome, newReconciler } from '../orchestrator/reconciler.ts'
import { earlier } from '../orchestrator/timers.ts'
import type { Change } from '../store/change.ts'
import type { Handle } from '../store/handler.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { storeVolume } from '../volumes/transitions.ts'
import { failRuns } from './failures.ts'
import { issueJobs, takeResults, thin } from './jobs.ts'
import { advanceRewind } from './rewinds.ts'
import { advanceRounds, withWish } from './rounds.ts'
import { endTrial } from './trials.ts'

/** The loop does not watch the nodes, so a set with work under way is checked this often. */
const BUSY_CHECK_MS = SECOND_MS

/** `handleWrite` handles the rollback of a rewind like a user's request. */
export function newCheckpointReconciler(handleWrite: Handle<WriteRequest>): Reconcile {
  /** The sets with a rewind, which may wait for any task. */
  const rewinding = new Set<string>()
  return newReconciler({
    listTouched: (round) => listTouched(round, rewinding),
    reconcileKey: (round, key) => {
      const volumes = listSet(round.view, key)
      if (volumes.some(isRewinding)) rewinding.add(key)
      else rewinding.delete(key)
      return reconcileSet(round, volumes, handleWrite)
    },
    subjectOf: (key) => ({ table: 'stacks', id: key }),
    keysPerRound: 50,
  })
}

function listTouched({ view, changed }: Round, rewinding: ReadonlySet<string>): Iterable<string> {
  if (view.volumes.size === 0) return []
  const { volumes, tasks, clusters } = changed.ids
  if (changed.all || clusters.size > 0) return new Set([...view.volumes.list()].map(getSetKey))
  const touched = [...volumes].flatMap((id) => view.volumes.get(id) ?? [])
  for (const id of tasks) {
    const task = view.tasks.get(id)
    if (task?.scheduled) touched.push(...listUncovered(view, task))
  }
  return new Set([...touched.map(getSetKey), ...(tasks.size > 0 ? rewinding : [])])
}

function reconcileSet(
  round: Round,
  stored: readonly SwarmVolume[],
  handleWrite: Handle<WriteRequest>,
): KeyOutcome {
  const tried = endTrial(round, stored, handleWrite)
  if (tried !== undefined) {
    const failed = tried.volumes.map((volume) => storeVolume(round.view, volume))
    return { changes: tried.changes ?? failed, nextMs: round.now }
  }
  const asked = withRunWishes(round, stored)
  const reported = asked.map((volume) => takeResults(round, volume))
  const rewinds = Map.groupBy(
    advanceRounds(round, reported),
    (volume) => stateOf(volume).rewind?.id,
  )
  const advanced = [...rewinds.values()].map((each) => advanceRewind(round, each, handleWrite))
  const volumes = advanced
    .flatMap((each) => each.volumes)
    .map((volume) => issueJobs(round, thin(round, noteRelease(round, volume))))
  const changes: readonly Change[] = [
    ...advanced.flatMap((each) => each.changes ?? []),
    ...failRuns(round, asked, volumes),
    ...volumes
      .filter((volume) => !isEqual(volume, round.view.volumes.get(volume.id)))
      .map((volume) => storeVolume(round.view, volume)),
  ]
  return {
    changes,
    nextMs: volumes.map((each) => findNextMs(round, each)).reduce(earlier, undefined),
  }
}

/** No request begins the run of a scheduled job, so the loop makes its wish. */
function withRunWishes(round: Round, volumes: readonly SwarmVolume[]): readonly SwarmVolume[] {
  const { view } = round
  const uncovered = new Set(
    [...view.tasks.by('run', 'held')].flatMap((task) => listUncovered(view, task)),
  )
  const isDue = !volumes.some((volume) => isAwaited(volume) || isGoingBack(volume))
  return volumes.map((each) =>
    isDue && uncovered.has(each) ? withWish(each, 'job', round, { isRequired: true }) : each,
  )
}

/** The time that a deployment gets to start its services begins when its wait ends. */
function noteRelease({ view, now }: Round, volume: SwarmVolume): SwarmVolume {
  const before = view.volumes.get(volume.id)
  if (before === undefined || !isAwaited(before) || isAwaited(volume)) return volume
  const { wish, round } = stateOf(before)
  const cause = (wish ?? round?.point)?.cause
  return cause === 'deployment' || cause === 'rollback'
    ? withState(volume, { releasedMs: now })
    : volume
}

function findNextMs({ now }: Round, volume: SwarmVolume): number | undefined {
  const { wish, round, jobs, rewind, trial, nextMs, points, lost } = stateOf(volume)
  if (wish ?? round ?? rewind ?? trial ?? jobs[0]) return now + BUSY_CHECK_MS
  if (nextMs > now) return nextMs
  return nextMs > 0 || points.length + lost.length > 0 ? now + CHECKPOINT_EVERY_MS : undefined
}
