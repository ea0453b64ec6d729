/**
 * Reads the previews, which are stacks that remove themselves (docs/previews.md).
 * `requests/stack-settings/previews.ts` changes them, and `manager/previews` removes them.
 */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { Preview, StackSettings } from '../../../proto/gen/stack-settings.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { listVolumeMounts, type VolumeMount } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { getMostReplicas } from '../autoscaling/replicas.ts'
import { hasLeftNetworks } from '../networks.ts'
import { getRoutingSpec } from '../routes/routes.ts'
import { findVolume, isNodeLost, mayHaveVolume, mounterOf, nameOfNodeId } from '../volumes/homes.ts'
import { getClusterEpoch } from '../volumes/mirror-link.ts'

export type PreviewSettings = StackSettings & { readonly preview: Preview }

export function listPreviews(view: View): readonly PreviewSettings[] {
  return [...view.stackSettings.by('preview', 'preview')].filter(hasPreview)
}

export function hasPreview(settings: StackSettings | undefined): settings is PreviewSettings {
  return settings?.preview !== undefined
}

export function findPreview(
  view: Pick<View, 'stackSettings'>,
  stack: string | undefined,
): Preview | undefined {
  const [settings] = stack === undefined ? [] : view.stackSettings.by('stack', stack)
  return settings?.preview
}

/** `rollBackPreview` stores this as a preview's epoch. No swarm has it, so the preview never expires. */
export const ROLLED_BACK_EPOCH: number = Number.MAX_SAFE_INTEGER

/** A restored swarm holds its previews, because a user may have kept one since the backup. */
export function getPreviewState(view: View, preview: Preview): 'waiting' | 'held' | 'ending' {
  if (preview.clusterEpoch !== getClusterEpoch(view)) return 'held'
  return preview.end === 'none' ? 'waiting' : 'ending'
}

/**
 * Returns the stack's preview after a rollback. A rollback undoes `--make-preview`, so that the stack
 * is not removed later. That would also end the login of previews, so if the swarm has such a login,
 * an automatic rollback only stops the expiry.
 */
export function rollBackPreview(
  view: View,
  { stack, preview }: StackSettings,
  isAutomatic: boolean,
): { readonly preview: Preview | undefined; readonly warnings: readonly string[] } {
  if (!preview?.wasOrdinary || preview.end !== 'none') return { preview, warnings: [] }
  const ended = `stack ${stack} was no preview at first, and no longer expires`
  if (!isAutomatic || getRoutingSpec(view).previewLogin === '')
    return { preview: undefined, warnings: [ended] }
  return {
    preview: { ...preview, clusterEpoch: ROLLED_BACK_EPOCH },
    warnings: [`${ended}, but keeps the login of previews until "tsswarm stack keep ${stack}"`],
  }
}

/** Returns the stacks whose prefix a name has. */
export function listPrefixes(name: string): readonly string[] {
  return [...name.matchAll(/_/g)].map(({ index }) => name.slice(0, index))
}

/** Returns whether the volume of this name goes with a preview. */
export function isPreviewVolume(view: View, name: string): boolean {
  return listPrefixes(name).some((stack) => {
    const preview = findPreview(view, stack)
    return preview?.volumes.includes(name) && getPreviewState(view, preview) !== 'held'
  })
}

/**
 * Returns the volumes of a held preview whose home was removed, and of which the swarm knows no
 * other data. A preview that begins anew starts them empty.
 */
export function listLostVolumes(view: View, stack: string): readonly SwarmVolume[] {
  const preview = findPreview(view, stack)
  if (preview === undefined || getPreviewState(view, preview) !== 'held') return []
  const nodes = [...view.nodes.list()]
  // A caller who may not read nodes sees none.
  if (nodes.length === 0) return []
  const isOnNode = (name: string): boolean =>
    nodes.some(
      (node) =>
        mayHaveVolume(node, name) ||
        node.description?.volumeSupport?.copies.some((copy) => copy.name === name),
    )
  return preview.volumes
    .flatMap((name) => findVolume(view, name) ?? [])
    .filter(({ nodeId }) => nodeId !== '' && view.nodes.get(nodeId) === undefined)
    .filter(({ standbys, copies, backups }) => !standbys[0] && !copies[0] && !backups?.snapshot)
    .filter(({ search, operation }) => search === undefined && operation === undefined)
    .filter((volume) => !isProtectedByUser(volume) && !isOnNode(volume.name))
}

/** Returns whether a user has asked for copies or backups of the volume. No expiry ends those. */
export function isProtectedByUser({ settings }: SwarmVolume): boolean {
  return Boolean(settings?.mirrors || settings?.standbys || settings?.backup)
}

/** Returns the named volumes that the service mounts in any of its slots. */
export function listServiceMounts(service: Pick<Service, 'id' | 'spec'>): readonly VolumeMount[] {
  const first = listVolumeMounts(mounterOf(service, 1))
  const isOfSlot = ({ isPerSlot, isMovable }: VolumeMount): boolean => isPerSlot && isMovable
  if (!first.some(isOfSlot)) return first
  const others = Array.from({ length: Math.max(0, countSlots(service.spec) - 1) }, (_, at) =>
    listVolumeMounts(mounterOf(service, at + 2)).filter(isOfSlot),
  )
  return [...first, ...others.flat()]
}

export function countSlots(spec: Service['spec']): number {
  const mode = spec?.mode
  return mode?.kind === 'replicatedJob'
    ? mode.replicatedJob.totalCompletions
    : getMostReplicas(spec)
}

export function listMountedNames(view: View): ReadonlySet<string> {
  return new Set([...view.services.list()].flatMap(listServiceMounts).map(({ name }) => name))
}

/** Returns the tasks of the stack that have a node, and may still run there. */
export function listLingeringTasks(view: View, stack: string): readonly Task[] {
  return [...view.tasks.list()].filter(
    (task) =>
      task.serviceAnnotations?.labels.get(STACK_LABEL) === stack &&
      view.nodes.get(task.nodeId) !== undefined &&
      !hasLeftNetworks(task),
  )
}

/** Returns the forgotten volumes whose files the nodes have yet to delete for the preview. */
export function listErasedVolumes(view: View, { id, data }: Preview): readonly SwarmVolume[] {
  return [id, ...(data ? [data.id] : [])].flatMap((each) => [...view.volumes.by('preview', each)])
}

/** Returns whether all of a removal is done that does not need a node which is down. */
export function waitsOnlyForNodes(view: View, settings: PreviewSettings): boolean {
  if (settings.preview.volumes.length > 0) return false
  const nodeIds = listAwaitedNodes(view, settings)
  return nodeIds.length > 0 && nodeIds.every((id) => isNodeLost(view, id))
}

/** Says what the removal of a preview waits for. */
export function describeRemoval(view: View, settings: PreviewSettings): string {
  const away = listAwaitedNodes(view, settings).find((id) => isNodeLost(view, id))
  if (away !== undefined)
    return `it waits until node ${nameOfNodeId(view, away)} returns or is removed`
  const failure = listErasedVolumes(view, settings.preview)
    .flatMap(({ failures }) => failures)
    .find(({ kind }) => kind === 'tidy')
  return failure === undefined
    ? 'it waits for its tasks and volumes'
    : `${nameOfNodeId(view, failure.nodeId)} cannot delete a volume yet (${failure.error})`
}

function listAwaitedNodes(view: View, { stack, preview }: PreviewSettings): readonly string[] {
  const ofVolumes = listErasedVolumes(view, preview).flatMap(({ untidyNodeIds, copies }) => [
    ...untidyNodeIds,
    ...copies.map(({ nodeId }) => nodeId),
  ])
  const ofTasks = listLingeringTasks(view, stack).map(({ nodeId }) => nodeId)
  return [...ofVolumes, ...ofTasks].filter((id) => view.nodes.get(id) !== undefined)
}
