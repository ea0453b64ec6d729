/**
 * Finds the published TCP ports on which a running task does not answer, although it has had the time.
 * `observations.ts` reports them, and `manager/problems/ports.ts` makes them a problem.
 */
import type { Observation } from '../engine/runtime/observation.ts'
import { SECOND_MS } from '../lib/clock.ts'
import type { Silence, Task } from '../proto/gen/objects.ts'
import { LISTENERS_MAX } from '../rules/node-reports.ts'
import { FIRST_ANSWER_MS, listPublishedTargets } from '../rules/routes/declared-ports.ts'
import type { TaskRecord } from './task.ts'

/** A program may close a port for this long, as in a reload. A closed port is looked at this often. */
const GAP_MS = 30 * SECOND_MS

export class UnansweredPorts {
  /** The time from which each closed port counts. */
  #dueMs: ReadonlyMap<number, number> = new Map()
  readonly #wereOpen = new Set<number>()

  /** Returns the ports to which the next look connects. */
  listUntried({ triesPorts, endpoint }: Task): readonly number[] {
    const published = triesPorts ? listPublishedTargets(endpoint?.ports ?? []) : []
    return published.filter((port) => !this.#wereOpen.has(port))
  }

  /** Returns where the task listens if no port has answered yet. Call `list` with this observation first. */
  findSilence({ status }: TaskRecord, { trial }: Observation): Silence | undefined {
    if (this.#wereOpen.size > 0) return undefined
    return trial ? { listeners: trial.listeners.slice(0, LISTENERS_MAX) } : status.activity?.silence
  }

  list({ task, status }: TaskRecord, seen: Observation, nowMs: number): readonly number[] {
    const { ports, trial } = seen
    const reported = status.activity?.unansweredPorts ?? []
    if (ports === undefined) return reported
    const published = listPublishedTargets(task.endpoint?.ports ?? [])
    for (const port of published)
      if ((trial?.answered ?? ports).includes(port)) this.#wereOpen.add(port)
    const closed = published.filter((port) => !ports.includes(port) || !this.#wereOpen.has(port))
    const findDueMs = (port: number): number =>
      this.#dueMs.get(port) ?? nowMs + (this.#wereOpen.has(port) ? GAP_MS : FIRST_ANSWER_MS)
    this.#dueMs = new Map(closed.map((port) => [port, findDueMs(port)]))
    // A health check decides for itself how long a start may take.
    if (status.state !== 'running') return []
    // A daemon that has restarted knows only what it has reported.
    return closed.filter((port) => nowMs >= findDueMs(port) || reported.includes(port))
  }

  /** Shortens the pause before the next look while a port is closed. */
  limitPause(pauseMs: number): number {
    return this.#dueMs.size === 0 ? pauseMs : Math.min(pauseMs, GAP_MS)
  }
}
