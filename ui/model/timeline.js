/** Arranges the tasks of a rollout by slot, and divides the life of a task into segments. */
import { compareText } from './cluster-state.js'
import { hasEnded } from './status.js'

/** @import { Task } from './cluster-state.js' */
/** @typedef {'preparing' | 'health' | 'running'} Phase */

/**
 * Returns the newest old task and the newest new task of each slot. Tasks that had ended before the
 * rollout are left out. For a global service, each node is a slot.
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
      // An old task that still serves matters more than a later one that has ended.
      old:
        own.findLast((task) => task.IsOld && !hasEnded(task)) ?? own.findLast(({ IsOld }) => IsOld),
      next: own.findLast(({ IsOld }) => !IsOld),
    }))
}

/**
 * Returns the phases of a task between two times.
 * @param {Task} task @param {number} fromMs @param {number} toMs
 */
export function listSegments({ Details }, fromMs, toMs) {
  if (Details === undefined) return []
  const { Created, Started, Running, Ended } = Details
  const endMs = Math.min(Ended || toMs, toMs)
  const runningMs = Running || endMs
  // `Started` comes from the clock of the node, which may differ from that of the managers.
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
