/**
 * Arranges the tasks of a rollout by slot, and divides each task's lifetime into phases for the
 * timeline.
 */
import { compareText } from './cluster-state.js'
import { hasEnded } from './status.js'

/** @import { Task } from './cluster-state.js' */
/** @typedef {'preparing' | 'health' | 'running'} Phase */

/**
 * Returns two tasks for each slot: the latest one with an old spec, and the latest one with the
 * current spec. Tasks that ended before the rollout are left out. For a global service, each node
 * is a slot.
 * @param {readonly Task[]} tasks
 * @param {number} startedMs
 */
export function listSlots(tasks, startedMs) {
  const involved = tasks
    .filter((task) => !hasEnded(task) || (task.Details?.Ended ?? 0) >= startedMs)
    .sort((a, b) => (a.Details?.Created ?? 0) - (b.Details?.Created ?? 0))
  return [...Map.groupBy(involved, ({ Slot, Node }) => String(Slot || Node))]
    .sort(([a], [b]) => compareText(a, b))
    .map(([key, own]) => ({
      key,
      // Among the slot's old tasks, prefer the latest one that has not ended. Fall back to an ended
      // task only if there is no other.
      old:
        own.findLast((task) => task.IsOld && !hasEnded(task)) ?? own.findLast(({ IsOld }) => IsOld),
      next: own.findLast(({ IsOld }) => !IsOld),
    }))
}

/**
 * Returns the phases of a task (preparing, waiting for health, running), clipped to a time range.
 * @param {Task} task @param {number} fromMs @param {number} toMs
 */
export function listSegments({ Details }, fromMs, toMs) {
  if (Details === undefined) return []
  const { Created, Started, Running, Ended } = Details
  const endMs = Math.min(Ended || toMs, toMs)
  const runningMs = Running || endMs
  // `Started` comes from the node's clock, which may differ from the managers' clocks. Clamp it so
  // that it lies between `Created` and `Running`.
  const startedMs = Math.max(Created, Math.min(Started || runningMs, runningMs))
  /** @type {[Phase, number, number][]} */
  const phases = [
    ['preparing', Created, startedMs],
    ['health', startedMs, runningMs],
    ['running', runningMs, endMs],
  ]
  return phases
    .map(([phase, from, to]) => ({
      phase,
      fromMs: Math.max(from, fromMs),
      toMs: Math.min(to, endMs),
    }))
    .filter((segment) => segment.toMs > segment.fromMs)
}
