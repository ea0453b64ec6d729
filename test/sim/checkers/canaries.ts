/**
 * Checks that a canary stays beside the stable version until it ends (docs/canaries.md).
 * - Z1: during a canary, only tasks that are marked as its own get the new spec.
 * - Z2: during a canary, a stable task that serves is stopped only for its node or its slot's sake.
 * - Z3: a task leaves the canary and goes on running only after a promotion.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { isReady } from './places.ts'
import { slotOf } from './slots.ts'
import type { Step, StepChecker } from './step.ts'
import { isUpToDate, isWanted, stateOf } from './task-facts.ts'

export class CanaryChecker implements StepChecker {
  *check(step: Step): Iterable<string> {
    for (const { before: was, after: task } of step.tasks) {
      const [earlier, service] = [step.before, step.after].map(({ services }) =>
        services.get(task?.serviceId ?? ''),
      )
      if (task === undefined || earlier === undefined || service === undefined) continue
      const isSameSpec = earlier.specVersion === service.specVersion
      if (was?.canary && !task.canary && isWanted(task) && isSameSpec)
        if (service.canary !== undefined || !isUpToDate(task, service))
          yield `Z3: canary task ${task.id} became stable without a promotion`
      const { canary } = service
      if (canary === undefined || canary.specVersion !== earlier.canary?.specVersion) continue
      if (task.canary || was?.canary) continue
      if (was === undefined && task.specVersion >= canary.specVersion)
        yield `Z1: stable task ${task.id} has the spec of the canary of service ${service.id}`
      if (
        was !== undefined &&
        isWanted(was) &&
        isNeeded(step.before, was) &&
        isNeeded(step.after, task)
      )
        if (task.desiredState === 'shutdown')
          yield `Z2: stable task ${task.id} is stopped during the canary of service ${service.id}`
    }
  }
}

/** Returns whether the task runs on a good node, and is the only one that does so in its slot. */
function isNeeded(view: View, task: Task): boolean {
  const node = view.nodes.get(task.nodeId)
  const others = [...view.tasks.by('slot', slotOf(task))].filter(({ id }) => id !== task.id)
  return (
    stateOf(task) === 'running' && node !== undefined && isReady(node) && !others.some(isWanted)
  )
}
