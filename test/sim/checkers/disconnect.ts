/**
 * Checks how the managers treat a task whose node is down. The task's spec sets two timeouts: one
 * for replacing the task, and one for giving up on it. The rules are from docs/disconnect.md:
 * - D1, D2: the task is replaced promptly after the first timeout, never before.
 * - D4: if the node returns, the spec decides if the task or its replacement survives.
 * - D5: the task is not shut down before the second timeout.
 *
 * `fences.ts` checks D3. This file duplicates the production constants, so that it can detect a
 * wrong one.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Node, Service, Task } from '../../../proto/gen/objects.ts'
import { satisfiesAll } from './places.ts'
import { slotOf } from './slots.ts'
import type { Step, StepChecker } from './step.ts'
import { fenceMsOf, isFenced, isMissing, isWanted, keepMsOf, stateOf } from './task-facts.ts'
import { mustFollow } from './volume-facts.ts'

/**
 * How long the leader may take to replace a lost task. This allows for an election and a stalled
 * main thread.
 */
const LATE_MAX_MS = 60_000
const LOOK_EVERY_MS = 5_000
const SETTLE_MS = 5_000

export class DisconnectChecker implements StepChecker {
  #lookedMs = 0;

  *check(step: Step): Iterable<string> {
    for (const { before, after } of step.tasks) {
      if (before === undefined && after !== undefined) yield* checkSuccessor(step, after)
      if (before !== undefined && after !== undefined && isMissing(before))
        yield* checkReturn(step, before, after)
    }
    if (step.after.timeMs - this.#lookedMs < LOOK_EVERY_MS) return
    this.#lookedMs = step.after.timeMs
    for (const task of step.after.tasks.list()) yield* checkLate(step.after, task)
  }

  restored(view: View): void {
    this.#lookedMs = view.timeMs
  }
}

/**
 * Returns the time at which a task on a down node is due for replacement. Returns undefined if the
 * node is not down, or is drained (a drain cancels the wait).
 */
function findLostMs(view: View, task: Task): number | undefined {
  const node = view.nodes.get(task.nodeId)
  if (node?.status?.state !== 'down' || node.spec?.availability === 'drain') return undefined
  const fenceMs = isFenced(task) ? fenceMsOf(task) : 0
  return node.stateSinceMs + (task.spec?.disconnect?.lostAfterMs || fenceMs)
}

/**
 * Checks that a task on a down node is not replaced too early (rule D1). The task's spec says how
 * long the node must be down first.
 */
function* checkSuccessor({ before, after }: Step, made: Task): Iterable<string> {
  const was = before.tasks.get(made.replaces)
  const is = after.tasks.get(made.replaces)
  if (made.madeByUpdate || was === undefined || is === undefined) return
  if (mustFollow({ before, after }, was)) return
  const ran = was.desiredState === 'running' && !isMissing(was) && stateOf(was) === 'running'
  const lostMs = findLostMs(after, was)
  if (!ran || stateOf(is) !== 'running' || lostMs === undefined || isMisplaced(after, was)) return
  // One log entry can both replace a task and change the state of the task's node. The checker
  // cannot tell which node state the managers acted on, so it accepts the replacement if either
  // state justifies it.
  const wasLost = (findLostMs(before, was) ?? Number.POSITIVE_INFINITY) <= after.timeMs
  if (!wasLost && after.timeMs < lostMs)
    yield `D1: task ${was.id} is replaced ${Math.round(lostMs - after.timeMs)} ms before it is lost`
  if (isWanted(is) && keepMsOf(is) === 0)
    yield `D4: task ${is.id} is replaced and should end, but is still wanted`
}

/**
 * Whether the task's node violates the placement constraints in the task's spec or in the service's
 * current spec.
 */
function isMisplaced(view: View, { nodeId, serviceId, spec }: Task): boolean {
  const node = view.nodes.get(nodeId)
  const specs = [spec, view.services.get(serviceId)?.spec?.task]
  return specs.some((each) => node && !satisfiesAll(node, each?.placement?.constraints ?? []))
}

/**
 * Checks a task that was replaced during an outage of its node (docs/disconnect.md):
 * - The managers must keep the original task for as long as its spec says to wait for the node
 *   (rule D5).
 * - Once the node is back, only one of the two tasks survives (rule D4).
 */
function* checkReturn({ before, after }: Step, was: Task, is: Task): Iterable<string> {
  const slot = [...after.tasks.by('slot', slotOf(is))]
  if (isWanted(is) && is.lostClusterMs === 0) {
    const isAwaited = (task: Task): boolean =>
      isMissing(task) && task.createdClusterMs < is.createdClusterMs
    // An update may begin later in the same entry, and prepare the successor of the task that is back.
    const isSuccessor = ({ id, replaces, madeByUpdate, specVersion }: Task): boolean =>
      !before.tasks.get(id) && madeByUpdate && replaces === is.id && specVersion > is.specVersion
    const other = slot.find(
      (task) => task.id !== is.id && isWanted(task) && !isAwaited(task) && !isSuccessor(task),
    )
    if (other !== undefined)
      yield `D4: task ${is.id} has its slot back, but ${other.id} is still wanted`
    const node = before.nodes.get(is.nodeId) ?? after.nodes.get(is.nodeId)
    if (stateOf(was) !== 'running' || node?.status?.state === 'down')
      yield `D4: task ${is.id}, ${stateOf(was)}, has its slot back on ${is.nodeId}, ${node?.status?.state}`
  }
  const service = after.services.get(is.serviceId)
  if (is.desiredState !== 'shutdown' || service === undefined || stateOf(is) !== 'running') return
  // When a canary ends, only those of its tasks stay that serve at that moment.
  if (was.canary && !is.canary) return
  const mayReturn = mayBeKept(before, service, was) && mayBeKept(after, service, was)
  if (!mayReturn || !slot.some(isKeptFor) || mustFollow({ before, after }, was)) return
  if (after.nodes.get(is.nodeId)?.status?.state === 'ready')
    yield `D4: task ${is.id} ends although its node ${is.nodeId} is back with it`
  else yield `D5: task ${is.id} ends although its node ${is.nodeId} may return in time`

  function isKeptFor(task: Task): boolean {
    return task.id !== is.id && isWanted(task) && !isMissing(task)
  }
}

function mayBeKept(view: View, service: Service, task: Task): boolean {
  const node = view.nodes.get(task.nodeId)
  return (
    node !== undefined &&
    (node.status?.state === 'ready' || isInTime(view, node, task)) &&
    node.spec?.availability !== 'drain' &&
    service.specVersion === task.specVersion &&
    view.services.get(service.id)?.specVersion === task.specVersion &&
    satisfiesAll(node, service.spec?.task?.placement?.constraints ?? []) &&
    // If outages hit both a task and its replacement, only the older task can be reinstated.
    ![...view.tasks.by('slot', slotOf(task))].some(
      (other) => isMissing(other) && other.createdClusterMs < task.createdClusterMs,
    )
  )
}

/** Whether the node is down, but still has time to return and keep its task. */
function isInTime(view: View, { status, stateSinceMs }: Node, task: Task): boolean {
  return status?.state === 'down' && view.timeMs < stateSinceMs + keepMsOf(task)
}

/**
 * Checks that the managers promptly:
 * - replace a task once its node has been down for the time in the task's spec (rule D2)
 * - reinstate or end the original task if that node returns (rule D4)
 */
function* checkLate(view: View, task: Task): Iterable<string> {
  const service = view.services.get(task.serviceId)
  if (task.desiredState !== 'running' || stateOf(task) !== 'running') return
  if (service === undefined) return
  const node = view.nodes.get(task.nodeId)
  if (isMissing(task)) {
    const sinceMs = node?.status?.state === 'ready' ? node.stateSinceMs : undefined
    if (sinceMs !== undefined && view.timeMs > sinceMs + SETTLE_MS + LATE_MAX_MS)
      yield `D4: task ${task.id} is back on ${task.nodeId} but neither gets its slot back nor ends`
    return
  }
  const lostMs = findLostMs(view, task)
  if (lostMs === undefined) return
  const keptMs = isHeldOn(task) ? (node?.stateSinceMs ?? 0) + keepMsOf(task) : 0
  if (view.timeMs > Math.max(lostMs, keptMs) + LATE_MAX_MS)
    yield `D2: task ${task.id} was lost with ${task.nodeId} ${view.timeMs - lostMs} ms ago and is wanted`
}

/**
 * Whether the task waits for its node to return, because no other node can run a replacement. This
 * is so in a global service, and if the restart policy forbids new tasks.
 */
function isHeldOn({ slot, spec }: Task): boolean {
  return slot === 0 || spec?.restart?.condition === 'none'
}
