/**
 * Delays removing a network until the tasks that use it have finished stopping. `docker stack rm`
 * needs this. It removes the networks right after the services, while their containers are still
 * stopping, and it does not retry.
 *
 * The removal does not wait for tasks on unreachable nodes, because those nodes cannot report that
 * a task has stopped.
 */

import { getStopGraceMs } from '../../manager/model/disconnect.ts'
import { hasLeftNetworks } from '../../manager/model/networks.ts'
import type { View } from '../../manager/store/view.ts'
import { isWanted } from '../../proto/task-state.ts'
import type { Backend } from '../backend.ts'
import { untilState } from './await-state.ts'

/**
 * How long to wait for a stopping task in addition to its stop grace period, in milliseconds. This
 * allows for the node's work before and after it stops the container.
 */
const MARGIN_MS = 60_000

/** Waits until the tasks that are stopping leave the network. A timeout is not an error. */
export async function untilTasksLeave(
  backend: Backend,
  view: View,
  networkId: string,
): Promise<void> {
  const leaving = [...view.tasks.list()]
    .filter((task) => isOn(view, task.id, networkId))
    .map(({ id }) => id)
  if (leaving.length === 0 || !willEndSoon(view, leaving)) return
  const graceMs = leaving.map((id) => getStopGraceMs(view.tasks.get(id)?.spec))
  const hasLeft = (now: View): boolean => !leaving.some((id) => isOn(now, id, networkId))
  await untilState(backend, hasLeft, Math.max(...graceMs) + MARGIN_MS)
}

function isOn(view: View, taskId: string, networkId: string): boolean {
  const task = view.tasks.get(taskId)
  return (
    task !== undefined &&
    !hasLeftNetworks(task) &&
    task.networks.some((network) => network.networkId === networkId)
  )
}

/**
 * Returns whether all of these tasks are likely to end soon. That requires two things of each task:
 * - It was told to stop, or its service was removed.
 * - Its node is reachable.
 */
function willEndSoon(view: View, taskIds: readonly string[]): boolean {
  return taskIds.every((id) => {
    const task = view.tasks.get(id)
    if (task === undefined) return true
    const isUnwanted =
      !isWanted(task.desiredState) || view.services.get(task.serviceId) === undefined
    const isAway = task.nodeId !== '' && view.nodes.get(task.nodeId)?.status?.state !== 'ready'
    return isUnwanted && !isAway
  })
}
