/**
 * NodeStatus runs on the leader and determines which nodes are alive. It uses the leader's
 * monotonic clock, and its state is not replicated. So a new leader starts with a new NodeStatus,
 * which treats every node as if its last heartbeat had arrived one period after the election.
 * NodeStatus answers the heartbeats that managers relay, tracks which manager has the session of
 * each node, and detects cloned identities. It marks silent nodes as down. A node becomes ready
 * only when it registers (`handlers.ts`).
 */
import { LivedTime } from '../../lib/lived-time.ts'
import type { Log } from '../../lib/log.ts'
import type { HeartbeatRefusal, RelayReply, RelayRequest } from '../../proto/gen/control.ts'
import { emptyNodeStatus, type Node } from '../../proto/gen/objects.ts'
import { heartbeatPeriodOf } from '../model/heartbeat.ts'
import { withNodeStatus } from '../model/node.ts'
import type { Change } from '../store/change.ts'
import type { Outcome, Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import {
  type CloneDetection,
  newCloneDetection,
  noteHeartbeat,
  refusalOf,
} from './clone-detection.ts'

/** A ready node is marked as down after this many heartbeat periods without a heartbeat. */
const MISSED_PERIODS_MAX = 5
/**
 * The extra grace period before a node is marked as down, in milliseconds per node that is silent
 * at the same time. If many nodes are silent together, they have probably lost their manager and
 * need time to reconnect one after another.
 */
const RETURN_MS_EACH = 5

/**
 * The number of heartbeat periods for which the leader relies on a manager's report of the network
 * changes that its nodes have applied.
 */
const SETTLED_PERIODS = 2
/**
 * After an election, the new leader waits this long before it uses the managers' reports of applied
 * network changes, so that every manager has had time to report.
 */
const SETTLED_MS = 1_000

/** One process of a node's agent. */
type Process = { readonly nodeId: string; readonly instance: string }

export type NodeStatusOptions = {
  readonly term: number
  /** The monotonic time at which this manager became the leader, in milliseconds. */
  readonly electedMs: number
  readonly log: Log
}

/**
 * The minimum time between two scans of all nodes, in milliseconds. Thousands of silent nodes each
 * time out at a different moment. Without this limit, the scans would leave the leader no time to
 * receive heartbeats. Changed nodes are always checked immediately.
 */
const LOOK_MS_MIN = 250

export class NodeStatus {
  readonly #term: number
  readonly #electedMs: number
  readonly #log: Log
  readonly #time: LivedTime
  /**
   * The current time, in milliseconds. All times in this class come from LivedTime, a monotonic
   * clock that stops while this process is suspended.
   */
  #nowMs: number
  #isHeld = false
  /** Information about the heartbeats of each node, by node id. */
  #heard = new Map<string, CloneDetection>()
  /**
   * The ids of nodes that must be checked in the next run of the reconciler, although they have not
   * changed in the store.
   */
  #toLook = new Set<string>()
  /**
   * The latest report of each manager, by the manager's Raft id. The report says that all nodes
   * which are connected to the manager have applied the network changes up to the log index
   * `index`. It arrived at the time `atMs`.
   */
  readonly #settled: Map<number, { readonly index: number; readonly atMs: number }> = new Map()
  /**
   * The time of the next check of all nodes, in milliseconds. Before this time, no node can have
   * been silent for too long.
   */
  #nextScanMs: number
  /**
   * The peak number of nodes that were silent at the same time. It is reset when a scan finds no
   * silent node.
   */
  #overdueMax = 0

  constructor(options: NodeStatusOptions) {
    this.#term = options.term
    this.#electedMs = options.electedMs
    this.#log = options.log
    this.#nowMs = options.electedMs
    this.#time = new LivedTime(options.electedMs)
    this.#nextScanMs = options.electedMs
  }

  /**
   * Stops or restarts the clock that measures how long nodes have been silent. It is stopped while
   * the other managers cannot reach this one, so that no node is marked as down during that time.
   */
  hold(isHeld: boolean): void {
    this.#isHeld = isHeld
  }

  /**
   * Updates the time. In each round of the main loop, the caller must call this method before all
   * other methods of this class. `nowMs` is the monotonic time.
   */
  tick(nowMs: number): void {
    if (!this.#isHeld) this.#nowMs = this.#time.at(nowMs)
  }

  /**
   * Records the heartbeats that a manager has relayed for its sessions, and returns the answer to
   * that manager. `view` is the state of the leader's store.
   */
  relay(view: View, request: RelayRequest): RelayReply {
    const periodMs = heartbeatPeriodOf(view)
    const refusals: HeartbeatRefusal[] = []
    const notReadyNodeIds: string[] = []
    for (const heartbeat of request.heartbeats) {
      const { nodeId, instance } = heartbeat
      const reason = this.#hear(view, { ...heartbeat, holder: request.holder, periodMs })
      if (reason !== undefined) refusals.push({ nodeId, instance, reason })
      else if (!this.#isReady(view, nodeId)) notReadyNodeIds.push(nodeId)
    }
    const settledIndex = this.#noteSettled(request, periodMs)
    return { term: this.#term, refusals, appliedIndex: view.index, notReadyNodeIds, settledIndex }
  }

  /**
   * Records the report of a manager that all nodes which are connected to it have applied their
   * network changes up to the log index `settledIndex`. Returns the index that all nodes of the
   * cluster have reached, or 0 if this is not known yet.
   */
  #noteSettled({ holder, settledIndex }: RelayRequest, periodMs: number): number {
    this.#settled.set(holder, { index: settledIndex, atMs: this.#nowMs })
    if (this.#nowMs - this.#electedMs < SETTLED_MS) return 0
    let least = settledIndex
    for (const [raftId, { index, atMs }] of this.#settled) {
      if (this.#nowMs - atMs < SETTLED_PERIODS * periodMs) least = Math.min(least, index)
      else this.#settled.delete(raftId)
    }
    return least
  }

  /**
   * Returns the Raft id of the manager that holds the node's session. Returns undefined if the node
   * has not sent a heartbeat yet.
   */
  findHolder(nodeId: string): number | undefined {
    const holder = this.#heard.get(nodeId)?.holder
    return holder === 0 ? undefined : holder
  }

  /**
   * Returns the reason why this agent process must not register or send reports for its node.
   * Returns undefined if the process is accepted.
   */
  findRefusal(view: View, asker: Process): string | undefined {
    const heard = this.#heard.get(asker.nodeId)
    if (heard === undefined) return undefined
    const periodMs = heartbeatPeriodOf(view)
    return refusalOf(heard, { instance: asker.instance, periodMs, nowMs: this.#nowMs })
  }

  /**
   * Marks nodes as down if they have sent no heartbeat for too long. If two hosts use the same node
   * identity, the node's status also names the agent processes of both hosts.
   */
  reconcile(round: Round): Outcome {
    const periodMs = heartbeatPeriodOf(round.view)
    const changes: Change[] = []
    for (const node of this.#nodesToLook(round, periodMs)) {
      const change = this.#judge(node, { now: round.now, periodMs })
      if (change !== undefined) changes.push({ kind: 'update', table: 'nodes', object: change })
    }
    for (const nodeId of round.changed.ids.nodes)
      if (round.view.nodes.get(nodeId) === undefined) this.#heard.delete(nodeId)
    const nextMs = round.now + Math.max(LOOK_MS_MIN, this.#nextScanMs - this.#nowMs)
    return { changes, nextMs: Number.isFinite(nextMs) ? nextMs : undefined }
  }

  #hear(
    view: View,
    heartbeat: RelayRequest['heartbeats'][number] & { holder: number; periodMs: number },
  ): string | undefined {
    const { nodeId, instance } = heartbeat
    if (view.nodes.get(nodeId) === undefined) return `node ${nodeId} is not part of the swarm`
    const heard = this.#heard.get(nodeId) ?? newCloneDetection(this.#nowMs)
    this.#heard.set(nodeId, heard)
    const before = heard.refused?.instance
    const reason = noteHeartbeat(heard, { ...heartbeat, nowMs: this.#nowMs })
    if (heard.refused !== undefined && heard.refused.instance !== before) {
      this.#toLook.add(nodeId)
      const refused = heard.refused.instance
      this.#log.warn({ node: nodeId, inUse: instance, refused }, 'cloned identity found')
      // A clone, which is another host with the same identity, has registered as this node. The
      // stored description, such as the address, therefore belongs to the clone. The original host
      // must register again.
      return `another host, ${refused}, registered as this node: register anew`
    }
    return reason
  }

  /**
   * Returns whether the node is ready. A node counts as not ready as soon as this leader has
   * decided to mark it as down, even if that change is not committed yet.
   */
  #isReady(view: View, nodeId: string): boolean {
    const isStored = view.nodes.get(nodeId)?.status?.state === 'ready'
    return isStored && this.#heard.get(nodeId)?.wasReady === true
  }

  /**
   * Returns the nodes that must be checked now. If a node may have been silent for too long, these
   * are all nodes. Otherwise, these are only the nodes that have changed.
   */
  #nodesToLook({ view, changed }: Round, periodMs: number): Iterable<Node> {
    if (changed.all || this.#nowMs >= this.#nextScanMs) {
      this.#nextScanMs = Number.POSITIVE_INFINITY
      this.#toLook.clear()
      this.#countOverdue(view, periodMs)
      return view.nodes.list()
    }
    const ids = new Set([...changed.ids.nodes, ...this.#toLook])
    this.#toLook.clear()
    return [...ids].flatMap((nodeId) => view.nodes.get(nodeId) ?? [])
  }

  #countOverdue(view: View, periodMs: number): void {
    let count = 0
    for (const node of view.nodes.list())
      if (
        node.status?.state === 'ready' &&
        this.#nowMs >= this.#heardOf(node, periodMs).heardMs + MISSED_PERIODS_MAX * periodMs
      )
        count += 1
    this.#overdueMax = count === 0 ? 0 : Math.max(this.#overdueMax, count)
  }

  #judge(node: Node, time: { now: number; periodMs: number }): Node | undefined {
    const heard = this.#heardOf(node, time.periodMs)
    const status = node.status ?? emptyNodeStatus
    heard.wasReady = status.state === 'ready'
    const down = (message: string): Node => {
      heard.wasReady = false
      this.#log.info({ node: node.id, reason: message }, 'node turned down')
      const turned = withNodeStatus(node, { ...status, state: 'down', message }, time.now)
      return { ...turned, returnUntilMs: 0 }
    }
    if (status.state === 'disconnected') {
      // Heartbeats cannot reach this leader at the moment, so a silent node may well be alive. The
      // node is not marked as down yet, but is checked again soon.
      if (this.#isHeld) {
        this.#scanBy(this.#nowMs + LOOK_MS_MIN)
        return undefined
      }
      if (time.now >= node.returnUntilMs) return down('did not return in time')
      this.#scanBy(this.#nowMs + node.returnUntilMs - time.now)
      return undefined
    }
    if (status.state !== 'ready') return undefined
    const overdueMs = heard.heardMs + MISSED_PERIODS_MAX * time.periodMs
    const downMs = overdueMs + Math.max(0, this.#overdueMax - 1) * RETURN_MS_EACH
    if (this.#nowMs >= downMs) return down('heartbeat failure')
    // A node that has missed its heartbeats is not marked as down at once. All silent nodes are
    // counted first, because the grace period grows with their number.
    this.#scanBy(this.#nowMs < overdueMs ? overdueMs : downMs)
    return this.#nameClones(node, heard)
  }

  #nameClones(node: Node, heard: CloneDetection): Node | undefined {
    const status = node.status ?? emptyNodeStatus
    const { refused } = heard
    const message =
      refused === undefined || refused.untilMs <= this.#nowMs
        ? ''
        : `cloned identity: instance ${refused.instance} is refused, ${heard.instance} is in use`
    if (refused !== undefined && refused.untilMs > this.#nowMs) this.#scanBy(refused.untilMs)
    return status.message === message ? undefined : { ...node, status: { ...status, message } }
  }

  /**
   * Returns the information about a node's heartbeats. If a node has just become ready, this counts
   * as a heartbeat. If nothing is known about a node yet, its last heartbeat counts as received one
   * heartbeat period after the election of this leader.
   */
  #heardOf(node: Node, periodMs: number): CloneDetection {
    const known = this.#heard.get(node.id)
    const isReady = node.status?.state === 'ready'
    if (known === undefined) {
      const heardMs = Math.max(this.#electedMs + periodMs, isReady ? this.#nowMs : 0)
      const heard = newCloneDetection(heardMs)
      this.#heard.set(node.id, heard)
      return heard
    }
    if (isReady && !known.wasReady) known.heardMs = Math.max(known.heardMs, this.#nowMs)
    return known
  }

  #scanBy(atMs: number): void {
    this.#nextScanMs = Math.min(this.#nextScanMs, atMs)
  }
}
