/**
 * Implements `Clock` with the process's monotonic clock and the host's wall clock, which may jump.
 * This file also provides two more clocks. One is a high-resolution wall clock for log line
 * timestamps, where ordering within a millisecond matters. The other is the time since boot, which
 * is the same for all processes and keeps running while the host is suspended. It also
 * reads a thread's processor time.
 */
import { uptime } from 'node:os'
import { performance } from 'node:perf_hooks'
import type { Clock } from '../clock.ts'

/**
 * The high-resolution wall clock is the monotonic clock plus an offset. If it differs from
 * `Date.now()` by more than this many milliseconds, the host's clock was changed. The offset is
 * then recalculated.
 */
const JUMP_MS = 5

export const systemClock: Clock = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
}

/** Returns the processor time that the calling thread has used. */
export function readThreadCpuMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1_000
}

/**
 * How long the host's uptime is cached. A read takes 0.08 ms, and a busy agent needs thousands per
 * second.
 */
const BOOT_READ_MS = 50

let boot = { bootMs: 0, readMs: Number.NEGATIVE_INFINITY }

/**
 * Returns the milliseconds since the host booted, a time base that all its processes share. The
 * value may be up to 50 ms stale.
 */
export function readBootMs(): number {
  const readMs = performance.now()
  if (readMs - boot.readMs >= BOOT_READ_MS) boot = { bootMs: uptime() * 1_000, readMs }
  return boot.bootMs
}

/**
 * Returns a wall clock in milliseconds, with about microsecond resolution. It goes backwards only
 * if the host's clock is set back.
 */
export function newFineWallClock(clock: Clock = systemClock): () => number {
  let offsetMs = clock.wallMs() - clock.monotonicMs()
  return () => {
    // The process may be preempted between two reads. The wall clock is read on both sides, so that
    // such a pause does not look like a jump.
    const beforeMs = clock.wallMs()
    const monotonicMs = clock.monotonicMs()
    const fineMs = monotonicMs + offsetMs
    if (fineMs >= beforeMs - JUMP_MS && fineMs <= clock.wallMs() + JUMP_MS) return fineMs
    offsetMs = beforeMs - monotonicMs
    return beforeMs
  }
}
