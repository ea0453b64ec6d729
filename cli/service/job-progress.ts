/**
 * Computes the progress display while the CLI waits for a job. The display shows the number of
 * completed runs and active tasks. For a small job, it also shows one line per task.
 *
 * The CLI stops waiting when the job is complete. Unlike Docker's CLI, it also stops when the job
 * has failed and will not be retried.
 */
import { at, type Json, numberAt, textAt } from '../../lib/json/json.ts'
import type { PollResult } from './poll.ts'
import {
  BARS_MAX,
  describeTask,
  desiredOf,
  formatBar,
  LIVE_STATES,
  labelOfNode,
  stateOf,
} from './task-progress.ts'
import type { Progress, WatchState } from './watch-state.ts'

/**
 * If an incomplete job has no active task for this many milliseconds, the command assumes that no
 * retry is coming and reports the job as failed.
 */
const STUCK_TIMEOUT_MS = 5_000

const STATES = [...LIVE_STATES, 'complete']

/**
 * Computes a job's progress from the service, tasks and nodes that the caller has just polled.
 * `watch` carries the state from earlier polls, including the time at which the job became idle.
 */
export function jobProgressOf(
  watch: WatchState,
  { service, tasks, nodes, nowMs }: PollResult,
): Progress {
  const iteration = numberAt(service, 'JobStatus', 'JobIteration', 'Index')
  const present = tasks.filter((task) => numberAt(task, 'JobIteration', 'Index') === iteration)
  const holders = newestBySlot(present)
  const done = present.filter((task) => stateOf(task) === 'complete').length
  const active = present.filter(isInProgress).length
  const job = at(service, 'Spec', 'Mode', 'ReplicatedJob')
  const total = job === undefined ? holders.size : numberAt(job, 'TotalCompletions')
  const most = job === undefined ? total - done : numberAt(job, 'MaxConcurrent')
  const wanted = Math.max(active, Math.min(most, total - done))
  const lines = new Map([
    ['job', `job progress: ${done} out of ${total} complete ${formatBar(done / (total || 1))}`],
    ['active', `active tasks: ${active} out of ${wanted} tasks`],
  ])
  if (total <= BARS_MAX)
    for (const [place, task] of holders)
      lines.set(`task ${place}`, `${labelOf(task, total, nodes)}: ${describeTask(task, STATES)}`)
  // A global job without tasks is not complete: the managers may not have created its tasks yet.
  const isKnown = job !== undefined || holders.size > 0
  if (isKnown && done === total) {
    lines.set('verify', 'job complete')
    return { watch, lines, end: { kind: 'converged' } }
  }
  // For a job, `convergedAtMs` is the time at which the job became idle. Its initial value can be
  // 0. Treat 0 as unset, or the job would appear to have been idle for a long time.
  const idleSinceMs = active > 0 ? undefined : watch.convergedAtMs || nowMs
  const next = { ...watch, convergedAtMs: idleSinceMs }
  if (!isKnown || idleSinceMs === undefined || nowMs - idleSinceMs < STUCK_TIMEOUT_MS)
    return { watch: next, lines, end: undefined }
  const message = `job failed: ${done} out of ${total} complete, and no attempts are left`
  return { watch: next, lines, end: { kind: 'failed', message } }
}

/** Whether a job's task is unfinished. This includes a retry that is waiting to start. */
function isInProgress(task: Json): boolean {
  const isOver = ['complete', 'shutdown', 'failed', 'rejected', 'orphaned', 'remove'].includes(
    stateOf(task),
  )
  return !isOver && (desiredOf(task) === 'complete' || desiredOf(task) === 'ready')
}

/** Returns the newest task for each slot or node, in order of first appearance. */
function newestBySlot(tasks: readonly Json[]): ReadonlyMap<string, Json> {
  const newest = new Map<string, Json>()
  for (const task of tasks) {
    const place = slotKeyOf(task)
    const other = newest.get(place)
    if (other === undefined || textAt(task, 'CreatedAt') > textAt(other, 'CreatedAt'))
      newest.set(place, task)
  }
  return new Map([...newest].sort(([, a], [, b]) => numberAt(a, 'Slot') - numberAt(b, 'Slot')))
}

function slotKeyOf(task: Json): string {
  return at(task, 'Slot') === undefined ? textAt(task, 'NodeID') : String(numberAt(task, 'Slot'))
}

function labelOf(task: Json, total: number, nodes: readonly Json[]): string {
  return at(task, 'Slot') === undefined
    ? labelOfNode(nodes, textAt(task, 'NodeID'))
    : `${numberAt(task, 'Slot') + 1}/${total}`
}
