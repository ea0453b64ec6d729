/**
 * Recognises a one-time service, such as a migration with `restart: "no"`. It is no job, but its
 * program ends by itself. A rollback restores its spec, and never runs it again.
 */
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { isWanted } from '../../../proto/task-state.ts'
import { usesIngress } from '../networks.ts'
import { isSameProgram } from '../outdated-task.ts'
import { getState } from '../task.ts'

/**
 * Returns whether the service's program has done its work. Its own `tasks` decide. If none is
 * left, a service without restarts and without visitors counts as done, because a second run of a
 * migration could not be undone.
 */
export function hasFinished(service: Service, tasks: readonly Task[]): boolean {
  const { spec } = service
  const condition = spec?.task?.restart?.condition ?? 'any'
  if (condition === 'any') return false
  const own = tasks.filter((task) => isSameProgram(task, service))
  // A server that is told to stop may exit with 0 too, but its state is `shutdown` then.
  if (own.length > 0) return own.some(isComplete)
  if (tasks.some((task) => isWanted(task.desiredState) && getState(task) === 'running'))
    return false
  const isServer =
    usesIngress(spec?.annotations, undefined) || Boolean(spec?.endpoint?.ports.length)
  return !isServer && (condition === 'none' || tasks.some(isComplete))
}

/** Returns whether a rollback has restored the service's spec, and the slot needs no run of it. */
export function skipsRun(service: Service, slot: readonly Task[]): boolean {
  return service.restoredSpecVersion === service.specVersion && hasFinished(service, slot)
}

function isComplete(task: Task): boolean {
  return getState(task) === 'complete'
}
