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
 * Returns the durations in the spec that are not whole milliseconds, plus a restart window of 0.
 * The key is the path of the field, and the value is in nanoseconds.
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
 * Returns the spec's JSON with the client's exact durations restored. `exact` maps field paths to
 * those durations.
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
