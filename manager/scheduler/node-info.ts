/**
 * NodeInfo holds the scheduler's data about a node: its object in the store, its resource usage,
 * its task count, and the host ports in use. The totals are summed over the node's tasks, and a
 * task's share is subtracted when it ends. A new leader recomputes the same values from the store.
 */
import { assert } from '../../lib/assert.ts'
import type { Node, Task } from '../../proto/gen/objects.ts'
import type { GenericResource } from '../../proto/gen/types.ts'
import { isActive } from '../../proto/task-state.ts'
import { type Claims, NO_CLAIMS, withClaims } from '../model/generic-resources.ts'
import { hostPortsOf } from '../model/reservations.ts'
import { nameKey } from '../store/schema.ts'

export type NodeInfo = {
  node: Node
  /** The node's position in the list of all nodes, sorted by id, or -1 if not known yet. */
  ordinal: number
  /**
   * Whether the node was removed from the cluster. The scheduler's records of tasks and services
   * may still refer to a removed node.
   */
  isGone: boolean
  /**
   * The CPUs that tasks on this node have reserved, in billionths of a CPU. Tasks that have not
   * started yet are included.
   */
  nanoCpus: number
  memoryBytes: number
  claims: Claims
  /**
   * The number of tasks that run or will run on this node. The `spread` strategy prefers nodes with
   * fewer tasks.
   */
  taskCount: number
  /**
   * For each host port, such as `tcp/80`, the number of this node's tasks that publish it in host
   * mode.
   */
  readonly hostPorts: Map<string, number>
}

export function newNodeInfo(node: Node): NodeInfo {
  return {
    node,
    ordinal: -1,
    isGone: false,
    nanoCpus: 0,
    memoryBytes: 0,
    claims: NO_CLAIMS,
    taskCount: 0,
    hostPorts: new Map(),
  }
}

/**
 * Returns whether the task is included in its node's task count. A task counts if it should run and
 * has not ended. A task that was told to stop does not count, although it holds its ports and
 * resources until it ends.
 */
export function isCounted(task: Task): boolean {
  return isActive(task.desiredState, task.status?.state ?? 'new')
}

/** A task, and the generic resources that were assigned to it on its node. */
export type Charge = { readonly task: Task; readonly claimed: readonly GenericResource[] }

/**
 * Adds a task's resources and ports to its node's totals (`sign` 1) or subtracts them (`sign` -1).
 * The caller updates the node's task count separately, because a stopping task holds resources but
 * is no longer counted.
 */
export function charge(info: NodeInfo, { task, claimed }: Charge, sign: 1 | -1): void {
  const reserved = task.spec?.resources?.reservations
  if (reserved !== undefined) {
    info.nanoCpus += sign * reserved.nanoCpus
    info.memoryBytes += sign * reserved.memoryBytes
  }
  if (claimed.length > 0) info.claims = withClaims(info.claims, claimed, sign)
  for (const port of hostPortsOf(task)) adjust(info.hostPorts, port, sign)
}

/**
 * Returns the names of the services that must not run on the same node as this task
 * (anti-affinity). The names are in lower case.
 */
export function listAntiAffinities(task: Task): readonly string[] {
  const affinities = task.spec?.placement?.affinities
  return affinities === undefined || affinities.length === 0
    ? NONE
    : affinities.filter(({ isAnti }) => isAnti).map(({ service }) => nameKey(service))
}

const NONE: readonly string[] = []

/** Changes a counter by `by`, and removes the counter if it becomes zero. */
export function adjust<K>(counts: Map<K, number>, key: K, by: number): void {
  const sum = (counts.get(key) ?? 0) + by
  assert(sum >= 0, 'a count is never below zero', { sum })
  if (sum === 0) counts.delete(key)
  else counts.set(key, sum)
}
