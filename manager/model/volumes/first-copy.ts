/**
 * Finds the node that already has the data of a volume without a home. The control loop for volumes
 * makes that node the home, and the scheduler places no task of the volume until then.
 */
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

export type FirstCopy = { readonly nodeId: string; readonly mode: ClaimMode }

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
  const nodeId =
    last?.nodeId ??
    findHolder(view, volume) ??
    live.find((task) => isNodeUp(view, task.nodeId))?.nodeId
  return nodeId === undefined ? undefined : { nodeId, mode: 'any' }
}

function findLastUser(view: View, volume: SwarmVolume, tasks: readonly Task[]): Task | undefined {
  return tasks
    .filter(({ status, nodeId }) => {
      const node = view.nodes.get(nodeId)
      return status?.container !== undefined && node && mayHaveVolume(node, volume.name)
    })
    .toSorted((a, b) => rankOf(volume, a) - rankOf(volume, b) || compareAge(b, a))[0]
}

function findHolder(view: View, volume: SwarmVolume): string | undefined {
  const services = listUserServices(view, [volume])
  const getEpoch = ({ description }: Node): number =>
    description?.volumeSupport?.copies.find(
      ({ kind, name }) => kind === 'live' && name === volume.name,
    )?.epoch ?? 0
  const all = [...view.nodes.list()].filter((node) => findNodeVolume(node, volume.name))
  // Managers that were restored from a backup may not know the volume whose copies these are.
  const newest = Math.max(...all.map(getEpoch))
  const holders = all.filter((node) => getEpoch(node) === newest)
  const allowed = holders.filter((node) => services.every((each) => matchesPlacement(each, node)))
  return (allowed.find(({ id }) => isNodeUp(view, id)) ?? allowed[0] ?? holders[0])?.id
}

function rankOf({ users }: SwarmVolume, task: Task): number {
  const at = users.findIndex(({ serviceId }) => serviceId === task.serviceId)
  return at < 0 ? users.length : at
}
