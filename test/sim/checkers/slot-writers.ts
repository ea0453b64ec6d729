/**
 * Checks that two tasks of one slot never write to one volume at once, unless the service says
 * `start-first` or has several replicas (rule V8 in docs/contributing/invariants.md).
 */
import type { View } from '../../../manager/store/view.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import type { Mounted } from '../volumes/surroundings.ts'
import { slotOf } from './slots.ts'

export class SlotWriterChecker {
  /** The latest cluster time at which each service has allowed two writers. */
  readonly #allowedMs = new Map<string, number>()

  /** Takes note of a log entry. The managers may have decided by the spec before it, or after it. */
  look(before: View, after: View): void {
    for (const view of [before, after])
      for (const { id, spec } of view.services.list())
        if (allowsTwoWriters(spec)) this.#allowedMs.set(id, after.timeMs)
  }

  /** Checks a container that is about to start on a host that has `others` mounted. */
  *checkStart({ task, copy, isWritable }: Mounted, others: readonly Mounted[]): Iterable<string> {
    if (!isWritable || (this.#allowedMs.get(task.serviceId) ?? -1) >= task.createdClusterMs) return
    for (const other of others)
      if (other.copy === copy && other.isWritable && slotOf(other.task) === slotOf(task))
        yield `V8: task ${task.id} starts while task ${other.task.id} of its slot writes to volume ${copy.name}`
  }
}

function allowsTwoWriters(spec: ServiceSpec | undefined): boolean {
  const { mode, update, rollback } = spec ?? {}
  return (
    [update?.order, rollback?.order].includes('start-first') ||
    (mode?.kind === 'replicated' && mode.replicated.replicas > 1)
  )
}
