/**
 * Decides when a task may use the network of another one (`rules/stack/shared-network.ts`). It starts after
 * its lender, and ends with it. The managers then replace it.
 */
import { STACK_LABEL } from '../lib/docker/labels.ts'
import type { Task } from '../proto/gen/objects.ts'
import { isWanted } from '../proto/task-state.ts'
import { findLender } from '../rules/stack/shared-network.ts'
import type { TaskRecord } from './task.ts'

/** Returns the tasks whose containers have the network that this task asks for. */
export function listLenders(task: Task, records: readonly TaskRecord[]): readonly TaskRecord[] {
  const stackOf = ({ serviceAnnotations }: Task) => serviceAnnotations?.labels.get(STACK_LABEL)
  return records.filter(
    ({ task: other, container }) =>
      container === 'running' &&
      other.serviceAnnotations?.name === findLender(task.spec) &&
      stackOf(other) === stackOf(task) &&
      // The host's network needs a grant.
      other.spec?.networks[0]?.target !== 'host',
  )
}

/** A VPN is healthy only when its tunnel is up, so a borrower must not start before that. */
export function isReadyToLend({ task, status, ending, watch }: TaskRecord): boolean {
  const isUp = watch === undefined || status.state === 'running'
  return isUp && ending === undefined && isWanted(task.desiredState)
}

/** Returns the record of a borrower that has lost its network. That is no fault of its own. */
export function withoutLender(record: TaskRecord): TaskRecord {
  const error = `task: it has lost the network of ${findLender(record.task.spec)}`
  return { ...record, ending: { state: 'failed', error, unseen: true } }
}
