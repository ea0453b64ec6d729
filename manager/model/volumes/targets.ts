/** Says whether a node can become the home of a group of volumes, and why not. */
import type { Node, Task } from '../../../proto/gen/objects.ts'
import type { VolumeSettings } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { compareTaskState } from '../../../proto/task-state.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import { wantsMirror, wantsSnapshots } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { describeRewinding } from '../checkpoints/rewinding.ts'
import { describeTie, findFolderTie, MOVE_ADVICE } from '../mounts/host-folders.ts'
import { nameOfNode } from '../node.ts'
import { matchesPlacement } from '../outdated-task.ts'
import { isHolding } from '../reservations.ts'
import { couldAllRunOn } from '../room.ts'
import { getState } from '../task.ts'
import { isInDoubt, isSetBack } from './copies.ts'
import {
  findNodeVolume,
  isNodeUp,
  listUserServices,
  listVolumeTasks,
  mounterOf,
  nameOfNodeId,
} from './homes.ts'
import { UNDER_WAY } from './placement.ts'
import { Writers } from './writers.ts'

type Tool = 'rsync' | 'btrfs' | 'restic' | 'mirrors'

const PACKAGES: Readonly<Record<Tool, string>> = {
  rsync: 'rsync: install it there',
  btrfs: 'btrfs: it needs the package btrfs-progs and a kernel with btrfs',
  restic: 'restic: install it there',
  mirrors:
    'what mirrors need: install qemu-storage-daemon 7.2 or later (package qemu-utils or qemu-img; qemu-system-common on Debian 12), e2fsprogs, rsync and perl there, and use a kernel with FUSE and loop devices. The QEMU of RHEL and Rocky Linux will not do, because it lacks FUSE',
}

export function findMissingTool(node: Node, tools: readonly Tool[]): string | undefined {
  const support = node.description?.volumeSupport
  if (support === undefined)
    return `${nameOfNode(node)} cannot manage volumes: let it use containerd`
  const missing = tools.find((tool) => !support[tool])
  return missing && `${nameOfNode(node)} lacks ${PACKAGES[missing]}`
}

export function listRestoreTools({ settings }: SwarmVolume): readonly Tool[] {
  return ['restic', ...listStorageTools(settings)]
}

/** Returns what a node needs to store a volume with these settings. */
export function listStorageTools(settings: VolumeSettings | undefined): readonly Tool[] {
  if (wantsMirror(settings)) return ['mirrors']
  return wantsSnapshots(settings) ? ['btrfs'] : []
}

/** Returns why the volume could get no mirror. Without a home, any two nodes will do. */
export function findMirrorObstacle(view: View, homeId: string): string | undefined {
  const home = view.nodes.get(homeId)
  const nodes = [...view.nodes.list()]
  const lacks = nodes.flatMap((node) => findMissingTool(node, ['mirrors']) ?? [])
  const ofHome = home && findMissingTool(home, ['mirrors', 'rsync'])
  if (ofHome !== undefined || nodes.length - lacks.length >= 2) return ofHome
  return lacks[0] ?? 'the swarm has no second node: add one first'
}

/** Returns why no new operation can read the volume at its home. */
export function findSourceObstacle(view: View, volume: SwarmVolume): string | undefined {
  const { name, nodeId, operation, claim } = volume
  const home = view.nodes.get(nodeId)
  if (operation !== undefined) return `volume ${name} is ${UNDER_WAY[operation.kind]}`
  if (volume.checkpoints?.rewind) return describeRewinding(volume)
  if (nodeId === '') return `volume ${name} has no home yet, because no task has used it`
  if (home === undefined || !isNodeUp(view, nodeId))
    return `the home of volume ${name}, ${nameOfNodeId(view, nodeId)}, is not up`
  if (isInDoubt(volume)) return `another node may have newer data of volume ${name} than its home`
  if (isSetBack(view, volume)) return `the home of volume ${name} was set back to older data`
  if (claim === undefined) return undefined
  return findMissingTool(home, []) ?? `${nameOfNode(home)} has not set up volume ${name} yet`
}

/** Returns why the tasks of the volumes could not use them on the node. */
export function findUnfitness(
  view: View,
  volumes: readonly SwarmVolume[],
  node: Node,
): string | undefined {
  const name = nameOfNode(node)
  if (!isNodeUp(view, node.id)) return `${name} is not up`
  if (node.description?.isShuttingDown) return `${name} is shutting down`
  if (node.description?.diskFull) return `the disk of ${name} is full`
  // New data at the present home leaves the tasks where they are, so nothing about them refuses it.
  const isHome = volumes.every(({ nodeId }) => nodeId === node.id)
  // At the home, a task that has not started may be waiting for this very data.
  const counts = (task: Task): boolean =>
    !isHome || compareTaskState(getState(task), 'starting') >= 0
  return (
    (isHome ? undefined : findMisfit(view, volumes, node)) ??
    volumes.map((volume) => findOtherUser(view, volume, node.id, counts)).find(Boolean)
  )
}

function findMisfit(view: View, volumes: readonly SwarmVolume[], node: Node): string | undefined {
  const name = nameOfNode(node)
  if (node.spec?.availability !== 'active')
    return `${name} has the availability ${node.spec?.availability}`
  const hidden = volumes.find((volume) => findNodeVolume(node, volume.name)?.hasPlugin)
  if (hidden !== undefined) return `${name} has a plugin's volume with the name ${hidden.name}`
  const excluded = listUserServices(view, volumes).find((each) => !matchesPlacement(each, node))
  if (excluded !== undefined)
    return `the constraints of service ${excluded.spec?.annotations?.name} exclude ${name}`
  for (const service of listUserServices(view, volumes)) {
    const slot = volumes[0]?.users.find(({ serviceId }) => serviceId === service.id)?.slot
    const tie = findFolderTie(view, mounterOf(service, slot || 1))
    if (tie?.nodes.every(({ id }) => id !== node.id))
      return `service ${service.spec?.annotations?.name} cannot run on ${name}, because ${describeTie(tie)}: ${MOVE_ADVICE}`
  }
  const writers = new Writers(view)
  // A task that waits for the one writer will wait at the next home too, so it needs no room.
  const tasks = volumes.flatMap((volume) =>
    listVolumeTasks(view, volume).filter(
      (task) => task.nodeId !== '' || writers.newTest(task)(volume.nodeId) === undefined,
    ),
  )
  const successors = tasks.map((task) => withCurrentSpec(view, task))
  return couldAllRunOn(view, node, successors)
    ? undefined
    : `the tasks do not fit on ${name}: check its reservations, ports, networks and affinities`
}

/** Returns why the volumes cannot be copied to the node. */
export function findCopyObstacle(
  view: View,
  volumes: readonly SwarmVolume[],
  target: Node,
): string | undefined {
  return volumes
    .flatMap((volume) => {
      const home = view.nodes.get(volume.nodeId)
      const wants = wantsSnapshots(volume.settings)
      const tool = wants && volume.hasSnapshots ? 'btrfs' : 'rsync'
      const isClosed = home !== target && home?.description?.imagePort === 0
      return [
        home && findMissingTool(home, [tool]),
        findMissingTool(target, [tool, ...listStorageTools(volume.settings)]),
        isClosed
          ? `${nameOfNode(home)} has not opened its port for other nodes: turn its setting image-exchange on, and free that port`
          : undefined,
        findOtherUser(view, volume, volume.nodeId),
      ]
    })
    .find(Boolean)
}

export function countTasks(view: View, { id }: Node): number {
  return [...view.tasks.by('node', id)].filter(isHolding).length
}

/** The task's successor gets the service's spec, whose constraints may ask for the move. */
function withCurrentSpec(view: View, task: Task): Task {
  const spec = view.services.get(task.serviceId)?.spec
  return spec === undefined ? task : { ...task, spec: spec.task, endpoint: spec.endpoint }
}

/** Such a task is not stopped for an operation, so it would write to a copy that is set aside. */
function findOtherUser(
  view: View,
  volume: SwarmVolume,
  nodeId: string,
  counts: (task: Task) => boolean = () => true,
): string | undefined {
  const task = volume.otherServiceIds
    .flatMap((id) => [...view.tasks.by('service', id)])
    .find(
      (each) =>
        each.nodeId === nodeId &&
        isHolding(each) &&
        counts(each) &&
        listVolumeMounts(each).some(({ name }) => name === volume.name),
    )
  return (
    task &&
    `a service that keeps a copy on each node uses volume ${volume.name} on ${nameOfNodeId(view, nodeId)}`
  )
}
