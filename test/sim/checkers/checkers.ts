/**
 * Checks a simulated run against the invariants in docs/contributing/invariants.md, which have codes
 * such as S7. The simulated nodes report every message, disk write, applied entry and operation to
 * this class, which forwards each one to the appropriate checker. Each committed entry is also
 * applied once to a reference store, which is used to check the task and service invariants.
 */

import { type Operation, wasStarted } from '../../../agent/task.ts'
import type { NetworkTable } from '../../../engine/network/swarm/network-table.ts'
import { isEqual } from '../../../lib/equal.ts'
import { newSeededRandom, type Random } from '../../../lib/random.ts'
import type {
  CommittedEntry,
  MainEvent,
  Persist,
} from '../../../manager/consensus/consensus-interface.ts'
import { OLDEST_VERSION } from '../../../manager/model/cluster-version.ts'
import {
  type Entry,
  emptyHardState,
  type HardState,
  type Message,
  NO_BYTES,
  type Snapshot,
} from '../../../manager/raft/message.ts'
import { pauseTokens, replaceJoinTokens } from '../../../manager/restore/paused-access.ts'
import { Draft } from '../../../manager/store/draft.ts'
import { newEntry } from '../../../manager/store/entry.ts'
import { SnapshotReader } from '../../../manager/store/snapshot.ts'
import { Store } from '../../../manager/store/store.ts'
import type { TableName, View } from '../../../manager/store/view.ts'
import type { OpenedWal } from '../../../manager/wal/wal.ts'
import { ZERO_MARK } from '../../../proto/assignment-mark.ts'
import { decodeSnapshotPayload } from '../../../proto/gen/consensus.ts'
import type { AgentMessage, SessionMessage } from '../../../proto/gen/dispatcher.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { decodeStoreEntry, emptyStoreEntry, type StoreEntry } from '../../../proto/gen/store.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import type { Surviving } from '../force.ts'
import type { SimNode } from '../sim-node.ts'
import { enforceFences } from '../volumes/keeper.ts'
import { findLabel } from '../workload/client.ts'
import { labelOf } from '../workload/specs.ts'
import type { World } from '../world.ts'
import { AgentDiskChecker } from './agent-disk.ts'
import { AskedChecker } from './asked.ts'
import { findLacking } from './dependencies.ts'
import { EventChecker } from './events.ts'
import { FenceChecker, type FencedHost } from './fences.ts'
import { GroupChecker } from './group.ts'
import { Happenings } from './happenings.ts'
import { HearingChecker } from './hearing.ts'
import type { Kind } from './history.ts'
import { LogEnds } from './log-ends.ts'
import { LoginChecker } from './logins.ts'
import { LostAssignments } from './lost-assignments.ts'
import { findUnbornBackend } from './networks.ts'
import { type Host, OverlapChecker } from './overlap.ts'
import { type Held, ReporterChecker, type SessionEvent } from './reporters.ts'
import { newRules } from './rules.ts'
import { newStep, type Step, type StepChecker } from './step.ts'
import { checkEnding } from './stops.ts'
import { TaskChecker } from './tasks.ts'
import { VolumeDataChecker } from './volume-data.ts'

/** How often the running containers are inspected. */
const INSPECT_EVERY_MS = 1_000
/**
 * The maximum number of log entries in a run, three times as many as the busiest runs need. The
 * limit detects control loops that keep undoing each other's changes.
 */
const ENTRIES_MAX = 20_000

type Committed = { readonly term: number; readonly data: string; readonly digest: string }

/** The final committed log and cluster state of a Raft group that lost its quorum for good. */
type Over = { readonly committed: Map<number, Committed>; readonly view: View }

/**
 * The checkers' record of one node: its persisted term, vote and last log index, and its applied
 * index.
 */
type Seen = {
  durable: HardState
  lastTerm: number
  lastIndex: number
  readonly ends: LogEnds
  applied: number
  term: number
}

export class Checkers {
  /** Counts events for the summary of the run. */
  readonly counts = {
    elections: 0,
    committed: 0,
    snapshotsInstalled: 0,
    membershipChanges: 0,
    operations: 0,
    tornTails: 0,
    acknowledged: 0,
  }
  readonly volumes: VolumeDataChecker
  #world: World
  /**
   * The epoch of the current Raft group. It increases each time `--force-new-cluster` replaces a
   * lost quorum.
   */
  #epoch = 1
  /**
   * Each `--force-new-cluster` starts a new Raft group and a new epoch. This maps each past epoch
   * to its group's committed entries and state.
   */
  #over = new Map<number, Over>()
  /**
   * Maps `epoch/term` to the leader of that Raft term. The epoch increases with each
   * `--force-new-cluster`.
   */
  #leaderOf = new Map<string, string>()
  #committed = new Map<number, Committed>()
  #reference = new Store()
  #seen = new Map<string, Seen>()
  /**
   * Maps each committed change to the version that the object had before it. Keys have the form
   * `epoch/table/id/index`, where `epoch` identifies the Raft group and `index` is the change's log
   * index.
   */
  #foundVersions = new Map<string, number>()
  /**
   * Records each removal of the last version of a secret or config, as `epoch/table/name/index`.
   * `index` is the removal's log index. `epoch` increases with each `--force-new-cluster`.
   */
  #goneNames = new Set<string>()
  /** Ids of all nodes that were ever part of the cluster. */
  #nodeIds = new Set<string>()
  /** Names of all services that ever existed. */
  #serviceNames = new Set<string>()
  #agentDisks = new AgentDiskChecker()
  #asked = new AskedChecker()
  /**
   * Maps each host to the tasks that its agent has reported as running. A cloned host (a copy with
   * the same node identity) has its own entry.
   */
  #seenRunning = new Map<SimNode, Set<string>>()
  #tasks: TaskChecker
  #lost = new LostAssignments()
  #logins = new LoginChecker()
  #happenings: Happenings
  #steps: readonly StepChecker[]
  #overlaps = new OverlapChecker()
  #fences = new FenceChecker()
  #hearing: HearingChecker
  #reporters: ReporterChecker
  #group: GroupChecker
  /**
   * Checks that all managers send users the same `docker events`, in the same order.
   * `--force-new-cluster` starts a new history, so this checker is then replaced.
   */
  #events: EventChecker

  constructor(world: World) {
    this.#world = world
    this.#hearing = new HearingChecker(world)
    this.#reporters = new ReporterChecker(world)
    this.#group = new GroupChecker(world)
    this.#events = this.#newEvents()
    this.#happenings = new Happenings(world)
    this.#tasks = new TaskChecker((nodeId) => world.wereCloned.has(nodeId))
    this.volumes = new VolumeDataChecker(world)
    this.#steps = [
      this.#tasks,
      ...newRules(),
      this.volumes,
      this.#lost,
      this.#logins,
      this.#happenings,
    ]
    this.#inspectLater()
  }

  #newEvents(): EventChecker {
    return new EventChecker(() => this.#world.reached('events continued elsewhere'))
  }

  /**
   * Checks the containers on all hosts periodically. A timer is needed because containers can
   * change without any new Raft log entry.
   */
  #inspectLater(): void {
    this.#world.schedule.after(INSPECT_EVERY_MS, () => {
      const view = this.#reference.view()
      const { nowMs } = this.#world.schedule
      for (const node of this.#world.nodes.values()) enforceFences(node)
      const hosts = [...this.#world.nodes.values()].map((node) => this.#hostOf(node))
      for (const problem of this.#overlaps.inspect(view, hosts, nowMs)) this.#violation(problem)
      for (const problem of this.#fences.inspect(hosts, nowMs)) this.#violation(problem)
      for (const problem of this.#group.inspect()) this.#violation(problem)
      this.#inspectLater()
    })
  }

  #hostOf(node: SimNode): Host & FencedHost {
    const isRunning = node.isUp && !node.isPaused
    const stalledUntilMs = Math.max(node.mainStalledUntilMs, node.runtime.hungUntilMs)
    const isStalled = this.#world.schedule.nowMs < stalledUntilMs
    return {
      id: node.id,
      isReached: isRunning && !isStalled && node.agent?.status().session === 'running',
      isAble: isRunning && !isStalled && !node.isStopping && !node.isClone,
      isCloned: this.#world.cloned.has(node.id),
      running: node.runtime.listRunning(),
    }
  }

  /**
   * The reference store. Its state is the result of all log entries that are known to be committed.
   */
  get reference(): Store {
    return this.#reference
  }

  /** Whether a service with this name was ever committed, even if it was later removed. */
  wasThere(name: string): boolean {
    return this.#serviceNames.has(name)
  }

  get epoch(): number {
    return this.#epoch
  }

  /**
   * Records that `--force-new-cluster` has started a new Raft group from this manager's complete
   * log, with a new Raft id. Everything outside that log is lost, even acknowledged writes.
   */
  forced(node: SimNode, log: Surviving): void {
    this.replaced(node)
    for (const problem of this.#group.joined(node, node.raftId)) this.#violation(problem)
    const view = this.#reference.view()
    const last = log.entries.at(-1)?.index ?? log.snapshot.index
    const hasAll = last >= view.index && log.entries.every((entry) => !this.#isOther(entry))
    this.#over.set(this.#epoch, { committed: this.#committed, view })
    this.#committed = new Map(this.#committed)
    this.#epoch = node.epoch
    this.#events = this.#newEvents()
    if (hasAll) {
      for (const entry of log.entries) if (entry.index > view.index) this.#extend(wordsOf(entry))
    } else this.#goBack(log)
    this.#beginEpoch(newSeededRandom(node.raftId))
    // After `--force-new-cluster`, the managers know only the tasks in the log of the manager that
    // ran the command. They normally wait for an old container to stop before they start its
    // replacement. They cannot do that for unknown tasks, so the checks must not expect it.
    const { tasks } = this.#reference.view()
    for (const { runtime } of this.#world.nodes.values()) {
      const running = runtime.listRunning()
      this.#fences.exempt(running)
      this.#fences.forget(running.filter(({ id }) => tasks.get(id) === undefined))
    }
    this.#world.trace(`${node.id} has ${last} of ${view.index}${hasAll ? '' : ', some is lost'}`)
  }

  #isOther(entry: Entry): boolean {
    const known = this.#committed.get(entry.index)
    const { term, data } = wordsOf(entry)
    return known !== undefined && (known.term !== term || known.data !== hashOf(data))
  }

  /**
   * Rebuilds the checker's copy of the cluster state from the surviving manager's log after a
   * permanent loss of quorum. An entry that was committed earlier must produce the same state when
   * it is replayed.
   */
  #goBack({ snapshot, entries }: Surviving): void {
    const before = this.#committed
    const store = storeOf(snapshot)
    this.#reference = store
    this.#committed = new Map()
    for (const entry of entries) {
      const { index, term, data } = wordsOf(entry)
      store.apply(index, decode(data, store.view()))
      const known = { term, data: hashOf(data), digest: hex(store.digest()) }
      const was = before.get(index)
      if (was?.term === term && was.data === known.data && was.digest !== known.digest)
        this.#violation(
          `S8: the log to index ${index} makes digest ${known.digest}, was ${was.digest}`,
        )
      this.#committed.set(index, known)
    }
    const view = store.view()
    for (const checker of this.#steps) checker.restored?.(view)
    for (const { runtime } of this.#world.nodes.values())
      runtime.restored((id) => wasStarted(view.tasks.get(id)?.status?.state ?? 'new'))
    this.#world.history.restore(({ kind, name }) => findWritten(view, kind, name))
  }

  #beginEpoch(random: Random): void {
    const view = this.#reference.view()
    const { index, timeMs, clusters, nodes } = view
    const draft = new Draft(view)
    for (const cluster of clusters.list())
      draft.apply([
        { kind: 'update', table: 'clusters', object: { ...cluster, epoch: this.#epoch } },
      ])
    const wallMs = this.#world.wallMs()
    if ([...nodes.list()].filter(({ member }) => member).length > 1)
      draft.apply([...pauseTokens(view, wallMs), replaceJoinTokens(draft.view, random)])
    this.#reference.apply(index + 1, newEntry(draft.changes, { timeMs, wallMs }))
    const digest = hex(this.#reference.digest())
    this.#committed.set(index + 1, { term: 0, data: '', digest })
  }

  /**
   * Checks the log that a node has just opened. It must contain everything that the node had on
   * disk before.
   */
  opened(node: SimNode, opened: OpenedWal): void {
    const lastIndex = opened.entries.at(-1)?.index ?? opened.snapshot?.index ?? 0
    const before = this.#seen.get(node.id)
    if (opened.torn !== undefined) {
      this.counts.tornTails++
      this.#world.reached('torn tails')
      this.#world.reached('D1')
    }
    if (before !== undefined && opened.hardState.term < before.durable.term)
      this.#violation(
        `S6: term of ${node.id} went back from ${before.durable.term} to ${opened.hardState.term}`,
      )
    if (
      before !== undefined &&
      opened.hardState.term === before.durable.term &&
      before.durable.vote !== 0 &&
      opened.hardState.vote !== before.durable.vote
    )
      this.#violation(`S7: the vote of ${node.id} in term ${before.durable.term} was forgotten`)
    const lastTerm = opened.entries.at(-1)?.term ?? opened.snapshot?.term ?? 0
    const isShorter =
      before !== undefined &&
      (lastTerm < before.lastTerm || (lastTerm === before.lastTerm && lastIndex < before.lastIndex))
    if (isShorter)
      this.#violation(
        `S7: ${node.id} had index ${before.lastIndex} of term ${before.lastTerm} on its disk, and now ends with ${lastIndex} of ${lastTerm}`,
      )
    const durable = opened.hardState
    const ends = new LogEnds(durable.term, lastIndex)
    this.#seen.set(node.id, { durable, lastTerm, lastIndex, ends, applied: 0, term: 0 })
    this.#group.durable(node.raftId, { term: lastTerm, index: lastIndex })
  }

  /**
   * Records that the node's data directory was replaced. The node is no longer bound by the votes
   * and acknowledgements in the old directory.
   */
  replaced(node: SimNode): void {
    this.#seen.delete(node.id)
    this.#group.replaced(node)
  }

  /** Checks the agent's state after the agent has saved it or read it from disk. */
  agentSaved(node: SimNode, file: Uint8Array | undefined): void {
    const problem = this.#agentDisks.holds(node.id, file)
    if (problem !== undefined) this.#violation(problem)
  }

  /** Records that the agent's saved state was lost or replaced by the older copy `file`. */
  agentReplaced(node: SimNode, file: Uint8Array | undefined): void {
    this.#agentDisks.replaced(node.id, file)
    this.#fences.exempt(node.runtime.listRunning())
  }

  /**
   * Records that the host was restored from a VM snapshot. Only the containers in that snapshot
   * exist, and none of them is running.
   */
  containersReplaced(node: SimNode): void {
    this.#seenRunning.delete(node)
  }

  /** Records log entries, votes and snapshots that the node has written and synced. */
  persisted(node: SimNode, effects: readonly Persist[]): void {
    const seen = this.#seenOf(node)
    for (const effect of effects) {
      const { hardState, entries, snapshot } = effect
      seen.ends.persisted(effect)
      if (hardState !== undefined) seen.durable = hardState
      if (snapshot !== undefined) {
        seen.lastIndex = snapshot.index
        this.counts.snapshotsInstalled++
        this.#world.reached('snapshots installed')
      }
      if ((entries[0]?.index ?? seen.lastIndex + 1) <= seen.lastIndex)
        this.#world.reached('overwritten suffixes')
      seen.lastIndex = entries.at(-1)?.index ?? seen.lastIndex
      seen.lastTerm = entries.at(-1)?.term ?? snapshot?.term ?? seen.lastTerm
    }
    this.#group.durable(node.raftId, { term: seen.lastTerm, index: seen.lastIndex })
  }

  /** Checks log entries, votes and snapshots that the node is about to write. */
  appending(node: SimNode, effects: readonly Persist[]): void {
    for (const problem of this.#group.appending(node, effects)) this.#violation(problem)
  }

  /** Checks a node's Raft state after every input that it processes. */
  stepped(node: SimNode): void {
    for (const problem of this.#group.stepped(node)) this.#violation(problem)
  }

  /**
   * Checks a node that joins the Raft group with an empty log. It must get a Raft id that was never
   * used before.
   */
  joined(node: SimNode, raftId: number): void {
    for (const problem of this.#group.joined(node, raftId)) this.#violation(problem)
  }

  /** Returns the term and the last log index that the node has on its disk. */
  durable(node: SimNode): { readonly term: number; readonly lastIndex: number } {
    const { durable, lastIndex } = this.#seenOf(node)
    return { term: durable.term, lastIndex }
  }

  /**
   * Checks that a node grants a vote only after the vote is on its disk, and acknowledges log
   * entries only after they are on its disk (rule S7 in docs/contributing/invariants.md).
   */
  sent(node: SimNode, message: Message): void {
    const { durable, lastIndex, ends } = this.#seenOf(node)
    if (message.type === 'vote-response' && !message.reject) {
      // The check also passes if the voter has stored a higher term, which can happen while its
      // vote response is queued. That is safe, because the voter can never vote in the earlier term
      // again.
      const isDurable =
        durable.term > message.term ||
        (durable.term === message.term && durable.vote === message.to)
      if (!isDurable)
        this.#violation(`S7: ${node.id} grants a vote that is not durable (term ${message.term})`)
    }
    if (message.type === 'append-response' && !message.reject) {
      if (!ends.reached(message.term, message.index))
        this.#violation(
          `S7: ${node.id} acknowledges index ${message.index} of term ${message.term}, durable are ${lastIndex} and ${durable.term}`,
        )
    }
  }

  /** Handles an event that the consensus thread sends to the main thread. */
  event(node: SimNode, event: MainEvent): void {
    const seen = this.#seenOf(node)
    switch (event.kind) {
      case 'role':
        this.#world.trace(`${node.id} ${event.role} term ${event.term} leader ${event.leader}`)
        if (event.term < seen.term) this.#violation(`S6: term of ${node.id} went back`)
        seen.term = event.term
        if (event.role === 'leader') this.#elected(node, event.term)
        if (event.role === 'candidate' || event.role === 'pre-candidate')
          for (const problem of this.#group.campaigns(node, event)) this.#violation(problem)
        break
      case 'committed':
        for (const entry of event.entries) this.#commit(node, seen, entry)
        for (const problem of this.#group.committed(node, event.entries)) this.#violation(problem)
        break
      case 'install':
        if (event.index < seen.applied) this.#violation(`S6: ${node.id} goes back by a snapshot`)
        seen.applied = event.index
        break
      case 'members':
        this.counts.membershipChanges++
        break
      default:
        break
    }
  }

  /** Checks that managers with the same applied index have the same state digest (rule S8). */
  applied(node: SimNode): void {
    const { manager } = node
    if (manager === undefined) return
    if (node.epoch === this.#epoch)
      for (const problem of this.#events.applied(node.id, manager)) this.#violation(problem)
    const { index } = manager.view()
    const known = this.#committedBy(node)?.get(index)
    if (known === undefined) return
    const digest = hex(manager.digest())
    // Managers of an old Raft group may keep running after `--force-new-cluster`. The simulator
    // computes no expected state digest for them. Instead, it takes the digest of the first manager
    // to reach a log index, and compares the others with it.
    if (known.digest === '') this.#committedBy(node)?.set(index, { ...known, digest })
    else if (digest !== known.digest)
      this.#violation(`S8: ${node.id} has digest ${digest} at index ${index}, not ${known.digest}`)
  }

  /**
   * Records a spec that a simulated client is about to send, so that it can be compared with the
   * specs that agents receive.
   */
  asks(spec: ServiceSpec): void {
    this.#asked.asks(spec)
  }

  /** Checks that the node's load balancer sends no connections to a task that never ran. */
  networksTold(node: SimNode, tables: readonly NetworkTable[]): void {
    if (tables.some(({ endpoints }) => endpoints.size > 1))
      this.#world.reached('tasks shared a network')
    const problem = findUnbornBackend(this.#reference.view(), node.id, tables)
    if (problem !== undefined) this.#violation(problem)
  }

  /** Checks an operation that an agent is about to run on a container. */
  operation(node: SimNode, { kind, task, contents }: Operation): void {
    this.counts.operations++
    this.#world.trace(`${node.id} ${kind} ${task.id} ${task.serviceId}/${task.slot}`)
    if (task.nodeId !== '' && task.nodeId !== node.id)
      this.#violation(`T9: ${node.id} is about to ${kind} task ${task.id} of node ${task.nodeId}`)
    const wrongLogin = kind === 'prepare' ? this.#logins.findWrong(node.id, task) : undefined
    if (wrongLogin !== undefined) this.#violation(wrongLogin)
    if (kind === 'start') {
      for (const problem of findLacking(this.#reference.view(), node.id, task, contents))
        this.#violation(problem)
      const isUpgraded = this.#world.origin.clusterVersion === OLDEST_VERSION
      const other = this.#asked.findOther(node.id, task, isUpgraded)
      if (other !== undefined) this.#violation(other)
    }
    const { nowMs } = this.#world.schedule
    if (kind === 'stop' && this.#fences.stops(node, task, nowMs)) {
      if (task.desiredState === 'running') this.#world.reached('fenced')
      return
    }
    const isStarted = node.runtime.wasStarted(task.id)
    const unsaved = this.#agentDisks.operation(node.id, kind, task, node.isAgentBlocked, isStarted)
    if (unsaved !== undefined) this.#violation(unsaved)
    const hasRun = this.#seenRunning.get(node)?.has(task.id) === true
    const isUnhealthy = node.runtime.ailments.mayEnd(task)
    if (kind === 'stop' && isUnhealthy) this.#world.reached('unhealthy tasks stopped')
    const mark = node.agent?.status().mark ?? ZERO_MARK
    // After `--force-new-cluster`, an agent keeps obeying the old Raft group until it learns of the
    // new one. So check such an agent against the old group's state.
    const over = this.#over.get(mark.epoch)
    const isLost = over === undefined && this.#lost.isLost(task.id, mark)
    // `--force-new-cluster` can discard the record that a task started. The managers may then
    // assign the task again, so allow its container to start a second time.
    if (kind === 'remove' && isLost) node.runtime.startLost(task.id)
    const operation = { kind, taskId: task.id, hasRun, isUnhealthy, isLost }
    const problem = checkEnding(over?.view ?? this.#reference.view(), node.id, operation)
    if (problem !== undefined && node.agent?.status().session !== 'closed') this.#violation(problem)
  }

  shutsDown(node: SimNode): void {
    this.#fences.shutsDown(node)
  }

  /** Records that a manager received a heartbeat from an agent. */
  heartbeat(agent: SimNode, manager: SimNode): void {
    this.#hearing.heartbeat({ nodeId: agent.id, instance: agent.instance }, manager)
  }

  /**
   * Records that a manager refused an agent as a clone: a second host with the identity of an
   * existing node.
   */
  refusedClone(agent: { nodeId: string; instance: string }, manager: SimNode): void {
    this.#hearing.refused(agent, manager)
    this.#reporters.refused(agent, manager)
  }

  /** Checks a manager's decision to mark a node as down. */
  turnedDown(nodeId: string, manager: SimNode): void {
    const problem = this.#hearing.turnedDown(nodeId, manager)
    if (problem !== undefined) this.#violation(problem)
  }

  /**
   * Checks a write that was acknowledged to a client:
   * - The log entry at the acknowledged index must contain the change (rule S5).
   * - The change must have been applied to the object version that the client had read (rule S10).
   */
  acknowledged(
    index: number,
    write: {
      readonly table: TableName
      readonly id: string
      readonly name: string
      readonly seen: number | undefined
    },
  ): void {
    this.counts.acknowledged++
    const what = `${write.table}/${write.id}`
    const found = this.#foundVersions.get(`${this.#epoch}/${what}/${index}`)
    // One log entry can create a secret or config and remove it again, leaving no trace in the
    // state. Do not report such a write as lost.
    const isGone = this.#goneNames.has(`${this.#epoch}/${write.table}/${write.name}/${index}`)
    if (index > this.#reference.view().index)
      this.#violation(`S5: ${what} was acknowledged at ${index} before it was committed`)
    else if (found === undefined) {
      if (!isGone)
        this.#violation(`S5: acknowledged ${what} is lost: the entry at ${index} does not have it`)
    } else if (write.seen !== undefined && found !== write.seen)
      this.#violation(
        `S10: ${what} was changed from version ${found}, its client had seen ${write.seen}`,
      )
  }

  /**
   * Called when a linearizable read begins. Returns the commit index. The read must reflect all
   * changes up to that index.
   */
  readBegins(): number {
    return this.#reference.view().index
  }

  /** Checks that a read reflects everything that was committed before it began (rule S13). */
  readAnswered(node: SimNode, index: number, began: number): void {
    if (index < began)
      this.#violation(`S13: a read at ${node.id} saw index ${index}, ${began} was committed before`)
  }

  /** Whether a node with this id has ever been part of the cluster. */
  wasNode(id: string): boolean {
    return this.#nodeIds.has(id)
  }

  #elected(node: SimNode, term: number): void {
    const other = this.#leaderOf.get(`${node.epoch}/${term}`)
    if (other !== undefined && other !== node.id)
      this.#violation(`S1: ${node.id} and ${other} both lead term ${term}`)
    if (other === undefined) {
      this.counts.elections++
      this.#world.reached('elections')
      this.#happenings.elected(this.#reference.view())
    }
    this.#leaderOf.set(`${node.epoch}/${term}`, node.id)
    this.#hearing.elected(node)
    this.#reporters.elected(node, term)
    this.#group.elected(node, term)
  }

  /**
   * Checks that all members commit the same entry at each index (rules S2 and S3). The first time
   * an entry is committed, it is also applied to the reference store.
   */
  #commit(
    node: SimNode,
    seen: Seen,
    entry: { readonly index: number; readonly term: number; readonly data: Uint8Array },
  ): void {
    const { index, term } = entry
    if (index !== seen.applied + 1 && seen.applied !== 0)
      this.#violation(`S6: ${node.id} applies ${index} after ${seen.applied}`)
    seen.applied = index
    const data = hashOf(entry.data)
    const known = this.#committedBy(node)?.get(index)
    if (known !== undefined) {
      if (known.term !== term || known.data !== data)
        this.#violation(
          `S2: ${node.id} commits another entry at ${index} (term ${term}, not ${known.term})`,
        )
      return
    }
    if (node.epoch === this.#epoch) this.#extend(entry)
    else if (this.#world.letsOldGroupsAnswer)
      this.#committedBy(node)?.set(index, { term, data, digest: '' })
    else
      this.#violation(
        `S2: ${node.id} is of epoch ${node.epoch}, which is over, and commits another entry at ${index}`,
      )
  }

  #committedBy({ epoch }: SimNode): Map<number, Committed> | undefined {
    return epoch === this.#epoch ? this.#committed : this.#over.get(epoch)?.committed
  }

  #extend({ index, term, data }: CommittedEntry): void {
    this.counts.committed++
    if (this.counts.committed === ENTRIES_MAX)
      this.#violation(`L8: ${ENTRIES_MAX} entries are committed, and the control loops do not end`)
    const before = this.#reference.view()
    const decoded = decode(data, before)
    this.#reference.apply(index, decoded)
    const digest = hex(this.#reference.digest())
    this.#committed.set(index, { term, data: hashOf(data), digest })
    const step = newStep(before, this.#reference.view(), decoded)
    this.#noteChanges(step, index)
    for (const id of step.services)
      this.#serviceNames.add(step.after.services.get(id)?.spec?.annotations?.name ?? '')
    const problems = this.#steps.flatMap((checker) => [...checker.check(step)])
    for (const problem of [...problems, ...this.#reporters.check(step, term)])
      this.#violation(`${problem} (index ${index})`)
  }

  #noteChanges(step: Step, index: number): void {
    for (const { table, id } of step.changed)
      if (table !== 'tasks')
        this.#foundVersions.set(
          `${this.#epoch}/${table}/${id}/${index}`,
          step.before[table].get(id)?.meta?.version ?? 0,
        )
    for (const { table, id } of step.changed) {
      if (table !== 'secrets' && table !== 'configs') continue
      const name = step.before[table].get(id)?.spec?.annotations?.name ?? ''
      const isGone = [...step.after[table].list()].every(
        (one) => one.spec?.annotations?.name !== name,
      )
      if (isGone) this.#goneNames.add(`${this.#epoch}/${table}/${name}/${index}`)
    }
    for (const id of step.nodes) this.#nodeIds.add(id)
  }

  /**
   * Checks a message from an agent to a manager, in particular the task states that the agent
   * reports.
   */
  said(node: SimNode, { body }: AgentMessage): void {
    if (!node.isClone) this.#fences.said(node, body, this.#world.schedule.nowMs)
    if (body?.kind !== 'statuses') return
    for (const { taskId, status } of body.statuses.updates)
      if (status !== undefined) {
        this.#tasks.reported(node.id, taskId, status.state)
        if (status.state !== 'running') continue
        this.#noteRunning(node, taskId)
        this.#checkPorts(node, taskId, status.hostPorts)
        this.#checkHealth(node, taskId)
      }
  }

  /** Records a message from a manager once the agent has received it. */
  told(node: SimNode, { body }: SessionMessage): void {
    if (node.agent?.status().session === 'running' && !node.isClone) this.#fences.told(node, body)
  }

  /**
   * Checks an event in an agent's session with a manager. Events must be passed in the order that
   * the manager sees them.
   */
  session(held: Held, event: SessionEvent): void {
    const problem = this.#reporters.happened(held, event)
    if (problem !== undefined) this.#violation(problem)
  }

  /**
   * Checks that an agent reports the container's actual ports, even if the agent has restarted
   * since it started the container (rule T6).
   */
  #checkPorts(node: SimNode, taskId: string, told: readonly PortConfig[]): void {
    const own = node.runtime.portsOf(taskId)
    if (own === undefined || isEqual(own, told)) return
    this.#violation(
      `T6: ${node.id} reports ports ${formatPorts(told)} of task ${taskId}, which has ${formatPorts(own)}`,
    )
  }

  /**
   * Checks that an agent reports a task as running only after its health check, if any, has passed
   * (rule H1).
   *
   * The exception is a node identity that two hosts have shared. One host may have reported the
   * task as running. If the other host loses its saved state, its agent copies `running` from the
   * managers without a health check.
   */
  #checkHealth(node: SimNode, taskId: string): void {
    const task = this.#reference.view().tasks.get(taskId)
    if (task === undefined || node.runtime.ailments.isProven(task)) return
    const isBelieved = this.#world.wereCloned.has(node.id) && task.status?.state === 'running'
    if (!isBelieved)
      this.#violation(
        `H1: ${node.id} reports ${taskId} as running before a successful health check`,
      )
  }

  #noteRunning(node: SimNode, taskId: string): void {
    const tasks = this.#seenRunning.get(node)
    if (tasks === undefined) this.#seenRunning.set(node, new Set([taskId]))
    else tasks.add(taskId)
  }

  #seenOf(node: SimNode): Seen {
    const known = this.#seen.get(node.id)
    if (known !== undefined) return known
    const seen: Seen = {
      durable: emptyHardState,
      lastTerm: 0,
      lastIndex: 0,
      ends: new LogEnds(emptyHardState.term, 0),
      applied: 0,
      term: 0,
    }
    this.#seen.set(node.id, seen)
    return seen
  }

  #violation(message: string): void {
    this.#world.violation(message)
  }
}

function formatPorts(ports: readonly PortConfig[]): string {
  return `[${ports.map(({ publishedPort, protocol }) => `${protocol}/${publishedPort}`).join(', ')}]`
}

/**
 * Converts a Raft log entry to the form that is applied to the cluster state. A membership change
 * becomes an entry without data.
 */
function wordsOf({ index, term, type, data }: Entry): CommittedEntry {
  return { index, term, data: type === 'normal' ? data : NO_BYTES }
}

function decode(data: Uint8Array, { timeMs }: View): StoreEntry {
  return data.length === 0 ? { ...emptyStoreEntry, timeMs } : decodeStoreEntry(data)
}

function storeOf({ index, data }: Snapshot): Store {
  const { store: bytes } = decodeSnapshotPayload(data)
  const reader = new SnapshotReader()
  reader.feed(bytes)
  const store = bytes.length === 0 ? new Store() : reader.finish()
  if (store.view().index < index) store.apply(index, decode(NO_BYTES, store.view()))
  return store
}

/**
 * Returns the labels of the object's current spec and of its previous spec, which a rollback would
 * restore. Clients tag each spec that they write with a unique label.
 */
function findWritten(
  view: View,
  kind: Kind,
  name: string,
): { readonly label: string; readonly previous: string } {
  const label = findLabel(view, kind, name)
  const [service] = kind === 'service' ? view.services.by('name', name) : []
  const { previousSpec } = service ?? {}
  return { label, previous: previousSpec === undefined ? '' : labelOf({ spec: previousSpec }) }
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex')
}

function hashOf(bytes: Uint8Array): string {
  let hash = 0x811c9dc5
  for (const byte of bytes) hash = Math.imul(hash ^ byte, 0x01000193) >>> 0
  return `${bytes.length}/${hash}`
}
