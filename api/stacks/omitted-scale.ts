/**
 * Finds the specs in a request that name no number of replicas. A parsed spec does not show this,
 * because it has the default of 1. In a stack, such a service keeps the number that it has.
 */
import { isObject } from '../../lib/json/json.ts'

/** Returns whether the JSON of a service's spec leaves the number of replicas open. */
export function omitsScale(spec: unknown): boolean {
  return ['mode', 'replicated', 'replicas'].reduce(findField, spec) === undefined
}

/** As everywhere in the API, the case of a name does not matter, and null means absent. */
function findField(json: unknown, name: string): unknown {
  if (!isObject(json)) return undefined
  return Object.entries(json).findLast(([key]) => key.toLowerCase() === name)?.[1] ?? undefined
}
