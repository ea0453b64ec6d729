/**
 * Stores the means of two figures for an hour, a day and a month, in a fixed amount of memory.
 * `usage-history.ts` has one series for each node and service.
 *
 * Times are on the wall clock, so they outlast a restart and mean the same on all managers. Each
 * slot says which interval it holds, and nothing is ever cleared. A clock that jumps thus spoils
 * only the slots that are written while it is wrong.
 */
import { DAY_MS, HOUR_MS } from '../lib/clock.ts'

export const HISTORY_MS: number = 30 * DAY_MS
export const SAMPLE_MS = 5_000
const POINTS = 360
/** A point covers 10 s, 4 minutes or 2 hours. */
const STEPS_MS = [HOUR_MS, DAY_MS, HISTORY_MS].map((spanMs) => spanMs / POINTS)
const SLOTS = STEPS_MS.length * POINTS
/** An encoded slot has its interval (4 bytes), its number of samples (2), and two floats. */
const SLOT_BYTES = 14

export type Pair = readonly [number, number]

export type Point = {
  /** The start of the interval that this point covers. */
  readonly wallMs: number
  /** Undefined if nothing was measured in the interval. */
  readonly means: Pair | undefined
}

export class UsageSeries {
  /** An interval's number is its start time divided by its length. */
  readonly #intervals = new Uint32Array(SLOTS)
  readonly #samples = new Uint16Array(SLOTS)
  readonly #means = new Float32Array(2 * SLOTS)

  add([first, second]: Pair, wallMs: number): void {
    for (const [tier, stepMs] of STEPS_MS.entries()) {
      const interval = Math.floor(wallMs / stepMs)
      const slot = slotOf(tier, interval)
      const samples = this.#count(slot, interval) + 1
      // A clock that was set back must not change an interval that is complete.
      if (samples > stepMs / SAMPLE_MS) continue
      const [left, right] = samples === 1 ? [0, 0] : this.#getMeans(slot)
      const means = [left + (first - left) / samples, right + (second - right) / samples] as const
      this.#set(slot, interval, samples, means)
    }
  }

  /** Returns the points of the last `spanMs`, oldest first, as fine as that span allows. */
  read(spanMs: number, wallMs: number): readonly Point[] {
    const stepMs = STEPS_MS.find((each) => spanMs <= each * POINTS) ?? HISTORY_MS / POINTS
    const count = Math.min(POINTS, Math.ceil(spanMs / stepMs))
    return Array.from({ length: count }, (_, offset) => {
      const interval = Math.floor(wallMs / stepMs) - count + 1 + offset
      const slot = slotOf(STEPS_MS.indexOf(stepMs), interval)
      const means = this.#count(slot, interval) > 0 ? this.#getMeans(slot) : undefined
      return { wallMs: interval * stepMs, means }
    })
  }

  /** Encodes the slots whose intervals end after `sinceMs`. */
  encode(sinceMs: number): readonly Uint8Array[] {
    const data = new DataView(new ArrayBuffer(SLOTS * SLOT_BYTES))
    let at = 0
    return STEPS_MS.map((stepMs, tier) => {
      const start = at
      for (let slot = tier * POINTS; slot < (tier + 1) * POINTS; slot++) {
        const interval = this.#intervals[slot] ?? 0
        const samples = this.#samples[slot] ?? 0
        if (samples === 0 || (interval + 1) * stepMs <= sinceMs) continue
        data.setUint32(at, interval)
        data.setUint16(at + 4, samples)
        data.setFloat32(at + 6, this.#means[2 * slot] ?? 0)
        data.setFloat32(at + 10, this.#means[2 * slot + 1] ?? 0)
        at += SLOT_BYTES
      }
      return new Uint8Array(data.buffer, start, at - start)
    })
  }

  /**
   * Takes in the result of `encode`. Of two means for one interval, that of more samples wins. Of
   * two intervals for one slot, the later one wins, unless it lies in the future.
   */
  merge(encoded: readonly Uint8Array[], wallMs: number): void {
    for (const [tier, stepMs] of STEPS_MS.entries()) {
      const bytes = encoded[tier] ?? new Uint8Array()
      const data = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
      const rankOf = (interval: number): number => (interval > wallMs / stepMs + 1 ? -1 : interval)
      for (let at = 0; at + SLOT_BYTES <= bytes.length; at += SLOT_BYTES) {
        const [interval, samples] = [data.getUint32(at), data.getUint16(at + 4)]
        const slot = slotOf(tier, interval)
        const isWorse = rankOf(interval) < rankOf(this.#intervals[slot] ?? 0)
        if (samples <= this.#count(slot, interval) || (isWorse && this.#samples[slot])) continue
        this.#set(slot, interval, samples, [data.getFloat32(at + 6), data.getFloat32(at + 10)])
      }
    }
  }

  #count(slot: number, interval: number): number {
    return this.#intervals[slot] === interval ? (this.#samples[slot] ?? 0) : 0
  }

  #getMeans(slot: number): Pair {
    return [this.#means[2 * slot] ?? 0, this.#means[2 * slot + 1] ?? 0]
  }

  #set(slot: number, interval: number, samples: number, means: Pair): void {
    this.#intervals[slot] = interval
    this.#samples[slot] = samples
    this.#means[2 * slot] = means[0]
    this.#means[2 * slot + 1] = means[1]
  }
}

function slotOf(tier: number, interval: number): number {
  return tier * POINTS + (interval % POINTS)
}
