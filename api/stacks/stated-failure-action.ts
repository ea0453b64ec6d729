/**
 * Finds the services in a request that ask to keep a failed update. A parsed spec does not show
 * this, because it has the default `pause`.
 */
import { findMember } from '../shape/shape.ts'

export function statesNoRollback(json: unknown): boolean {
  const action = ['UpdateConfig', 'FailureAction'].reduce(findMember, json)
  return action === 'pause' || action === 'continue'
}
