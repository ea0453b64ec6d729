/**
 * Finds the files that are in the anonymous volumes of a service's only task. A service has such a task
 * only if that began before an upgrade, or beside other replicas. Its successor gets volumes
 * (`kept-volumes.ts`), which `manager/volumes/anonymous/bequests.ts` fills. This file names the writes that may
 * leave the files without such a successor.
 */
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { nameOf } from '../../../proto/object-name.ts'
import type { Loss } from '../../../rules/data/accepted-losses.ts'
import { cleanMountPath, listUnkeptPaths } from '../../../rules/data/image-volumes.ts'
import { VOLUME_NAME } from '../../../rules/volume-options.ts'
import { type Change, changedId } from '../../store/change.ts'
import type { View } from '../../store/view.ts'
import { getMostReplicas } from '../autoscaling/replicas.ts'
import { isTaskDirty } from '../outdated-task.ts'
import { findPreview } from '../stack-settings/previews.ts'
import { findStackName } from '../stacks.ts'
import { compareAge, getState } from '../task.ts'
import { findVolume, nameOfNodeId } from '../volumes/homes.ts'
import { hasStarted } from './host-folders.ts'
import { nameInSlot, nameKeptSource } from './kept-volumes.ts'

/** Returns the service's last task that has run, if only that task's container has some of its files. */
export function findUnkeptTask(view: View, service: Service): Task | undefined {
  if (service.spec?.mode?.kind !== 'replicated' || getMostReplicas(service.spec) !== 1)
    return undefined
  const started = [...view.tasks.by('service', service.id)]
    .filter((task) => task.desiredState !== 'remove' && hasStarted(task))
    .toSorted(compareAge)
  const last = started.findLast(isRunning) ?? started.at(-1)
  if (last === undefined || listAnonymousPaths(last).length === 0) return undefined
  // Each run of a one-time service begins anew.
  const isDone = getState(last) === 'complete' && (last.spec?.restart?.condition ?? 'any') !== 'any'
  // Only a node that runs containers has volumes.
  const hasFiles = view.nodes.get(last.nodeId)?.description?.volumeSupport !== undefined
  return hasFiles && !isDone && !findPreview(view, findStackName(service)) ? last : undefined
}

export function listAnonymousPaths({ spec, status }: Task): readonly string[] {
  return listUnkeptPaths(spec?.container?.mounts ?? [], status?.container?.imageVolumes ?? [])
}

export function listUnkeptLosses(view: View, changes: readonly Change[]): readonly Loss[] {
  return changes.flatMap((change) => {
    if (change.table === 'nodes' && change.kind === 'remove') return listOfNode(view, change.id)
    if (change.table !== 'services' || change.kind === 'create') return []
    const after = change.kind === 'update' ? change.object : undefined
    const before = view.services.get(changedId(change))
    const task = before && findUnkeptTask(view, before)
    if (before === undefined || task === undefined) return []
    const ends =
      after === undefined ||
      getMostReplicas(after.spec) === 0 ||
      (isRunning(task) &&
        after.specVersion !== before.specVersion &&
        isTaskDirty(task, after, view.nodes.get(task.nodeId)))
    if (!ends) return []
    const name = nameOf(before)
    return describeLosses(view, after ?? before, task, (path, volume) => {
      const loss = `${name} would lose its files in ${path}, which are in an anonymous volume of its last task`
      return `${loss}: to keep them, ${describeRescue(before, task, path, volume)}`
    })
  })
}

/** Names the commands that copy the task's files, and put them into `volume` if there is one. */
export function describeRescue(
  service: Service,
  { slot, id }: Task,
  path: string,
  volume: string | undefined,
): string {
  const copy = `'tsswarm cp -a ${nameOf(service)}.${slot}.${id}:${path} DIR'`
  const fill = volume ? `, and fill its next volume with 'tsswarm volume import ${volume} DIR'` : ''
  return `first stop the writes to it, copy them as root with ${copy}${fill}`
}

function listOfNode(view: View, nodeId: string): readonly Loss[] {
  const ids = new Set([...view.tasks.by('node', nodeId)].map(({ serviceId }) => serviceId))
  return [...ids].flatMap((id) => {
    const service = view.services.get(id)
    const task = service && findUnkeptTask(view, service)
    if (service === undefined || task?.nodeId !== nodeId) return []
    const node = nameOfNodeId(view, nodeId)
    return describeLosses(
      view,
      service,
      task,
      (path) =>
        `node ${node} has the only copy of the files of ${nameOf(service)} in ${path} (first drain the node while it is up)`,
    )
  })
}

/** `spec` is that of the task's successor. */
function describeLosses(
  view: View,
  { spec }: Service,
  task: Task,
  describe: (path: string, nextVolume: string | undefined) => string,
): readonly Loss[] {
  return listAnonymousPaths(task).flatMap((path) => {
    const next = spec?.task?.container?.mounts.find(({ target }) => cleanMountPath(target) === path)
    const kept = nameInSlot(nameKeptSource(spec, path), 1)
    if (!isRunning(task) && findVolume(view, kept)?.nodeId) return []
    const volume = nameInSlot((next?.type === 'volume' && next.source) || kept, 1)
    const hasVolume =
      next === undefined || (next.type === 'volume' && next.volumeOptions.size === 0)
    return {
      volume: VOLUME_NAME.test(volume) ? volume : kept,
      text: describe(path, hasVolume ? volume : undefined),
    }
  })
}

function isRunning(task: Task): boolean {
  return getState(task) === 'running' && task.desiredState === 'running'
}
