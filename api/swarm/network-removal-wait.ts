/**
 * Delays removing a network until the tasks that use it have finished stopping. `docker stack rm`
 * needs this. It removes the networks right after the services, while their containers are still
 * stopping, and it does not retry.
 *
 * The removal does not wait for tasks on unreachable nodes, because those nodes cannot report that
 * a task has stopped. A stack's network then stays (`manager/orchestrator/leftover-networks.ts`).
 */

import { getStopGraceMs } from '../../manager/model/disconnect.ts'
import {
  holdsNetwork,
  isLeaving,
  isOnAbsentNode,
  listHolders,
} from '../../manager/model/networks.ts'
import type { View } from '../../manager/store/view.ts'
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
  const holders = listHolders(view, networkId)
  const isAwaited = (now: View, id: string): boolean => {
    const task = now.tasks.get(id)
    return task !== undefined && holdsNetwork(task, networkId) && !isOnAbsentNode(now, task)
  }
  const hasLeft = (now: View): boolean => !holders.some(({ id }) => isAwaited(now, id))
  if (hasLeft(view) || !holders.every((task) => isLeaving(view, task))) return
  const graceMs = holders.map(({ spec }) => getStopGraceMs(spec))
  await untilState(backend, hasLeft, Math.max(...graceMs) + MARGIN_MS)
}
