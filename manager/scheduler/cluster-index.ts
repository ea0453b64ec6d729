/**
 * ClusterIndex holds the data that the scheduler keeps between runs: the nodes and their resource
 * usage, the services and where their tasks run, and the tasks waiting for a node. It is derived
 * from the replicated store and updated after each change. A new leader loads it in several steps,
 * and also applies any changes that arrive in the meantime.
 */
import { assert } from '../../lib/assert.ts'
import { IdTable } from '../../lib/id-table.ts'
import type { Node, Task } from '../../proto/gen/objects.ts'
import { isWanted } from '../../proto/task-state.ts'
import { wasFenced } from '../model/disconnect.ts'
import { isHolding } from '../model/reservations.ts'
import type { Changed } from '../store/round.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { NodeCounts } from './node-counts.ts'
import { charge, isCounted, listAntiAffinities, type NodeInfo } from './node-info.ts'
import { Nodes } from './nodes.ts'
import { AHEAD, ReadAhead } from './read-ahead.ts'
import {
  addToGroup,
  countOn,
  forgetFailure,
  type Group,
  groupOf,
  isForgettable,
  newServiceState,
  noteFailure,
  type ServiceState,
  type TrackedTask,
} from './service-state.ts'

/**
 * The progress of copying nodes and tasks from the store into the scheduler's `ClusterIndex`. A new
 * leader does this in several steps. The type holds the objects left to copy, and the ids of
 * objects that changed in the meantime.
 */
type Loading = {
  readonly nodes: Iterator<Node>
  hasNodes: boolean
  readonly tasks: Iterator<Task>
  readonly changed: Set<string>
}

type TaskLocation = { readonly info: NodeInfo; readonly service: ServiceState }

export class ClusterIndex {
  readonly nodes: Nodes = new Nodes()
  readonly #tasks: IdTable<TrackedTask> = new IdTable(({ task }) => task.id)
  readonly #services: IdTable<ServiceState> = new IdTable(({ id }) => id)
  /**
   * For each service name, the nodes that the service must avoid. These nodes run tasks that have
   * an anti-affinity to the service.
   */
  readonly #antiAffinities: Map<string, NodeCounts> = new Map()
  /**
   * The task groups that got new tasks and that the scheduler must still queue. A group holds one
   * service's pending tasks with the same spec.
   */
  #fresh: Group[] = []
  #loading: Loading | undefined
  readonly #ahead: ReadAhead = new ReadAhead()

  /**
   * Creates an empty `ClusterIndex`, to be filled with the nodes and tasks from `view`, a view of
   * the store. The caller must call `load` until it returns true.
   */
  constructor(view: View) {
    this.#loading = {
      nodes: view.nodes.list()[Symbol.iterator](),
      hasNodes: false,
      tasks: view.tasks.list()[Symbol.iterator](),
      changed: new Set(),
    }
  }

  /**
   * Copies up to `count` nodes and tasks from the store into this `ClusterIndex`. Returns true once
   * all of them have been copied.
   */
  load(count: number): boolean {
    const loading = this.#loading
    if (loading === undefined) return true
    let left = count
    for (; left > 0 && !loading.hasNodes; left--) {
      const node = loading.nodes.next()
      if (node.done === true) loading.hasNodes = true
      else if (!loading.changed.has(node.value.id)) this.#addNode(node.value)
    }
    while (left > 0) {
      const count = Math.min(left, AHEAD)
      const tasks = this.#ahead.take(loading.tasks, count)
      for (const task of tasks) this.#loadTask(task, loading.changed)
      if (tasks.length < count) {
        this.#loading = undefined
        return true
      }
      left -= count
    }
    return false
  }

  /**
   * Returns the groups of pending tasks that appeared since the last call. The caller must add
   * every one of them to its queue. Their `isQueued` flag is already set, so nothing else will
   * queue them.
   */
  takeFresh(): readonly Group[] {
    const fresh = this.#fresh
    if (fresh.length > 0) this.#fresh = []
    return fresh
  }

  observe(view: View, { ids }: Changed): void {
    for (const id of ids.nodes) this.#observeNode(id, view)
    for (const id of ids.tasks) {
      this.#loading?.changed.add(id)
      this.#observeTask(id, view.tasks.get(id))
    }
  }

  /**
   * Records that a pending task was assigned to a node and given the generic resources in
   * `claimed`. To save memory, the index does not store the updated task object. The old object is
   * sufficient, because the assignment changes none of the fields that the index reads.
   */
  place(
    known: TrackedTask,
    claimed: TrackedTask['claimed'],
    { info, service }: TaskLocation,
  ): void {
    known.isWaiting = false
    known.claimed = claimed
    this.#charge(known, info, service)
  }

  /**
   * Removes a group (one service's pending tasks with the same spec version) that has no task left
   * to place. The group is created again when another such task appears.
   */
  drop(group: Group): void {
    const { service } = group
    if (!service.groups.includes(group)) return
    service.groups =
      service.groups.length === 1 ? NO_GROUPS : service.groups.filter((other) => other !== group)
    this.#forget(service)
  }

  /** Returns the nodes where the service's tasks run or will run. */
  nodesOf(serviceId: string | undefined): readonly NodeInfo[] {
    return listExistingNodes(this.#services.get(serviceId ?? '')?.counts)
  }

  get hasAntiAffinities(): boolean {
    return this.#antiAffinities.size > 0
  }

  /**
   * Returns the nodes that the service `name` must avoid. Each of them runs a task with an
   * anti-affinity to that service.
   */
  nodesToAvoid(name: string): readonly NodeInfo[] {
    return listExistingNodes(this.#antiAffinities.get(name))
  }

  #observeNode(id: string, view: View): void {
    this.#loading?.changed.add(id)
    const node = view.nodes.get(id)
    const known = this.nodes.get(id)
    if (node === undefined) {
      if (known !== undefined) this.nodes.remove(known)
    } else if (known !== undefined) {
      known.node = node
      this.nodes.touch(known)
    } else {
      this.#addNode(node)
      for (const task of view.tasks.by('node', id)) {
        this.#forgetTask(task.id)
        this.#observeTask(task.id, task)
      }
    }
  }

  #observeTask(id: string, task: Task | undefined): void {
    const known = this.#tasks.get(id)
    if (known !== undefined && task !== undefined && isSame(known, task)) {
      known.task = task
      return
    }
    if (known !== undefined) this.#forgetTask(id)
    if (task !== undefined) this.#addTask(task)
  }

  #loadTask(task: Task, changed: ReadonlySet<string>): void {
    if (changed.size === 0) this.#addTask(task)
    else if (!changed.has(task.id)) this.#observeTask(task.id, task)
  }

  #addNode(node: Node): void {
    isolate('nodes', node.id, () => this.nodes.add(node))
  }

  #addTask(task: Task): void {
    isolate('services', task.serviceId, () => this.#track(task))
  }

  #track(task: Task): void {
    const state = task.status?.state
    const info = isHolding(task) ? this.nodes.get(task.nodeId) : undefined
    const isFailed = (state === 'failed' || state === 'rejected') && !wasFenced(task)
    const isWaiting = state === 'pending' && isWanted(task.desiredState)
    if (info === undefined && !isFailed && !isWaiting) return
    const claimed = task.assignedGeneric
    const known: TrackedTask = { task, isWaiting, claimed, info: undefined, service: undefined }
    this.#tasks.set(known)
    if (info !== undefined) this.#charge(known, info)
    if (isFailed) known.service = this.#service(task)
    if (isFailed && known.service !== undefined) noteFailure(known.service, task)
    if (!isWaiting) return
    const group = groupOf(this.#service(task), task)
    addToGroup(group, known)
    if (group.isQueued) return
    group.isQueued = true
    this.#fresh.push(group)
  }

  #forgetTask(id: string): void {
    const known = this.#tasks.get(id)
    if (known === undefined) return
    const { task, info, service } = known
    this.#tasks.delete(id)
    known.isWaiting = false
    if (info !== undefined) {
      charge(info, known, -1)
      this.nodes.touch(info)
      if (service !== undefined) this.#count(task, { info, service }, -1)
    } else if (service !== undefined) forgetFailure(service, id)
    if (service !== undefined) this.#forget(service)
  }

  #charge(known: TrackedTask, info: NodeInfo, service?: ServiceState): void {
    const { task } = known
    known.info = info
    known.service = isCounted(task) ? (service ?? this.#service(task)) : undefined
    charge(info, known, 1)
    if (known.service !== undefined) this.#count(task, { info, service: known.service }, 1)
    this.nodes.touch(info)
  }

  #count(task: Task, { info, service }: TaskLocation, sign: 1 | -1): void {
    info.taskCount += sign
    assert(info.taskCount >= 0, 'a node has at least no tasks', { node: info.node.id })
    countOn(service, info, sign)
    for (const name of listAntiAffinities(task)) {
      const nodes = this.#antiAffinities.get(name) ?? new NodeCounts()
      nodes.adjust(info, sign)
      if (nodes.isEmpty) this.#antiAffinities.delete(name)
      else this.#antiAffinities.set(name, nodes)
    }
  }

  #service({ serviceId }: Task): ServiceState {
    const known = this.#services.get(serviceId)
    if (known !== undefined) return known
    const made = newServiceState(serviceId)
    this.#services.set(made)
    return made
  }

  #forget(service: ServiceState): void {
    if (isForgettable(service) && this.#services.get(service.id) === service)
      this.#services.delete(service.id)
  }
}

function listExistingNodes(counts: NodeCounts | undefined): readonly NodeInfo[] {
  return counts === undefined ? NO_NODES : [...counts.nodes()].filter((info) => !info.isGone)
}

const NO_NODES: readonly NodeInfo[] = []
const NO_GROUPS: readonly Group[] = []

/**
 * Returns true if a change to a task does not affect scheduling. A task's spec never changes, and
 * neither does its node once assigned. So only its observed and desired states matter.
 */
function isSame({ isWaiting, info, service }: TrackedTask, task: Task): boolean {
  if (isWaiting) return task.status?.state === 'pending' && isWanted(task.desiredState)
  if (info === undefined) return false
  return (
    !info.isGone &&
    isHolding(task) &&
    info.node.id === task.nodeId &&
    (service !== undefined) === isCounted(task)
  )
}
