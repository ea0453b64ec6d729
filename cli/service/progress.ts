/**
 * Computes the progress display for a service by polling the API. The display has one line for the
 * whole service, and one per task if there are at most twenty tasks. The command stops waiting when
 * all tasks have run on available nodes for the monitor period, or when the update has completed or
 * paused. The messages are those of `docker service create`. Unlike in Docker, a task that has
 * exited successfully counts as done, unless the restart policy restarts it forever.
 */

import { DEFAULT_MONITOR_MS } from '../../lib/docker/defaults.ts'
import { at, type Json, numberAt, textAt } from '../../lib/json/json.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import { describeSchedule, isScheduled } from '../schedule/status.ts'
import { ellipsis } from '../text/table.ts'
import {
  type Attempts,
  describeFailures,
  findGiveUpReason,
  noAttempts,
  observeAttempts,
} from './attempts.ts'
import { canaryProgressOf } from './canary-progress.ts'
import { jobProgressOf } from './job-progress.ts'
import type { PollResult } from './poll.ts'
import {
  BARS_MAX,
  describeTask as describe,
  desiredOf as desired,
  ERROR_LENGTH_MAX,
  LIVE_STATES,
  labelOfNode,
  stateOf as state,
} from './task-progress.ts'
import { describeWaits } from './waits.ts'
import type { Progress, WatchState } from './watch-state.ts'

const ROLLED_BACK = 'service update failed: the service was rolled back to its previous settings'

const END_STATES = ['complete', 'shutdown', 'failed', 'rejected']
/** All task states in lifecycle order, ending with the terminal states. */
const STATES = [...LIVE_STATES, ...END_STATES]

export const newWatch: WatchState = {
  convergedAtMs: undefined,
  places: new Map(),
  wantsRollback: false,
  hasOldStatus: false,
  attempts: noAttempts,
}

/** The wait for an unchanged service skips the monitor period if all its tasks run already. */
export const unchangedWatch: WatchState = {
  ...newWatch,
  convergedAtMs: 0,
  wantsRollback: true,
  hasOldStatus: true,
}

/**
 * Returns the progress of a service after a poll of the API. `watch` carries the state from earlier
 * polls. `ref` is the name or ID that the user typed.
 */
export function progressOf(watch: WatchState, sight: PollResult, ref: string): Progress {
  if (isScheduled(sight.service)) {
    const lines = new Map([['overall', `job ${describeSchedule(sight.service)}`]])
    return { watch, lines, end: { kind: 'converged' } }
  }
  const waits = describeWaits(sight.service)
  const status = textAt(sight.service, 'UpdateStatus', 'State')
  if (waits !== '' && status !== 'paused')
    return { watch, lines: new Map([['overall', waits]]), end: undefined }
  if (at(sight.service, 'JobStatus') !== undefined) return jobProgressOf(watch, sight)
  if (extensionsOf<'service'>(sight.service).Canary !== undefined && status !== 'paused')
    return canaryProgressOf(watch, sight, monitorOf(sight.service))
  const attempts = observeAttempts(watch.attempts, sight, (task) => isDone(task, sight.service))
  const count = countTasks({ ...watch, attempts }, sight)
  const paused = /^(?:rollback_)?paused$/.test(status)
  if (paused) {
    const what = status === 'paused' ? 'update' : 'rollback'
    const message = `service ${what} paused: ${textAt(sight.service, 'UpdateStatus', 'Message')}`
    return { watch, lines: count.lines, end: { kind: 'failed', message } }
  }
  const isUpdating = status === 'updating' || status === 'rollback_started'
  const monitorMs = monitorOf(sight.service)
  const convergedAtMs = count.isConverged ? (watch.convergedAtMs ?? sight.nowMs) : undefined
  // Once the service is `updating`, treat any later rollback as a failed update, not as a rollback
  // that the user requested.
  const wantsRollback = watch.wantsRollback && status !== 'updating'
  const hasOldStatus = watch.hasOldStatus && !isUpdating
  const next: WatchState = {
    ...watch,
    hasOldStatus,
    attempts,
    convergedAtMs,
    wantsRollback,
    places: count.places,
  }
  const lines = new Map(count.lines)
  const reason = textAt(sight.service, 'UpdateStatus', 'Message')
  const canary = extensionsOf<'service'>(sight.service).UpdateStatus?.Canary
  if (canary?.Result === 'promoted') lines.set('canary', reason)
  if (status.startsWith('rollback_')) lines.set('rollback', `rollback: ${reason}`)
  const cause = canary?.Cause ?? ''
  const message = cause === '' ? ROLLED_BACK : `${ROLLED_BACK} (${cause})`
  if (status === 'rollback_completed' && !hasOldStatus)
    return watch.wantsRollback
      ? converged(next, lines, ref)
      : { watch: next, lines, end: { kind: 'failed', message } }
  // An update with the failure action `continue` reaches `completed` even if all tasks fail. So
  // after a task failure, keep waiting until all tasks run.
  const hasFailed = attempts.failures.size + attempts.overSinceMs.size > 0
  // An update also completes if it only replaces tasks that no node can take.
  const states = sight.tasks.filter((task) => desired(task) === 'running').map(state)
  const isStuck = states.includes('pending') && !states.includes('running')
  if (status === 'completed' && !hasOldStatus && (count.isConverged || !(hasFailed || isStuck)))
    return converged(next, lines, ref)
  if (convergedAtMs === undefined) {
    // 0 means that an unchanged service was only assumed to run.
    if (watch.convergedAtMs) lines.set('verify', 'verify: Detected task failure')
    const reason = findGiveUpReason(attempts, { nowMs: sight.nowMs, isUpdating })
    if (reason === undefined) return { watch: next, lines, end: undefined }
    return { watch: next, lines, end: { kind: 'failed', message: `${nameOf(sight)}: ${reason}` } }
  }
  const leftMs = convergedAtMs + monitorMs - sight.nowMs
  if (leftMs <= 0 && !isUpdating) return converged(next, lines, ref)
  const seconds = Math.max(1, Math.ceil(leftMs / 1000))
  lines.set('verify', `verify: Waiting ${seconds} seconds to verify that tasks are stable...`)
  return { watch: next, lines, end: undefined }
}

function nameOf({ service }: PollResult): string {
  return `service ${textAt(service, 'Spec', 'Name')} is not running`
}

function converged(watch: WatchState, lines: ReadonlyMap<string, string>, ref: string): Progress {
  return {
    watch,
    lines: new Map([...lines, ['verify', `verify: Service ${ref} converged`]]),
    end: { kind: 'converged' },
  }
}

function monitorOf(service: Json): number {
  const monitor = numberAt(service, 'Spec', 'UpdateConfig', 'Monitor')
  return monitor === 0 ? DEFAULT_MONITOR_MS : monitor / 1e6
}

type Count = {
  readonly isConverged: boolean
  readonly lines: ReadonlyMap<string, string>
  readonly places: ReadonlyMap<string, number>
}

function countTasks(watch: WatchState, sight: PollResult): Count {
  const { service, tasks } = sight
  const active = new Set(
    sight.nodes
      .filter((node) => textAt(node, 'Status', 'State') !== 'down')
      .map((node) => textAt(node, 'ID')),
  )
  const isGlobal = at(service, 'Spec', 'Mode', 'Global') !== undefined
  const resting = new Set(
    sight.nodes
      .filter((node) => ['pause', 'drain'].includes(textAt(node, 'Spec', 'Availability')))
      .map((node) => textAt(node, 'ID')),
  )
  // A global service's task is not replaced on a paused or drained node, or on one that its
  // constraints exclude.
  const isLeft = (task: Json): boolean =>
    isGlobal &&
    !LIVE_STATES.includes(desired(task)) &&
    (state(task) === 'shutdown' || resting.has(textAt(task, 'NodeID')))
  const isReachable = (task: Json): boolean =>
    textAt(task, 'NodeID') === '' || active.has(textAt(task, 'NodeID'))
  const holders = pickTaskPerSlot(
    tasks
      .filter((task) => isReachable(task) || (state(task) === 'complete' && isDone(task, service)))
      .filter((task) => !isLeft(task)),
    isGlobal,
  )
  const places = new Map(watch.places)
  for (const key of holders.keys()) if (!places.has(key)) places.set(key, places.size + 1)
  const wanted = isGlobal
    ? holders.size
    : numberAt(service, 'Spec', 'Mode', 'Replicated', 'Replicas')
  if (isGlobal && wanted === 0)
    return {
      // A service that has been through an update has had the time to get its tasks.
      isConverged:
        watch.hasOldStatus && textAt(service, 'UpdateStatus', 'State').endsWith('completed'),
      lines: new Map([['overall', 'overall progress: waiting for new tasks']]),
      places,
    }
  const done = [...holders.values()].filter((task) => isDone(task, service)).length
  return {
    isConverged: done === wanted,
    lines: linesOf(sight, watch.attempts, { holders, places, done, wanted, isGlobal }),
    places,
  }
}

/** Chooses the one task to display for each slot, or for each node if the service is global. */
function pickTaskPerSlot(tasks: readonly Json[], isGlobal: boolean): ReadonlyMap<string, Json> {
  const holders = new Map<string, Json>()
  for (const task of tasks) {
    if (!STATES.includes(desired(task)) || !STATES.includes(state(task))) continue
    const key = isGlobal ? textAt(task, 'NodeID') : String(numberAt(task, 'Slot'))
    const holder = holders.get(key)
    if (holder === undefined || isPreferred(task, holder)) holders.set(key, task)
  }
  return holders
}

/**
 * Returns true if `task` should be displayed instead of `holder`, the task chosen so far for the
 * same slot. The task that is earlier in its lifecycle wins, such as a starting task over a failed
 * one. Desired states are compared before actual states.
 */
function isPreferred(task: Json, holder: Json): boolean {
  const order = STATES.indexOf(desired(task)) - STATES.indexOf(desired(holder))
  return order !== 0 ? order < 0 : STATES.indexOf(state(task)) < STATES.indexOf(state(holder))
}

function isDone(task: Json, service: Json): boolean {
  if (state(task) === 'running') return LIVE_STATES.includes(desired(task))
  const restart = at(service, 'Spec', 'TaskTemplate', 'RestartPolicy')
  const condition = textAt(restart, 'Condition')
  const mayEnd = condition === 'none' || condition === 'on-failure'
  return state(task) === 'complete' && (mayEnd || numberAt(restart, 'MaxAttempts') > 0)
}

function linesOf(
  { service, nodes }: PollResult,
  attempts: Attempts,
  count: {
    readonly holders: ReadonlyMap<string, Json>
    readonly places: ReadonlyMap<string, number>
    readonly done: number
    readonly wanted: number
    readonly isGlobal: boolean
  },
): ReadonlyMap<string, string> {
  const { done, wanted } = count
  const isRollback = textAt(service, 'UpdateStatus', 'State').startsWith('rollback')
  const what = isRollback ? 'rolling back update' : 'overall progress'
  const lines = new Map([['overall', `${what}: ${done} out of ${wanted} tasks`]])
  if (wanted > BARS_MAX) return lines
  if (!count.isGlobal)
    for (let place = 1; place <= wanted; place += 1) lines.set(`${place}`, `${place}/${wanted}:`)
  for (const [key, task] of count.holders) {
    const place = count.places.get(key) ?? 0
    if (!count.isGlobal && place > wanted) continue
    const label = count.isGlobal ? labelOfNode(nodes, key) : `${place}/${wanted}`
    lines.set(
      count.isGlobal ? key : `${place}`,
      `${label}: ${describeTask(task, describeFailures(attempts, key))}`,
    )
  }
  return lines
}

/**
 * Describes a task for the progress output. A pending or running task is described by its state.
 * For other tasks, `failures` (a summary of the slot's failures) is shown, if given.
 */
function describeTask(task: Json, failures: string | undefined): string {
  const isFirst = failures === undefined || state(task) === 'running' || state(task) === 'pending'
  return isFirst ? describe(task, LIVE_STATES) : ellipsis(failures, ERROR_LENGTH_MAX)
}
