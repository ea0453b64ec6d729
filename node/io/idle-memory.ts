/**
 * Collects the garbage of an idle thread, in two cases in which V8 would keep it for long:
 * - V8 starts a full collection only when the heap has doubled. Under a light load, that takes many
 *   minutes, and `malloc` then keeps what the dead buffers took. An ordinary collection prevents this.
 * - V8 never shrinks the large young generation of a daemon, so an idle daemon would waste about
 *   40 MB. Only a thorough collection returns this memory to the operating system.
 *
 * Both block the thread, so they run rarely (`docs/contributing/performance.md`). They are skipped if
 * the heap is large, because they would then take longer and save relatively little.
 */

import { MIB } from '../../lib/amount.ts'
import { readThreadCpuMs, systemClock } from '../../lib/io/clock.ts'

const CHECK_INTERVAL_MS = 5_000
/**
 * A thread counts as idle if it used less than this fraction of a CPU since the last check. A
 * manager in an idle cluster uses about 2%.
 */
const IDLE_CPU_SHARE = 0.1
/** A thread must be idle for this many consecutive checks before it collects its garbage. */
const IDLE_CHECKS_MIN = 2
/** The leader of a small cluster has about 70 MiB in use after an hour of deployments. */
const USED_MAX_BYTES = 96 * MIB
/** An ordinary collection runs if objects and buffers have grown by this factor since the last one. */
const GROWTH_MIN = 1.15
const ORDINARY_INTERVAL_MS = 60_000
/** A thorough collection runs if the unused part of the heap has grown by this much since the last. */
const SPARE_MIN_BYTES = 8 * MIB
const THOROUGH_INTERVAL_MS = 300_000

export type Collection = 'ordinary' | 'thorough'

export type MemoryReading = {
  /** The total CPU time used by the thread. */
  readonly cpuMs: number
  readonly atMs: number
  /** The total size of the thread's heap. */
  readonly heldBytes: number
  /** The size of the objects in the heap, including the dead ones. */
  readonly usedBytes: number
  /** The size of the buffers, which are outside of the heap. */
  readonly bufferBytes: number
}

export class IdleMemory {
  readonly #collect: (collection: Collection) => void
  #last: MemoryReading | undefined
  #idleChecks = 0
  /** The reading after the last collection of either kind, or the first reading. */
  #afterAny: MemoryReading | undefined
  #afterThorough: MemoryReading | undefined

  constructor(collect: (collection: Collection) => void) {
    this.#collect = collect
  }

  check(read: () => MemoryReading): void {
    const reading = read()
    this.#idleChecks = isIdle(this.#last, reading) ? this.#idleChecks + 1 : 0
    this.#last = reading
    this.#afterAny ??= reading
    if (this.#idleChecks < IDLE_CHECKS_MIN || reading.usedBytes > USED_MAX_BYTES) return
    const isThorough = needsThorough(this.#afterThorough, reading)
    if (!isThorough && !needsOrdinary(this.#afterAny, reading)) return
    this.#collect(isThorough ? 'thorough' : 'ordinary')
    this.#last = read()
    this.#afterAny = this.#last
    if (isThorough) this.#afterThorough = this.#last
  }
}

function isIdle(last: MemoryReading | undefined, { cpuMs, atMs }: MemoryReading): boolean {
  return last !== undefined && cpuMs - last.cpuMs < (atMs - last.atMs) * IDLE_CPU_SHARE
}

function needsOrdinary(left: MemoryReading, now: MemoryReading): boolean {
  if (now.atMs - left.atMs < ORDINARY_INTERVAL_MS) return false
  return now.usedBytes + now.bufferBytes >= (left.usedBytes + left.bufferBytes) * GROWTH_MIN
}

function needsThorough(left: MemoryReading | undefined, now: MemoryReading): boolean {
  if (left !== undefined && now.atMs - left.atMs < THOROUGH_INTERVAL_MS) return false
  return getSpareBytes(now) >= (left === undefined ? 0 : getSpareBytes(left)) + SPARE_MIN_BYTES
}

function getSpareBytes({ heldBytes, usedBytes }: MemoryReading): number {
  return heldBytes - usedBytes
}

/** Watches the calling thread. Does nothing if V8 runs without `--expose-gc`. */
export function watchIdleMemory(): void {
  const { gc } = globalThis
  if (gc === undefined) return
  const memory = new IdleMemory((collection) => {
    const flavor = collection === 'thorough' ? 'last-resort' : 'regular'
    gc({ type: 'major', execution: 'sync', flavor })
  })
  const read = (): MemoryReading => {
    const { heapTotal: heldBytes, heapUsed: usedBytes, external } = process.memoryUsage()
    const atMs = systemClock.monotonicMs()
    return { atMs, cpuMs: readThreadCpuMs(), heldBytes, usedBytes, bufferBytes: external }
  }
  setInterval(() => memory.check(read), CHECK_INTERVAL_MS).unref()
}
