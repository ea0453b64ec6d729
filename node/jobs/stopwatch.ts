/** Measures and limits synchronous work on the main thread, for control loops and requests. */
import { createContext, Script } from 'node:vm'
import { readThreadCpuMs, systemClock } from '../../lib/io/clock.ts'
import type { Stopwatch } from '../../manager/store/runner.ts'

/** Only a script can be broken off, so one calls the work. */
const CALL = new Script('work()')
let context: { work?: (() => void) | undefined } | undefined

export const systemStopwatch: Stopwatch = {
  monotonicMs: () => systemClock.monotonicMs(),
  cpuMs: readThreadCpuMs,
  runFor: (timeout, work) => {
    context ??= createContext()
    context.work = work
    try {
      CALL.runInContext(context, { timeout, displayErrors: false })
      return true
    } catch (error) {
      // The error is from the script's context, so it is no instance of this one's Error.
      if (Reflect.get(Object(error), 'code') === 'ERR_SCRIPT_EXECUTION_TIMEOUT') return false
      throw error
    } finally {
      context.work = undefined
    }
  },
}
