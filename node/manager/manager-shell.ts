/**
 * The I/O layer around the manager's state machine. It passes data to the consensus thread, calls
 * other managers over gRPC, and serves the streams of agents. It offers the rest of the daemon a
 * promise-based interface. All decisions are made by the pure code in the top-level folder
 * `manager/`.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { isCode, SwarmError } from '../../lib/errors.ts'
import { systemRandom } from '../../lib/io/random.ts'
import type { Log } from '../../lib/log.ts'
import type { MainEvent, MemberState } from '../../manager/consensus/consensus-interface.ts'
import { HAND_OVER_MS } from '../../manager/digest-watch.ts'
import { sliceEvent } from '../../manager/event-slices.ts'
import { handleWrite, newLoops } from '../../manager/handlers.ts'
import { Manager } from '../../manager/manager.ts'
import type { ManagerInput, ManagerOutput, SessionInput } from '../../manager/manager-interface.ts'
import { newStopped, newStopping } from '../../manager/refusals.ts'
import type { Change } from '../../manager/store/change.ts'
import { Runner } from '../../manager/store/runner.ts'
import type { View } from '../../manager/store/view.ts'
import type { SubscribeOptions, Subscription } from '../../manager/store/watch.ts'
import { WorkBudget } from '../../manager/store/work-budget.ts'
import { findDowngrade } from '../../manager/versions.ts'
import {
  controlService,
  type RelayReply,
  type RelayRequest,
  type WriteReply,
  type WriteRequest,
} from '../../proto/gen/control.ts'
import type { AgentCommand, AgentMessage, SessionMessage } from '../../proto/gen/dispatcher.ts'
import type { QuorumStatus } from '../../proto/gen/notify.ts'
import type { Member } from '../../proto/gen/types.ts'
import { type Channel, newChannel, newClient } from '../../proto/grpc.ts'
import type { BidiStream, Client } from '../../proto/rpc.ts'
import type { LoopPart, MainLoop, RoundTime } from '../io/main-loop.ts'
import { credentialsOf, type TransportIdentity } from '../io/node-tls.ts'
import { StreamSender } from '../io/stream-sender.ts'
import { systemStopwatch } from '../jobs/stopwatch.ts'
import type { ConsensusPort } from './consensus-port.ts'
import { MemberLists } from './member-lists.ts'
import { ForwardCall } from './write-forwarding.ts'

/**
 * The timeout for two kinds of calls to another manager: forwarding a command for an agent, and
 * fetching that manager's state hash.
 */
const PEER_DEADLINE_MS = 10_000
/**
 * The timeout for forwarding agents' heartbeats to the leader. It is long enough for a busy leader
 * to answer, and for an election to replace a dead one.
 */
const RELAY_DEADLINE_MS = 3_000
/**
 * A connection to another manager is pinged after being idle this long. It is closed if no reply
 * arrives within `KEEPALIVE_TIMEOUT_MS`. That timeout must give a busy manager time to reply,
 * because reconnecting would only add to its load.
 */
const KEEPALIVE_MS = 2_000
const KEEPALIVE_TIMEOUT_MS = 5_000
const CONNECT_INTERVAL_MS = 1_000
const POLL_MS = 20

export type ManagerShellOptions = {
  readonly raftId: number
  readonly nodeId: string
  readonly epoch: number
  /** Returns the addresses of the other managers that this node knows. */
  readonly listManagers: () => readonly string[]
  readonly loop: MainLoop
  readonly log: Log
  readonly identity: () => TransportIdentity
  readonly onFatal: (error: unknown) => void
  readonly onMembers: (members: readonly MemberState[]) => void
  /** Takes what another manager says about the quorum in its answer to a probe. */
  readonly onQuorum: (raftId: number, status: QuorumStatus) => void
}

type Waiter<T> = { readonly resolve: (value: T) => void; readonly reject: (error: unknown) => void }
type Stream = BidiStream<AgentMessage, SessionMessage>
type Link = { readonly channel: Channel; readonly client: Client<typeof controlService> }

export class ManagerShell implements LoopPart {
  readonly runner: Runner
  #options: ManagerShellOptions
  #manager: Manager
  #port: ConsensusPort | undefined
  readonly #memberLists: MemberLists
  /** Pending events from the consensus thread. */
  #events: MainEvent[] = []
  #sequence = 0
  #writes = new Map<number, Waiter<WriteReply>>()
  #reads = new Map<number, Waiter<View>>()
  #relays = new Map<number, Waiter<RelayReply>>()
  #commands = new Map<number, Waiter<boolean>>()
  #digests = new Map<number, Waiter<Uint8Array>>()
  #sessions = new Map<number, SessionEnd>()
  /** The connections to other managers, by address. */
  #channels = new Map<string, Link>()
  /**
   * The open gRPC calls that forward writes to the leader. The set can include calls that accept no
   * more writes, and stay open only to receive outstanding replies.
   */
  #forwards = new Set<ForwardCall>()
  #watchers = new Set<(changes: readonly Change[] | undefined, view: View) => void>()
  /**
   * When to next check the connections to the other managers, in milliseconds on the monotonic
   * clock.
   */
  #connectMs = 0
  #isClosed = false

  constructor(options: ManagerShellOptions) {
    this.#options = options
    const time = options.loop.now()
    this.runner = new Runner(systemStopwatch, options.log, () => this.#manager.latestView())
    this.#manager = new Manager({
      raftId: options.raftId,
      random: systemRandom,
      log: options.log,
      handle: handleWrite,
      loops: newLoops,
      runner: this.runner,
      budget: new WorkBudget(systemStopwatch),
      now: time,
    })
    this.#memberLists = new MemberLists({
      ...options,
      onAnswer: (input) => {
        if (!this.#isClosed) this.#port?.push(input)
        options.loop.wake()
      },
    })
  }

  /** Attaches the consensus thread. Its events may start arriving immediately. */
  attach(port: ConsensusPort): void {
    this.#port = port
    // A new member knows no other members. Ask now, so that the leader's first call is accepted.
    this.#memberLists.ask()
    this.#options.loop.add(this)
    this.#options.loop.wake()
  }

  /**
   * Queues events from the consensus thread. The main loop processes them in order, over several
   * iterations if necessary.
   */
  events(events: readonly MainEvent[]): void {
    for (const event of events) this.#events.push(...sliceEvent(event))
    this.#options.loop.wake()
  }

  round(time: RoundTime): void {
    this.#manager.tick(time)
    this.#connectMembers(time.monotonicMs)
    for (const call of this.#forwards) call.tick(time.monotonicMs)
    this.#stepEvents(time)
    for (
      let outputs = this.#manager.ready();
      outputs !== undefined;
      outputs = this.#manager.ready()
    )
      for (const output of outputs) this.#apply(output)
    this.#port?.flush(time)
  }

  /**
   * Keeps a connection open to every other manager, because any of them may become the leader.
   * After a failover, thousands of agents connect to the new leader at once. If this manager
   * connected only then, it would wait behind them and could not forward heartbeats in the
   * meantime.
   */
  #connectMembers(nowMs: number): void {
    if (nowMs < this.#connectMs) return
    this.#connectMs = nowMs + CONNECT_INTERVAL_MS
    const { members } = this.#manager.status()
    for (const member of members)
      if (member.raftId !== this.#options.raftId) this.#link(member).channel.connect()
    this.#dropLinks(members)
  }

  /** Closes connections to managers that were removed or have a new address. */
  #dropLinks(members: readonly Member[]): void {
    const keys = new Set(members.map(linkKeyOf))
    for (const [key, { channel }] of this.#channels) {
      if (keys.has(key)) continue
      channel.close()
      this.#channels.delete(key)
    }
  }

  /**
   * Applies committed log entries until the main loop's time slice is used up. The remaining
   * entries are applied in later iterations of the loop.
   */
  #stepEvents({ isOver }: RoundTime): void {
    let event = this.#events.shift()
    for (; event !== undefined; event = isOver() ? undefined : this.#events.shift()) {
      this.#manager.step({ kind: 'event', event })
      if (event.kind === 'members' || event.kind === 'role') this.#membersChanged()
    }
    if (this.#events.length > 0) this.#options.loop.wake()
  }

  #membersChanged(): void {
    const { members, leaderId } = this.#manager.status()
    this.#options.onMembers(members)
    // When the leader changes, cancel the requests that were forwarded to the old leader. If the
    // old leader is partitioned, those requests would otherwise hang until they time out.
    for (const call of this.#forwards)
      if (leaderId !== 0 && call.to !== leaderId) call.cancel(LEADER_GONE)
  }

  view(): View {
    return this.#manager.view()
  }

  status(): ReturnType<Manager['status']> {
    return this.#manager.status()
  }

  metrics(): { readonly snapshotsInstalled: number; readonly commit: number } {
    return this.#port?.metrics() ?? { snapshotsInstalled: 0, commit: 0 }
  }

  write(request: WriteRequest, isForwarded = false): Promise<WriteReply> {
    return this.#ask(this.#writes, (id) => ({ kind: 'write', id, request, isForwarded }))
  }

  /**
   * Returns a view of the cluster's state. It contains every write that was acknowledged before
   * this call.
   */
  read(): Promise<View> {
    return this.#ask(this.#reads, (id) => ({ kind: 'read', id }))
  }

  relay(request: RelayRequest): Promise<RelayReply> {
    return this.#ask(this.#relays, (id) => ({ kind: 'relay', id, request }))
  }

  /**
   * Returns the hash of this manager's state as of log entry `index`, or an empty array if it is
   * unknown. Managers compare these hashes to detect divergence.
   */
  digest(index: number): Promise<Uint8Array> {
    return this.#ask(this.#digests, (id) => ({ kind: 'digest-asked', id, index }))
  }

  probed(raftId: number): void {
    this.#manager.step({ kind: 'probed', raftId })
  }

  /** Sends a command to a node's agent. Returns whether the agent received it. */
  command(nodeId: string, command: AgentCommand, hops = 0): Promise<boolean> {
    return this.#ask(this.#commands, (id) => ({ kind: 'command', id, nodeId, command, hops }))
  }

  watch(onChanges: (changes: readonly Change[] | undefined, view: View) => void): () => void {
    this.#watchers.add(onChanges)
    return () => this.#watchers.delete(onChanges)
  }

  /** Subscribes to future changes to the cluster state. Each log entry produces one event. */
  subscribe(options: SubscribeOptions): Subscription {
    return this.#manager.feed.subscribe(options)
  }

  /** Serves an agent's session stream until either side closes it. */
  async session(nodeId: string, peerAddr: string, stream: Stream): Promise<void> {
    const session = ++this.#sequence
    const end = new SessionEnd(stream)
    this.#sessions.set(session, end)
    const step = (input: SessionInput): void => this.#step({ kind: 'session', input })
    step({ kind: 'opened', session, nodeId, peerAddr })
    end.onBlocked = (isBlocked) => step({ kind: isBlocked ? 'blocked' : 'drained', session })
    try {
      await Promise.race([end.closed, this.#read(session, stream, step)])
    } finally {
      if (this.#sessions.delete(session)) step({ kind: 'closed', session })
    }
  }

  /**
   * Transfers Raft leadership to another manager if this one is the leader. Gives up if nobody
   * takes over within two seconds.
   */
  async handOver(): Promise<void> {
    if (!this.#manager.isLeading || this.#manager.status().members.length < 2) return
    this.#step({ kind: 'stop' })
    await this.#untilNotLeading()
  }

  /** Transfers Raft leadership, closes the agents' sessions, and answers all pending requests. */
  async close(): Promise<void> {
    await this.handOver()
    this.#isClosed = true
    this.#options.loop.remove(this)
    const over = newStopping()
    for (const end of this.#sessions.values()) end.close(over)
    this.#sessions = new Map()
    // The manager is shutting down, so pending writes must fail. `#manager` creates the errors,
    // because no other object knows which writes are safe to retry.
    this.#manager.step({ kind: 'close' })
    for (const output of this.#manager.ready() ?? [])
      if (output.kind === 'answer') this.#apply(output)
    for (const waiting of [this.#reads, this.#relays, this.#commands, this.#digests])
      for (const waiter of waiting.values()) waiter.reject(over)
    for (const call of this.#forwards) call.cancel(newStopped())
    for (const { channel } of this.#channels.values()) channel.close()
    await this.#port?.close()
  }

  /** Switches to the node's renewed certificate for new connections to managers. */
  renewed(): void {
    this.#port?.setIdentity(this.#options.identity())
    for (const call of this.#forwards) call.end()
    for (const { channel } of this.#channels.values()) channel.close()
    this.#channels = new Map()
  }

  async #untilNotLeading(): Promise<void> {
    for (let waited = 0; waited < HAND_OVER_MS && this.#manager.isLeading; waited += POLL_MS)
      await delay(POLL_MS)
  }

  async #read(session: number, stream: Stream, step: (input: SessionInput) => void): Promise<void> {
    for await (const message of stream) step({ kind: 'received', session, message })
  }

  /** Passes an input to the manager, and wakes the main loop to carry out the result. */
  #step(input: ManagerInput): void {
    this.#manager.step(input)
    this.#options.loop.wake()
  }

  #ask<T>(waiting: Map<number, Waiter<T>>, newInput: (id: number) => ManagerInput): Promise<T> {
    if (this.#isClosed) return Promise.reject(newStopping())
    const id = ++this.#sequence
    return new Promise((resolve, reject) => {
      waiting.set(id, { resolve, reject })
      this.#step(newInput(id))
    })
  }

  #apply(output: ManagerOutput): void {
    switch (output.kind) {
      case 'consensus':
        this.#port?.push(output.input)
        break
      case 'answer':
        settle(this.#writes, output.id, output.outcome)
        break
      case 'read-answer':
        settle(
          this.#reads,
          output.id,
          output.outcome instanceof SwarmError ? output.outcome : this.#manager.view(),
        )
        break
      case 'relay-answer':
        settle(this.#relays, output.id, output.outcome)
        break
      case 'command-answer':
        settle(this.#commands, output.id, output.isDelivered)
        break
      case 'forward':
        this.#forward(output.id, output.to, output.request)
        break
      case 'relay':
        this.#relayTo(output.id, output.to, output.request)
        break
      case 'pass':
        this.#forwardCommand(output)
        break
      case 'send':
        this.#sessions.get(output.session)?.send(output.message)
        break
      case 'close': {
        const end = this.#sessions.get(output.session)
        this.#sessions.delete(output.session)
        end?.close(output.reason)
        break
      }
      case 'ask-digest':
        this.#askDigest(output.to, output.index)
        break
      case 'probe':
        this.#probe(output.to)
        break
      case 'ask-members':
        this.#memberLists.ask()
        break
      case 'digest-answer':
        settle(this.#digests, output.id, output.digest)
        break
      case 'fatal':
        this.#options.onFatal(new Error(output.reason))
        break
      case 'applied':
        this.#endIfDowngraded(output)
        for (const watcher of this.#watchers)
          watcher(output.isReset ? undefined : output.changes, this.#manager.view())
        break
      default:
        output satisfies never
    }
  }

  /**
   * Exits the process if a newer version of tsswarm has written to the cluster's state. This older
   * version would not understand the new data and would lose it.
   */
  #endIfDowngraded(output: Extract<ManagerOutput, { readonly kind: 'applied' }>): void {
    if (!output.isReset && !output.changes.some(({ table }) => table === 'clusters')) return
    const reason = findDowngrade(this.#manager.view())
    if (reason !== undefined) this.#options.onFatal(new Error(reason))
  }

  #client(member: Member): Client<typeof controlService> {
    return this.#link(member).client
  }

  #probe(to: Member): void {
    const { raftId, onQuorum } = this.#options
    void this.#client(to)
      .probe({ raftId }, { deadlineMs: PEER_DEADLINE_MS })
      .then(
        ({ quorum }) => quorum,
        // A manager that the others have removed or demoted has no leader, but the swarm has one.
        (error) =>
          isCode(error, 'permission-denied') ? { hasLeader: true, loss: undefined } : undefined,
      )
      .then((quorum) => quorum && onQuorum(to.raftId, quorum))
  }

  #link(member: Member): Link {
    const key = linkKeyOf(member)
    return this.#channels.getOrInsertComputed(key, () => {
      const channel = newChannel(member.addr, {
        credentials: credentialsOf(this.#options.identity(), member.nodeId),
        keepaliveTimeMs: KEEPALIVE_MS,
        keepaliveTimeoutMs: KEEPALIVE_TIMEOUT_MS,
      })
      return { channel, client: newClient(channel, controlService) }
    })
  }

  #forward(id: number, to: Member, request: WriteRequest): void {
    this.#forwardCall(to).send(id, request, this.#options.loop.now().monotonicMs)
  }

  #forwardCall(to: Member): ForwardCall {
    for (const call of this.#forwards) if (call.to === to.raftId && call.isOpen) return call
    const call = new ForwardCall({
      to: to.raftId,
      stream: this.#client(to).forward(),
      onDone: (id, outcome) => this.#step({ kind: 'forward-done', id, outcome }),
      onEnd: () => this.#forwards.delete(call),
    })
    this.#forwards.add(call)
    return call
  }

  #relayTo(id: number, to: Member, request: RelayRequest): void {
    const done = (reply: RelayReply | undefined): void =>
      this.#step({ kind: 'relay-done', id, reply })
    this.#client(to)
      .relay(request, { deadlineMs: RELAY_DEADLINE_MS })
      .then(done, () => done(undefined))
  }

  #askDigest(to: Member, index: number): void {
    const done = (digest: Uint8Array | undefined): void => {
      this.#step({ kind: 'digest-done', raftId: to.raftId, index, digest })
    }
    this.#client(to)
      .digest({ index }, { deadlineMs: PEER_DEADLINE_MS })
      .then(
        (reply) => done(reply.digest),
        () => done(undefined),
      )
  }

  #forwardCommand(output: Extract<ManagerOutput, { readonly kind: 'pass' }>): void {
    const { id, to, nodeId, command, hops } = output
    const done = (isDelivered: boolean): void => this.#step({ kind: 'pass-done', id, isDelivered })
    this.#client(to)
      .command({ nodeId, command, hops }, { deadlineMs: PEER_DEADLINE_MS })
      .then(
        (reply) => done(reply.delivered),
        () => done(false),
      )
  }
}

/**
 * The manager's end of an agent's session stream. It sends messages in order, and reports when the
 * agent reads too slowly.
 */
class SessionEnd {
  readonly closed: Promise<void>
  onBlocked: (isBlocked: boolean) => void = () => undefined
  #sender: StreamSender<SessionMessage>
  #end: Waiter<void> | undefined

  constructor(stream: Stream) {
    this.#sender = new StreamSender(stream, (isBlocked) => this.onBlocked(isBlocked))
    this.closed = new Promise((resolve, reject) => {
      this.#end = { resolve, reject }
    })
    // Prevents an unhandled rejection, which would end the process, if the session ends while
    // nobody awaits `closed`.
    this.closed.catch(() => undefined)
  }

  send(message: SessionMessage): void {
    this.#sender.send(message)
  }

  close(reason: SwarmError | undefined): void {
    if (reason === undefined) this.#end?.resolve()
    else this.#end?.reject(reason)
  }
}

function linkKeyOf({ nodeId, addr }: Member): string {
  return `${nodeId}@${addr}`
}

function settle<T>(waiting: Map<number, Waiter<T>>, id: number, outcome: T | SwarmError): void {
  const waiter = waiting.get(id)
  waiting.delete(id)
  if (outcome instanceof SwarmError) waiter?.reject(outcome)
  else waiter?.resolve(outcome)
}

const LEADER_GONE: SwarmError = new SwarmError(
  'unavailable',
  'the leader changed before it answered, outcome unknown',
)
