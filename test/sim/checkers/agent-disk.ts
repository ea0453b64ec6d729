/**
 * Checks that an agent saves its state to disk before acting on it, so that a crash loses no
 * decision (rule T9 in docs/contributing/invariants.md).
 * - The version of the saved task list never decreases, even across restarts.
 * - A task's change is saved before its container is started, stopped or removed.
 */
import type { OperationKind } from '../../../agent/task.ts'
import { compareMarks, ZERO_MARK } from '../../../proto/assignment-mark.ts'
import {
  type AgentState,
  decodeAgentState,
  emptyAgentState,
  type KnownTask,
} from '../../../proto/gen/agent.ts'
import { encodeTask, type Task } from '../../../proto/gen/objects.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'

export class AgentDiskChecker {
  /** The contents of each agent's state file, by node id. */
  #files = new Map<string, Uint8Array>()

  /**
   * Checks that an agent's state never reverts to an older version when it is saved or reloaded
   * after a restart.
   */
  holds(nodeId: string, file: Uint8Array | undefined): string | undefined {
    const before = markOf(stateOf(this.#files.get(nodeId)))
    const now = markOf(stateOf(file))
    this.replaced(nodeId, file)
    return compareMarks(now, before) < 0
      ? `T9: the agent of ${nodeId} went back from ${before.index} to ${now.index}`
      : undefined
  }

  /**
   * Records that the agent's saved state was replaced by the older copy `file`. If `file` is
   * undefined, the state was lost. Later checks start from that copy, or from an empty state.
   */
  replaced(nodeId: string, file: Uint8Array | undefined): void {
    if (file === undefined) this.#files.delete(nodeId)
    else this.#files.set(nodeId, file)
  }

  /**
   * Checks that the agent saved its intent to disk before running a container operation.
   *
   * An agent with a full disk cannot save, so two operations are then exempt: any stop, and the
   * removal of a started task. `hasRun` tells the checker that the task has started.
   */
  operation(
    nodeId: string,
    kind: OperationKind,
    task: Task,
    isDiskFull: boolean = false,
    hasRun: boolean = false,
  ): string | undefined {
    const known = stateOf(this.#files.get(nodeId)).tasks.find((each) => each.task?.id === task.id)
    const isStarted = (known === undefined && hasRun) || wasStarted(known, task)
    if (isDiskFull && (kind === 'stop' || (kind === 'remove' && isStarted))) return undefined
    const reason =
      known === undefined ? 'its disk has no such task' : findDifference(known, kind, task)
    return reason === undefined
      ? undefined
      : `T9: ${nodeId} is about to ${kind} task ${task.id}, but ${reason}`
  }
}

function findDifference(known: KnownTask, kind: OperationKind, task: Task): string | undefined {
  const onDisk = known.task === undefined ? new Uint8Array() : encodeTask(known.task)
  if (Buffer.compare(onDisk, encodeTask(task)) !== 0) return 'its disk has another assignment of it'
  if (kind === 'start' && known.status?.state !== 'starting')
    return `its disk has it as ${known.status?.state}`
  const isWanted = !known.forgotten && TaskStateNumber[task.desiredState] <= TaskStateNumber.running
  // Before an agent stops a container that should be running, it must save its reason to disk.
  // Otherwise, after a crash it would not know why the container exited. No reason is needed if the
  // task has already ended.
  const state = known.status?.state ?? 'new'
  const isOver = TaskStateNumber[state] > TaskStateNumber.running
  if (kind === 'stop' && isWanted && !isOver) {
    const hasReason = known.failing !== '' || known.status?.health?.state === 'unhealthy'
    return hasReason ? undefined : `its disk has it as ${state} and does not say why`
  }
  if (kind === 'remove' && !known.forgotten) return 'by its disk the task is assigned'
  return undefined
}

function wasStarted(known: KnownTask | undefined, told: Task): boolean {
  return [known, told].some(
    (each) => TaskStateNumber[each?.status?.state ?? 'new'] >= TaskStateNumber.starting,
  )
}

function stateOf(file: Uint8Array | undefined): AgentState {
  return file === undefined ? emptyAgentState : decodeAgentState(file)
}

function markOf({ mark }: AgentState): { readonly epoch: number; readonly index: number } {
  return mark ?? ZERO_MARK
}
