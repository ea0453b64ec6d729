/**
 * Pauses the tasks of tokens with a scope when the disk fills faster than `guard.ts` can measure it.
 * Nobody knows yet who writes, so all of them pause. That is rare, and it takes a second.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { MIB } from '../../../lib/amount.ts'
import type { Freezer } from '../../volumes/freezer.ts'
import type { Meter } from './meter.ts'

export type BrakeOptions = {
  readonly meter: Meter
  readonly stateDirectory: string
  readonly freezer: Pick<Freezer, 'runFrozen'>
  /** This must answer at once, so it returns the tasks that the guard has last seen. */
  readonly listTasks: () => readonly string[]
  /** The tasks stand still until the promise settles. */
  readonly onPause: (pause: Promise<void>) => Promise<void>
  readonly onError: (error: unknown) => void
}

const WAIT_MS_MIN = 20
const WAIT_MS_MAX = 500
/** A program can write about this much into the page cache in a millisecond. */
const BYTES_PER_MS_MAX = 4 * MIB

export async function runBrake(options: BrakeOptions, signal: AbortSignal): Promise<void> {
  const { meter, stateDirectory, freezer, listTasks, onPause, onError } = options
  let waitMs = WAIT_MS_MAX
  while (await delay(waitMs, true, { signal, ref: false }).catch(() => false))
    try {
      const room = await meter.read(stateDirectory)
      const [isOutrun, tasks] = [meter.shares.isOutrun(room), listTasks()]
      const safeMs = meter.shares.measureLeeway(room) / BYTES_PER_MS_MAX
      waitMs = tasks.length > 0 ? Math.min(Math.max(safeMs, WAIT_MS_MIN), WAIT_MS_MAX) : WAIT_MS_MAX
      if (isOutrun && tasks.length > 0) await onPause(freezer.runFrozen(tasks, [['sleep', '1']]))
    } catch (error) {
      onError(error)
    }
}
