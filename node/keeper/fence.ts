/**
 * Stops the tasks whose leases have run out, because their daemon hangs or is dead
 * (docs/disconnect.md). `node/agent/fence-leases.ts` chooses the times, and renews the leases.
 */
import { constants } from 'node:os'
import type { Log } from '../../lib/log.ts'
import type { FenceFiles, Lease } from '../io/fence-files.ts'

/** Timers stand still while the host is suspended, so the clock is read this often. */
const CHECK_MS = 500

export type FenceOptions = {
  readonly files: FenceFiles
  readonly readBootMs: () => number
  /** Returns the function that signals a task, or undefined if the task has no process. */
  readonly findTask: (taskId: string) => ((signal: number) => void) | undefined
  readonly log: Log
}

export class Fence {
  readonly #options: FenceOptions
  /** The tasks that had no process when their leases ran out. */
  readonly #ended = new Set<string>()
  #timer: NodeJS.Timeout | undefined

  constructor(options: FenceOptions) {
    this.#options = options
  }

  /** Watches the leases until none is left that a running task has. */
  watch(): void {
    this.#ended.clear()
    this.#timer ??= setInterval(() => this.#check(), CHECK_MS)
  }

  #check(): void {
    const { files, readBootMs, log } = this.#options
    // The clock comes first: after a pause between these lines, the leases are the newer ones.
    const bootMs = readBootMs()
    const leases = files.readLeases().filter(({ taskId }) => !this.#ended.has(taskId))
    for (const lease of leases) {
      try {
        this.#enforce(lease, bootMs)
      } catch (error) {
        log.error({ task: lease.taskId, error }, 'could not stop a task whose lease has run out')
      }
    }
    if (leases.length > 0) return
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  #enforce({ taskId, signal, stopBootMs, killBootMs }: Lease, bootMs: number): void {
    const { files, findTask, log } = this.#options
    const isKillDue = bootMs >= killBootMs
    const isStopDue = bootMs >= stopBootMs && signal !== 0 && !files.wasStopped(taskId)
    if (!isKillDue && !isStopDue) return
    const send = findTask(taskId)
    if (send === undefined) {
      this.#ended.add(taskId)
      return
    }
    const sent = isKillDue ? constants.signals.SIGKILL : signal
    const isNews = !files.wasStopped(taskId)
    try {
      // The mark must be there when the daemon learns of the exit.
      files.markStopped(taskId)
    } finally {
      send(sent)
    }
    if (isNews) log.warn({ task: taskId, signal: sent }, 'stopping a task whose lease has run out')
  }
}
