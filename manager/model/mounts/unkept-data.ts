/**
 * Finds the files that a write would delete with a running task's anonymous volumes. A service with one
 * replica has such a task only if that began before an upgrade, or beside other replicas. Its
 * successor gets a volume (`kept-volumes.ts`), but that is empty unless a user has filled it.
 */
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { Loss } from '../../../rules/data/accepted-losses.ts'
import { cleanMountPath, listUnkeptPaths } from '../../../rules/data/image-volumes.ts'
import { VOLUME_NAME } from '../../../rules/volume-options.ts'
import type { Change } from '../../store/change.ts'
import type { View } from '../../store/view.ts'
import { getMostReplicas } from '../autoscaling/replicas.ts'
import { isTaskDirty } from '../outdated-task.ts'
import { findPreview } from '../stack-settings/previews.ts'
import { findStackName } from '../stacks.ts'
import { getState } from '../task.ts'
import { nameInSlot, nameKeptSource } from './kept-volumes.ts'

export function listUnkeptLosses(view: View, changes: readonly Change[]): readonly Loss[] {
  return changes.flatMap((change) => {
    if (change.table !== 'services' || change.kind !== 'update') return []
    const [before, after] = [view.services.get(change.object.id), change.object]
    if (before?.spec?.mode?.kind !== 'replicated' || getMostReplicas(before.spec) !== 1) return []
    if (findPreview(view, findStackName(before)) !== undefined) return []
    const ends = (task: Task): boolean => {
      const node = view.nodes.get(task.nodeId)
      // Only a node that runs containers has volumes.
      if (getState(task) !== 'running' || node?.description?.volumeSupport === undefined)
        return false
      if (task.desiredState !== 'running') return false
      if (getMostReplicas(after.spec) === 0) return true
      return after.specVersion !== before.specVersion && isTaskDirty(task, after, node)
    }
    return [...view.tasks.by('service', before.id)]
      .filter(ends)
      .flatMap((task) => describeLosses(after, task))
  })
}

/** `spec` is that of the task's successor. */
function describeLosses({ spec }: Service, task: Task): readonly Loss[] {
  const declared = task.status?.container?.imageVolumes ?? []
  const name = spec?.annotations?.name
  return listUnkeptPaths(task.spec?.container?.mounts ?? [], declared).map((path) => {
    const next = spec?.task?.container?.mounts.find(({ target }) => cleanMountPath(target) === path)
    const source = (next?.type === 'volume' && next.source) || nameKeptSource(spec, path)
    const volume = nameInSlot(source, 1)
    const loss = `${name} would lose its files in ${path}, which are in an anonymous volume of its running task`
    const copy = `'tsswarm cp -a ${name}.${task.slot}.${task.id}:${path} DIR'`
    const fill = `, and fill its next volume with 'tsswarm volume import ${volume} DIR'`
    const hasVolume =
      next === undefined || (next.type === 'volume' && next.volumeOptions.size === 0)
    return {
      volume: VOLUME_NAME.test(volume) ? volume : nameInSlot(nameKeptSource(spec, path), 1),
      text: `${loss}: to keep them, first stop the writes to it, copy them as root with ${copy}${hasVolume ? fill : ''}`,
    }
  })
}
