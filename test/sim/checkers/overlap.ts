/**
 * Compares the running containers with the committed state, and checks two rules:
 * - Two containers of one slot must not run side by side for long. They are allowed to while the
 *   older container's host is unreachable. Once that host has been reachable again for
 *   OVERLAP_MAX_MS, the older container must have exited.
 * - If an agent has reported that a task ended, its container must not be running.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'
import { slotOf } from './slots.ts'
import { stateOf } from './task-facts.ts'

/**
 * If a task is replaced while its host is unreachable, the old and the new container both run. This
 * is the time limit for the old container to exit after its host is reachable again.
 */
export const OVERLAP_MAX_MS = 30_000

export type Host = {
  readonly id: string
  /** True if this host is up and its agent is connected to a manager. */
  readonly isReached: boolean
  /**
   * Whether this host ever had a clone (a second host with the same identity). If so, the reported
   * task states may come from the clone and may not match this host's containers.
   */
  readonly isCloned: boolean
  /** Tasks whose containers run on the host. */
  readonly running: readonly Task[]
}

type Running = { readonly host: Host; readonly task: Task }

export class OverlapChecker {
  /**
   * The time at which each old task began to run alongside another task of its replica, by task id.
   * An unreachable host resets its tasks' times.
   */
  #sinceMs: ReadonlyMap<string, number> = new Map();

  /**
   * Checks the running containers against `view`, the committed state. A container that was
   * reported as ended must not be running, and two containers in one slot may overlap only for a
   * limited time.
   */
  *inspect(view: View, hosts: readonly Host[], nowMs: number): Iterable<string> {
    const slots = new Map<string, Running[]>()
    for (const host of hosts)
      for (const started of host.running) {
        const task = view.tasks.get(started.id)
        if (task !== undefined && !host.isCloned) yield* checkEnded(host, task)
        const running = slots.get(slotOf(started))
        if (running === undefined) slots.set(slotOf(started), [{ host, task: started }])
        else running.push({ host, task: started })
      }
    const before = this.#sinceMs
    const sinceMs = new Map<string, number>()
    this.#sinceMs = sinceMs
    for (const running of slots.values())
      for (const one of running.length > 1 ? running : []) {
        // Skip a task that should be running. A `start-first` update legitimately runs the old and
        // the new task together, and other checkers cover that case.
        if (view.tasks.get(one.task.id)?.desiredState === 'running') continue
        const since = isReached(view, one.host) ? (before.get(one.task.id) ?? nowMs) : nowMs
        sinceMs.set(one.task.id, since)
        if (nowMs - since > OVERLAP_MAX_MS) yield describe(running, one, nowMs - since)
      }
  }
}

function isReached(view: View, host: Host): boolean {
  return host.isReached && view.nodes.get(host.id)?.status?.state === 'ready'
}

function describe(running: readonly Running[], { host, task }: Running, lastedMs: number): string {
  const other = running.find((one) => one.task.id !== task.id)
  return (
    `L2: slot ${slotOf(task)} runs twice: ${task.id} on ${host.id}, which is reached, for ` +
    `${Math.round(lastedMs)} ms beside ${other?.task.id} on ${other?.host.id}`
  )
}

/**
 * Checks that an agent has not reported a task as ended while its container runs. The states
 * `rejected` and `orphaned` are exempt, because managers can set them without the agent.
 */
function* checkEnded({ id }: Host, task: Task): Iterable<string> {
  const state = stateOf(task)
  const isManagers = state === 'rejected' || state === 'orphaned'
  if (TaskStateNumber[state] < TaskStateNumber.complete || isManagers) return
  if (task.nodeId === id) yield `T1: task ${task.id} is ${state} while its container runs on ${id}`
}
