/**
 * Says why the new tasks of a service do not start: a volume that they can change has got neither a
 * checkpoint nor a backup. They wait until a rollback, or until the user repeats the request.
 */
import type { Service } from '../../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { formatLosses } from '../../../rules/data/accepted-losses.ts'
import type { View } from '../../store/view.ts'
import { awaitsCheckpoint } from '../start-order.ts'
import { isAwaited, listReachable, stateOf } from './sets.ts'

/** A verdict has little room, and its end names the flag. */
const CAUSE_LENGTH_MAX = 160

/** Returns the volumes whose lack of a point keeps the service's new tasks from starting. */
export function listRefusing(view: View, service: Service | undefined): readonly SwarmVolume[] {
  const volumes = service && awaitsCheckpoint(service) ? listReachable(view, service) : []
  return volumes.some(isAwaited) ? [] : volumes.filter((each) => stateOf(each).refusal !== '')
}

export function isRefused(view: View, service: Service | undefined): boolean {
  return listRefusing(view, service).length > 0
}

/** Returns the cause and the flag, or undefined if the service is not refused. */
export function findRefusal(view: View, service: Service): string | undefined {
  const volumes = listRefusing(view, service)
  const [first] = volumes
  if (first === undefined) return undefined
  const text = describeLack(first, stateOf(first).refusal)
  return formatLosses(volumes.map(({ name }) => ({ volume: name, text })))
}

export function describeLack({ name }: SwarmVolume, cause: string): string {
  const short =
    cause.length > CAUSE_LENGTH_MAX
      ? `${cause.slice(0, CAUSE_LENGTH_MAX).toWellFormed()}...`
      : cause
  return `volume ${name} got no point to go back to (${short})`
}
