/**
 * NodeStatus runs on the leader and determines which nodes are alive. It answers the heartbeats
 * that managers relay, and marks silent nodes as down. It also tracks which manager each node is
 * connected to, and detects hosts that share a node identity. A node becomes ready only when it
 * registers (`handlers.ts`).
 *
 * This state uses the leader's monotonic clock and is not replicated, so a new leader starts from
 * scratch. To give nodes a grace period, a new leader starts measuring their silence one heartbeat
 * period after the election.
 */

import { LivedTime } from '../../lib/lived-time.ts'
import type { Log } from '../../lib/log.ts'
import type { HeartbeatRefusal, RelayReply, RelayRequest } from '../../proto/gen/control.ts'
import { emptyNodeStatus, type Node } from '../../proto/gen/objects.ts'
import { CLONED } from '../../rules/node-reports.ts'
import { type CodedMessage, newMessage } from '../../rules/reasons/codes.ts'
import { ABSENCES, toDownNode } from '../model/absence.ts'
import { heartbeatPeriodOf, MISSED_PERIODS_MAX } from '../model/heartbeat.ts'
import { isMissedByMirror } from '../model/volumes/mirror-link.ts'
import type { Change } from '../store/change.ts'
import type { Outcome, Round } from '../store/round.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import {
  type CloneDetection,
  newCloneDetection,
  noteHeartbeat,
  refusalOf,
} from './clone-detection.ts'
import { LastContacts } from './last-contacts.ts'
import { withoutSilentClones } from './reported-clones.ts'

/**
 * The grace period before a node is marked as down grows by this many milliseconds for each silent
 * node. When many nodes go silent at once, they have probably lost their manager and need time to
 * reconnect one by one.
 */
const GRACE_PER_NODE_MS = 5
/**
 * While overdue nodes keep returning, the grace period may grow to this many milliseconds for each
 * silent node. The others are then probably queued at busy managers. If the leader replaced their
 * tasks, it would add to that load.
 */
const RETURNING_GRACE_PER_NODE_MS = 100

/**
 * Each manager reports how far the agents connected to it have updated their network tables. The
 * leader ignores reports older than this many heartbeat periods.
 */
const SETTLED_PERIODS = 2
/**
 * Managers report how far their agents have updated their network tables, and the leader takes the
 * minimum. A new leader first waits this long, so that every manager has time to report.
 */
const SETTLED_MS = 1_000

/** A node whose mirror gets no answer from it either is down after this many heartbeat periods. */
const WITNESSED_PERIODS = 2.5

type Process = { readonly nodeId: string; readonly instance: string }

export type NodeStatusOptions = {
  readonly term: number
  /** When this manager became the leader, in monotonic milliseconds. */
  readonly electedMs: number
  readonly log: Log
}

/**
 * The minimum time between scans of all nodes, in milliseconds. Thousands of silent nodes can each
 * time out at a different moment. If each timeout caused a scan, the leader would be too busy to
 * receive heartbeats. A node whose stored object changes is still checked immediately.
 */
const SCAN_INTERVAL_MIN_MS = 250

/** Returns the time from which a node's heartbeat is overdue. */
function getOverdueMs({ heardMs }: CloneDetection, periodMs: number): number {
  return heardMs + MISSED_PERIODS_MAX * periodMs
}

export class NodeStatus {
  readonly #term: number
  readonly #electedMs: number
  readonly #log: Log
  readonly #time: LivedTime
  readonly #contacts: LastContacts
  /**
   * The current time, in milliseconds. All times in this class come from LivedTime, a monotonic
   * clock that stops while this process is suspended.
   */
  #nowMs: number
  #isPaused = false
  /** Information about the heartbeats of each node, by node id. */
  #heartbeats = new Map<string, CloneDetection>()
  /**
   * The ids of nodes that the next reconciler run must check even though they have not changed in
   * the store.
   */
  #toCheck = new Set<string>()
  /**
   * The latest report from each manager, keyed by Raft id. The agents connected to that manager
   * have updated their network tables up to the log index `index`. `atMs` is the time at which the
   * report arrived.
   */
  readonly #settled: Map<number, { readonly index: number; readonly atMs: number }> = new Map()
  /**
   * The time at which all nodes are next checked for missed heartbeats, in milliseconds. No node
   * can time out before then.
   */
  #nextScanMs: number
  /**
   * The peak number of nodes whose heartbeats were overdue at the same time. It is reset to 0 once
   * no node is overdue.
   */
  #overdueMax = 0
  /** When the leader last heard from a node whose heartbeat was overdue. */
  #returnedMs = Number.NEGATIVE_INFINITY

  constructor(options: NodeStatusOptions) {
    this.#term = options.term
    this.#electedMs = options.electedMs
    this.#log = options.log
    this.#nowMs = options.electedMs
    this.#time = new LivedTime(options.electedMs)
    this.#contacts = new LastContacts(options.electedMs)
    this.#nextScanMs = options.electedMs
  }

  /**
   * Sets the current monotonic time. Call it before any other method in each iteration of the main
   * loop. The clock that measures how long nodes have been silent `isPaused` while the other managers
   * cannot reach this manager, so that no node is marked as down in the meantime.
   */
  tick(nowMs: number, isPaused = false): void {
    this.#isPaused = isPaused
    this.#contacts.tick(nowMs)
    if (!this.#isPaused) this.#nowMs = this.#time.at(nowMs)
  }

  /**
   * An agent counts its registration as contact, even if none of its heartbeats arrives. A report
   * counts too: a task whose end it reports has written until then, and has no fence any more.
   */
  noteContact(nodeId: string): void {
    this.#contacts.note(nodeId)
  }

  /**
   * Runs on the leader. Records a batch of agent heartbeats that a manager relayed, and returns the
   * reply to that manager. `view` is the state of the leader's store.
   */
  relay(view: View, request: RelayRequest): RelayReply {
    const periodMs = heartbeatPeriodOf(view)
    const refusals: HeartbeatRefusal[] = []
    const notReadyNodeIds: string[] = []
    for (const heartbeat of request.heartbeats) {
      const { nodeId, instance } = heartbeat
      const reason = this.#receive(view, { ...heartbeat, holder: request.holder, periodMs })
      if (reason !== undefined) refusals.push({ nodeId, instance, reason })
      else if (!this.#isReady(view, nodeId)) notReadyNodeIds.push(nodeId)
      else this.#contacts.note(nodeId)
    }
    const settledIndex = this.#noteSettled(request, periodMs)
    return { term: this.#term, refusals, appliedIndex: view.index, notReadyNodeIds, settledIndex }
  }

  /**
   * Records a manager's progress report: all nodes connected to it have applied the network changes
   * up to log index `settledIndex`. Returns the index that every node in the cluster has reached,
   * or 0 if that is not known yet.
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
    const holder = this.#heartbeats.get(nodeId)?.holder
    return holder === 0 ? undefined : holder
  }

  /**
   * Returns the reason why this agent process is not allowed to register or send reports for its
   * node. Returns undefined if it is allowed.
   */
  findRefusal(view: View, asker: Process): string | undefined {
    const heard = this.#heartbeats.get(asker.nodeId)
    if (heard === undefined) return undefined
    const periodMs = heartbeatPeriodOf(view)
    return refusalOf(heard, { instance: asker.instance, periodMs, nowMs: this.#nowMs })
  }

  /**
   * Updates the status of nodes in three ways:
   * - It marks a node as down if the node has sent no heartbeat for too long.
   * - If agents on two hosts use the same node ID, it sets the node's status message to a warning
   *   that names both agents.
   * - It forgets the clones that no longer report themselves.
   */
  reconcile(round: Round): Outcome {
    const periodMs = heartbeatPeriodOf(round.view)
    const changes: Change[] = []
    for (const node of this.#nodesToCheck(round, periodMs)) {
      const checked = isolate('nodes', node.id, () => this.#checkNode(node, round, periodMs))
      const object = withoutSilentClones(checked ?? node, round.now)
      for (const { untilMs } of object.clones) this.#scanBy(this.#nowMs + untilMs - round.now)
      if (object !== node) changes.push({ kind: 'update', table: 'nodes', object })
    }
    for (const nodeId of round.changed.ids.nodes)
      if (round.view.nodes.get(nodeId) === undefined) {
        this.#heartbeats.delete(nodeId)
        this.#contacts.forget(nodeId)
      }
    const nextMs = round.now + Math.max(SCAN_INTERVAL_MIN_MS, this.#nextScanMs - this.#nowMs)
    return { changes, nextMs: Number.isFinite(nextMs) ? nextMs : undefined }
  }

  #receive(
    view: View,
    heartbeat: RelayRequest['heartbeats'][number] & { holder: number; periodMs: number },
  ): string | undefined {
    const { nodeId, instance } = heartbeat
    if (view.nodes.get(nodeId) === undefined) return `node ${nodeId} is not part of the swarm`
    const heard = this.#heartbeats.getOrInsertComputed(nodeId, () => newCloneDetection(this.#nowMs))
    const before = heard.refused?.instance
    const wasOverdue = this.#nowMs >= getOverdueMs(heard, heartbeat.periodMs)
    const reason = noteHeartbeat(heard, { ...heartbeat, nowMs: this.#nowMs })
    if (wasOverdue && reason === undefined) this.#returnedMs = this.#nowMs
    if (heard.refused !== undefined && heard.refused.instance !== before) {
      this.#toCheck.add(nodeId)
      const refused = heard.refused.instance
      this.#log.warn({ node: nodeId, inUse: instance, refused }, 'cloned identity found')
      // A second host with the same node ID has overwritten the node's stored address and
      // description. Refuse this one heartbeat from the original host. A refusal makes an agent
      // register again, which restores the data.
      return `another host, ${refused}, registered as this node: register again`
    }
    return reason
  }

  /**
   * Returns whether the node is ready. A node counts as not ready as soon as this leader has
   * decided to mark it as down, even if that change is not committed yet.
   */
  #isReady(view: View, nodeId: string): boolean {
    const isStored = view.nodes.get(nodeId)?.status?.state === 'ready'
    return isStored && this.#heartbeats.get(nodeId)?.wasReady === true
  }

  /**
   * Returns the nodes whose status must be checked now. Returns every node if a heartbeat timeout
   * might have expired. Otherwise returns only the nodes that changed since the last check.
   */
  #nodesToCheck({ view, changed }: Round, periodMs: number): Iterable<Node> {
    if (changed.all || this.#nowMs >= this.#nextScanMs) {
      this.#nextScanMs = Number.POSITIVE_INFINITY
      this.#toCheck.clear()
      this.#countOverdue(view, periodMs)
      return view.nodes.list()
    }
    const ids = new Set([...changed.ids.nodes, ...this.#toCheck])
    for (const id of changed.ids.volumes) {
      const volume = view.volumes.get(id)
      if (volume?.mirror?.link?.isHomeSilent) ids.add(volume.nodeId)
    }
    this.#toCheck.clear()
    return [...ids].flatMap((nodeId) => view.nodes.get(nodeId) ?? [])
  }

  #countOverdue(view: View, periodMs: number): void {
    let count = 0
    for (const node of view.nodes.list())
      if (
        node.status?.state === 'ready' &&
        this.#nowMs >= getOverdueMs(this.#heartbeatOf(node, periodMs), periodMs)
      )
        count += 1
    this.#overdueMax = count === 0 ? 0 : Math.max(this.#overdueMax, count)
  }

  #checkNode(node: Node, round: Round, periodMs: number): Node | undefined {
    const heard = this.#heartbeatOf(node, periodMs)
    const status = node.status ?? emptyNodeStatus
    heard.wasReady = status.state === 'ready'
    const down = (why: CodedMessage): Node => {
      heard.wasReady = false
      this.#log.info({ node: node.id, reason: why.message }, 'node marked as down')
      return toDownNode(round, node, why, this.#contacts.getSilentMs(node.id))
    }
    if (status.state === 'disconnected') {
      // Heartbeats cannot reach this leader at the moment, so a silent node may well be alive. The
      // node is not marked as down yet, but is checked again soon.
      if (this.#isPaused) {
        this.#scanBy(this.#nowMs + SCAN_INTERVAL_MIN_MS)
        return undefined
      }
      if (round.now >= node.returnUntilMs) return down(ABSENCES.notReturned)
      this.#scanBy(this.#nowMs + node.returnUntilMs - round.now)
      return undefined
    }
    if (status.state !== 'ready') return undefined
    const overdueMs = getOverdueMs(heard, periodMs)
    const downMs = isMissedByMirror(round.view, node.id)
      ? heard.heardMs + WITNESSED_PERIODS * periodMs
      : this.#getGraceEndMs(overdueMs, periodMs)
    if (this.#nowMs >= downMs)
      return down(node.description?.isShuttingDown ? ABSENCES.shutDown : ABSENCES.silent)
    // Check the node when its heartbeat becomes overdue, and again when its grace period is due to
    // end. The first check finds the number of silent nodes, which sets the length of the grace period.
    this.#scanBy(this.#nowMs < overdueMs ? Math.min(overdueMs, downMs) : downMs)
    return this.#reportClones(node, heard)
  }

  #getGraceEndMs(overdueMs: number, periodMs: number): number {
    const others = Math.max(0, this.#overdueMax - 1)
    const returningUntilMs = Math.min(
      this.#returnedMs + MISSED_PERIODS_MAX * periodMs,
      overdueMs + others * RETURNING_GRACE_PER_NODE_MS,
    )
    return Math.max(overdueMs + others * GRACE_PER_NODE_MS, returningUntilMs)
  }

  #reportClones(node: Node, heard: CloneDetection): Node | undefined {
    const status = node.status ?? emptyNodeStatus
    const { refused } = heard
    const said =
      refused === undefined || refused.untilMs <= this.#nowMs
        ? newMessage('')
        : newMessage(
            `${CLONED}: instance ${refused.instance} is refused, ${heard.instance} is in use`,
            ['cloned'],
          )
    if (refused !== undefined && refused.untilMs > this.#nowMs) this.#scanBy(refused.untilMs)
    return status.message === said.message ? undefined : { ...node, status: { ...status, ...said } }
  }

  /**
   * Returns a node's heartbeat record, creating it if necessary. Also restarts the heartbeat
   * timeout if the node has just become ready. After an election, the timeout starts one period
   * late, so that nodes can reconnect.
   */
  #heartbeatOf(node: Node, periodMs: number): CloneDetection {
    const known = this.#heartbeats.get(node.id)
    const isReady = node.status?.state === 'ready'
    if (known === undefined) {
      const heardMs = Math.max(this.#electedMs + periodMs, isReady ? this.#nowMs : 0)
      const heard = newCloneDetection(heardMs)
      this.#heartbeats.set(node.id, heard)
      return heard
    }
    if (isReady && !known.wasReady) known.heardMs = Math.max(known.heardMs, this.#nowMs)
    return known
  }

  #scanBy(atMs: number): void {
    this.#nextScanMs = Math.min(this.#nextScanMs, atMs)
  }
}
