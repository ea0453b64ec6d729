/**
 * ServiceState contains the scheduler's data about a service: the number of its tasks on each node,
 * the tasks that wait for a node, and the tasks that have failed. The data is computed from the
 * service's tasks. It exists only while the service has such tasks.
 */
import type { Task } from '../../proto/gen/objects.ts'
import type { GenericResource } from '../../proto/gen/types.ts'
import { hasGrownFully } from '../model/restart-delay.ts'
import { NodeCounts } from './node-counts.ts'
import type { NodeInfo } from './node-info.ts'
import type { Nodes } from './nodes.ts'

/**
 * If this many tasks with the same spec have failed on a node within `FAILURE_WINDOW_MS`, new tasks
 * avoid this node.
 */
const FAILURES_MAX = 5
const FAILURE_WINDOW_MS: number = 5 * 60_000

export type ServiceState = {
  readonly id: string
  /**
   * The number of the service's tasks on each node. Tasks that have ended or were ordered to end
   * are not counted. Nodes that were removed from the cluster are included. Undefined if there are
   * no such tasks.
   */
  counts: NodeCounts | undefined
  /**
   * The service's tasks that wait for a node. Each group contains the tasks with the same version
   * of the spec.
   */
  groups: readonly Group[]
  /** The service's failed tasks by task id. Undefined if there are none. */
  failures: Map<string, Failure> | undefined
}

/**
 * A task that is relevant for the scheduler, because it waits for a node, uses resources of its
 * node, or has failed.
 */
export type Known = {
  /**
   * The task as the scheduler last read it from the store. If the scheduler has assigned a node to
   * the task since then, this object does not contain the node yet.
   */
  task: Task
  isWaiting: boolean
  /** The generic resources that the task has got on its node. */
  claimed: readonly GenericResource[]
  /** The node on which the task uses resources. Undefined if the task uses none. */
  info: NodeInfo | undefined
  /**
   * The service whose counters include this task, either in its tasks per node or in its failures.
   * Undefined if the task is not counted.
   */
  service: ServiceState | undefined
}

/**
 * The waiting tasks of one service with the same version of the spec. The scheduler treats all of
 * them as equal.
 */
export type Group = {
  readonly service: ServiceState
  readonly specVersion: number
  /**
   * Tasks that have no node yet. The list can also contain tasks that no longer wait. The first
   * `sortedCount` tasks are sorted by their slots.
   */
  free: Known[]
  sortedCount: number
  /**
   * Tasks whose node is predetermined, as in global services, and that wait for the scheduler to
   * admit them there. The list can also contain tasks that no longer wait.
   */
  fixed: Known[]
  /**
   * The position in the list `fixed` at which the next run of the scheduler continues. The tasks
   * before this position have already been checked.
   */
  fixedNext: number
  isQueued: boolean
}

type Failure = {
  readonly specVersion: number
  readonly nodeId: string
  /** When the task failed, as cluster time in milliseconds. */
  readonly atMs: number
  /**
   * The weight of this failure in the decision to avoid the node. It is above 1 once the restart
   * backoff has reached its maximum, because the task then fails too rarely ever to reach the
   * failure limit.
   */
  readonly weight: number
}

export function newServiceState(id: string): ServiceState {
  return { id, counts: undefined, groups: NONE, failures: undefined }
}

/**
 * Returns whether this object contains no data about its service any more, so that it can be
 * removed.
 */
export function isForgettable({ counts, groups, failures }: ServiceState): boolean {
  return counts === undefined && groups.length === 0 && failures === undefined
}

/** Changes the number of the service's tasks on the node by 1 or -1. */
export function countOn(service: ServiceState, info: NodeInfo, sign: 1 | -1): void {
  service.counts ??= new NodeCounts()
  service.counts.adjust(info, sign)
  if (service.counts.isEmpty) service.counts = undefined
}

/**
 * Returns the group to which this waiting task belongs. A group contains the waiting tasks of one
 * service with the same version of the spec. Creates the group if it does not exist.
 */
export function groupOf(service: ServiceState, { specVersion }: Task): Group {
  const known = service.groups.find((group) => group.specVersion === specVersion)
  if (known !== undefined) return known
  const made: Group = {
    service,
    specVersion,
    free: NONE,
    sortedCount: 0,
    fixed: NONE,
    fixedNext: 0,
    isQueued: false,
  }
  service.groups = service.groups.length === 0 ? [made] : [...service.groups, made]
  return made
}

export function addToGroup(group: Group, known: Known): void {
  // Create a new array for the first task instead of calling push(), which would reserve memory for
  // many elements. Most groups have only one task.
  if (known.task.nodeId !== '')
    group.fixed = group.fixed.length === 0 ? [known] : pushed(group.fixed, known)
  else group.free = group.free.length === 0 ? [known] : pushed(group.free, known)
}

function pushed<T>(list: T[], item: T): T[] {
  list.push(item)
  return list
}

const NONE: never[] = []

/** Records that the task has failed. The record is kept until the task is deleted. */
export function noteFailure(service: ServiceState, task: Task): void {
  service.failures ??= new Map()
  service.failures.set(task.id, {
    specVersion: task.specVersion,
    nodeId: task.nodeId,
    atMs: task.endedClusterMs,
    weight: hasGrownFully(task) ? FAILURES_MAX : 1,
  })
}

/** Removes a deleted task from the service's record of failed tasks. */
export function forgetFailure(service: ServiceState, taskId: string): void {
  service.failures?.delete(taskId)
  if (service.failures?.size === 0) service.failures = undefined
}

/**
 * Returns the nodes on which tasks with this version of the spec have failed too often recently,
 * with the number of failures on each node.
 */
export function listFailing(
  { service, specVersion }: Group,
  nodes: Nodes,
  now: number,
): ReadonlyMap<NodeInfo, number> {
  if (service.failures === undefined) return NO_NODES
  const counts = new Map<NodeInfo, number>()
  for (const failure of service.failures.values()) {
    if (failure.specVersion !== specVersion || failure.atMs <= now - FAILURE_WINDOW_MS) continue
    const info = nodes.get(failure.nodeId)
    if (info !== undefined) counts.set(info, (counts.get(info) ?? 0) + failure.weight)
  }
  for (const [info, count] of counts) if (count < FAILURES_MAX) counts.delete(info)
  return counts
}

const NO_NODES: ReadonlyMap<NodeInfo, number> = new Map()
