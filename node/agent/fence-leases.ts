/**
 * Gives each fenced task a lease, so that the keeper stops it if this daemon cannot
 * (docs/disconnect.md). Each contact with the managers renews the leases. They stay when the daemon
 * ends, because the managers replace the tasks of a stopped daemon too.
 */
import type { FencedTask } from '../../agent/agent.ts'
import { KEEPER_LAG_MS } from '../../agent/fence-times.ts'
import type { Exit, Runtime } from '../../engine/runtime/runtime.ts'
import { isEqual } from '../../lib/equal.ts'
import { readBootMs } from '../../lib/io/clock.ts'
import type { Log } from '../../lib/log.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { findSignal } from '../../rules/signal.ts'
import type { FenceFiles, Lease } from '../io/fence-files.ts'

export type FenceLeasesOptions = {
  readonly files: FenceFiles
  readonly runtime: Pick<Runtime, 'readStopSignal'>
  /** Tells the keeper that there are new leases. */
  readonly watch: () => Promise<void>
  readonly log: Log
}

export class FenceLeases {
  readonly #options: FenceLeasesOptions
  /** The stop signals, by task. One may come from the image, which takes a moment to read. */
  readonly #signals = new Map<string, number>()
  #leases: readonly Lease[] | undefined
  #earliestBootMs: number | undefined

  constructor(options: FenceLeasesOptions) {
    this.#options = options
  }

  /** Replaces all leases. It must be called before any of the tasks is started. */
  set(tasks: readonly FencedTask[]): void {
    // An overdue task that has no lease yet still gets its grace period.
    this.#earliestBootMs ??=
      this.#options.files.readLeases().length === 0 ? readBootMs() + KEEPER_LAG_MS : 0
    const earliestBootMs = this.#earliestBootMs
    const leases = tasks.map(({ task, stopBootMs, killBootMs, isStopping }) => {
      const lateMs = Math.max(0, earliestBootMs - stopBootMs)
      const signal = isStopping ? 0 : this.#getSignal(task)
      return {
        taskId: task.id,
        signal,
        stopBootMs: stopBootMs + lateMs,
        killBootMs: killBootMs + lateMs,
      }
    })
    if (isEqual(leases, this.#leases)) return
    this.#leases = leases
    this.#write(leases)
  }

  /** Returns the exit, with a note if the keeper has caused it. */
  explain(exit: Exit): Exit {
    return this.#options.files.wasStopped(exit.taskId) ? { ...exit, isFenced: true } : exit
  }

  /** Drops what is known of a task that has been removed. */
  forget(taskId: string): void {
    this.#signals.delete(taskId)
    this.#options.files.unmark(taskId)
  }

  #getSignal({ id, spec }: Task): number {
    const known = this.#signals.get(id)
    if (known !== undefined) return known
    const signal = findSignal(spec?.container?.stopSignal || 'SIGTERM') ?? 0
    this.#signals.set(id, signal)
    this.#options.runtime.readStopSignal?.(id).then(
      (read) => this.#signals.has(id) && this.#signals.set(id, read),
      () => undefined,
    )
    return signal
  }

  #write(leases: readonly Lease[]): void {
    const { files, watch, log } = this.#options
    try {
      files.writeLeases(leases)
    } catch (error) {
      log.warn({ error }, 'the keeper cannot fence tasks, because their leases cannot be written')
      // The old leases would end tasks whose node is in contact.
      files.writeLeases([])
    }
    // A keeper that misses this request is replaced by one that reads the leases at its start.
    if (leases.length > 0) watch().catch(() => undefined)
  }
}
