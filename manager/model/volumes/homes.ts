/**
 * Says which tasks belong to the home of a volume (docs/volumes.md). The control loop in
 * `manager/volumes` writes the objects that these functions read.
 */

import type {
  Node,
  NodeDescription,
  NodeVolume,
  Service,
  Task,
} from '../../../proto/gen/objects.ts'
import type { VolumeDeclaration, VolumeSettings } from '../../../proto/gen/specs.ts'
import type { VolumePlace } from '../../../proto/gen/volume-streams.ts'
import type { SwarmVolume, VolumeUser } from '../../../proto/gen/volumes.ts'
import { compareTaskState, isWanted } from '../../../proto/task-state.ts'
import { listVolumeMounts, type Mounter, type VolumeMount } from '../../../rules/volume-mounts.ts'
import { wantsMirror, wantsSnapshots } from '../../../rules/volume-settings.ts'
import { newDerived } from '../../store/derived.ts'
import type { View } from '../../store/view.ts'
import { getMostReplicas } from '../autoscaling/replicas.ts'
import { refusesCode } from '../backups/surviving-code.ts'
import { isOfRewindingStack, isRewinding } from '../checkpoints/rewinding.ts'
import { isHeldBack } from '../cluster-version.ts'
import { isGlobal, isScheduled } from '../mode.ts'
import { nameOfNode } from '../node.ts'
import { getState, isJobTask } from '../task.ts'
import { getAskedBytes } from './size.ts'

/** Each volume of a task asks for all of the task's volumes, so the answer for many is kept. */
const MANY_MOUNTS = 8
const getKnownVolumes = newDerived(
  ['volumes'],
  () =>
    new WeakMap<object, { readonly serviceId: string; readonly volumes: readonly SwarmVolume[] }>(),
)

export function findVolume(view: Pick<View, 'volumes'>, name: string): SwarmVolume | undefined {
  const [volume] = view.volumes.by('name', name)
  return volume
}

/** Returns the volumes at whose home the task must run, including those that have none yet. */
export function listTaskVolumes(view: View, task: Mounter): readonly SwarmVolume[] {
  if (task.slot === 0) return []
  const mounts = listVolumeMounts(task)
  if (mounts.length < MANY_MOUNTS) return findVolumes(view, task, mounts)
  const known = getKnownVolumes(view)
  const last = known.get(mounts)
  if (last?.serviceId === task.serviceId) return last.volumes
  const volumes = findVolumes(view, task, mounts)
  known.set(mounts, { serviceId: task.serviceId, volumes })
  return volumes
}

function findVolumes(
  view: View,
  task: Mounter,
  mounts: readonly VolumeMount[],
): readonly SwarmVolume[] {
  const volumes = mounts.flatMap(({ name, isMovable }) => {
    const volume = isMovable ? findVolume(view, name) : undefined
    return volume === undefined || isFree(volume, task) ? [] : [volume]
  })
  return volumes.length < 2 ? volumes : [...new Set(volumes)]
}

/** Describes the task that the service would run in this slot. */
export function mounterOf(service: Pick<Service, 'id' | 'spec'>, slot: number): Mounter {
  const { id, spec } = service
  const place = isGlobal(service) ? 0 : slot
  return { spec: spec?.task, serviceId: id, serviceAnnotations: spec?.annotations, slot: place }
}

export function findDeclaration(
  service: Pick<Service, 'spec'> | undefined,
  { source }: VolumeMount,
): VolumeDeclaration | undefined {
  return service?.spec?.volumes.find((each) => each.source === source)
}

/** Returns the stored volumes that the service mounts, each with what the service declares about it. */
export function listMounted(
  view: View,
  service: Pick<Service, 'id' | 'spec'>,
): readonly { readonly volume: SwarmVolume; readonly declared: VolumeSettings | undefined }[] {
  const mounts = [...listVolumeMounts(mounterOf(service, 1))]
  const slots = mounts.some(({ isPerSlot }) => isPerSlot)
    ? Math.min(getMostReplicas(service.spec), view.volumes.size)
    : 1
  for (let slot = 2; slot <= slots; slot++)
    mounts.push(...listVolumeMounts(mounterOf(service, slot)).filter(({ isPerSlot }) => isPerSlot))
  return mounts.flatMap((mount) => {
    const volume = mount.isMovable ? findVolume(view, mount.name) : undefined
    return volume ? [{ volume, declared: findDeclaration(service, mount)?.settings }] : []
  })
}

/** Returns whether at most one task of the service uses the volume, which gives it a home. */
export function isSoleUser({ spec }: Pick<Service, 'spec'>, mount: VolumeMount): boolean {
  const { mode } = spec ?? {}
  if (mode?.kind === 'replicated') return mount.isPerSlot || getMostReplicas(spec) === 1
  if (mode?.kind !== 'replicatedJob') return false
  const { maxConcurrent, totalCompletions } = mode.replicatedJob
  return mount.isPerSlot || Math.min(maxConcurrent, totalCompletions) <= 1
}

/**
 * Returns whether tasks may still run away from the home, because the swarm did not wait for homes
 * before its upgrade. Their successors start at the home.
 */
export function hasStrayTasks(view: View, { strayTaskIds }: SwarmVolume): boolean {
  const [cluster] = view.clusters.list()
  if (isHeldBack(view, 'volume-defaults')) return cluster?.spec?.waitsForVolumes !== true
  return strayTaskIds.some((id) => isWanted(view.tasks.get(id)?.desiredState ?? 'shutdown'))
}

/** Returns whether the home is down or was removed. */
export function isHomeLost(view: View, { nodeId }: SwarmVolume): boolean {
  return nodeId !== '' && isNodeLost(view, nodeId)
}

export function isNodeLost(view: View, nodeId: string): boolean {
  return (view.nodes.get(nodeId)?.status?.state ?? 'down') === 'down'
}

export function isNodeUp(view: View, nodeId: string): boolean {
  return view.nodes.get(nodeId)?.status?.state === 'ready'
}

export function isShuttingDown(view: View, nodeId: string): boolean {
  return view.nodes.get(nodeId)?.description?.isShuttingDown === true
}

/** Returns whether an operation needs all tasks of the volume to be stopped. */
export function isClosed({ operation }: SwarmVolume): boolean {
  return operation !== undefined && operation.phase !== 'preparing'
}

/** Returns whether the current copy lacks the form that the settings ask for. */
export function needsConversion(volume: SwarmVolume): boolean {
  const { settings, hasSnapshots, hasBlockFile, usage } = volume
  if (usage?.isSizeFixed && usage.capacityBytes < getAskedBytes(volume)) return true
  return (
    (wantsSnapshots(settings) && !hasSnapshots) ||
    (wantsMirror(settings) !== hasBlockFile && !settings?.perNode)
  )
}

/** Returns why the home could not mark its copy. No task starts there until it has. */
export function findClaimError({ claim, failures, nodeId }: SwarmVolume): string | undefined {
  return claim && failures.find((each) => each.kind === 'claim' && each.nodeId === nodeId)?.error
}

/**
 * Returns whether the task must end, because its volume is closed or has its home elsewhere. A task
 * that waits for a failing claim ends too, so that its successor can show the reason.
 */
export function mustLeaveVolume(view: View, task: Task): boolean {
  if (task.nodeId === '') return false
  if (task.desiredState === 'running' && isOfRewindingStack(view, task)) return true
  return listTaskVolumes(view, task).some((volume) => {
    // The stack's other services would reach the data through a task that has survived with it.
    if (isRewinding(volume) || refusesCode(view, volume)) return true
    const hasStarted = compareTaskState(getState(task), 'starting') >= 0
    if (volume.nodeId === task.nodeId)
      return isClosed(volume) || (!hasStarted && findClaimError(volume) !== undefined)
    // If the service no longer mounts the volume, its update replaces the task.
    if (!volume.users.some(({ serviceId }) => serviceId === task.serviceId)) return false
    if (isClosed(volume)) return true
    if (volume.nodeId === '' || (isJobTask(task) && hasStarted)) return false
    return !hasStrayTasks(view, volume)
  })
}

export function listUserTasks(
  view: View,
  { serviceId, slot }: Pick<VolumeUser, 'serviceId' | 'slot'>,
): Iterable<Task> {
  if (slot === 0) return view.tasks.by('service', serviceId)
  // Each run of a scheduled job has its own slot with this number.
  return isScheduled(view.services.get(serviceId))
    ? [...view.tasks.by('service', serviceId)].filter((task) => task.slot === slot)
    : view.tasks.by('slot', `${serviceId}/${slot}`)
}

/** Returns the tasks that belong to the volume's home, in any state and on any node. */
export function listVolumeTasks(view: View, volume: SwarmVolume): readonly Task[] {
  const tasks = new Set(volume.users.flatMap((user) => [...listUserTasks(view, user)]))
  // The service of such a task may be removed already, or may mount other volumes by now.
  for (const task of view.tasks.by('node', volume.nodeId))
    for (const { source } of task.spec?.container?.mounts ?? [])
      if (source === volume.name || source.includes('{{')) tasks.add(task)
  return [...tasks].filter((task) => belongsTo(view, task, volume))
}

/** Returns whether `listTaskVolumes` has this volume, without looking up the task's other ones. */
export function belongsTo(view: View, task: Mounter, { id, name }: SwarmVolume): boolean {
  const isMounted = listVolumeMounts(task).some((mount) => mount.name === name && mount.isMovable)
  const stored = isMounted && task.slot !== 0 ? findVolume(view, name) : undefined
  return stored?.id === id && !isFree(stored, task)
}

/** A task with an older spec is bound too, although its service is no user any more. */
function isFree({ settings, otherServiceIds }: SwarmVolume, { serviceId }: Mounter): boolean {
  return settings?.perNode === true || otherServiceIds.includes(serviceId)
}

export function listUserServices(view: View, volumes: readonly SwarmVolume[]): readonly Service[] {
  const ids = new Set(volumes.flatMap(({ users }) => users.map(({ serviceId }) => serviceId)))
  return [...ids].flatMap((id) => view.services.get(id) ?? [])
}

/** Returns the users whose tasks go on running on a node that is cut off. */
export function listUnfencedUsers(view: View, volumes: readonly SwarmVolume[]): readonly Service[] {
  return listUserServices(view, volumes).filter(({ spec }) => !spec?.task?.disconnect?.stopAfterMs)
}

/** Returns the volumes, followed by all that must have the same home because they share tasks. */
export function listGroup(view: View, ...first: readonly SwarmVolume[]): readonly SwarmVolume[] {
  const group = new Map(first.map((volume) => [volume.id, volume]))
  const visited = new Set<string>()
  let last: VolumeUser | undefined
  // The loop also visits the volumes that it adds.
  for (const { users } of group.values())
    for (const user of users) {
      if (user.serviceId === last?.serviceId && user.slot === last.slot) continue
      last = user
      const key = `${user.serviceId}/${user.slot}`
      const service = visited.has(key) ? undefined : view.services.get(user.serviceId)
      if (service === undefined) continue
      visited.add(key)
      const slots = new Set([user.slot || 1, ...[...listUserTasks(view, user)].map((t) => t.slot)])
      for (const slot of slots)
        for (const volume of listTaskVolumes(view, mounterOf(service, slot)))
          if (!group.has(volume.id)) group.set(volume.id, volume)
    }
  return [...group.values()]
}

const listed = new WeakMap<NodeDescription, ReadonlyMap<string, NodeVolume>>()

/** Returns the node's own volume of this name, if the node has reported one. */
export function findNodeVolume({ description }: Node, name: string): NodeVolume | undefined {
  if (description?.volumeSupport === undefined) return undefined
  const volumes = listed.getOrInsertComputed(
    description,
    () => new Map(description.volumeSupport?.volumes.map((volume) => [volume.name, volume])),
  )
  return volumes.get(name)
}

/** Returns false only if the node has reported all of its volumes, and this one is not there. */
export function mayHaveVolume(node: Node, name: string): boolean {
  const support = node.description?.volumeSupport
  return support === undefined || support.isPartial || findNodeVolume(node, name) !== undefined
}

/** Tells a node that is about to create a volume whether the name has its home elsewhere. */
export function findOtherHome(view: View, nodeId: string, name: string): VolumePlace {
  const { nodeId: homeId = '', settings, isForgotten } = findVolume(view, name) ?? {}
  const isFree = homeId === '' || homeId === nodeId || settings?.perNode || isForgotten
  return { home: isFree ? '' : nameOfNodeId(view, homeId) }
}

/** Returns the hostname of a node that may have been removed. */
export function nameOfNodeId(view: Pick<View, 'nodes'>, id: string): string {
  const node = view.nodes.get(id)
  return node === undefined ? id : nameOfNode(node)
}
