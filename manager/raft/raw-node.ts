/**
 * RawNode is the interface to the Raft core. The caller reports events through its methods, and
 * `ready` returns the resulting work. The core itself does not write to disk, send messages or
 * apply entries, and it has no clock. It is deterministic, except for the random election timeouts.
 *
 * The interface behaves like RawNode in etcd-io/raft. docs/contributing/raft.md describes how to
 * use it.
 */
import { assert } from '../../lib/assert.ts'
import { applyConfChange } from './conf-change.ts'
import {
  type ConfChangeV2,
  type ConfState,
  type Entry,
  emptyMessage,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  leaveJointChange,
  type Message,
  type MessageType,
  NO_BYTES,
} from './message.ts'
import { viewProgress } from './progress.ts'
import { canChangeMembers } from './proposal.ts'
import { newRaft, step, tick } from './raft.ts'
import { type Handover, hasReady, newHandover, type Ready, takeReady } from './ready.ts'
import { type Config, drawElectionTimeout, type Raft, type Role } from './state.ts'
import type { ProgressView } from './trace.ts'

/**
 * The result of handling a message:
 * - `proposal-dropped`: there is no leader, the leadership is being transferred, or too many
 *   proposals are waiting. The caller can try again later.
 * - `local-message`: a message of this type must not come from another node.
 * - `peer-unknown`: the sender of the message is not a member.
 */
export type StepOutcome = 'ok' | 'proposal-dropped' | 'local-message' | 'peer-unknown'

export type BasicStatus = {
  readonly id: number
  readonly term: number
  readonly vote: number
  readonly commit: number
  readonly applied: number
  readonly leader: number
  readonly role: Role
  readonly leadTransferee: number
}

export type Status = BasicStatus & {
  readonly confState: ConfState
  /**
   * The replication progress of all members, sorted by node id. Empty if this node is not the
   * leader.
   */
  readonly progress: ReadonlyMap<number, ProgressView>
}

export class RawNode {
  readonly #raft: Raft
  readonly #handover: Handover
  #admitted: ReadonlySet<number> = new Set()

  /** Creates a Raft node from its stored state. It starts as a follower. */
  constructor(config: Config) {
    this.#raft = newRaft(config)
    this.#handover = newHandover(this.#raft, config.asyncStorageWrites ?? false)
  }

  /** Processes a message from another node or from a local storage thread. */
  step(message: Message): StepOutcome {
    const isFromThread = message.from === LOCAL_APPEND_THREAD || message.from === LOCAL_APPLY_THREAD
    if (!isFromThread) {
      if (isLocal(message.type)) return 'local-message'
      const isStranger = isResponse(message.type)
        ? !this.#raft.progress.has(message.from)
        : !this.knows(message.from)
      if (isStranger) return 'peer-unknown'
    }
    return step(this.#raft, message)
  }

  /**
   * Returns whether this node accepts Raft requests, such as append messages, from node `id`. It
   * accepts them from members, from the current leader, and from nodes passed to `admit`. If this
   * node knows of no voters yet, it accepts requests from any node.
   */
  knows(id: number): boolean {
    const { progress, confState } = this.#raft
    // Accept the current leader even if it is not a member. A removed leader can go on leading for
    // a while.
    const isLeader = this.#raft.leader === id
    return confState.voters.length === 0 || progress.has(id) || isLeader || this.#admitted.has(id)
  }

  /**
   * Makes this node accept Raft requests from the nodes in `ids`, even if they are not in its
   * configuration. This node's log may be too far behind to include the newest members, and one of
   * them may be the leader.
   */
  admit(ids: readonly number[]): void {
    this.#admitted = new Set(ids)
  }

  tick(): void {
    tick(this.#raft)
  }

  /** Starts an election as if the election timeout had passed. */
  campaign(): void {
    step(this.#raft, { ...emptyMessage, type: 'campaign' })
  }

  /**
   * Proposes `data` as a new log entry. `ok` means that the entry is in the leader's log or on its
   * way there. It may still be lost before it is committed.
   */
  propose(data: Uint8Array): StepOutcome {
    return this.#propose(newEntry({ data }))
  }

  /**
   * Proposes several entries. Either all of them are accepted and get consecutive indexes, or none
   * is accepted.
   */
  proposeAll(data: readonly Uint8Array[]): StepOutcome {
    const entries = data.map((bytes) => newEntry({ data: bytes }))
    return this.#propose(...entries)
  }

  /**
   * Proposes a membership change. If the change cannot be made now, an empty entry takes its place.
   * The `v1` option selects etcd's older format, which holds exactly one change and does not
   * support joint configurations.
   */
  proposeConfChange(
    change: ConfChangeV2,
    options: { readonly v1: boolean } = { v1: false },
  ): StepOutcome {
    if (options.v1) {
      assert(change.changes.length === 1, 'a v1 membership change is one change')
      assert(change.transition === 'auto', 'a v1 membership change has no transition')
    }
    const type = options.v1 ? 'conf-change' : 'conf-change-v2'
    return this.#propose(newEntry({ type, confChange: change }))
  }

  /**
   * Returns whether a membership change can be made now. While the result is false, a leader
   * replaces any proposed change with an empty entry.
   */
  canChangeMembers(): boolean {
    return canChangeMembers(this.#raft)
  }

  /**
   * Applies a membership change and returns the new configuration. A committed change takes effect
   * only when it is passed to this method.
   *
   * Pass undefined as `change` to end a joint configuration. `index` is the log index of the
   * change. If a snapshot already covers that index, the change is skipped.
   */
  applyConfChange(change: ConfChangeV2 | undefined, index?: number): ConfState {
    if (index !== undefined && index < this.#raft.log.firstIndex()) return this.#raft.confState
    return applyConfChange(this.#raft, change ?? leaveJointChange)
  }

  /**
   * Requests a linearizable read. `context` identifies the request. The read can proceed once
   * `ready` returns a ReadState with this context. The request can be lost, so the caller must
   * retry if necessary.
   */
  readIndex(context: Uint8Array): void {
    step(this.#raft, {
      ...emptyMessage,
      type: 'read-index',
      entries: [newEntry({ data: context })],
    })
  }

  transferLeader(target: number): void {
    step(this.#raft, { ...emptyMessage, type: 'transfer-leader', from: target })
  }

  /**
   * Forgets the current leader, so that this follower can vote for another node immediately. Call
   * it only if the leader has probably failed. Pre-votes must be enabled, so that a false alarm is
   * harmless. The call has no effect in other roles, or with lease-based reads.
   *
   * If `electionTicks` is given, the follower starts its own election after a random time of at
   * most that many ticks. The normal timeout applies again once there is an active leader or a new
   * term.
   */
  forgetLeader(options?: { readonly electionTicks: number }): void {
    const { leader } = this.#raft
    step(this.#raft, { ...emptyMessage, type: 'forget-leader' })
    if (options === undefined || this.#raft.leader === leader) return
    assert(options.electionTicks > 0, 'a timer is drawn from at least one tick')
    this.#raft.hastyElectionTicks = options.electionTicks
    this.#raft.electionElapsedTicks = 0
    drawElectionTimeout(this.#raft)
  }

  reportUnreachable(id: number): void {
    step(this.#raft, { ...emptyMessage, type: 'unreachable', from: id })
  }

  /**
   * Reports whether the snapshot for node `id` was delivered. The leader sends that node nothing
   * else until it gets this report or the node acknowledges the snapshot.
   */
  reportSnapshot(id: number, outcome: 'finished' | 'failed'): void {
    const reject = outcome === 'failed'
    step(this.#raft, { ...emptyMessage, type: 'snapshot-status', from: id, reject })
  }

  hasReady(): boolean {
    return hasReady(this.#raft, this.#handover)
  }

  /**
   * Returns what the caller must do now, such as writing entries to disk and sending messages.
   * Returns undefined if there is nothing to do. Without `asyncStorageWrites`, the caller must call
   * `advance` before it calls this method again.
   */
  ready(): Ready | undefined {
    assert(this.#handover.taken === undefined, 'the last Ready is advanced before the next')
    return this.hasReady() ? takeReady(this.#raft, this.#handover) : undefined
  }

  /**
   * Reports that the caller has finished all the work from the last `ready` call. Not used with
   * `asyncStorageWrites`.
   */
  advance(ready: Ready): void {
    assert(!this.#handover.asyncStorageWrites, 'storage messages are answered, not advanced')
    assert(this.#handover.taken === ready, 'the Ready that is advanced is the last one')
    const steps = this.#handover.stepsOnAdvance
    this.#handover.taken = undefined
    this.#handover.stepsOnAdvance = []
    for (const message of steps) step(this.#raft, message)
  }

  /** Returns the index of the last log entry. The entry may not be on disk yet. */
  lastIndex(): number {
    return this.#raft.log.lastIndex()
  }

  basicStatus(): BasicStatus {
    const { id, term, vote, leader, role, leadTransferee, log } = this.#raft
    const { committed: commit, applied } = log
    return { id, term, vote, commit, applied, leader, role, leadTransferee }
  }

  status(): Status {
    const { role, confState, progress } = this.#raft
    const views = [...progress].map(([id, peer]) => [id, viewProgress(peer)] as const)
    return {
      ...this.basicStatus(),
      confState,
      progress: new Map(role === 'leader' ? views : []),
    }
  }

  /** Sets the election timeout. Only tests call this method. */
  setElectionTimeout(ticks: number): void {
    this.#raft.randomizedElectionTicks = ticks
  }

  #propose(...entries: readonly Entry[]): StepOutcome {
    return step(this.#raft, { ...emptyMessage, type: 'propose', from: this.#raft.id, entries })
  }
}

function newEntry(fields: Partial<Entry>): Entry {
  return { term: 0, index: 0, type: 'normal', data: NO_BYTES, confChange: undefined, ...fields }
}

/** Returns whether messages of this type are local, that is, never sent to another node. */
function isLocal(type: MessageType): boolean {
  switch (type) {
    case 'campaign':
    case 'beat':
    case 'check-quorum':
    case 'unreachable':
    case 'snapshot-status':
    case 'storage-append':
    case 'storage-append-response':
    case 'storage-apply':
    case 'storage-apply-response':
      return true
    default:
      return false
  }
}

/**
 * Returns whether messages of this type are responses. A node accepts responses only from members
 * of its current configuration.
 */
function isResponse(type: MessageType): boolean {
  switch (type) {
    case 'append-response':
    case 'vote-response':
    case 'pre-vote-response':
    case 'heartbeat-response':
    case 'read-index-response':
    case 'unreachable':
    case 'storage-append-response':
    case 'storage-apply-response':
      return true
    default:
      return false
  }
}
