/**
 * Finds the node that already has the data of a volume without a home. The control loop for volumes
 * makes that node the home, and the scheduler places no task of the volume until then.
 */
import { sortByRank } from '../../../lib/sort-by-rank.ts'
import type { Node, Task } from '../../../proto/gen/objects.ts'
import type { ClaimMode, SwarmVolume } from '../../../proto/gen/volumes.ts'
import { isWanted } from '../../../proto/task-state.ts'
import type { View } from '../../store/view.ts'
import { matchesPlacement } from '../outdated-task.ts'
import { isHolding } from '../reservations.ts'
import { compareAge, getState } from '../task.ts'
import {
  findNodeVolume,
  isNodeUp,
  listUserServices,
  listVolumeTasks,
  mayHaveVolume,
} from './homes.ts'

export type FirstCopy = {
  readonly nodeId: string
  readonly mode: ClaimMode
  /** Another node whose files may just as well be the newest. A user must then choose. */
  readonly rivalId?: string | undefined
}

/** Prefers the node of a running task, then that of the last task, then any that has the name. */
export function findFirstCopy(view: View, volume: SwarmVolume): FirstCopy | undefined {
  if (volume.users.length === 0) return undefined
  const tasks = listVolumeTasks(view, volume)
  const live = tasks
    .filter((task) => isHolding(task) && isWanted(task.desiredState) && view.nodes.get(task.nodeId))
    .toSorted(
      (a, b) => rankOf(volume, a) - rankOf(volume, b) || a.slot - b.slot || compareAge(b, a),
    )
  const running = live.find((task) => getState(task) === 'running')
  const last = findLastUser(view, volume, tasks)
  // The database may be between two tasks while its helper runs on another node.
  if (running !== undefined && rankOf(volume, running) <= rankOf(volume, last ?? running))
    return { nodeId: running.nodeId, mode: 'existing' }
  if (last !== undefined) return { nodeId: last.nodeId, mode: 'any' }
  const placed = live.find((task) => isNodeUp(view, task.nodeId))
  return findHolder(view, volume) ?? (placed && { nodeId: placed.nodeId, mode: 'any' })
}

function findLastUser(view: View, volume: SwarmVolume, tasks: readonly Task[]): Task | undefined {
  return tasks
    .filter(({ status, nodeId }) => {
      const node = view.nodes.get(nodeId)
      return status?.container !== undefined && node && mayHaveVolume(node, volume.name)
    })
    .toSorted((a, b) => rankOf(volume, a) - rankOf(volume, b) || compareAge(b, a))[0]
}

function findHolder(view: View, volume: SwarmVolume): FirstCopy | undefined {
  const services = listUserServices(view, [volume])
  const getEpoch = ({ description }: Node): number =>
    description?.volumeSupport?.copies.find(
      ({ kind, name }) => kind === 'live' && name === volume.name,
    )?.epoch ?? 0
  const all = [...view.nodes.list()].filter((node) => findNodeVolume(node, volume.name))
  // Managers that were restored from a backup may not know the volume whose copies these are.
  const newest = Math.max(...all.map(getEpoch))
  const holders = all.filter((node) => getEpoch(node) === newest)
  const isAllowed = (node: Node): boolean => services.every((each) => matchesPlacement(each, node))
  const hasFiles = (node: Node): boolean =>
    findNodeVolume(node, volume.name)?.hasUnclaimedFiles === true
  const [holder] = sortByRank(holders, (node) =>
    [isAllowed(node), hasFiles(node), isNodeUp(view, node.id)].map((is) => Number(!is)),
  )
  if (holder === undefined) return undefined
  // A service that keeps a copy on each of its nodes goes on with the files there.
  const others = volume.otherServiceIds.flatMap((id) => view.services.get(id) ?? [])
  const rival = all.find(
    (node) =>
      node !== holder &&
      hasFiles(node) &&
      (isAllowed(node) || !isAllowed(holder)) &&
      !others.some((each) => matchesPlacement(each, node)),
  )
  return { nodeId: holder.id, mode: 'any', rivalId: rival?.id }
}

function rankOf({ users }: SwarmVolume, task: Task): number {
  const at = users.findIndex(({ serviceId }) => serviceId === task.serviceId)
  return at < 0 ? users.length : at
}
