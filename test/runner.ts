/** Gives tests a real runner whose clock they can move, and whose time limits pass sooner. */
import { silentLog } from '../lib/log.ts'
import { Runner, type Stopwatch } from '../manager/store/runner.ts'
import type { View } from '../manager/store/view.ts'
import { systemStopwatch } from '../node/jobs/stopwatch.ts'

const SPEED = 25
let isSpinning = false

/** Never returns. Only this counts as work, so that a busy machine gets no object blamed. */
export function spin(): never {
  for (;;) isSpinning = true
}

/** Returns a stopwatch whose limits pass sooner, and whose clock only `spin` moves. */
export function newTestStopwatch(clock: { nowMs: number }, speed: number = SPEED): Stopwatch {
  return {
    monotonicMs: () => clock.nowMs,
    cpuMs: () => clock.nowMs,
    runFor: (limitMs, work) => {
      isSpinning = false
      const hasEnded = systemStopwatch.runFor(Math.ceil(limitMs / speed), work)
      if (isSpinning) clock.nowMs += limitMs
      return hasEnded
    },
  }
}

export function newTestRunner(view: () => View, clock: { nowMs: number } = { nowMs: 0 }): Runner {
  return new Runner(newTestStopwatch(clock), silentLog, view)
}

/** Returns a runner that breaks nothing off. */
export function newPatientRunner(
  view: () => View,
  clock: { nowMs: number } = { nowMs: 0 },
): Runner {
  const runFor: Stopwatch['runFor'] = (_, work) => {
    work()
    return true
  }
  return new Runner({ monotonicMs: () => clock.nowMs, cpuMs: () => 0, runFor }, silentLog, view)
}
