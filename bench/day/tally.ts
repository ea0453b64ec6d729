/** Counts what the shop's customers saw during one step of `bench/day.ts`. */

/** PostgreSQL has the orders, and Redis the visits. Their volumes have the same names. */
export const TABLES = ['orders', 'visits'] as const
export type Table = (typeof TABLES)[number]

export type Call = {
  readonly target: Table | 'page'
  readonly id: number
  readonly endMs: number
  readonly error: string | undefined
}

export type Span = { readonly startMs: number; readonly endMs: number }

export type Tally = {
  readonly failed: number
  readonly acknowledged: number
  /** The acknowledged rows that are gone, also those of earlier steps. The oldest is first. */
  readonly lost: readonly Call[]
  /** The sum of all pauses of a second or more between two acknowledged rows. */
  readonly silentMs: number
}

const PAUSE_MS_MIN = 1_000

/** `calls` go to one target, and are sorted by their end. `isGone` tells if this step lost a row. */
export function tally(
  calls: readonly Call[],
  { startMs, endMs }: Span,
  isGone: (call: Call) => boolean,
): Tally {
  const ended = calls.filter((call) => call.endMs <= endMs)
  const within = ended.filter((call) => call.endMs > startMs)
  const times = within.filter(isAcknowledged).map((call) => call.endMs)
  const pauses = [...times, endMs].map((ms, at) => ms - (times[at - 1] ?? startMs))
  return {
    failed: within.length - times.length,
    acknowledged: times.length,
    lost: ended.filter(isAcknowledged).filter(isGone),
    silentMs: pauses.filter((ms) => ms >= PAUSE_MS_MIN).reduce((sum, ms) => sum + ms, 0),
  }
}

function isAcknowledged({ error }: Call): boolean {
  return error === undefined
}
