/**
 * Divides the long end-to-end files and the simulator's seeds into shares. A run of CI has time for
 * one share. A fresh clone knows nothing of earlier runs, and any number of commits can lie between
 * two runs, so the shares take turns by the clock.
 */
import { MINUTE_MS } from '../lib/clock.ts'

/** With a round number, daily or weekly runs would never reach some of the shares. */
const TURN_MS = 340 * MINUTE_MS

export type Share = { readonly files: readonly string[]; readonly seeds: readonly number[] }

/** Returns the fewest shares of similar cost in which none costs more than `costMax`. */
export function divide(
  costs: ReadonlyMap<string, number>,
  seeds: readonly number[],
  costMax: number,
): readonly Share[] {
  const sorted = [...costs].sort(([, a], [, b]) => b - a)
  for (let count = 1; count <= costs.size; count++) {
    const shares = Array.from({ length: count }, () => ({ cost: 0, files: [] as string[] }))
    for (const [file, cost] of sorted) {
      const cheapest = shares.reduce((a, b) => (b.cost < a.cost ? b : a))
      cheapest.cost += cost
      cheapest.files.push(file)
    }
    const startOf = (at: number): number => Math.floor((at * seeds.length) / count)
    if (shares.every(({ cost }) => cost <= costMax))
      return shares.map(({ files }, at) => ({
        files,
        seeds: seeds.slice(startOf(at), startOf(at + 1)),
      }))
  }
  throw new Error(`${sorted[0]?.[0]} takes longer than a whole share: split the file`)
}

/**
 * Returns the number of a run's share, from 1 to `count`. `wanted` is the value of the variable. It
 * may be a counter of runs, so it begins again after the last share. Without it, the clock decides.
 */
export function chooseShare(count: number, wallMs: number, wanted: string | undefined): number {
  if (wanted === undefined || wanted === '') return (Math.floor(wallMs / TURN_MS) % count) + 1
  if (/^[1-9]\d{0,14}$/.test(wanted)) return ((Number(wanted) - 1) % count) + 1
  throw new Error(`TSSWARM_TEST_SHARE must be a whole number from 1 up, not "${wanted}"`)
}
