/**
 * Finds the run of a service without restarts that nobody has seen end with 0. Such a run is no success,
 * even if its program is not to blame. Only a user starts it again.
 */
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { isTerminal, isWanted } from '../../../proto/task-state.ts'
import { slotKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { isJob } from '../mode.ts'
import { isSameProgram } from '../outdated-task.ts'
import { isWaiting } from '../start-order.ts'
import { compareAge, getState } from '../task.ts'
import { isNodeUp, nameOfNodeId } from '../volumes/homes.ts'
import { isOneTime } from './one-time.ts'

/** Returns the last task of such a run, once no task of the service is left to run. */
export function findUnfinishedRun(service: Service, tasks: readonly Task[]): Task | undefined {
  return isOneTime(service, []) ? findLastTry(service, tasks) : undefined
}

/**
 * Returns whether a service is down for good, although its program has not ended with 0. It may be a
 * server too. A deployment starts it again, as Docker Compose does.
 */
export function isGivenUp(service: Service, tasks: readonly Task[]): boolean {
  const { condition, maxAttempts = 0 } = service.spec?.task?.restart ?? {}
  const mayGiveUp = !isJob(service) && (condition === 'none' || maxAttempts > 0)
  return mayGiveUp && findLastTry(service, tasks) !== undefined
}

function findLastTry(service: Service, tasks: readonly Task[]): Task | undefined {
  if (isWaiting(service) || !isOver(tasks)) return undefined
  const kept = tasks.filter(({ desiredState }) => desiredState !== 'remove').sort(compareAge)
  return [...Map.groupBy(kept, slotKey).values()]
    .map((slot) => slot.filter((task) => isSameProgram(task, service)))
    .find((own) => own.length > 0 && !own.some((task) => getState(task) === 'complete'))
    ?.at(-1)
}

/** Returns whether a rollback has left the service idle, so that its last run says nothing any more. */
export function isSpared(service: Service, tasks: readonly Task[]): boolean {
  return service.sparedTask !== undefined && !isJob(service) && isOver(tasks)
}

/** Says why a task was given up, if its program has not ended by itself. */
export function describeCut(view: View, task: Task): string {
  const { nodeId, status } = task
  if (status?.error) return status.error
  return nodeId === '' || isTerminal(getState(task)) || isNodeUp(view, nodeId)
    ? 'its task was stopped before its program had ended'
    : `node ${nameOfNodeId(view, nodeId)} is down, and nobody has seen the program end`
}

function isOver(tasks: readonly Task[]): boolean {
  return !tasks.some(({ desiredState }) => isWanted(desiredState))
}
