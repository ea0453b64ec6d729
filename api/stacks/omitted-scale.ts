/**
 * Finds the specs in a request that name no number of replicas. A parsed spec does not show this,
 * because it has the default of 1. In a stack, such a service keeps the number that it has.
 */
import { findMember } from '../shape/shape.ts'

/** Returns whether the JSON of a service's spec leaves the number of replicas open. */
export function omitsScale(spec: unknown): boolean {
  const replicas = ['Mode', 'Replicated', 'Replicas'].reduce(findMember, spec)
  // As everywhere in the API, null means absent.
  return replicas === undefined || replicas === null
}
