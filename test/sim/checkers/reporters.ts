/**
 * Checks that a manager stores a task status only if the agent reported it in the node's current
 * session (rule T9 in docs/contributing/invariants.md).
 *
 * If two hosts have the same node identity, the leader accepts one and refuses the other as a
 * clone. The refusal lasts as long as the accepted host keeps sending heartbeats. During that time,
 * the leader must store none of the clone's reports.
 */
import { isEqual } from '../../../lib/equal.ts'
import type { AgentMessage, SessionMessage } from '../../../proto/gen/dispatcher.ts'
import type { TaskStatus } from '../../../proto/gen/objects.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'
import type { SimNode } from '../sim-node.ts'
import type { World } from '../world.ts'
import type { Step, TaskStep } from './step.ts'

/**
 * Two hosts can share a node identity, for example after a VM is copied. After a heartbeat from one
 * host, the leader must refuse the other host for at least this long.
 */
const REFUSED_MS = 8_000
/**
 * This long after the leader has refused a clone (a second host with the same identity), the
 * checker stops requiring further refusals. The value is safely below one minute, because the
 * leader forgets a clone that has been silent for a minute.
 */
const REFUSAL_MAX_MS = 50_000

/**
 * An agent's session, as its manager sees it. Sessions are compared by object identity, not by
 * their fields.
 */
export type Held = {
  readonly manager: SimNode
  readonly node: SimNode
  /** The name of the agent process that owns this session. */
  readonly instance: string
  readonly session: number
}

export type SessionEvent =
  | { readonly kind: 'received'; readonly body: AgentMessage['body'] }
  | { readonly kind: 'sent'; readonly body: SessionMessage['body'] }
  | { readonly kind: 'ended' }

type Report = {
  readonly nodeId: string
  readonly instance: string
  readonly status: TaskStatus
  /** The simulated time at which a manager first accepted this task status. */
  readonly takenMs: number
  /** Whether the agent sent the report in the node's current session. */
  readonly isCurrent: boolean
}

/**
 * Describes an agent process that the current leader has refused. The leader refuses an agent if
 * another host is already using the same node identity.
 */
type Refusal = {
  readonly instance: string
  readonly sinceMs: number
  /**
   * The time until which the leader must refuse the agent, because another host is using the same
   * node identity.
   */
  certainMs: number
}

export class ReporterChecker {
  readonly #world: World
  /**
   * The latest session between each manager and each node. The outer key is the manager, and the
   * inner key is the node id.
   */
  readonly #current = new Map<SimNode, Map<string, Held>>()
  /** Maps each session to the time at which the agent's first message, `hello`, arrived. */
  readonly #helloMs = new Map<Held, number>()
  /**
   * Maps each task to the statuses that agents have reported for it. Equal reports are stored only
   * once.
   */
  readonly #reports = new Map<string, Report[]>()
  #leader: { readonly node: SimNode; readonly term: number } | undefined
  /** The agents that the leader has refused a session because their node id is already in use. */
  #refusals = new Map<string, Refusal>()
  /**
   * The time at which each heartbeat reached a manager, by session and then by sequence number. All
   * times use the leader's clock.
   */
  #heartbeats = new Map<Held, Map<number, number>>()

  constructor(world: World) {
    this.#world = world
  }

  /**
   * Records that a leader was elected. The new leader does not know which agents the old leader
   * refused for using a duplicate node identity. So the checker discards its records of those
   * refusals.
   */
  elected(node: SimNode, term: number): void {
    if (term < (this.#leader?.term ?? 0)) return
    this.#leader = { node, term }
    this.#refusals = new Map()
    this.#heartbeats = new Map()
  }

  /**
   * Records that the manager refused an agent process as a clone, because another host with the
   * same identity recently sent a heartbeat.
   */
  refused(agent: { readonly nodeId: string; readonly instance: string }, manager: SimNode): void {
    const leader = this.#leader
    if (leader?.node !== manager || manager.manager?.status().term !== leader.term) return
    const certainMs = manager.tickedMs + REFUSED_MS
    const sinceMs = this.#world.schedule.nowMs
    this.#refusals.set(agent.nodeId, { instance: agent.instance, sinceMs, certainMs })
  }

  /**
   * Checks one event in a session between an agent and a manager. Events must be passed in the
   * order that the manager sees them. Returns a description of the violation, or undefined if there
   * is none.
   */
  happened(held: Held, event: SessionEvent): string | undefined {
    switch (event.kind) {
      case 'received':
        this.#received(held, event.body)
        return undefined
      case 'sent':
        return this.#sent(held, event.body)
      case 'ended':
        this.#ended(held)
        return undefined
      default:
        return event satisfies never
    }
  }

  /**
   * Checks that every task status in a committed log entry was reported by an agent. `term` is the
   * Raft term in which the entry was proposed.
   */
  *check({ tasks }: Step, term: number): Iterable<string> {
    for (const task of tasks) {
      const problem = this.#findProblem(task, term)
      if (problem !== undefined) yield problem
      if (task.after === undefined) this.#reports.delete(task.id)
    }
  }

  #received(held: Held, body: AgentMessage['body']): void {
    if (body?.kind === 'hello') this.#helloMs.set(held, this.#world.schedule.nowMs)
    else if (body?.kind === 'heartbeat') this.#heard(held, body.heartbeat.sequence)
    else if (body?.kind === 'statuses')
      for (const { taskId, status } of body.statuses.updates)
        if (status !== undefined) this.#note(held, taskId, status)
  }

  #note(held: Held, taskId: string, status: TaskStatus): void {
    const { instance, node, manager } = held
    const isCurrent = this.#current.get(manager)?.get(node.id) === held
    const known = this.#reports.get(taskId) ?? []
    this.#reports.set(taskId, known)
    const isKnown = known.some(
      (report) =>
        report.instance === instance &&
        report.isCurrent === isCurrent &&
        isEqual(report.status, status),
    )
    const takenMs = this.#world.schedule.nowMs
    if (!isKnown) known.push({ nodeId: node.id, instance, status, takenMs, isCurrent })
  }

  #sent(held: Held, body: SessionMessage['body']): string | undefined {
    if (body?.kind === 'heartbeatAck') this.#answered(held, body.heartbeatAck.sequence)
    return body?.kind === 'start' ? this.#began(held) : undefined
  }

  #began(held: Held): string | undefined {
    const { manager, node, instance } = held
    const sessions = this.#current.get(manager)
    if (sessions === undefined) this.#current.set(manager, new Map([[node.id, held]]))
    else sessions.set(node.id, held)
    const helloMs = this.#helloMs.get(held)
    if (helloMs === undefined) return `T9: a session of ${instance} begins without hello`
    return this.#isRefused(node.id, instance, helloMs)
      ? `T9: ${manager.id} begins a session of ${instance}, which is refused as a clone of ${node.id}`
      : undefined
  }

  #ended(held: Held): void {
    const { manager, node } = held
    const sessions = this.#current.get(manager)
    if (sessions?.get(node.id) === held) sessions.delete(node.id)
    this.#helloMs.delete(held)
    this.#heartbeats.delete(held)
  }

  /**
   * Called when a heartbeat reaches any manager. Records the leader's current time as a lower bound
   * for the time at which the leader receives the heartbeat.
   */
  #heard(held: Held, sequence: number): void {
    if (this.#leader === undefined) return
    const times = this.#heartbeats.get(held) ?? new Map<number, number>()
    this.#heartbeats.set(held, times.set(sequence, this.#leader.node.tickedMs))
  }

  /**
   * Processes the leader's response to a heartbeat. If two hosts share a node identity, the leader
   * locks one of them out for a while. Each answered heartbeat of the other host extends the
   * lockout.
   */
  #answered(held: Held, sequence: number): void {
    const heardMs = this.#heartbeats.get(held)?.get(sequence)
    this.#heartbeats.get(held)?.delete(sequence)
    const refusal = this.#refusals.get(held.node.id)
    if (refusal === undefined || held.instance === refusal.instance) return
    const { term, leaderId } = held.manager.manager?.status() ?? { term: 0, leaderId: 0 }
    const isPresent = this.#leader?.term === term && this.#leader.node.raftId === leaderId
    if (heardMs === undefined || !isPresent) return
    // If two hosts share a node identity, the leader locks one out for a limited time. After that
    // time, the leader might have accepted the host, so forget the lockout.
    if (this.#world.schedule.nowMs > refusal.certainMs) this.#refusals.delete(held.node.id)
    else refusal.certainMs = Math.max(refusal.certainMs, heardMs + REFUSED_MS)
  }

  #findProblem({ id, before, after }: TaskStep, term: number): string | undefined {
    const status = after?.status
    if (after === undefined || status === undefined || isEqual(before?.status, status))
      return undefined
    const isAgents =
      TaskStateNumber[status.state] > TaskStateNumber.assigned && status.state !== 'orphaned'
    if (!isAgents) return undefined
    const reports = (this.#reports.get(id) ?? []).filter(
      (report) => report.nodeId === after.nodeId && isEqual(report.status, status),
    )
    if (reports.some((report) => report.isCurrent && !this.#isClones(report, term)))
      return undefined
    const [report] = reports
    // No agent reported this status. That is fine for `rejected`, which managers set too.
    if (report === undefined && status.state === 'rejected') return undefined
    const what = `task ${id} became ${status.state}`
    if (report === undefined)
      return `T9: ${what}, which ${after.nodeId} never reported in this form`
    return report.isCurrent
      ? `T9: ${what} after a report of ${report.instance}, which is refused as a clone of ${after.nodeId}`
      : `T9: ${what} after a report of ${report.instance} in a session that was not the current one of ${after.nodeId}`
  }

  #isClones({ nodeId, instance, takenMs }: Report, term: number): boolean {
    return term === this.#leader?.term && this.#isRefused(nodeId, instance, takenMs)
  }

  /** Whether the current leader has refused the agent process continuously since `fromMs`. */
  #isRefused(nodeId: string, instance: string, fromMs: number): boolean {
    const refusal = this.#refusals.get(nodeId)
    if (refusal?.instance !== instance || fromMs < refusal.sinceMs) return false
    const untilMs = Math.min(refusal.certainMs, refusal.sinceMs + REFUSAL_MAX_MS)
    return this.#world.schedule.nowMs <= untilMs
  }
}
