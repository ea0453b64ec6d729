/**
 * Fills a service's new volume with the files that its last task had in an anonymous volume
 * (docs/mounts.md). The volume needs its data from the start, so no task gets it empty. The import
 * begins when that task has ended, and is repeated until it succeeds or a user chooses other data.
 */
import { MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import { newId } from '../../../lib/id.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import {
  emptyImportedFiles,
  emptySwarmVolume,
  type SwarmVolume,
} from '../../../proto/gen/volumes.ts'
import { isDead } from '../../model/task.ts'
import { findNodeVolume, findVolume, isNodeUp, isShuttingDown } from '../../model/volumes/homes.ts'
import { withForm } from '../imports.ts'
import { beginOperation } from '../operations.ts'
import type { Moment, Step } from '../step.ts'

/** Returns the volume that waits for the task's files in `path`, unless it has data or waits for other data. */
export function bequeath(
  { view, random }: Moment,
  name: string,
  task: Task,
  path: string,
): SwarmVolume | undefined {
  const volume = findVolume(view, name) ?? { ...emptySwarmVolume, id: newId(random), name }
  if (volume.nodeId !== '' || volume.needsRestore || volume.isRestoreDue) return undefined
  if ([...view.nodes.list()].some((node) => findNodeVolume(node, name))) return undefined
  // The task may have crashed, and its program expects to find what that leaves behind.
  const imported = { ...emptyImportedFiles, taskId: task.id, folder: path, allowInconsistent: true }
  return { ...volume, imported, needsRestore: true }
}

export const importBequest: Step = (round, volume) => {
  const { view, now } = round
  const { imported: files, outcomes, users } = volume
  if (!files?.taskId) return {}
  const task = view.tasks.get(files.taskId)
  const node = view.nodes.get(task?.nodeId ?? '')
  if (task === undefined || node === undefined || task.desiredState === 'remove') {
    const isUnused = users.length === 0
    return isUnused ? { volumes: [{ ...volume, imported: undefined, needsRestore: false }] } : {}
  }
  if (!isNodeUp(view, node.id) || isShuttingDown(view, node.id)) return { nextMs: now + MINUTE_MS }
  if (!isDead(task)) return { nextMs: now + SECOND_MS }
  const last = outcomes.at(-1)
  if (last?.error && now < last.endedMs + MINUTE_MS) return { nextMs: last.endedMs + MINUTE_MS }
  const plan = { kind: 'import', cause: 'request', nodeId: node.id, files } as const
  return { volumes: beginOperation(round, [withForm(view, volume, node, 0)], () => plan) }
}
