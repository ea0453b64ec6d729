/**
 * Decides what follows when a volume does not get the point that new tasks wait for. A backup takes
 * the place of a failed checkpoint. If that fails too, the tasks do not start (`model/checkpoints/refusal.ts`).
 */
import type { CheckpointCause, CheckpointWish } from '../../proto/gen/checkpoints.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { nameOf } from '../../proto/object-name.ts'
import { describeLack } from '../model/checkpoints/refusal.ts'
import { isAwaited, listUncovered, stateOf, withState } from '../model/checkpoints/sets.ts'
import { withEnds } from '../model/schedules/runs.ts'
import { endTasks } from '../orchestrator/slots.ts'
import type { Change } from '../store/change.ts'
import type { Moment } from '../volumes/step.ts'

type Asked = Pick<CheckpointWish, 'cause' | 'isRequired' | 'failure'>

export function precedesTasks(cause: CheckpointCause): boolean {
  return cause === 'deployment' || cause === 'rollback' || cause === 'job'
}

/**
 * Returns whether the volume has data that new tasks could change. A removed home counts too, because
 * its host may join again with the data.
 */
export function isAtStake({ users, otherServiceIds, claim, lastEpoch }: SwarmVolume): boolean {
  const isNew = claim !== undefined && lastEpoch <= 1
  return users.length + otherServiceIds.length > 0 && !isNew
}

/** Notes that no way to a point is left. Only a point that was not required lets the tasks start. */
export function withoutPoint(
  { now }: Moment,
  volume: SwarmVolume,
  { cause, isRequired, failure }: Asked,
  last: string,
): SwarmVolume {
  const error = failure === '' || failure === last ? last : `${failure}; no backup either: ${last}`
  const isRefused = isRequired && isAtStake(volume)
  if (cause === 'job') return withState(volume, isRefused ? { error } : { error, coveredMs: now })
  return withState(volume, isRefused ? { error, refusal: error } : { error })
}

/** Fails the scheduled runs whose point has failed. `asked` and `ended` are one set before and after a step. */
export function failRuns(
  { view, now, wallMs }: Moment,
  asked: readonly SwarmVolume[],
  ended: readonly SwarmVolume[],
): readonly Change[] {
  const failed = ended.filter((volume) => {
    const before = asked.find(({ id }) => id === volume.id)
    const { wish, round, coveredMs } = stateOf(before ?? volume)
    const cause = round?.isAwaited ? round.point?.cause : wish?.cause
    return cause === 'job' && !isAwaited(volume) && stateOf(volume).coveredMs === coveredMs
  })
  const [volume] = failed
  if (volume === undefined) return []
  const tasks = [...view.tasks.by('run', 'held')].filter((task) =>
    listUncovered(view, task).some(({ id }) => id === volume.id),
  )
  return [...Map.groupBy(tasks, ({ serviceId }) => serviceId)].flatMap(([id, held]) => {
    const service = view.services.get(id)
    if (service === undefined) return []
    const reason = `${describeLack(volume, stateOf(volume).error)}: 'tsswarm service run --accept-loss ${volume.name} ${nameOf(service)}' goes on without one`
    const object = withEnds(service, wallMs, ({ number }) =>
      held.some(({ jobIteration }) => jobIteration === number)
        ? { result: 'failed', reason }
        : undefined,
    )
    return [{ kind: 'update', table: 'services', object }, ...endTasks(held, 'shutdown', now)]
  })
}
