/** Formats the upper bound of a loss of writes. Every text that states such a loss uses it. */
import { formatMilliseconds } from '../../lib/amount.ts'
import { HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'

/** Rounds up, so that the text is a bound too: `1s`, `1m30s`, `26h`. */
export function formatLoss(ms: number): string {
  const step = ms < HOUR_MS ? SECOND_MS : MINUTE_MS
  return formatMilliseconds(Math.max(1, Math.ceil(ms / step)) * step)
    .replace(/m0s$/, 'm')
    .replace(/h0m$/, 'h')
}
