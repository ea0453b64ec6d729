/**
 * Compares the running containers with the committed state. During faults, two containers of one
 * slot may run at the same time, because the older one may be on an unreachable host. Once its host
 * has been reachable for OVERLAP_MAX_MS, the older container must have ended. A container that its
 * agent reported as ended must not run.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'
import { slotOf } from './slots.ts'
import { stateOf } from './task-facts.ts'

/**
 * If two containers of one slot are running, the older one must end within this time after its host
 * has become reachable, in milliseconds.
 */
export const OVERLAP_MAX_MS = 30_000

export type Host = {
  readonly id: string
  /** Whether the host is up and its agent has a session. */
  readonly isReached: boolean
  /**
   * Whether this host has ever been cloned, so that a second host had its identity. The clone may
   * have reported task states that do not match the containers of this host.
   */
  readonly isCloned: boolean
  /** Tasks whose containers run on the host. */
  readonly running: readonly Task[]
}

type Running = { readonly host: Host; readonly task: Task }

export class OverlapChecker {
  /**
   * Tracks the tasks that should end but still overlap with another task of their slot. It maps
   * each task's id to the time since which its host has been reachable.
   */
  #sinceMs: ReadonlyMap<string, number> = new Map();

  /**
   * Checks the containers that run on the hosts. A container that was reported as ended must not
   * run, and two containers of one slot may run at the same time only for a limited time. `view` is
   * the committed state of the cluster.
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
        // Two tasks that should both run are allowed here: an update may start new tasks before it
        // stops old ones. Other checkers examine such updates.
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
 * Checks a task whose container is running on this host: the task's agent must not have reported
 * that the task has ended. The states `rejected` and `orphaned` are ignored, because managers may
 * set them while the container still runs.
 */
function* checkEnded({ id }: Host, task: Task): Iterable<string> {
  const state = stateOf(task)
  const isManagers = state === 'rejected' || state === 'orphaned'
  if (TaskStateNumber[state] < TaskStateNumber.complete || isManagers) return
  if (task.nodeId === id) yield `T1: task ${task.id} is ${state} while its container runs on ${id}`
}
