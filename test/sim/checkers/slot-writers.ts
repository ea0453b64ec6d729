/**
 * Checks that two tasks of one slot never write to one volume at once, unless the service says
 * `start-first` or has several replicas that share it (rule V8 in docs/contributing/invariants.md).
 */
import type { View } from '../../../manager/store/view.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import type { Mounted } from '../volumes/surroundings.ts'
import { slotOf } from './slots.ts'

export class SlotWriterChecker {
  /** The latest cluster times at which each service has said `start-first`, and had several replicas. */
  readonly #startsFirstMs = new Map<string, number>()
  readonly #hasSeveralMs = new Map<string, number>()

  /** Takes note of a log entry. The managers may have decided by the spec before it, or after it. */
  look(before: View, after: View): void {
    for (const view of [before, after])
      for (const { id, spec } of view.services.list()) {
        const { mode, update, rollback } = spec ?? {}
        if ([update?.order, rollback?.order].includes('start-first'))
          this.#startsFirstMs.set(id, after.timeMs)
        if (mode?.kind === 'replicated' && mode.replicated.replicas > 1)
          this.#hasSeveralMs.set(id, after.timeMs)
      }
  }

  /** Checks a container that is about to start on a host that has `others` mounted. */
  *checkStart({ task, copy, isWritable }: Mounted, others: readonly Mounted[]): Iterable<string> {
    const applies = (times: ReadonlyMap<string, number>): boolean =>
      (times.get(task.serviceId) ?? -1) >= task.createdClusterMs
    const isOwn = listVolumeMounts(task).some(
      ({ name, isPerSlot }) => name === copy.name && isPerSlot,
    )
    if (!isWritable || applies(this.#startsFirstMs) || (applies(this.#hasSeveralMs) && !isOwn))
      return
    for (const other of others)
      if (other.copy === copy && other.isWritable && slotOf(other.task) === slotOf(task))
        yield `V8: task ${task.id} starts while task ${other.task.id} of its slot writes to volume ${copy.name}`
  }
}
