/**
 * Preserves the exact durations in the spec of a service. Clients send durations in nanoseconds,
 * but the cluster's state stores them in milliseconds. Some clients compare the spec that they read
 * with the one that they sent. Therefore, durations that are not whole milliseconds are also stored
 * separately, and inserted into the replies.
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
 * The path of the restart window, the only duration that replies contain even if it is 0. Docker
 * distinguishes a window of 0 from a missing one, although both have the same effect.
 */
const SHOWN_ZERO = 'TaskTemplate.RestartPolicy.Window'
const MS_NANOSECONDS = 1e6

/**
 * Returns the durations in the spec that are not whole milliseconds. The key is the path of the
 * field, and the value is in nanoseconds.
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
 * Returns the JSON of the spec with the exact durations that the client has sent. `exact` contains
 * them by the path of their field.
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
