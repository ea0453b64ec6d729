/**
 * Tells users that a task was replaced on a node with other data: as the error of the task, which
 * `service ps` shows, and in the manager's log.
 */
import type { Log } from '../../lib/log.ts'
import { listTaskVolumes } from '../../manager/model/volumes/homes.ts'
import {
  describeOutcome,
  findReplacement,
  isReplacement,
} from '../../manager/model/volumes/replaced-data.ts'
import type { View } from '../../manager/store/view.ts'
import type { Delivery } from '../../manager/store/watch.ts'
import type { Task } from '../../proto/gen/objects.ts'

/** Returns a running task with the warning as its error, if one of its volumes was replaced. */
export function explainReplacedData(view: View, task: Task, wallMs: number): Task {
  const { status, desiredState } = task
  if (status?.state !== 'running' || desiredState !== 'running' || status.error !== '') return task
  for (const volume of listTaskVolumes(view, task)) {
    const outcome = findReplacement(view, volume, wallMs)
    if (outcome !== undefined)
      return { ...task, status: { ...status, error: describeOutcome(view, volume.name, outcome) } }
  }
  return task
}

export function logReplacedData(log: Log, deliveries: readonly Delivery[], view: View): void {
  for (const delivery of deliveries)
    for (const event of delivery.kind === 'entry' ? delivery.events : []) {
      if (event.table !== 'volumes' || event.kind !== 'update') continue
      const { name, outcomes } = event.after
      const last = outcomes.at(-1)
      if (last !== undefined && isReplacement(last) && last.id !== event.before.outcomes.at(-1)?.id)
        log.error(
          { volume: name, atMs: last.endedWallMs },
          `${describeOutcome(view, name, last)}; see 'tsswarm doctor'`,
        )
    }
}
