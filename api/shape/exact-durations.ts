/**
 * Preserves the exact durations in a service spec. Clients send nanoseconds, but the cluster state
 * stores milliseconds. The rounding would confuse clients that read a spec back and compare it with
 * the one they sent. Durations with sub-millisecond precision are therefore also stored separately,
 * and restored in replies.
 */

import { MILLISECOND_NS } from '../../lib/clock.ts'
import { isObject } from '../../lib/json/json.ts'
import { findMember } from './shape.ts'

const PATHS = [
  ...['UpdateConfig.Delay', 'UpdateConfig.Monitor', 'RollbackConfig.Delay'],
  ...['RollbackConfig.Monitor', 'TaskTemplate.RestartPolicy.Delay'],
  ...['TaskTemplate.RestartPolicy.Window', 'TaskTemplate.ContainerSpec.StopGracePeriod'],
  ...['Interval', 'Timeout', 'StartPeriod', 'StartInterval'].map(
    (name) => `TaskTemplate.ContainerSpec.Healthcheck.${name}`,
  ),
] as const
/**
 * The JSON path of the only duration that replies show even if the client set it to 0, as Docker
 * does. All other durations of 0 are omitted.
 */
const SHOWN_ZERO = 'TaskTemplate.RestartPolicy.Window'

/**
 * Returns the spec's durations that API replies would lose, in nanoseconds, keyed by field path:
 * - durations with a fraction of a millisecond, because the cluster state stores whole milliseconds
 * - an explicit 0 for `RestartPolicy.Window`, because replies omit that value
 */
export function readExactDurations(json: unknown): ReadonlyMap<string, number> {
  const exact = new Map<string, number>()
  for (const path of PATHS) {
    const value = path.split('.').reduce<unknown>(findMember, json)
    if (typeof value !== 'number') continue
    if (value % MILLISECOND_NS !== 0 || (value === 0 && path === SHOWN_ZERO)) exact.set(path, value)
  }
  return exact
}

/**
 * The cluster state rounds durations to milliseconds. This function returns the spec's JSON with
 * the original durations that the client sent. `exact` maps each field path to its original
 * duration.
 */
export function withExactDurations(json: unknown, exact: ReadonlyMap<string, number>): unknown {
  let changed = json
  for (const [path, value] of exact) changed = replace(changed, path.split('.'), value)
  return changed
}

function replace(json: unknown, [name, ...rest]: readonly string[], value: number): unknown {
  if (name === undefined) return value
  return isObject(json) ? { ...json, [name]: replace(json[name], rest, value) } : json
}
