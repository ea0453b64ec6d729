/**
 * SessionUpdates sends store changes to the connected agents: their assignments, their own node
 * object, and the managers' addresses. Changes for a node are batched and sent at intervals.
 *
 * Messages do not pile up on a slow connection. Only the difference between the last state sent and
 * the newest state is kept. Memory use therefore depends only on how many tasks the node has.
 *
 * This work reads all kinds of stored objects, so it goes through the runner like a control loop.
 */

import { isEqual } from '../../lib/equal.ts'
import type { Code } from '../../lib/errors.ts'
import type { Assignments, ManagerAddress, SessionMessage } from '../../proto/gen/dispatcher.ts'
import { isWanted } from '../../proto/task-state.ts'
import { listSet } from '../model/checkpoints/sets.ts'
import { keepsOpenPorts } from '../model/cluster-version.ts'
import { heartbeatPeriodOf } from '../model/heartbeat.ts'
import { findStackName } from '../model/stacks.ts'
import { listTaskVolumes } from '../model/volumes/homes.ts'
import { listConcerned } from '../model/volumes/orders.ts'
import { type Change, changedId } from '../store/change.ts'
import { isolate, type Runner } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { listDependencies } from './dependencies.ts'
import { NetworkBook } from './network-book.ts'
import { NetworkConvergence } from './network-convergence.ts'
import { RouteBook } from './route-book.ts'
import { listManagers, type Session, takeUpdates } from './session.ts'
import { ShieldBook } from './shield-book.ts'

/**
 * The time between two batches of changes for one node. It grows with the number of nodes that wait
 * for a batch, because many small messages cost far more CPU time than a few large ones.
 */
const INTERVAL_MIN_MS = 100
const INTERVAL_PER_NODE_MS = 5
const INTERVAL_MAX_MS = 400
/** A batch is sent early once it has this many changes. */
const CHANGES_MAX = 100
/**
 * The maximum total size of the secrets and configs in flight to all nodes, in bytes. Once the
 * limit is reached, new ones wait until earlier ones are delivered.
 */
const IN_FLIGHT_BYTES_MAX = 64 * 2 ** 20

const PART = 'dispatcher'

export type SessionUpdatesOptions = {
  readonly runner?: Runner | undefined
  readonly view: View
  readonly send: (session: Pick<Session, 'id'>, body: SessionMessage['body']) => void
  readonly close: (session: Session, code: Code, message: string) => void
}

export class SessionUpdates {
  readonly #send: SessionUpdatesOptions['send']
  readonly #close: SessionUpdatesOptions['close']
  readonly #runner: Runner | undefined
  #view: View
  /** Whether a step was lost, so that the books must be built again. */
  #isStale = false
  /** A session stays here if a fault ends the work on it. Nobody knows then what its agent has got. */
  readonly #unfinished = new Set<Session>()
  readonly networks: NetworkBook
  readonly routes: RouteBook
  readonly shield: ShieldBook
  readonly convergence: NetworkConvergence = new NetworkConvergence()
  #managers: readonly ManagerAddress[]
  #sessions = new Map<string, Session>()
  /** Sessions with unsent assignments. */
  #due = new Set<Session>()
  /** The connected nodes that wait for leave to shut down. Any change can give it to them. */
  readonly #shuttingDown = new Set<string>()
  #intervalMs = INTERVAL_MIN_MS
  /** Maps each session to the number of bytes of secrets and configs that are in flight to it. */
  #inFlightBytes = new Map<Session, number>()

  constructor({ view, runner, send, close }: SessionUpdatesOptions) {
    this.#runner = runner
    this.#send = send
    this.#close = close
    this.#view = view
    this.networks = new NetworkBook(view)
    this.routes = new RouteBook(view)
    this.shield = new ShieldBook(view)
    this.#managers = listManagers(view)
  }

  get view(): View {
    return this.#view
  }

  /**
   * Sends the addresses of all managers to an agent as soon as the agent connects, even if its
   * session is later refused. The agent might know only this manager, and this manager might have
   * left the cluster. Without the addresses, the agent could not find another manager.
   */
  sendManagers(session: Pick<Session, 'id'>): void {
    if (this.#managers.length > 0)
      this.#send(session, { kind: 'managers', managers: { managers: this.#managers } })
  }

  /**
   * Sends a new session everything that its agent needs, such as the assigned tasks and the
   * addresses of the managers. Later messages contain only changes.
   */
  begin(session: Session, nowMs: number): void {
    this.#sessions.set(session.nodeId, session)
    this.#noteShutdown(session.nodeId)
    this.#run(nowMs, () => {
      this.#notify(session)
      this.#due.add(session)
      this.#sendDue(session, nowMs)
    })
  }

  forget(session: Session): void {
    if (this.#sessions.get(session.nodeId) === session) this.#sessions.delete(session.nodeId)
    this.#noteShutdown(session.nodeId)
    this.#due.delete(session)
    this.#inFlightBytes.delete(session)
    this.convergence.forget(session)
  }

  apply(view: View, changes: readonly Change[], nowMs: number): void {
    const before = this.#view
    this.#view = view
    this.#run(nowMs, () => this.#apply(before, changes, nowMs))
  }

  #apply(before: View, changes: readonly Change[], nowMs: number): void {
    const view = this.#view
    const areRoutesChanged = this.routes.apply(view, changes)
    let isForAll = false
    const touched = new Set<Session>()
    const touchOrders = (nodeId: string, volumeId?: string): void => {
      const session = this.#sessions.get(nodeId)
      session?.assignments.touchOrders(volumeId)
      if (session !== undefined) touched.add(session)
    }
    for (const change of changes) {
      const id = changedId(change)
      if (change.table === 'tasks') {
        const task = change.kind === 'remove' ? before.tasks.get(id) : change.object
        const session = this.#sessions.get(task?.nodeId ?? '')
        session?.assignments.touch(id)
        if (session !== undefined) touched.add(session)
        // A mirror pulls the image of a new task, so that a failover need not wait for it.
        for (const volume of task && change.kind === 'create' ? listTaskVolumes(view, task) : [])
          if (volume.mirror) touchOrders(volume.mirror.nodeId, volume.id)
      } else if (change.table === 'nodes') {
        isForAll ||= isMember(before, id) || isMember(view, id)
        const session = this.#sessions.get(id)
        if (
          session &&
          (session.assignments.hasOldRoutes(view) || keepsOpenPorts(before.nodes.get(id)))
        )
          touched.add(session)
        if (session !== undefined) this.#notify(session)
        // Orders depend on the node's version and shutdown, and on the address of a volume's home.
        if (session?.assignments.hasVolumes || this.#shuttingDown.has(id)) touchOrders(id)
        this.#noteShutdown(id)
        for (const volume of view.volumes.by('home', id))
          for (const nodeId of listConcerned(volume)) touchOrders(nodeId, volume.id)
      } else if (change.table === 'volumes') {
        for (const each of [before, view])
          for (const nodeId of listConcerned(each.volumes.get(id))) touchOrders(nodeId, id)
      } else if (change.table === 'services') {
        // A home notes the code of its volume's stack.
        const [old, next] = [before.services.get(id), view.services.get(id)]
        const service = old?.specVersion === next?.specVersion ? undefined : (next ?? old)
        const stack = service && findStackName(service)
        for (const volume of stack ? listSet(view, stack) : []) touchOrders(volume.nodeId)
      } else if (change.table === 'clusters') isForAll = true
    }
    for (const nodeId of this.#shuttingDown) touchOrders(nodeId)
    for (const [networkId, touches] of this.networks.apply(view, changes)) {
      this.convergence.changed(view.index)
      for (const session of this.#sessions.values())
        if (session.assignments.touchNetwork(networkId, touches)) {
          touched.add(session)
          this.convergence.noteChange(session, view.index)
        }
    }
    if (changes.some(({ table }) => table === 'logins'))
      for (const session of this.#sessions.values())
        if (session.assignments.touchLogins()) touched.add(session)
    if (areRoutesChanged)
      for (const session of this.#sessions.values())
        if (session.assignments.hasOldRoutes(view)) touched.add(session)
    if (this.shield.apply(view, changes))
      for (const session of this.#sessions.values()) touched.add(session)
    if (isForAll || heartbeatPeriodOf(before) !== heartbeatPeriodOf(view)) this.#notifyAll()
    for (const session of touched) {
      this.#due.add(session)
      this.#sendDue(session, nowMs)
    }
  }

  /**
   * Notifies all sessions that the whole store was replaced. Each agent gets the difference between
   * what it has already received and the new state.
   */
  reset(view: View, nowMs: number): void {
    this.#view = view
    this.#isStale = true
    this.#run(nowMs)
  }

  #rebuild(nowMs: number): void {
    const view = this.#view
    this.networks.reset(view)
    this.routes.reset(view)
    this.shield.reset(view)
    this.#notifyAll()
    for (const session of [...this.#sessions.values()]) {
      this.#noteShutdown(session.nodeId)
      session.assignments.touchAll(view)
      this.#due.add(session)
      this.#sendDue(session, nowMs)
    }
  }

  /** Sends the batches whose interval has passed. */
  tick(nowMs: number): void {
    for (const session of this.#inFlightBytes.keys())
      if (session.blockedMs === undefined) this.#inFlightBytes.delete(session)
    this.#intervalMs = getIntervalMs(this.#due.size)
    if (this.#runner?.takeBehind(PART)) this.#isStale = true
    if (!this.#isStale && ![...this.#due].some((each) => this.#isDue(each, nowMs))) return
    this.#run(nowMs, () => {
      for (const session of this.#due) this.#sendDue(session, nowMs)
    })
  }

  /**
   * Sends a session's pending assignments, unless the send buffer is full. Messages are at least
   * one interval apart, but one is sent early once `CHANGES_MAX` changes are pending.
   */
  sendAssignments(session: Session, nowMs: number): void {
    this.#run(nowMs, () => this.#sendDue(session, nowMs))
  }

  /** Runs a step. After a lost one, it compares everything instead. */
  #run(nowMs: number, step?: () => void): void {
    const work = (): true => {
      if (this.#isStale) this.#rebuild(nowMs)
      else step?.()
      return true
    }
    this.#isStale = !(this.#runner === undefined ? work() : this.#runner.run(PART, work))
    for (const session of this.#unfinished)
      this.#close(session, 'unavailable', 'the manager could not finish a message: connect again')
    this.#unfinished.clear()
  }

  #serve(session: Session, work: () => void): void {
    const isDone = isolate('nodes', session.nodeId, () => {
      this.#unfinished.add(session)
      work()
      return this.#unfinished.delete(session)
    })
    // The end of the node's pause makes every session due again.
    if (!isDone) this.#due.delete(session)
  }

  #isDue({ blockedMs, assignedMs, assignments }: Session, nowMs: number): boolean {
    if (blockedMs !== undefined) return false
    return nowMs - assignedMs >= this.#intervalMs || assignments.touched >= CHANGES_MAX
  }

  #sendDue(session: Session, nowMs: number): void {
    if (this.#due.has(session) && this.#isDue(session, nowMs))
      this.#serve(session, () => this.#sendNext(session, nowMs))
  }

  #sendNext(session: Session, nowMs: number): void {
    const { assignments } = session
    if (assignments.isBehind(this.#view)) {
      this.#due.delete(session)
      this.#close(
        session,
        'unavailable',
        'the store of this manager was reset: try another manager',
      )
      return
    }
    if (!this.#tryReserve(session)) return
    this.#due.delete(session)
    const message = assignments.next(this.#view, session.hello?.digests)
    if (message === undefined) return
    // The end of a pause brings changes without a new index, and an agent ignores those.
    if (!message.full && isEqual(message.mark, message.base)) {
      this.#close(
        session,
        'unavailable',
        'the manager has corrected its assignments: connect again',
      )
      return
    }
    session.assignedMs = nowMs
    this.#noteNetworks(session, message)
    for (const dependency of listDependencies(this.#view, message.dependencyIds))
      this.#send(session, { kind: 'dependency', dependency })
    this.#send(session, { kind: 'assignments', assignments: message })
  }

  #noteShutdown(nodeId: string): void {
    if (this.#sessions.has(nodeId) && this.#view.nodes.get(nodeId)?.description?.isShuttingDown)
      this.#shuttingDown.add(nodeId)
    else this.#shuttingDown.delete(nodeId)
  }

  #noteNetworks(session: Session, message: Assignments): void {
    const { index } = this.#view
    // Until the node confirms the session's first message, its old address tables might route
    // traffic to a task that is about to stop. Count the node as behind, which makes agents on all
    // nodes wait before they stop such tasks.
    if (message.full && message.networks.length > 0) this.convergence.noteChange(session, index)
    const isEnding = message.updates.some(
      (task) => task.networks.length > 0 && !isWanted(task.desiredState),
    )
    if (isEnding) this.convergence.wait(session, index)
  }

  /**
   * Reserves capacity for the secrets and configs in this agent's next message. Returns false if
   * they would exceed the limit on such data in flight to all agents.
   */
  #tryReserve(session: Session): boolean {
    const bytes = session.assignments.measureDependencies(this.#view)
    if (bytes === 0) return true
    const carried = [...this.#inFlightBytes.values()].reduce((sum, each) => sum + each, 0)
    if (carried > 0 && carried + bytes > IN_FLIGHT_BYTES_MAX) return false
    this.#inFlightBytes.set(session, bytes)
    return true
  }

  #notifyAll(): void {
    const managers = listManagers(this.#view)
    if (JSON.stringify(managers) !== JSON.stringify(this.#managers)) this.#managers = managers
    for (const session of [...this.#sessions.values()]) this.#notify(session)
  }

  #notify(session: Session): void {
    if (this.#view.nodes.get(session.nodeId) === undefined) {
      this.#close(session, 'not-found', `node ${session.nodeId} was removed from the swarm`)
      return
    }
    this.#serve(session, () => {
      for (const body of takeUpdates(session, this.#view, this.#managers)) this.#send(session, body)
    })
  }
}

function getIntervalMs(waitingNodes: number): number {
  return Math.min(Math.max(waitingNodes * INTERVAL_PER_NODE_MS, INTERVAL_MIN_MS), INTERVAL_MAX_MS)
}

function isMember(view: View, nodeId: string): boolean {
  return view.nodes.get(nodeId)?.member !== undefined
}
