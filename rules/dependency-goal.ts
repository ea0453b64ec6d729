/** Formats the dependencies that a service is waiting for, for display in the API and the CLI. */
import type { DependencyCondition } from '../proto/gen/specs.ts'

const GOALS: Readonly<Record<DependencyCondition, string>> = {
  started: 'to start',
  healthy: 'to be healthy',
  completed: 'to complete',
}

export type Awaited = { readonly service: string; readonly condition: string }

/**
 * Returns a string such as `waits for shop_db to be healthy`, or an empty string for an empty list.
 */
export function describeAwaited(awaited: readonly Awaited[]): string {
  const parts = awaited.map(({ service, condition }) =>
    isCondition(condition) ? `${service} ${GOALS[condition]}` : service,
  )
  return parts.length === 0 ? '' : `waits for ${parts.join(', ')}`
}

function isCondition(text: string): text is DependencyCondition {
  return Object.hasOwn(GOALS, text)
}
