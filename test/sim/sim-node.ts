/**
 * Simulates one host in the cluster. It runs a daemon's production code: consensus and its log, the
 * manager and the agent. Simulated events replace a real node's threads, network connections and
 * container runtime. Only the disk and the containers survive a daemon crash. A power failure kills
 * the containers too.
 */
import { Agent, type AgentOutput, type FencedTask } from '../../agent/agent.ts'
import type { NetworkUpdate } from '../../agent/networks.ts'
import { isDiskError } from '../../lib/disk.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { SeededRandom } from '../../lib/random.ts'
import { isValidAt } from '../../manager/ca/certificate-life.ts'
import { Consensus } from '../../manager/consensus/consensus.ts'
import type {
  ConsensusInput,
  MainEvent,
  Persist,
} from '../../manager/consensus/consensus-interface.ts'
import { loadSnapshot, Persister } from '../../manager/consensus/persist.ts'
import { TICK_MS } from '../../manager/consensus/raft-config.ts'
import { handleWrite, newLoops } from '../../manager/handlers.ts'
import { Manager } from '../../manager/manager.ts'
import type { ManagerOutput } from '../../manager/manager-interface.ts'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import type { Message } from '../../manager/raft/message.ts'
import { findDowngrade } from '../../manager/versions.ts'
import { openWal } from '../../manager/wal/wal.ts'
import { listManagersToAsk } from '../../node/membership/managers-to-ask.ts'
import type { RaftMembers, RelayReply, WriteReply, WriteRequest } from '../../proto/gen/control.ts'
import type { AgentMessage, ManagerAddress, SessionMessage } from '../../proto/gen/dispatcher.ts'
import { TaskStateNumber } from '../../proto/gen/types.ts'
import { type Caller, callNode } from './call.ts'
import { describeRoots, knows, type SimCertificate } from './certificate.ts'
import type { Held } from './checkers/reporters.ts'
import { SealChecker } from './checkers/seals.ts'
import { SimDisk, SimulatedCrash } from './disk.ts'
import { addressOfHost, describeHost } from './host.ts'
import { admit, Life } from './life.ts'
import type { ContainersCopy, SimRuntime } from './runtime.ts'
import { HeardOf } from './stranger.ts'
import { Threads } from './threads.ts'
import type { VolumeHost } from './volumes/host.ts'
import type { World } from './world.ts'

const KEYS = { currentId: 1, keys: new Map([[1, new Uint8Array(32).fill(7)]]) }
const CLUSTER_ID = 'simulated'
const AGENT_STATE = 'agent/state'
const PEER_DEADLINE_MS = 2_000
/** How long a stopping daemon has to exit before it is killed. */
const STOP_MAX_MS = 10_000
/**
 * The maximum time for a node to leave the cluster. It must stop its containers first, which can
 * take their full grace period.
 */
const LEAVE_MAX_MS = 40_000
/** How long the simulated kernel takes to apply new network tables. */
const KERNEL_MS = 100
/** How often the node checks its role and certificate, in ticks. Matches `node/node.ts`. */
const LOOK_TICKS = 1_000 / TICK_MS
/** How often the node reports its description to its manager, in ticks. Matches `node/main.ts`. */
const DESCRIBE_TICKS = 20 * LOOK_TICKS
/**
 * How much the log must grow before a node takes another snapshot. The values are small, so that
 * even short runs take snapshots.
 */
const SNAPSHOT_INTERVAL = { entries: 200, bytes: 1 << 20, keepEntries: 20 }
const SEGMENT_BYTES = 32 * 1024

/** The daemon's in-memory state, which is lost in a crash. */
type Daemon = {
  readonly instance: number
  readonly agent: Agent
  readonly life: Life
  ticks: number
  /** The simulated time of the main thread's last tick. */
  tickedMs: number
  /** The cancel function for each operation in progress, by operation id. */
  readonly cancels: Map<number, () => void>
  isStopping: boolean
  /** Called when the node has left the cluster. */
  left: (() => void) | undefined
  /** Called when the daemon of a host that shuts down has ended. */
  off?: () => void
  consensus: Consensus | undefined
  manager: Manager | undefined
  persister: Persister | undefined
  /**
   * The simulated message channel between the consensus thread and the main thread; undefined if
   * the node is not a manager.
   */
  threads: Threads | undefined
  /**
   * A progress counter that the main thread increments regularly and reports to the consensus
   * thread. If it stops increasing, the main thread is stalled.
   */
  mainRounds: number
  /** Log changes that are currently being written to disk. */
  unsaved: readonly Persist[]
  /** The queue of Raft log changes that are waiting for the current disk write to finish. */
  unwritten: readonly Persist[]
  isWriting: boolean
}

/** The points in a manager's work where a fault can kill its process. */
export const CRASH_POINTS = [
  'before applying',
  'after applying',
  'before answering',
  'after answering',
] as const

/** The manager at the other end of a session, and the session number that it assigned. */
type Stream = { readonly at: SimNode; readonly held: number }

export class SimNode {
  readonly id: string
  readonly addr: string
  readonly raftAddr: string
  readonly disk: SimDisk
  readonly runtime: SimRuntime
  readonly volumes: VolumeHost
  /** The keeper's leases. They outlast the daemon. */
  leases: readonly FencedTask[] = []
  /** The node's Raft id, as stored in its data directory; 0 if the node is not a manager yet. */
  raftId = 0
  /**
   * The manager addresses that the node has stored on disk. They come from the join response
   * initially, and later from the Raft log or from sessions.
   */
  managers: readonly ManagerAddress[] = []
  /** All manager addresses that the agent ever received, including those it has since forgotten. */
  readonly heardOf: HeardOf = new HeardOf()
  /**
   * The generation number of the Raft group that this node's data belongs to. Each
   * `--force-new-cluster` creates a group with a higher number.
   */
  epoch = 1
  /**
   * The epoch (generation number) of the Raft group that replaced this node's group after
   * `--force-new-cluster`. It is 0 until the node learns of the replacement. The value is stored on
   * disk.
   */
  shutOutBy = 0
  /** The certificate on disk; undefined before the node has joined. */
  claims: SimCertificate | undefined
  #world: World
  #random: SeededRandom
  #log: Log
  #daemon: Daemon | undefined
  #starts = 0
  #managerStarts = 0
  #sequence = 0
  #writes = new Map<number, Caller<WriteReply>>()
  #reads = new Map<number, Caller<number>>()
  #isPumping = false
  #relayCalls = new Map<number, Caller<RelayReply>>()
  /** This manager's sessions with agents, by session number. */
  #held = new Map<number, Held>()
  /** Whether this host is a clone: a second host with the same identity as another. */
  isClone = false
  /**
   * The agent's current session with the manager `at`. The session has two independent ids: the
   * manager assigned `held`, and the agent assigned `own`.
   */
  #session: (Stream & { readonly own: number }) | undefined
  /** The manager of the agent's last session. */
  #lastAt: SimNode | undefined
  #isJoint = false
  /**
   * The queue of work that is waiting for the paused process to resume; undefined if the process is
   * not paused.
   */
  #stopped: (() => void)[] | undefined
  /** Numbers the pauses of the process. A resume timer acts only if its pause is the latest. */
  #pauses = 0
  /**
   * Set to true to block the port on which this manager accepts agent sessions and calls from other
   * nodes. Its Raft port stays open.
   */
  isControlClosed = false
  /** The main thread is stalled until this simulated time. The consensus thread keeps running. */
  mainStalledUntilMs = 0
  /**
   * The main thread will stall for this many ms when it next proposes a Raft entry; 0 for no stall.
   */
  stallAtProposalMs = 0
  /** The simulated time at which an injected hang of the Raft log's disk ends. */
  diskHungUntilMs = 0
  /**
   * If nonzero, the next full task list that a manager sends to this agent arrives twice. The value
   * is the delay of the duplicate.
   */
  repeatSetMs = 0
  /**
   * Extra latency for this agent's messages, in milliseconds. It is reset when the agent's session
   * breaks.
   */
  sessionLateMs = 0
  /**
   * If true, the next task list that a manager sends to this agent is dropped, and the session
   * breaks at that moment.
   */
  isSetLost = false
  /** Called with each state that the agent saves. */
  onAgentSaved: ((state: Uint8Array) => void) | undefined
  /**
   * The mean sync latency while a fault slows down this node's disk, in milliseconds. It is ignored
   * if it is lower than the normal latency.
   */
  diskSlowMs = 0
  /** Whether the agent cannot save its state, because the disk is full. */
  isAgentBlocked = false
  /**
   * The point in the manager's work where the process will crash next; undefined if no crash is
   * planned.
   */
  crashPoint: (typeof CRASH_POINTS)[number] | undefined
  /** The version that the node reports: the newest cluster version that its software supports. */
  version: number = CLUSTER_VERSION
  /**
   * How far the host's wall clock is ahead of the correct time. It is negative if the clock is
   * behind.
   */
  wallOffsetMs = 0
  /**
   * The host's drifting clock:
   * - `speed` is its current rate.
   * - `setMs` is the simulated time of the last rate change.
   * - `showedMs` is the clock's reading at that time.
   */
  #clock = { speed: 1, setMs: 0, showedMs: 0 }

  constructor(
    world: World,
    id: string,
    options: {
      readonly random: SeededRandom
      readonly log: Log
      readonly runtime: SimRuntime
      readonly volumes: VolumeHost
    },
  ) {
    this.#world = world
    this.id = id
    this.addr = `${id}:2377`
    this.raftAddr = `${id}:7946`
    this.#random = options.random
    this.#log = options.log
    this.runtime = options.runtime
    this.volumes = options.volumes
    this.volumes.onChange = () => this.#whenAwake(() => this.describe())
    const seals = new SealChecker()
    this.disk = new SimDisk({
      random: options.random.split('disk'),
      observe: (operation, path, bytes) => {
        for (const problem of seals.observe(operation, path, bytes)) world.violation(problem)
      },
    })
    this.disk.makeDirectory('agent')
    this.disk.syncDirectory('')
  }

  get role(): 'worker' | 'manager' {
    return this.claims?.role ?? 'worker'
  }

  get hasLog(): boolean {
    if (!this.disk.list('').includes('raft')) return false
    return this.disk.list('raft').some((name) => name.endsWith('.segment'))
  }

  get isUp(): boolean {
    return this.#daemon !== undefined
  }

  /** Whether the daemon is in the middle of shutting down or of leaving the cluster. */
  get isStopping(): boolean {
    return this.#daemon?.isStopping === true
  }

  get manager(): Manager | undefined {
    return this.#daemon?.manager
  }

  get consensus(): Consensus | undefined {
    return this.#daemon?.consensus
  }

  /** The unique name of the agent's current process, or of its next process if none is running. */
  get instance(): string {
    return this.#instanceName(this.#daemon?.instance ?? this.#starts + 1)
  }

  #instanceName(start: number): string {
    return `${this.id}-${start}${this.isClone ? '-clone' : ''}`
  }

  get agent(): Agent | undefined {
    return this.#daemon?.agent
  }

  /**
   * The simulated time at which the main thread last ran its periodic timer. The checkers use it as
   * a lower bound for what the manager believes the time to be.
   */
  get tickedMs(): number {
    return this.#daemon?.tickedMs ?? 0
  }

  /** Starts the daemon from its on-disk state. If startup fails, the daemon exits immediately. */
  boot(): void {
    this.guard(() => this.#boot())
  }

  #boot(): void {
    const instance = ++this.#starts
    const agent = new Agent({
      nodeId: this.id,
      bootId: 'boot',
      instance: this.#instanceName(instance),
      random: this.#random.split(`agent-${instance}`),
      log: this.#log,
      state: this.#loadAgentState(),
      now: this.#now(),
    })
    this.isAgentBlocked = false
    this.#daemon = {
      instance,
      agent,
      life: new Life(this.#world, this, this.#random.split(`life-${instance}`)),
      ticks: 0,
      tickedMs: this.#world.schedule.nowMs,
      cancels: new Map(),
      isStopping: false,
      left: undefined,
      consensus: undefined,
      manager: undefined,
      persister: undefined,
      threads: undefined,
      mainRounds: 0,
      unsaved: [],
      unwritten: [],
      isWriting: false,
    }
    const isMember = this.role === 'manager' && this.raftId !== 0 && this.shutOutBy === 0
    if (isMember && this.hasLog) this.startManager()
    this.runtime.onExit = (exit) =>
      this.#whenAwake(() => {
        agent.step({ kind: 'exited', exit })
        this.#pump()
      })
    agent.step({ kind: 'managers', managers: this.managers })
    if (this.runtime.listRunning().length > 0) this.#world.reached('A3')
    this.runtime.whenListed((list) => {
      if (this.#daemon?.agent !== agent) return
      agent.step({ kind: 'containers', list })
      this.#pump()
    })
    this.describe()
    this.#tickLater(instance)
  }

  /** Makes the agent report its host's description and the root certificates that it trusts. */
  describe(): void {
    this.#daemon?.agent.step({
      kind: 'described',
      description: {
        ...describeHost(this.id, this.#world.random.split(`host ${this.id}`)),
        version: this.version,
        volumeSupport: this.volumes.describe(),
        trustRootPem: this.claims === undefined ? '' : describeRoots(this.claims),
      },
    })
    this.#pump()
  }

  /**
   * Starts the manager components on this node: Raft, the write-ahead log and the object store. The
   * agent keeps running. A disk error during this startup makes the daemon exit.
   */
  startManager(): void {
    this.guard(() => this.#startManager())
  }

  #startManager(): void {
    const daemon = this.#daemon
    if (daemon === undefined || daemon.consensus !== undefined) return
    const start = ++this.#managerStarts
    const opened = openWal(this.disk, 'raft', {
      identity: { clusterId: CLUSTER_ID, raftId: this.raftId },
      keys: KEYS,
      random: this.#random.split(`wal-${start}`),
      segmentBytes: SEGMENT_BYTES,
    })
    daemon.persister = new Persister(opened.wal)
    daemon.manager = new Manager({
      raftId: this.raftId,
      random: this.#random.split(`manager-${start}`),
      log: this.#log,
      handle: handleWrite,
      loops: newLoops,
      now: { ...this.#managerNow() },
    })
    daemon.consensus = new Consensus({
      raftId: this.raftId,
      random: this.#random.split(`raft-${start}`),
      log: this.#log,
      hardState: opened.hardState,
      entries: opened.entries,
      snapshot: loadSnapshot(opened),
      snapshotInterval: SNAPSHOT_INTERVAL,
      messageBytesMax: this.#world.rates.messageBytes,
      committedBytesMax: this.#world.rates.committedBytes,
    })
    daemon.threads = this.#newThreads(daemon, this.#random.split(`threads-${start}`))
    this.#world.checkers.opened(this, opened)
    this.#askForMembers()
    this.#pump()
  }

  #newThreads(daemon: Daemon, random: SeededRandom): Threads {
    const { consensus } = daemon
    return new Threads(
      {
        nowMs: () => this.#monotonicMs(),
        after: (ms, work) => this.#after(ms, work),
        stalledMs: () => Math.max(0, this.mainStalledUntilMs - this.#world.schedule.nowMs),
        isLeader: () => consensus?.status().role === 'leader',
        send: (message) => this.#sendRaft(message),
        toMain: (events) => this.#readEvents(daemon, events),
        toThread: (inputs) => {
          this.guard(() => {
            for (const input of inputs) consensus?.step(input)
          })
          this.#pump()
        },
      },
      { random, turnMeanMs: this.#world.rates.threadTurnMeanMs },
    )
  }

  /** Stops the manager. The agent keeps running. */
  stopManager(): void {
    const daemon = this.#daemon
    if (daemon === undefined) return
    daemon.threads?.close()
    this.#endManager(daemon)
    daemon.threads = undefined
    daemon.consensus = undefined
    daemon.manager = undefined
    daemon.persister = undefined
    daemon.unsaved = []
    daemon.unwritten = []
    daemon.isWriting = false
  }

  /** Deletes the node's Raft log, so that it can rejoin the Raft group only as a new member. */
  removeLog(): void {
    if (this.disk.list('').includes('raft')) this.disk.restore('raft', new Map())
    this.#world.checkers.replaced(this)
  }

  /**
   * Removes the agent's saved state, and tells the checkers that the agent has forgotten
   * everything.
   */
  removeAgentState(): void {
    this.disk.heal()
    this.disk.restore('agent', new Map())
    this.heardOf.replaced(undefined)
    this.#world.checkers.agentReplaced(this, undefined)
  }

  restoreAgentState(state: Uint8Array): void {
    this.disk.heal()
    this.disk.restore('agent', new Map([[AGENT_STATE, state]]))
    this.heardOf.replaced(state)
    this.#world.checkers.agentReplaced(this, state)
  }

  restoreContainers(copy: ContainersCopy): void {
    const { tasks } = this.#world.checkers.reference.view()
    // A removed task must not run. Treat it as started, so the check for double starts applies.
    const isStartKnown = (taskId: string): boolean =>
      TaskStateNumber[tasks.get(taskId)?.status?.state ?? 'remove'] >= TaskStateNumber.starting
    this.runtime.restoreContainers(copy, isStartKnown)
    this.#world.checkers.containersReplaced(this)
  }

  /** Fails all calls that are waiting for this manager to respond. */
  #endManager(daemon: Daemon): void {
    const gone = new SwarmError('unavailable', 'the manager is gone, outcome unknown')
    const waiting: readonly ((outcome: SwarmError) => void)[] = [
      ...this.#writes.values(),
      ...this.#reads.values(),
    ]
    this.#world.schedule.after(1, () => {
      for (const caller of waiting) caller(gone)
    })
    this.#writes = new Map()
    this.#reads = new Map()
    this.#relayCalls = new Map()
    for (const held of this.#held.values()) {
      this.#world.checkers.session(held, { kind: 'ended' })
      this.#world.schedule.after(1, () => held.node.sessionLost(held.session, this))
    }
    this.#held = new Map()
    if (daemon.consensus !== undefined)
      for (const peer of this.#world.nodes.values()) peer.peerClosed(this.raftId)
  }

  /**
   * Kills the daemon as with SIGKILL. `keep` decides how much unsynced data survives. Containers
   * keep running.
   */
  crash(keep: 'none' | 'some' | 'all'): void {
    if (this.#daemon === undefined) return
    const daemon = this.#daemon
    this.#daemon = undefined
    this.#stopped = undefined
    this.crashPoint = undefined
    daemon.life.end()
    this.heardOf.crashed()
    if (this.disk.crash(keep)) this.#world.reached('D2')
    this.runtime.onExit = undefined
    this.runtime.abandon()
    this.volumes.abandon()
    this.#endManager(daemon)
    if (this.#session !== undefined) {
      const { at, held } = this.#session
      this.#world.schedule.after(1, () => at.heldLost(held))
      this.#session = undefined
    }
  }

  /** Sends a write from a client or a joining node to this manager. */
  write(request: WriteRequest, isForwarded: boolean, caller: Caller<WriteReply>): void {
    const { manager } = this.#daemon ?? {}
    if (manager === undefined) {
      caller(new SwarmError('unavailable', 'no manager here', { retriable: true }))
      return
    }
    const id = ++this.#sequence
    this.#writes.set(id, caller)
    this.#whenAwake(() => {
      manager.step({ kind: 'write', id, request, isForwarded })
      this.#pump()
    })
  }

  /**
   * Requests a linearizable read from this manager. The reply is a log index that covers everything
   * committed before the read began.
   */
  read(caller: Caller<number>): void {
    const { manager } = this.#daemon ?? {}
    if (manager === undefined) {
      caller(new SwarmError('unavailable', 'no manager here', { retriable: true }))
      return
    }
    const id = ++this.#sequence
    this.#reads.set(id, caller)
    this.#whenAwake(() => {
      manager.step({ kind: 'read', id })
      this.#pump()
    })
  }

  receiveRaft(message: Message): void {
    this.#whenAwake(() => this.#receiveRaft(message))
  }

  #receiveRaft(message: Message): void {
    if (this.#daemon?.consensus === undefined || message.to !== this.raftId) return
    const from = this.#world.findByRaftId(message.from)
    if (message.type === 'snapshot') this.#world.snapshots.received(this)
    if (message.type === 'append-response' && from !== undefined)
      this.#world.snapshots.answered(this, from)
    this.guard(() => {
      const consensus = this.#daemon?.consensus
      if (consensus?.admits(message.from, from?.id ?? ''))
        consensus.step({ kind: 'message', message })
    })
    this.#pump()
  }

  peerConnected(raftId: number): void {
    this.#peer(raftId, 'connected')
  }

  peerClosed(raftId: number): void {
    if (raftId !== this.raftId) this.#peer(raftId, 'closed')
  }

  #peer(raftId: number, state: 'connected' | 'closed'): void {
    this.#whenAwake(() => {
      this.#daemon?.consensus?.step({ kind: 'peer', raftId, state })
      this.#pump()
    })
  }

  /**
   * Records that this manager's Raft group is obsolete, because `--force-new-cluster` replaced it.
   * The node then stops acting as a manager.
   */
  shutOut(epoch: number): void {
    if (this.isPaused || this.shutOutBy > 0 || this.consensus === undefined) return
    this.#world.trace(`${this.id} of epoch ${this.epoch} is shut out by epoch ${epoch}`)
    this.shutOutBy = epoch
  }

  get isPaused(): boolean {
    return this.#stopped !== undefined
  }

  /** Pauses the process as with SIGSTOP, and resumes it after `ms`. */
  pause(ms: number): void {
    if (this.#daemon === undefined) return
    this.#stopped ??= []
    const pause = ++this.#pauses
    this.#world.schedule.after(ms, () => {
      if (pause === this.#pauses) this.resume()
    })
  }

  /** Resumes the process as with SIGCONT, and runs the work that was queued during the pause. */
  resume(): void {
    const stopped = this.#stopped ?? []
    this.#stopped = undefined
    const daemon = this.#daemon
    for (const work of stopped) if (this.#daemon === daemon) work()
  }

  /**
   * Runs `work` now, or at the end of the pause if the process is paused. If the process is killed
   * during the pause, the work is lost.
   */
  #whenAwake(work: () => void): void {
    if (this.#stopped === undefined) work()
    else this.#stopped.push(work)
  }

  /** Runs `work` in this process after `ms` milliseconds, unless the process has exited by then. */
  #after(ms: number, work: () => void): void {
    const daemon = this.#daemon
    this.#world.schedule.after(ms, () => {
      if (this.#daemon !== daemon) return
      this.#whenAwake(() => {
        if (this.#daemon === daemon) work()
      })
    })
  }

  /** Crashes the process if a crash is planned for this point in the manager's work. */
  #dieAt(point: (typeof CRASH_POINTS)[number]): void {
    if (this.crashPoint !== point) return
    this.crashPoint = undefined
    this.#world.reached('P2')
    throw new SimulatedCrash(`died ${point}`)
  }

  get bootMs(): number {
    return this.#monotonicMs()
  }

  wallMs(): number {
    return this.#world.wallMs() + this.wallOffsetMs
  }

  /** Reads the node's monotonic clock, which may run fast or slow. */
  #monotonicMs(): number {
    const { speed, setMs, showedMs } = this.#clock
    return showedMs + (this.#world.schedule.nowMs - setMs) * speed
  }

  /** Sets the speed of the node's clock; 1 is normal speed. */
  setClockSpeed(speed: number): void {
    const { nowMs } = this.#world.schedule
    this.#clock = { speed, setMs: nowMs, showedMs: this.#monotonicMs() }
  }

  #tickLater(instance: number): void {
    this.#world.schedule.after(TICK_MS / this.#clock.speed, () => {
      if (this.#daemon?.instance !== instance) return
      if (!this.isPaused) this.#tick()
      this.#tickLater(instance)
    })
  }

  #tick(): void {
    const daemon = this.#daemon
    if (daemon === undefined) return
    const isStalled = this.#isMainStalled()
    if (!isStalled) {
      daemon.mainRounds++
      daemon.tickedMs = this.#world.schedule.nowMs
    }
    this.guard(() => {
      if (!isStalled) daemon.manager?.tick(this.#managerNow())
      daemon.consensus?.step({ kind: 'main-progress', counter: daemon.mainRounds })
      daemon.consensus?.tick()
      if (daemon.persister?.isFull === true) this.#writeLog(daemon)
      if (!isStalled) daemon.agent.tick(this.#now())
      // A daemon periodically checks whether its role must change. Skip this check while the daemon
      // is stopping or leaving the cluster. Also skip it on a clone (a second host with the same
      // identity).
      const isLookDue = !isStalled && !this.isClone && daemon.ticks++ % LOOK_TICKS === 0
      if (isLookDue && !daemon.isStopping) {
        daemon.life.look()
        if (daemon.ticks % DESCRIBE_TICKS === 1 && daemon.ticks > 1) this.describe()
      }
    })
    this.#pump()
  }

  #isMainStalled(): boolean {
    return this.#world.schedule.nowMs < this.mainStalledUntilMs
  }

  #now(): { nowMs: number; wallMs: number; bootMs: number } {
    // The monotonic clock is per host, so a process restart does not reset it.
    const nowMs = this.#monotonicMs()
    return { nowMs, wallMs: this.wallMs(), bootMs: nowMs }
  }

  #managerNow(): { monotonicMs: number; wallMs: number; isOver: () => boolean } {
    return {
      monotonicMs: this.#monotonicMs(),
      wallMs: this.wallMs(),
      isOver: () => false,
    }
  }

  /** Runs the pending actions of the Raft layer, the manager and the agent until none are left. */
  #pump(): void {
    // Guard against reentrancy. A nested call returns immediately and leaves the new effects to the
    // outer loop, so all effects run in order.
    if (this.#isPumping) return
    this.#isPumping = true
    this.guard(() => {
      for (let isBusy = true; isBusy;) {
        const consensus = this.#pumpConsensus()
        const manager = !this.#isMainStalled() && this.#pumpManager()
        const agent = !this.#isMainStalled() && this.#pumpAgent()
        isBusy = consensus || manager || agent
      }
      this.#daemon?.threads?.flush()
    })
    this.#isPumping = false
  }

  /**
   * Runs `work` and handles its errors. A failed assertion in the production code is a violation. A
   * simulated disk failure makes the process exit.
   */
  guard(work: () => void): void {
    try {
      work()
    } catch (error) {
      if (this.#world.isDiskFault(error)) {
        this.#world.trace(`${this.id} ends: ${String(error)}`)
        if (this.disk.isDead) this.#world.reached('P2')
        this.crash('some')
        this.#world.restartLater(this)
        return
      }
      if (this.#world.atlas.takes(this, error)) {
        this.#world.trace(`${this.id} ends, its log is damaged: ${String(error)}`)
        this.crash('all')
        return
      }
      this.#world.violation(
        `${this.id}: ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`,
      )
    }
  }

  #pumpConsensus(): boolean {
    const daemon = this.#daemon
    const ready = daemon?.consensus?.ready()
    if (daemon === undefined || ready === undefined) return false
    this.#world.checkers.stepped(this)
    for (const event of ready.events) {
      this.#world.checkers.event(this, event)
      if (event.kind !== 'members') continue
      this.#world.membersSeen(this, event.members)
      this.#world.snapshots.membersChanged(this, event.members)
    }
    daemon.threads?.tellMain(ready.events)
    daemon.threads?.send(ready.send)
    if (ready.fatal !== undefined) {
      this.#world.trace(`${this.id} ends: ${ready.fatal}`)
      this.crash('all')
      this.#world.restartLater(this)
      return false
    }
    if (ready.persist.some(({ compaction }) => compaction !== undefined))
      this.#world.snapshots.compacted(this)
    this.#world.checkers.appending(this, ready.persist)
    if (ready.persist.length > 0) this.#persist(daemon, ready.persist)
    const isJoint = daemon.consensus?.confState.votersOutgoing.length !== 0
    if (isJoint && !this.#isJoint) this.#joint()
    this.#isJoint = isJoint
    return true
  }

  /** Passes the Raft member list from the manager to the agent, and saves the list. */
  #tellMembers({ agent, manager }: Daemon): void {
    const members = manager?.status().members ?? []
    this.heardOf.told(members)
    agent.step({ kind: 'managers', managers: members })
    if (members.length > 0) this.managers = members
  }

  /**
   * Returns the addresses of the managers that this node contacts to get a certificate or to join
   * the Raft group. The order is the one that a real node uses.
   */
  listManagersToAsk(): readonly string[] {
    const { agent, manager } = this.#daemon ?? {}
    const [ofAgent, members, stored] = [
      agent?.listManagers() ?? [],
      manager?.status().members ?? [],
      this.managers,
    ].map((list) => list.map(({ addr }) => addr))
    return listManagersToAsk(
      { agent: ofAgent ?? [], members: members ?? [], stored: stored ?? [] },
      this.addr,
    )
  }

  #joint(): void {
    this.#world.reached('joint changes')
    const { onJoint } = this.#world
    this.#world.onJoint = undefined
    if (onJoint !== undefined)
      this.#world.schedule.after(0, () => onJoint(this.#world.findLeader() ?? this))
  }

  /**
   * Passes a batch of events to the manager. As in production, the work that they trigger starts
   * only after the whole batch has been delivered.
   */
  #readEvents(daemon: Daemon, events: readonly MainEvent[]): void {
    this.guard(() => {
      for (const event of events) {
        if (event.kind === 'committed') this.#dieAt('before applying')
        daemon.manager?.step({ kind: 'event', event })
      }
      if (events.some(({ kind }) => kind === 'members' || kind === 'role'))
        this.#tellMembers(daemon)
    })
    this.#pump()
  }

  /**
   * Whether this node accepts the other node's certificate. As in TLS, the certificate must be
   * valid by this node's clock and signed by a trusted root.
   */
  #trusts(other: SimNode): boolean {
    return other.claims !== undefined && isValidAt(other.claims, this.wallMs()) && this.knows(other)
  }

  /** Whether the other node's certificate is signed by a root that this node trusts. */
  knows({ claims }: SimNode): boolean {
    return this.claims !== undefined && claims !== undefined && knows(this.claims, claims)
  }

  #sendRaft(message: Message): void {
    this.#world.checkers.sent(this, message)
    const to = this.#world.findByRaftId(message.to)
    if (to === undefined) return
    const isLetIn = to.epoch === this.epoch && this.#trusts(to) && to.#trusts(this)
    const isSent = isLetIn && !this.#world.drops(message)
    if (isSent) this.#world.network.send(this.id, to.id, () => to.receiveRaft(message))
    if (message.type === 'snapshot') {
      if (isSent) this.#world.snapshots.sent(this, to, message.snapshot?.index ?? 0)
      const daemon = this.#daemon
      const consensus = daemon?.consensus
      this.#world.schedule.after(20, () => {
        if (this.#daemon !== daemon || daemon?.consensus !== consensus) return
        // As with the real transport, the leader always learns whether the snapshot was sent
        // successfully.
        const isCut = this.#world.network.isCut(this.id, to.id)
        const outcome = isSent && !isCut ? 'finished' : 'failed'
        this.#daemon?.consensus?.step({ kind: 'snapshot-sent', raftId: message.to, outcome })
        this.#pump()
      })
    }
  }

  /**
   * Queues Raft log changes for writing. If a write is in progress, they are batched into the next
   * write, in order.
   */
  #persist(daemon: Daemon, effects: readonly Persist[]): void {
    daemon.unwritten = [...daemon.unwritten, ...effects]
    if (!daemon.isWriting) this.#writeNext(daemon)
  }

  /**
   * Writes the queued log changes. Each write takes simulated time, and the next one starts when it
   * completes.
   */
  #writeNext(daemon: Daemon): void {
    const { persister, unwritten } = daemon
    daemon.isWriting = unwritten.length > 0
    if (!daemon.isWriting) return
    daemon.unwritten = []
    const hungMs = Math.max(0, this.diskHungUntilMs - this.#world.schedule.nowMs)
    this.#after(hungMs + this.#world.diskDelayMs(this), () => {
      if (daemon.persister !== persister) return
      this.guard(() => {
        persister?.add(unwritten)
        daemon.unsaved = [...daemon.unsaved, ...unwritten]
        this.#writeLog(daemon)
      })
      // Stop if the process died during this write.
      if (this.#daemon !== daemon) return
      this.#writeNext(daemon)
      this.#pump()
    })
  }

  /** Writes the log. If the disk is full, retries later, as the real consensus thread does. */
  #writeLog(daemon: Daemon): void {
    const { persister, consensus } = daemon
    if (persister === undefined || consensus === undefined) return
    const wasFull = persister.isFull
    const sequence = persister.run()
    if (sequence !== undefined) {
      const saved = daemon.unsaved.filter((effect) => effect.sequence <= sequence)
      daemon.unsaved = daemon.unsaved.filter((effect) => effect.sequence > sequence)
      this.#world.checkers.persisted(this, saved)
      consensus.step({ kind: 'persisted', sequence })
    }
    if (persister.isFull !== wasFull) {
      this.#world.trace(`${this.id} disk ${persister.isFull ? 'full' : 'has space'}`)
      consensus.step({ kind: 'disk', isFull: persister.isFull })
    }
  }

  #pumpManager(): boolean {
    const outputs = this.#daemon?.manager?.ready()
    if (outputs === undefined) return false
    for (const output of outputs) this.#carryOut(output)
    return true
  }

  #carryOut(output: ManagerOutput): void {
    switch (output.kind) {
      case 'consensus':
        this.#toConsensus(output.input)
        break
      case 'answer':
        this.#dieAt('before answering')
        settle(this.#writes, output.id, output.outcome)
        this.#dieAt('after answering')
        break
      case 'read-answer':
        settle(this.#reads, output.id, output.outcome)
        break
      case 'relay-answer':
        this.#relayCalls.get(output.id)?.(output.outcome)
        this.#relayCalls.delete(output.id)
        break
      case 'forward':
        this.#callPeer<WriteReply>(
          output.to.raftId,
          (peer, reply) => peer.write(output.request, true, reply),
          (outcome) =>
            this.#daemon?.manager?.step({ kind: 'forward-done', id: output.id, outcome }),
        )
        break
      case 'relay':
        this.#callPeer<RelayReply>(
          output.to.raftId,
          (peer, reply) => peer.relay(output.request, reply),
          (outcome) =>
            this.#daemon?.manager?.step({
              kind: 'relay-done',
              id: output.id,
              reply: outcome instanceof SwarmError ? undefined : outcome,
            }),
        )
        break
      case 'probe':
        this.#callPeer<undefined>(
          output.to.raftId,
          (peer, reply) => peer.probed(this.raftId, reply),
          () => undefined,
        )
        break
      case 'ask-members':
        this.#askForMembers()
        break
      case 'pass':
      case 'command-answer':
      case 'digest-answer':
        break
      case 'ask-digest':
      case 'fatal':
        this.#world.violation(`S8: the state of ${this.id} was found to differ`)
        break
      case 'send':
        this.#sendToAgent(output.session, output.message)
        break
      case 'close': {
        const held = this.#held.get(output.session)
        this.#held.delete(output.session)
        if (held === undefined) break
        this.#world.checkers.session(held, { kind: 'ended' })
        // The agent receives all earlier messages in the session before it learns that the session
        // has ended.
        this.#world.lanes.send(
          `${this.id}/${output.session}/down`,
          { from: this.id, to: held.node.id, lateMs: 0 },
          () => held.node.sessionLost(held.session, this, output.reason === undefined),
        )
        break
      }
      case 'applied':
        this.#dieAt('after applying')
        this.#world.checkers.applied(this)
        this.#endIfDowngraded()
        break
      default:
        output satisfies never
    }
  }

  /**
   * Makes the daemon exit if its version is too old for the cluster, as the real daemon does. The
   * daemon later restarts at the cluster's version, as if an operator had upgraded it.
   */
  #endIfDowngraded(): void {
    const view = this.manager?.view()
    const reason = view && findDowngrade(view, this.version)
    if (reason === undefined) return
    this.#world.trace(`${this.id} ends: ${reason}`)
    this.crash('all')
    this.version = this.#world.clusterVersion
    this.#world.restartLater(this)
  }

  #toConsensus(input: ConsensusInput): void {
    if (input.kind === 'propose' && this.stallAtProposalMs > 0) {
      this.mainStalledUntilMs = this.#world.schedule.nowMs + this.stallAtProposalMs
      this.stallAtProposalMs = 0
      this.#world.trace(`${this.id} stalls with a proposal until ${this.mainStalledUntilMs}`)
    }
    this.#daemon?.threads?.push(input)
  }

  /** Asks the known managers for their members, as `node/manager/member-lists.ts` does. */
  #askForMembers(): void {
    const threads = this.#daemon?.threads
    for (const to of this.listManagersToAsk().flatMap((addr) => this.#world.findByAddr(addr) ?? []))
      if (to !== this)
        callNode<RaftMembers>(
          this.#world,
          { from: this, to, deadlineMs: PEER_DEADLINE_MS },
          (reply) => to.listMembers(this, reply),
          (list) => {
            if (list instanceof SwarmError || list.epoch !== this.epoch) return
            this.#whenAwake(() => {
              if (this.#daemon?.threads !== threads) return
              this.#toConsensus({ kind: 'member-list', list })
              this.#pump()
            })
          },
        )
  }

  listMembers(asker: SimNode, reply: Caller<RaftMembers>): void {
    this.#whenAwake(() => {
      const { manager, epoch } = this
      if (manager === undefined || !this.knows(asker) || !asker.knows(this))
        reply(new SwarmError('unavailable', 'no manager here', { retriable: true }))
      else reply({ epoch, index: manager.view().index, members: manager.status().members })
    })
  }

  /** Answers a reachability probe from another manager. */
  probed(raftId: number, reply: Caller<undefined>): void {
    const { manager } = this.#daemon ?? {}
    this.#whenAwake(() => {
      manager?.step({ kind: 'probed', raftId })
      reply(undefined)
    })
  }

  /** Receives agent heartbeats that another manager forwarded to this one. */
  relay(
    request: Extract<ManagerOutput, { readonly kind: 'relay' }>['request'],
    reply: Caller<RelayReply>,
  ): void {
    const { manager } = this.#daemon ?? {}
    if (manager === undefined) return
    const id = ++this.#sequence
    this.#relayCalls.set(id, reply)
    this.#whenAwake(() => {
      manager.step({ kind: 'relay', id, request })
      this.#pump()
    })
  }

  /**
   * Calls another manager. The caller always gets a response or an error, unless its own process
   * exits.
   */
  #callPeer<T>(
    raftId: number,
    ask: (peer: SimNode, reply: Caller<T>) => void,
    done: (outcome: T | SwarmError) => void,
  ): void {
    const daemon = this.#daemon
    const peer = this.#world.findByRaftId(raftId)
    const finish = (outcome: T | SwarmError): void => {
      if (this.#daemon !== daemon) return
      this.#whenAwake(() => {
        this.guard(() => done(outcome))
        this.#pump()
      })
    }
    if (peer === undefined) {
      this.#world.schedule.after(PEER_DEADLINE_MS, () =>
        finish(new SwarmError('unavailable', 'no answer, outcome unknown')),
      )
      return
    }
    const way = { from: this, to: peer, deadlineMs: PEER_DEADLINE_MS }
    callNode<T>(this.#world, way, (reply) => ask(peer, reply), finish)
  }

  // The following methods handle the sessions between agents and managers.

  #sendToAgent(session: number, message: SessionMessage): void {
    const held = this.#held.get(session)
    if (held === undefined) return
    this.#world.checkers.session(held, { kind: 'sent', body: message.body })
    const way = { from: this.id, to: held.node.id, lateMs: 0 }
    const deliver = (): void => held.node.sessionReceived({ at: this, held: session }, message)
    this.#world.lanes.send(`${this.id}/${session}/down`, way, deliver)
    const isFull = message.body?.kind === 'assignments' && message.body.assignments.full
    const { repeatSetMs } = held.node
    if (!isFull || repeatSetMs === 0) return
    held.node.repeatSetMs = 0
    this.#world.reached('A10')
    this.#world.schedule.after(repeatSetMs, deliver)
  }

  /**
   * Receives a session message from a manager. The manager and the agent each assign an id to a
   * session. `stream` uses the manager's id, because the agent can reuse its ids after a restart.
   */
  sessionReceived(stream: Stream, message: SessionMessage): void {
    this.#whenAwake(() => this.#sessionReceived(stream, message))
  }

  #sessionReceived({ at, held }: Stream, message: SessionMessage): void {
    if (this.#session?.at !== at || this.#session.held !== held) return
    if (this.isSetLost && message.body?.kind === 'assignments') {
      this.isSetLost = false
      this.#world.reached('A10')
      this.breakSession()
      return
    }
    if (message.body?.kind === 'managers') this.heardOf.told(message.body.managers.managers)
    this.#daemon?.agent.step({ kind: 'received', session: this.#session.own, message })
    this.#world.checkers.told(this, message)
    this.#pump()
  }

  /** Called when the manager has closed its end of the agent's stream. */
  sessionLost(session: number, at: SimNode, isClean = false): void {
    this.#whenAwake(() => this.#sessionLost(session, at, isClean))
  }

  #sessionLost(session: number, at: SimNode, isClean: boolean): void {
    if (this.#session?.own !== session || this.#session.at !== at) return
    this.#session = undefined
    this.#daemon?.agent.step({
      kind: 'disconnected',
      session,
      error: isClean ? undefined : new SwarmError('unavailable', 'the session broke'),
    })
    this.#pump()
  }

  get sessionAt(): SimNode | undefined {
    return this.#session?.at
  }

  /**
   * Breaks this agent's session. Messages that the agent has already sent still reach the manager.
   * The manager notices the break only after that.
   */
  breakSession(): void {
    const session = this.#session
    if (session === undefined) return
    const { own, at, held } = session
    const way = { from: this.id, to: at.id, lateMs: this.sessionLateMs }
    this.#world.lanes.send(`${at.id}/${held}/up`, way, () => at.heldLost(held))
    this.sessionLateMs = 0
    this.sessionLost(own, at)
  }

  /**
   * Makes the node leave the cluster. Its tasks are stopped and removed, then `left` is called.
   * Returns false if the node has to wait, because a role change is in progress.
   */
  leave(left: () => void): boolean {
    const daemon = this.#daemon
    if (daemon === undefined || daemon.isStopping || daemon.life.isChanging) return false
    daemon.isStopping = true
    daemon.left = left
    this.guard(() => daemon.agent.step({ kind: 'leave' }))
    this.#pump()
    this.#world.schedule.after(LEAVE_MAX_MS, () => {
      if (this.#daemon === daemon) left()
    })
    return true
  }

  /**
   * Stops the daemon as with SIGTERM: the manager hands over its leadership, the agent announces
   * when it will be back, and the process exits soon after.
   */
  stop(returnMs: number): void {
    const daemon = this.#daemon
    if (daemon === undefined || daemon.isStopping) return
    daemon.isStopping = true
    this.guard(() => {
      daemon.manager?.step({ kind: 'stop' })
      daemon.agent.step({ kind: 'stop', returnMs })
    })
    this.#pump()
    this.#world.schedule.after(STOP_MAX_MS, () => {
      if (this.#daemon === daemon) this.crash('all')
    })
  }

  /** Shuts the host down. `off` is called unless the daemon dies before it has finished. */
  shutDown(off: () => void): void {
    const daemon = this.#daemon
    if (daemon === undefined || daemon.isStopping) return
    daemon.isStopping = true
    daemon.off = off
    this.#world.checkers.shutsDown(this)
    this.guard(() => {
      daemon.manager?.step({ kind: 'stop' })
      daemon.agent.step({ kind: 'shut-down' })
    })
    this.#pump()
  }

  heldLost(session: number): void {
    this.#whenAwake(() => this.#heldLost(session))
  }

  #heldLost(session: number): void {
    const held = this.#held.get(session)
    if (held === undefined) return
    this.#held.delete(session)
    this.#world.checkers.session(held, { kind: 'ended' })
    this.#daemon?.manager?.step({ kind: 'session', input: { kind: 'closed', session } })
    this.#pump()
  }

  heldReceived(session: number, message: AgentMessage): void {
    this.#whenAwake(() => this.#heldReceived(session, message))
  }

  #heldReceived(session: number, message: AgentMessage): void {
    const held = this.#held.get(session)
    if (held === undefined) return
    if (message.body?.kind === 'statuses' && !held.node.#isSessionAt(this, session))
      this.#world.reached('A11')
    if (message.body?.kind === 'heartbeat') this.#world.checkers.heartbeat(held.node, this)
    this.#world.checkers.session(held, { kind: 'received', body: message.body })
    this.#daemon?.manager?.step({ kind: 'session', input: { kind: 'received', session, message } })
    this.#pump()
  }

  /**
   * Accepts an agent's session. Returns the id that this manager assigns to it, or undefined if it
   * is refused.
   */
  accept(node: SimNode, session: number): number | undefined {
    const { manager } = this.#daemon ?? {}
    if (manager === undefined || !this.#isAdmitted(node)) return undefined
    if (!this.knows(node) || !node.knows(this)) return undefined
    const held = ++this.#sequence
    this.#held.set(held, { manager: this, node, instance: node.instance, session })
    manager.step({
      kind: 'session',
      input: { kind: 'opened', session: held, nodeId: node.id, peerAddr: addressOfHost(node.id) },
    })
    this.#pump()
    return held
  }

  #isSessionAt(at: SimNode, held: number): boolean {
    return this.#session?.at === at && this.#session.held === held
  }

  #isAdmitted({ claims }: SimNode): boolean {
    if (claims === undefined) return false
    try {
      admit(this.#world, this, { claims, roles: ['worker', 'manager'] })
      return true
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
      this.#world.trace(`${this.id} refuses ${claims.nodeId}: ${error.message}`)
      return false
    }
  }

  #pumpAgent(): boolean {
    const agent = this.#daemon?.agent
    // A real daemon reads the clock before it acts, so it notices a pause or a stall at once.
    if (this.#world.schedule.nowMs - this.tickedMs > 2 * TICK_MS) agent?.tick(this.#now())
    const outputs = agent?.ready()
    if (agent !== undefined && this.volumes.isInUse) this.leases = agent.listFenced()
    if (agent === undefined || outputs === undefined) return false
    for (const output of outputs) this.#carryOutAgent(output)
    agent.advance(outputs)
    return true
  }

  #carryOutAgent(output: AgentOutput): void {
    switch (output.kind) {
      case 'dial':
        this.#dial(output.session, output.addr)
        break
      case 'send': {
        const session = this.#session
        if (session?.own !== output.session) break
        this.#world.checkers.said(this, output.message)
        const way = { from: this.id, to: session.at.id, lateMs: this.sessionLateMs }
        this.#world.lanes.send(`${session.at.id}/${session.held}/up`, way, () =>
          session.at.heldReceived(session.held, output.message),
        )
        break
      }
      case 'hangup': {
        const session = this.#session
        if (session?.own !== output.session) break
        this.#session = undefined
        this.#world.network.carry(
          this.id,
          session.at.id,
          () => session.at.heldLost(session.held),
          () => undefined,
        )
        break
      }
      case 'operation': {
        const daemon = this.#daemon
        const { operation } = output
        // Skip the checks if this node is leaving the cluster or is a clone (a second host with the
        // same identity). Both may legitimately stop tasks that the cluster still wants to run.
        const isOwn = !this.isClone && daemon?.left === undefined
        if (isOwn) this.#world.checkers.operation(this, operation)
        const { cancel } = this.runtime.operate(operation, (result) => {
          daemon?.cancels.delete(output.id)
          if (this.#daemon !== daemon) return
          this.#whenAwake(() => {
            this.#daemon?.agent.step({ kind: 'operation-done', id: output.id, result })
            this.#pump()
          })
        })
        daemon?.cancels.set(output.id, cancel)
        break
      }
      case 'look':
        this.#daemon?.agent.step({
          kind: 'observed',
          taskId: output.look.task.id,
          seen: this.runtime.observe(output.look),
        })
        break
      case 'probe': {
        const daemon = this.#daemon
        const { id, task, probe } = output
        const { cancel } = this.runtime.probe(task, probe, (result) => {
          daemon?.cancels.delete(id)
          if (this.#daemon !== daemon) return
          this.#whenAwake(() => {
            if (this.#daemon !== daemon) return
            this.runtime.ailments.told(task.id, result)
            this.#daemon?.agent.step({ kind: 'probe-done', id, result })
            this.#pump()
          })
        })
        daemon?.cancels.set(id, cancel)
        break
      }
      case 'persist':
        // Copy the state, because faults and checkers keep it and the agent reuses its buffer.
        this.#persistAgent(this.#daemon, { ...output, state: output.state.slice() })
        break
      case 'cancel':
        this.#daemon?.cancels.get(output.id)?.()
        break
      case 'command':
        break
      case 'volume-job':
      case 'volume-cancel':
      case 'volume-homes':
        this.volumes.apply(output, (jobId, report) =>
          this.#whenAwake(() => {
            this.#daemon?.agent.step({ kind: 'volume-report', jobId, report })
            this.#pump()
          }),
        )
        break
      case 'networks':
        this.#setNetworks(output)
        break
      case 'managers-changed':
        if (this.manager === undefined && output.managers.length > 0)
          this.managers = output.managers
        break
      case 'done':
        this.#end(this.#daemon)
        break
      case 'node-changed':
        this.#daemon?.life.told(output.change)
        break
      default:
        output satisfies never
    }
  }

  /**
   * Applies the network configuration that a manager sent, after a delay that simulates programming
   * the kernel. The delay is constant, so configurations take effect in the order in which they
   * arrived.
   */
  #setNetworks({ told, mark }: NetworkUpdate): void {
    const daemon = this.#daemon
    this.#world.schedule.after(KERNEL_MS, () => {
      if (this.#daemon !== daemon) return
      this.runtime.networks = told.tables
      this.#world.checkers.networksTold(this, told.tables)
      this.#whenAwake(() => {
        if (this.#daemon !== daemon) return
        daemon?.agent.step({ kind: 'networks-held', mark })
        this.#pump()
      })
    })
  }

  /** Exits the process once all of the agent's requests have been carried out. */
  #end(daemon: Daemon | undefined): void {
    this.#world.schedule.after(1, () => {
      if (daemon === undefined || this.#daemon !== daemon) return
      if (daemon.left === undefined) this.crash('all')
      else daemon.left()
      daemon.off?.()
    })
  }

  #dial(session: number, addr: string): void {
    const daemon = this.#daemon
    const at = this.#world.findByAddr(addr)
    const fail = (): void => {
      if (this.#daemon !== daemon) return
      this.#whenAwake(() => {
        this.#daemon?.agent.step({
          kind: 'disconnected',
          session,
          error: new SwarmError('unavailable', 'connection refused'),
        })
        this.#pump()
      })
    }
    if (at === undefined || !at.isUp) {
      this.#world.schedule.after(5, fail)
      return
    }
    // If the link is cut, the agent's connection request is lost, and the agent times out on its
    // own.
    this.#world.network.carry(
      this.id,
      at.id,
      () => {
        if (at.isControlClosed) return
        at.#whenAwake(() => {
          if (this.#daemon !== daemon) return
          const held = at.accept(this, session)
          if (held === undefined) fail()
          else this.#connected(session, { at, held })
        })
      },
      () => undefined,
    )
  }

  #connected(session: number, to: Stream): void {
    this.#session = { own: session, ...to }
    if (this.#lastAt !== undefined && this.#lastAt !== to.at) this.#world.reached('agents moved')
    this.#lastAt = to.at
    this.#whenAwake(() => {
      this.#daemon?.agent.step({ kind: 'connected', session })
      this.#pump()
    })
  }

  /** Saves the agent's state. If the disk is full, retries later. */
  #persistAgent(
    daemon: Daemon | undefined,
    output: Extract<AgentOutput, { readonly kind: 'persist' }>,
  ): void {
    if (daemon === undefined || this.#daemon !== daemon) return
    try {
      this.#saveAgentState(output.state)
    } catch (error) {
      if (!isDiskError(error, 'enospc')) throw error
      this.isAgentBlocked = true
      daemon.agent.step({ kind: 'not-persisted', error: 'no space left' })
      this.#world.schedule.after(500, () => {
        this.guard(() => this.#persistAgent(daemon, output))
        this.#pump()
      })
      return
    }
    this.isAgentBlocked = false
    this.heardOf.saved()
    if (!this.isClone) this.#world.checkers.agentSaved(this, output.state)
    this.onAgentSaved?.(output.state)
    daemon.agent.step({ kind: 'persisted', version: output.version })
  }

  #saveAgentState(state: Uint8Array): void {
    const temporary = 'agent/state.tmp'
    if (this.disk.list('agent').includes('state.tmp')) this.disk.remove(temporary)
    this.disk.create(temporary, 0)
    this.disk.write(temporary, 0, state)
    this.disk.sync(temporary)
    this.disk.rename(temporary, AGENT_STATE)
    this.disk.syncDirectory('agent')
  }

  #loadAgentState(): Uint8Array | undefined {
    const isThere = this.disk.list('agent').includes('state')
    const size = isThere ? this.disk.size(AGENT_STATE) : 0
    const state = isThere ? this.disk.read(AGENT_STATE, 0, size) : undefined
    if (!this.isClone) this.#world.checkers.agentSaved(this, state)
    return state
  }
}

function settle<T>(waiting: Map<number, Caller<T>>, id: number, outcome: T | SwarmError): void {
  const caller = waiting.get(id)
  waiting.delete(id)
  caller?.(outcome)
}
