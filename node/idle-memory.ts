/**
 * Releases an idle daemon's unused memory to the operating system. V8 runs with a large young
 * generation, which speeds up a busy manager. V8 never shrinks that space on its own, so an idle
 * daemon would waste about 40 MB.
 *
 * Only a full garbage collection (`--expose-gc` in `cli/tsswarm`) frees this memory. The collection
 * blocks the main thread for 60 to 120 ms, so it runs rarely. It is skipped if the live heap is
 * large, because it would then take longer and save relatively little.
 */

import { MIB } from '../lib/amount.ts'
import { readThreadCpuMs, systemClock } from '../lib/io/clock.ts'

const CHECK_INTERVAL_MS = 5_000
/**
 * The daemon counts as idle if it used less than this fraction of a CPU since the last check. A
 * manager in an idle cluster uses about 2%.
 */
const IDLE_CPU_SHARE = 0.1
/** The daemon must be idle for this many consecutive checks before it releases memory to the OS. */
const IDLE_CHECKS_MIN = 2
const USED_MAX_BYTES = 64 * MIB
/**
 * Memory is released to the OS only if the unused part of the heap has grown by at least this many
 * bytes since the last release.
 */
const SPARE_MIN_BYTES = 8 * MIB
/**
 * The minimum interval between two forced garbage collections, each of which briefly pauses the
 * daemon.
 */
const RELEASE_INTERVAL_MS = 300_000

export type MemoryReading = {
  /** The total CPU time used by the main thread. */
  readonly cpuMs: number
  readonly atMs: number
  /**
   * `heldBytes` is the total size of the main thread's heap. `usedBytes` is the part of the heap
   * that is in use.
   */
  readonly heldBytes: number
  readonly usedBytes: number
}

export class IdleMemory {
  readonly #release: () => void
  #last: MemoryReading | undefined
  #idleChecks = 0
  /** The heap size after memory was last released to the OS. */
  #afterRelease: MemoryReading | undefined

  constructor(giveBack: () => void) {
    this.#release = giveBack
  }

  check(read: () => MemoryReading): void {
    const reading = read()
    this.#idleChecks = isIdle(this.#last, reading) ? this.#idleChecks + 1 : 0
    this.#last = reading
    if (this.#idleChecks < IDLE_CHECKS_MIN || !this.#shouldRelease(reading)) return
    this.#release()
    this.#afterRelease = read()
    this.#last = this.#afterRelease
  }

  #shouldRelease(reading: MemoryReading): boolean {
    const left = this.#afterRelease
    if (left !== undefined && reading.atMs - left.atMs < RELEASE_INTERVAL_MS) return false
    const leftBytes = left === undefined ? 0 : getSpareBytes(left)
    const isSmall = reading.usedBytes <= USED_MAX_BYTES
    return isSmall && getSpareBytes(reading) >= leftBytes + SPARE_MIN_BYTES
  }
}

function isIdle(last: MemoryReading | undefined, { cpuMs, atMs }: MemoryReading): boolean {
  return last !== undefined && cpuMs - last.cpuMs < (atMs - last.atMs) * IDLE_CPU_SHARE
}

function getSpareBytes({ heldBytes, usedBytes }: MemoryReading): number {
  return heldBytes - usedBytes
}

/**
 * Periodically checks whether the daemon is idle and has unused heap memory. If so, forces a
 * garbage collection to release that memory to the OS. Does nothing if V8 runs without
 * `--expose-gc`.
 */
export function watchIdleMemory(): void {
  const { gc } = globalThis
  if (gc === undefined) return
  const memory = new IdleMemory(() => {
    gc({ type: 'major', execution: 'sync', flavor: 'last-resort' })
  })
  const read = (): MemoryReading => {
    const { heapTotal: heldBytes, heapUsed: usedBytes } = process.memoryUsage()
    const atMs = systemClock.monotonicMs()
    return { atMs, cpuMs: readThreadCpuMs(), heldBytes, usedBytes }
  }
  setInterval(() => memory.check(read), CHECK_INTERVAL_MS).unref()
}
