/**
 * AssignmentSet computes the messages that tell one agent its tasks
 * (docs/contributing/sessions.md). A session's first message contains all of the node's tasks, and
 * later ones only the differences. The agent recognizes outdated messages by their log index and
 * epoch. `--force-new-cluster` increases the epoch.
 *
 * The agent gets a task once the task is `assigned`, and keeps it until the task is deleted. A task
 * is not resent for a status change, because the status comes from the agent. Nor is it resent for
 * changes to fields that only managers use. A task includes its registry credentials, and the
 * swarm's login until it has started. That is safe because only its own node gets it.
 * `dependencies.ts` selects secrets and configs, and `session-networks.ts` selects network data.
 */

import { assert } from '../../lib/assert.ts'
import { isEqual } from '../../lib/equal.ts'
import { compareMarks, ROUTES_TABLE, SHIELD_TABLE } from '../../proto/assignment-mark.ts'
import {
  type AssignmentMark,
  type Assignments,
  emptyAssignments,
  type ShieldChange,
} from '../../proto/gen/dispatcher.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { RouterChange } from '../../proto/gen/routes.ts'
import { emptyVolumeOrders, type VolumeOrders } from '../../proto/gen/volumes.ts'
import { compareTaskState, isWanted } from '../../proto/task-state.ts'
import { keepsOpenPorts } from '../model/cluster-version.ts'
import { mayPull, withLogin } from '../model/logins/logins.ts'
import { withCopyLabel } from '../model/stack-settings/copy-marks.ts'
import { getState } from '../model/task.ts'
import { listConcerned, listOrders } from '../model/volumes/orders.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { Dependencies } from './dependencies.ts'
import type { NetworkBook } from './network-book.ts'
import type { Touch } from './network-table.ts'
import type { RouteBook, RouterTable } from './route-book.ts'
import { type NetworkUpdate, SessionNetworks } from './session-networks.ts'
import type { ShieldBook, ShieldTable } from './shield-book.ts'

export class AssignmentSet {
  readonly #nodeId: string
  /** Each task as it was last sent to the agent, by task id. */
  #sent = new Map<string, Task>()
  /** The tasks in `#sent` that are attached to a network. */
  #networked = new Map<string, Task>()
  /**
   * The log index and the epoch of the cluster state that was last sent to the agent.
   * `--force-new-cluster` increases the epoch. Undefined before the first message.
   */
  #mark: AssignmentMark | undefined
  /** The ids of tasks that may have changed since they were last sent to the agent. */
  #touched: Set<string> = new Set()
  /** The orders about volumes that the agent has, and whether they may be outdated. */
  #orders: VolumeOrders = emptyVolumeOrders
  #areOrdersTouched = false
  /** The ids of the volumes on which the node's orders may depend. */
  readonly #volumeIds = new Set<string>()
  readonly #dependencies = new Dependencies()
  readonly #networks: SessionNetworks
  readonly #routes: RouteBook | undefined
  /** The table of routes that this session last sent to the node. */
  #routed: RouterTable | undefined
  readonly #shield: ShieldBook | undefined
  #shielded: ShieldTable | undefined

  /**
   * Starts tracking the assignments of one node. `book` holds the addresses in all networks,
   * `routes` what routers serve, and `shield` the nodes' ports. The caller must keep them up to date.
   */
  constructor(nodeId: string, book: NetworkBook, routes?: RouteBook, shield?: ShieldBook) {
    this.#shield = shield
    this.#routes = routes
    this.#nodeId = nodeId
    this.#networks = new SessionNetworks(nodeId, book)
  }

  get mark(): AssignmentMark | undefined {
    return this.#mark
  }

  /** The number of tasks that may have changed since they were last sent to the agent. */
  get touched(): number {
    return this.#touched.size
  }

  /**
   * Marks the task as possibly changed. If it did change, it is included in the next message to the
   * agent.
   */
  touch(taskId: string): void {
    this.#touched.add(taskId)
  }

  touchOrders(volumeId?: string): void {
    this.#areOrdersTouched = true
    if (volumeId !== undefined) this.#volumeIds.add(volumeId)
  }

  /** Returns whether the node is the home or a standby of a volume, or has a job for one. */
  get hasVolumes(): boolean {
    return this.#volumeIds.size > 0
  }

  /** Marks all that a change of a login may concern. Returns whether there is anything. */
  touchLogins(): boolean {
    for (const task of this.#sent.values()) if (mayPull(task)) this.#touched.add(task.id)
    if (this.#orders.orders.length > 0) this.touchOrders()
    return this.#touched.size > 0 || this.#areOrdersTouched
  }

  /** Queues a network change for this agent. Returns false if the agent does not need it. */
  touchNetwork(networkId: string, touches: readonly Touch[]): boolean {
    return this.#networks.touch(networkId, touches)
  }

  /**
   * Marks all tasks and networks of the node as possibly changed, so that the next message is
   * computed from a full comparison.
   */
  touchAll(view: View): void {
    this.#networks.touchAll()
    this.#touchAllOrders(view)
    for (const taskId of this.#sent.keys()) this.#touched.add(taskId)
    for (const task of view.tasks.by('node', this.#nodeId)) this.#touched.add(task.id)
  }

  /**
   * Returns the total size of the secrets and configs that must be sent with the next message, in
   * bytes.
   */
  measureDependencies(view: View): number {
    if (this.#mark === undefined) this.touchAll(view)
    for (const taskId of this.#touched) this.#noteNeeds(taskId, view.tasks.get(taskId))
    return this.#dependencies.measure(view)
  }

  /**
   * Returns whether `view` is an older cluster state than the agent has already received. Such a
   * state must not be sent to the agent.
   */
  isBehind(view: View): boolean {
    return this.#mark !== undefined && compareMarks(markOf(view), this.#mark) < 0
  }

  /**
   * Returns the next message with the node's tasks, and records its contents as sent. Returns
   * undefined if nothing has changed since the last message. `held` are the digests in the
   * agent's hello.
   */
  next(view: View, held?: ReadonlyMap<string, string>): Assignments | undefined {
    assert(!this.isBehind(view), 'assignments never go back', { index: view.index })
    const mark = markOf(view)
    if (this.#mark === undefined) return this.#full(view, mark, held)
    const updates: Task[] = []
    const removedIds: string[] = []
    for (const taskId of this.#touched) {
      const stored = view.tasks.get(taskId)
      const task = stored && toAssignment(view, stored)
      const sent = this.#sent.get(taskId)
      this.#noteNeeds(taskId, task)
      if (task !== undefined && this.#isOurs(task)) {
        if (sent === undefined || !isSameAssignment(sent, task)) updates.push(task)
        this.#sent.set(taskId, task)
        if (task.networks.length > 0) this.#networked.set(taskId, task)
        else this.#networked.delete(taskId)
      } else if (sent !== undefined) {
        removedIds.push(taskId)
        this.#sent.delete(taskId)
        this.#networked.delete(taskId)
      }
    }
    this.#touched.clear()
    const { added: dependencyIds, removed: removedDependencyIds } = this.#dependencies.next(view)
    const news = this.#takeNetworks(view)
    const { networks, removedNetworkIds } = news
    const tasks = { updates, removedIds, dependencyIds, removedDependencyIds }
    const parts = [...Object.values(tasks), networks, removedNetworkIds]
    // The orders come from the same state as the tasks, so no task finds outdated ones.
    const volumes = this.#areOrdersTouched ? this.#takeOrders(view) : undefined
    const router = this.#takeRoutes(view)
    const shield = this.#takeShield(view)
    if ((volumes ?? router ?? shield) === undefined && parts.every((part) => part.length === 0))
      return undefined
    const base = this.#mark
    this.#mark = mark
    return { mark, full: false, base, ...tasks, ...news, volumes, router, shield }
  }

  #full(view: View, mark: AssignmentMark, held?: ReadonlyMap<string, string>): Assignments {
    const updates = [...view.tasks.by('node', this.#nodeId)]
      .filter((task) => this.#isOurs(task))
      .map((task) => toAssignment(view, task))
    this.#sent = new Map(updates.map((task) => [task.id, task]))
    this.#networked = new Map([...this.#sent].filter(([, task]) => task.networks.length > 0))
    this.#touched.clear()
    this.#mark = mark
    this.#dependencies.reset()
    for (const task of updates) this.#dependencies.note(task.id, task)
    const { added: dependencyIds } = this.#dependencies.next(view)
    const { networks } = this.#takeNetworks(view, held)
    this.#touchAllOrders(view)
    const volumes = this.#takeOrders(view)
    const router = this.#takeRoutes(view, held?.get(ROUTES_TABLE))
    return {
      ...emptyAssignments,
      mark,
      full: true,
      updates,
      dependencyIds,
      networks,
      volumes,
      router,
      shield: this.#takeShield(view, held?.get(SHIELD_TABLE)),
    }
  }

  /** Returns whether the node routes something else than it should. */
  hasOldRoutes(view: View): boolean {
    return this.#routes?.find(view, this.#nodeId) !== this.#routed
  }

  #takeNetworks(view: View, held?: ReadonlyMap<string, string>): NetworkUpdate {
    const routed = !this.#routes?.hasRoutes || this.#routes.find(view, this.#nodeId) !== undefined
    return this.#networks.next({ tasks: [...this.#networked.values()], routed, held })
  }

  #takeRoutes(view: View, digest?: string): RouterChange | undefined {
    const sent = this.#routed
    this.#routed = this.#routes?.find(view, this.#nodeId)
    if (sent === this.#routed) return undefined
    return this.#routes?.diff(sent ?? this.#routes.findVersion(digest), this.#routed)
  }

  #takeShield(view: View, digest?: string): ShieldChange | undefined {
    const sent = this.#shielded
    this.#shielded = keepsOpenPorts(view.nodes.get(this.#nodeId)) ? undefined : this.#shield?.table
    if (sent === this.#shielded) return undefined
    return this.#shield?.diff(sent ?? this.#shield.findVersion(digest))
  }

  #touchAllOrders(view: View): void {
    this.touchOrders()
    for (const volume of view.volumes.list())
      if (listConcerned(volume).includes(this.#nodeId)) this.touchOrders(volume.id)
  }

  /** Returns the orders if they differ from those that the agent has. */
  #takeOrders(view: View): VolumeOrders | undefined {
    const busy = [...this.#volumeIds].sort().flatMap((id) => view.volumes.get(id) ?? [])
    const orders = listOrders(view, this.#nodeId, busy)
    this.#volumeIds.clear()
    for (const volume of busy)
      if (listConcerned(volume).includes(this.#nodeId)) this.#volumeIds.add(volume.id)
    this.#areOrdersTouched = false
    if (isEqual(orders, this.#orders)) return undefined
    this.#orders = orders
    return orders
  }

  #noteNeeds(taskId: string, task: Task | undefined): void {
    this.#dependencies.note(taskId, task !== undefined && this.#isOurs(task) ? task : undefined)
  }

  #isOurs(task: Task): boolean {
    // A task without addresses is sent only so that the node reports its end.
    if (task.lacksAddresses && isWanted(task.desiredState)) return false
    return task.nodeId === this.#nodeId && compareTaskState(getState(task), 'assigned') >= 0
  }
}

/** The task of a service that is set aside is still sent, because its agent would otherwise end it. */
function toAssignment(view: View, task: Task): Task {
  const complete = (): Task => withCopyLabel(view, withLogin(view, task))
  return withoutPortZero(isolate('services', task.serviceId, complete) ?? task)
}

/** Nothing can listen on port 0, and a node's proxy could not send to it. */
function withoutPortZero(task: Task): Task {
  const { endpoint } = task
  if (!endpoint?.ports.some(({ targetPort }) => targetPort === 0)) return task
  const ports = endpoint.ports.filter(({ targetPort }) => targetPort > 0)
  return { ...task, endpoint: { ...endpoint, ports } }
}

export function markOf(view: View): AssignmentMark {
  return { epoch: findEpoch(view) ?? 0, index: view.index }
}

export function findEpoch(view: View): number | undefined {
  for (const cluster of view.clusters.list()) return cluster.epoch
  return undefined
}

/**
 * Returns whether two versions of a task agree in all fields that matter to the agent. The fields
 * are compared by value, because on a follower, equal values can be separate objects.
 */
function isSameAssignment(a: Task, b: Task): boolean {
  return (
    a === b ||
    (a.desiredState === b.desiredState &&
      a.specVersion === b.specVersion &&
      a.madeByUpdate === b.madeByUpdate &&
      isEqual(a.spec, b.spec) &&
      isEqual(a.endpoint, b.endpoint) &&
      isEqual(a.serviceAnnotations, b.serviceAnnotations))
  )
}
