/**
 * Decides when to look at the running tasks, and turns what was seen into their `Activity`. From that,
 * the managers tell a successor where to listen, and find a program that does not answer.
 *
 * A program changes most soon after its start, so the looks become rarer with its age.
 */
import type { Look, Observation } from '../engine/runtime/observation.ts'
import { MINUTE_MS, SECOND_MS } from '../lib/clock.ts'
import { isEqual } from '../lib/equal.ts'
import { type Activity, emptyActivity } from '../proto/gen/objects.ts'
import { isTerminal } from '../proto/task-state.ts'
import { LISTENING_PORTS_MAX } from '../rules/node-reports.ts'
import { listVolumeMounts } from '../rules/volume-mounts.ts'
import type { TaskRecord } from './task.ts'
import { UnansweredPorts } from './unanswered-ports.ts'

/** The first look comes early enough for the report that the task runs. */
const FIRST_MS = 300
const PAUSE_MAX_MS = 2 * MINUTE_MS
const SILENT_PAUSE = { minMs: SECOND_MS, ofAge: 0.1 } as const
const LISTENING_PAUSE = { minMs: 5 * SECOND_MS, ofAge: 0.5 } as const
/** The pause between two looks at a task whose ports are awaited. */
const EAGER_MS = 200
/** Regular looks begin in rounds, so that a node with many tasks spreads them out. */
const ROUND_MS = 200
const ROUND_LOOKS_MAX = 5
/** A leader of the previous release starts a second writer beside a task that gives no reason. */
const WRITES = 'it writes to a volume'

type Watched = {
  readonly sinceMs: number
  readonly unanswered: UnansweredPorts
  dueMs: number
  endedMs: number
  isUnderWay: boolean
}

export class Observations {
  readonly #watched = new Map<string, Watched>()
  #nextRoundMs = Number.POSITIVE_INFINITY

  /** Looks at the task regularly from now on, for as long as its container runs. */
  watch(record: TaskRecord, nowMs: number): void {
    if (isObservable(record)) this.#get(record, nowMs)
  }

  /** Returns the regular looks that are due. */
  takeDue(findRecord: (taskId: string) => TaskRecord | undefined, nowMs: number): readonly Look[] {
    if (nowMs < this.#nextRoundMs) return []
    const looks: Look[] = []
    let nextMs = Number.POSITIVE_INFINITY
    for (const [taskId, watched] of this.#watched) {
      const record = findRecord(taskId)
      if (watched.isUnderWay) continue
      if (record === undefined || !isObservable(record)) this.#watched.delete(taskId)
      else if (nowMs < watched.dueMs || looks.length === ROUND_LOOKS_MAX)
        nextMs = Math.min(nextMs, watched.dueMs)
      else looks.push(begin(watched, record))
    }
    this.#nextRoundMs = Math.max(nextMs, nowMs + ROUND_MS)
    return looks
  }

  /** Returns a look at the ports of a task that is about to listen, if one is due. */
  takeEager(record: TaskRecord, nowMs: number): Look | undefined {
    const watched = this.#get(record, nowMs)
    const isDue = !watched.isUnderWay && nowMs >= watched.endedMs + EAGER_MS
    return isDue ? begin(watched, record) : undefined
  }

  /** Returns the record with what was seen. */
  note(record: TaskRecord, seen: Observation, nowMs: number): TaskRecord {
    if (isTerminal(record.status.state)) return record
    const { unanswered } = this.#get(record, nowMs)
    const unansweredPorts = unanswered.list(record, seen, nowMs)
    const silence = unanswered.findSilence(record, seen)
    return withObservation(record, seen, { unansweredPorts, silence })
  }

  /** Ends a look. `record` already has what was seen, and is undefined if the task is gone. */
  end(taskId: string, record: TaskRecord | undefined, nowMs: number): void {
    const watched = this.#watched.get(taskId)
    if (watched === undefined) return
    const { minMs, ofAge } = record?.status.activity?.listeningPorts.length
      ? LISTENING_PAUSE
      : SILENT_PAUSE
    const pauseMs = Math.min(Math.max(minMs, (nowMs - watched.sinceMs) * ofAge), PAUSE_MAX_MS)
    watched.dueMs = nowMs + watched.unanswered.limitPause(pauseMs)
    watched.endedMs = nowMs
    watched.isUnderWay = false
    this.#nextRoundMs = Math.min(this.#nextRoundMs, Math.max(watched.dueMs, nowMs + ROUND_MS))
  }

  #get({ task }: TaskRecord, nowMs: number): Watched {
    const known = this.#watched.get(task.id)
    if (known !== undefined) return known
    const dueMs = nowMs + FIRST_MS
    const endedMs = Number.NEGATIVE_INFINITY
    const watched = {
      sinceMs: nowMs,
      unanswered: new UnansweredPorts(),
      dueMs,
      endedMs,
      isUnderWay: false,
    }
    this.#watched.set(task.id, watched)
    this.#nextRoundMs = Math.min(this.#nextRoundMs, dueMs)
    return watched
  }
}

/** Each change is a write to the Raft log, so few are made. */
function withObservation(
  record: TaskRecord,
  seen: Observation,
  { unansweredPorts, silence }: Pick<Activity, 'unansweredPorts' | 'silence'>,
): TaskRecord {
  const { status } = record
  const before = status.activity ?? emptyActivity
  const { ports = [] } = seen
  // A program closes its ports when it stops, and its successor must still open them.
  const listeningPorts =
    ports.length > 0 ? ports.slice(0, LISTENING_PORTS_MAX) : before.listeningPorts
  const writes = listVolumeMounts(record.task).some(({ isWritable }) => isWritable)
  const volumeUse = writes && listeningPorts.length > 0 ? WRITES : ''
  const activity = { listeningPorts, volumeUse, unansweredPorts, silence }
  return isEqual(activity, before) ? record : { ...record, status: { ...status, activity } }
}

function begin(watched: Watched, { task, status }: TaskRecord): Look {
  watched.isUnderWay = true
  return { task, pid: status.container?.pid ?? 0, untried: watched.unanswered.listUntried(task) }
}

function isObservable({ task, status, container }: TaskRecord): boolean {
  return container === 'running' && !isTerminal(status.state) && task.jobIteration === 0
}
