/**
 * Tracks task failures while the CLI polls the API and waits for a service. For each slot, this
 * module counts the failures since the wait began and keeps the last error. The CLI gives up if a
 * failed task is not replaced, a slot's tasks keep failing, or no node accepts a task.
 * That ends only the display of a change: `verdict.ts` then waits for the managers' verdict.
 */

import { at, type Json, numberAt, textAt } from '../../lib/json/json.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import type { PollResult } from './poll.ts'
import { desiredOf, LIVE_STATES, labelOfNode, stateOf } from './task-progress.ts'

/** The command stops waiting for the service if a slot's tasks keep failing for this long. */
const FAILING_TIMEOUT_MS = 15_000
/**
 * If a failed task is not replaced within this time, the command assumes that no replacement will
 * come.
 */
const SUCCESSOR_TIMEOUT_MS = 1_500
/**
 * The command gives up waiting for the service if a task cannot start for this long. The limit is
 * generous, because a task may first have to wait until stopping tasks free their resources.
 */
const STUCK_TIMEOUT_MS = 30_000

type Failures = {
  readonly ids: ReadonlySet<string>
  readonly error: string
  readonly sinceMs: number
}

export type Attempts = {
  /**
   * The IDs of tasks that had already failed when the CLI began to wait for the service. These old
   * failures do not make the CLI give up. Undefined until the first poll.
   */
  readonly earlier: ReadonlySet<string> | undefined
  /** The failures in each slot, or on each node for global services. */
  readonly failures: ReadonlyMap<string, Failures>
  /**
   * The time at which the CLI first saw each slot vacant. A slot is vacant if all of its tasks have
   * ended and no new task has been created yet.
   */
  readonly overSinceMs: ReadonlyMap<string, number>
  /**
   * Maps the ID of each stuck task to the time at which the CLI first saw it stuck. A task is stuck
   * if it cannot start yet and reports an error, such as no suitable node or a failed image pull.
   */
  readonly stuckSinceMs: ReadonlyMap<string, number>
}

export const noAttempts: Attempts = {
  earlier: undefined,
  failures: new Map(),
  overSinceMs: new Map(),
  stuckSinceMs: new Map(),
}

/** Returns the task's slot, or its node if the task has no slot. */
export function slotKeyOf(task: Json): string {
  return String(numberAt(task, 'Slot') || textAt(task, 'NodeID'))
}

/**
 * Counts the failed tasks in each slot of a service, after each poll. A task for which `isDone`
 * returns true does not count as failed.
 */
export function observeAttempts(
  before: Attempts,
  { service, tasks, nowMs }: PollResult,
  isDone: (task: Json) => boolean,
): Attempts {
  const ended = tasks.filter((task) => hasFailed(task) && !isDone(task))
  const earlier = before.earlier ?? new Set(ended.map(idOf))
  const failures = new Map(before.failures)
  for (const task of ended) {
    const place = slotKeyOf(task)
    const known = failures.get(place)
    if (earlier.has(idOf(task)) || known?.ids.has(idOf(task)) === true) continue
    failures.set(place, {
      ids: new Set([...(known?.ids ?? []), idOf(task)]),
      error: errorOf(task),
      sinceMs: known?.sinceMs ?? nowMs,
    })
  }
  const cut = new Set(tasks.filter((task) => wasCut(task, service)))
  const alive = new Set(
    tasks.filter((task) => !(isDead(task) || cut.has(task)) || isDone(task)).map(slotKeyOf),
  )
  const over = restartsForever(service)
    ? []
    : [...ended, ...cut].map(slotKeyOf).filter((place) => !alive.has(place))
  return {
    earlier,
    failures,
    overSinceMs: trackFirstSeen(before.overSinceMs, over, nowMs),
    stuckSinceMs: trackFirstSeen(before.stuckSinceMs, tasks.filter(isStuck).map(idOf), nowMs),
  }
}

/**
 * Returns why the service will never reach its desired state, or undefined if waiting still makes
 * sense. Task failures during an update are ignored, because the update has its own failure action.
 */
export function findGiveUpReason(
  attempts: Attempts,
  { nowMs, isUpdating }: { readonly nowMs: number; readonly isUpdating: boolean },
): string | undefined {
  const { failures, overSinceMs } = attempts
  if (hasStuckTask(attempts, nowMs))
    return 'a task cannot start, and the swarm keeps trying in the background'
  if (isUpdating) return undefined
  if ([...overSinceMs.values()].some((sinceMs) => nowMs - sinceMs >= SUCCESSOR_TIMEOUT_MS))
    return 'a task has failed, and the restart policy allows no more attempts'
  for (const { ids, sinceMs } of failures.values())
    if (ids.size > 1 && nowMs - sinceMs >= FAILING_TIMEOUT_MS)
      return `a task has failed ${ids.size} times in a row, and the swarm keeps trying in the background`
  return undefined
}

export function hasStuckTask({ stuckSinceMs }: Attempts, nowMs: number): boolean {
  return [...stuckSinceMs.values()].some((sinceMs) => nowMs - sinceMs >= STUCK_TIMEOUT_MS)
}

/**
 * Returns a string such as `failed 2 times: task: non-zero exit (1)`, or undefined if the slot has
 * not failed.
 */
export function describeFailures({ failures }: Attempts, place: string): string | undefined {
  const failed = failures.get(place)
  if (failed === undefined) return undefined
  const times = failed.ids.size === 1 ? 'once' : `${failed.ids.size} times`
  return `failed ${times}: ${failed.error}`
}

/**
 * Returns the latest task error and its node, to be appended to a message. Tasks that cannot start
 * take precedence over tasks that have failed.
 */
export function findLastError(tasks: readonly Json[], nodes: readonly Json[]): string | undefined {
  const told = tasks.filter((task) => errorOf(task) !== '')
  const failed = told.filter(hasFailed)
  const waiting = told.filter(isStuck)
  const last = (waiting.length > 0 ? waiting : failed)
    .toSorted((a, b) => (timeOf(a) < timeOf(b) ? -1 : 1))
    .at(-1)
  if (last === undefined) return undefined
  const name = labelOfNode(nodes, textAt(last, 'NodeID'))
  return name === '' ? `: ${errorOf(last)}` : ` on ${name}: ${errorOf(last)}`
}

function trackFirstSeen(
  before: ReadonlyMap<string, number>,
  present: Iterable<string>,
  nowMs: number,
): ReadonlyMap<string, number> {
  return new Map([...present].map((key) => [key, before.get(key) ?? nowMs]))
}

/**
 * Returns whether the restart policy allows unlimited restarts. If so, every failed task is
 * eventually replaced, so the CLI keeps waiting even if a replacement is late.
 */
function restartsForever(service: Json): boolean {
  const restart = at(service, 'Spec', 'TaskTemplate', 'RestartPolicy')
  return textAt(restart, 'Condition') !== 'none' && numberAt(restart, 'MaxAttempts') === 0
}

/** Returns whether the managers have given the task up for good. On a lost node, it still seems to run. */
function wasCut(task: Json, service: Json): boolean {
  const condition = textAt(service, 'Spec', 'TaskTemplate', 'RestartPolicy', 'Condition')
  const isGivenUp = desiredOf(task) === 'shutdown' && !hasFailed(task)
  return condition === 'none' && numberAt(task, 'Slot') > 0 && isGivenUp
}

function hasFailed(task: Json): boolean {
  return ['failed', 'rejected', 'complete'].includes(stateOf(task))
}

function isStuck(task: Json): boolean {
  const state = stateOf(task)
  // A pending task with the desired state `ready` is not stuck. It is just waiting for the previous
  // task in its slot to end.
  const isWaiting = state === 'preparing' || (state === 'pending' && desiredOf(task) !== 'ready')
  return isWaiting && isWanted(task) && errorOf(task) !== '' && !waitsForVolume(task)
}

/** An operation on a volume ends by itself, and takes as long as its data needs. */
function waitsForVolume(task: Json): boolean {
  return extensionsOf<'task'>(task).Status?.WaitsForVolume === true
}

/** Whether the task has ended and will not be started again. */
function isDead(task: Json): boolean {
  return !LIVE_STATES.includes(stateOf(task)) && !isWanted(task)
}

function isWanted(task: Json): boolean {
  return LIVE_STATES.includes(desiredOf(task))
}

function errorOf(task: Json): string {
  const error = textAt(task, 'Status', 'Err')
  return error === '' && stateOf(task) === 'complete' ? 'the program exited with code 0' : error
}

function idOf(task: Json): string {
  return textAt(task, 'ID')
}

function timeOf(task: Json): string {
  return textAt(task, 'Status', 'Timestamp')
}
