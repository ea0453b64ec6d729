/**
 * Answers questions about the homes of volumes for the checkers. These functions avoid the managers'
 * code, so that the checkers can find bugs in it.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Node, Task } from '../../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { listVolumeMounts, type Mounter } from '../../../rules/volume-mounts.ts'
import type { Step } from './step.ts'

export function findNamed(view: View, name: string): SwarmVolume | undefined {
  return [...view.volumes.list()].find((volume) => volume.name === name && !volume.isForgotten)
}

/** Returns the volumes at whose home the task must run. */
export function listBound(view: View, task: Mounter): readonly SwarmVolume[] {
  if (task.slot === 0 || view.volumes.size === 0) return []
  return listVolumeMounts(task)
    .flatMap(({ name, isMovable }) => (isMovable && findNamed(view, name)) || [])
    .filter(
      ({ settings, otherServiceIds }) =>
        settings?.perNode !== true && !otherServiceIds.includes(task.serviceId),
    )
}

export function isUp(view: View, nodeId: string): boolean {
  return view.nodes.get(nodeId)?.status?.state === 'ready'
}

export function isLost(view: View, nodeId: string): boolean {
  return nodeId !== '' && (view.nodes.get(nodeId)?.status?.state ?? 'down') === 'down'
}

/** Whether an operation keeps the volume's tasks from running. */
export function isClosed({ operation }: SwarmVolume): boolean {
  return operation !== undefined && operation.phase !== 'preparing'
}

export function hasFailingClaim({ claim, failures }: SwarmVolume): boolean {
  return claim !== undefined && failures.some(({ kind }) => kind === 'claim')
}

/** Whether the task must end because of one of its volumes, at some point in the log entry. */
export function mustFollow({ before, after }: Pick<Step, 'before' | 'after'>, task: Task): boolean {
  return [before, after].some((view) =>
    listBound(view, task).some((volume) => {
      const isAway = volume.nodeId !== '' && volume.nodeId !== task.nodeId
      return isClosed(volume) || isAway
    }),
  )
}

/** Whether an operation stopped the task's predecessor, and has left the volume on this node. */
export function resumesAtHome(view: View, task: Task): boolean {
  return listBound(view, task).some(
    ({ nodeId, outcomes }) =>
      nodeId === task.nodeId &&
      outcomes.some(
        ({ fromNodeId, stoppedForMs, endedMs }) =>
          fromNodeId === nodeId && stoppedForMs > 0 && task.createdClusterMs <= endedMs,
      ),
  )
}

export function needsSnapshots({ settings }: SwarmVolume): boolean {
  return settings?.snapshots === true || (settings?.standbys ?? 0) > 0
}

/** Returns the volumes, and all others that share a service with one of them. */
export function listRelated(view: View, volumes: readonly SwarmVolume[]): readonly SwarmVolume[] {
  const related = new Set(volumes)
  for (const { users } of related)
    for (const other of view.volumes.list()) {
      const isShared = other.users.some((a) =>
        users.some((b) => a.serviceId === b.serviceId && (a.slot === b.slot || !a.slot || !b.slot)),
      )
      if (isShared) related.add(other)
    }
  return [...related]
}

/** Whether its volumes certainly allow the task to be placed on the node now. */
export function suitsVolumes(view: View, task: Task, node: Node): boolean {
  const volumes = listBound(view, task)
  const homeless = volumes.filter(({ nodeId }) => nodeId === '')
  const support = node.description?.volumeSupport
  const isBlocked = (volume: SwarmVolume): boolean =>
    isClosed(volume) ||
    volume.needsRestore ||
    hasFailingClaim(volume) ||
    isLost(view, volume.nodeId)
  const isElsewhere = ({ nodeId }: SwarmVolume): boolean =>
    nodeId !== '' && nodeId !== node.id && !isLost(view, nodeId)
  return (
    !volumes.some(isBlocked) &&
    !homeless.some((each) => hasRivalFiles(view, each)) &&
    ![...volumes, ...listRelated(view, homeless)].some(isElsewhere) &&
    homeless.every((each) => !each.operation && (!needsSnapshots(each) || support?.btrfs))
  )
}

/** Whether one node has files without a mark, and another has data too. A user may have to choose. */
function hasRivalFiles(view: View, { name }: SwarmVolume): boolean {
  const all = [...view.nodes.list()].flatMap(({ description }) => description?.volumeSupport ?? [])
  const unmarked = all.filter(({ volumes }) =>
    volumes.some((each) => each.name === name && each.hasUnclaimedFiles),
  )
  const marked = all.filter(({ copies }) =>
    copies.some((each) => each.name === name && each.kind === 'live'),
  )
  return unmarked.length > 0 && unmarked.length + marked.length > 1
}

/** Describes a volume for the trace. */
export function describeVolume(volume: SwarmVolume): string {
  const { name, id, nodeId, epoch, claim, operation, users, otherServiceIds, hindrance } = volume
  const link = volume.mirror?.link
  return [
    `volume ${name} ${id} has epoch ${epoch} on ${nodeId || 'no node'}`,
    claim && `claim ${claim.mode}`,
    operation && `${operation.kind} to ${operation.nodeId} ${operation.phase}`,
    ...volume.standbys.map((standby) => `standby ${standby.nodeId}`),
    volume.mirror && `mirror ${volume.mirror.nodeId}`,
    link && `link ${link.id} ${link.isComplete ? 'complete' : 'catching up'} ${link.fault}`,
    ...volume.copies.map((copy) => `${copy.reason} ${copy.epoch} on ${copy.nodeId}`),
    ...users.map(({ serviceId }) => `user ${serviceId}`),
    ...otherServiceIds.map((serviceId) => `other ${serviceId}`),
    hindrance,
  ]
    .filter(Boolean)
    .join(', ')
}
