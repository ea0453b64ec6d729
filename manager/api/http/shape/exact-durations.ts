/**
 * Preserves the exact durations in a service spec. Clients send nanoseconds, but the cluster state
 * stores milliseconds. The rounding would confuse clients that read a spec back and compare it with
 * the one they sent. Durations with sub-millisecond precision are therefore also stored separately,
 * and restored in replies.
 */
import { isObject } from '../../../../lib/json.ts'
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
 * The JSON path of the restart window. If a client sets this duration to 0, replies must show the 0
 * rather than omit the field. Docker distinguishes a zero window from a missing one, although both
 * have the same effect.
 */
const SHOWN_ZERO = 'TaskTemplate.RestartPolicy.Window'
const MS_NANOSECONDS = 1e6

/**
 * Returns the spec's durations that must be preserved exactly, in nanoseconds, keyed by field path.
 * These are the durations that are not a whole number of milliseconds, and the restart window if it
 * is explicitly set to 0.
 */
export function readExactDurations(json: unknown): ReadonlyMap<string, number> {
  const exact = new Map<string, number>()
  for (const path of PATHS) {
    const value = path.split('.').reduce<unknown>(findMember, json)
    if (typeof value !== 'number') continue
    if (value % MS_NANOSECONDS !== 0 || (value === 0 && path === SHOWN_ZERO)) exact.set(path, value)
  }
  return exact
}

/**
 * Restores the unrounded durations that the client sent, and returns the resulting JSON of the
 * spec. `exact` maps each field path to its unrounded duration.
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
