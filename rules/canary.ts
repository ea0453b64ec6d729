/** Reads the settings of a canary, such as `10%,promote=auto,observe=5m` (docs/canaries.md). */
import { findDuration } from '../lib/amount.ts'
import { DAY_MS, MINUTE_MS, SECOND_MS } from '../lib/clock.ts'
import { refusal, type SwarmError } from '../lib/errors.ts'
import type { CanarySettings } from '../proto/gen/objects.ts'

/** Asks for an update without a canary, although the service has the label or a canary. */
export const NO_CANARY = 'off'

const DEFAULTS = { isAutomatic: false, observeMs: MINUTE_MS, requests: 200 }
const OPTIONS = ['promote', 'observe', 'requests']
const OBSERVE_MAX_MS = 7 * DAY_MS

/**
 * Returns the settings in `text`. Those that it leaves out come from `base`. Throws SwarmError
 * `invalid-argument` if they are not valid.
 */
export function parseCanary(text: string, base?: CanarySettings): CanarySettings {
  const given = readFields(text)
  const read = <T>(key: string, parse: (value: string) => T): T | undefined => {
    const value = given.get(key)
    return value === undefined ? undefined : parse(value)
  }
  const percent = read('share', parsePercent) ?? base?.percent
  if (percent === undefined) throw refusal('a canary needs a share of the requests, such as 10%')
  const usual = base ?? DEFAULTS
  const isAutomatic = read('promote', parsePromotion) ?? usual.isAutomatic
  if (!isAutomatic && (given.has('observe') || given.has('requests')))
    throw refusal('the observation time and the requests of a canary need the promotion "auto"')
  if (isAutomatic && percent === 100)
    throw refusal(
      'a canary with 100% leaves no requests to compare it with: choose a smaller share, or the promotion "manual"',
    )
  const observeMs = read('observe', parseObservation) ?? usual.observeMs
  const requests = read('requests', parseRequests) ?? usual.requests
  return { percent, isAutomatic, observeMs, requests }
}

function readFields(text: string): ReadonlyMap<string, string> {
  const given = new Map<string, string>()
  for (const field of text.split(',').map((each) => each.trim())) {
    const at = field.indexOf('=')
    const key = at < 0 ? 'share' : field.slice(0, at)
    if (at >= 0 && !OPTIONS.includes(key))
      throw invalid('option', key, `use one of ${OPTIONS.join(', ')}`)
    if (given.has(key)) throw refusal(`the canary's "${key}" is given twice`)
    given.set(key, field.slice(at + 1))
  }
  return given
}

function parsePercent(text: string): number {
  if (!/^(?:100|\d\d?)%$/.test(text))
    throw invalid('share', text, 'use a whole percentage from 0% to 100%')
  return Number(text.slice(0, -1))
}

function parsePromotion(text: string): boolean {
  if (text !== 'auto' && text !== 'manual') throw invalid('promotion', text, 'use auto or manual')
  return text === 'auto'
}

function parseObservation(text: string): number {
  const ms = Math.round((findDuration(text) ?? 0) / 1e6)
  if (ms < SECOND_MS || ms > OBSERVE_MAX_MS)
    throw invalid('observation time', text, 'use a duration from 1s to 168h')
  return ms
}

function parseRequests(text: string): number {
  if (!/^[1-9]\d{0,8}$/.test(text))
    throw invalid('number of requests', text, 'use a whole number from 1 to 999999999')
  return Number(text)
}

function invalid(what: string, text: string, advice: string): SwarmError {
  return refusal(`invalid ${what} ${JSON.stringify(text.slice(0, 100))} for a canary: ${advice}`)
}
