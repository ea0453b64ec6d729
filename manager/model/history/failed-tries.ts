/**
 * Finds the point before the failed changes of a single service, as `service update` and Docker's
 * client make them. `checkpoints/revisions.ts` does the same for the deployments of a stack.
 */
import type { Checkpoint } from '../../../proto/gen/checkpoints.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { View } from '../../store/view.ts'
import { listPoints } from '../checkpoints/points.ts'
import { listReachable, stateOf } from '../checkpoints/sets.ts'
import { findLastVerification, listOwnVerifications } from './verification.ts'

/**
 * Returns the point before the first of the changes that have failed since the service last got a good
 * version, or since its data last went back. Each of them may have changed the data.
 */
export function findPointBeforeFailures(view: View, service: Service): Checkpoint | undefined {
  const own = [...listOwnVerifications(service).values()]
  if (!own.some((each) => each === findLastVerification(view, service))) return undefined
  const volumes = listReachable(view, service)
  const goodMs = Math.max(
    0,
    ...own
      .filter(
        ({ change, state, watchMs }) => change !== 'rollback' && state === 'passed' && watchMs,
      )
      .map(({ startedClusterMs }) => startedClusterMs),
    ...volumes.flatMap((each) =>
      stateOf(each).outcomes.map(({ error, endedMs }) => (error ? 0 : endedMs)),
    ),
  )
  const failed = own.filter(
    ({ change, state, startedClusterMs }) =>
      change === 'deployment' && state === 'failed' && startedClusterMs > goodMs,
  )
  const [first] = failed.sort((a, b) => a.startedClusterMs - b.startedClusterMs)
  if (first === undefined) return undefined
  return volumes
    .flatMap((volume) => listPoints(view, volume))
    .sort((a, b) => a.takenMs - b.takenMs)
    .find(
      ({ cause, takenMs }) =>
        cause === 'deployment' &&
        takenMs >= first.startedClusterMs &&
        takenMs <= first.endedClusterMs,
    )
}
