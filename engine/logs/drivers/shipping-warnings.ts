/**
 * Turns per-container log shipping reports into node warnings, one per log server. A server gets a
 * warning if it is unreachable, or if lines meant for it were dropped in the last hour.
 */

export type TaskReport = {
  readonly server: string
  /** Why the task's log server is unreachable. Empty if it is accepting lines. */
  readonly error: string
  /** The number of log lines dropped since the container started. */
  readonly dropped: number
}

type StoredReport = TaskReport & {
  readonly awaySinceMs: number
  readonly droppedAtMs: number
  readonly hasEnded: boolean
}

/** How long the warning about dropped log lines stays visible after the last drop. */
const DROP_WARNING_MS = 3_600_000

export class ShippingWarnings {
  readonly #tasks = new Map<string, StoredReport>()

  /**
   * Stores a task's latest log shipping report. Returns its previous report, or undefined if there
   * was none.
   */
  note(taskId: string, news: TaskReport, nowMs: number): TaskReport | undefined {
    const before = this.#tasks.get(taskId)
    const isStillAway = before !== undefined && before.error !== ''
    const hasDropped = news.dropped > (before?.dropped ?? 0)
    this.#tasks.set(taskId, {
      ...news,
      awaySinceMs: isStillAway ? before.awaySinceMs : nowMs,
      droppedAtMs: hasDropped ? nowMs : (before?.droppedAtMs ?? 0),
      hasEnded: false,
    })
    return before
  }

  /**
   * Called when log shipping for a task has ended for good. The task then no longer counts toward
   * the node's warning about an unreachable log server.
   */
  forget(taskId: string): void {
    const known = this.#tasks.get(taskId)
    if (known === undefined) return
    // If the task has dropped log lines, keep its report, so that the node can still warn about
    // those lines for a while.
    if (known.dropped === 0) this.#tasks.delete(taskId)
    else this.#tasks.set(taskId, { ...known, error: '', hasEnded: true })
  }

  listWarnings(nowMs: number): readonly string[] {
    const servers = new Map<string, StoredReport[]>()
    for (const [taskId, known] of this.#tasks) {
      if (known.error !== '' || nowMs - known.droppedAtMs <= DROP_WARNING_MS)
        servers.set(known.server, [...(servers.get(known.server) ?? []), known])
      // A running task keeps its report. Otherwise, its next report would count old drops as new.
      else if (known.hasEnded) this.#tasks.delete(taskId)
    }
    return [...servers].flatMap(([server, tasks]) => {
      const away = tasks.filter(({ error }) => error !== '')
      const dropped = tasks.reduce((sum, each) => sum + each.dropped, 0)
      const lost = `${dropped} ${dropped === 1 ? 'line' : 'lines'} dropped`
      const [first] = away
      if (first === undefined)
        return dropped === 0 ? [] : [`log server ${server} was unreachable or too slow: ${lost}`]
      const since = new Date(Math.min(...away.map((each) => each.awaySinceMs))).toISOString()
      return [
        `log server ${server} has been unreachable since ${since} (${first.error}): ${lost}, newer ones are buffered on disk; ` +
          'start the server, or change --log-opt of the services',
      ]
    })
  }
}
