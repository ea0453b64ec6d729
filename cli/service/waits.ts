/** Reads a service's API JSON and returns the dependencies that the service is waiting for. */
import { type Json, listAt, textAt } from '../../lib/json/json.ts'
import { describeAwaited } from '../../rules/dependency-goal.ts'

export function listAwaitedNames(service: Json): readonly string[] {
  return listAt(service, 'WaitsFor').map((each) => textAt(each, 'Service'))
}

/**
 * Returns a string such as `waits for shop_db to be healthy`, or an empty string if the service is
 * not waiting.
 */
export function describeWaits(service: Json): string {
  return describeAwaited(
    listAt(service, 'WaitsFor').map((each) => ({
      service: textAt(each, 'Service'),
      condition: textAt(each, 'Condition'),
    })),
  )
}
