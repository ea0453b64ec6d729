/**
 * Lets Docker's clients read back what a stored spec lacks: the digits of a 64-bit number, and words
 * that only name a default. Terraform and Ansible would otherwise see a change at each run.
 * tsswarm's own clients get the stored values, because they would round such a number.
 */
import { parseExactly } from '../../lib/json/large-numbers.ts'

const WORDS =
  /\.Mounts\.\d+\.(?:Consistency|BindOptions\.Propagation|VolumeOptions\.DriverConfig\.Name)$/
const ROUNDED = /\.(?:Retries|HeartbeatPeriod|NodeCertExpiry)$/

/** Compares a valid request with the JSON of its spec. Returns both values for each path. */
export function* listAsGiven(
  given: unknown,
  stored: unknown,
  path = '',
): Generator<[string, string]> {
  const isLarge =
    JSON.isRawJSON(given) || (ROUNDED.test(path) && Boolean(given) && given !== stored)
  if (isLarge ? stored !== undefined : given && stored === undefined && WORDS.test(path))
    yield [path, JSON.stringify({ given, stored })]
  else if (
    typeof given === 'object' &&
    given !== null &&
    (stored !== undefined || /Options(?:\.DriverConfig)?$/.test(path))
  )
    for (const [key, value] of Object.entries(given))
      yield* listAsGiven(value, Object(stored)[key], `${path}.${key}`)
}

export function withAsGiven(
  json: unknown,
  values: ReadonlyMap<string, string> = new Map(),
): unknown {
  if (values.size === 0) return json
  const copy = structuredClone(json)
  for (const [path, text] of values) {
    const { given, stored } = Object(parseExactly(text))
    const [, ...keys] = path.split('.')
    const last = keys.pop() ?? ''
    const parent = keys.reduce((outer, key) => {
      if (!Object.hasOwn(outer, key))
        Object.defineProperty(outer, key, { value: {}, enumerable: true })
      return Object(outer[key])
    }, Object(copy))
    // The managers may have changed the value since.
    if (String(parent[last]) === String(stored?.rawJSON ?? stored)) parent[last] = given
  }
  return copy
}
