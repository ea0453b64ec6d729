/**
 * Determines whether an old task must stop before its successor can start. The old task can be in
 * the way because of a published port, a fixed address, reserved resources, or the limit on replicas
 * per node. The result depends only on the store, so every leader decides in the same way.
 *
 * If the successor fits only on the old task's node, and only once the old task is gone,
 * `handover.ts` assigns the successor to that node.
 */
import { findAddress, formatAddress, withoutPrefixLength } from '../../lib/cidr.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { awaitsAddresses } from '../../proto/task-state.ts'
import { listAttachments } from '../model/networks.ts'
import { isHolding } from '../model/reservations.ts'
import { hasRoom, isEligible, listOthers } from '../model/room.ts'
import { mayUseVolumes } from '../model/volumes/placement.ts'
import type { View } from '../store/view.ts'
import { isUnplaced } from './slots.ts'

/**
 * Returns whether both tasks use the same node's host network. If so, they cannot run at the same
 * time, because they would listen on the same ports.
 */
export function shareHostNetwork(before: Task, after: Task): boolean {
  return before.nodeId === after.nodeId && isOnHostNetwork(before) && isOnHostNetwork(after)
}

function isOnHostNetwork({ spec }: Task): boolean {
  return spec?.networks.some(({ target }) => target === 'host') === true
}

/**
 * Returns whether the allocator has refused a new task, which asks for an address of the old one. Such
 * a task gets no node before the old one has ended, so it cannot be prepared.
 */
export function needsAddressOf(before: Task, after: Task): boolean {
  if (!awaitsAddresses(after) || !after.status?.error) return false
  return listAttachments(after.spec).some(({ target, addresses }) => {
    const held = before.networks.find(({ networkId }) => networkId === target)?.addresses ?? []
    const wanted = addresses.flatMap((text) => findAddress(text) ?? []).map(formatAddress)
    return held.some((address) => wanted.includes(withoutPrefixLength(address)))
  })
}

/**
 * Returns whether a new task needs the resources of the task that it replaces. This is the case if
 * the new task fits on no node now, but would fit on the old task's node once the old task ends.
 */
export function needsRoomOf(view: View, before: Task, after: Task): boolean {
  const node = view.nodes.get(before.nodeId)
  if (node === undefined || !isUnplaced(after) || !isHolding(before)) return false
  if (after.nodeId !== '' && after.nodeId !== node.id) return false
  if (!isEligible(view, node, after) || waitsForRoom(view, before)) return false
  if (!mayUseVolumes(view, after, node)) return false
  const others = listOthers(view, before)
  // Each old task can pass its ports and resources to only one new task.
  if (others.some(({ takesRoomOf }) => takesRoomOf === before.id)) return false
  const all = [...others, before]
  return hasRoom(view, { node, others }, after) && !hasRoom(view, { node, others: all }, after)
}

/**
 * Returns whether the given task is still waiting for an old task to end and release its ports and
 * resources.
 */
export function waitsForRoom(view: View, { takesRoomOf }: Task): boolean {
  const before = takesRoomOf === '' ? undefined : view.tasks.get(takesRoomOf)
  return before !== undefined && isHolding(before)
}
