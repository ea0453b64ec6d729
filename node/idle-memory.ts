/**
 * Returns the unused memory of an idle daemon to the operating system. V8 runs with a large young
 * generation, which makes a busy manager faster. V8 never shrinks it by itself, so an idle daemon
 * would keep about 40 MB. Only a full garbage collection (`--expose-gc`, docs/cli.md) frees this
 * memory. It blocks the main thread for 60 to 120 ms, so it runs rarely. Daemons with a large live
 * heap skip it, because it would take longer and save relatively little.
 */
import { systemClock } from './io/clock.ts'

const MIB = 2 ** 20
/** The interval at which the daemon's memory is checked. */
const LOOK_MS = 5_000
/**
 * A daemon counts as idle if it used less than this share of a processor since the last check. A
 * manager of an idle cluster uses a fiftieth of a processor.
 */
const QUIET_SHARE = 0.1
/**
 * The daemon returns unused memory to the system only if it was idle in this number of consecutive
 * checks.
 */
const QUIET_LOOKS = 2
const USED_MAX_BYTES = 64 * MIB
/**
 * Memory is returned to the system only if the unused memory has grown by this much since it was
 * last returned.
 */
const SPARE_MIN_BYTES = 8 * MIB
/**
 * The minimum interval between two forced garbage collections, each of which briefly pauses the
 * daemon.
 */
const GIVE_EVERY_MS = 300_000

export type MemoryReading = {
  /** The processor time that the main thread has used since its start. */
  readonly cpuMs: number
  readonly atMs: number
  /** The size of the main thread's heap, and the part of it that is in use. */
  readonly heldBytes: number
  readonly usedBytes: number
}

export class IdleMemory {
  readonly #giveBack: () => void
  #last: MemoryReading | undefined
  #quietLooks = 0
  /** The size of the heap after memory was last returned to the system. */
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
 * Checks the memory regularly, as long as the process runs. Does nothing if V8 runs without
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
