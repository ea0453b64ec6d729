/**
 * Releases an idle daemon's unused memory to the operating system. V8 runs with a large young
 * generation, which speeds up a busy manager. V8 never shrinks that space on its own, so an idle
 * daemon would waste about 40 MB.
 *
 * Only a full garbage collection (`--expose-gc`, docs/cli.md) frees this memory. The collection
 * blocks the main thread for 60 to 120 ms, so it runs rarely. It is skipped if the live heap is
 * large, because it would then take longer and save relatively little.
 */
import { systemClock } from './io/clock.ts'

const MIB = 2 ** 20
/** How often the daemon checks its memory use. */
const LOOK_MS = 5_000
/**
 * The daemon counts as idle if it used less than this fraction of a CPU since the last check. A
 * manager in an idle cluster uses about 2%.
 */
const QUIET_SHARE = 0.1
/** The daemon must be idle for this many consecutive checks before it releases memory to the OS. */
const QUIET_LOOKS = 2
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
const GIVE_EVERY_MS = 300_000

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
  readonly #giveBack: () => void
  #last: MemoryReading | undefined
  #quietLooks = 0
  /** The heap size after memory was last released to the OS. */
  #left: MemoryReading | undefined

  constructor(giveBack: () => void) {
    this.#giveBack = giveBack
  }

  look(read: () => MemoryReading): void {
    const reading = read()
    this.#quietLooks = isQuiet(this.#last, reading) ? this.#quietLooks + 1 : 0
    this.#last = reading
    if (this.#quietLooks < QUIET_LOOKS || !this.#isWorthIt(reading)) return
    this.#giveBack()
    this.#left = read()
    this.#last = this.#left
  }

  #isWorthIt(reading: MemoryReading): boolean {
    const left = this.#left
    if (left !== undefined && reading.atMs - left.atMs < GIVE_EVERY_MS) return false
    const leftBytes = left === undefined ? 0 : getSpareBytes(left)
    const isSmall = reading.usedBytes <= USED_MAX_BYTES
    return isSmall && getSpareBytes(reading) >= leftBytes + SPARE_MIN_BYTES
  }
}

function isQuiet(last: MemoryReading | undefined, { cpuMs, atMs }: MemoryReading): boolean {
  return last !== undefined && cpuMs - last.cpuMs < (atMs - last.atMs) * QUIET_SHARE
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
    const { user, system } = process.threadCpuUsage()
    const { heapTotal: heldBytes, heapUsed: usedBytes } = process.memoryUsage()
    const atMs = systemClock.monotonicMs()
    return { atMs, cpuMs: (user + system) / 1_000, heldBytes, usedBytes }
  }
  setInterval(() => memory.look(read), LOOK_MS).unref()
}
