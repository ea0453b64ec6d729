/**
 * ServiceState holds the scheduler's data about a service: its task count on each node, its tasks
 * waiting for a node, and its failed tasks. The data is derived from the service's tasks, and is
 * dropped when there are none left to track.
 */
import type { Task } from '../../proto/gen/objects.ts'
import type { GenericResource } from '../../proto/gen/types.ts'
import { isAtMaxBackoff } from '../model/restart-delay.ts'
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
   * A map from each node to the number of the service's tasks there. It can include removed nodes.
   * Tasks that ended or were told to stop are not counted. The whole map is undefined if there are
   * no tasks to count.
   */
  counts: NodeCounts | undefined
  /** The service's tasks that are waiting for a node, grouped by spec version. */
  groups: readonly Group[]
  /** The service's failed tasks by task id. Undefined if there are none. */
  failures: Map<string, Failure> | undefined
}

/**
 * A task that the scheduler tracks because it is waiting for a node, holds resources on its node,
 * or has failed.
 */
export type TrackedTask = {
  /**
   * The task as the scheduler last read it from the store. If the scheduler has assigned a node to
   * the task since then, this object does not contain the node yet.
   */
  task: Task
  isWaiting: boolean
  /** The generic resources assigned to the task on its node. */
  claimed: readonly GenericResource[]
  /** The node where the task holds resources, or undefined if it holds none. */
  info: NodeInfo | undefined
  /**
   * The service whose statistics include this task. Set only if the task is active on a node or has
   * failed.
   */
  service: ServiceState | undefined
}

/**
 * One service's pending tasks with the same spec version. The scheduler treats them as
 * interchangeable.
 */
export type Group = {
  readonly service: ServiceState
  readonly specVersion: number
  /**
   * The tasks that need a node. The list is cleaned up lazily, so it can contain tasks that no
   * longer need one. The first `sortedCount` tasks are sorted by slot.
   */
  free: TrackedTask[]
  sortedCount: number
  /**
   * Pending tasks whose node is predetermined, as in global services. The scheduler only has to
   * confirm that they fit there. The list may include tasks that are no longer pending.
   */
  fixed: TrackedTask[]
  /**
   * The index of the next task to check in the array `fixed`. Earlier scheduler runs have checked
   * whether the tasks before it fit on their nodes.
   */
  fixedNext: number
  isQueued: boolean
}

type Failure = {
  readonly specVersion: number
  readonly nodeId: string
  /** The time of the task's failure, in milliseconds on the cluster's clock. */
  readonly atMs: number
  /**
   * The weight of this failure, normally 1. The scheduler avoids a node if a service's failures
   * there add up to 5 within five minutes. A task at the maximum restart backoff fails too rarely
   * for that, so each of its failures has the weight 5.
   */
  readonly weight: number
}

export function newServiceState(id: string): ServiceState {
  return { id, counts: undefined, groups: NONE, failures: undefined }
}

/** Returns whether the service's state is empty and can be dropped. */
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
 * Returns the group for this pending task, creating it if necessary. A group holds one service's
 * pending tasks with the same spec version.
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

export function addToGroup(group: Group, known: TrackedTask): void {
  // Most of these arrays only ever hold one task. So start with an array literal: push() on an
  // empty array would reserve memory for many elements.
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
    weight: isAtMaxBackoff(task) ? FAILURES_MAX : 1,
  })
}

/** Removes a deleted task from the service's record of failed tasks. */
export function forgetFailure(service: ServiceState, taskId: string): void {
  service.failures?.delete(taskId)
  if (service.failures?.size === 0) service.failures = undefined
}

/**
 * Returns the nodes where tasks with this spec version have recently failed too often, with each
 * node's failure count.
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
